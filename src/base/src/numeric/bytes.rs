//! The variable-length form of a numeric, which Arrow's `LargeBinary` carries. It is stored, so it never changes.
//!
//! A value is its key followed by its scale (u16). Equal numbers have the same key, keys sort as the numbers do, and no key is
//! the beginning of another. A key is a header (u16) and then limbs (u64), all big-endian. The limbs are the digits in base
//! 10^18, without zeros at either end, each doubled and with the lowest bit set if another follows. The header holds the sign
//! and the exponent of the first limb. The key of a negative number is that of its magnitude with all bits inverted.

use super::{Numeric, POWERS, Rounding, div_rem};
use arrow::array::LargeBinaryArray;
use arrow::buffer::OffsetBuffer;
use num_bigint::BigInt;

const NEGATIVE_INFINITY: u16 = 0;
const ZERO: u16 = 0x8000;
/// The header of a positive number whose first limb has the exponent 0.
const POSITIVE: u16 = 0xC000;
const INFINITY: u16 = 0xFFFE;
const NAN: u16 = 0xFFFF;

const LIMB_DIGITS: u32 = 18;
const LIMB: u128 = POWERS[LIMB_DIGITS as usize];
const HEADER_BYTES: usize = 2;
/// The length of the scale at the end of a value.
pub const SCALE_BYTES: usize = 2;

/// In the place of the scale, this sorts after all values with the same key.
pub const ABOVE_ALL_SCALES: [u8; SCALE_BYTES] = [0xFF; SCALE_BYTES];

/// The inverses of the powers of five modulo 2^64. A multiplication by one of them divides a multiple of that power.
const INVERSES: [u64; LIMB_DIGITS as usize + 1] = {
    let (mut inverses, mut at) = ([1_u64; LIMB_DIGITS as usize + 1], 1);
    while at < inverses.len() {
        inverses[at] = inverses[at - 1].wrapping_mul(0xCCCC_CCCC_CCCC_CCCD);
        at += 1;
    }
    inverses
};

/// Appends a value that is within the limits of the type.
#[inline(always)]
pub fn put(value: &Numeric, out: &mut Vec<u8>) {
    match *value {
        // Most numbers have at most one limb on each side of the decimal point.
        Numeric::Small(digits, scale @ ..=LIMB_DIGITS)
            if digits != 0 && digits.unsigned_abs() < LIMB * u128::from(POWERS[scale as usize] as u64) =>
        {
            let (whole, fraction) = div_rem(digits.unsigned_abs(), POWERS[scale as usize]);
            let fraction = fraction as u64 * POWERS[(LIMB_DIGITS - scale) as usize] as u64;
            match whole {
                0 => put_limbs(&[fraction], LIMB_DIGITS, digits < 0, out),
                _ => put_limbs(&[fraction, whole as u64], LIMB_DIGITS, digits < 0, out),
            }
        }
        _ => put_key(value, out),
    }
    out.extend_from_slice(&(value.scale().unwrap_or_default() as u16).to_be_bytes());
}

/// Appends the key of a value that is within the limits of the type.
fn put_key(value: &Numeric, out: &mut Vec<u8>) {
    match value {
        Numeric::NegativeInfinity => out.extend(NEGATIVE_INFINITY.to_be_bytes()),
        Numeric::Small(0, _) => out.extend(ZERO.to_be_bytes()),
        Numeric::Small(digits, scale) => {
            let (mut limbs, mut count, mut rest) = ([0; 4], 0, digits.unsigned_abs());
            let partial = (scale % LIMB_DIGITS) as usize;
            if partial > 0 {
                let (above, low) = div_rem(rest, POWERS[partial]);
                (limbs[0], count, rest) =
                    (low as u64 * POWERS[LIMB_DIGITS as usize - partial] as u64, 1, above);
            }
            while rest > 0 {
                let (above, limb) = if rest < LIMB { (0, rest) } else { div_rem(rest, LIMB) };
                (limbs[count], rest) = (limb as u64, above);
                count += 1;
            }
            put_limbs(&limbs[..count], *scale, *digits < 0, out);
        }
        Numeric::Large(digits, scale) => {
            let mut decimal = digits.magnitude().to_radix_be(10);
            decimal.resize(decimal.len() + (scale.next_multiple_of(LIMB_DIGITS) - scale) as usize, 0);
            let limb = |digits: &[u8]| digits.iter().fold(0, |limb, digit| limb * 10 + u64::from(*digit));
            let limbs: Vec<u64> = decimal.rchunks(LIMB_DIGITS as usize).map(limb).collect();
            put_limbs(&limbs, *scale, value.is_negative(), out);
        }
        Numeric::Infinity => out.extend(INFINITY.to_be_bytes()),
        Numeric::NaN => out.extend(NAN.to_be_bytes()),
    }
}

