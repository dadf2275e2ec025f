//! Converts a column of a file to a SQL type. Nothing in a file is trusted to be a valid value of that type already.

use crate::arrays::{compact_list, strict_cast, with_items};
use crate::errors::catching;
use crate::file_types::{has_json_values, list_item, natural_type};
use crate::nested::to_json;
use crate::{Rows, json, milvus};
use arrow::array::{ArrayRef, AsArray, FixedSizeListArray, ListArray, StringBuilder, new_null_array};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int64Type};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::calendar::{DAY_US, is_day, is_instant};
use quiver_types::nan::with_canonical_nans;
use quiver_types::{
    CastContext, CastStyle, can_cast, cast_array, from_text, is_integer, is_number, is_text, to_text_array,
};
use std::borrow::Cow;
use std::sync::Arc;

/// PostgreSQL's first and last date, in days since 1970.
const DAYS: std::ops::RangeInclusive<i64> = -2_440_588..=2_145_042_905;

/// Converts one column of a batch. An error names the first row that fails, and the column.
pub fn convert_column(rows: &Rows, column: usize, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let (field, array) = (rows.batch.schema_ref().field(column), rows.batch.column(column));
    let attempt = |array: &ArrayRef| {
        catching(|| match has_json_values(field) {
            true => from_strings(array, to, style, |value| json::as_input(value, to)),
            false => convert(array, to, style),
        })
    };
    attempt(array).map_err(|error| {
        let first =
            (0..array.len()).find_map(|row| Some((rows.place(row), attempt(&array.slice(row, 1)).err()?)));
        let (place, error) = first.unwrap_or((rows.span(), error));
        error.with_whereabouts(format!("{place}, column {}", field.name()))
    })
}

fn convert(array: &ArrayRef, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let ty = array.data_type();
    let is_json = matches!(to, SqlType::Json | SqlType::Jsonb);
    match (ty, list_item(ty), to) {
        _ if array.logical_null_count() == array.len() => Ok(new_null_array(&to.arrow_type(), array.len())),
        (DataType::Dictionary(_, values), ..) => convert(&strict_cast(array, values)?, to, style),
        (DataType::RunEndEncoded(_, values), ..) => {
            convert(&strict_cast(array, values.data_type())?, to, style)
        }
        (_, Some(item), SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_))
            if item.data_type().is_numeric() =>
        {
            match (compact_list(array)?, to) {
                (lists, SqlType::Halfvec(Some(size))) if milvus::has_pairs(&lists, *size) => {
                    vectors(&compact_list(&milvus::float16_lists(array)?)?, to, style)
                }
                (lists, SqlType::Vector(Some(size))) if milvus::has_pairs(&lists, *size) => {
                    let message = format!("expected {size} dimensions, not {} bytes", 2 * usize::from(*size));
                    Err(Error::new(SqlState::DATA_EXCEPTION, message).with_hint(
                        "Load float16 into a halfvec column, and bfloat16 with quiver load --bfloat16.",
                    ))
                }
                (lists, _) => vectors(&lists, to, style),
            }
        }
        (_, Some(_), SqlType::Array(item)) => {
            let list = compact_list(array)?;
            with_items(&list, item.field("item", true), convert(list.values(), item, style)?)
        }
        _ if ty.is_string() => from_strings(array, to, style, |value| match to {
            SqlType::Array(_) | SqlType::MultiArray(_) if json::items(value).is_ok() => {
                json::as_input(value.trim_start(), to)
            }
            _ => Ok(value.into()),
        }),
        // Some writers do not mark their strings as text.
        _ if natural_type(ty) == SqlType::Bytea && (is_text(to) || is_json) => {
            from_strings(&strict_cast(array, &DataType::Binary)?, to, style, |value| Ok(value.into()))
        }
        _ if ty.is_nested() || is_json => {
            from_strings(&to_json(array)?, to, style, |value| json::as_input(value, to))
        }
        (DataType::FixedSizeBinary(_), _, SqlType::Bytea) => strict_cast(array, &DataType::Binary),
        _ => scalars(array, to, style),
    }
}

