//! Roots, powers and logarithms. As in PostgreSQL, the scale of a result follows from an estimate of its magnitude, so that it
//! has about 16 significant digits, and is at least that of the arguments.

use super::series::{self, estimate};
use quiver_base::numeric::{Numeric, RESULT_SCALE_MAX, Rounding, WHOLE_DIGITS_MAX, overflow};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use std::f64::consts::LN_10;

/// The significant digits that a result aims at.
const DIGITS: i64 = 16;
/// Digits that intermediate results have beyond the wanted ones.
const GUARD_DIGITS: i64 = 8;
/// log10(e), with the digits that PostgreSQL's estimates use. The last one decides some scales.
#[allow(clippy::approx_constant)]
const LOG10_E: f64 = 0.434_294_481_903_252;
/// From this magnitude on, an exponential overflows or is zero.
const EXPONENT_MAX: f64 = 6_000.0;

/// The scale of a result whose first digit has about this exponent.
fn result_scale(exponent: i64, arguments: &[&Numeric]) -> u32 {
    let least = arguments.iter().filter_map(|argument| argument.scale()).max().unwrap_or_default();
    (DIGITS - exponent).max(least.into()).min(RESULT_SCALE_MAX.into()) as u32
}

fn at_least_zero(scale: i64) -> u32 {
    scale.try_into().unwrap_or_default()
}

fn undefined_power(message: &str) -> Result<Numeric> {
    Err(Error::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message))
}

/// The logarithm of a finite number's magnitude, from its first four digits in base 10,000.
fn log10(x: &Numeric) -> f64 {
    let mut exponent = 4 * (x.first_group().0 - 3);
    let leading = x.abs().shifted(-exponent as i32).rounded(0, Rounding::Truncate);
    let mut leading = leading.to_i64().unwrap_or_default().max(1);
    while leading % 10_000 == 0 {
        (leading, exponent) = (leading / 10_000, exponent + 4);
    }
    (leading as f64).log10() + exponent as f64
}

/// About the exponent of the first digit of ln(x).
fn exponent_of_ln(x: &Numeric) -> i64 {
    if (Numeric::Small(9, 1)..=Numeric::Small(11, 1)).contains(x) {
        return x.minus(&Numeric::ONE).exponent().unwrap_or_default();
    }
    (log10(x) * LN_10).abs().log10() as i64
}

pub(super) fn sqrt(x: &Numeric) -> Result<Numeric> {
    if x.is_negative() {
        return undefined_power("cannot take square root of a negative number");
    }
    Ok(root(x, result_scale(2 * x.first_group().0 + 1, &[x])))
}

/// The square root of a number that is not negative, rounded to a scale.
pub(super) fn root(x: &Numeric, scale: u32) -> Numeric {
    // One more digit, which is truncated, decides the rounding.
    let root = match x.rounded(2 * (scale + 1).cast_signed(), Rounding::Truncate) {
        Numeric::Small(digits, _) => Numeric::Small(digits.isqrt(), scale + 1),
        Numeric::Large(digits, _) => Numeric::of_big(digits.sqrt(), scale + 1),
        special => special,
    };
    root.rounded(scale.cast_signed(), Rounding::Nearest)
}

pub(super) fn exp(x: &Numeric) -> Result<Numeric> {
    match x {
        Numeric::NegativeInfinity => Ok(Numeric::ZERO),
        Numeric::Infinity | Numeric::NaN => Ok(x.clone()),
        _ => exp_to(x, result_scale((estimate(x) * LOG10_E).clamp(-2_000.0, 2_000.0) as i64, &[x])),
    }
}

fn exp_to(x: &Numeric, scale: u32) -> Result<Numeric> {
    match estimate(x) {
        EXPONENT_MAX.. => Err(overflow()),
        value if value <= -EXPONENT_MAX => Ok(Numeric::Small(0, scale)),
        _ => series::exp(x, scale),
    }
}

fn check_logarithms(values: &[&Numeric]) -> Result<()> {
    let message = match () {
        () if values.iter().any(|x| x.is_negative()) => "cannot take logarithm of a negative number",
        () if values.iter().any(|x| x.is_zero()) => "cannot take logarithm of zero",
        () => return Ok(()),
    };
    Err(Error::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, message))
}

pub(super) fn ln(x: &Numeric) -> Result<Numeric> {
    check_logarithms(&[x])?;
    if x.is_finite() { series::ln(x, result_scale(exponent_of_ln(x), &[x])) } else { Ok(x.clone()) }
}

