//! PostgreSQL's `numeric`: an exact decimal number with a scale of its own, an infinity, or NaN.
//!
//! A number of up to 38 digits is an `i128`, and computing with it allocates nothing. Columns have one of two forms, which
//! `docs/internals/numeric.md` explains: [`Fixed`] for a type that determines the scale, and [`bytes`] for all others.

mod arithmetic;
pub mod bytes;
mod columns;
mod fixed;
mod json;
#[cfg(test)]
mod tests;
mod text;

pub use columns::{NumericBuilder, Numerics, convert};
pub use fixed::Fixed;
pub use json::trimmed_documents;

use crate::{Error, Result, SqlState};
use num_bigint::{BigInt, Sign};
use std::cmp::Ordering;

/// The maximum number of digits before the decimal point.
pub const WHOLE_DIGITS_MAX: u32 = 131_072;
/// The maximum number of digits after the decimal point.
pub const SCALE_MAX: u32 = 16_383;
/// The largest scale that a rounded result gets, such as a quotient or a logarithm.
pub const RESULT_SCALE_MAX: u32 = 1_000;

/// The powers of ten that an `i128` holds.
const POWERS: [u128; 39] = {
    let (mut powers, mut at) = ([1; 39], 1);
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// A value of type `numeric`. Equality and order ignore the scale, and NaN is equal to itself and greater than all other values.
#[derive(Clone, Debug)]
pub enum Numeric {
    /// `-Infinity`.
    NegativeInfinity,
    /// The digits without the decimal point, and the scale, which is the number of digits after the point.
    Small(i128, u32),
    /// Like `Small`, for digits that do not fit in an `i128`.
    Large(Box<BigInt>, u32),
    /// `Infinity`.
    Infinity,
    /// `NaN`.
    NaN,
}

/// The direction in which a number with too many digits is rounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rounding {
    /// To the nearest value. A half is rounded away from zero.
    Nearest,
    /// Towards negative infinity.
    Floor,
    /// Towards positive infinity.
    Ceiling,
    /// Towards zero.
    Truncate,
}

