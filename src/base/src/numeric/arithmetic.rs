//! Rounding and the arithmetic operators, with the scales that PostgreSQL gives their results.

use super::{Numeric, POWERS, RESULT_SCALE_MAX, Rounding, SCALE_MAX, div_rem, ten_to, with_zeros};
use crate::{Error, Result, SqlState};
use arrow::datatypes::i256;
use num_bigint::{BigInt, Sign};

/// The approximate minimum number of significant digits in a quotient.
const QUOTIENT_DIGITS: i64 = 16;

impl Rounding {
    /// Whether an inexact quotient is rounded away from zero. `reaches_half`: the remainder is at least half the divisor.
    #[inline]
    fn grows(self, is_negative: bool, reaches_half: bool) -> bool {
        match self {
            Rounding::Nearest => reaches_half,
            Rounding::Floor => is_negative,
            Rounding::Ceiling => !is_negative,
            Rounding::Truncate => false,
        }
    }

    /// The rounded value of `dividend * 10^shift / divisor`, if 256 bits are enough to compute it and an `i128` holds it.
    #[inline]
    fn small_quotient(self, dividend: i128, shift: i64, divisor: i128) -> Option<i128> {
        let is_negative = (dividend < 0) != (divisor < 0);
        let (dividend, divisor) = (dividend.unsigned_abs(), divisor.unsigned_abs());
        let power = *POWERS.get(usize::try_from(shift.unsigned_abs()).ok()?)?;
        let (factor, divisor) = if shift < 0 { (1, divisor.checked_mul(power)?) } else { (power, divisor) };
        let (quotient, rest) = match dividend.checked_mul(factor) {
            Some(dividend) => div_rem(dividend, divisor),
            None => {
                let wide = |value| i256::from_parts(value, 0);
                let dividend = wide(dividend).wrapping_mul(wide(factor));
                let quotient = dividend.wrapping_div(wide(divisor));
                let rest = dividend.wrapping_sub(quotient.wrapping_mul(wide(divisor)));
                (quotient.to_i128()?.unsigned_abs(), rest.to_parts().0)
            }
        };
        let grows = rest != 0 && self.grows(is_negative, rest >= divisor - rest);
        let magnitude = i128::try_from(quotient + u128::from(grows)).ok()?;
        Some(if is_negative { -magnitude } else { magnitude })
    }

    /// The rounded value of `dividend * 10^shift / divisor`.
    pub fn quotient(self, dividend: &BigInt, shift: i64, divisor: &BigInt) -> BigInt {
        let is_negative = (dividend.sign() == Sign::Minus) != (divisor.sign() == Sign::Minus);
        let shifted = |value: &BigInt, zeros: i64| match u32::try_from(zeros) {
            Ok(zeros @ 1..) => value.magnitude() * ten_to(zeros).magnitude(),
            _ => value.magnitude().clone(),
        };
        // The text `1e-1000000000` has such a scale. Any divisor that is more than twice the dividend gives the same result.
        let shift = shift.max(-(dividend.bits() as i64) - 1);
        let (dividend, divisor) = (shifted(dividend, shift), shifted(divisor, -shift));
        let quotient = &dividend / &divisor;
        let rest = dividend - &quotient * &divisor;
        let grows = rest.bits() > 0 && self.grows(is_negative, rest << 1 >= divisor);
        BigInt::from_biguint(if is_negative { Sign::Minus } else { Sign::Plus }, quotient + u8::from(grows))
    }
}

