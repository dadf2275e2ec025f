//! Converts messages and values between UTF-8 and a client encoding other than UTF-8.

use quiver_base::{Result, SqlType};
use quiver_types::encoding::Encoding;
use std::ops::Range;

/// The size of a message's header: its type and length.
const HEAD_BYTES: usize = 5;

/// Converts the value in `out[start..]` to the client's encoding. `binary` is the value's type if it is in binary format.
pub fn value(encoding: &Encoding, binary: Option<&SqlType>, out: &mut Vec<u8>, start: usize) -> Result<()> {
    if out[start..].is_ascii() && binary.is_none() {
        return Ok(());
    }
    let encode = |bytes: &[u8]| Ok(encoding.encode(quiver_types::decode::utf8(bytes)?)?.into_owned());
    let converted = match binary {
        None => encode(&out[start..])?,
        Some(ty) => convert(ty, &out[start..], &encode)?,
    };
    out.truncate(start);
    out.extend_from_slice(&converted);
    Ok(())
}

/// Converts the text inside a client's binary value to UTF-8.
pub fn from_client(encoding: &Encoding, ty: &SqlType, bytes: &[u8]) -> Result<Vec<u8>> {
    convert(ty, bytes, &|bytes| Ok(encoding.decode(bytes)?.into_owned().into_bytes()))
}

/// Converts the text inside a value in binary format. Malformed data is left unchanged, for the type's decoder to report.
fn convert(ty: &SqlType, bytes: &[u8], text: &dyn Fn(&[u8]) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
    // Converts the items that follow a header. Each has a length and its bytes; in a record, a type OID precedes each item.
    let items = |head: usize, element: Option<&SqlType>| {
        let Some((head, mut rest)) = bytes.split_at_checked(head) else { return Ok(bytes.to_vec()) };
        let mut out = head.to_vec();
        // The types of a record's fields come from its own type, because an OID does not describe a user-defined type.
        let mut fields = if let SqlType::Record(record) = ty { Some(record.fields.iter()) } else { None };
        loop {
            let mut own = None;
            if let Some(fields) = &mut fields
                && let Some((oid, after)) = rest.split_first_chunk::<4>()
            {
                out.extend_from_slice(oid);
                (own, rest) = (fields.next().map(|(_, ty)| ty), after);
            }
            let Some((length, after)) = rest.split_first_chunk() else { break };
            let length = i32::from_be_bytes(*length);
            let Some((item, after)) = after.split_at_checked(usize::try_from(length).unwrap_or(0)) else {
                break;
            };
            rest = after;
            if length < 0 {
                out.extend_from_slice(&length.to_be_bytes());
                continue;
            }
            let item = match element.or(own) {
                Some(ty) => convert(ty, item, text)?,
                None => item.to_vec(),
            };
            out.extend_from_slice(&(item.len() as u32).to_be_bytes());
            out.extend_from_slice(&item);
        }
        out.extend_from_slice(rest);
        Ok(out)
    };
    match ty {
        SqlType::Text
        | SqlType::Varchar(_)
        | SqlType::Bpchar(_)
        | SqlType::Name
        | SqlType::Json
        | SqlType::Bm25query
        | SqlType::Citext
        | SqlType::Unknown
        | SqlType::Enum(_) => text(bytes),
        // A version byte precedes the text.
        SqlType::Jsonb | SqlType::Jsonpath => match bytes.split_first() {
            Some((version, json)) => Ok([&[*version], text(json)?.as_slice()].concat()),
            None => Ok(Vec::new()),
        },
        SqlType::Array(element) | SqlType::MultiArray(element) => {
            let dimensions = bytes.first_chunk().map_or(0, |count| u32::from_be_bytes(*count) as usize);
            items(12 + 8 * dimensions.min(6), Some(element.leaf()))
        }
        SqlType::Range(kind) => items(1, Some(&kind.element())),
        SqlType::Multirange(kind) => items(4, Some(&SqlType::Range(kind.clone()))),
        SqlType::Record(_) => items(4, None),
        SqlType::Hstore => items(4, Some(&SqlType::Text)),
        // Each lexeme is followed by the number of its positions and then the positions.
        SqlType::Tsvector => lexemes(bytes, text, |entry| {
            let end = entry.iter().position(|byte| *byte == 0)?;
            let positions = u16::from_be_bytes(*entry.get(end + 1..)?.first_chunk()?);
            Some((0..end, end + 3 + 2 * usize::from(positions)))
        }),
        // An operand has its kind, weights and prefix mark before its lexeme. A phrase operator has a distance.
        SqlType::Tsquery => lexemes(bytes, text, |node| match node {
            [1, _, _, lexeme @ ..] => {
                lexeme.iter().position(|byte| *byte == 0).map(|end| (3..3 + end, 4 + end))
            }
            [2, 4, ..] => Some((0..0, 4)),
            _ => Some((0..0, 2)),
        }),
        _ => Ok(bytes.to_vec()),
    }
}

/// Converts a count and the items that follow it. `layout` returns the range of the lexeme in the first item, and the item's
/// length.
fn lexemes(
    bytes: &[u8],
    text: &dyn Fn(&[u8]) -> Result<Vec<u8>>,
    layout: impl Fn(&[u8]) -> Option<(Range<usize>, usize)>,
) -> Result<Vec<u8>> {
    let (count, mut rest) = bytes.split_at(bytes.len().min(4));
    let mut out = count.to_vec();
    while let Some((lexeme, length)) = layout(rest).filter(|(_, length)| *length <= rest.len()) {
        out.extend_from_slice(&rest[..lexeme.start]);
        out.extend_from_slice(&text(&rest[lexeme.clone()])?);
        out.extend_from_slice(&rest[lexeme.end..length]);
        rest = &rest[length..];
    }
    out.extend_from_slice(rest);
    Ok(out)
}