/// Appends the key of a number from its limbs, the least significant first.
#[inline(always)]
fn put_limbs(limbs: &[u64], scale: u32, is_negative: bool, out: &mut Vec<u8>) {
    let weight = limbs.len() as i32 - 1 - scale.div_ceil(LIMB_DIGITS) as i32;
    let inverted = if is_negative { u64::MAX } else { 0 };
    out.extend_from_slice(&(POSITIVE.wrapping_add_signed(weight as i16) ^ inverted as u16).to_be_bytes());
    let last = limbs.iter().position(|limb| *limb != 0).unwrap_or_default();
    for at in (last..limbs.len()).rev() {
        out.extend_from_slice(&((limbs[at] << 1 | u64::from(at > last)) ^ inverted).to_be_bytes());
    }
}

/// The key of a value. A key is its own key.
#[inline]
pub fn key(value: &[u8]) -> &[u8] {
    let has_scale = value.len() % size_of::<u64>() == HEADER_BYTES + SCALE_BYTES;
    if has_scale { &value[..value.len() - SCALE_BYTES] } else { value }
}

/// The length of the key with which some bytes begin.
pub(crate) fn key_length(bytes: &[u8]) -> Option<usize> {
    let (header, rest) = bytes.split_first_chunk()?;
    let header = u16::from_be_bytes(*header);
    if matches!(header, NEGATIVE_INFINITY | ZERO | INFINITY | NAN) {
        return Some(HEADER_BYTES);
    }
    let last = rest.as_chunks::<8>().0.iter().position(|limb| limb[7] & 1 == u8::from(header < ZERO))?;
    Some(HEADER_BYTES + (last + 1) * size_of::<u64>())
}

/// The keys of a column's values.
pub fn keys(values: &LargeBinaryArray) -> LargeBinaryArray {
    let (offsets, data) = (values.value_offsets(), values.value_data());
    let mut bytes = Vec::with_capacity((offsets[offsets.len() - 1] - offsets[0]) as usize);
    let mut ends = Vec::with_capacity(offsets.len());
    ends.push(0);
    for range in offsets.windows(2) {
        bytes.extend_from_slice(key(&data[range[0] as usize..range[1] as usize]));
        ends.push(bytes.len() as i64);
    }
    LargeBinaryArray::new(
        OffsetBuffer::new(ends.into()),
        bytes.into(),
        arrow::array::Array::nulls(values).cloned(),
    )
}

/// Reads a value. A key, and a key followed by [`ABOVE_ALL_SCALES`], is read as the number with the smallest scale.
#[inline(always)]
pub fn read(value: &[u8]) -> Numeric {
    match read_short(value) {
        Some((digits, scale)) => Numeric::Small(digits, scale),
        None => read_any(value),
    }
}

