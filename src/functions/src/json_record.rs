//! The columns of `json_to_record` and its relatives. Each function takes an object and a key, and returns the member in the text form of
//! the column's type.

use super::Function;
use super::json::{Show, each_text, member};
use super::json_text::{as_text, as_written, elements};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::borrow::Cow;

/// The most dimensions that PostgreSQL's arrays have.
const DIMENSIONS_MAX: usize = 6;

pub(super) fn functions() -> Vec<Function> {
    vec![
        column("record_text", as_text),
        column("record_json", as_written),
        column("record_text_array", |value| array_literal(value, as_text)),
        column("record_json_array", |value| array_literal(value, as_written)),
    ]
}

/// A missing member and a JSON null are both NULL, also in a column of type json.
fn column(name: &str, show: Show) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Text, move |args| {
        let keys = args.text(1)?;
        each_text(args, |row, object| {
            if !object.trim_start().starts_with('{') {
                let message = "cannot make a record of a JSON value that is not an object";
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            member(object, keys.value(row))?.filter(|value| *value != "null").map_or(Ok(None), show)
        })
    })
}

/// A JSON array as an array literal. A JSON string is taken to be such a literal already.
fn array_literal(value: &str, show: Show) -> Result<Option<Cow<'_, str>>> {
    if value.starts_with('"') {
        return as_text(value);
    }
    // The first items decide how many dimensions there are. Arrays that lie deeper are items.
    let opening = value.bytes().take_while(|byte| *byte == b'[' || byte.is_ascii_whitespace());
    let dimensions = opening.filter(|byte| *byte == b'[').count();
    if dimensions > DIMENSIONS_MAX {
        let message = format!(
            "number of array dimensions ({dimensions}) exceeds the maximum allowed ({DIMENSIONS_MAX})"
        );
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let mut literal = String::with_capacity(value.len());
    write_items(value, dimensions, show, &mut literal)?;
    Ok(Some(Cow::Owned(literal)))
}

fn write_items(array: &str, dimensions: usize, show: Show, out: &mut String) -> Result<()> {
    if !array.starts_with('[') {
        return Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "expected JSON array"));
    }
    out.push('{');
    for (at, item) in elements(array)?.enumerate() {
        if at > 0 {
            out.push(',');
        }
        if dimensions > 1 {
            write_items(item, dimensions - 1, show, out)?;
            continue;
        }
        match show(item)?.filter(|_| item != "null") {
            Some(text) => out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\\\""), "\""]),
            None => out.push_str("NULL"),
        }
    }
    out.push('}');
    Ok(())
}