/// Converts the column names of the RowDescription in `out[start..]`.
pub fn columns(encoding: &Encoding, out: &mut Vec<u8>, start: usize) -> Result<()> {
    /// The size of the fields that follow a column's name.
    const REST_BYTES: usize = 18;
    let body = start + HEAD_BYTES + 2;
    let mut converted = Vec::with_capacity(out.len() - body);
    let mut rest = &out[body..];
    while let Some(end) = rest.iter().position(|byte| *byte == 0) {
        converted.extend_from_slice(&encoding.encode(quiver_types::decode::utf8(&rest[..end])?)?);
        let (column, after) = rest[end..].split_at((1 + REST_BYTES).min(rest.len() - end));
        converted.extend_from_slice(column);
        rest = after;
    }
    out.truncate(body);
    out.extend_from_slice(&converted);
    let end = out.len();
    set_length(out, start, end);
    Ok(())
}

/// Converts the text of the errors, notices, notifications, parameter statuses and command tags in `out[start..]`. These messages
/// must always be delivered, so characters that the encoding lacks become question marks.
pub(crate) fn messages(encoding: &Encoding, out: &mut Vec<u8>, start: usize) {
    let mut at = start;
    while let Some(head) = out.get(at..at + HEAD_BYTES) {
        let ty = head[0];
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        // A notification begins with a process id.
        let (body, end) = (at + HEAD_BYTES + if ty == b'A' { 4 } else { 0 }, at + 1 + length);
        if matches!(ty, b'A' | b'E' | b'N' | b'S' | b'C')
            && let Some(bytes) = out.get(body..end).filter(|bytes| !bytes.is_ascii())
        {
            // The whole body consists of NUL-separated strings.
            let text = String::from_utf8_lossy(bytes);
            let converted = encoding.encode_lossy(&text).into_owned();
            let new_end = body + converted.len();
            out.splice(body..end, converted);
            set_length(out, at, new_end);
            at = new_end;
            continue;
        }
        at = end;
    }
}

fn set_length(out: &mut [u8], message: usize, end: usize) {
    let length = (end - message - 1) as u32;
    out[message + 1..message + HEAD_BYTES].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::backend;
    use arrow::datatypes::Schema;

    fn latin1() -> &'static Encoding {
        Encoding::named("LATIN1").unwrap()
    }

    #[test]
    fn messages_are_converted_in_place() {
        let mut out = Vec::new();
        backend::parameter_status(&mut out, "a", "é");
        backend::message(&mut out, b'D', |out| out.extend_from_slice("é".as_bytes()));
        backend::command_complete(&mut out, "€é");
        messages(latin1(), &mut out, 0);
        assert_eq!(out, b"S\0\0\0\x08a\0\xe9\0D\0\0\0\x06\xc3\xa9C\0\0\0\x07?\xe9\0");
    }

    #[test]
    fn names_of_columns_are_converted() {
        let schema = Schema::new(vec![SqlType::Int4.field("é", true), SqlType::Text.field("b", true)]);
        let plain = Schema::new(vec![SqlType::Int4.field("e", true), SqlType::Text.field("b", true)]);
        let (mut out, mut expected) = (vec![7], vec![7]);
        backend::row_description(&mut out, &schema, &[0, 0]).unwrap();
        backend::row_description(&mut expected, &plain, &[0, 0]).unwrap();
        columns(latin1(), &mut out, 1).unwrap();
        expected[8] = 0xe9;
        assert_eq!(out, expected);
    }

    #[test]
    fn text_inside_nested_records_is_converted() {
        let record = |field| {
            let fields = vec![("a".to_owned(), field)];
            SqlType::Record(Box::new(quiver_base::RecordType { oid: None, fields }))
        };
        let with_field = |oid: u32, field: &[u8]| {
            let head = [1, oid, field.len() as u32].map(u32::to_be_bytes).concat();
            [head.as_slice(), field].concat()
        };
        let nested = |text: &[u8]| with_field(2249, &with_field(25, text));
        let converted = from_client(latin1(), &record(record(SqlType::Text)), &nested(b"\xe9"));
        assert_eq!(converted.unwrap(), nested("é".as_bytes()));
    }

    #[test]
    fn text_inside_binary_values_is_converted() {
        let array = SqlType::Array(Box::new(SqlType::Text));
        let head = b"\0\0\0\x01\0\0\0\0\0\0\0\x19\0\0\0\x02\0\0\0\x01";
        let server = [&head[..], b"\0\0\0\x02\xc3\xa9\xff\xff\xff\xff"].concat();
        let client = [&head[..], b"\0\0\0\x01\xe9\xff\xff\xff\xff"].concat();
        assert_eq!(from_client(latin1(), &array, &client).unwrap(), server);
        let mut out = server.clone();
        value(latin1(), Some(&array), &mut out, 0).unwrap();
        assert_eq!(out, client);
        assert_eq!(from_client(latin1(), &SqlType::Bytea, b"\xe9").unwrap(), b"\xe9");
        assert_eq!(from_client(latin1(), &SqlType::Jsonb, b"\x01\"\xe9\"").unwrap(), "\x01\"é\"".as_bytes());
    }
}
