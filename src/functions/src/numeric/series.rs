//! Computes exponentials and logarithms to a given scale, by power series in binary fixed-point arithmetic.

use arrow::datatypes::i256;
use num_bigint::{BigInt, Sign};
use quiver_base::numeric::{Numeric, Rounding};
use quiver_base::{Result, check_interrupts};
use std::f64::consts::{LOG2_10, LOG10_E};
use std::sync::OnceLock;

/// Bits beyond the wanted ones, which absorb the errors of the steps.
const GUARD_BITS: u64 = 64;

/// The fractional bits of the numbers in [`small_exp`].
const SMALL_BITS: u8 = 120;
/// The most digits after the first that [`small_exp`] gives. Its error is about a ten-millionth of the last one.
const SMALL_DIGITS_MAX: u32 = 26;
/// ln(10) with [`SMALL_BITS`].
const LN_10: i128 = 0x024d_7637_76aa_a2b0_5ba9_5b58_ae0b_4c29;
/// 1/0!, 1/1!, 1/2! and so on, with [`SMALL_BITS`].
const COEFFICIENTS: [u128; 19] = {
    let (mut all, mut n) = ([1 << SMALL_BITS; 19], 1);
    while n < all.len() {
        all[n] = all[n - 1] / n as u128;
        n += 1;
    }
    all
};

/// A double near a finite number.
pub(super) fn estimate(x: &Numeric) -> f64 {
    match x {
        Numeric::Small(digits, scale @ ..300) => *digits as f64 / 10_f64.powi(scale.cast_signed()),
        _ => x.to_f64(),
    }
}

fn bits_for(digits: f64) -> u64 {
    (digits.max(0.0) * LOG2_10) as u64 + GUARD_BITS
}

/// e to the power of a number whose magnitude is a few thousand at most.
pub(super) fn exp(x: &Numeric, scale: u32) -> Result<Numeric> {
    if let Some(digits) = small_exp(x, scale) {
        return Ok(Numeric::Small(digits, scale));
    }
    // e^x is e^(x / 2^n), whose series is short, squared n times.
    let halvings = 8 + estimate(x).abs().max(1.0).log2().ceil() as u64;
    let bits = bits_for(f64::from(scale) + estimate(x) * LOG10_E) + halvings;
    let (digits, own) = x.abs().to_big().unwrap_or_default();
    let reduced =
        Rounding::Nearest.quotient(&(digits << (bits - halvings)), -i64::from(own), &BigInt::from(1));
    let one = BigInt::from(1) << bits;
    let (mut power, mut term, mut n) = (&one + &reduced, reduced.clone(), 2_u32);
    while term.sign() != Sign::NoSign {
        term = ((term * &reduced) >> bits) / n;
        power += &term;
        n += 1;
    }
    for _ in 0..halvings {
        check_interrupts()?;
        power = (&power * &power) >> bits;
    }
    let (dividend, divisor) = if x.is_negative() { (one, power) } else { (power, one) };
    Ok(Numeric::of_big(Rounding::Nearest.quotient(&dividend, scale.into(), &divisor), scale))
}

/// The digits of [`exp`] without an allocation, if they are few enough.
fn small_exp(x: &Numeric, scale: u32) -> Option<i128> {
    const HALVINGS: u32 = 5;
    let Numeric::Small(digits, own) = x else { return None };
    let wide = i256::from_i128;
    let x = (wide(*digits) << SMALL_BITS).wrapping_div(wide(10_i128.checked_pow(*own)?));
    // e^x is 10^tens * e^rest, where e^rest lies between 1 and 10.
    let (tens, rest) = (x.wrapping_div(wide(LN_10)).to_i128()?, x.wrapping_rem(wide(LN_10)).to_i128()?);
    let (tens, rest) = if rest < 0 { (tens - 1, rest + LN_10) } else { (tens, rest) };
    let wanted = u32::try_from(tens + i128::from(scale)).ok().filter(|wanted| *wanted <= SMALL_DIGITS_MAX)?;
    let product = |a, b| i256::from_parts(a, 0).wrapping_mul(i256::from_parts(b, 0));
    let times = |a, b| (product(a, b) >> SMALL_BITS).to_parts().0;
    let reduced = rest.unsigned_abs() >> HALVINGS;
    let power = COEFFICIENTS.iter().rev().fold(0, |sum, coefficient| times(sum, reduced) + coefficient);
    let power = (0..HALVINGS).fold(power, |power, _| times(power, power));
    let halves = (product(power, 10_u128.pow(wanted)) >> (SMALL_BITS - 1)).to_i128()?;
    Some((halves + 1) >> 1)
}

/// The natural logarithm of a finite positive number.
pub(super) fn ln(x: &Numeric, scale: u32) -> Result<Numeric> {
    let (digits, own) = x.to_big().unwrap_or_default();
    let (bits, unit) = (bits_for(scale.into()), quiver_base::numeric::ten_to(own));
    // x is ratio * 2^twos, where the ratio is near 1. The estimate of `twos` only affects the length of the series.
    let leading = |value: &BigInt| {
        let dropped = value.bits().saturating_sub(u64::BITS.into());
        (u64::try_from(value >> dropped).unwrap_or(u64::MAX) as f64).log2() + dropped as f64
    };
    let twos = (leading(&digits) - leading(&unit)).round() as i64;
    let (above, below) = (digits << twos.min(0).unsigned_abs(), unit << twos.max(0).unsigned_abs());
    let ln = ln_of_ratio(&above, &below, bits)? + ln_2(bits)? * twos;
    Ok(Numeric::of_big(Rounding::Nearest.quotient(&ln, scale.into(), &(BigInt::from(1) << bits)), scale))
}

/// ln(2) with `bits` fractional bits.
fn ln_2(bits: u64) -> Result<BigInt> {
    const KEPT_BITS: u64 = 512;
    static KEPT: OnceLock<BigInt> = OnceLock::new();
    let compute = |bits| ln_of_ratio(&BigInt::from(2), &BigInt::from(1), bits);
    let Some(surplus) = KEPT_BITS.checked_sub(bits) else { return compute(bits) };
    if let Some(kept) = KEPT.get() {
        return Ok(kept >> surplus);
    }
    let computed = compute(KEPT_BITS)?;
    Ok(KEPT.get_or_init(|| computed) >> surplus)
}

/// ln(a / b) with `bits` fractional bits: 2 (z + z³/3 + z⁵/5 + …), where z is (a - b) / (a + b).
fn ln_of_ratio(a: &BigInt, b: &BigInt, bits: u64) -> Result<BigInt> {
    let (sign, z) = (((a - b) << bits) / (a + b)).into_parts();
    let square = (&z * &z) >> bits;
    let (mut sum, mut power, mut n) = (z.clone(), z, 3_u32);
    while power.bits() > 0 {
        check_interrupts()?;
        power = (power * &square) >> bits;
        sum += &power / n;
        n += 2;
    }
    Ok(BigInt::from_biguint(sign, sum << 1_u8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_to_an_exponential_agree() -> Result<()> {
        for x in (-2_000..2_000).step_by(37).map(|hundredths| Numeric::Small(hundredths, 2)) {
            let small = Numeric::Small(small_exp(&x, 16).expect("the result has few digits"), 16);
            assert_eq!(small, exp(&x, 60)?.rounded(16, Rounding::Nearest), "{x}");
            assert_eq!(ln(&exp(&x, 60)?, 40)?, x);
        }
        Ok(())
    }
}
