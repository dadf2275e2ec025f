//! The casts of `hstore`.

pub use crate::decode::hstore::null_key;
use crate::decode::{canonical_jsonb, put_string};
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, StringArray};
use quiver_base::{Error, Hstore, MultiArrays, Result, SqlState, SqlType};
use std::sync::Arc;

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
