//! `hstore` from text and binary.

use super::binary::{Reader, too_short};
use super::builder::utf8;
use quiver_base::{Error, Hstore, Result, SqlState};

/// Reads `a=>1, "b c"=>NULL`.
pub(super) fn parse(text: &str) -> Result<Hstore> {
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

/// 22004 for a key of an `hstore`.
pub fn null_key() -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key")
}

/// Reads the binary form: the number of pairs, and then each key and value after its length.
pub(super) fn receive(bytes: &[u8]) -> Result<Hstore> {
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
