//! Numbers inside vectors, read as C's `strtof` reads them.

/// A number at the front of some text.
pub(super) struct Number {
    /// The offset just after the number.
    pub end: usize,
    /// The number's value: infinite or zero if it does not fit.
    pub value: f32,
    /// Too large to be finite.
    pub overflow: bool,
    /// Too small to be anything but zero.
    pub underflow: bool,
}

/// Whitespace as C's isspace has it.
pub(super) fn skip_space(bytes: &[u8], mut at: usize) -> usize {
    while matches!(bytes.get(at), Some(b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c)) {
        at += 1;
    }
    at
}

/// The longest number that begins here; `None` if none does.
#[inline]
pub(super) fn read_number(text: &str, start: usize) -> Option<Number> {
    let bytes = text.as_bytes();
    let negative = bytes.get(start) == Some(&b'-');
    // Signs are unpredictable, so they are applied without a branch.
    let Some((end, value)) = plain_decimal(bytes, start + usize::from(negative)) else {
        return read_unusual(text, start, negative);
    };
    let value = f32::from_bits(value.to_bits() | u32::from(negative) << 31);
    Some(Number { end, value, overflow: false, underflow: false })
}

fn read_unusual(text: &str, start: usize, negative: bool) -> Option<Number> {
    let bytes = text.as_bytes();
    let at = start + usize::from(matches!(bytes.get(start), Some(b'+' | b'-')));
    if let Some((end, value)) = named(bytes, at) {
        let value = if negative { -value } else { value };
        return Some(Number { end, value, overflow: false, underflow: false });
    }
    if matches!(bytes.get(at..at + 2), Some(b"0x" | b"0X"))
        && let Some((end, value, nonzero)) = hexadecimal(bytes, at + 2)
    {
        let value = if negative { -value } else { value } as f32;
        return Some(finished(end, value, nonzero));
    }
    let end = decimal_end(bytes, at)?;
    let value: f32 = text.get(start..end)?.parse().ok()?;
    let mantissa = bytes[at..end].iter().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let nonzero = mantissa.into_iter().any(|byte| matches!(byte, b'1'..=b'9'));
    Some(finished(end, value, nonzero))
}

/// The bits of an f64 that an f32 lacks.
const EXTRA_BITS: u32 = f64::MANTISSA_DIGITS - f32::MANTISSA_DIGITS;

/// Reads the usual elements of embeddings: up to 3 digits, a point, up to 23 digits, and no exponent. Returns `None` for all
/// other numbers. No branch depends on the length of the fraction, which differs unpredictably from one element to the next.
#[inline]
fn plain_decimal(bytes: &[u8], start: usize) -> Option<(usize, f32)> {
    let (mut point, mut whole) = (start, 0);
    while let Some(digit @ b'0'..=b'9') = bytes.get(point).filter(|_| point < start + 3) {
        (point, whole) = (point + 1, whole * 10 + u64::from(digit - b'0'));
    }
    let [b'.', rest @ ..] = bytes.get(point..).filter(|_| point > start)? else { return None };
    let fraction: [u8; 24] = rest.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [0; 24];
        padded[..rest.len()].copy_from_slice(rest);
        padded
    });
    let words = fraction.as_chunks().0;
    let (first, first_digits) = leading_digits(words[0], true);
    let (second, second_digits) = leading_digits(words[1], first_digits == 8);
    let (third, third_digits) = leading_digits(words[2], second_digits == 8);
    let digits = first_digits + second_digits + third_digits;
    if matches!(fraction.get(digits), None | Some(b'e' | b'E')) {
        return None;
    }
    let wide = (((whole * 100_000_000 + first) * 100_000_000 + second) as f64 + third as f64 * 1e-8) * 1e-16;
    // The product is within five units of its last place. That decides the rounding unless it lies halfway between two f32
    // values.
    let from_halfway = (wide.to_bits() % (1 << EXTRA_BITS)).abs_diff(1 << (EXTRA_BITS - 1));
    (from_halfway > 8).then_some((point + 1 + digits, wide as f32))
}

