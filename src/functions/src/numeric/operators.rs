//! `+ - * / %` of numerics. Where the operands' types determine the result's scale, the result has the fixed-width form.

use super::{NUMERIC, each, numerics};
use crate::Args;
use arrow::array::{Array, ArrayRef, Decimal128Array, Decimal256Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, i256};
use quiver_base::numeric::Fixed;
use quiver_base::{Result, SqlType};
use std::sync::Arc;

/// The digits and the scale of an integer type, or of a numeric type in the fixed-width form.
pub(super) fn digits_of(ty: &SqlType) -> Option<(u16, u16)> {
    match ty {
        SqlType::Int2 => Some((5, 0)),
        SqlType::Int4 => Some((10, 0)),
        SqlType::Int8 => Some((19, 0)),
        ty => ty.fixed().map(|fixed| (fixed.precision.into(), fixed.scale.into())),
    }
}

/// The type with these digits if it has the fixed-width form, and otherwise `numeric`.
pub(super) fn with_digits(precision: u16, scale: u16) -> SqlType {
    Fixed::new(precision, scale.cast_signed()).map_or(NUMERIC, SqlType::from)
}

/// A type that holds every result of an operator over numerics or integers, with the scale that PostgreSQL gives it.
pub fn numeric_result_type(left: &SqlType, operator: &str, right: &SqlType) -> SqlType {
    let Some(((p, s), (q, t))) = digits_of(left).zip(digits_of(right)) else { return NUMERIC };
    match operator {
        "+" | "-" => with_digits((p - s).max(q - t) + 1 + s.max(t), s.max(t)),
        "*" => with_digits(p + q, s + t),
        _ => NUMERIC,
    }
}

/// Applies an operator whose result has the type `ty`.
pub(crate) fn arithmetic(operator: &str, ty: &SqlType, args: &Args<'_>) -> Result<ArrayRef> {
    if let Some(fixed) = ty.fixed()
        && let Some(result) = of_small_digits(operator, fixed, args)?
    {
        return Ok(result);
    }
    match operator {
        "+" => each(args, ty, |[a, b]| Ok(a.plus(b))),
        "-" => each(args, ty, |[a, b]| Ok(a.minus(b))),
        "*" => each(args, ty, |[a, b]| Ok(a.multiplied(b))),
        "/" => each(args, ty, |[a, b]| a.divided(b)),
        _ => each(args, ty, |[a, b]| a.remainder(b)),
    }
}

/// Computes on the digits alone. Returns `None` unless all operands are finite and all results have 128 bits.
fn of_small_digits(operator: &str, result: Fixed, args: &Args<'_>) -> Result<Option<ArrayRef>> {
    let (Some((left, own)), Some((right, others))) =
        (numerics(args, 0)?.digits(), numerics(args, 1)?.digits())
    else {
        return Ok(None);
    };
    let factor =
        |scale: u32| 10_i128.checked_pow(if operator == "*" { 0 } else { u32::from(result.scale) - scale });
    let Some((up, others_up)) = factor(own).zip(factor(others)) else { return Ok(None) };
    let narrow = matches!(result.arrow_type(), DataType::Decimal128(..));
    // The result's type has room for every result, so a narrow one needs no check.
    let (bits, others_bits) =
        if narrow { (0, 0) } else { (bits(&left) + bits(&[up]), bits(&right) + bits(&[others_up])) };
    let needed = if operator == "*" { bits + others_bits } else { bits.max(others_bits) + 1 };
    let is_null = |index| args.is_constant(index) && args.array(index).logical_null_count() > 0;
    if needed >= i128::BITS || is_null(0) || is_null(1) {
        return Ok(None);
    }
    let others_up = if operator == "-" { -others_up } else { others_up };
    let digits = match operator {
        "*" => pairwise(&left, &right, i128::wrapping_mul),
        _ => pairwise(&left, &right, |a, b| a.wrapping_mul(up).wrapping_add(b.wrapping_mul(others_up))),
    };
    let nulls = |index| args.array(index).logical_nulls().filter(|_| !args.is_constant(index));
    let nulls = NullBuffer::union(nulls(0).as_ref(), nulls(1).as_ref());
    Ok(Some(if narrow {
        Arc::new(Decimal128Array::new(digits.into(), nulls).with_data_type(result.arrow_type()))
    } else {
        let digits = digits.into_iter().map(i256::from_i128).collect();
        Arc::new(Decimal256Array::new(digits, nulls).with_data_type(result.arrow_type()))
    }))
}

/// The number of bits of the largest magnitude.
fn bits(values: &[i128]) -> u32 {
    u128::BITS - values.iter().fold(0, |all, value| all | value.unsigned_abs()).leading_zeros()
}

/// Combines two columns, of which one may be a constant.
fn pairwise(left: &[i128], right: &[i128], combine: impl Fn(i128, i128) -> i128) -> Vec<i128> {
    match (left, right) {
        ([a], right) => right.iter().map(|b| combine(*a, *b)).collect(),
        (left, [b]) => left.iter().map(|a| combine(*a, *b)).collect(),
        _ => left.iter().zip(right).map(|(a, b)| combine(*a, *b)).collect(),
    }
}
