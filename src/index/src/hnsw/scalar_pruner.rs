//! Computes guaranteed bounds of scores from one-byte codes, using the rounding errors of each code and of the query.

use super::codes::{Codes, MIDDLE, Quantizer};
use crate::Metric;
use crate::bound_pruning::{BLOCK, Sketch};
use crate::distance::prefetch;
use std::borrow::Cow;

/// The error and the reach of a node's code, both rounded up. The error is the distance between the decoded and the original
/// vector, and the reach is the distance between the code and the middle code.
pub(super) type CodeError = [f32; 2];

/// A query and the codes of all nodes.
pub(super) struct ScalarPruner<'a, N> {
    codes: Codes<'a>,
    errors: &'a [CodeError],
    query: Cow<'a, [i8]>,
    /// Maps a row to its node.
    node: N,
    is_l2: bool,
    offset: f64,
    factor: f64,
    /// The magnitude of the query's terms in an L2 score, which bounds their floating-point error.
    size: f64,
    /// The maximum error of a score for each unit of a code's reach, and for each unit of its error.
    per_reach: f64,
    per_error: f64,
    /// The part of the maximum error that is the same for all codes.
    always: f64,
    /// The maximum relative error of a sum of squares in f32.
    relative: f64,
}

impl<'a, N: Fn(u32) -> Option<u32>> ScalarPruner<'a, N> {
    /// Computes in f64 the error that [`Quantizer::round`] has introduced into a prepared query. The metric must be one that
    /// follows from an inner product.
    pub(super) fn new(
        metric: Metric,
        quantizer: &Quantizer,
        codes: Codes<'a>,
        errors: &'a [CodeError],
        prepared: &[f32],
        (query, unit): (Cow<'a, [i8]>, f32),
        node: N,
    ) -> ScalarPruner<'a, N> {
        let unit = f64::from(unit);
        let (mut at_middle, mut lost, mut norm) = (0.0f64, 0.0f64, 0.0f64);
        for ((value, rounded), (low, step)) in prepared.iter().zip(&*query).zip(quantizer.ranges()) {
            let (value, low, step) = (f64::from(*value), f64::from(low), f64::from(step));
            let rest = value * step - unit * f64::from(*rounded);
            at_middle += value * low + rest * MIDDLE;
            lost += rest * rest;
            norm += value * value;
        }
        let (lost, length) = (lost.sqrt(), norm.sqrt());
        // All kernels add in at least eight lanes, and each addition in f32 loses at most half an epsilon.
        let relative = (prepared.len() as f64 / 16.0 + 16.0) * f64::from(f32::EPSILON);
        let is_l2 = metric == Metric::L2;
        let (offset, factor) = match metric {
            Metric::L2 => (norm - 2.0 * at_middle, 2.0 * unit),
            Metric::Cosine => (1.0 - at_middle, unit),
            _ => (-at_middle, unit),
        };
        let weight = if is_l2 { 2.0 } else { 1.0 };
        // The error of an inner product is at most `relative` times the product of both lengths. A vector's length is at most
        // the sum of the middle's length, the code's distance from the middle, and the code's error.
        let share = if is_l2 { 0.0 } else { relative * length };
        ScalarPruner {
            codes,
            errors,
            query,
            node,
            is_l2,
            offset,
            factor,
            size: norm + offset.abs(),
            per_reach: weight * lost + share * quantizer.widest(),
            per_error: length + share,
            always: share * quantizer.middle_length()
                + if metric == Metric::Cosine { 2.0 * relative } else { 0.0 },
            relative,
        }
    }

    /// Returns the error and the reach of a node's code, which are infinite if they are unknown.
    #[inline(always)]
    fn error(&self, node: u32) -> [f64; 2] {
        self.errors.get(node as usize).map_or([f64::INFINITY; 2], |pair| pair.map(f64::from))
    }

    /// Returns a guaranteed lower bound of the score, or minus infinity if the code gives none.
    #[inline(always)]
    fn lower(&self, product: f64, term: f64, error: f64, reach: f64) -> f64 {
        let score = self.offset + term - self.factor * product;
        let lower = match self.is_l2 {
            true => {
                // By the triangle inequality the vector is as far as its code, give or take the error.
                let nearest = ((score - self.l2_margin(term, reach)).max(0.0).sqrt() - error).max(0.0);
                nearest * nearest * (1.0 - self.relative)
            }
            false => score - self.margin(error, reach),
        };
        // This is also false for NaN.
        let is_known = score.abs() + error + reach < f64::INFINITY;
        if is_known { lower } else { f64::NEG_INFINITY }
    }

    #[inline(always)]
    fn margin(&self, error: f64, reach: f64) -> f64 {
        self.per_reach * reach + self.per_error * error + self.always
    }

    /// Returns the maximum error of the squared distance to a code. The term and the centred vectors have the precision of f32.
    #[inline(always)]
    fn l2_margin(&self, term: f64, reach: f64) -> f64 {
        self.per_reach * reach + 4.0 * f64::from(f32::EPSILON) * (term + self.size)
    }
}

impl<N: Fn(u32) -> Option<u32>> Sketch for ScalarPruner<'_, N> {
    #[inline(always)]
    fn code(&self, row: u32) -> Option<u32> {
        (self.node)(row)
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        // The terms and errors are small and in the order of the rows, so the hardware prefetches them.
        prefetch(self.codes.get(node));
    }

    #[inline(always)]
    fn bounds(&self, node: u32, limit: f64) -> Option<(f64, f64)> {
        let product = f64::from(self.codes.product(node, &self.query));
        let [error, reach] = self.error(node);
        let term = f64::from(self.codes.term(node));
        let lower = self.lower(product, term, error, reach);
        if lower > limit {
            return None;
        }
        if lower == f64::NEG_INFINITY {
            return Some((f64::NEG_INFINITY, f64::INFINITY));
        }
        let score = self.offset + term - self.factor * product;
        if !self.is_l2 {
            return Some((lower, score + self.margin(error, reach)));
        }
        let farthest = (score + self.l2_margin(term, reach)).max(0.0).sqrt() + error;
        Some((lower, farthest * farthest * (1.0 + self.relative)))
    }

    #[inline(always)]
    fn lowers(&self, nodes: &[u32], lowers: &mut [f64; BLOCK]) {
        // The first node pads the block.
        let node = |at: usize| nodes.get(at).or(nodes.first()).copied().unwrap_or(0);
        let (mut products, mut terms) = ([0.0; BLOCK], [0.0; BLOCK]);
        let (mut errors, mut reaches) = ([0.0; BLOCK], [0.0; BLOCK]);
        for at in (0..BLOCK).step_by(4) {
            let four = std::array::from_fn(|more| node(at + more));
            for (more, product) in self.codes.products(four, &self.query).into_iter().enumerate() {
                products[at + more] = f64::from(product);
                terms[at + more] = f64::from(self.codes.term(four[more]));
                [errors[at + more], reaches[at + more]] = self.error(four[more]);
            }
        }
        for at in 0..BLOCK {
            lowers[at] = self.lower(products[at], terms[at], errors[at], reaches[at]);
        }
    }
}
