//! Splits JSON one level at a time. The parts stay text, so that a number keeps all its digits.

use crate::errors::malformed;
use quiver_base::{Error, Result, SqlType};
use serde::de::IgnoredAny;
use std::borrow::Cow;

/// Python's `json` module writes these, although JSON has no such numbers.
const NON_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// The keys and values of an object.
pub(crate) fn members(object: &str) -> Result<Vec<(String, &str)>> {
    list(object, ['{', '}'], |rest| {
        let key: String = serde_json::from_str(value(rest)?).map_err(invalid)?;
        expect(rest, ':')?;
        let value = value(rest).map_err(|error| error.with_whereabouts(format!("column {key}")))?;
        Ok((key, value))
    })
}

/// The items of an array.
pub(crate) fn items(array: &str) -> Result<Vec<&str>> {
    list(array, ['[', ']'], value)
}

/// The content of a string, or the text of any other value.
pub(crate) fn unquoted(value: &str) -> Result<Cow<'_, str>> {
    match value.starts_with('"') {
        true => serde_json::from_str(value).map(Cow::Owned).map_err(invalid),
        false => Ok(Cow::Borrowed(value)),
    }
}

/// A value as the input function of a type reads it.
pub(crate) fn as_input<'a>(value: &'a str, ty: &SqlType) -> Result<Cow<'a, str>> {
    let part = |value: &str, ty: &SqlType, null: &str| -> Result<String> {
        match value {
            "null" => Ok(null.to_owned()),
            _ => Ok(format!("\"{}\"", as_input(value, ty)?.replace('\\', "\\\\").replace('"', "\\\""))),
        }
    };
    match ty {
        SqlType::Json | SqlType::Jsonb => Ok(Cow::Borrowed(value)),
        SqlType::Array(item) if value.starts_with('[') => {
            let parts = items(value)?.into_iter().map(|value| part(value, item, "NULL"));
            Ok(format!("{{{}}}", parts.collect::<Result<Vec<_>>>()?.join(",")).into())
        }
        SqlType::MultiArray(_) if value.starts_with('[') => {
            multi_array_input(value, ty.leaf(), 1).map(Cow::Owned)
        }
        SqlType::Record(record) if value.starts_with('{') => {
            let mut parts = vec![String::new(); record.fields.len()];
            for (key, value) in members(value)? {
                let at = record.fields.iter().position(|(name, _)| *name == key);
                let at = at.ok_or_else(|| malformed(format!("the column's type has no field \"{key}\"")))?;
                parts[at] = part(value, &record.fields[at].1, "")?;
            }
            Ok(format!("({})", parts.join(",")).into())
        }
        _ => unquoted(value),
    }
}

/// Nested JSON arrays as the text of an array with as many dimensions.
fn multi_array_input(value: &str, item: &SqlType, depth: usize) -> Result<String> {
    quiver_base::MultiArrays::check_dimensions(depth)?;
    let parts = items(value)?;
    if matches!(item, SqlType::Json | SqlType::Jsonb) || !parts.iter().any(|part| part.starts_with('[')) {
        return Ok(as_input(value, &SqlType::Array(Box::new(item.clone())))?.into_owned());
    }
    let parts = parts.into_iter().map(|part| multi_array_input(part, item, depth + 1));
    Ok(format!("{{{}}}", parts.collect::<Result<Vec<_>>>()?.join(",")))
}

fn list<'a, T>(
    mut rest: &'a str,
    [open, close]: [char; 2],
    item: impl Fn(&mut &'a str) -> Result<T>,
) -> Result<Vec<T>> {
    expect(&mut rest, open)?;
    let mut found = Vec::new();
    while rest.trim_ascii().strip_prefix(close) != Some("") {
        if !found.is_empty() {
            expect(&mut rest, ',')?;
        }
        found.push(item(&mut rest)?);
    }
    Ok(found)
}

fn expect(rest: &mut &str, wanted: char) -> Result<()> {
    *rest = rest
        .trim_ascii_start()
        .strip_prefix(wanted)
        .ok_or_else(|| malformed(format!("invalid JSON: expected `{wanted}`")))?;
    Ok(())
}

fn value<'a>(rest: &mut &'a str) -> Result<&'a str> {
    let text = rest.trim_ascii_start();
    let length = match NON_FINITE.iter().find(|word| text.starts_with(**word)) {
        Some(word) => word.len(),
        None => {
            let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
            values.next().ok_or_else(|| malformed("invalid JSON: a value is missing"))?.map_err(|cause| {
                let line = text.lines().nth(cause.line().saturating_sub(1)).unwrap_or_default();
                let near: String = line
                    .get(cause.column().saturating_sub(1)..)
                    .unwrap_or_default()
                    .chars()
                    .take(20)
                    .collect();
                invalid(cause).with_detail(format!("The error is at \"{near}\"."))
            })?;
            values.byte_offset()
        }
    };
    *rest = &text[length..];
    Ok(&text[..length])
}

fn invalid(cause: serde_json::Error) -> Error {
    // The library counts lines from the beginning of the value, which would mislead.
    malformed(format!("invalid JSON: {}", cause.to_string().split(" at line ").next().unwrap_or_default()))
}
