//! The text and binary forms of `hstore`, and its casts.

use crate::decode::binary::{Reader, too_short};
use crate::decode::{canonical_jsonb, put_string, utf8};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, StringArray};
use quiver_base::{Error, Hstore, MultiArrays, Result, SqlState, SqlType};
use std::sync::Arc;

/// Reads `a=>1, "b c"=>NULL`.
pub(crate) fn parse(text: &str) -> Result<Hstore> {
    let (mut input, mut pairs) = (Input { text, rest: text }, Vec::new());
    while input.skip_space() {
        let (key, _) = input.string('=')?;
        input.skip_space();
        input.expect('=')?;
        input.expect('>')?;
        input.skip_space();
        let (value, is_quoted) = input.string(',')?;
        pairs.push((key, (is_quoted || !value.eq_ignore_ascii_case("null")).then_some(value)));
        if input.skip_space() {
            input.expect(',')?;
        }
    }
    Ok(pairs.into_iter().collect())
}

struct Input<'a> {
    text: &'a str,
    rest: &'a str,
}

fn is_space(c: char) -> bool {
    c.is_ascii_whitespace()
}

impl Input<'_> {
    /// Returns whether anything follows.
    fn skip_space(&mut self) -> bool {
        self.rest = self.rest.trim_start_matches(is_space);
        !self.rest.is_empty()
    }

    fn expect(&mut self, wanted: char) -> Result<()> {
        self.rest = self.rest.strip_prefix(wanted).ok_or_else(|| self.unexpected())?;
        Ok(())
    }

    fn take(&mut self) -> Result<char> {
        let c = self.rest.chars().next().ok_or_else(|| self.unexpected())?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    /// A string, and whether it is in quotes. Without them, it ends at a space or at `delimiter`.
    fn string(&mut self, delimiter: char) -> Result<(String, bool)> {
        if delimiter == '=' && self.rest.starts_with('=') {
            return Err(self.unexpected());
        }
        let (mut string, is_quoted) = (String::new(), self.rest.starts_with('"'));
        if is_quoted {
            self.take()?;
        }
        loop {
            match self.take()? {
                '\\' => string.push(self.take()?),
                '"' if is_quoted => return Ok((string, true)),
                c => string.push(c),
            }
            if !is_quoted && self.rest.chars().next().is_none_or(|c| c == delimiter || is_space(c)) {
                return Ok((string, false));
            }
        }
    }

    fn unexpected(&self) -> Error {
        let position = self.text.len() - self.rest.len();
        let message = match self.rest.chars().next() {
            Some(c) => format!("syntax error in hstore, near \"{c}\" at position {position}"),
            None => "syntax error in hstore: unexpected end of string".to_owned(),
        };
        Error::new(SqlState::SYNTAX_ERROR, message)
    }
}

/// 22004.
pub fn null_key() -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key")
}

/// Reads the binary form: the number of pairs, and then each key and value after its length.
pub(crate) fn receive(bytes: &[u8]) -> Result<Hstore> {
    let mut reader = Reader::new(bytes);
    let count = usize::try_from(reader.i32()?).map_err(|_| too_short())?;
    let mut string = || match usize::try_from(reader.i32()?) {
        Ok(length) => utf8(reader.take(length)?).map(Some),
        Err(_) => Ok(None),
    };
    let pairs =
        (0..count).map(|_| Ok((string()?.ok_or_else(null_key)?, string()?))).collect::<Result<_>>()?;
    reader.end().map(|()| pairs)
}

/// Appends the binary form.
pub(crate) fn send(value: &Hstore, out: &mut Vec<u8>) {
    out.extend((value.pairs().len() as i32).to_be_bytes());
    for string in value.pairs().flat_map(|(key, value)| [Some(key), value]) {
        out.extend(string.map_or(-1, |it| it.len() as i32).to_be_bytes());
        out.extend_from_slice(string.unwrap_or_default().as_bytes());
    }
}

/// A value as a JSON object. If `is_loose` is set, `t`, `f` and numbers are written as booleans and numbers.
pub fn to_json(value: &Hstore, ty: &SqlType, is_loose: bool) -> Result<String> {
    let is_number = |text: &str| {
        text.starts_with(|c: char| c == '-' || c.is_ascii_digit())
            && text.ends_with(|c: char| c.is_ascii_digit())
            && canonical_jsonb(text).is_ok()
    };
    let mut out = String::from("{");
    for (at, (key, value)) in value.pairs().enumerate() {
        out.push_str(if at == 0 { "" } else { ", " });
        put_string(key, &mut out);
        out.push_str(": ");
        match value {
            None => out.push_str("null"),
            Some("t") if is_loose => out.push_str("true"),
            Some("f") if is_loose => out.push_str("false"),
            Some(number) if is_loose && is_number(number) => out.push_str(number),
            Some(text) => put_string(text, &mut out),
        }
    }
    out.push('}');
    if *ty == SqlType::Jsonb { canonical_jsonb(&out) } else { Ok(out) }
}

/// The cast to `json` or `jsonb`.
pub(crate) fn to_documents(values: &ArrayRef, to: &SqlType) -> Result<ArrayRef> {
    let document = |bytes| to_json(&Hstore::decode(bytes)?, to, false);
    let documents = values.as_binary::<i32>().iter().map(|bytes| bytes.map(document).transpose());
    Ok(Arc::new(documents.collect::<Result<StringArray>>()?))
}

/// The cast from arrays of text, which have keys and values in turn, or a row for each pair.
pub(crate) fn from_arrays(arrays: &MultiArrays) -> Result<ArrayRef> {
    let strings = arrays.values().as_string::<i32>();
    let string = |at: usize| strings.is_valid(at).then(|| strings.value(at));
    let value = |row: usize| {
        let problem = match arrays.dimensions(row) {
            [length] if length % 2 == 1 => "array must have even number of elements",
            [] | [_] | [_, 2] => {
                let pair = |at| Ok((string(at).ok_or_else(null_key)?, string(at + 1)));
                return Ok(arrays.places(row).step_by(2).map(pair).collect::<Result<Hstore>>()?.encode());
            }
            [_, _] => "array must have two columns",
            _ => "wrong number of array subscripts",
        };
        Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, problem))
    };
    let values = (0..arrays.items().len()).map(|row| arrays.is_valid(row).then(|| value(row)).transpose());
    Ok(Arc::new(values.collect::<Result<BinaryArray>>()?))
}
