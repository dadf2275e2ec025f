//! Statements with constants written out in their text (`ORDER BY v <-> '[1,2]'`, `WHERE id = 42`): the constants are taken out, so that
//! statements which differ in nothing else are one with parameters, which keeps its plan. Whatever is out of the ordinary is left to the
//! usual way.

mod clauses;
mod tentative;

use clauses::{Clause, Clauses};
use quiver_base::SqlType;
use quiver_types::is_integer;
use quiver_types::oids::{shows_name, type_oid};
use std::borrow::Cow;
use tentative::{argument_at, array_at, array_text, fraction_at, long_vector_at, selected_at};

/// Longer statements are not looked at, in bytes.
const TEXT_BYTES_MAX: usize = 512 << 10;
/// Statements with more constants keep them.
const CONSTANTS_MAX: usize = 32;
/// Lists whose items would make more constants keep them: they become sets once, those of parameters at each run.
const LISTED_MAX: usize = 16;

/// A constant of a statement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Constant<'a> {
    /// `'[…]'`, or the `[…]` of `ARRAY[…]::vector`, after a distance operator.
    Vector(&'a str),
    /// `'…'` that is compared: of whichever type its place wants, like a parameter of which nothing is said.
    Text(&'a str),
    /// A whole number that is compared, is an OFFSET, or is added to something by an UPDATE.
    Number(&'a str),
    /// `'…'` that is the whole value of a column in an INSERT or an UPDATE.
    Value(&'a str),
    /// A number that is one.
    ValueNumber(&'a str),
    /// `'…'` that is a column of a subquery, and therefore of type `text`.
    String(&'a str),
    /// A number with a fraction or an exponent, in the places of [`Constant::Number`].
    Fraction(&'a str),
    /// The items of an `ARRAY[…]` that is compared, which are of type `int`, `bigint` or `text`.
    Integers(&'a str),
    Bigints(&'a str),
    Strings(&'a str),
    /// The quoted items of an `ARRAY[…]` that gets its type from a cast.
    CastStrings(&'a str),
}

impl<'a> Constant<'a> {
    /// The text of the parameter's value.
    pub(crate) fn text(self) -> Cow<'a, str> {
        match self {
            Constant::Text(text) | Constant::Value(text) | Constant::String(text) if text.contains('\'') => {
                Cow::Owned(text.replace("''", "'"))
            }
            Constant::Vector(text)
            | Constant::Text(text)
            | Constant::Number(text)
            | Constant::Value(text)
            | Constant::ValueNumber(text)
            | Constant::String(text)
            | Constant::Fraction(text) => Cow::Borrowed(text),
            Constant::Integers(items)
            | Constant::Bigints(items)
            | Constant::Strings(items)
            | Constant::CastStrings(items) => Cow::Owned(array_text(items)),
        }
    }

    /// The type that the constant has by itself.
    pub(crate) fn declared(self) -> Option<SqlType> {
        match self {
            Constant::Vector(_) | Constant::Text(_) | Constant::Value(_) | Constant::ValueNumber(_) => None,
            Constant::Fraction(_) | Constant::CastStrings(_) => None,
            Constant::String(_) => Some(SqlType::Text),
            Constant::Integers(_) => Some(SqlType::Array(Box::new(SqlType::Int4))),
            Constant::Bigints(_) => Some(SqlType::Array(Box::new(SqlType::Int8))),
            Constant::Strings(_) => Some(SqlType::Array(Box::new(SqlType::Text))),
            Constant::Number(text) if text.parse::<i32>().is_ok() => Some(SqlType::Int4),
            Constant::Number(_) => Some(SqlType::Int8),
        }
    }

    /// What tells statements of one text apart: an oid of the type, or 0. A number is no text, though its column reads either, and has what
    /// no client can declare.
    pub(crate) fn kind(self) -> u64 {
        const VALUE_NUMBER: u64 = 1 << 32;
        const FRACTION: u64 = 2 << 32;
        const CAST_STRINGS: u64 = 3 << 32;
        match self {
            Constant::CastStrings(_) => CAST_STRINGS,
            Constant::ValueNumber(_) => VALUE_NUMBER,
            Constant::Fraction(_) => FRACTION,
            constant => constant.declared().map_or(0, |ty| type_oid(&ty).into()),
        }
    }

    /// Whether a parameter of this type, which its place wants, is what the constant would be there.
    pub(crate) fn is_like(self, ty: &SqlType) -> bool {
        match self {
            Constant::Vector(_) => matches!(ty, SqlType::Vector(_) | SqlType::Halfvec(_)),
            // Names behind oids are looked up in the catalog.
            // A numeric of some digits is found by an index as a constant only.
            Constant::Text(_) => !shows_name(ty) && !matches!(ty, SqlType::Numeric(_)),
            Constant::Number(_) => matches!(ty, SqlType::Int4 | SqlType::Int8),
            // Beside a `real` or an integer, the other operand is converted instead.
            Constant::Fraction(_) => *ty == SqlType::Float8,
            Constant::Integers(_) | Constant::Bigints(_) | Constant::Strings(_) | Constant::String(_) => true,
            Constant::CastStrings(_) => {
                use SqlType::{Halfvec, Int4, Int8, Text, Uuid, Vector};
                matches!(ty, SqlType::Array(item) if matches!(**item, Vector(_) | Halfvec(_) | Uuid | Text | Int4 | Int8))
            }
            Constant::Value(_) => !shows_name(ty),
            Constant::ValueNumber(_) => {
                is_integer(ty) || matches!(ty, SqlType::Float4 | SqlType::Float8 | SqlType::Numeric(_))
            }
        }
    }
}

/// A statement without its constants.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Lifted<'a> {
    /// With `$1`, `$2`, … in place of them. The same constant is the same parameter: a bound on a distance has to be known for one on that
    /// of the order, an expression of the output for one of GROUP BY.
    pub(crate) text: String,
    pub(crate) constants: Vec<Constant<'a>>,
    /// With a parameter for each place, which says of which type a constant is there.
    pub(crate) apart: String,
    /// The constant of each place.
    pub(crate) places: Vec<usize>,
    /// Whether a [tentative] constant is among them.
    pub(crate) is_tentative: bool,
    /// For each place, the byte at which it ends in `text` and in the original statement.
    ends: Vec<(usize, usize)>,
}

impl<'a> Lifted<'a> {
    /// What stands between constants.
    fn push(&mut self, text: &str) {
        self.text.push_str(text);
        self.apart.push_str(text);
    }

    fn push_constant(&mut self, constant: Constant<'a>, end: usize) {
        let is_value = matches!(constant, Constant::Value(_) | Constant::ValueNumber(_));
        let known = self.constants.iter().position(|other| *other == constant && !is_value);
        let number = known.unwrap_or_else(|| {
            self.constants.push(constant);
            self.constants.len() - 1
        });
        self.places.push(number);
        self.text.push_str(&format!("${}", number + 1));
        self.apart.push_str(&format!("${}", self.places.len()));
        self.ends.push((self.text.len(), end));
    }

    /// Translates the position of an error in `text` to the original statement. Both count characters from 1.
    pub(crate) fn position_in(&self, original: &str, position: u32) -> u32 {
        let before = self.text.chars().take((position as usize).saturating_sub(1));
        let byte: usize = before.map(char::len_utf8).sum();
        let (own, theirs) = self.ends.iter().rfind(|(end, _)| *end <= byte).unwrap_or(&(0, 0));
        original.char_indices().take_while(|(at, _)| *at < theirs + (byte - own)).count() as u32 + 1
    }
}

/// What came last: what a constant would belong to that comes now.
#[derive(Clone, Copy, PartialEq)]
enum After {
    Distance,
    Comparison,
    /// ANY or ALL after a comparison.
    Quantifier,
    /// BETWEEN, and the constant that follows it.
    Between,
    Low,
    /// IN, the parenthesis or a comma of its list or of a compared row, a constant of that list, and the `::` of its cast.
    In,
    List,
    Item,
    ItemCast,
    /// The start of a condition, and a literal there. `1 = 0` stays as written, so that the planner can remove what it excludes.
    Start,
    Literal,
    /// ROWS, RANGE, GROUPS: a frame's numbers are part of it.
    Frame,
    /// `+`, `-` and `*`.
    Arithmetic,
    /// The `=` of an assignment.
    Assignment,
    Other,
}

impl After {
    /// Whether a number becomes a parameter here.
    fn takes_number(self, clause: Clause) -> bool {
        match clause {
            Clause::Query => self.compares(),
            Clause::AssignedValue | Clause::WithinAssignment => {
                self.compares() || matches!(self, After::Assignment | After::Arithmetic)
            }
            _ => false,
        }
    }

    /// Whether a constant is compared with something here.
    fn compares(self) -> bool {
        matches!(self, After::Comparison | After::Between | After::List)
    }

    /// A word or one other character.
    fn word(self, word: &str) -> After {
        match self {
            After::Distance if word == "(" || word.eq_ignore_ascii_case("cast") => After::Distance,
            After::Comparison if ["any", "all"].iter().any(|it| word.eq_ignore_ascii_case(it)) => {
                After::Quantifier
            }
            After::Quantifier if word == "(" => After::Comparison,
            After::In | After::Comparison | After::Assignment if word == "(" => After::List,
            After::Item | After::ItemCast if word == ":" => After::ItemCast,
            After::ItemCast => After::Item,
            After::Item if word == "," => After::List,
            After::Low if word.eq_ignore_ascii_case("and") => After::Comparison,
            After::Frame if word.eq_ignore_ascii_case("between") => After::Other,
            _ if ["where", "having", "when", "on", "and", "or", "("]
                .iter()
                .any(|it| word.eq_ignore_ascii_case(it)) =>
            {
                After::Start
            }
            _ if word.eq_ignore_ascii_case("in") => After::In,
            // Searches for different words share a plan.
            _ if word.eq_ignore_ascii_case("to_bm25query") => After::In,
            // Pages share a plan.
            _ if word.eq_ignore_ascii_case("offset") => After::Comparison,
            _ if word.eq_ignore_ascii_case("between") => After::Between,
            _ if ["rows", "range", "groups"].iter().any(|unit| word.eq_ignore_ascii_case(unit)) => {
                After::Frame
            }
            _ => After::Other,
        }
    }

    /// A constant that was taken out.
    fn constant(self) -> After {
        match self {
            After::Between => After::Low,
            After::List => After::Item,
            _ => After::Other,
        }
    }

    fn operator(operator: &str) -> After {
        match operator {
            "<->" | "<=>" | "<#>" | "<+>" => After::Distance,
            "=" | "<" | ">" | "<=" | ">=" | "<>" | "!=" | "<@>" => After::Comparison,
            "@>" | "<@" | "&&" | "?" | "?|" | "?&" => After::Comparison,
            "+" | "-" | "*" => After::Arithmetic,
            _ => After::Other,
        }
    }
}

/// Takes out what [`Constant`] lists, of a single statement. `None` if there is nothing, or where the text needs more than a look to be read:
/// comments, dollars, backslashes. The [tentative] constants stay.
pub(crate) fn lift(query: &str) -> Option<Lifted<'_>> {
    take_out(query, false)
}

/// As [`lift`], but the [tentative] constants are taken out too.
pub(crate) fn lift_tentatively(query: &str) -> Option<Lifted<'_>> {
    take_out(query, true)
}

fn take_out(query: &str, is_tentative: bool) -> Option<Lifted<'_>> {
    if query.len() > TEXT_BYTES_MAX {
        return None;
    }
    let (bytes, mut clauses) = (query.as_bytes(), Clauses::of(query)?);
    let (mut at, mut kept, mut lifted) = (0, 0, Lifted::default());
    // The operator before, if nothing but blanks came since.
    let (mut after, mut has_selected) = (After::Other, false);
    while let Some(byte) = bytes.get(at) {
        if byte.is_ascii_whitespace() {
            at += 1;
            continue;
        }
        let mut found = constant_at(query, at, &clauses, after);
        if found.is_none() && is_tentative {
            found = in_select_list(query, at, &clauses, after);
            has_selected |= found.is_some();
            found = found.or_else(|| tentative_at(query, at, &clauses, after));
            lifted.is_tentative |= found.is_some();
        }
        if let Some((constant, end)) = found {
            // A text that goes on behind a line break, or a mistake.
            if query.get(end..)?.trim_ascii_start().starts_with('\'') {
                return None;
            }
            lifted.push(query.get(kept..at)?);
            lifted.push_constant(constant, end);
            if lifted.constants.len() > CONSTANTS_MAX {
                return lifted.is_tentative.then(|| lift(query))?;
            }
            clauses.pass_operand();
            (at, kept, after) = (end, end, after.constant());
        } else if *byte == b';' && query.get(at + 1..)?.trim_ascii().is_empty() {
            break;
        } else {
            (at, after) = pass_token(query, at, &mut clauses, after)?;
            if after == After::List
                && *byte == b'('
                && lifted.constants.len() + items(&bytes[at..]) > LISTED_MAX
            {
                after = After::Other;
            }
        }
    }
    if has_selected && clauses.has_set_operation {
        return lift(query);
    }
    lifted.push(query.get(kept..)?);
    (!lifted.constants.is_empty()).then_some(lifted)
}

/// Moves past a token that stays in the text, and returns its end. Returns `None` if the statement keeps all its constants.
fn pass_token<'a>(
    query: &'a str,
    at: usize,
    clauses: &mut Clauses<'a>,
    after: After,
) -> Option<(usize, After)> {
    let bytes = &query.as_bytes()[at..];
    let end = match bytes[0] {
        b'$' | b'\\' | b';' => return None,
        b'\'' => {
            // In a string with escapes, a quote after a backslash is not the last.
            let (_, end) = string_at(query, at)?;
            (!query[..at].ends_with(['e', 'E']) || !query[at..end].contains("\\'")).then_some(end)?
        }
        b'"' => at + 2 + query.get(at + 1..)?.find('"')?,
        b'0'..=b'9' => at + word(bytes),
        byte if is_operator(byte) => {
            let end = at + bytes.iter().take_while(|byte| is_operator(**byte)).count();
            let operator = query.get(at..end).filter(|it| !it.contains("--") && !it.contains("/*"))?;
            let next = match clauses.pass_operator(operator) {
                true => After::Assignment,
                false if after == After::Literal => After::Other,
                false => After::operator(operator),
            };
            return Some((end, next));
        }
        _ => {
            let word = query.get(at..at + word(bytes).max(1))?;
            clauses.pass(word)?;
            return Some((at + word.len(), after.word(word)));
        }
    };
    clauses.pass_operand();
    Some((end, if after == After::Start && bytes[0] != b'"' { After::Literal } else { After::Other }))
}

/// The constant that starts at `at` and becomes a parameter, and where it ends.
fn constant_at<'a>(
    query: &'a str,
    at: usize,
    clauses: &Clauses<'_>,
    after: After,
) -> Option<(Constant<'a>, usize)> {
    match (clauses.current, query.as_bytes()[at]) {
        (Clause::Row, b'\'' | b'-' | b'0'..=b'9') if clauses.begins_item() => value_at(query, at),
        (clause, b'-' | b'0'..=b'9') if after.takes_number(clause) => integer_at(query, at),
        (Clause::Query, b'\'') if after == After::Distance => {
            string_at(query, at).filter(|(it, _)| is_vector(it)).map(|(it, end)| (Constant::Vector(it), end))
        }
        (Clause::Query, b'\'') if after.compares() => {
            let (inner, end) = string_at(query, at)?;
            (!casts_to_fields(query.get(end..)?)).then_some((Constant::Text(inner), end))
        }
        (Clause::Query, b'a' | b'A') if after == After::Distance => {
            array_as_vector(query, at).map(|(vector, end)| (Constant::Vector(vector), end))
        }
        _ => None,
    }
}

/// As [`constant_at`], for the [tentative] constants.
fn tentative_at<'a>(
    query: &'a str,
    at: usize,
    clauses: &Clauses<'_>,
    after: After,
) -> Option<(Constant<'a>, usize)> {
    match (clauses.current, query.as_bytes()[at]) {
        (clause @ (Clause::UnnestedArrays | Clause::SearchWords), _) if clauses.begins_item() => {
            argument_at(query, at, clause)
        }
        (_, b'\'' | b'-' | b'0'..=b'9') if after == After::Assignment => value_at(query, at),
        (_, b'a' | b'A') if after == After::Assignment => array_at(query, at),
        (Clause::Query, b'\'') => long_vector_at(query, at),
        (Clause::Query, b'a' | b'A') if after == After::Comparison => array_at(query, at),
        (clause, b'-' | b'0'..=b'9') if after.takes_number(clause) => fraction_at(query, at),
        _ => None,
    }
}

/// As [`tentative_at`], for the items of a select list of an INSERT, and the integers in their arithmetic.
fn in_select_list<'a>(
    query: &'a str,
    at: usize,
    clauses: &Clauses<'_>,
    after: After,
) -> Option<(Constant<'a>, usize)> {
    let list = clauses.select_list().filter(|_| clauses.current == Clause::Query)?;
    match query.as_bytes()[at] {
        b'\'' | b'-' | b'0'..=b'9' if clauses.begins_item() => selected_at(query, at, list),
        // The operator may be a sign, which changes the type of 2147483648.
        b'0'..=b'9' if after == After::Arithmetic => {
            integer_at(query, at).filter(|(number, _)| number.declared() == Some(SqlType::Int4))
        }
        _ => None,
    }
}

/// The content of the string that starts at `at`, with its quotes still doubled, and where the string ends.
fn string_at(query: &str, at: usize) -> Option<(&str, usize)> {
    let mut end = at;
    while query.as_bytes().get(end) == Some(&b'\'') {
        end += 2 + query.get(end + 1..)?.find('\'')?;
    }
    Some((query.get(at + 1..end.checked_sub(1)?)?, end))
}

/// The integer that starts at `at` with its sign, and where it ends.
fn integer_at(query: &str, at: usize) -> Option<(Constant<'_>, usize)> {
    let rest = query.get(at..)?;
    let sign = usize::from(rest.starts_with('-'));
    let (number, next) = rest.split_at_checked(sign + word(&rest.as_bytes()[sign..]))?;
    // A cast is applied before the sign.
    let is_whole = number.parse::<i64>().is_ok()
        && !next.starts_with('.')
        && !(sign == 1 && next.trim_ascii_start().starts_with("::"));
    is_whole.then_some((Constant::Number(number), at + number.len()))
}

/// The `[…]` of an array of numbers that is cast to a vector, which is also the text of that vector, and where it ends.
fn array_as_vector(query: &str, at: usize) -> Option<(&str, usize)> {
    let after = |text: &'_ str, word: &str| {
        let start = text.len() - text.trim_ascii_start().len();
        text.get(start..start + word.len())?.eq_ignore_ascii_case(word).then_some(start + word.len())
    };
    let start = at + after(query.get(at..)?, "array")?;
    let end = start + 1 + query.get(start..)?.find(']')?;
    let (items, rest) = (query.get(start..end)?.trim_ascii_start(), query.get(end..)?);
    let ty = rest.get(after(rest, "::").or_else(|| after(rest, "as "))?..)?;
    let is_cast = after(ty, "vector").or_else(|| after(ty, "halfvec")).is_some();
    (is_cast && is_vector(items)).then_some((items, end))
}

