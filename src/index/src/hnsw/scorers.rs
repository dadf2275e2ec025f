//! The scorers that traversals use to compare a query with one-byte codes or with full vectors.

use super::codes::{Codes, Form};
use super::high_nibbles::UpperError;
use super::walk::Candidate;
use crate::bound_pruning::BLOCK;
use crate::distance;
use crate::scorer::RowScorer;

/// The forms of a graph's vectors from which scores are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Precision {
    HighNibbles,
    Codes,
    FullVectors,
}

/// Compares a fixed query with points, which are given by their numbers.
pub(super) trait Scorer {
    /// Returns the score of a point, which must exist. A lower score is nearer.
    fn score(&self, point: u32) -> f32;
    /// Scores four points, which may be faster than four separate calls.
    fn scores(&self, points: [u32; 4]) -> [f32; 4] {
        points.map(|point| self.score(point))
    }
    /// Converts a result of [`Metric::score`](crate::Metric::score) to the scale of this scorer.
    fn limit(&self, score: f32) -> f32 {
        score
    }
    /// The distance below which the scores can hardly order the points.
    fn blurred(&self) -> f32 {
        0.0
    }
    /// The scores of one query are comparable if their precision is the same.
    fn precision(&self) -> Precision {
        Precision::Codes
    }
    /// Prefetches the memory that `score` will read.
    fn prefetch(&self, point: u32);
}

/// Scores codes against a query, for every metric but L1.
pub(super) struct ProductScorer<'a> {
    pub(super) codes: Codes<'a>,
    pub(super) query: &'a [i8],
    pub(super) form: Form,
    /// The constant offset that is omitted from all scores.
    pub(super) left_out: f32,
    /// The error of the scores, if they use only the high nibbles.
    pub(super) error: Option<UpperError>,
}

impl ProductScorer<'_> {
    /// Writes lower bounds that the true scores of the candidates are rarely below.
    pub(super) fn lowers(&self, error: UpperError, candidates: &[Candidate], lowers: &mut [f64; BLOCK]) {
        let score = |candidate: &Candidate| f64::from(candidate.score()) + f64::from(self.left_out);
        lowers.iter_mut().zip(candidates).for_each(|(lower, it)| *lower = error.lower(score(it)));
    }
}

impl Scorer for ProductScorer<'_> {
    #[inline(always)]
    fn score(&self, node: u32) -> f32 {
        self.codes.score(node, self.query, self.form)
    }

    #[inline(always)]
    fn scores(&self, nodes: [u32; 4]) -> [f32; 4] {
        self.codes.scores(nodes, self.query, self.form)
    }

    fn limit(&self, score: f32) -> f32 {
        // The omitted offset may be large, so a margin covers the rounding errors of both operands.
        score - self.left_out + (score.abs() + self.left_out.abs()) * 1e-6
    }

    fn precision(&self) -> Precision {
        if self.error.is_some() { Precision::HighNibbles } else { Precision::Codes }
    }

    fn blurred(&self) -> f32 {
        // Rounding a query changes a product by about 16 units times the square root of the dimensions. The limit is eight times
        // that error.
        let by_query = |units: f32| units * self.form.factor.abs() * (self.query.len() as f32).sqrt();
        // One unit of a high nibble is sixteen units of a whole code.
        self.error.map_or(by_query(128.0), |error| by_query(8.0).max(error.blurred() as f32))
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        self.codes.prefetch(node);
    }
}

/// Scores codes against a query, for L1.
pub(super) struct L1Scorer<'a> {
    pub(super) codes: Codes<'a>,
    pub(super) query: &'a [u8],
    pub(super) step: f32,
}

impl Scorer for L1Scorer<'_> {
    #[inline(always)]
    fn score(&self, node: u32) -> f32 {
        distance::l1_u8(self.codes.get(node), self.query) as f32 * self.step
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        self.codes.prefetch(node);
    }
}

/// Scores full vectors against a query.
pub(super) struct FullScorer<'a, R> {
    pub(super) asked: RowScorer<'a>,
    /// Maps a node to its row.
    pub(super) row: R,
}

impl<R: Fn(u32) -> u32> Scorer for FullScorer<'_, R> {
    #[inline(always)]
    fn score(&self, node: u32) -> f32 {
        self.asked.score((self.row)(node))
    }

    fn precision(&self) -> Precision {
        Precision::FullVectors
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        self.asked.prefetch((self.row)(node));
    }
}
