//! The fixed-width form of a numeric whose type determines its scale, which Arrow's decimals carry.
//!
//! The special values lie just outside the range of the precision, so that Arrow orders them as PostgreSQL does: `-10^p` is
//! -Infinity, `10^p` is Infinity, and `10^p + 1` is NaN. Arrow's own casts and arithmetic must therefore not be used on it.

use super::{Numeric, Rounding};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, i256};
use num_bigint::{BigInt, Sign};
use std::sync::LazyLock;

static LIMITS: LazyLock<Vec<i256>> = LazyLock::new(|| {
    (0..=DECIMAL256_MAX_PRECISION).map(|digits| i256::from_i128(10).wrapping_pow(digits.into())).collect()
});

/// The precision and the scale of a numeric in the fixed-width form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fixed {
    /// The number of digits.
    pub precision: u8,
    /// The number of digits after the decimal point.
    pub scale: u8,
}

impl Fixed {
    /// The form in which releases up to 2da26a9 stored `numeric` without a precision. Index keys still have it.
    pub const RELEASED: Fixed = Fixed { precision: DECIMAL256_MAX_PRECISION, scale: 20 };

    /// The form of `numeric(precision, scale)`; `None` if Arrow has no such decimal.
    pub fn new(precision: u16, scale: i16) -> Option<Fixed> {
        let fixed = Fixed { precision: precision.try_into().ok()?, scale: scale.try_into().ok()? };
        (fixed.precision <= DECIMAL256_MAX_PRECISION && fixed.scale <= fixed.precision).then_some(fixed)
    }

    /// The form that a decimal type of Arrow stands for.
    pub fn of(ty: &DataType) -> Option<Fixed> {
        let (DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale)) = ty else {
            return None;
        };
        Fixed::new((*precision).into(), (*scale).into())
    }

    /// The narrowest decimal type of Arrow that carries the form.
    pub fn arrow_type(self) -> DataType {
        match self.precision <= DECIMAL128_MAX_PRECISION {
            true => DataType::Decimal128(self.precision, self.scale.cast_signed()),
            false => DataType::Decimal256(self.precision, self.scale.cast_signed()),
        }
    }

    /// The smallest magnitude that no finite value has.
    pub fn limit(self) -> i256 {
        LIMITS[usize::from(self.precision)]
    }

    /// The value that these digits stand for.
    pub fn value(self, digits: i256) -> Numeric {
        let limit = self.limit();
        match digits.to_i128() {
            _ if digits == limit.wrapping_add(i256::ONE) => Numeric::NaN,
            _ if digits >= limit || digits <= limit.wrapping_neg() => Numeric::infinity(digits.is_negative()),
            Some(digits) => Numeric::Small(digits, self.scale.into()),
            None => Numeric::of_big(BigInt::from_signed_bytes_le(&digits.to_le_bytes()), self.scale.into()),
        }
    }

    /// The digits of the greatest value of this form that is at most `value`.
    pub fn floor(self, value: &Numeric) -> i256 {
        self.neighbour(value, Rounding::Floor)
    }

    /// The digits of the least value of this form that is at least `value`.
    pub fn ceiling(self, value: &Numeric) -> i256 {
        self.neighbour(value, Rounding::Ceiling)
    }

    /// The digits of the value of this form that is equal to `value`, if there is one.
    pub fn exact(self, value: &Numeric) -> Option<i256> {
        let digits = self.floor(value);
        (self.value(digits) == *value).then_some(digits)
    }

    /// Digits that no value of this form has.
    pub fn absent(self) -> i256 {
        self.limit().wrapping_neg().wrapping_sub(i256::ONE)
    }

    fn neighbour(self, value: &Numeric, rounding: Rounding) -> i256 {
        let limit = self.limit();
        let digits = match value.rounded(self.scale.into(), rounding) {
            Numeric::NegativeInfinity => return limit.wrapping_neg(),
            Numeric::Small(digits, _) => Some(i256::from_i128(digits)),
            Numeric::Large(digits, _) => wide(&digits),
            Numeric::Infinity => return limit,
            Numeric::NaN => return limit.wrapping_add(i256::ONE),
        };
        digits.filter(|digits| limit.wrapping_neg() < *digits && *digits < limit).unwrap_or_else(|| {
            let greatest = limit.wrapping_sub(i256::ONE);
            match (value.is_negative(), rounding == Rounding::Floor) {
                (true, true) => limit.wrapping_neg(),
                (true, false) => greatest.wrapping_neg(),
                (false, true) => greatest,
                (false, false) => limit,
            }
        })
    }
}

/// Converts an integer to 256 bits, if it fits.
fn wide(digits: &BigInt) -> Option<i256> {
    let mut all = [if digits.sign() == Sign::Minus { 0xFF } else { 0 }; 32];
    let bytes = digits.to_signed_bytes_le();
    all.get_mut(..bytes.len())?.copy_from_slice(&bytes);
    Some(i256::from_le_bytes(all))
}
