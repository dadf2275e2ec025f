//! Rules out most centres for a vector by their 4-bit codes, so that k-means compares only a few of them in full.
//!
//! An estimate is the distance between the rounded vectors, less the centre's known rounding error. Its error shrinks with the
//! distance, so the centres of a tight cluster stay distinguishable.

use crate::distance::{self, round_even, whole_byte};

/// With fewer centres or dimensions, the codes save too little.
const SIZE_MIN: usize = 64;
/// Codes are padded to the step of the kernel.
const PADDING: usize = 64;
const MIDDLE: f32 = 7.5;
/// A centre is kept if its estimate is within so many standard deviations of the best one.
const DEVIATIONS: f32 = 4.0;

/// The codes of all centres, relative to their mean.
pub(super) struct CodedCentres {
    mean: Vec<f32>,
    code_bytes: usize,
    /// Padded to a multiple of four centres.
    codes: Vec<u8>,
    steps: Vec<f32>,
    /// The squared length of each rounded centre, less that of its rounding error.
    terms: Vec<f32>,
    /// The largest squared rounding error.
    error: f32,
}

/// The buffers of one thread.
#[derive(Default)]
pub(super) struct Scratch {
    centred: Vec<f32>,
    rounded: Vec<i8>,
    products: Vec<[i32; 4]>,
    estimates: Vec<f32>,
}

impl CodedCentres {
    /// Returns `None` if all centres should be compared in full.
    pub(super) fn new(centres: &[f32], dim: usize) -> Option<CodedCentres> {
        let count = centres.len() / dim;
        if count.min(dim) < SIZE_MIN {
            return None;
        }
        let mut mean = vec![0.0; dim];
        for centre in centres.chunks_exact(dim) {
            mean.iter_mut().zip(centre).for_each(|(mean, value)| *mean += value / count as f32);
        }
        let code_bytes = dim.next_multiple_of(PADDING) / 2;
        let mut codes = vec![0; count.next_multiple_of(4) * code_bytes];
        let (mut steps, mut terms, mut error, mut centred) = (Vec::new(), Vec::new(), 0f32, Vec::new());
        for (centre, code) in centres.chunks_exact(dim).zip(codes.chunks_exact_mut(code_bytes)) {
            let step = subtract(centre, &mean, &mut centred) / MIDDLE;
            let (mut square, mut lost) = (0.0, 0.0);
            for (at, value) in centred.iter().enumerate() {
                let level = round_even(value / step + MIDDLE).clamp(0.0, 2.0 * MIDDLE);
                code[at % code_bytes] |= (level as u8) << (at / code_bytes * 4);
                let rounded = (level - MIDDLE) * step;
                (square, lost) = (square + rounded * rounded, lost + (rounded - value).powi(2));
            }
            steps.push(step);
            terms.push(square - lost);
            error = error.max(lost);
        }
        terms.iter().all(|term| term.is_finite()).then_some(CodedCentres {
            mean,
            code_bytes,
            codes,
            steps,
            terms,
            error,
        })
    }

    /// The centres that may be the nearest to a vector, in ascending order. There is at least one.
    pub(super) fn shortlist<'a>(
        &self,
        vector: &[f32],
        scratch: &'a mut Scratch,
    ) -> impl Iterator<Item = usize> + use<'a> {
        let Scratch { centred, rounded, products, estimates } = scratch;
        let unit = subtract(vector, &self.mean, centred) / f32::from(i8::MAX);
        let (inverse, bytes) = (unit.recip(), self.code_bytes);
        rounded.clear();
        rounded.extend(centred.iter().map(|value| whole_byte(value * inverse) as i8));
        rounded.resize(2 * bytes, 0);
        let (sum, square) =
            rounded.iter().map(|it| i32::from(*it)).fold((0i32, 0i32), |(sum, square), value| {
                (sum.wrapping_add(value), square.wrapping_add(value.wrapping_mul(value)))
            });
        products.clear();
        products.extend(self.codes.chunks_exact(4 * bytes).map(|four| {
            distance::dot4_u4_i8(std::array::from_fn(|at| &four[at * bytes..][..bytes]), rounded)
        }));
        let (bias, square) = (MIDDLE * sum as f32, unit * unit * square as f32);
        estimates.clear();
        estimates.extend(products.as_flattened().iter().zip(&self.steps).zip(&self.terms).map(
            |((product, step), term)| (square + term - 2.0 * unit * step * (*product as f32 - bias)).max(0.0),
        ));
        // Numbers that are not negative are ordered like their bits, and the minimum of integers is vectorised.
        let best =
            f32::from_bits(estimates.iter().map(|it| it.to_bits() as i32).fold(i32::MAX, i32::min) as u32);
        let variance = self.error / vector.len() as f32 + unit * unit / 12.0;
        let limit = best + DEVIATIONS * 2.0 * ((best + self.error) * variance).sqrt();
        estimates.iter().enumerate().filter(move |(_, it)| **it <= limit || limit.is_nan()).map(|(at, _)| at)
    }
}

/// Replaces `difference`, and returns the largest magnitude in it, or a tiny number in place of zero.
fn subtract(vector: &[f32], mean: &[f32], difference: &mut Vec<f32>) -> f32 {
    difference.clear();
    difference.extend(vector.iter().zip(mean).map(|(value, mean)| value - mean));
    f32::from_bits(difference.iter().map(|it| it.abs().to_bits() as i32).fold(0, i32::max) as u32).max(1e-30)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn the_nearest_centre_is_on_a_short_list_also_in_tight_clusters() {
        const DIM: usize = 100;
        let noise = |seed: usize| xxhash_rust::xxh3::xxh3_64(&seed.to_le_bytes()) as f32 / u64::MAX as f32;
        for apart in [0.0, 3.0, 1000.0] {
            let value = |at: usize| 50.0 + noise(at) + apart * noise(!(at % (5 * DIM)));
            let values: Vec<f32> = (0..370 * DIM).map(value).collect();
            let centres = &values[..70 * DIM];
            let (coded, mut scratch, mut kept, mut missed) =
                (CodedCentres::new(centres, DIM).unwrap(), Scratch::default(), 0, 0);
            for vector in values.chunks(DIM) {
                let nearest =
                    (0..70).min_by_key(|at| distance::l2_squared(&centres[at * DIM..], vector).to_bits());
                let list: Vec<usize> = coded.shortlist(vector, &mut scratch).collect();
                (kept, missed) = (kept + list.len(), missed + usize::from(!list.contains(&nearest.unwrap())));
            }
            assert!(missed <= 1 && kept <= 370 * 14, "{apart}: {missed} missed, {kept} kept");
        }
    }
}
