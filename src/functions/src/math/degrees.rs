//! Trigonometric functions with PostgreSQL's errors, their variants in degrees, which are exact at multiples of 30 and 45, and
//! the error function.

use crate::Function;
use arrow::datatypes::Float64Type;
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

/// 2^28, beside whose square 1 vanishes. The inverse hyperbolic functions use the C library's ranges and formulas, to round as it does.
const HUGE: f64 = 268_435_456.0;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        one("sin", |x| finite(x, f64::sin)),
        one("cos", |x| finite(x, f64::cos)),
        one("tan", |x| finite(x, f64::tan)),
        one("cot", |x| finite(x, |x| 1.0 / x.tan())),
        one("asin", |x| within_one(x, f64::asin)),
        one("acos", |x| within_one(x, f64::acos)),
        one("acosh", |x| match x {
            x if x < 1.0 => Err(out_of_range()),
            x if x >= HUGE => Ok(x.ln() + std::f64::consts::LN_2),
            x if x > 2.0 => Ok((2.0 * x - 1.0 / (x + (x * x - 1.0).sqrt())).ln()),
            x => {
                let t = x - 1.0;
                Ok((t + (2.0 * t + t * t).sqrt()).ln_1p())
            }
        }),
        one("asinh", |x| {
            let magnitude = match x.abs() {
                a if a < 1.0 / HUGE => a,
                a if a > HUGE => a.ln() + std::f64::consts::LN_2,
                a if a > 2.0 => (2.0 * a + 1.0 / (a + (a * a + 1.0).sqrt())).ln(),
                a => (a + a * a / (1.0 + (1.0 + a * a).sqrt())).ln_1p(),
            };
            Ok(magnitude.copysign(x))
        }),
        one("atanh", |x| match x {
            // Return the limit directly, regardless of what the C library would report.
            1.0 => Ok(f64::INFINITY),
            -1.0 => Ok(f64::NEG_INFINITY),
            x if x.abs() < 1.0 / HUGE => Ok(x),
            // Compute on the magnitude, as the C library does, so that the result is symmetric.
            x => within_one(x, |x| {
                let a = x.abs();
                let twice = a + a;
                let sum = if a < 0.5 { twice + twice * a / (1.0 - a) } else { twice / (1.0 - a) };
                (0.5 * sum.ln_1p()).copysign(x)
            }),
        }),
        one("sind", |x| reduced(x, sine)),
        one("cosd", |x| reduced(x, cosine)),
        one("tand", |x| reduced(x, tangent)),
        one("cotd", |x| reduced(x, cotangent)),
        one("asind", |x| within_one(x, |x| if x < 0.0 { -arc_sine(-x) } else { arc_sine(x) })),
        one("acosd", |x| within_one(x, arc_cosine)),
        one("atand", |x| Ok(x.atan() / 1.0_f64.atan() * 45.0)),
        Function::new("atan2d", Volatility::Immutable, SqlType::Float8, |args| {
            let (y, x) = (args.float8(0)?, args.float8(1)?);
            let degrees = arrow::compute::binary::<_, _, _, Float64Type>(&y, &x, |y, x| {
                y.atan2(x) / 1.0_f64.atan() * 45.0
            })?;
            Ok(Arc::new(degrees))
        }),
        one("erf", |x| Ok(libm::erf(x))),
        one("erfc", |x| Ok(libm::erfc(x))),
    ]
}

fn one(name: &str, body: fn(f64) -> Result<f64>) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Float8, move |args| {
        Ok(Arc::new(args.float8(0)?.try_unary::<_, Float64Type, Error>(body)?))
    })
}

fn out_of_range() -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "input is out of range")
}

fn finite(x: f64, body: fn(f64) -> f64) -> Result<f64> {
    if x.is_infinite() { Err(out_of_range()) } else { Ok(body(x)) }
}

fn within_one(x: f64, body: fn(f64) -> f64) -> Result<f64> {
    if x.abs() > 1.0 { Err(out_of_range()) } else { Ok(body(x)) }
}

/// An angle reduced to the range from 0 to 90 degrees, with the sign changes that the reduction implies.
struct Reduced {
    angle: f64,
    /// The sign factor for odd functions, such as the sine.
    sign: f64,
    /// The sign factor for the cosine, which changes sign beyond 90 degrees.
    half: f64,
}

