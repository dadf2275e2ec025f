//! Statements with constants written out in their text (`ORDER BY v <-> '[1,2]'`, `WHERE id = 42`): the constants are taken out, so that
//! statements which differ in nothing else are one with parameters, which keeps its plan. Whatever is out of the ordinary is left to the
//! usual way.

mod tentative;

use quiver_base::SqlType;
use quiver_types::is_integer;
use quiver_types::oids::{shows_name, type_oid};
use std::borrow::Cow;
use tentative::{array_at, array_text, fraction_at};

/// Longer statements are not looked at, in bytes.
const TEXT_BYTES_MAX: usize = 512 << 10;
/// Statements with more constants keep them.
const CONSTANTS_MAX: usize = 32;
/// Lists whose items would make more constants keep them: they become sets once, those of parameters at each run.
const LISTED_MAX: usize = 16;
const WRITES: [&str; 4] = ["insert", "update", "delete", "merge"];

/// A constant of a statement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Constant<'a> {
    /// `'[…]'`, or the `[…]` of `ARRAY[…]::vector`, after a distance operator.
    Vector(&'a str),
    /// `'…'` that is compared: of whichever type its place wants, like a parameter of which nothing is said.
    Text(&'a str),
    /// A whole number that is compared, is an OFFSET, or is added to something by an UPDATE.
    Number(&'a str),
    /// `'…'` that is a value of an INSERT: what its column reads.
    Value(&'a str),
    /// A number that is one.
    ValueNumber(&'a str),
    /// A number with a fraction or an exponent, in the places of [`Constant::Number`].
    Fraction(&'a str),
    /// The items of an `ARRAY[…]` that is compared, which are of type `int`, `bigint` or `text`.
    Integers(&'a str),
    Bigints(&'a str),
    Strings(&'a str),
}

impl<'a> Constant<'a> {
    /// The text of the parameter's value.
    pub(crate) fn text(self) -> Cow<'a, str> {
        match self {
            Constant::Vector(text)
            | Constant::Text(text)
            | Constant::Number(text)
            | Constant::Value(text)
            | Constant::ValueNumber(text)
            | Constant::Fraction(text) => Cow::Borrowed(text),
            Constant::Integers(items) | Constant::Bigints(items) | Constant::Strings(items) => {
                Cow::Owned(array_text(items))
            }
        }
    }

    /// The type that the constant has by itself.
    pub(crate) fn declared(self) -> Option<SqlType> {
        match self {
            Constant::Vector(_) | Constant::Text(_) | Constant::Value(_) | Constant::ValueNumber(_) => None,
            Constant::Fraction(_) => None,
            Constant::Integers(_) => Some(SqlType::Array(Box::new(SqlType::Int4))),
            Constant::Bigints(_) => Some(SqlType::Array(Box::new(SqlType::Int8))),
            Constant::Strings(_) => Some(SqlType::Array(Box::new(SqlType::Text))),
            // The sign is applied to a number that has its type.
            Constant::Number(text) if text.trim_start_matches('-').parse::<i32>().is_ok() => {
                Some(SqlType::Int4)
            }
            Constant::Number(_) => Some(SqlType::Int8),
        }
    }

    /// What tells statements of one text apart: an oid of the type, or 0. A number is no text, though its column reads either, and has what
    /// no client can declare.
    pub(crate) fn kind(self) -> u64 {
        const VALUE_NUMBER: u64 = 1 << 32;
        const FRACTION: u64 = 2 << 32;
        match self {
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
            Constant::Integers(_) | Constant::Bigints(_) | Constant::Strings(_) => true,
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
    /// Whether a fraction or an array is among the constants.
    pub(crate) is_tentative: bool,
}

impl<'a> Lifted<'a> {
    /// What stands between constants.
    fn push(&mut self, text: &str) {
        self.text.push_str(text);
        self.apart.push_str(text);
    }

    fn push_constant(&mut self, constant: Constant<'a>) {
        let is_value = matches!(constant, Constant::Value(_) | Constant::ValueNumber(_));
        let known = self.constants.iter().position(|other| *other == constant && !is_value);
        let number = known.unwrap_or_else(|| {
            self.constants.push(constant);
            self.constants.len() - 1
        });
        self.places.push(number);
        self.text.push_str(&format!("${}", number + 1));
        self.apart.push_str(&format!("${}", self.places.len()));
    }

    /// Whether a quoted value of an INSERT is among the constants.
    pub(crate) fn has_inserted_text(&self) -> bool {
        self.constants.iter().any(|constant| matches!(constant, Constant::Value(_)))
    }

    /// Whether a constant stands at two places, so that it may be of two types.
    pub(crate) fn is_shared(&self) -> bool {
        self.places.len() > self.constants.len()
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
    /// The parenthesis or a comma of a row of VALUES.
    Cell,
    Other,
}

/// What kind of statement constants are taken out of, and where in it.
#[derive(Clone, Copy, PartialEq)]
enum Part {
    /// A query, a DELETE, and an UPDATE from its WHERE on.
    Condition,
    /// Before the WHERE of an UPDATE numbers are taken out only: a text is cut or refused by the length that the column allows.
    Assignments,
    /// An INSERT up to its VALUES, and the rows after it.
    Target,
    Rows,
}

impl Part {
    fn of(statement: &str) -> Option<Part> {
        let begins = |word: &str| statement.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
        match () {
            () if begins("update") => Some(Part::Assignments),
            () if ["select", "delete", "with", "("].into_iter().any(begins) => Some(Part::Condition),
            () if begins("insert") => Some(Part::Target),
            () => None,
        }
    }

    fn has_number(self, after: After) -> bool {
        match self {
            Part::Condition => after.compares(),
            Part::Assignments => after.compares() || after == After::Arithmetic,
            Part::Target | Part::Rows => false,
        }
    }
}

impl After {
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
            After::In | After::Comparison if word == "(" => After::List,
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
/// comments, dollars, backslashes. Fractions and arrays stay.
pub(crate) fn lift(query: &str) -> Option<Lifted<'_>> {
    take_out(query, false)
}

/// As [`lift`], but fractions and arrays are taken out too.
pub(crate) fn lift_tentatively(query: &str) -> Option<Lifted<'_>> {
    take_out(query, true)
}

fn take_out(query: &str, is_tentative: bool) -> Option<Lifted<'_>> {
    let start = query.trim_ascii_start();
    if query.len() > TEXT_BYTES_MAX {
        return None;
    }
    let mut part = Part::of(start)?;
    let may_have_with = start.starts_with(['w', 'W', '(']);
    let bytes = query.as_bytes();
    let (mut at, mut kept) = (0, 0);
    let mut lifted = Lifted::default();
    // The operator before, if nothing but blanks came since.
    let mut after = After::Other;
    // How many parentheses are open, and how many were at the WHERE that ended the assignments, which may belong to a subquery.
    let (mut depth, mut where_depth) = (0_usize, 0);
    while let Some(byte) = bytes.get(at) {
        if part == Part::Rows && (*byte == b'\'' || *byte == b'-' || byte.is_ascii_digit()) {
            // Rows with other constants than these differ in text each time, and are not worth being remembered.
            let (constant, end) = value_at(query, at).filter(|_| after == After::Cell)?;
            lifted.push(query.get(kept..at)?);
            lifted.push_constant(constant);
            if lifted.constants.len() > CONSTANTS_MAX {
                return None;
            }
            (at, kept, after) = (end, end, After::Other);
            continue;
        }
        // After an operator a sign is part of the number.
        let sign = usize::from(
            *byte == b'-' && part.has_number(after) && bytes.get(at + 1).is_some_and(u8::is_ascii_digit),
        );
        let tentative = match byte {
            _ if !is_tentative || !part.has_number(after) => None,
            b'a' | b'A' if after == After::Comparison => array_at(query, at),
            byte if sign == 1 || byte.is_ascii_digit() => fraction_at(query, at),
            _ => None,
        };
        lifted.is_tentative |= tentative.is_some();
        let (end, constant) = match byte {
            _ if let Some((constant, end)) = tentative => (end, Some(constant)),
            b'\'' => {
                let end = at + 2 + query.get(at + 1..)?.find('\'')?;
                let inner = query.get(at + 1..end - 1)?;
                let is_lifted = part == Part::Condition && !casts_to_fields(query.get(end..)?);
                (end, constant(after, inner, bytes.get(end)).filter(|_| is_lifted))
            }
            b'a' | b'A'
                if after == After::Distance
                    && part == Part::Condition
                    && let Some((vector, end)) = array_as_vector(query, at) =>
            {
                (end, Some(Constant::Vector(vector)))
            }
            b'"' => (at + 2 + query.get(at + 1..)?.find('"')?, None),
            b'$' | b'\\' => return None,
            b';' => {
                let is_last = query.get(at + 1..)?.trim_ascii().is_empty();
                return is_last.then(|| finished(lifted, query, kept))?;
            }
            byte if sign == 1 || byte.is_ascii_digit() => {
                let end = at + sign + word(&bytes[at + sign..]);
                let number = query.get(at..end)?;
                // A cast comes before the sign.
                let is_whole = number.parse::<i64>().is_ok()
                    && bytes.get(end) != Some(&b'.')
                    && !(sign == 1 && query.get(end..)?.trim_ascii_start().starts_with("::"));
                (end, (is_whole && part.has_number(after)).then_some(Constant::Number(number)))
            }
            byte if is_operator(*byte) => {
                let end = at + bytes[at..].iter().take_while(|byte| is_operator(**byte)).count();
                let operator = query.get(at..end)?;
                if operator.contains("--") || operator.contains("/*") {
                    return None;
                }
                (at, after) =
                    (end, if after == After::Literal { After::Other } else { After::operator(operator) });
                continue;
            }
            byte if byte.is_ascii_whitespace() => {
                at += 1;
                continue;
            }
            _ => {
                let end = at + word(&bytes[at..]).max(1);
                let word = query.get(at..end)?;
                after = after.word(word);
                match (part, word) {
                    (Part::Assignments, word) if word.eq_ignore_ascii_case("where") => {
                        (part, where_depth) = (Part::Condition, depth)
                    }
                    (Part::Target, word) if word.eq_ignore_ascii_case("values") => part = Part::Rows,
                    // The query may still fail when rows have been written.
                    (Part::Target, word) if word.eq_ignore_ascii_case("select") => return None,
                    (_, "(" | "[") => depth += 1,
                    (_, ")" | "]") => {
                        depth = depth.saturating_sub(1);
                        if depth < where_depth {
                            (part, where_depth) = (Part::Assignments, 0);
                        }
                    }
                    (_, word) if word.eq_ignore_ascii_case("returning") => {
                        return lists_columns(query.get(end..)?).then(|| finished(lifted, query, kept))?;
                    }
                    // ON CONFLICT and WITH evaluate more once rows are written. If that fails, the statement cannot run again with its constants.
                    (Part::Rows, word) if depth == 0 && word != "," => return None,
                    (_, word) if may_have_with && WRITES.iter().any(|it| word.eq_ignore_ascii_case(it)) => {
                        return None;
                    }
                    _ => {}
                }
                if part == Part::Rows {
                    after = if depth == 1 && matches!(word, "(" | ",") { After::Cell } else { After::Other };
                }
                if after == After::List
                    && *byte == b'('
                    && lifted.constants.len() + items(&bytes[end..]) > LISTED_MAX
                {
                    after = After::Other;
                }
                at = end;
                continue;
            }
        };
        if let Some(constant) = constant {
            // A text that goes on behind a line break, or a mistake.
            if query.get(end..)?.trim_ascii_start().starts_with('\'') {
                return None;
            }
            lifted.push(query.get(kept..at)?);
            lifted.push_constant(constant);
            if lifted.constants.len() > CONSTANTS_MAX {
                return lifted.is_tentative.then(|| lift(query))?;
            }
            kept = end;
        }
        let next = match constant {
            Some(_) => after.constant(),
            None if after == After::Start && *byte != b'"' => After::Literal,
            None => After::Other,
        };
        (at, after) = (end, next);
    }
    finished(lifted, query, kept)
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

/// Whether the list after RETURNING consists only of names. An error in such a list has no position, and so repeats no write.
fn lists_columns(list: &str) -> bool {
    let list = list.trim_ascii().trim_end_matches(';').trim_ascii_end();
    list == "*"
        || list.chars().all(|it| it.is_alphanumeric() || it.is_ascii_whitespace() || "_\".,".contains(it))
}

/// The constant that is a whole value of a row, or that is cast to be one, and where it ends.
fn value_at(query: &str, at: usize) -> Option<(Constant<'_>, usize)> {
    let bytes = query.as_bytes();
    let rest = query.get(at..)?;
    let (constant, end) = match rest.strip_prefix('\'') {
        Some(text) => {
            let inner = text.get(..text.find('\'')?)?;
            (Constant::Value(inner), at + inner.len() + 2)
        }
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
    (is_cast || next.starts_with([',', ')'])).then_some((constant, end))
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

/// A quoted text with what follows its last quote.
fn constant<'a>(after: After, inner: &'a str, next: Option<&u8>) -> Option<Constant<'a>> {
    // A doubled quote is one of the text's own.
    if next == Some(&b'\'') {
        return None;
    }
    match after {
        After::Distance if is_vector(inner) => Some(Constant::Vector(inner)),
        _ if after.compares() => Some(Constant::Text(inner)),
        _ => None,
    }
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

fn finished<'a>(mut lifted: Lifted<'a>, query: &str, kept: usize) -> Option<Lifted<'a>> {
    lifted.push(query.get(kept..)?);
    (!lifted.constants.is_empty()).then_some(lifted)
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
