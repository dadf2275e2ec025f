//! The digits that PostgreSQL prints of a float.
//!
//! Rust also prints the fewest that read back as the same value, but of two decimals that are equally near it takes the greater,
//! where PostgreSQL takes the even one. A decimal that lies exactly half way to the next float (`3e10` as a float4) is printed as
//! released versions print it, although PostgreSQL takes a longer one.

use std::fmt::{Arguments, LowerExp};
use std::io::Write;
use std::str::FromStr;

/// A float of either size.
pub(super) trait Float: Copy + PartialEq + LowerExp + FromStr {
    /// The magnitude as a whole number of units in the last place, and that unit as a power of two.
    fn units(self) -> (u64, i32);
}

impl Float for f32 {
    fn units(self) -> (u64, i32) {
        let (fraction, exponent) = (self.to_bits() & 0x7f_ffff, (self.to_bits() >> 23) & 0xff);
        (u64::from(fraction | (u32::from(exponent > 0) << 23)), exponent.max(1) as i32 - 150)
    }
}

impl Float for f64 {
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
        if !may_tie {
            return own;
        }
        // With a precision, Rust rounds to even.
        let places = mantissa.len().saturating_sub(2);
        let even = Shortest::written(format_args!("{value:.places$e}"));
        if even.reads_as(value) { even } else { own }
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
}

/// What follows the `e`.
pub(super) fn parse_exponent(text: &[u8]) -> i32 {
    let (sign, digits) = match text.split_first() {
        Some((b'-', digits)) => (-1, digits),
        _ => (1, text),
    };
    sign * digits.iter().fold(0, |value, digit| value * 10 + i32::from(digit - b'0'))
}