fn scalars(array: &ArrayRef, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let from = natural_type(array.data_type());
    if !can_cast(&from, to) {
        let message = format!("the file has values of type {from}, but the column is of type {to}");
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let values = match from {
        // The way through text refuses excess digits, which would stand for NaN, and drops the nanoseconds of an interval.
        SqlType::Numeric(_) => from_text(array, &from, style)?,
        SqlType::Interval(_) => {
            let text: ArrayRef =
                Arc::new(to_text_array(&strict_cast(array, &from.arrow_type())?, &from, style)?);
            from_text(&text, &from, style)?
        }
        _ => with_canonical_nans(strict_cast(array, &from.arrow_type())?),
    };
    if is_integer(to) && values.data_type().is_floating() {
        let floats = strict_cast(&values, &DataType::Float64)?;
        if let Some(value) =
            floats.as_primitive::<Float64Type>().iter().flatten().find(|it| it.fract().abs() > 0.0)
        {
            let message = format!("the value {value} would be rounded in a column of type {to}");
            return Err(Error::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("Give the column the type double precision or numeric."));
        }
    }
    let is_valid: Option<fn(i64) -> bool> = match from {
        SqlType::Date => Some(|day| DAYS.contains(&day) || !is_day(day as i32)),
        SqlType::Time(_) => Some(|us| (0..=DAY_US).contains(&us)),
        SqlType::Timestamp(_) | SqlType::Timestamptz(_) => {
            Some(|us| us >= DAYS.start() * DAY_US || !is_instant(us))
        }
        _ => None,
    };
    if let Some(is_valid) = is_valid
        && !strict_cast(&values, &DataType::Int64)?.as_primitive::<Int64Type>().iter().flatten().all(is_valid)
    {
        return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{from} out of range")));
    }
    cast_array(&values, &from, to, CastContext::Assignment, style)
}

fn vectors(list: &ListArray, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let items = strict_cast(list.values(), &DataType::Float32)?;
    // Valid vectors of the right size need no copy. The cast below finds the error for all others.
    if let (SqlType::Vector(_), DataType::FixedSizeList(item, size)) = (to, to.arrow_type())
        && items.null_count() == 0
        && list.offsets().lengths().all(|length| length == size as usize)
        && items
            .as_primitive::<Float32Type>()
            .values()
            .iter()
            .fold(true, |all, value| all & value.is_finite())
    {
        return Ok(Arc::new(FixedSizeListArray::try_new(item, size, items, None)?));
    }
    let reals = with_items(list, SqlType::Float4.field("item", true), items)?;
    cast_array(&reals, &SqlType::Array(Box::new(SqlType::Float4)), to, CastContext::Assignment, style)
}

/// Reads strings with the input function of a type, after `prepare` has rewritten each.
fn from_strings(
    array: &ArrayRef,
    to: &SqlType,
    style: &CastStyle,
    prepare: impl Fn(&str) -> Result<Cow<'_, str>>,
) -> Result<ArrayRef> {
    let strings = strict_cast(array, &DataType::Utf8)?;
    let mut inputs = StringBuilder::new();
    for value in strings.as_string::<i32>() {
        let value = value.map(&prepare).transpose()?;
        if value.as_ref().is_some_and(|value| value.contains('\0')) {
            return Err(Error::new(
                SqlState::CHARACTER_NOT_IN_REPERTOIRE,
                "invalid byte sequence for encoding \"UTF8\": 0x00",
            ));
        }
        inputs.append_option(value.as_deref().and_then(|value| respelled(value, to)));
    }
    from_text(&(Arc::new(inputs.finish()) as ArrayRef), to, style)
}

/// Rewrites the spellings of other tools that have only one meaning for a type. `None` is NULL.
fn respelled<'a>(text: &'a str, to: &SqlType) -> Option<Cow<'a, str>> {
    use SqlType::{Array, Bool, Date, Halfvec, Json, Jsonb, Uuid, Vector};
    let trimmed = text.trim();
    let has_no_empty_value = || {
        is_number(to)
            || to.arrow_type().is_temporal()
            || matches!(to, Array(_) | Bool | Date | Halfvec(_) | Json | Jsonb | Uuid | Vector(_))
    };
    Some(match to {
        _ if trimmed.is_empty() && has_no_empty_value() => return None,
        Vector(_) | Halfvec(_) => match vector_content(trimmed) {
            // NumPy prints its arrays without commas.
            Some(content) if !content.contains(',') => {
                format!("[{}]", content.split_whitespace().collect::<Vec<_>>().join(",")).into()
            }
            Some(content) if trimmed.starts_with('{') => format!("[{content}]").into(),
            _ => trimmed.into(),
        },
        SqlType::Bit(_) | SqlType::Varbit(_) => milvus::bit_string(trimmed).map_or(text.into(), Cow::Owned),
        SqlType::Sparsevec(Some(size)) => {
            milvus::sparse_vector(trimmed, *size).map_or(text.into(), Cow::Owned)
        }
        // pandas writes integers with `.0` if their column has a missing value.
        _ if is_integer(to) => trimmed.strip_suffix(".0").unwrap_or(text).into(),
        _ => text.into(),
    })
}

/// The text between the brackets of a vector, or the braces of a PostgreSQL array.
pub(crate) fn vector_content(text: &str) -> Option<&str> {
    [('[', ']'), ('{', '}')]
        .into_iter()
        .find_map(|(open, close)| text.strip_prefix(open)?.strip_suffix(close))
}
