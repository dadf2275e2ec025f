//! Decides whether traversals can read only the high nibbles of one-byte codes, and estimates the error of those scores.
//!
//! Sixteen steps for each dimension are often enough to tell near from far, and halve the memory that a traversal waits for.
//! An exact scan reads both nibbles.

use super::codes::{Form, Quantizer};
use super::stopping_rule::Neighbourhood;
use crate::Metric;
use crate::distance;

/// Shorter codes take two or three cache lines, which arrive about as fast as one.
const BYTES_MIN: usize = 256;
/// High nibbles have to find `FOUND_MIN` of this many nearest neighbours by whole codes, among the same number of results.
const NEAREST: usize = 10;
const FOUND_MIN: f64 = 0.85;
/// The share of nodes for which they may find less than half. Such nodes lie among near-duplicates, where whole codes take over.
const POOR_MAX: f64 = 0.05;
/// The largest error of scores, as a multiple of that of rounding alone. Sparse vectors and clipped ranges add to the error.
const ERROR_MAX: f64 = 2.0;
/// The number of standard deviations that an error rarely exceeds.
const DEVIATIONS: f64 = 3.0;
/// An error of this share of a score or more hides which node is nearer.
const BLURRED: f64 = 1.0 / 16.0;

/// The error of the scores by high nibbles for one query.
#[derive(Clone, Copy, Debug)]
pub(super) struct UpperError {
    /// The systematic amount that rounding adds to a score.
    pub(super) bias: f64,
    /// The standard deviation of a score if the difference of the vectors (for L2) or the query (otherwise) has unit length.
    each: f64,
    /// The length of the query, for metrics other than L2.
    query: Option<f64>,
}

impl UpperError {
    /// `length` is the length of the query, and `times` is the error as a multiple of that of rounding alone.
    pub(super) fn new(metric: Metric, upper: &Quantizer, length: f32, times: f32) -> UpperError {
        let (lost, dims) = upper.lost();
        let each = f64::from(times) * (lost / dims.max(1) as f64).sqrt();
        match metric {
            // The score is the squared distance to the code, which includes the squared rounding error.
            Metric::L2 => UpperError { bias: lost, each: 2.0 * each, query: None },
            _ => UpperError { bias: 0.0, each, query: Some(length.into()) },
        }
    }

    /// Twice this error, for bounds that must practically never fail.
    pub(super) fn doubled(self) -> UpperError {
        UpperError { each: 2.0 * self.each, ..self }
    }

    /// The standard deviation of a score.
    fn deviation(&self, score: f64) -> f64 {
        self.each * self.query.unwrap_or_else(|| (score + self.bias).max(0.0).sqrt())
    }

    /// Returns a bound that the true score is rarely below, given the score by high nibbles.
    #[inline(always)]
    pub(super) fn lower(&self, score: f64) -> f64 {
        score - DEVIATIONS * self.deviation(score)
    }

    /// Returns the distance, on the scale of the scores, below which they can hardly order the nodes.
    pub(super) fn blurred(&self) -> f64 {
        let once = self.each / BLURRED;
        self.query.map_or(once * once, |query| once * query)
    }
}

/// Whether high nibbles are worth testing. For the inner product, `length` is the vectors' common squared length, or 0.
pub(super) fn may_suffice(metric: Metric, stride: usize, length: f32, growth: f32) -> bool {
    let is_distance = match metric {
        Metric::L2 | Metric::Cosine => true,
        Metric::InnerProduct => length > 0.0,
        _ => false,
    };
    is_distance && stride >= BYTES_MIN && growth > 0.0
}

/// Tests whether high nibbles find about the same neighbours as whole codes. If so, returns their error as a multiple of that of
/// rounding alone. `sample` has the scores by whole codes, `prepared` gives the vector of a node, and `score` compares a node's
/// high nibbles with a rounded query.
pub(super) fn suffice(
    metric: Metric,
    (stride, score): (usize, impl Fn(u32, &[i8], Form) -> f32),
    upper: &Quantizer,
    sample: &[Neighbourhood],
    mut prepared: impl FnMut(u32) -> Vec<f32>,
) -> Option<f32> {
    let (mut found, mut poor) = (0, 0);
    let (mut squares, mut pairs) = (0.0, 0.0);
    let mut query = vec![0; stride];
    for around in sample {
        let vector = prepared(around.node);
        let form = upper.form(&vector, &mut query);
        let error = UpperError::new(metric, upper, distance::norm(&vector), 1.0);
        let mut seen = Vec::with_capacity(around.near.len());
        for (place, near) in around.near.iter().enumerate() {
            let score = score(near.point(), &query, form);
            let wrong = f64::from(score) - error.bias - f64::from(near.score());
            squares += (wrong / error.deviation(near.score().into())).powi(2);
            pairs += 1.0;
            seen.push((score, place));
        }
        seen.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
        let right = seen.iter().take(NEAREST).filter(|(_, place)| *place < NEAREST).count();
        found += right;
        poor += usize::from(right < NEAREST / 2);
    }
    let nodes = sample.len() as f64;
    let (found, poor) = (found as f64 / (nodes * NEAREST as f64), f64::from(poor as u32) / nodes);
    let times = (squares / pairs).sqrt();
    tracing::debug!(found, poor, times, "upper halves of codes");
    // A NaN fails these comparisons.
    (found >= FOUND_MIN && poor <= POOR_MAX && times <= ERROR_MAX).then_some(times.max(1.0) as f32)
}
