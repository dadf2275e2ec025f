//! Casts to and from `numeric`.

use crate::errors::out_of_range;
use arrow::array::{Array, ArrayRef, AsArray, Float32Array, Float64Array, Int64Array};
use arrow::datatypes::{DataType, Float64Type};
use quiver_base::numeric::{Numeric, NumericBuilder, Numerics};
use quiver_base::{Error, Result, SqlState, SqlType, check_interrupts};
use std::sync::Arc;

/// Integers or numerics as values of a numeric type.
pub(crate) fn to_numeric(array: &ArrayRef, to: &SqlType) -> Result<ArrayRef> {
    let (values, mut out) = (Numerics::new(array)?, NumericBuilder::new(to, array.len()));
    for row in 0..array.len() {
        match values.get(row) {
            Some(value) => out.push(&value)?,
            None => out.push_null(),
        }
    }
    Ok(out.finish())
}

/// Floats with the digits that their type guarantees: 6 of a real, and 15 of a double.
pub(crate) fn from_floats(array: &ArrayRef, from: &SqlType, to: &SqlType) -> Result<ArrayRef> {
    let places = if *from == SqlType::Float4 { 5 } else { 14 };
    let mut out = NumericBuilder::new(to, array.len());
    for value in arrow::compute::cast(array, &DataType::Float64)?.as_primitive::<Float64Type>() {
        match value {
            Some(value) => out.push(&format!("{value:.places$e}").parse::<Numeric>()?.trimmed())?,
            None => out.push_null(),
        }
    }
    Ok(out.finish())
}

/// Numerics as the nearest floats; 22003 for a number that would become zero or infinite.
pub(crate) fn to_floats(array: &ArrayRef, to: &SqlType) -> Result<ArrayRef> {
    let values = Numerics::new(array)?;
    let nearest = |value: Numeric| {
        check_interrupts()?;
        let float = if *to == SqlType::Float4 { value.to_f32().into() } else { value.to_f64() };
        if float.is_infinite() && value.is_finite() || float == 0.0 && !value.is_zero() {
            let message = format!("\"{value}\" is out of range for type {to}");
            return Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        Ok(float)
    };
    let floats = (0..array.len()).map(|row| values.get(row).map(nearest).transpose());
    let floats = floats.collect::<Result<Float64Array>>()?;
    Ok(match to {
        SqlType::Float4 => Arc::new(floats.unary(|float| float as f32) as Float32Array),
        _ => Arc::new(floats),
    })
}

/// Numerics as the nearest bigints, on their way to the integer type `to`.
pub(crate) fn to_bigints(array: &ArrayRef, to: &SqlType) -> Result<ArrayRef> {
    let values = Numerics::new(array)?;
    let nearest = |value: Numeric| {
        if !value.is_finite() {
            let message =
                format!("cannot convert {} to {to}", if value.is_nan() { "NaN" } else { "infinity" });
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        value.to_i64().ok_or_else(|| out_of_range(to))
    };
    let integers = (0..array.len()).map(|row| values.get(row).map(nearest).transpose());
    Ok(Arc::new(integers.collect::<Result<Int64Array>>()?))
}
