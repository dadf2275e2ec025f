//! COPY's text format: one row per line, tab-separated columns, and backslash escapes for special characters.

use super::lines::LineEnds;
use quiver_base::Result;

/// A value is searched for special bytes in pieces of this size.
const PIECE_BYTES: usize = 64;

/// Appends a value, escaping special characters.
pub(super) fn write(value: &[u8], delimiter: u8, out: &mut Vec<u8>) {
    // A test without an early exit is compiled to vector instructions.
    let may_need_escape = |byte: u8| (byte < b' ') | (byte == b'\\') | (byte == delimiter);
    for piece in value.chunks(PIECE_BYTES) {
        match piece.iter().fold(false, |any, byte| any | may_need_escape(*byte)) {
            true => write_escaped(piece, delimiter, out),
            false => out.extend_from_slice(piece),
        }
    }
}

fn write_escaped(value: &[u8], delimiter: u8, out: &mut Vec<u8>) {
    for &byte in value {
        let letter = match byte {
            b'\\' => b'\\',
            b'\x08' => b'b',
            b'\x0c' => b'f',
            b'\n' => b'n',
            b'\r' => b'r',
            b'\t' => b't',
            b'\x0b' => b'v',
            other if other == delimiter => other,
            other => {
                out.push(other);
                continue;
            }
        };
        out.push(b'\\');
        out.push(letter);
    }
}

/// Splits a line (without its ending) into `fields`, replacing their contents. `None` stands for NULL.
pub(super) fn split(line: &[u8], delimiter: u8, null: &[u8], fields: &mut Vec<Option<Vec<u8>>>) {
    fields.clear();
    fields.extend(raw_fields(line, delimiter).map(|raw| (raw != null).then(|| unescape(raw))));
}

/// The fields of a line with their escapes.
pub(super) fn raw_fields(line: &[u8], delimiter: u8) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(line);
    std::iter::from_fn(move || {
        let (line, mut at) = (rest?, 0);
        while let Some(byte) = line.get(at).filter(|byte| **byte != delimiter) {
            at += if *byte == b'\\' { 2 } else { 1 };
        }
        rest = line.get(at + 1..);
        Some(&line[..at.min(line.len())])
    })
}

fn unescape(raw: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(raw.len());
    let mut at = 0;
    while at < raw.len() {
        let byte = raw[at];
        at += 1;
        if byte != b'\\' || at >= raw.len() {
            out.push(byte);
            continue;
        }
        let letter = raw[at];
        at += 1;
        match letter {
            b'b' => out.push(8),
            b'f' => out.push(12),
            b'n' => out.push(b'\n'),
            b'r' => out.push(b'\r'),
            b't' => out.push(b'\t'),
            b'v' => out.push(11),
            b'0'..=b'7' => {
                let mut value = u32::from(letter - b'0');
                for _ in 0..2 {
                    match raw.get(at) {
                        Some(digit @ b'0'..=b'7') => {
                            value = value * 8 + u32::from(digit - b'0');
                            at += 1;
                        }
                        _ => break,
                    }
                }
                out.push((value & 0xff) as u8);
            }
            b'x' => {
                let digits: Vec<u8> =
                    raw[at..].iter().take(2).take_while(|byte| byte.is_ascii_hexdigit()).copied().collect();
                if digits.is_empty() {
                    out.push(b'x');
                    continue;
                }
                at += digits.len();
                let text = String::from_utf8_lossy(&digits).into_owned();
                out.push(u8::from_str_radix(&text, 16).unwrap_or(b'?'));
            }
            other => out.push(other),
        }
    }
    out
}

/// Returns the length of the first complete line, without and with its ending. `last` means that no more input follows.
pub(super) fn line_end(buffer: &[u8], ends: &mut LineEnds, last: bool) -> Result<Option<(usize, usize)>> {
    let mut from = 0;
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    while let Some(found) = buffer[from..].iter().position(is_end) {
        let at = from + found;
        // An escaped line end is data.
        let slashes = buffer[..at].iter().rev().take_while(|byte| **byte == b'\\').count();
        if slashes % 2 == 0 {
            let length = ends.take(&buffer[at..], last, false)?;
            return Ok(length.map(|length| (at, at + length)));
        }
        from = at + 1;
    }
    Ok((last && !buffer.is_empty()).then_some((buffer.len(), buffer.len())))
}
