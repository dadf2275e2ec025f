//! Finds the constants in the text of a statement, and the shape that it shares with statements that differ only in these.

use super::{Constant, Kind, Width, string_value};
use quiver_types::catalog::is_reserved;
use quiver_types::tokens::{Token, TokenKind, Tokens};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

/// Longer statements keep their constants.
const TEXT_BYTES_MAX: usize = 512 << 10;
/// So do statements with more constants.
const PLACES_MAX: usize = 512;
/// The items of a list after `IN`, `ANY` or `ALL` are separate constants up to this number, because partial indexes and joins handle a
/// list better than an array. The analyser draws the same line.
const LISTED_MAX: usize = 20;

const COMMANDS: [&str; 7] = ["select", "insert", "update", "delete", "merge", "with", "("];
/// The types that are commonly written before a string.
const PREFIX_TYPES: [&str; 5] = ["date", "time", "timestamp", "timestamptz", "interval"];
const INTERVAL_FIELDS: [&str; 6] = ["year", "month", "day", "hour", "minute", "second"];
/// The tokens after which a condition begins.
const CONDITION_STARTS: [&str; 8] = ["where", "having", "when", "on", "and", "or", "not", "("];

/// A statement as its client wrote it.
#[derive(Debug)]
pub(crate) struct Written<'a> {
    pub(crate) sql: &'a str,
    /// Whether it is the query of DECLARE.
    pub(crate) is_cursor: bool,
    /// A hash of everything but the constants and the comments.
    pub(super) shape: u64,
    pub(super) places: Vec<Place<'a>>,
    pub(super) comments: Vec<Range<usize>>,
    /// The places in the rows of `INSERT … VALUES` that are in no further parentheses, and so in no subquery, in ascending order.
    pub(super) inserted: Vec<usize>,
}

/// The place of a constant.
#[derive(Clone, Debug)]
pub(super) struct Place<'a> {
    /// The bytes that a parameter would replace.
    pub(super) range: Range<usize>,
    /// `None` if the constant stays in any case, because the planner needs its value.
    pub(super) constant: Option<Constant<'a>>,
    pub(super) form: Form,
}

/// How a parameter is written in a place.
#[derive(Clone, Copy, Debug, Hash, PartialEq)]
pub(super) enum Form {
    Plain,
    /// `$1::date` for `date '…'`.
    Cast(&'static str),
    /// `= ANY ($1)` for `IN (…)`.
    Any,
    /// `<> ALL ($1)` for `NOT IN (…)`.
    All,
}

impl<'a> Written<'a> {
    /// `None` unless the text is a single query or write without parameters.
    pub(crate) fn read(sql: &'a str) -> Option<Written<'a>> {
        if sql.len() > TEXT_BYTES_MAX {
            return None;
        }
        let mut reader = Reader { sql, tokens: Tokens::new(sql), before: Vec::new() };
        let mut written = Written {
            sql,
            is_cursor: false,
            shape: 0,
            places: Vec::new(),
            comments: Vec::new(),
            inserted: Vec::new(),
        };
        let (mut depth, mut is_in_rows) = (0_usize, false);
        let mut shape = DefaultHasher::new();
        while let Some(token) = reader.tokens.next() {
            match token.kind {
                TokenKind::Comment if sql[..token.start].ends_with(is_operator) => return None,
                TokenKind::Comment => {
                    written.comments.push(token.start..token.end());
                    continue;
                }
                TokenKind::Parameter | TokenKind::Unterminated => return None,
                _ if reader.before.is_empty() && !is_one_of(&token, &COMMANDS) => return None,
                _ if reader.follows(&[";"]) => return None,
                // A string may continue on the next line.
                TokenKind::String if reader.before.last().is_some_and(is_string) => return None,
                _ => {}
            }
            match reader.place(token) {
                Some(mut place) => {
                    if reader.compares_constants(&written.places) {
                        written.places.last_mut()?.constant = None;
                        place.constant = None;
                    }
                    (place.form, is_string(&token)).hash(&mut shape);
                    let text = &sql[place.range.clone()];
                    let kind = if is_string(&token) { TokenKind::String } else { TokenKind::Number };
                    reader.before.push(Token { kind, text, start: place.range.start });
                    if is_in_rows && depth == 1 {
                        written.inserted.push(written.places.len());
                    }
                    written.places.push(place);
                }
                None => {
                    match token.text {
                        "(" => depth += 1,
                        ")" => depth = depth.saturating_sub(1),
                        "," if reader.follows(&[")"]) => {}
                        _ if depth == 0 => {
                            is_in_rows = token.is("values")
                                && reader.before.first().is_some_and(|first| first.is("insert"));
                        }
                        _ => {}
                    }
                    token.text.hash(&mut shape);
                    reader.before.push(token);
                }
            }
            if written.places.len() > PLACES_MAX {
                return None;
            }
        }
        (!reader.before.is_empty()).then(|| Written { shape: shape.finish(), ..written })
    }

    /// The same text as the query of DECLARE. It has a shape of its own, because it is analysed differently.
    pub(crate) fn for_cursor(self) -> Written<'a> {
        Written { is_cursor: true, shape: !self.shape, ..self }
    }
}

struct Reader<'a> {
    sql: &'a str,
    tokens: Tokens<'a>,
    /// The tokens that have been read, with one for each constant.
    before: Vec<Token<'a>>,
}

