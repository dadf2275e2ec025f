//! The digits that PostgreSQL prints of a float.
//!
//! Rust also prints the fewest that read back as the same value, but differs in two cases. Of two decimals that are equally near
//! it takes the greater, where PostgreSQL takes the even one. And it takes a decimal that lies exactly half way to the next float
//! (`1e23`), which PostgreSQL never does.

use std::fmt::{Arguments, LowerExp};
use std::io::Write;
use std::str::FromStr;

/// A float of either size.
pub(super) trait Float: Copy + PartialEq + LowerExp + FromStr {
    /// So many digits tell any two values apart.
    const DIGITS_MAX: usize;

    /// The magnitude as a whole number of units in the last place, and that unit as a power of two.
    fn units(self) -> (u64, i32);
}

impl Float for f32 {
    const DIGITS_MAX: usize = 9;

    fn units(self) -> (u64, i32) {
        let (fraction, exponent) = (self.to_bits() & 0x7f_ffff, (self.to_bits() >> 23) & 0xff);
        (u64::from(fraction | (u32::from(exponent > 0) << 23)), exponent.max(1) as i32 - 150)
    }
}

impl Float for f64 {
    const DIGITS_MAX: usize = 17;

    fn units(self) -> (u64, i32) {
        let (fraction, exponent) = (self.to_bits() & ((1 << 52) - 1), (self.to_bits() >> 52) & 0x7ff);
        (fraction | (u64::from(exponent > 0) << 52), exponent.max(1) as i32 - 1075)
    }
}

/// A number in Rust's scientific notation: `-1.25e-7`.
pub(super) struct Shortest {
    buffer: [u8; 32],
    length: usize,
}

impl Shortest {
    /// Of a finite value other than zero.
    pub(super) fn of<F: Float>(value: F) -> Shortest {
        let own = Shortest::written(format_args!("{value:e}"));
        let (units, unit) = value.units();
        let (mantissa, last_place) = own.parts();
        // The exact value has just one digit more, which is a 5.
        let may_tie = unit + units.trailing_zeros() as i32 + 1 == last_place;
        if !may_tie && !own.is_half_way(value) {
            return own;
        }
        // With a precision, Rust rounds to even.
        (mantissa.len().saturating_sub(2)..F::DIGITS_MAX)
            .map(|places| Shortest::written(format_args!("{value:.places$e}")))
            .take(if may_tie { 1 } else { F::DIGITS_MAX })
            .find(|it| !it.is_half_way(value) && it.reads_as(value))
            .unwrap_or(own)
    }

    pub(super) fn text(&self) -> &[u8] {
        &self.buffer[..self.length]
    }

    fn written(number: Arguments<'_>) -> Shortest {
        let mut buffer = [0_u8; 32];
        let mut rest = &mut buffer[..];
        rest.write_fmt(number).expect("a float has at most 25 characters");
        let unused = rest.len();
        Shortest { buffer, length: buffer.len() - unused }
    }

    /// The digits with their point, and the power of ten that the last of them counts.
    fn parts(&self) -> (&[u8], i32) {
        let text = self.text().strip_prefix(b"-").unwrap_or(self.text());
        let split = text.iter().rposition(|byte| *byte == b'e').expect("the notation has an exponent");
        (&text[..split], parse_exponent(&text[split + 1..]) - split.saturating_sub(2) as i32)
    }

    fn reads_as<F: Float>(&self, value: F) -> bool {
        str::from_utf8(self.text()).is_ok_and(|text| text.parse().ok() == Some(value))
    }

    /// Whether it is as near to a neighbour of the value as to the value.
    fn is_half_way<F: Float>(&self, value: F) -> bool {
        let (units, unit) = value.units();
        // Between floats that are less than 2 apart, such a number has more digits than they have.
        if unit < 1 {
            return false;
        }
        let (mantissa, last_place) = self.parts();
        let digits = mantissa.iter().filter(|byte| byte.is_ascii_digit());
        let digits = digits.fold(0_u128, |sum, digit| sum * 10 + u128::from(digit - b'0'));
        // Both sides as an odd number times a power of two.
        let twos = digits.trailing_zeros();
        let fives = u32::try_from(last_place).ok().and_then(|power| 5_u128.checked_pow(power));
        let odd = fives.and_then(|fives| fives.checked_mul(digits >> twos));
        twos as i32 + last_place == unit - 1
            && odd.is_some_and(|odd| odd.abs_diff(u128::from(units) * 2) == 1)
    }
}

/// What follows the `e`.
pub(super) fn parse_exponent(text: &[u8]) -> i32 {
    let (sign, digits) = match text.split_first() {
        Some((b'-', digits)) => (-1, digits),
        _ => (1, text),
    };
    sign * digits.iter().fold(0, |value, digit| value * 10 + i32::from(digit - b'0'))
}
