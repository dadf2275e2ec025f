//! The functions, operators and aggregates of `numeric`. The values and their arithmetic are in [`quiver_base::numeric`].

mod aggregates;
mod comparison;
pub(crate) mod number_format;
pub(crate) mod number_parse;
mod operators;
mod powers;
mod series;

pub use aggregates::numeric_aggregate;
pub use comparison::{NUMERIC_KEY, Neighbour, is_numeric_neighbour, numeric_neighbour, under_numeric_key};
pub(crate) use comparison::{numeric_key, numeric_keys};
pub(crate) use operators::arithmetic;
pub use operators::numeric_result_type;

use super::{Args, Function};
use crate::recipe::Recipe;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, ListArray};
use datafusion::logical_expr::{ScalarUDF, Volatility};
use num_bigint::BigInt;
use quiver_base::numeric::{
    Numeric, NumericBuilder, Numerics, Rounding, SCALE_MAX, WHOLE_DIGITS_MAX, overflow,
};
use quiver_base::{Error, Result, SqlState, SqlType, check_interrupts};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// The name of `sum` in plans.
pub(crate) const TOTAL: &str = "total";

const NUMERIC: SqlType = SqlType::Numeric(None);

/// The form of a function for a first argument of type `numeric`, if the name also stands for functions of other types.
pub fn numeric_function(name: &str) -> Option<Arc<ScalarUDF>> {
    static ALL: LazyLock<HashMap<String, Arc<ScalarUDF>>> =
        LazyLock::new(|| super::by_name(overloads().into_iter().map(|it| it.made_by(Recipe::Numeric))));
    ALL.get(name).cloned()
}

fn overloads() -> Vec<Function> {
    let log = |name| {
        Function::new(name, Volatility::Immutable, NUMERIC, |args| match args.count() {
            1 => each(args, &NUMERIC, |[x]| powers::log(&Numeric::from(10), x)),
            _ => each(args, &NUMERIC, |[base, x]| powers::log(base, x)),
        })
    };
    vec![
        of_same_type("abs", Numeric::abs),
        of_same_type("numeric_uminus", Numeric::negated),
        of_values("sign", |[x]| Ok(sign(x))),
        rounding("round", Rounding::Nearest),
        rounding("trunc", Rounding::Truncate),
        rounding("floor", Rounding::Floor),
        rounding("ceil", Rounding::Ceiling),
        rounding("ceiling", Rounding::Ceiling),
        of_values("mod", |[a, b]| a.remainder(b)),
        of_values("gcd", |[a, b]| gcd(a, b)),
        of_values("lcm", |[a, b]| lcm(a, b)),
        of_values("sqrt", |[x]| powers::sqrt(x)),
        of_values("exp", |[x]| powers::exp(x)),
        of_values("ln", |[x]| powers::ln(x)),
        log("log"),
        log("log10"),
        of_values("power", |[base, exponent]| powers::power(base, exponent)),
        of_values("pow", |[base, exponent]| powers::power(base, exponent)),
        Function::new("width_bucket", Volatility::Immutable, SqlType::Int4, |args| {
            integers(args, |values| bucket(values).map(Some))
        }),
        Function::typed(
            "trim_scales",
            Volatility::Immutable,
            |types| Ok(types[0].clone()),
            |args| trimmed(args.array(0)),
        ),
        Function::typed(
            "nullif",
            Volatility::Immutable,
            |types| Ok(types[0].clone()),
            |args| {
                let (values, others) = (numerics(args, 0)?, numerics(args, 1)?);
                let equal: BooleanArray =
                    (0..args.rows()).map(|row| Some(values.get(row)? == others.get(row)?)).collect();
                Ok(arrow::compute::nullif(args.array(0), &equal)?)
            },
        ),
    ]
}

/// The functions that only `numeric` has.
pub(super) fn functions() -> Vec<Function> {
    let scale = |name, of: fn(&Numeric) -> Option<u32>| {
        Function::new(name, Volatility::Immutable, SqlType::Int4, move |args| {
            integers(args, |[x]| Ok(of(x).map(u32::cast_signed)))
        })
    };
    vec![
        scale("scale", Numeric::scale),
        scale("min_scale", |x| x.trimmed().scale()),
        of_values("trim_scale", |[x]| Ok(x.trimmed())),
        of_values("div", |[a, b]| a.whole_quotient(b)),
        of_values("factorial", |[n]| factorial(n.to_i64().unwrap_or(i64::MAX))),
    ]
}

/// An argument as numerics.
pub(crate) fn numerics(args: &Args<'_>, index: usize) -> Result<Numerics> {
    match args.ty(index) {
        ty if matches!(ty, SqlType::Numeric(_)) || quiver_types::is_integer(ty) => {
            Numerics::new(args.array(index))
        }
        _ => Numerics::new(&args.cast(index, &NUMERIC)?),
    }
}

/// The first arguments of a call.
struct Operands<const N: usize>(Vec<Numerics>);

impl<const N: usize> Operands<N> {
    fn new(args: &Args<'_>) -> Result<Self> {
        (0..N).map(|index| numerics(args, index)).collect::<Result<_>>().map(Operands)
    }

    /// The values of a row; `None` if one is NULL.
    #[inline(always)]
    fn get(&self, row: usize) -> Option<[Numeric; N]> {
        let mut values = [Numeric::ZERO; N];
        for (value, column) in values.iter_mut().zip(&self.0) {
            *value = column.get(row)?;
        }
        Some(values)
    }
}