/// The constant that is the whole value of a column, or that is cast to be one, and where it ends.
fn value_at(query: &str, at: usize) -> Option<(Constant<'_>, usize)> {
    let bytes = query.as_bytes();
    let (constant, end) = match string_at(query, at) {
        Some((inner, end)) => (Constant::Value(inner), end),
        None => {
            let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-._".contains(byte);
            let end = at + bytes[at..].iter().take_while(is_part).count();
            let number = query.get(at..end)?;
            let is_plain = number.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
            // Not what is subtracted, no number that only looks like one, and no zero with a sign, which numbers do not keep.
            (
                (is_plain
                    && number.parse().is_ok_and(|number: f64| number != 0.0 || !number.is_sign_negative()))
                .then_some(Constant::ValueNumber(number))?,
                end,
            )
        }
    };
    let next = query.get(end..)?.trim_ascii_start();
    let is_cast = next.starts_with("::") && matches!(constant, Constant::Value(_)) && !casts_to_fields(next);
    let next_word = next.get(..word(next.as_bytes()))?;
    let is_last = next.is_empty()
        || ["where", "from", "returning", "as", "on"].iter().any(|it| next_word.eq_ignore_ascii_case(it));
    (is_cast || is_last || next.starts_with([',', ')', ';'])).then_some((constant, end))
}

