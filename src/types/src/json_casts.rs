//! Casts of jsonb to numbers and booleans. The document must be a scalar of the matching kind.

use crate::casts::{CastContext, CastStyle, cast_array};
use arrow::array::{ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray, StringArray};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use quiver_base::{Error, Result, SqlState, SqlType};
use std::str::FromStr;
use std::sync::Arc;

pub(super) fn booleans(array: &ArrayRef) -> Result<ArrayRef> {
    let texts = arrow::compute::cast(array, &DataType::Utf8)?;
    let value = |text: &str| match text {
        "true" => Ok(true),
        "false" => Ok(false),
        other => Err(cannot_cast(other, &SqlType::Bool)),
    };
    let values = texts.as_string::<i32>().iter().map(|text| text.map(value).transpose());
    Ok(Arc::new(values.collect::<Result<BooleanArray>>()?))
}

/// Casts JSON numbers to a number type by way of numeric.
pub(super) fn numbers(array: &ArrayRef, to: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let texts = arrow::compute::cast(array, &DataType::Utf8)?;
    let texts: &StringArray = texts.as_string();
    for text in texts.iter().flatten() {
        if !text.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            return Err(cannot_cast(text, to));
        }
    }
    if let Some(integers) = integers(texts, to) {
        return Ok(integers);
    }
    let texts: ArrayRef = Arc::new(texts.clone());
    let of_text =
        |array: &ArrayRef, to: &SqlType| cast_array(array, &SqlType::Text, to, CastContext::Explicit, style);
    if matches!(to, SqlType::Float4 | SqlType::Float8) {
        return of_text(&texts, to);
    }
    let open = SqlType::Numeric(None);
    let numbers = of_text(&texts, &open)?;
    cast_array(&numbers, &open, to, CastContext::Explicit, style)
}

/// The numbers as integers, if they are written as such and fit.
fn integers(texts: &StringArray, to: &SqlType) -> Option<ArrayRef> {
    fn parsed<T: ArrowPrimitiveType>(texts: &StringArray) -> Option<ArrayRef>
    where
        T::Native: FromStr,
    {
        let number = |text: Option<&str>| text.map(str::parse::<T::Native>).transpose();
        let numbers: Vec<Option<T::Native>> = texts.iter().map(number).collect::<Result<_, _>>().ok()?;
        Some(Arc::new(PrimitiveArray::<T>::from_iter(numbers)))
    }
    match to {
        SqlType::Int2 => parsed::<Int16Type>(texts),
        SqlType::Int4 => parsed::<Int32Type>(texts),
        SqlType::Int8 => parsed::<Int64Type>(texts),
        _ => None,
    }
}

/// The error (22023) for a document of the wrong kind.
fn cannot_cast(text: &str, to: &SqlType) -> Error {
    let kind = match text.bytes().next() {
        Some(b'n') => "null",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        Some(b'[') => "array",
        Some(b'{') => "object",
        _ => "numeric",
    };
    let to = crate::without_modifier(to);
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("cannot cast jsonb {kind} to type {to}"))
}
