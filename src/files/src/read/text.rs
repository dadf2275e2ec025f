//! The bytes of a text file as UTF-8, whatever its encoding, with the number of the current line.

use crate::errors::{at_line, malformed};
use crate::input::{OpenFile, PIECE_BYTES, Stream, read_up_to};
use quiver_base::{Error, Result, SqlState};
use quiver_types::encoding::Encoding;
use std::sync::Arc;

/// The longest row of a text file.
const ROW_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Copy)]
enum Charset {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
    Other(&'static Encoding),
}

pub(super) struct Text {
    stream: Stream,
    charset: Charset,
    /// The beginning of a character whose end has not been read.
    undecoded: Vec<u8>,
    piece: Vec<u8>,
    at: usize,
    /// The line of the next byte, from 1.
    pub(super) line: u64,
}

impl Text {
    pub(super) fn open(file: &Arc<OpenFile>, encoding: Option<&str>) -> Result<Text> {
        let mut stream = file.stream()?;
        let mut head = read_up_to(&mut stream, 4)?;
        let (charset, mark_bytes) = match (&head[..], encoding) {
            ([0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff], _) => {
                return Err(Error::unsupported("the encoding UTF-32"));
            }
            ([0xef, 0xbb, 0xbf, ..], _) => (Charset::Utf8, 3),
            ([0xff, 0xfe, ..], _) => (Charset::Utf16(u16::from_le_bytes), 2),
            ([0xfe, 0xff, ..], _) => (Charset::Utf16(u16::from_be_bytes), 2),
            ([1..=255, 0, 1..=255, 0], _) => (Charset::Utf16(u16::from_le_bytes), 0),
            (_, None) => (Charset::Utf8, 0),
            (_, Some(name)) => match Encoding::named(name).filter(|it| it.is_known()) {
                Some(encoding) => {
                    (if encoding.is_foreign() { Charset::Other(encoding) } else { Charset::Utf8 }, 0)
                }
                None => {
                    return Err(Error::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        format!("\"{name}\" is not a valid encoding name"),
                    ));
                }
            },
        };
        Ok(Text { stream, charset, undecoded: head.split_off(mark_bytes), piece: Vec::new(), at: 0, line: 1 })
    }

    pub(super) fn peek(&mut self) -> Result<Option<u8>> {
        if self.at == self.piece.len() {
            self.refill().map_err(|error| at_line(error, self.line))?;
        }
        Ok(self.piece.get(self.at).copied())
    }

    pub(super) fn next(&mut self) -> Result<Option<u8>> {
        let Some(byte) = self.peek()? else { return Ok(None) };
        self.at += 1;
        if byte == b'\n' || (byte == b'\r' && self.peek()? != Some(b'\n')) {
            self.line += 1;
        }
        Ok(Some(byte))
    }

    /// Consumes the next byte if it is this one.
    pub(super) fn take(&mut self, byte: u8) -> Result<bool> {
        Ok(self.peek()? == Some(byte) && self.next()?.is_some())
    }

    /// Moves bytes to `out`, and stops at the latest before a line end or a byte that `is_special`.
    pub(super) fn copy_plain(&mut self, out: &mut Vec<u8>, is_special: impl Fn(u8) -> bool) {
        let rest = &self.piece[self.at..];
        let length = rest
            .iter()
            .position(|byte| matches!(byte, b'\n' | b'\r') || is_special(*byte))
            .unwrap_or(rest.len());
        out.extend_from_slice(&rest[..length]);
        self.at += length;
    }

    fn refill(&mut self) -> Result<()> {
        let mut bytes = std::mem::take(&mut self.undecoded);
        let more = read_up_to(&mut self.stream, PIECE_BYTES)?;
        bytes.extend_from_slice(&more);
        if more.len() == PIECE_BYTES {
            self.undecoded = bytes.split_off(match self.charset {
                Charset::Utf8 => bytes.len(),
                Charset::Other(encoding) => encoding.whole(&bytes),
                Charset::Utf16(unit) => {
                    let is_half =
                        bytes.last_chunk().is_some_and(|last| (0xd800..0xdc00).contains(&unit(*last)));
                    bytes.len() - 2 * usize::from(is_half)
                }
            });
        }
        self.piece = match self.charset {
            Charset::Utf8 => bytes,
            Charset::Other(encoding) => encoding.decode(&bytes)?.into_owned().into_bytes(),
            Charset::Utf16(unit) => {
                let (units, rest) = bytes.as_chunks();
                let text: Option<String> =
                    char::decode_utf16(units.iter().copied().map(unit)).map(|it| it.ok()).collect();
                text.filter(|_| rest.is_empty())
                    .ok_or_else(|| malformed("the text from here on is not valid UTF-16"))?
                    .into_bytes()
            }
        };
        self.at = 0;
        Ok(())
    }
}

/// The text of a row that begins on a line.
pub(super) fn utf8(bytes: &[u8], line: u64) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|cause| {
        let message =
            format!("invalid byte sequence for encoding \"UTF8\": 0x{:02x}", bytes[cause.valid_up_to()]);
        let hint = "Save the file as UTF-8, or tell quiver load its encoding, as in --encoding WIN1252.";
        at_line(Error::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message).with_hint(hint), line)
    })
}

pub(super) fn check_row_length(bytes: usize, line: u64) -> Result<()> {
    if bytes > ROW_BYTES_MAX {
        let message =
            format!("the row is longer than {} MB, or lacks a closing quote or bracket", ROW_BYTES_MAX >> 20);
        return Err(at_line(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message), line));
    }
    Ok(())
}
