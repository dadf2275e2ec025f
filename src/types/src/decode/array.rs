//! Arrays from text and binary.

use super::binary::{Reader, is_other_type};
use super::builder::{ColumnBuilder, InputStyle};
use crate::oids;
use quiver_base::{Error, MultiArrays, Result, SqlState, SqlType};

/// Whether the text of an array has more than one dimension.
pub fn has_sub_arrays(text: &str) -> bool {
    text.split_once('{').is_some_and(|(_, items)| items.trim_start_matches(is_space).starts_with('{'))
}

/// Reads `{1,NULL,"a b"}`, appends the items and returns the dimensions. An error in the braces takes precedence over an invalid
/// item.
pub(super) fn parse_array(text: &str, items: &mut ColumnBuilder, style: &InputStyle) -> Result<Vec<i32>> {
    let nested = matches!(items.ty(), SqlType::Array(_));
    let mut reader = Items {
        text,
        rest: text.trim_start_matches(is_space),
        nested,
        delimiter: crate::kinds::delimiter(items.ty()),
        found: Vec::new(),
    };
    let bounds = reader.bounds()?;
    if !reader.eat('{') {
        let detail = match bounds.is_empty() {
            true => "Array value must start with \"{\" or dimension information.",
            false => "Array contents must start with \"{\".",
        };
        return Err(reader.malformed(detail));
    }
    let dimensions = reader.level(1)?;
    reader.end()?;
    let declared =
        bounds.iter().map(|(lower, upper)| upper - lower + 1).take(if nested { 1 } else { usize::MAX });
    if !bounds.is_empty() && !declared.eq(dimensions.iter().copied().map(i64::from)) {
        return Err(reader.malformed("Specified array dimensions do not match array contents."));
    }
    for item in &reader.found {
        match item {
            Some(text) => items.append_text(text, style)?,
            None => items.append_null(),
        }
    }
    if bounds.iter().any(|(lower, _)| *lower != 1) && !reader.found.is_empty() {
        return Err(Error::unsupported("an array literal whose first subscript is not 1"));
    }
    Ok(dimensions)
}

fn is_space(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

struct Items<'a> {
    text: &'a str,
    rest: &'a str,
    /// Whether each item is an array itself, read by its own rules.
    nested: bool,
    delimiter: char,
    found: Vec<Option<String>>,
}

