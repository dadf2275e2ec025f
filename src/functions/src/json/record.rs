//! The columns of `json_to_record` and its relatives. Each function takes an object and a key, and returns the member in the text form of
//! the column's type.

use super::documents::member;
use super::raw::{as_text, as_written, elements};
use super::{Show, each_text};
use crate::Function;
use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, MultiArrays, Result, SqlState, SqlType};
use quiver_types::{CastStyle, from_text, to_text_array};
use std::borrow::Cow;
use std::sync::Arc;

type ShowItem<'a> = &'a dyn Fn(&str) -> Result<Option<Cow<'_, str>>>;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        column("record_text", as_text),
        column("record_json", as_written),
        column("record_text_array", |value| array_literal(value, &as_text)),
        column("record_json_array", |value| array_literal(value, &as_written)),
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
            member(object, keys.value(row)).filter(|value| *value != "null").map_or(Ok(None), show)
        })
    })
}

/// A JSON array as an array literal. A JSON string is taken to be such a literal already.
fn array_literal<'a>(value: &'a str, show: ShowItem<'_>) -> Result<Option<Cow<'a, str>>> {
    if value.starts_with('"') {
        return as_text(value);
    }
    // The first items decide how many dimensions there are. Arrays that lie deeper are items.
    let opening = value.bytes().take_while(|byte| *byte == b'[' || byte.is_ascii_whitespace());
    let dimensions = opening.filter(|byte| *byte == b'[').count();
    MultiArrays::check_dimensions(dimensions)?;
    let mut literal = String::with_capacity(value.len());
    write_items(value, dimensions, show, &mut literal)?;
    // An array without items has no dimensions.
    let is_empty = literal.bytes().all(|byte| b"{},".contains(&byte));
    Ok(Some(if is_empty { Cow::Borrowed("{}") } else { Cow::Owned(literal) }))
}

fn write_items(array: &str, dimensions: usize, show: ShowItem<'_>, out: &mut String) -> Result<()> {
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
            Some(text) => out.push_str(&quoted(&text)),
            None => out.push_str("NULL"),
        }
    }
    out.push('}');
    Ok(())
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// `json_populate_record(base, document)` for a row type, or for an array of one.
pub fn populate(ty: &SqlType, style: &Arc<CastStyle>) -> Function {
    let (ty, style) = (ty.clone(), style.clone());
    // Only a row type with an oid can be read from text.
    let mut named = ty.clone();
    if let SqlType::Record(row) = &mut named {
        row.oid.get_or_insert(quiver_types::oids::type_oid(&ty));
    }
    Function::new("populate_record", Volatility::Stable, ty.clone(), move |args| {
        let (documents, style) = (args.text(1)?, style.at_run());
        let literals = documents
            .iter()
            .enumerate()
            .map(|(row, value)| literal(value, Some(&args.array(0).slice(row, 1)), &ty, &style));
        let literals: ArrayRef = Arc::new(literals.collect::<Result<StringArray>>()?);
        from_text(&literals, &named, &style)
    })
}

/// A JSON value in the text form of a type. Missing values and members are taken from the only row of `base`.
fn literal(
    value: Option<&str>,
    base: Option<&ArrayRef>,
    ty: &SqlType,
    style: &CastStyle,
) -> Result<Option<String>> {
    let base = base.filter(|base| base.is_valid(0));
    let Some(value) = value.map(str::trim) else {
        return base
            .map(|base| Ok(to_text_array(base, ty, &style.portable())?.value(0).to_owned()))
            .transpose();
    };
    Ok(match ty {
        _ if value == "null" => None,
        SqlType::Json | SqlType::Jsonb => Some(value.to_owned()),
        SqlType::Array(item) | SqlType::MultiArray(item) => {
            array_literal(value, &|it| Ok(literal(Some(it), None, item, style)?.map(Cow::Owned)))?
                .map(Cow::into_owned)
        }
        SqlType::Record(row) if value.starts_with('{') => {
            let fields = row.fields.iter().enumerate().map(|(at, (name, ty))| {
                let base = base.and_then(|base| base.as_struct_opt()?.columns().get(at));
                Ok(literal(member(value, name), base, ty, style)?.map_or_else(String::new, |it| quoted(&it)))
            });
            Some(format!("({})", fields.collect::<Result<Vec<_>>>()?.join(",")))
        }
        SqlType::Record(_) if !value.starts_with('"') => {
            let kind = if value.starts_with('[') { "an array" } else { "a scalar" };
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("cannot call populate_composite on {kind}"),
            ));
        }
        _ => as_text(value)?.map(Cow::into_owned),
    })
}