impl<'a> Reader<'a> {
    /// Reads the rest of the constant that begins with a token, if one does.
    fn place(&mut self, token: Token<'a>) -> Option<Place<'a>> {
        match token.kind {
            TokenKind::Word if token.is("array") => self.array(token),
            TokenKind::Word if token.is("in") || token.is("not") => self.long_list(token),
            TokenKind::Word => self.typed_string(token),
            TokenKind::Symbol if !token.is("-") || !self.expects_operand(token) => None,
            _ => {
                let mut rest = self.tokens.clone();
                let (range, constant) = self.literal(token, &mut rest)?;
                // A cast applies before the sign.
                if token.is("-")
                    && rest.clone().find(|it| it.kind != TokenKind::Comment).is_some_and(|it| it.is("::"))
                {
                    return None;
                }
                self.tokens = rest;
                let constant = constant.filter(|_| !self.needs_value());
                Some(Place { range, constant, form: Form::Plain })
            }
        }
    }

    /// The string or the number that begins with `first`. It comes without a constant if no parameter can have its value.
    fn literal(
        &self,
        first: Token<'a>,
        rest: &mut Tokens<'a>,
    ) -> Option<(Range<usize>, Option<Constant<'a>>)> {
        let is_digits = |next: &Token<'_>| next.kind == TokenKind::Number && next.start == first.end();
        let last = if first.is("-") { rest.next().filter(is_digits)? } else { first };
        let source = &self.sql[first.start..last.end()];
        let kind = match last.kind {
            // A minus before these would change their types.
            TokenKind::Number if matches!(last.text, "2147483648" | "9223372036854775808") => None,
            TokenKind::Number => Width::of(source).map(Kind::Number),
            TokenKind::String | TokenKind::DollarString => Some(Kind::String),
            TokenKind::EscapeString => string_value(source).map(|_| Kind::String),
            TokenKind::OtherString => None,
            _ => return None,
        };
        Some((first.start..last.end(), kind.map(|kind| Constant { kind, source })))
    }

    /// Reads a list that has only numbers or only strings, from its opening bracket on. All items must have the same cast, or none.
    fn list(&self, rest: &mut Tokens<'a>, [open, close]: [&str; 2]) -> Option<List<'a>> {
        let start = rest.next().filter(|token| token.is(open))?.start;
        let (mut items, mut count) = (None, 0);
        let mut cast: Option<&'a str> = None;
        loop {
            let kind = self.literal(rest.next()?, rest)?.1?.kind;
            let widest = match (items.unwrap_or(kind), kind) {
                (Kind::Number(one), Kind::Number(other)) => Kind::Number(one.max(other)),
                (Kind::String, Kind::String) => Kind::String,
                _ => return None,
            };
            let (mut after, mut own_cast) = (rest.next()?, None);
            if after.is("::") {
                own_cast = Some(rest.next().filter(|ty| ty.kind == TokenKind::Word)?.text);
                after = rest.next()?;
            }
            if count > 0 && own_cast != cast {
                return None;
            }
            (items, count, cast) = (Some(widest), count + 1, own_cast);
            match after {
                next if next.is(",") => {}
                next if next.is(close) => {
                    return Some(List {
                        items: widest,
                        cast,
                        count,
                        source: &self.sql[start..next.end()],
                        end: next.end(),
                    });
                }
                _ => return None,
            }
        }
    }

    /// `ARRAY[…]`.
    fn array(&mut self, word: Token<'a>) -> Option<Place<'a>> {
        let mut rest = self.tokens.clone();
        let list = self.list(&mut rest, ["[", "]"]).filter(|list| list.cast.is_none())?;
        let mut after = rest.clone();
        let cast =
            after.next().filter(|token| token.is("::") || token.is("as") && self.follows(&["cast", "("]));
        let is_quantified = self.follows(&["any", "("]) || self.follows(&["all", "("]);
        // The rows of an array of several dimensions have to be known to be of one length.
        let is_row = self.follows(&["["]) || self.follows(&["]", ","]);
        if is_row || is_quantified && list.count <= LISTED_MAX {
            return None;
        }
        let kind = match list.items {
            Kind::Number(_)
                if cast.is_some()
                    && after.next().is_some_and(|ty| is_one_of(&ty, &["vector", "halfvec"])) =>
            {
                Kind::Vector
            }
            Kind::Number(width) => Kind::Numbers(width),
            _ if cast.is_some() => Kind::UntypedStrings,
            _ => Kind::Strings,
        };
        self.tokens = rest;
        Some(Place {
            range: word.start..list.end,
            constant: Some(Constant { kind, source: list.source }),
            form: Form::Plain,
        })
    }

    /// `IN (…)` or `NOT IN (…)` with too many items to pass them one by one.
    fn long_list(&mut self, word: Token<'a>) -> Option<Place<'a>> {
        let mut rest = self.tokens.clone();
        let form = if word.is("in") {
            Form::Any
        } else {
            rest.next().filter(|it| it.is("in")).map(|_| Form::All)?
        };
        let list = self.list(&mut rest, ["(", ")"]).filter(|list| list.count > LISTED_MAX)?;
        // `IN` binds more tightly than `=`, so nothing but a column may stand beside it.
        let is_last = rest
            .clone()
            .next()
            .is_none_or(|next| next.kind == TokenKind::Word || is_one_of(&next, &[")", ",", ";"]));
        let kind = list.kind_after_in().filter(|_| is_last && self.follows_column());
        // The items may still be parameters of their own.
        if kind.is_none() && list.cast.is_some() {
            return None;
        }
        self.tokens = rest;
        Some(Place {
            range: word.start..list.end,
            constant: kind.map(|kind| Constant { kind, source: list.source }),
            form,
        })
    }

    /// `date '…'` and its relatives.
    fn typed_string(&mut self, word: Token<'a>) -> Option<Place<'a>> {
        let ty = PREFIX_TYPES.into_iter().find(|ty| word.is(ty))?;
        let mut rest = self.tokens.clone();
        let (range, constant) = self.literal(rest.next().filter(is_string)?, &mut rest)?;
        let next = rest.clone().find(|token| token.kind != TokenKind::Comment);
        if next.is_some_and(|next| is_string(&next) || is_one_of(&next, &INTERVAL_FIELDS)) {
            return None;
        }
        self.tokens = rest;
        Some(Place { range: word.start..range.end, constant, form: Form::Cast(ty) })
    }

    fn follows(&self, texts: &[&str]) -> bool {
        self.before.len() >= texts.len()
            && self.before.iter().rev().zip(texts.iter().rev()).all(|(token, text)| token.is(text))
    }

    /// Whether the current condition consists of a column's name so far.
    fn follows_column(&self) -> bool {
        let is_name = |token: &Token<'_>| matches!(token.kind, TokenKind::Word | TokenKind::QuotedName);
        let mut before = self.before.as_slice();
        while let [rest @ .., dot, name] = before
            && dot.is(".")
            && is_name(name)
        {
            before = rest;
        }
        matches!(before, [.., start, name] if is_name(name) && is_one_of(start, &CONDITION_STARTS))
    }

    /// Whether a minus is a sign. A wrong yes is harmless, because it makes a syntax error of the statement with parameters.
    fn expects_operand(&self, minus: Token<'a>) -> bool {
        self.before.last().is_some_and(|last| match last.kind {
            TokenKind::Word => is_reserved(&last.text.to_ascii_lowercase()),
            // Directly after an operator, the minus may be a part of it.
            TokenKind::Symbol if last.text.starts_with(is_operator) => last.end() < minus.start,
            TokenKind::Symbol => is_one_of(last, &["(", ",", "["]),
            _ => false,
        })
    }

    /// Whether the next constant is a limit, which is part of a plan, or the key of a JSON field, which may have an index.
    fn needs_value(&self) -> bool {
        let Some(last) = self.before.last() else { return false };
        is_one_of(last, &["limit", "first", "next"])
            || matches!(self.last_operator(), "->" | "->>" | "#>" | "#>>")
    }

    /// Whether the next constant completes a condition such as `1 = 0`, for which the planner removes parts of the plan.
    fn compares_constants(&self, places: &[Place<'_>]) -> bool {
        let operator = self.last_operator();
        matches!(operator, "=" | "<>" | "!=")
            && matches!(&self.before[..self.before.len() - operator.len()], [.., start, left]
                if is_one_of(start, &CONDITION_STARTS) && places.last().is_some_and(|place| place.range.start == left.start))
    }

    /// The operator that was read last, or an empty text.
    fn last_operator(&self) -> &'a str {
        let Some(last) = self.before.last().filter(|last| last.kind == TokenKind::Symbol) else { return "" };
        let text = &self.sql[..last.end()];
        &text[text.trim_end_matches(is_operator).len()..]
    }
}

/// A list of literals.
struct List<'a> {
    /// The kind of the widest item.
    items: Kind,
    /// The name of the type after each item.
    cast: Option<&'a str>,
    count: usize,
    source: &'a str,
    end: usize,
}

impl List<'_> {
    /// The kind of the list as one constant that takes its type from the column before `IN`. `None` if that could change its meaning.
    fn kind_after_in(&self) -> Option<Kind> {
        match (self.items, self.cast.map(str::to_ascii_lowercase).as_deref()) {
            (Kind::Number(Width::Int), Some("int" | "int4" | "integer"))
            | (Kind::Number(Width::Int | Width::Bigint), None | Some("int8" | "bigint")) => {
                Some(Kind::UntypedIntegers)
            }
            (Kind::String, None) => Some(Kind::UntypedStrings),
            (Kind::String, Some("uuid")) => Some(Kind::CastUuids),
            (Kind::String, Some("text" | "varchar")) => Some(Kind::CastTexts),
            _ => None,
        }
    }
}

fn is_one_of(token: &Token<'_>, texts: &[&str]) -> bool {
    texts.iter().any(|text| token.is(text))
}

fn is_string(token: &Token<'_>) -> bool {
    matches!(
        token.kind,
        TokenKind::String | TokenKind::EscapeString | TokenKind::DollarString | TokenKind::OtherString
    )
}

fn is_operator(letter: char) -> bool {
    matches!(
        letter,
        '+' | '-' | '*' | '/' | '<' | '>' | '=' | '~' | '!' | '@' | '#' | '%' | '^' | '&' | '|' | '`' | '?'
    )
}