/// The digits and the scale of a value that has at most one limb on each side of the decimal point, and is not zero.
#[inline(always)]
pub fn read_short(value: &[u8]) -> Option<(i128, u32)> {
    let (header, rest) = value.split_first_chunk()?;
    let (limbs, scale) = rest.split_last_chunk()?;
    let (header, scale) = (u16::from_be_bytes(*header), u32::from(u16::from_be_bytes(*scale)));
    let inverted = if header < ZERO { u64::MAX } else { 0 };
    let limb = |limb: &[u8; 8]| (u64::from_be_bytes(*limb) ^ inverted) >> 1;
    let (whole, fraction) = match (limbs.as_chunks(), POSITIVE.wrapping_sub(header ^ inverted as u16)) {
        (([whole, fraction], []), 0) => (limb(whole), limb(fraction)),
        (([whole], []), 0) => (limb(whole), 0),
        (([fraction], []), 1) => (0, limb(fraction)),
        _ => return None,
    };
    let zeros = LIMB_DIGITS.checked_sub(scale)?;
    let fraction = (fraction >> zeros).wrapping_mul(INVERSES[zeros as usize]);
    let magnitude =
        (u128::from(whole) * u128::from(POWERS[scale as usize] as u64) + u128::from(fraction)) as i128;
    Some((if inverted == 0 { magnitude } else { -magnitude }, scale))
}

fn read_any(value: &[u8]) -> Numeric {
    let Some((header, rest)) = value.split_first_chunk() else { return Numeric::ZERO };
    let (limbs, scale) = rest.as_chunks();
    let scale = scale.try_into().ok().filter(|scale| *scale != ABOVE_ALL_SCALES);
    let scale = scale.map(|scale| u32::from(u16::from_be_bytes(scale)));
    let header = u16::from_be_bytes(*header);
    if limbs.is_empty() {
        return match header {
            NEGATIVE_INFINITY => Numeric::NegativeInfinity,
            INFINITY => Numeric::Infinity,
            NAN => Numeric::NaN,
            _ => Numeric::Small(0, scale.unwrap_or_default()),
        };
    }
    let inverted = if header < ZERO { u64::MAX } else { 0 };
    let weight = i32::from(header ^ inverted as u16) - i32::from(POSITIVE);
    let limbs = Limbs { limbs, inverted, exponent: (weight + 1 - limbs.len() as i32) * LIMB_DIGITS as i32 };
    match scale {
        Some(scale) => limbs.small(scale).unwrap_or_else(|| limbs.large(scale)),
        None => {
            let scale = limbs.exponent.min(0).unsigned_abs();
            limbs.small(scale).unwrap_or_else(|| limbs.large(scale)).trimmed()
        }
    }
}

/// The limbs of a key.
struct Limbs<'a> {
    limbs: &'a [[u8; 8]],
    inverted: u64,
    /// The power of ten by which the last limb is multiplied.
    exponent: i32,
}

impl Limbs<'_> {
    #[inline]
    fn value(&self, limb: &[u8; 8]) -> u64 {
        (u64::from_be_bytes(*limb) ^ self.inverted) >> 1
    }

    /// The number at a scale, if an `i128` holds its digits.
    #[inline]
    fn small(&self, scale: u32) -> Option<Numeric> {
        let (last, upper) = self.limbs.split_last()?;
        let upper = match upper {
            [] => 0,
            [only] => self.value(only).into(),
            _ => upper
                .iter()
                .try_fold(0_u128, |sum, limb| sum.checked_mul(LIMB)?.checked_add(self.value(limb).into()))?,
        };
        let shift = self.exponent + scale as i32;
        let power = *POWERS.get(shift.unsigned_abs() as usize)?;
        let magnitude = if shift < 0 {
            let kept = *POWERS.get(usize::try_from(LIMB_DIGITS as i32 + shift).ok()?)? as u64;
            upper.checked_mul(kept.into())?.checked_add((self.value(last) / power as u64).into())?
        } else {
            upper.checked_mul(LIMB)?.checked_add(self.value(last).into())?.checked_mul(power)?
        };
        let magnitude = i128::try_from(magnitude).ok()?;
        Some(Numeric::Small(if self.inverted == 0 { magnitude } else { -magnitude }, scale))
    }

    #[cold]
    fn large(&self, scale: u32) -> Numeric {
        let digits = self.limbs.iter().fold(BigInt::ZERO, |sum, limb| sum * LIMB as u64 + self.value(limb));
        let sign = BigInt::from(if self.inverted == 0 { 1 } else { -1 });
        let shift = i64::from(self.exponent) + i64::from(scale);
        Numeric::of_big(Rounding::Truncate.quotient(&digits, shift, &sign), scale)
    }
}
