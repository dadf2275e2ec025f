//! A cursor over the binary forms of values.

use quiver_base::{Error, Result, SqlState};

/// The bytes that have not been read.
pub(crate) struct Bytes<'a>(pub(crate) &'a [u8]);

/// The error for a binary value that breaks the rules of its type.
pub(crate) fn invalid_binary(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

impl<'a> Bytes<'a> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let short = || Error::new(SqlState::PROTOCOL_VIOLATION, "insufficient data left in message");
        let (taken, rest) = self.0.split_first_chunk().ok_or_else(short)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(crate) fn u8(&mut self) -> Result<u8> {
        self.take().map(u8::from_be_bytes)
    }

    pub(crate) fn u16(&mut self) -> Result<u16> {
        self.take().map(u16::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32> {
        self.take().map(u32::from_be_bytes)
    }

    /// Reads a text that ends with a zero byte.
    pub(crate) fn string(&mut self) -> Result<&'a str> {
        let unended = || Error::new(SqlState::PROTOCOL_VIOLATION, "invalid string in message");
        let length = self.0.iter().position(|byte| *byte == 0).ok_or_else(unended)?;
        let text = str::from_utf8(&self.0[..length]).map_err(|_| {
            Error::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\"")
        })?;
        self.0 = &self.0[length + 1..];
        Ok(text)
    }

    /// Fails unless everything has been read.
    pub(crate) fn finish(self) -> Result<()> {
        if self.0.is_empty() { Ok(()) } else { Err(invalid_binary("incorrect binary data format")) }
    }
}
