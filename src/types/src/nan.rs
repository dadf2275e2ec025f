//! Gives every NaN the same bit pattern.
//!
//! Arrow compares, sorts and hashes floats by their bits, and takes a NaN whose sign bit is set for the least value. The CPU
//! produces that NaN for `inf - inf`. PostgreSQL has one NaN, which is greater than every number, so each place where a float is
//! read or computed passes its result through this module.

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Float32Type, Float64Type};
use std::sync::Arc;

/// The value, with the standard NaN in place of any other.
pub fn canonical_float8(value: f64) -> f64 {
    if value.is_nan() { f64::NAN } else { value }
}

/// The value, with the standard NaN in place of any other.
pub fn canonical_float4(value: f32) -> f32 {
    if value.is_nan() { f32::NAN } else { value }
}

/// An array of floats with the standard NaN in place of any other. Other arrays, and those without a NaN, are not copied.
pub fn with_canonical_nans(values: ArrayRef) -> ArrayRef {
    // The loops have no early exit, so that they are vectorised.
    if let Some(floats) = values.as_primitive_opt::<Float64Type>()
        && floats.values().iter().fold(false, |found, value| found | value.is_nan())
    {
        return Arc::new(floats.unary::<_, Float64Type>(canonical_float8));
    }
    if let Some(floats) = values.as_primitive_opt::<Float32Type>()
        && floats.values().iter().fold(false, |found, value| found | value.is_nan())
    {
        return Arc::new(floats.unary::<_, Float32Type>(canonical_float4));
    }
    values
}
