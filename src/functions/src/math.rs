//! Date arithmetic, and arithmetic with PostgreSQL's errors for overflow and division by zero.

pub(crate) mod degrees;
pub(crate) mod exact;

use super::{Args, Function};
use crate::recipe::{Recipe, Symbol, Type};
use arrow::array::{Array, ArrayRef, AsArray, Date32Array, Float64Array};
use arrow::compute::kernels::numeric;
use arrow::datatypes::{
    DataType, Date32Type, Float32Type, Float64Type, Int32Type, TimeUnit, TimestampMicrosecondType,
};
use arrow::error::ArrowError;
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::calendar::{FIRST_DAY, LAST_DAY, is_day, is_instant};
use quiver_types::out_of_range;
use std::sync::Arc;

/// `+ - * / %` of two operands of the type `ty`: an integer or floating-point type, or an interval for `+` and `-`. For
/// a numeric type, the operands are any numerics or integers, and `ty` is their [`crate::numeric_result_type`].
pub fn int_math(operator: &'static str, ty: &SqlType) -> Function {
    let result = ty.clone();
    let name = format!("{}_{operator}", ty.to_string().replace(' ', "_"));
    let recipe = Recipe::IntMath(Symbol(operator), Type::of(ty));
    if let SqlType::Numeric(_) = ty {
        let body = move |args: &Args<'_>| super::numeric::arithmetic(operator, &result, args);
        let function = Function::new(&name, Volatility::Immutable, ty.clone(), body);
        return function.keeping_constants().operator(operator).made_by(recipe);
    }
    Function::new(&name, Volatility::Immutable, ty.clone(), move |args| {
        let left = args.cast(0, &result)?;
        let right = args.cast(1, &result)?;
        if matches!(operator, "/" | "%") {
            check_zero(&left, &right)?;
        }
        let computed = match operator {
            "+" => numeric::add(&left, &right),
            "-" => numeric::sub(&left, &right),
            "*" => numeric::mul(&left, &right),
            "/" => numeric::div(&left, &right),
            _ => numeric::rem(&left, &right),
        };
        let computed = computed.map_err(|error| match error {
            ArrowError::DivideByZero => division_by_zero(),
            ArrowError::ArithmeticOverflow(_) if matches!(result, SqlType::Interval(_)) => {
                crate::datetime::time::out_of_range()
            }
            ArrowError::ArithmeticOverflow(_) => out_of_range(&result),
            other => other.into(),
        })?;
        if matches!(result, SqlType::Float4 | SqlType::Float8) {
            check_range(&computed, &left, &right, operator)?;
        }
        Ok(computed)
    })
    .operator(operator)
    .made_by(recipe)
}

/// Fails with 22003 if finite operands give infinity, or if a product or quotient of nonzero operands is zero.
fn check_range(result: &ArrayRef, left: &ArrayRef, right: &ArrayRef, operator: &str) -> Result<()> {
    let floats = |array: &ArrayRef| -> Result<Float64Array> {
        Ok(arrow::compute::cast(array, &DataType::Float64)?.as_primitive().clone())
    };
    let values = floats(result)?;
    let may_underflow = matches!(operator, "*" | "/");
    // The loop has no early exit, so that it is vectorised.
    let is_suspect = |value: &f64| value.is_infinite() | (may_underflow & (*value == 0.0));
    if !values.values().iter().fold(false, |found, value| found | is_suspect(value)) {
        return Ok(());
    }
    let (left, right) = (floats(left)?, floats(right)?);
    for row in (0..values.len()).filter(|row| values.is_valid(*row)) {
        let (left, right) = (left.value(row), right.value(row));
        let vanishes = match operator {
            "/" => left == 0.0 || right.is_infinite(),
            "*" => left == 0.0 || right == 0.0,
            _ => true,
        };
        let unbounded = left.is_infinite() || right.is_infinite();
        exact::in_range(values.value(row), unbounded, vanishes)?;
    }
    Ok(())
}