/// Parses the leading digits of eight characters. Returns their value, padded with trailing zeros to eight digits, and their
/// count. Both are zero unless `goes_on` says that the number continues into these characters.
#[inline(always)]
fn leading_digits(characters: [u8; 8], goes_on: bool) -> (u64, usize) {
    const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
    let word = u64::from_le_bytes(characters) ^ (0x30 * EACH_BYTE);
    // Adding 0x76 sets the top bit of a byte that is greater than 9. The lowest bit of each such byte is set here.
    let others = (((word | word.wrapping_add(0x76 * EACH_BYTE)) >> 7) & EACH_BYTE) | u64::from(!goes_on);
    let word = word & others.wrapping_sub(1) & !others;
    let pairs = (word * 10 + (word >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
    ((fours & 0xffff) * 10_000 + (fours >> 32), others.trailing_zeros() as usize / 8)
}

fn finished(end: usize, value: f32, nonzero: bool) -> Number {
    Number { end, value, overflow: value.is_infinite(), underflow: value == 0.0 && nonzero }
}

fn named(bytes: &[u8], at: usize) -> Option<(usize, f32)> {
    for (word, value) in [
        (b"infinity".as_slice(), f32::INFINITY),
        (b"inf".as_slice(), f32::INFINITY),
        (b"nan".as_slice(), f32::NAN),
    ] {
        if bytes.get(at..at + word.len()).is_some_and(|found| found.eq_ignore_ascii_case(word)) {
            return Some((at + word.len(), value));
        }
    }
    None
}

fn digits(bytes: &[u8], mut at: usize) -> usize {
    while bytes.get(at).is_some_and(u8::is_ascii_digit) {
        at += 1;
    }
    at
}

/// The end of an exponent that begins with one of `letters`; where it would begin if there is none.
fn exponent_end(bytes: &[u8], at: usize, letters: [u8; 2]) -> usize {
    if !bytes.get(at).is_some_and(|byte| letters.contains(byte)) {
        return at;
    }
    let first = at + 1 + usize::from(matches!(bytes.get(at + 1), Some(b'+' | b'-')));
    let end = digits(bytes, first);
    if end > first { end } else { at }
}

fn decimal_end(bytes: &[u8], at: usize) -> Option<usize> {
    let whole = digits(bytes, at);
    let (end, count) = match bytes.get(whole) {
        Some(b'.') => {
            let end = digits(bytes, whole + 1);
            (end, end - at - 1)
        }
        _ => (whole, whole - at),
    };
    (count > 0).then(|| exponent_end(bytes, end, *b"eE"))
}

/// Parses `1f.8p3` after its `0x`. Returns the end offset, the magnitude, and whether any digit is nonzero.
fn hexadecimal(bytes: &[u8], start: usize) -> Option<(usize, f64, bool)> {
    let (mut at, mut mantissa, mut scale, mut count, mut point) = (start, 0.0_f64, 0_i32, 0_u32, false);
    while let Some(byte) = bytes.get(at) {
        match (byte, char::from(*byte).to_digit(16)) {
            (b'.', _) if !point => point = true,
            (_, Some(digit)) => {
                // Digits beyond the mantissa's capacity affect only the magnitude.
                if mantissa < 1e18 {
                    mantissa = mantissa * 16.0 + f64::from(digit);
                    scale -= if point { 4 } else { 0 };
                } else {
                    scale = scale.saturating_add(if point { 0 } else { 4 });
                }
                count += 1;
            }
            _ => break,
        }
        at += 1;
    }
    if count == 0 {
        return None;
    }
    let end = exponent_end(bytes, at, *b"pP");
    let written = std::str::from_utf8(bytes.get(at..end)?).ok()?;
    let exponent = match written.get(1..) {
        Some(text) => text.parse().unwrap_or(if text.starts_with('-') { i32::MIN } else { i32::MAX }),
        None => 0,
    };
    let value = mantissa * 2.0_f64.powi(exponent.saturating_add(scale).clamp(-5_000, 5_000));
    Some((end, if mantissa == 0.0 { 0.0 } else { value }, mantissa != 0.0))
}

/// Parses an integer as C's `strtol` does, after any whitespace. Returns the value, clamped to i32, and the end offset.
pub(super) fn read_integer(bytes: &[u8], start: usize) -> Option<(i32, usize)> {
    let at = skip_space(bytes, start);
    let negative = bytes.get(at) == Some(&b'-');
    let first = at + usize::from(matches!(bytes.get(at), Some(b'+' | b'-')));
    let end = digits(bytes, first);
    if end == first {
        return None;
    }
    let add = |value: i64, digit: &u8| value.saturating_mul(10).saturating_add(i64::from(digit - b'0'));
    let size = bytes[first..end].iter().fold(0_i64, add);
    let value = if negative { -size } else { size };
    let inside = value.clamp(i32::MIN.into(), i32::MAX.into());
    i32::try_from(inside).ok().map(|value| (value, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agrees(text: &str) -> bool {
        ["", ",12345678901234567890123456", "é9", ":1", "/1"].iter().all(|rest| {
            let read = read_number(&format!("{text}{rest}"), 0).map(|it| (it.end, it.value.to_bits()));
            read == text.parse::<f32>().ok().map(|it| (text.len(), it.to_bits()))
        })
    }

    #[test]
    fn plain_decimals_are_rounded_as_the_standard_library_does() {
        for bits in (0x3500_0000..0x4c00_0000_u32).step_by(7_919) {
            let [low, high] = [bits, bits + 1].map(|bits| f64::from(f32::from_bits(bits)));
            let halfway = low.midpoint(high);
            for text in [
                format!("{low:?}"),
                format!("-{:?}", low as f32),
                format!("{halfway:?}"),
                format!("{halfway:.*}", bits as usize % 28),
            ] {
                assert!(agrees(&text), "{text}");
            }
        }
        for text in ["-0.0", "5.", "16777217.0", "16777217.00000000001", "1.5e3", "0.00000000000000000000001"]
        {
            assert!(agrees(text), "{text}");
        }
    }
}
