//! Finds the point of a grid whose direction is nearest to that of a vector.

use crate::distance::{dot, round_even, whole_byte};

/// The optimal step of a uniform grid of 2, 4, … 256 levels for normally distributed values of variance one (Max,
/// "Quantizing for minimum distortion", 1960). The coordinates of a rotated vector are approximately normal.
const STEPS: [f32; 8] = [1.596, 0.9957, 0.586, 0.3352, 0.1881, 0.1041, 0.0569, 0.0308];
/// The steps to try, as multiples of the optimal one. A vector's coordinates are only a sample, so its best step may differ.
const TRIED: [f32; 9] = [0.65, 0.75, 0.83, 0.91, 1.0, 1.09, 1.2, 1.35, 1.6];
const MANY_VALUES: usize = 256;

/// Finds levels from 0 to `2^bits - 1` that approximately minimise the angle with `values`. A level stands for its distance from
/// the middle level. `values` and `levels` have the same length, which is a multiple of eight.
pub(super) fn choose(values: &[f32], bits: u8, levels: &mut [u8]) {
    let square = dot(values, values);
    let sigma = (square / values.len().max(1) as f32).sqrt();
    let step = sigma * STEPS[usize::from(bits - 1)];
    let grid = |share: f32| Grid::new(if step > 0.0 { 1.0 / (step * share) } else { 0.0 }, bits);
    // One bit stores only the sign, whatever the step. With two bits, a long vector gains hardly anything from its own step.
    let shares =
        if bits == 1 || bits == 2 && values.len() >= MANY_VALUES { &TRIED[4..5] } else { &TRIED[..] };
    let mut rounded = vec![0.0; values.len()];
    let fits = shares.iter().map(|share| (*share, grid(*share).fit(values, &mut rounded)));
    let best = grid(fits.max_by(|a, b| a.1.total_cmp(&b.1)).map_or(1.0, |(share, _)| share));
    levels.iter_mut().zip(values).for_each(|(level, value)| *level = whole_byte(best.level(*value)));
}

struct Grid {
    inverse: f32,
    middle: f32,
    top: f32,
}

impl Grid {
    fn new(inverse: f32, bits: u8) -> Grid {
        let numbers = (1u32 << bits) as f32;
        Grid { inverse, middle: (numbers - 1.0) / 2.0, top: numbers - 1.0 }
    }

    /// Returns the level of a value, as a whole number in a float.
    #[inline(always)]
    #[allow(clippy::manual_clamp)] // Its check of the bounds prevents vectorisation.
    fn level(&self, value: f32) -> f32 {
        round_even((value * self.inverse + self.middle).max(0.0).min(self.top))
    }

    /// Returns the squared cosine between the values and their levels, times a factor that does not depend on the step.
    fn fit(&self, values: &[f32], rounded: &mut [f32]) -> f32 {
        rounded
            .iter_mut()
            .zip(values)
            .for_each(|(rounded, value)| *rounded = self.level(*value) - self.middle);
        dot(rounded, values).powi(2) / dot(rounded, rounded)
    }
}