/// The error 22003 for a number with more digits than the type allows.
pub fn overflow() -> Error {
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

/// Ten to a power.
pub fn ten_to(exponent: u32) -> BigInt {
    match POWERS.get(exponent as usize) {
        Some(power) => BigInt::from(*power),
        None => BigInt::from(10).pow(exponent),
    }
}

/// `digits` with `zeros` zeros appended, if the result fits in an `i128`.
#[inline]
fn with_zeros(digits: i128, zeros: u32) -> Option<i128> {
    if zeros == 0 { Some(digits) } else { digits.checked_mul(*POWERS.get(zeros as usize)? as i128) }
}

/// The quotient and the remainder. Most operands fit in 64 bits, for which the CPU has a division instruction.
#[inline]
fn div_rem(dividend: u128, divisor: u128) -> (u128, u128) {
    if let (Ok(dividend), Ok(divisor)) = (u64::try_from(dividend), u64::try_from(divisor)) {
        return ((dividend / divisor).into(), (dividend % divisor).into());
    }
    let quotient = dividend / divisor;
    (quotient, dividend - quotient * divisor)
}

impl From<i64> for Numeric {
    fn from(value: i64) -> Numeric {
        Numeric::Small(value.into(), 0)
    }
}

impl Default for Numeric {
    fn default() -> Numeric {
        Numeric::ZERO
    }
}

impl Numeric {
    /// 0.
    pub const ZERO: Numeric = Numeric::Small(0, 0);
    /// 1.
    pub const ONE: Numeric = Numeric::Small(1, 0);

    /// The number with these digits, `scale` of them after the decimal point.
    pub fn of_big(digits: BigInt, scale: u32) -> Numeric {
        match i128::try_from(&digits) {
            Ok(digits) => Numeric::Small(digits, scale),
            Err(_) => Numeric::Large(Box::new(digits), scale),
        }
    }

    /// The digits and the scale; `None` for an infinity or NaN.
    pub fn to_big(&self) -> Option<(BigInt, u32)> {
        match self {
            Numeric::Small(digits, scale) => Some((BigInt::from(*digits), *scale)),
            Numeric::Large(digits, scale) => Some((digits.as_ref().clone(), *scale)),
            _ => None,
        }
    }

    /// The infinity with this sign.
    pub fn infinity(is_negative: bool) -> Numeric {
        if is_negative { Numeric::NegativeInfinity } else { Numeric::Infinity }
    }

    /// The number of digits after the decimal point; `None` for an infinity or NaN.
    #[inline]
    pub fn scale(&self) -> Option<u32> {
        match self {
            Numeric::Small(_, scale) | Numeric::Large(_, scale) => Some(*scale),
            _ => None,
        }
    }

    /// Whether the value is neither an infinity nor NaN.
    #[inline]
    pub fn is_finite(&self) -> bool {
        self.scale().is_some()
    }

    /// Whether the value is NaN.
    pub fn is_nan(&self) -> bool {
        matches!(self, Numeric::NaN)
    }

    /// Whether the value is zero.
    #[inline]
    pub fn is_zero(&self) -> bool {
        matches!(self, Numeric::Small(0, _))
    }

    /// Whether the value is less than zero.
    pub fn is_negative(&self) -> bool {
        match self {
            Numeric::NegativeInfinity => true,
            Numeric::Small(digits, _) => *digits < 0,
            Numeric::Large(digits, _) => digits.sign() == Sign::Minus,
            Numeric::Infinity | Numeric::NaN => false,
        }
    }

    /// The value with the opposite sign.
    pub fn negated(&self) -> Numeric {
        match self {
            Numeric::NegativeInfinity => Numeric::Infinity,
            Numeric::Small(digits, scale) => match digits.checked_neg() {
                Some(digits) => Numeric::Small(digits, *scale),
                None => Numeric::of_big(-BigInt::from(*digits), *scale),
            },
            Numeric::Large(digits, scale) => Numeric::of_big(-digits.as_ref(), *scale),
            Numeric::Infinity => Numeric::NegativeInfinity,
            Numeric::NaN => Numeric::NaN,
        }
    }

    /// The absolute value.
    pub fn abs(&self) -> Numeric {
        if self.is_negative() { self.negated() } else { self.clone() }
    }

    /// The same number without zeros at the end of its fraction.
    pub fn trimmed(&self) -> Numeric {
        match self {
            Numeric::Small(0, _) => Numeric::ZERO,
            Numeric::Small(digits, scale) => {
                let (mut magnitude, mut left) = (digits.unsigned_abs(), *scale);
                for zeros in [32, 16, 8, 4, 2, 1] {
                    // A multiple of a power of ten is a multiple of the same power of two, which is cheaper to test.
                    if zeros <= left
                        && zeros <= magnitude.trailing_zeros()
                        && let (shorter, 0) = div_rem(magnitude, POWERS[zeros as usize])
                    {
                        (magnitude, left) = (shorter, left - zeros);
                    }
                }
                Numeric::Small(digits.signum().wrapping_mul(magnitude as i128), left)
            }
            Numeric::Large(digits, scale) => {
                let text = digits.to_string();
                let zeros = ((text.len() - text.trim_end_matches('0').len()) as u32).min(*scale);
                Numeric::of_big(digits.as_ref() / ten_to(zeros), scale - zeros)
            }
            special => special.clone(),
        }
    }

    /// The exponent of the first significant digit: 0 for 1 to 9, and -1 for 0.1. `None` for zero, an infinity or NaN.
    pub fn exponent(&self) -> Option<i64> {
        let (log, scale) = match self {
            Numeric::Small(digits, scale) => match u64::try_from(digits.unsigned_abs()) {
                Ok(magnitude) => (magnitude.checked_ilog10()?, scale),
                Err(_) => (digits.unsigned_abs().ilog10(), scale),
            },
            Numeric::Large(digits, scale) => {
                // The number of bits leaves two possibilities.
                let upper = (digits.bits() as f64 * std::f64::consts::LOG10_2) as u32;
                (upper - u32::from(digits.magnitude() < ten_to(upper).magnitude()), scale)
            }
            _ => return None,
        };
        Some(i64::from(log) - i64::from(*scale))
    }

    /// The value as a `numeric(precision, scale)` stores it. Fails with 22003 if it does not fit.
    pub fn constrained(&self, precision: u16, scale: i16) -> Result<Numeric> {
        let rounded = self.rounded(scale.into(), Rounding::Nearest);
        let whole = i64::from(precision) - i64::from(scale);
        let problem = match rounded.exponent() {
            Some(exponent) if exponent >= whole && whole == 0 => {
                "must round to an absolute value less than 1".to_owned()
            }
            Some(exponent) if exponent >= whole => {
                format!("must round to an absolute value less than 10^{whole}")
            }
            None if !rounded.is_finite() && !rounded.is_nan() => "cannot hold an infinite value".to_owned(),
            _ => return Ok(rounded),
        };
        Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow")
            .with_detail(format!("A field with precision {precision}, scale {scale} {problem}.")))
    }

    /// Fails with 22003 if the number has more digits before or after the decimal point than the type allows.
    #[inline]
    pub fn check_limits(&self) -> Result<()> {
        let is_too_long = match self {
            Numeric::Small(_, scale) => *scale > SCALE_MAX,
            // A digit takes more than three bits.
            Numeric::Large(digits, scale) => {
                *scale > SCALE_MAX
                    || digits.bits() > u64::from(3 * WHOLE_DIGITS_MAX)
                        && self.exponent() >= Some(WHOLE_DIGITS_MAX.into())
            }
            _ => false,
        };
        if is_too_long { Err(overflow()) } else { Ok(()) }
    }

    /// The nearest integer, if an `i64` holds it.
    pub fn to_i64(&self) -> Option<i64> {
        match self.rounded(0, Rounding::Nearest) {
            Numeric::Small(digits, _) => digits.try_into().ok(),
            _ => None,
        }
    }

    /// The nearest double.
    pub fn to_f64(&self) -> f64 {
        match self {
            // Both operands are exact, so the division rounds once.
            Numeric::Small(digits, scale @ ..=22) if digits.unsigned_abs() < 1 << 53 => {
                *digits as i64 as f64 / POWERS[*scale as usize] as f64
            }
            _ => self.to_string().parse().unwrap_or(f64::NAN),
        }
    }

    /// The nearest real.
    pub fn to_f32(&self) -> f32 {
        match self {
            Numeric::Small(digits, scale @ ..=10) if digits.unsigned_abs() < 1 << 24 => {
                *digits as i32 as f32 / POWERS[*scale as usize] as u64 as f32
            }
            _ => self.to_string().parse().unwrap_or(f32::NAN),
        }
    }

    /// The bytes that the value has allocated on the heap.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Numeric::Large(digits, _) => size_of::<BigInt>() + (digits.bits() / 8) as usize,
            _ => 0,
        }
    }
}

impl Ord for Numeric {
    fn cmp(&self, other: &Numeric) -> Ordering {
        if let Some((a, b, _)) = self.aligned_small(other) {
            return a.cmp(&b);
        }
        let rank = |value: &Numeric| match value {
            Numeric::NegativeInfinity => 0,
            Numeric::Small(..) | Numeric::Large(..) => 1,
            Numeric::Infinity => 2,
            Numeric::NaN => 3,
        };
        self.aligned(other).map_or_else(|| rank(self).cmp(&rank(other)), |(a, b, _)| a.cmp(&b))
    }
}

impl PartialOrd for Numeric {
    fn partial_cmp(&self, other: &Numeric) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Numeric {
    fn eq(&self, other: &Numeric) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Numeric {}
