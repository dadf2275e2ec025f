//! The predicate `IS JSON`.

use super::raw::{as_text, elements, members};
use crate::{Args, Function};
use arrow::array::{ArrayRef, AsArray, BooleanArray};
use datafusion::logical_expr::Volatility;
use quiver_base::{Result, SqlState, SqlType, check_interrupts};
use quiver_types::decode::check_json;
use std::collections::HashSet;
use std::sync::Arc;

/// Its arguments are the text, the kind of value that is wanted, and whether keys must be unique.
pub(crate) fn function() -> Function {
    Function::new(
        "sql_json_predicate",
        Volatility::Immutable,
        SqlType::Bool,
        |args: &Args<'_>| -> Result<ArrayRef> {
            let (texts, kinds, unique) = (args.text(0)?, args.text(1)?, args.array(2).as_boolean());
            let test = |(row, text): (usize, Option<&str>)| {
                text.map(|text| is_json(text, kinds.value(row), unique.value(row))).transpose()
            };
            Ok(Arc::new(texts.iter().enumerate().map(test).collect::<Result<BooleanArray>>()?))
        },
    )
}

fn is_json(text: &str, kind: &str, needs_unique_keys: bool) -> Result<bool> {
    match check_json(text) {
        Err(error) if error.state() == SqlState::INVALID_TEXT_REPRESENTATION => return Ok(false),
        checked => checked?,
    }
    let own = match text.trim_ascii_start().as_bytes().first() {
        Some(b'{') => "OBJECT",
        Some(b'[') => "ARRAY",
        _ => "SCALAR",
    };
    Ok((kind.is_empty() || kind == own) && (!needs_unique_keys || has_unique_keys(text)?))
}

fn has_unique_keys(document: &str) -> Result<bool> {
    let mut pending = vec![document.trim_ascii_start()];
    while let Some(text) = pending.pop() {
        check_interrupts()?;
        if text.starts_with('[') {
            pending.extend(elements(text)?);
        } else if text.starts_with('{') {
            let mut keys = HashSet::new();
            for (key, value) in members(text)? {
                if !keys.insert(as_text(key)?) {
                    return Ok(false);
                }
                pending.push(value);
            }
        }
    }
    Ok(true)
}
