//! Builds a text from all rows of a group, by concatenation or as JSON. The input columns are binary.

use super::rows::{Grouped, Piece};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, BooleanArray, StringArray};
use arrow::buffer::{Buffer, NullBuffer, OffsetBuffer};
use quiver_base::{Error, InterruptPace, Result, SqlState};
use quiver_types::decode::put_string;
use std::collections::HashSet;
use std::sync::Arc;

/// PostgreSQL's longest text.
const TEXT_BYTES_MAX: usize = (1 << 30) - 1;

/// The format of the result, which also determines the meaning of a row's arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Shape {
    /// `[value, …]`. `strict` omits NULLs, and `lines` starts a new line for each value after the first.
    Array { jsonb: bool, strict: bool, lines: bool },
    /// `{key: value, …}`. `strict` omits members whose value is NULL, and `unique` rejects duplicate keys.
    Object { jsonb: bool, strict: bool, unique: bool },
    /// Texts that are not NULL, each but the first after its delimiter.
    Text,
    /// Byte strings that are not NULL, each but the first after its delimiter.
    Bytes,
}

/// The arguments of a row.
type Row<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

impl Shape {
    /// How many arguments a row has.
    pub(super) fn arguments(self) -> usize {
        if let Shape::Array { .. } = self { 1 } else { 2 }
    }

    /// Selects the rows to collect; `None` means all. A strict array omits NULLs, but their rows still make the group non-empty.
    pub(super) fn wanted(self, firsts: &ArrayRef) -> Result<Option<BooleanArray>> {
        match self {
            _ if firsts.null_count() == 0 => Ok(None),
            Shape::Array { .. } => Ok(None),
            Shape::Object { jsonb: true, .. } => {
                Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "field name must not be null"))
            }
            Shape::Object { jsonb: false, .. } => {
                Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key"))
            }
            Shape::Text | Shape::Bytes => Ok(Some(arrow::compute::is_not_null(firsts)?)),
        }
    }

    fn write<'a>(self, rows: impl Iterator<Item = Row<'a>>, out: &mut Vec<u8>) -> Result<()> {
        match self {
            Shape::Array { strict, lines, .. } => {
                out.push(b'[');
                let values = rows.filter(|(value, _)| !strict || value.is_some());
                each(values, out, |at, (value, _), out| {
                    out.extend_from_slice(if at > 0 { b", " } else { b"" });
                    out.extend_from_slice(if at > 0 && lines && value.is_some() { b"\n " } else { b"" });
                    out.extend_from_slice(value.unwrap_or(b"null"));
                    Ok(())
                })?;
                out.push(b']');
                Ok(())
            }
            Shape::Object { jsonb: true, strict, unique } => {
                let members = members(rows, unique, |_| "duplicate JSON object key value".to_owned())?;
                write_jsonb(members, strict, out)
            }
            Shape::Object { jsonb: false, strict, unique } => {
                let message = |key: &str| format!("duplicate JSON object key value: {key}");
                let members = members(rows, unique, message)?;
                out.extend_from_slice(b"{ ");
                let members = members.into_iter().filter(|(_, value)| !strict || value.is_some());
                each(members, out, |at, (key, value), out| {
                    out.extend_from_slice(if at > 0 { b", " } else { b"" });
                    out.extend_from_slice(quoted(key).as_bytes());
                    out.extend_from_slice(b" : ");
                    out.extend_from_slice(value.unwrap_or(b"null"));
                    Ok(())
                })?;
                out.extend_from_slice(b" }");
                Ok(())
            }
            Shape::Text | Shape::Bytes => each(rows, out, |at, (value, delimiter), out| {
                let delimiter = delimiter.filter(|_| at > 0);
                delimiter.into_iter().chain(value).for_each(|part| out.extend_from_slice(part));
                Ok(())
            }),
        }
    }
}

