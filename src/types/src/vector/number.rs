//! Numbers inside vectors, read as C's `strtof` reads them.

/// A number at the front of some text.
pub(super) struct Number {
    /// Where the text goes on.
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
pub(super) fn read_number(text: &str, start: usize) -> Option<Number> {
    let bytes = text.as_bytes();
    let negative = bytes.get(start) == Some(&b'-');
    let at = start + usize::from(matches!(bytes.get(start), Some(b'+' | b'-')));
    if let Some((end, value)) = plain_decimal(bytes, at).or_else(|| named(bytes, at)) {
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

/// The powers of ten that an f64 holds exactly.
const POWERS_OF_TEN: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18,
    1e19, 1e20, 1e21, 1e22,
];
/// The bits of an f64 that an f32 lacks.
const EXTRA_BITS: u32 = f64::MANTISSA_DIGITS - f32::MANTISSA_DIGITS;

/// Reads the usual elements of embeddings in one pass: digits with a point, and no exponent. Returns `None` for all other numbers.
fn plain_decimal(bytes: &[u8], start: usize) -> Option<(usize, f32)> {
    let mut digits = 0_u64;
    let mut read = |mut at: usize| {
        while let Some(value) = bytes.get(at..).and_then(<[u8]>::first_chunk).and_then(eight_digits) {
            digits = digits.checked_mul(100_000_000)?.checked_add(value)?;
            at += 8;
        }
        while let Some(digit) = bytes.get(at).filter(|byte| byte.is_ascii_digit()) {
            digits = digits.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
            at += 1;
        }
        Some(at)
    };
    let point = read(start).filter(|point| *point > start && bytes.get(*point) == Some(&b'.'))?;
    let end = read(point + 1).filter(|end| !matches!(bytes.get(*end), Some(b'e' | b'E')))?;
    let wide = digits as f64 / POWERS_OF_TEN.get(end - point - 1)?;
    // The quotient is within two units of its last place. That decides the rounding unless it lies halfway between two f32 values.
    let from_halfway = (wide.to_bits() % (1 << EXTRA_BITS)).abs_diff(1 << (EXTRA_BITS - 1));
    (from_halfway > 4).then_some((end, wide as f32))
}

/// The value of eight characters, if all are digits. They are processed together in one word.
fn eight_digits(characters: &[u8; 8]) -> Option<u64> {
    const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
    let word = u64::from_le_bytes(*characters) ^ (0x30 * EACH_BYTE);
    // Adding 6 carries into the upper half of a byte that is greater than 9.
    if (word | word.wrapping_add(6 * EACH_BYTE)) & (0xf0 * EACH_BYTE) != 0 {
        return None;
    }
    let pairs = (word * 10 + (word >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
    Some((fours & 0xffff) * 10_000 + (fours >> 32))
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

/// `1f.8p3` after its `0x`: where it ends, its size, whether a digit is not zero.
fn hexadecimal(bytes: &[u8], start: usize) -> Option<(usize, f64, bool)> {
    let (mut at, mut mantissa, mut scale, mut count, mut point) = (start, 0.0_f64, 0_i32, 0_u32, false);
    while let Some(byte) = bytes.get(at) {
        match (byte, char::from(*byte).to_digit(16)) {
            (b'.', _) if !point => point = true,
            (_, Some(digit)) => {
                // Past what the mantissa holds only the size matters.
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

/// An integer as C's `strtol` reads one, whitespace before it included, held inside i32; where it ends.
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
        let read = read_number(text, 0).map(|it| (it.end, it.value.to_bits()));
        read == text.parse::<f32>().ok().map(|it| (text.len(), it.to_bits()))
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
                format!("{halfway:.19}"),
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
