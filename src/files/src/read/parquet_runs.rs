//! Parquet's hybrid of run-length encoding and bit packing, in which pages store their levels and dictionary indexes.

/// Calls `run` with each value and the number of its repetitions, until these add up to `count`. Returns `None` if the bytes are
/// damaged, or as soon as `run` does.
pub(super) fn for_each_run(
    mut bytes: &[u8],
    bits: usize,
    mut count: usize,
    mut run: impl FnMut(usize, usize) -> Option<()>,
) -> Option<()> {
    let mask = (bits <= 32).then(|| (1_usize << bits) - 1)?;
    while count > 0 {
        let digits = bytes.iter().take(5).position(|byte| *byte < 0x80)? + 1;
        let header = bytes[..digits].iter().rfold(0, |sum, digit| sum << 7 | usize::from(digit & 0x7f));
        let is_packed = header & 1 == 1;
        let length = count.min(if is_packed { header / 2 * 8 } else { header / 2 });
        let stored_bits = if is_packed { length * bits } else { bits };
        let (stored, rest) = bytes[digits..].split_at_checked(stored_bits.div_ceil(8))?;
        if is_packed {
            for bit in (0..length).map(|at| at * bits) {
                run(word(&stored[bit / 8..]) >> (bit % 8) & mask, 1)?;
            }
        } else {
            run(word(stored), Some(length).filter(|length| *length > 0)?)?;
        }
        (bytes, count) = (rest, count - length);
    }
    Some(())
}

/// The little-endian number in the first eight bytes, or in all if there are fewer.
fn word(bytes: &[u8]) -> usize {
    match bytes.first_chunk() {
        Some(whole) => u64::from_le_bytes(*whole) as usize,
        None => bytes.iter().rfold(0, |sum, byte| sum << 8 | usize::from(*byte)),
    }
}