/// A result of a numeric type for each row in which no argument is NULL.
fn each<const N: usize>(
    args: &Args<'_>,
    ty: &SqlType,
    body: impl Fn(&[Numeric; N]) -> Result<Numeric>,
) -> Result<ArrayRef> {
    let operands = Operands::new(args)?;
    NumericBuilder::collect(ty, args.rows(), |row| operands.get(row).as_ref().map(&body).transpose())
}

/// The same for a result of type `integer`.
fn integers<const N: usize>(
    args: &Args<'_>,
    body: impl Fn(&[Numeric; N]) -> Result<Option<i32>>,
) -> Result<ArrayRef> {
    let operands = Operands::new(args)?;
    let results = (0..args.rows())
        .map(|row| check_interrupts().and_then(|()| operands.get(row).as_ref().map_or(Ok(None), &body)));
    Ok(Arc::new(results.collect::<Result<Int32Array>>()?))
}

fn of_values<const N: usize>(name: &str, body: fn(&[Numeric; N]) -> Result<Numeric>) -> Function {
    Function::new(name, Volatility::Immutable, NUMERIC, move |args| each(args, &NUMERIC, body))
        .keeping_constants()
}

/// A function whose result has the scale of its argument, and no more digits.
fn of_same_type(name: &str, body: fn(&Numeric) -> Numeric) -> Function {
    let returns = |types: &[SqlType]| types[0].fixed().map_or(NUMERIC, SqlType::from);
    Function::typed(
        name,
        Volatility::Immutable,
        move |types| Ok(returns(types)),
        move |args| each(args, &returns(args.types), |[x]| Ok(body(x))),
    )
}

/// A function that rounds to an integer, or to the scale in its second argument.
fn rounding(name: &str, rounding: Rounding) -> Function {
    let function = Function::new(name, Volatility::Immutable, NUMERIC, move |args| match args.count() {
        1 => each(args, &NUMERIC, |[x]| Ok(x.rounded(0, rounding))),
        _ => each(args, &NUMERIC, |[x, scale]| {
            let scale =
                scale.to_i64().unwrap_or_default().clamp(-1 - i64::from(WHOLE_DIGITS_MAX), SCALE_MAX.into());
            Ok(x.rounded(scale as i32, rounding))
        }),
    });
    function.keeping_constants()
}

/// Numerics in the variable-length form, or arrays of them, without trailing zeros, so that equal values have equal bytes.
fn trimmed(array: &ArrayRef) -> Result<ArrayRef> {
    if let Some(lists) = array.as_list_opt::<i32>() {
        let (item, offsets, items, nulls) = lists.clone().into_parts();
        return Ok(Arc::new(ListArray::try_new(item, offsets, trimmed(&items)?, nulls)?));
    }
    let values = Numerics::new(array)?;
    NumericBuilder::collect(&NUMERIC, array.len(), |row| Ok(values.get(row).map(|value| value.trimmed())))
}

fn sign(x: &Numeric) -> Numeric {
    if x.is_nan() { Numeric::NaN } else { Numeric::from(x.cmp(&Numeric::ZERO) as i64) }
}

fn gcd(a: &Numeric, b: &Numeric) -> Result<Numeric> {
    let Some((own, others)) = a.scale().zip(b.scale()) else { return Ok(Numeric::NaN) };
    let (mut a, mut b) = (a.abs(), b.abs());
    while !b.is_zero() {
        check_interrupts()?;
        let rest = a.remainder(&b)?;
        (a, b) = (b, rest);
    }
    Ok(a.rounded(own.max(others).cast_signed(), Rounding::Nearest))
}

fn lcm(a: &Numeric, b: &Numeric) -> Result<Numeric> {
    let divisor = gcd(a, b)?;
    let Some(scale) = divisor.scale().filter(|_| !divisor.is_zero()) else { return Ok(divisor) };
    Ok(a.whole_quotient(&divisor)?.times(b).abs().rounded(scale.cast_signed(), Rounding::Nearest))
}

fn factorial(n: i64) -> Result<Numeric> {
    /// The last number whose factorial is within the limits of the type.
    const LAST: i64 = 32_177;
    match n {
        ..0 => {
            let message = "factorial of a negative number is undefined";
            Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
        }
        0..=LAST => Ok(Numeric::of_big((2..=n).fold(BigInt::from(1), |product, factor| product * factor), 0)),
        _ => Err(overflow()),
    }
}

/// `width_bucket(value, low, high, count)`.
fn bucket([value, low, high, count]: &[Numeric; 4]) -> Result<i32> {
    let problem = match () {
        () if *count <= Numeric::ZERO => "count must be greater than zero",
        () if value.is_nan() || low.is_nan() || high.is_nan() => {
            "operand, lower bound, and upper bound cannot be NaN"
        }
        () if !low.is_finite() || !high.is_finite() => "lower and upper bounds must be finite",
        () if low == high => "lower bound cannot equal upper bound",
        () => {
            let before = value.minus(low).times(count).quotient(&high.minus(low), 0, Rounding::Floor);
            // The quotient of an infinite value is that value, whatever the divisor's sign is.
            let before = if !before.is_finite() && high < low { before.negated() } else { before };
            let bucket = before.clamp(Numeric::from(-1), count.clone()).plus(&Numeric::ONE).to_i64();
            let bucket = bucket.and_then(|bucket| i32::try_from(bucket).ok());
            return bucket.ok_or_else(|| quiver_types::out_of_range(&SqlType::Int4));
        }
    };
    Err(Error::new(SqlState::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, problem))
}