/// Whether a text begins with a cast to an interval with fields. These change how a literal is read, but not how a parameter is:
/// `'1'::interval day` is a day.
fn casts_to_fields(text: &str) -> bool {
    const FIELDS: [&str; 6] = ["year", "month", "day", "hour", "minute", "second"];
    let Some(ty) = text
        .trim_start_matches(|it: char| it == ')' || it.is_ascii_whitespace())
        .strip_prefix("::")
        .map(str::trim_ascii_start)
    else {
        return false;
    };
    let (name, rest) = ty.split_at(word(ty.as_bytes()));
    let rest = rest.trim_ascii_start();
    let next = &rest[..word(rest.as_bytes())];
    name.eq_ignore_ascii_case("interval") && FIELDS.iter().any(|field| next.eq_ignore_ascii_case(field))
}

/// How many items a list has, or more: commas in quotes are counted, too.
fn items(list: &[u8]) -> usize {
    1 + list.iter().take_while(|byte| **byte != b')').filter(|byte| **byte == b',').count()
}

/// The length of the name or number at the front.
fn word(bytes: &[u8]) -> usize {
    let is_part = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_' || !byte.is_ascii();
    bytes.iter().take_while(is_part).count()
}

fn is_operator(byte: u8) -> bool {
    b"+-*/<>=~!@#%^&|`?".contains(&byte)
}

fn is_vector(text: &str) -> bool {
    // A table is several times as fast as comparisons, which matters for the 30 kB of a large vector.
    const IS_ALLOWED: [bool; 256] = {
        let (mut table, mut allowed) = ([false; 256], b"0123456789+,-.eE[] \t\n\r".as_slice());
        while let [byte, rest @ ..] = allowed {
            (table[*byte as usize], allowed) = (true, rest);
        }
        table
    };
    text.starts_with('[') && text.bytes().fold(true, |all, byte| all & IS_ALLOWED[usize::from(byte)])
}

#[cfg(test)]
mod tests;
