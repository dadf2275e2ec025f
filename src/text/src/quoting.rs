//! Reads and writes a lexeme in the text forms of `tsvector` and `tsquery`.

use crate::characters::is_space;
use quiver_base::{Error, Result, SqlState};
use std::fmt::{self, Write};

/// The greatest length of a lexeme.
pub(crate) const LEXEME_BYTES_MAX: usize = 2046;
/// The greatest size of the lexemes of a value, with the positions in the case of a `tsvector`.
pub(crate) const VALUE_BYTES_MAX: usize = (1 << 20) - 1;

/// Writes a lexeme in quotes.
pub(crate) fn write_quoted(lexeme: &str, out: &mut impl Write) -> fmt::Result {
    out.write_char('\'')?;
    for piece in lexeme.split_inclusive(['\'', '\\']) {
        out.write_str(piece)?;
        if piece.ends_with(['\'', '\\']) {
            out.write_str(&piece[piece.len() - 1..])?;
        }
    }
    out.write_char('\'')
}

/// A cursor in the text form of a value.
pub(crate) struct Reader<'a> {
    type_name: &'static str,
    /// The whole text, for error messages.
    pub(crate) text: &'a str,
    /// The part that has not been read.
    pub(crate) rest: &'a str,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(type_name: &'static str, text: &'a str) -> Reader<'a> {
        Reader { type_name, text, rest: text }
    }

    pub(crate) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    pub(crate) fn take(&mut self) -> Option<char> {
        let c = self.peek()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    /// Passes a character if it is the next one.
    pub(crate) fn accept(&mut self, c: char) -> bool {
        self.rest.strip_prefix(c).map(|rest| self.rest = rest).is_some()
    }

    pub(crate) fn take_while(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|c| !test(c)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    /// Passes white space, and returns the character after it.
    pub(crate) fn skip_space(&mut self) -> Option<char> {
        self.take_while(is_space);
        self.peek()
    }

    /// A syntax error with a message that is followed by the whole text.
    pub(crate) fn error(&self, message: &str) -> Error {
        Error::new(SqlState::SYNTAX_ERROR, format!("{message}: \"{}\"", self.text))
    }

    pub(crate) fn syntax_error(&self) -> Error {
        self.error(&format!("syntax error in {}", self.type_name))
    }

    /// Reads a lexeme. Without quotes, it ends at white space, at a colon other than its first character, or at a delimiter.
    pub(crate) fn lexeme(&mut self, is_delimiter: impl Fn(char) -> bool) -> Result<String> {
        let mut lexeme = String::new();
        let quoted = self.accept('\'');
        loop {
            let Some(c) = self.peek() else {
                if quoted {
                    return Err(self.syntax_error());
                }
                break;
            };
            if !quoted && (is_space(c) || is_delimiter(c) || c == ':' && !lexeme.is_empty()) {
                break;
            }
            self.take();
            match c {
                '\\' => lexeme.push(self.take().ok_or_else(|| self.error("there is no escaped character"))?),
                '\'' if quoted && !self.accept('\'') => break,
                _ => lexeme.push(c),
            }
        }
        if lexeme.is_empty() { Err(self.syntax_error()) } else { Ok(lexeme) }
    }
}
