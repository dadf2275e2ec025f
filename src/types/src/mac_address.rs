//! The input and the casts of `macaddr` and `macaddr8`, which are carried by their six or eight bytes.

use quiver_base::{Error, Result, SqlState, SqlType};

/// The bytes in the middle of an eight-byte address that was made of a six-byte one.
const FILLER: [u8; 2] = [0xff, 0xfe];

/// Reads the text form.
pub(crate) fn parse(ty: &SqlType, text: &str) -> Result<Vec<u8>> {
    let trimmed = text.trim_ascii();
    let bytes = if *ty == SqlType::Macaddr { read_short(trimmed) } else { read_pairs(trimmed) };
    bytes.and_then(|bytes| fitted(ty, &bytes)).ok_or_else(|| {
        Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type {ty}: \"{text}\""),
        )
    })
}

/// Reads the binary form.
pub(crate) fn receive(ty: &SqlType, bytes: &[u8]) -> Result<Vec<u8>> {
    fitted(ty, bytes)
        .ok_or_else(|| Error::new(SqlState::INVALID_BINARY_REPRESENTATION, "incorrect binary data format"))
}

/// The cast to the other type.
pub(crate) fn converted(to: &SqlType, bytes: &[u8]) -> Result<Vec<u8>> {
    match (to, bytes) {
        (SqlType::Macaddr, [_, _, _, 0xff, 0xfe, _, _, _]) => Ok([&bytes[..3], &bytes[5..]].concat()),
        _ => fitted(to, bytes).ok_or_else(|| {
            Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                "macaddr8 data out of range to convert to macaddr",
            )
            .with_hint("Only addresses whose fourth and fifth bytes are FF and FE can be converted.")
        }),
    }
}

fn fitted(ty: &SqlType, bytes: &[u8]) -> Option<Vec<u8>> {
    match (ty, bytes.len()) {
        (SqlType::Macaddr, 6) | (SqlType::Macaddr8, 8) => Some(bytes.to_vec()),
        (SqlType::Macaddr8, 6) => Some([&bytes[..3], &FILLER, &bytes[3..]].concat()),
        _ => None,
    }
}

fn byte(digits: &str) -> Option<u8> {
    u8::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
}

/// A `macaddr` has one of a few groupings, and may leave out leading zeros if each byte is a group.
fn read_short(text: &str) -> Option<Vec<u8>> {
    let separator = text.chars().find(|it| !it.is_ascii_hexdigit()).unwrap_or(':');
    let groups: Vec<&str> = text.split(separator).collect();
    match (separator, groups.iter().map(|it| it.len()).collect::<Vec<_>>().as_slice()) {
        (':' | '-', [_, _, _, _, _, _]) => groups.into_iter().map(byte).collect(),
        (':' | '-', [12] | [6, 6]) | ('.' | '-', [4, 4, 4]) => read_pairs(text),
        _ => None,
    }
}

/// Pairs of digits, between any of which the same separator may stand.
fn read_pairs(text: &str) -> Option<Vec<u8>> {
    let separator = text.chars().find(|it| matches!(it, ':' | '-' | '.')).unwrap_or(':');
    let mut bytes = Vec::new();
    for group in text.split(separator) {
        if group.is_empty() || bytes.len() + group.len() / 2 > 8 {
            return None;
        }
        for at in (0..group.len()).step_by(2) {
            bytes.push(byte(group.get(at..at + 2)?)?);
        }
    }
    Some(bytes)
}