pub(super) fn log(base: &Numeric, x: &Numeric) -> Result<Numeric> {
    if base.is_nan() || x.is_nan() {
        return Ok(Numeric::NaN);
    }
    if !base.is_finite() || !x.is_finite() {
        check_logarithms(&[base, x])?;
        return if base.is_finite() { Ok(Numeric::Infinity) } else { x.divided(base) };
    }
    check_logarithms(&[base]).and_then(|()| check_logarithms(&[x]))?;
    let exponent = exponent_of_ln(x) - exponent_of_ln(base);
    let scale = result_scale(exponent, &[base, x]);
    let ln = |x| series::ln(x, at_least_zero(i64::from(scale) + exponent - exponent_of_ln(x) + GUARD_DIGITS));
    let (dividend, divisor) = (ln(x)?, ln(base)?);
    if divisor.is_zero() {
        return dividend.divided(&divisor);
    }
    Ok(dividend.quotient(&divisor, scale.cast_signed(), Rounding::Nearest))
}

pub(super) fn power(base: &Numeric, exponent: &Numeric) -> Result<Numeric> {
    if base.is_nan() || exponent.is_nan() {
        return Ok(if exponent.is_zero() || *base == Numeric::ONE { Numeric::ONE } else { Numeric::NaN });
    }
    let is_whole = exponent.rounded(0, Rounding::Truncate) == *exponent;
    if base.is_zero() && exponent.is_negative() {
        return undefined_power("zero raised to a negative power is undefined");
    }
    if base.is_negative() && !is_whole {
        return undefined_power("a negative number raised to a non-integer power yields a complex result");
    }
    let magnitude = base.abs();
    let result = match exponent.to_i64().filter(|_| is_whole).and_then(|whole| i32::try_from(whole).ok()) {
        _ if !base.is_finite() || !exponent.is_finite() => match magnitude.cmp(&Numeric::ONE) {
            order if order.is_eq() || exponent.is_zero() => Numeric::ONE,
            order if order.is_gt() == exponent.is_negative() => Numeric::ZERO,
            _ => Numeric::Infinity,
        },
        Some(whole) => whole_power(&magnitude, whole, exponent)?,
        None if base.is_zero() => Numeric::Small(0, DIGITS as u32),
        None => power_by_logarithm(&magnitude, exponent)?,
    };
    let is_odd = || exponent.remainder(&Numeric::from(2)).is_ok_and(|rest| rest.abs() == Numeric::ONE);
    Ok(if base.is_negative() && is_odd() { result.negated() } else { result })
}

/// e^(exponent * ln(base)) of a positive base.
fn power_by_logarithm(base: &Numeric, exponent: &Numeric) -> Result<Numeric> {
    let logarithm = |digits: i64| {
        let scale = at_least_zero(digits - exponent_of_ln(base) + GUARD_DIGITS);
        Ok::<_, Error>(
            series::ln(base, scale)?.times(exponent).rounded(scale.cast_signed(), Rounding::Nearest),
        )
    };
    let rough = logarithm(0)?;
    // The margin covers the error of the estimate.
    if estimate(&rough).abs() > EXPONENT_MAX + 20.0 {
        return exp_to(&rough, RESULT_SCALE_MAX);
    }
    let first = (estimate(&rough) * LOG10_E) as i64;
    let scale = result_scale(first, &[base, exponent]);
    exp_to(&logarithm((i64::from(scale) + first).max(0))?, scale)
}

/// A power of a base that is not negative, by repeated squaring. `written` is the exponent with its scale.
fn whole_power(base: &Numeric, exponent: i32, written: &Numeric) -> Result<Numeric> {
    let first = if base.is_zero() { 0.0 } else { f64::from(exponent) * log10(base) };
    if first > f64::from(WHOLE_DIGITS_MAX) {
        return Err(overflow());
    }
    if first + 1.0 < -f64::from(RESULT_SCALE_MAX) {
        return Ok(Numeric::Small(0, RESULT_SCALE_MAX));
    }
    let scale = result_scale(first as i64, &[base, written]).cast_signed();
    // Each squaring doubles the relative error, and an `i32` has ten digits.
    let significant = (i64::from(scale) + first as i64).max(0) + 10 + 2 * GUARD_DIGITS;
    let shortened = |x: Numeric| {
        let needed = at_least_zero(significant - x.exponent().unwrap_or_default());
        if x.scale() > Some(needed) { x.rounded(needed.cast_signed(), Rounding::Nearest) } else { x }
    };
    let mut product = Numeric::ONE;
    for bit in (0..exponent.unsigned_abs().bit_width()).rev() {
        check_interrupts()?;
        product = product.times(&product);
        product =
            shortened(if exponent.unsigned_abs() >> bit & 1 == 1 { product.times(base) } else { product });
    }
    Ok(match exponent {
        ..0 => Numeric::ONE.quotient(&product, scale, Rounding::Nearest),
        _ => product.rounded(scale, Rounding::Nearest),
    })
}
