//! Bytes that sort as PostgreSQL sorts jsonb: by type, size and parts (compareJsonbContainers), numbers by their value.

use super::raw::{as_text, string_end};
use quiver_base::Result;

const NULL: u8 = 0;
const STRING: u8 = 1;
const NUMBER: u8 = 2;
const BOOL: u8 = 3;
const ARRAY: u8 = 0x10;
const OBJECT: u8 = 0x11;

/// Appends the key of a document in its stored form, in which the members of each object are sorted and unique.
pub(crate) fn push_document_key(text: &str, out: &mut Vec<u8>) -> Result<()> {
    let (bytes, mut at) = (text.as_bytes(), 0);
    // For each open array or object, where its size belongs in the key, and the number of its parts so far.
    let mut open: Vec<(usize, u32)> = Vec::new();
    if !text.starts_with(['[', '{']) {
        // To PostgreSQL a scalar is an array of one item that sorts before other arrays of one.
        out.extend([ARRAY, 0, 0, 0, 1, 0]);
    }
    while let Some(byte) = bytes.get(at).copied() {
        let start = at;
        at += 1;
        match byte {
            b',' | b':' | ..=b' ' => continue,
            b']' | b'}' => {
                if let Some((place, parts)) = open.pop() {
                    let size = if byte == b'}' { parts / 2 } else { parts };
                    out[place..place + 4].copy_from_slice(&size.to_be_bytes());
                }
                continue;
            }
            _ => open.last_mut().into_iter().for_each(|(_, parts)| *parts += 1),
        }
        match byte {
            b'[' | b'{' => {
                out.push(if byte == b'[' { ARRAY } else { OBJECT });
                open.push((out.len(), 0));
                out.extend([0; 4]);
                out.extend((byte == b'[' && start == 0).then_some(1));
            }
            b'"' => {
                at = string_end(bytes, start);
                out.push(STRING);
                out.extend_from_slice(as_text(&text[start..at])?.unwrap_or_default().as_bytes());
                // A jsonb string has no zero bytes, so one ends it.
                out.push(0);
            }
            _ => {
                let rest = &bytes[at..];
                at += rest
                    .iter()
                    .position(|it| matches!(it, b',' | b']' | b'}' | ..=b' '))
                    .unwrap_or(rest.len());
                match byte {
                    b'n' => out.push(NULL),
                    b't' | b'f' => out.extend([BOOL, u8::from(byte == b't')]),
                    _ => {
                        out.push(NUMBER);
                        push_number(&text[start..at], out);
                    }
                }
            }
        }
    }
    Ok(())
}

/// Bytes that sort as a number does.
pub(crate) fn number_key(number: &str) -> Vec<u8> {
    let mut key = Vec::new();
    push_number(number, &mut key);
    key
}

/// Appends a number's sign, and then its magnitude as a power of ten and digits. Those of a negative number are inverted.
fn push_number(number: &str, out: &mut Vec<u8>) {
    let (negative, number) = match number.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, number),
    };
    let (mantissa, exponent) = match number.bytes().position(|it| matches!(it, b'e' | b'E')) {
        Some(at) => (&number.as_bytes()[..at], number[at + 1..].parse().unwrap_or(0)),
        None => (number.as_bytes(), 0_i64),
    };
    let counts = |digit: &u8| matches!(digit, b'1'..=b'9');
    let Some((first, last)) = mantissa.iter().position(counts).zip(mantissa.iter().rposition(counts)) else {
        return out.push(1);
    };
    let point = mantissa.iter().position(|it| *it == b'.').unwrap_or(mantissa.len());
    // The decimal position of the first significant digit.
    let place = point as i64 - first as i64 + i64::from(point < first) + exponent;
    let place = i32::try_from(place).unwrap_or(if place < 0 { i32::MIN } else { i32::MAX });
    out.push(if negative { 0 } else { 2 });
    let magnitude = out.len();
    out.extend((place.cast_unsigned() ^ 0x8000_0000).to_be_bytes());
    out.extend(mantissa[first..=last].iter().filter(|it| **it != b'.'));
    // No digit is a zero byte, so one ends them.
    out.push(0);
    if negative {
        out[magnitude..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document_key(text: &str) -> Vec<u8> {
        let mut key = Vec::new();
        push_document_key(text, &mut key).expect("JSON");
        key
    }

    #[test]
    fn keys_keep_the_bytes_that_indexes_store() {
        let key = document_key(r#"[-0.050, {"a\n": [true, null], "bb": 120.5}, ""]"#);
        let expected: [&[u8]; 7] = [
            &[ARRAY, 0, 0, 0, 3, 1],
            &[NUMBER, 0, 0x80, 0, 0, 0, !b'5', 0xff],
            &[OBJECT, 0, 0, 0, 2, STRING, b'a', b'\n', 0],
            &[ARRAY, 0, 0, 0, 2, BOOL, 1, NULL],
            &[STRING, b'b', b'b', 0],
            &[NUMBER, 2, 0x80, 0, 0, 3, b'1', b'2', b'0', b'5', 0],
            &[STRING, 0],
        ];
        assert_eq!(key, expected.concat());
    }

    #[test]
    fn keys_sort_as_postgresql_sorts_documents() {
        let sorted = [
            "[]",
            "null",
            r#""a""#,
            r#""aa""#,
            r#""b""#,
            "-10",
            "-1.5",
            "-1.25",
            "0",
            "0.001",
            "0.5",
            "1",
            "1.05",
            "2",
            "10",
            "100.5",
            "false",
            "true",
            "[null]",
            "[1]",
            "[1, 2]",
            "[1, 3]",
            "[1, 2, 3]",
            "{}",
            r#"{"a": 2}"#,
            r#"{"aa": 1}"#,
            r#"{"b": 1}"#,
            r#"{"a": 1, "b": 1}"#,
        ];
        let keys: Vec<Vec<u8>> = sorted.iter().map(|it| document_key(it)).collect();
        for (at, pair) in keys.windows(2).enumerate() {
            assert!(pair[0] < pair[1], "{} {}", sorted[at], sorted[at + 1]);
        }
        assert_eq!(number_key("1.50"), number_key("1.5"));
        assert_eq!(number_key("-0.0"), number_key("0"));
        assert_eq!(number_key("1e2"), number_key("100"));
    }
}
