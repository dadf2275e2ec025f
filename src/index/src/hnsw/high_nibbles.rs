//! One-byte codes whose high nibbles lie apart from their lower ones. A walk reads the upper ones only: sixteen steps for each dimension tell near from far,
//! and half as much memory has to be waited for. What looks at rows one by one reads both. Knows no links.

use super::codes::{Form, Quantizer};
use super::stopping_rule::Neighbourhood;
use crate::Metric;
use crate::distance;

/// Shorter codes are two lines of a cache or three, which come as quickly as one.
const BYTES_MIN: usize = 256;
/// Of a node's so many nearest by whole codes high nibbles have to find most among as many.
const NEAREST: usize = 10;
const FOUND_MIN: f64 = 0.85;
/// Of few nodes they may find less than half: those among near copies, where whole codes are walked by.
const POOR_MAX: f64 = 0.05;
/// How many times as wrong as rounding makes them scores may be: other reasons are vectors that are mostly zeros, and ranges that are cut.
const ERROR_MAX: f64 = 2.0;
/// Standard deviations that hardly any error is beyond.
const DEVIATIONS: f64 = 3.0;
/// From this share of a score on, an error hides who is nearer.
const BLURRED: f64 = 1.0 / 16.0;

/// How wrong scores by high nibbles are for a query.
#[derive(Clone, Copy, Debug)]
pub(super) struct UpperError {
    /// What rounding adds to a score by itself.
    pub(super) bias: f64,
    /// The deviation of a score whose vectors' difference, or whose query, is one long.
    each: f64,
    /// How long the query is, where that counts.
    query: Option<f64>,
}

impl UpperError {
    /// `length` is the query's, `times` how many times as wrong scores are as rounding alone makes them.
    pub(super) fn new(metric: Metric, upper: &Quantizer, length: f32, times: f32) -> UpperError {
        let (lost, dims) = upper.lost();
        let each = f64::from(times) * (lost / dims.max(1) as f64).sqrt();
        match metric {
            // It is the codes' distance that is known, whose square has what was lost added.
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

    /// A number that a score that seems to be this one is hardly ever below.
    #[inline(always)]
    pub(super) fn lower(&self, score: f64) -> f64 {
        score - DEVIATIONS * self.deviation(score)
    }

    /// The distance, as scores have it, below which they hardly tell who is nearer.
    pub(super) fn blurred(&self) -> f64 {
        let once = self.each / BLURRED;
        self.query.map_or(once * once, |query| once * query)
    }
}

/// Whether it is worth trying: `length` is that of all vectors, where scores are inner products.
pub(super) fn may_suffice(metric: Metric, stride: usize, length: f32, growth: f32) -> bool {
    let is_distance = match metric {
        Metric::L2 | Metric::Cosine => true,
        Metric::InnerProduct => length > 0.0,
        _ => false,
    };
    is_distance && stride >= BYTES_MIN && growth > 0.0
}

/// If walks over these high nibbles find as much as over whole codes: how many times as wrong scores are as rounding alone makes them. `sample` has what
/// whole codes say, `prepared` gives the vector of a node, and `score` compares its high nibbles with a rounded query.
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
    // Not if that is no number.
    (found >= FOUND_MIN && poor <= POOR_MAX && times <= ERROR_MAX).then_some(times.max(1.0) as f32)
}