fn division_by_zero() -> Error {
    Error::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

/// Checks for division by zero, which Arrow allows for floats. NULL / 0 is NULL, and NaN / 0 is NaN.
fn check_zero(left: &ArrayRef, right: &ArrayRef) -> Result<()> {
    let right = arrow::compute::cast(right, &DataType::Float64)?;
    let right: &Float64Array = right.as_primitive();
    let is_nan = |row: usize| {
        left.as_primitive_opt::<Float64Type>().is_some_and(|left| left.value(row).is_nan())
            || left.as_primitive_opt::<Float32Type>().is_some_and(|left| left.value(row).is_nan())
    };
    let zero = (0..right.len())
        .any(|row| right.value(row) == 0.0 && right.is_valid(row) && left.is_valid(row) && !is_nan(row));
    if zero { Err(division_by_zero()) } else { Ok(()) }
}

/// `date - date`, `date + integer`, `date - integer`, `timestamp - timestamp`.
pub fn date_math(operator: &'static str, left: &SqlType, right: &SqlType) -> Option<Function> {
    let integer = matches!(right, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
    let function = match (left, operator, right) {
        (SqlType::Date, "-", SqlType::Date) => {
            Function::new("date_mi", Volatility::Immutable, SqlType::Int4, |args| {
                let (left, right) = (days(args, 0)?, days(args, 1)?);
                let pairs = left.as_primitive::<Int32Type>().iter().zip(right.as_primitive::<Int32Type>());
                let mut pairs = pairs.filter_map(|(left, right)| left.zip(right));
                if pairs.any(|(left, right)| !is_day(left) || !is_day(right)) {
                    let message = "cannot subtract infinite dates";
                    return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
                }
                Ok(numeric::sub(&left, &right)?)
            })
        }
        (SqlType::Date, "+" | "-", _) if integer => {
            let name = if operator == "+" { "date_pli" } else { "date_mii" };
            Function::new(name, Volatility::Immutable, SqlType::Date, move |args| {
                let (left, right) = (args.cast(0, &SqlType::Date)?, args.int8(1)?);
                let days = left.as_primitive::<Date32Type>().iter().zip(&right).map(|(day, count)| {
                    let (Some(day), Some(count)) = (day, count) else { return Ok(None) };
                    if !is_day(day) {
                        return Ok(Some(day));
                    }
                    let count = if operator == "+" { Some(count) } else { count.checked_neg() };
                    let moved = count.and_then(|count| i64::from(day).checked_add(count));
                    let moved = moved.filter(|day| (FIRST_DAY..=LAST_DAY).contains(day));
                    let moved = moved
                        .and_then(|day| i32::try_from(day).ok())
                        .ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range"))?;
                    Ok(Some(moved))
                });
                Ok(Arc::new(days.collect::<Result<Date32Array>>()?))
            })
        }
        (SqlType::Timestamp(_), "-", SqlType::Timestamp(_))
        | (SqlType::Timestamptz(_), "-", SqlType::Timestamptz(_)) => {
            // Calls are resolved by name, so these are PostgreSQL's function names for these types.
            let name = if *left == SqlType::Timestamp(None) { "timestamp_mi" } else { "timestamptz_mi" };
            Function::new(name, Volatility::Immutable, SqlType::Interval(None), timestamp_difference)
        }
        _ => return None,
    };
    Some(function.operator(operator).made_by(Recipe::DateMath(
        Symbol(operator),
        Type::of(left),
        Type::of(right),
    )))
}

fn days(args: &Args<'_>, index: usize) -> Result<ArrayRef> {
    let days = args.cast(index, &SqlType::Date)?;
    Ok(Arc::new(days.as_primitive::<Date32Type>().reinterpret_cast::<Int32Type>()))
}

/// Subtracts timestamps, giving whole days and a remaining time, as PostgreSQL's `timestamp_mi` does.
fn timestamp_difference(args: &Args<'_>) -> Result<ArrayRef> {
    const DAY_US: i64 = 86_400_000_000;
    // Results of DataFusion's functions may be in nanoseconds, with or without a time zone.
    let micros = DataType::Timestamp(TimeUnit::Microsecond, None);
    let left = arrow::compute::cast(args.array(0), &micros)?;
    let right = arrow::compute::cast(args.array(1), &micros)?;
    let (left, right) =
        (left.as_primitive::<TimestampMicrosecondType>(), right.as_primitive::<TimestampMicrosecondType>());
    let mut out = arrow::array::IntervalMonthDayNanoBuilder::with_capacity(args.rows());
    for row in 0..args.rows() {
        if left.is_null(row) || right.is_null(row) {
            out.append_null();
            continue;
        }
        let (left, right) = (left.value(row), right.value(row));
        if !is_instant(left) || !is_instant(right) {
            let message = "cannot subtract infinite timestamps";
            return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
        }
        let us = left
            .checked_sub(right)
            .ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
        let days = i32::try_from(us / DAY_US)
            .map_err(|_| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"))?;
        out.append_value(arrow::datatypes::IntervalMonthDayNano::new(0, days, (us % DAY_US) * 1000));
    }
    Ok(Arc::new(out.finish()))
}

/// Shifts a smallint. As in a CPU's shift instruction, only the low bits of the count are used.
fn shift(name: &str, of: fn(i32, u32) -> i32) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Int2, move |args| {
        let (values, counts) = (args.int8(0)?, args.int8(1)?);
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)] // bits past the type are lost
        let shifted = values
            .iter()
            .zip(counts.iter())
            .map(|(value, count)| Some(of(value? as i32, count? as u32) as i16));
        Ok(Arc::new(shifted.collect::<arrow::array::Int16Array>()))
    })
}