fn reduced(x: f64, body: fn(&Reduced) -> f64) -> Result<f64> {
    if x.is_nan() {
        return Ok(x);
    }
    if x.is_infinite() {
        return Err(out_of_range());
    }
    let mut it = Reduced { angle: x % 360.0, sign: 1.0, half: 1.0 };
    if it.angle < 0.0 {
        (it.angle, it.sign) = (-it.angle, -it.sign);
    }
    if it.angle > 180.0 {
        (it.angle, it.sign) = (360.0 - it.angle, -it.sign);
    }
    if it.angle > 90.0 {
        (it.angle, it.half) = (180.0 - it.angle, -it.half);
    }
    Ok(body(&it))
}

fn sine(it: &Reduced) -> f64 {
    it.sign * sine_of_quarter(it.angle)
}

fn cosine(it: &Reduced) -> f64 {
    it.half * cosine_of_quarter(it.angle)
}

fn tangent(it: &Reduced) -> f64 {
    let result = it.sign * it.half * (sine_of_quarter(it.angle) / cosine_of_quarter(it.angle) / tan_45());
    // Avoid a negative zero.
    if result == 0.0 { 0.0 } else { result }
}

fn cotangent(it: &Reduced) -> f64 {
    let at_45 = cosine_of_quarter(45.0) / sine_of_quarter(45.0);
    let result = it.sign * it.half * (cosine_of_quarter(it.angle) / sine_of_quarter(it.angle) / at_45);
    if result == 0.0 { 0.0 } else { result }
}

fn tan_45() -> f64 {
    sine_of_quarter(45.0) / cosine_of_quarter(45.0)
}

const RADIANS: f64 = 0.017_453_292_519_943_295;

/// The sine of 0 to 30 degrees, exact at both ends.
fn sine_to_30(x: f64) -> f64 {
    (x * RADIANS).sin() / (30.0 * RADIANS).sin() / 2.0
}

/// The cosine of 0 to 60 degrees, exact at both ends.
fn cosine_to_60(x: f64) -> f64 {
    let one_minus = 1.0 - (x * RADIANS).cos();
    1.0 - one_minus / (1.0 - (60.0 * RADIANS).cos()) / 2.0
}

fn sine_of_quarter(x: f64) -> f64 {
    if x <= 30.0 { sine_to_30(x) } else { cosine_to_60(90.0 - x) }
}

fn cosine_of_quarter(x: f64) -> f64 {
    if x <= 60.0 { cosine_to_60(x) } else { sine_to_30(90.0 - x) }
}

/// The arcsine in degrees of a value from 0 to 1, exact at 0, 0.5 and 1.
fn arc_sine(x: f64) -> f64 {
    if x <= 0.5 { x.asin() / 0.5_f64.asin() * 30.0 } else { 90.0 - x.acos() / 0.5_f64.acos() * 60.0 }
}

fn arc_cosine(x: f64) -> f64 {
    match x {
        x if x < 0.0 => 90.0 + arc_sine(-x),
        x if x <= 0.5 => 90.0 - x.asin() / 0.5_f64.asin() * 30.0,
        x => x.acos() / 0.5_f64.acos() * 60.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn degrees_are_exact_where_they_can_be() {
        let of = |x: f64, body: fn(&Reduced) -> f64| reduced(x, body).expect("an angle");
        assert_eq!(
            [0.0, 30.0, 90.0, 150.0, 210.0, 270.0].map(|x| of(x, sine)),
            [0.0, 0.5, 1.0, 0.5, -0.5, -1.0]
        );
        assert_eq!([0.0, 60.0, 90.0, 120.0, 180.0].map(|x| of(x, cosine)), [1.0, 0.5, 0.0, -0.5, -1.0]);
        assert_eq!([45.0, 135.0, 225.0].map(|x| of(x, tangent)), [1.0, -1.0, 1.0]);
        assert_eq!(of(45.0, cotangent), 1.0);
        assert_eq!([0.0, 0.5, 1.0].map(arc_sine), [0.0, 30.0, 90.0]);
        assert_eq!([-1.0, -0.5, 0.0, 0.5, 1.0].map(arc_cosine), [180.0, 120.0, 90.0, 60.0, 0.0]);
        assert!(reduced(f64::INFINITY, sine).is_err());
    }
}