fn division_by_zero() -> Error {
    Error::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

impl Numeric {
    /// The digits of two small numbers at the larger of their scales, and that scale.
    #[inline]
    pub(super) fn aligned_small(&self, other: &Numeric) -> Option<(i128, i128, u32)> {
        let (Numeric::Small(a, own), Numeric::Small(b, others)) = (self, other) else { return None };
        let scale = *own.max(others);
        Some((with_zeros(*a, scale - own)?, with_zeros(*b, scale - others)?, scale))
    }

    /// The digits of two finite numbers at the larger of their scales, and that scale.
    pub(super) fn aligned(&self, other: &Numeric) -> Option<(BigInt, BigInt, u32)> {
        let ((a, own), (b, others)) = (self.to_big()?, other.to_big()?);
        let scale = own.max(others);
        Some((a * ten_to(scale - own), b * ten_to(scale - others), scale))
    }

    /// Rounds to `scale` digits after the decimal point. A negative `scale` rounds to tens, hundreds and so on.
    #[inline]
    pub fn rounded(&self, scale: i32, rounding: Rounding) -> Numeric {
        match u32::try_from(scale) {
            Ok(scale) if self.scale().is_none_or(|own| own == scale) => self.clone(),
            _ => self.quotient(&Numeric::ONE, scale, rounding),
        }
    }

    /// The quotient, rounded like [`Numeric::rounded`]. The divisor must be finite and not zero.
    pub fn quotient(&self, divisor: &Numeric, scale: i32, rounding: Rounding) -> Numeric {
        let (zeros, kept) = (scale.min(0).unsigned_abs(), scale.max(0).unsigned_abs());
        let shift = |own: u32, others: u32| i64::from(scale) + i64::from(others) - i64::from(own);
        if let (Numeric::Small(a, own), Numeric::Small(b, others)) = (self, divisor)
            && let Some(digits) = rounding.small_quotient(*a, shift(*own, *others), *b)
            && let Some(digits) = with_zeros(digits, zeros)
        {
            return Numeric::Small(digits, kept);
        }
        let Some(((a, own), (b, others))) = self.to_big().zip(divisor.to_big()) else { return self.clone() };
        Numeric::of_big(rounding.quotient(&a, shift(own, others), &b) * ten_to(zeros), kept)
    }

    /// `+`.
    #[inline]
    pub fn plus(&self, other: &Numeric) -> Numeric {
        match self.aligned_small(other).and_then(|(a, b, scale)| Some((a.checked_add(b)?, scale))) {
            Some((sum, scale)) => Numeric::Small(sum, scale),
            None => self.plus_large(other),
        }
    }

    #[cold]
    fn plus_large(&self, other: &Numeric) -> Numeric {
        match self.aligned(other) {
            Some((a, b, scale)) => Numeric::of_big(a + b, scale),
            None if self.is_finite() => other.clone(),
            None if other.is_finite() || self == other => self.clone(),
            None => Numeric::NaN,
        }
    }

    /// Adds a value to a running sum.
    #[inline]
    pub fn add(&mut self, other: &Numeric) {
        if !matches!(*other, Numeric::Small(digits, scale) if self.add_small(digits, scale)) {
            *self = self.plus(other);
        }
    }

    /// Adds digits with a scale to a running sum. Returns false, and changes nothing, if the sum would need a larger scale
    /// or more than 128 bits.
    #[inline(always)]
    pub fn add_small(&mut self, digits: i128, scale: u32) -> bool {
        let Numeric::Small(sum, own) = self else { return false };
        let total = own.checked_sub(scale).and_then(|zeros| sum.checked_add(with_zeros(digits, zeros)?));
        *sum = total.unwrap_or(*sum);
        total.is_some()
    }

    /// `-`.
    pub fn minus(&self, other: &Numeric) -> Numeric {
        self.plus(&other.negated())
    }

    /// The exact product, whose scale is the sum of both scales.
    #[inline]
    pub fn times(&self, other: &Numeric) -> Numeric {
        if let (Numeric::Small(a, own), Numeric::Small(b, others)) = (self, other)
            && let Some(product) = a.checked_mul(*b)
        {
            return Numeric::Small(product, own + others);
        }
        match self.to_big().zip(other.to_big()) {
            Some(((a, own), (b, others))) => Numeric::of_big(a * b, own + others),
            None if self.is_nan() || other.is_nan() || self.is_zero() || other.is_zero() => Numeric::NaN,
            None => Numeric::infinity(self.is_negative() != other.is_negative()),
        }
    }

    /// `*`: the product, rounded if its scale is larger than the type allows.
    #[inline]
    pub fn multiplied(&self, other: &Numeric) -> Numeric {
        match self.times(other) {
            product if product.scale() > Some(SCALE_MAX) => {
                product.rounded(SCALE_MAX as i32, Rounding::Nearest)
            }
            product => product,
        }
    }

    /// The number times a power of ten.
    pub fn shifted(&self, exponent: i32) -> Numeric {
        match exponent {
            ..0 => self.times(&Numeric::Small(1, exponent.unsigned_abs())),
            _ => self.times(&Numeric::of_big(ten_to(exponent.unsigned_abs()), 0)),
        }
    }

    /// The exponent and the value of the first significant digit in base 10,000. PostgreSQL stores numbers in that base, and
    /// derives the scales of rounded results from these two. Both are 0 for zero.
    pub fn first_group(&self) -> (i64, u32) {
        let Some(exponent) = self.exponent() else { return (0, 0) };
        let weight = exponent.div_euclid(4);
        let group = match self {
            Numeric::Small(digits, scale) => {
                let below = 4 * weight + i64::from(*scale);
                let power = POWERS[below.unsigned_abs() as usize];
                if below < 0 {
                    digits.unsigned_abs() * power
                } else {
                    div_rem(digits.unsigned_abs(), power).0
                }
            }
            _ => {
                let group = self.shifted(-4 * weight as i32).rounded(0, Rounding::Truncate).to_i64();
                group.unwrap_or_default().unsigned_abs().into()
            }
        };
        (weight, group as u32)
    }

    /// The result of a division that needs no arithmetic, because an operand is not finite; 22012 for a zero divisor.
    fn special_quotient(&self, divisor: &Numeric) -> Result<Option<Numeric>> {
        Ok(match (self.is_finite(), divisor.is_finite()) {
            _ if self.is_nan() || divisor.is_nan() => Some(Numeric::NaN),
            _ if divisor.is_zero() => return Err(division_by_zero()),
            (true, true) => None,
            (true, false) => Some(Numeric::ZERO),
            (false, true) => Some(Numeric::infinity(self.is_negative() != divisor.is_negative())),
            (false, false) => Some(Numeric::NaN),
        })
    }

    /// `/`.
    pub fn divided(&self, divisor: &Numeric) -> Result<Numeric> {
        if let Some(special) = self.special_quotient(divisor)? {
            return Ok(special);
        }
        let ((own, first), (others, divisors_first)) = (self.first_group(), divisor.first_group());
        let weight = own - others - i64::from(first <= divisors_first);
        let least = self.scale().max(divisor.scale()).unwrap_or_default();
        let scale = (QUOTIENT_DIGITS - 4 * weight).max(least.into()).min(RESULT_SCALE_MAX.into());
        Ok(self.quotient(divisor, scale as i32, Rounding::Nearest))
    }

    /// `div()`: the quotient without its fraction.
    pub fn whole_quotient(&self, divisor: &Numeric) -> Result<Numeric> {
        Ok(self.special_quotient(divisor)?.unwrap_or_else(|| self.quotient(divisor, 0, Rounding::Truncate)))
    }

    /// `%`, whose result has the sign of the dividend.
    pub fn remainder(&self, divisor: &Numeric) -> Result<Numeric> {
        if self.special_quotient(divisor)?.is_some() {
            return Ok(if self.is_finite() && !divisor.is_nan() { self.clone() } else { Numeric::NaN });
        }
        Ok(match self.aligned_small(divisor) {
            Some((a, b, scale)) => Numeric::Small(a.wrapping_rem(b), scale),
            None => self.aligned(divisor).map_or(Numeric::NaN, |(a, b, scale)| Numeric::of_big(a % b, scale)),
        })
    }
}
