//! The upper bound of a block's scores, in a form that holds for any parameters and any average length.
//!
//! A block stores a few pairs of a frequency and a length, called impacts. For each of its postings, some impact has at least its
//! frequency and at most its length. A query evaluates its own formula on the impacts.

use super::score::Formula;

const IMPACTS: usize = 6;
/// An impact is a frequency of one byte and a length of two.
pub(super) const IMPACTS_BYTES: usize = IMPACTS * 3;
/// Stands for this frequency and all higher ones.
const FREQUENCY_MAX: u8 = u8::MAX;

/// Encodes the impacts of a block from the frequency and the text length of each posting. The block is not empty.
pub(super) fn encode(postings: impl Iterator<Item = (u32, u32)>, average_length: f64) -> [u8; IMPACTS_BYTES] {
    let (mut shortest, mut highest) = ([u32::MAX; FREQUENCY_MAX as usize + 1], 0);
    for (frequency, length) in postings {
        let frequency = frequency.min(FREQUENCY_MAX.into()) as usize;
        shortest[frequency] = shortest[frequency].min(length.min(u16::MAX.into()));
        highest = highest.max(frequency);
    }
    // Both the frequencies and the lengths descend.
    let mut impacts: Vec<(u8, u16)> = Vec::new();
    for (frequency, length) in shortest[..=highest].iter().enumerate().rev() {
        if *length < impacts.last().map_or(u32::MAX, |(_, last)| u32::from(*last)) {
            impacts.push((frequency as u8, *length as u16));
        }
    }
    // Two neighbours become one that covers both. The pair is chosen whose cover scores lowest with the default parameters.
    while impacts.len() > IMPACTS {
        let penalty = |at: &usize| {
            (0.25 * average_length + 0.75 * f64::from(impacts[at + 1].1)) / f64::from(impacts[*at].0)
        };
        let at = (0..impacts.len() - 1).max_by(|a, b| penalty(a).total_cmp(&penalty(b))).unwrap_or(0);
        impacts[at].1 = impacts.remove(at + 1).1;
    }
    let mut bytes = [0; IMPACTS_BYTES];
    for (place, (frequency, length)) in bytes.as_chunks_mut().0.iter_mut().zip(impacts.iter().cycle()) {
        let [low, high] = length.to_le_bytes();
        *place = [*frequency, low, high];
    }
    bytes
}

/// Returns a lower bound of the penalties of the block's postings.
#[inline]
pub(super) fn least_penalty(impacts: &[u8], formula: &Formula) -> f64 {
    if impacts.first() == Some(&FREQUENCY_MAX) {
        return 0.0;
    }
    let penalty = |[frequency, low, high]: &[u8; 3]| {
        formula.penalty((*frequency).into(), u16::from_le_bytes([*low, *high]).into())
    };
    impacts
        .as_chunks()
        .0
        .iter()
        .map(penalty)
        .fold(f64::MAX, |least, other| if other < least { other } else { least })
}