impl Items<'_> {
    /// `[1:3][0:1]=` before the braces.
    fn bounds(&mut self) -> Result<Vec<(i64, i64)>> {
        let mut bounds = Vec::new();
        while self.eat('[') {
            let missing = "\"[\" must introduce explicitly-specified array dimensions.";
            let first = self.subscript().ok_or_else(|| self.malformed(missing))?;
            let bound = match self.eat(':') {
                true => {
                    (first, self.subscript().ok_or_else(|| self.malformed("Missing array dimension value."))?)
                }
                false => (1, first),
            };
            if !self.eat(']') {
                return Err(self.malformed("Missing \"]\" after array dimensions."));
            }
            if bound.1 < bound.0 {
                let message = "upper bound cannot be less than lower bound";
                return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
            }
            bounds.push(bound);
            self.skip_space();
        }
        if !bounds.is_empty() && !self.eat('=') {
            return Err(self.malformed("Missing \"=\" after array dimensions."));
        }
        self.skip_space();
        Ok(bounds)
    }

    fn subscript(&mut self) -> Option<i64> {
        let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
        let sign = usize::from(self.rest.starts_with(['-', '+']));
        let length = sign + digits(&self.rest[sign..]);
        let (number, rest) = self.rest.split_at(length);
        let number = number.parse::<i32>().ok()?;
        self.rest = rest;
        Some(number.into())
    }

    /// Reads what is between a pair of braces and the closing one, and returns its dimensions.
    fn level(&mut self, depth: usize) -> Result<Vec<i32>> {
        MultiArrays::check_dimensions(depth)?;
        self.skip_space();
        if depth == 1 && self.eat('}') {
            return Ok(Vec::new());
        }
        let (mut count, mut inner) = (0, Vec::new());
        loop {
            self.skip_space();
            let is_array = self.rest.starts_with('{') && !self.nested;
            let found = match is_array {
                true => {
                    self.eat('{');
                    self.level(depth + 1)?
                }
                false => {
                    let item = self.item()?;
                    self.found.push(item);
                    Vec::new()
                }
            };
            if count > 0 && inner != found {
                let detail = "Multidimensional arrays must have sub-arrays with matching dimensions.";
                return Err(self.malformed(detail));
            }
            inner = found;
            count += 1;
            self.skip_space();
            if self.eat('}') {
                inner.insert(0, count);
                return Ok(inner);
            }
            if !self.eat(self.delimiter) {
                return Err(self.unexpected());
            }
        }
    }

    fn item(&mut self) -> Result<Option<String>> {
        match self.rest.chars().next() {
            Some('"') => self.quoted().map(Some),
            Some('{') => self.sub_array().map(Some),
            Some(',' | '}') | None => Err(self.unexpected()),
            Some(_) => {
                let start = self.rest;
                let value = self.bare()?;
                // A backslash anywhere in the word makes it a string, as quotes do.
                let is_null = value.eq_ignore_ascii_case("null") && start.starts_with(value.as_str());
                Ok(if is_null { None } else { Some(value) })
            }
        }
    }

    /// The text of a sub-array, up to its closing brace, read as an item of its own.
    fn sub_array(&mut self) -> Result<String> {
        let mut depth = 0_usize;
        let mut in_quotes = false;
        let mut escaped = false;
        for (at, c) in self.rest.char_indices() {
            match c {
                _ if escaped => escaped = false,
                '\\' => escaped = true,
                '"' => in_quotes = !in_quotes,
                '{' if !in_quotes => depth += 1,
                '}' if !in_quotes => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                let (own, rest) = self.rest.split_at(at + 1);
                self.rest = rest;
                return Ok(own.to_owned());
            }
        }
        Err(self.malformed("Unexpected end of input."))
    }

    fn quoted(&mut self) -> Result<String> {
        let mut value = String::new();
        let mut characters = self.rest.char_indices().skip(1);
        while let Some((at, c)) = characters.next() {
            match c {
                '"' => {
                    self.rest = &self.rest[at + 1..];
                    return Ok(value);
                }
                '\\' => match characters.next() {
                    Some((_, c)) => value.push(c),
                    None => break,
                },
                c => value.push(c),
            }
        }
        Err(self.malformed("Unexpected end of input."))
    }

    fn bare(&mut self) -> Result<String> {
        let mut value = String::new();
        let mut kept = 0;
        let mut characters = self.rest.char_indices();
        while let Some((at, c)) = characters.next() {
            match c {
                _ if c == self.delimiter || c == '}' => {
                    self.rest = &self.rest[at..];
                    // Trailing whitespace is not part of the item unless it is escaped.
                    value.truncate(kept);
                    return Ok(value);
                }
                '{' | '"' => {
                    self.rest = &self.rest[at..];
                    return Err(self.unexpected());
                }
                '\\' => match characters.next() {
                    Some((_, c)) => {
                        value.push(c);
                        kept = value.len();
                    }
                    None => break,
                },
                c => {
                    value.push(c);
                    if !is_space(c) {
                        kept = value.len();
                    }
                }
            }
        }
        Err(self.malformed("Unexpected end of input."))
    }

    fn end(&mut self) -> Result<()> {
        self.skip_space();
        if self.rest.is_empty() { Ok(()) } else { Err(self.malformed("Junk after closing right brace.")) }
    }

    fn eat(&mut self, wanted: char) -> bool {
        match self.rest.strip_prefix(wanted) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches(is_space);
    }

    fn unexpected(&self) -> Error {
        match self.rest.chars().next() {
            Some(c @ (',' | '{' | '}' | '"')) => self.malformed(&format!("Unexpected \"{c}\" character.")),
            Some(_) => self.malformed("Unexpected array element."),
            None => self.malformed("Unexpected end of input."),
        }
    }

    fn malformed(&self, detail: &str) -> Error {
        Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("malformed array literal: \"{}\"", self.text),
        )
        .with_detail(detail)
    }
}

/// Reads the binary form, appends the items and returns the dimensions.
pub(super) fn read_array(bytes: &[u8], items: &mut ColumnBuilder) -> Result<Vec<i32>> {
    let invalid = |message: &str| Error::new(SqlState::INVALID_BINARY_REPRESENTATION, message);
    let mut reader = Reader::new(bytes);
    let dimensions = reader.i32()?;
    let flags = reader.i32()?;
    let item_oid = reader.i32()? as u32;
    if !matches!(flags, 0 | 1) {
        return Err(invalid("invalid array flags"));
    }
    let wanted = oids::told_oid(items.ty());
    if is_other_type(item_oid, wanted) {
        return Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!("binary data has array element type {item_oid} instead of expected {wanted}"),
        ));
    }
    let rank = usize::try_from(dimensions);
    let rank = rank.map_err(|_| invalid(&format!("invalid number of dimensions: {dimensions}")))?;
    MultiArrays::check_dimensions(rank)?;
    let (mut lengths, mut count) = (Vec::with_capacity(rank), i32::from(rank > 0));
    for _ in 0..rank {
        let (length, _lower_bound) = (reader.i32()?, reader.i32()?);
        count = count
            .checked_mul(length)
            .filter(|_| length >= 0)
            .ok_or_else(|| invalid("invalid array length"))?;
        lengths.push(length);
    }
    for _ in 0..count {
        match reader.i32()? {
            -1 => items.append_null(),
            length => {
                let length = usize::try_from(length).map_err(|_| super::binary::too_short())?;
                items.append_binary(reader.take(length)?)?;
            }
        }
    }
    reader.end().map(|()| if count == 0 { Vec::new() } else { lengths })
}
