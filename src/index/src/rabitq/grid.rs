//! The direction of a grid that is nearest to a vector's. Knows neither rotations nor how the answer is packed.

use crate::distance::{dot, round_even, whole_byte};

/// The step of a uniform grid of 2, 4, … 256 numbers that suits normally distributed values of variance one best (Max,
/// "Quantizing for minimum distortion", 1960): what the coordinates of a rotated vector are like.
const STEPS: [f32; 8] = [1.596, 0.9957, 0.586, 0.3352, 0.1881, 0.1041, 0.0569, 0.0308];
/// Steps that are tried, as shares of that. One vector's coordinates are a sample, and its best step is its own.
const TRIED: [f32; 9] = [0.65, 0.75, 0.83, 0.91, 1.0, 1.09, 1.2, 1.35, 1.6];
const MANY_VALUES: usize = 256;

/// Finds levels of 0 to `2^bits - 1`, which stand for their distance from the middle, so that the angle between them and
/// `values` is about as small as can be. There are as many values as levels, a multiple of eight.
pub(super) fn choose(values: &[f32], bits: u8, levels: &mut [u8]) {
    let square = dot(values, values);
    let sigma = (square / values.len().max(1) as f32).sqrt();
    let step = sigma * STEPS[usize::from(bits - 1)];
    let grid = |share: f32| Grid::new(if step > 0.0 { 1.0 / (step * share) } else { 0.0 }, bits);
    // Of one bit there is only the sign, whatever the step. With two bits, many coordinates gain hardly anything from their own step.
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

    /// A whole number as a float.
    #[inline(always)]
    #[allow(clippy::manual_clamp)] // Its check of the bounds prevents vectorisation.
    fn level(&self, value: f32) -> f32 {
        round_even((value * self.inverse + self.middle).max(0.0).min(self.top))
    }

    /// The square of the cosine between the values and their levels, times what no step changes.
    fn fit(&self, values: &[f32], rounded: &mut [f32]) -> f32 {
        rounded
            .iter_mut()
            .zip(values)
            .for_each(|(rounded, value)| *rounded = self.level(*value) - self.middle);
        dot(rounded, values).powi(2) / dot(rounded, rounded)
    }
}