/// A bitwise operator of two integers. The result has the wider type.
fn bitwise(name: &str, of: fn(i64, i64) -> i64) -> Function {
    let returns = |types: &[SqlType]| Ok(super::array::common(types));
    Function::typed(name, Volatility::Immutable, returns, move |args| {
        let bits: arrow::array::Int64Array = arrow::compute::binary(&args.int8(0)?, &args.int8(1)?, of)?;
        Ok(arrow::compute::cast(&bits, &returns(args.types)?.arrow_type())?)
    })
}

pub(super) fn functions() -> Vec<Function> {
    let mut list =
        vec![rounding("floor", f64::floor), rounding("ceil", f64::ceil), rounding("ceiling", f64::ceil)];
    list.extend(vec![
        absolute(),
        rounding("trunc", f64::trunc),
        bitwise("integer_and", |a, b| a & b).operator("&"),
        bitwise("integer_or", |a, b| a | b).operator("|"),
        bitwise("integer_xor", |a, b| a ^ b).operator("#"),
        shift("int2shl", i32::wrapping_shl),
        shift("int2shr", i32::wrapping_shr),
        Function::typed(
            "mod",
            Volatility::Immutable,
            |types| Ok(super::array::common(types)),
            |args| {
                let ty = super::array::common(args.types);
                let left = args.cast(0, &ty)?;
                let right = args.cast(1, &ty)?;
                check_zero(&left, &right)?;
                Ok(numeric::rem(&left, &right)?)
            },
        ),
    ]);
    list
}

/// `abs` of an integer or a float. Fails with 22003 for the smallest integer.
fn absolute() -> Function {
    let returns = |types: &[SqlType]| Ok(types.first().cloned().unwrap_or(SqlType::Float8));
    Function::typed("abs", Volatility::Immutable, returns, |args| {
        let (values, ty) = (args.array(0), args.ty(0));
        let negated = numeric::neg(values).map_err(|_| out_of_range(ty))?;
        let negative = arrow::compute::kernels::cmp::lt(values, &negated)?;
        Ok(arrow::compute::kernels::zip::zip(&negative, &negated, values)?)
    })
}

/// A function that rounds a double to a whole number.
fn rounding(name: &str, round: fn(f64) -> f64) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Float8, move |args| {
        Ok(Arc::new(args.float8(0)?.unary::<_, Float64Type>(round)))
    })
}
