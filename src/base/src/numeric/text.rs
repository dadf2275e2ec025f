//! The text form of a numeric.

use super::{Numeric, SCALE_MAX, WHOLE_DIGITS_MAX, overflow, ten_to, with_zeros};
use crate::{Error, Result, SqlState};
use num_bigint::BigInt;
use std::fmt;
use std::str::FromStr;

/// PostgreSQL refuses a larger exponent, whatever the digits are.
const EXPONENT_MAX: i128 = i32::MAX as i128 / 2;

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (digits, scale) = match self {
            Numeric::NegativeInfinity => return f.write_str("-Infinity"),
            Numeric::Small(digits, scale) => (digits.unsigned_abs().to_string(), *scale as usize),
            Numeric::Large(digits, scale) => (digits.magnitude().to_string(), *scale as usize),
            Numeric::Infinity => return f.write_str("Infinity"),
            Numeric::NaN => return f.write_str("NaN"),
        };
        if self.is_negative() {
            f.write_str("-")?;
        }
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
        f.write_str(if whole.is_empty() { "0" } else { whole })?;
        if scale > 0 {
            f.write_str(".")?;
            (fraction.len()..scale).try_for_each(|_| f.write_str("0"))?;
        }
        f.write_str(fraction)
    }
}

/// Whether a text has only digits of a radix, with single underscores between them. It may be empty.
fn has_only_digits(text: &str, radix: u32) -> bool {
    let is_group = |group: &str| !group.is_empty() && group.bytes().all(|it| char::from(it).is_digit(radix));
    text.is_empty() || text.split('_').all(is_group)
}

/// The values of the digits in a text.
fn digits_of(text: &str) -> impl Iterator<Item = u8> + Clone {
    text.bytes().filter_map(|byte| char::from(byte).to_digit(16)).map(|digit| digit as u8)
}

/// The integer with these digits, if an `i128` holds it.
fn small_integer(mut digits: impl Iterator<Item = u8>, radix: u32) -> Option<i128> {
    digits.try_fold(0_i128, |number, digit| number.checked_mul(radix.into())?.checked_add(digit.into()))
}

/// The number `digits / 10^scale`.
fn number(digits: impl Iterator<Item = u8> + Clone, radix: u32, scale: i64) -> Result<Numeric> {
    let zeros = u32::try_from(-scale.min(0)).map_err(|_| overflow())?;
    let scale = u32::try_from(scale.max(0)).map_err(|_| overflow())?;
    match small_integer(digits.clone(), radix) {
        Some(0) => return Ok(Numeric::Small(0, scale)),
        Some(digits) if let Some(digits) = with_zeros(digits, zeros) => {
            return Ok(Numeric::Small(digits, scale));
        }
        _ => {}
    }
    // The conversion takes quadratic time, so a number that cannot be valid is refused before it.
    let digits: Vec<u8> = digits.skip_while(|digit| *digit == 0).collect();
    let length = digits.len() as f64 * f64::from(radix).log10() + f64::from(zeros);
    if length > f64::from(WHOLE_DIGITS_MAX + SCALE_MAX) {
        return Err(overflow());
    }
    let digits = BigInt::from_radix_be(num_bigint::Sign::Plus, &digits, radix).unwrap_or_default();
    Ok(Numeric::of_big(digits * ten_to(zeros), scale))
}

/// Parses a number without its sign. Returns `None` if the text is not a number.
fn unsigned(text: &str) -> Option<Result<Numeric>> {
    let radix = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => 10,
    };
    if radix != 10 {
        let digits = text[2..].strip_prefix('_').unwrap_or(&text[2..]);
        return (!digits.is_empty() && has_only_digits(digits, radix))
            .then(|| number(digits_of(digits), radix, 0));
    }
    if text.eq_ignore_ascii_case("inf") || text.eq_ignore_ascii_case("infinity") {
        return Some(Ok(Numeric::Infinity));
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let places = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    let lacks_digits = places.is_empty() || whole.is_empty() && fraction.is_empty();
    if lacks_digits || ![whole, fraction, places].iter().all(|part| has_only_digits(part, 10)) {
        return None;
    }
    let Some(places @ ..=EXPONENT_MAX) = small_integer(digits_of(places), 10) else {
        return Some(Err(overflow()));
    };
    let exponent = if exponent.starts_with('-') { -places } else { places } as i64;
    let scale = digits_of(fraction).count() as i64 - exponent;
    Some(number(digits_of(whole).chain(digits_of(fraction)), 10, scale))
}

/// Accepts the same texts as PostgreSQL's input function. The caller applies [`Numeric::constrained`] or
/// [`Numeric::check_limits`].
impl FromStr for Numeric {
    type Err = Error;

    fn from_str(text: &str) -> Result<Numeric> {
        let trimmed = text.trim_matches(|c: char| c.is_ascii_whitespace() || c == '\x0b');
        if trimmed.eq_ignore_ascii_case("nan") {
            return Ok(Numeric::NaN);
        }
        let magnitude =
            unsigned(trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed)).ok_or_else(|| {
                let message = format!("invalid input syntax for type numeric: \"{text}\"");
                Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
            })??;
        Ok(if trimmed.starts_with('-') { magnitude.negated() } else { magnitude })
    }
}
