//! What walks compare: a query with codes of a byte a dimension or with the vectors themselves. Knows no links.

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

/// Compares one fixed thing with points by their number.
pub(super) trait Scorer {
    /// Less is nearer. The point exists.
    fn score(&self, point: u32) -> f32;
    /// Four at once, which may cost less.
    fn scores(&self, points: [u32; 4]) -> [f32; 4] {
        points.map(|point| self.score(point))
    }
    /// As scores are compared here, one of [`Metric::score`](crate::Metric::score).
    fn limit(&self, score: f32) -> f32 {
        score
    }
    /// A distance below which scores hardly tell who is nearer.
    fn blurred(&self) -> f32 {
        0.0
    }
    /// The scores of one query are comparable if their precision is the same.
    fn precision(&self) -> Precision {
        Precision::Codes
    }
    /// Asks for the memory that `score` will read.
    fn prefetch(&self, point: u32);
}

/// A query against codes, for every metric but L1.
pub(super) struct ProductScorer<'a> {
    pub(super) codes: Codes<'a>,
    pub(super) query: &'a [i8],
    pub(super) form: Form,
    /// What is left out of all scores.
    pub(super) left_out: f32,
    /// How wrong scores are, if only high nibbles count.
    pub(super) error: Option<UpperError>,
}

impl ProductScorer<'_> {
    /// Writes numbers that the scores of candidates are hardly ever below.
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
        // What is left out may be large, and then the difference of what both have lost of their digits.
        score - self.left_out + (score.abs() + self.left_out.abs()) * 1e-6
    }

    fn precision(&self) -> Precision {
        if self.error.is_some() { Precision::HighNibbles } else { Precision::Codes }
    }

    fn blurred(&self) -> f32 {
        // Rounding a query changes a product by about sixteen units for the root of each dimension; eight times that.
        let by_query = |units: f32| units * self.form.factor.abs() * (self.query.len() as f32).sqrt();
        // A unit of an upper half is sixteen of a whole code.
        self.error.map_or(by_query(128.0), |error| by_query(8.0).max(error.blurred() as f32))
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        self.codes.prefetch(node);
    }
}

/// A query against codes, for L1.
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

/// A query against the vectors themselves.
pub(super) struct FullScorer<'a, R> {
    pub(super) asked: RowScorer<'a>,
    /// From node to row.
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