/// Writes each item, passing its position. Fails with 54000 if the text becomes too long.
fn each<T>(
    items: impl Iterator<Item = T>,
    out: &mut Vec<u8>,
    mut write: impl FnMut(usize, T, &mut Vec<u8>) -> Result<()>,
) -> Result<()> {
    let start = out.len();
    let mut pace = InterruptPace::default();
    for (at, item) in items.enumerate() {
        pace.step()?;
        let before = out.len() - start;
        write(at, item, out)?;
        let after = out.len() - start;
        if after > TEXT_BYTES_MAX {
            let detail = format!(
                "Cannot enlarge string buffer containing {before} bytes by {} more bytes.",
                after - before
            );
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "out of memory").with_detail(detail));
        }
    }
    Ok(())
}

type Member<'a> = (&'a str, Option<&'a [u8]>);

/// Pairs keys with their values. With `unique`, a duplicate key fails with 22030.
fn members<'a>(
    rows: impl Iterator<Item = Row<'a>>,
    unique: bool,
    message: impl Fn(&str) -> String,
) -> Result<Vec<Member<'a>>> {
    let mut keys = HashSet::new();
    let mut members = Vec::new();
    for (key, value) in rows {
        let key = std::str::from_utf8(key.unwrap_or_default()).unwrap_or_default();
        if unique && !keys.insert(key) {
            return Err(Error::new(SqlState::DUPLICATE_JSON_OBJECT_KEY_VALUE, message(&quoted(key))));
        }
        members.push((key, value));
    }
    Ok(members)
}

/// Writes members in jsonb order: by key length, then by bytes. The last of several equal keys wins.
fn write_jsonb(mut members: Vec<Member<'_>>, strict: bool, out: &mut Vec<u8>) -> Result<()> {
    // PostgreSQL also omits a JSON null here, although it keeps one in `json` objects and in arrays.
    members.retain(|(_, value)| !strict || value.is_some_and(|value| value != b"null"));
    members.reverse();
    members.sort_by(|(a, _), (b, _)| a.len().cmp(&b.len()).then_with(|| a.cmp(b)));
    members.dedup_by(|(later, _), (first, _)| later == first);
    out.push(b'{');
    each(members.into_iter(), out, |at, (key, value), out| {
        out.extend_from_slice(if at > 0 { b", " } else { b"" });
        out.extend_from_slice(quoted(key).as_bytes());
        out.extend_from_slice(b": ");
        out.extend_from_slice(value.unwrap_or(b"null"));
        Ok(())
    })?;
    out.push(b'}');
    Ok(())
}

fn quoted(key: &str) -> String {
    let mut out = String::with_capacity(key.len() + 2);
    put_string(key, &mut out);
    out
}

/// Builds the text of each group. A group without rows gets NULL.
pub(super) fn written(shape: Shape, pieces: &[Piece], grouped: &Grouped) -> Result<ArrayRef> {
    let column =
        |at: usize| pieces.iter().map(|piece| piece.columns[at].as_binary::<i32>()).collect::<Vec<_>>();
    let columns: Vec<Vec<&BinaryArray>> = (0..shape.arguments()).map(column).collect();
    let value = |at: usize, piece: u32, row: u32| {
        let column = columns.get(at)?[piece as usize];
        column.is_valid(row as usize).then(|| column.value(row as usize))
    };
    let length = |column: &&BinaryArray| {
        let offsets = column.value_offsets();
        offsets.last().zip(offsets.first()).map_or(0, |(end, start)| (end - start) as usize)
    };
    let bytes: usize = columns.iter().flatten().map(length).sum();
    let (mut out, mut ends, mut known) = (Vec::with_capacity(bytes), vec![0_i32], Vec::new());
    for group in grouped.groups() {
        let mut rows = group.map(|(piece, row)| (value(0, piece, row), value(1, piece, row))).peekable();
        known.push(rows.peek().is_some());
        if rows.peek().is_some() {
            shape.write(rows, &mut out)?;
        }
        let end = i32::try_from(out.len()).map_err(|_| {
            let message = "the texts of all groups together exceed two gigabytes";
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        })?;
        ends.push(end);
    }
    let nulls = NullBuffer::from(known);
    let bytes = BinaryArray::try_new(OffsetBuffer::new(ends.into()), Buffer::from_vec(out), Some(nulls))?;
    match shape {
        Shape::Bytes => Ok(Arc::new(bytes)),
        _ => Ok(Arc::new(StringArray::try_from_binary(bytes)?)),
    }
}
