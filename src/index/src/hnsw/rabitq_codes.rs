//! Encodes a graph's nodes with RaBitQ after linking, and provides scores and bounds from those codes.

use super::scorers::Scorer;
use crate::bound_pruning::Sketch;
use crate::distance::prefetch;
use crate::rabitq::{Aim, Centre, Coder, Estimate, Query};
use crate::{Metric, VectorColumn};
use quiver_base::Result;

/// The seed of the rotation for new codes. Each file stores its own seed.
pub(super) const SEED: u64 = 0x5155_4956_4552_0001;
/// Codes begin at multiples of this.
const ALIGN: usize = 32;
/// The number of sampled vectors whose mean is the centre of the codes.
const SAMPLE_ROWS: usize = 20_000;

/// Bytes from one node's code to the next.
pub(super) fn stride(dim: u16, bits: u8) -> usize {
    Coder::bytes_of(dim.into(), bits).next_multiple_of(ALIGN)
}

/// Encodes the vectors and the queries of a graph, all relative to one centre.
#[derive(Clone, Debug)]
pub(super) struct NodeCoder {
    coder: Coder,
    centre: Centre,
}

impl NodeCoder {
    pub(super) fn new(metric: Metric, bits: u8, seed: u64, origin: Vec<f32>) -> Result<NodeCoder> {
        let coder = Coder::new(metric, bits, seed, origin)?;
        let centre = coder.origin();
        Ok(NodeCoder { coder, centre })
    }

    /// Returns the centre for these rows, which is the mean of a sample.
    pub(super) fn origin(metric: Metric, vectors: &VectorColumn, rows: &[u32]) -> Vec<f32> {
        let step = rows.len().div_ceil(SAMPLE_ROWS).max(1);
        let vector = |row: &u32| vectors.widened(*row, &mut Vec::new()).to_vec();
        Coder::mean(metric, vectors.dim().into(), rows.iter().step_by(step).map(vector))
    }

    /// The codes of these rows, one after the other.
    pub(super) fn encode(&self, vectors: &VectorColumn, rows: &[u32], stride: usize) -> Vec<u8> {
        let mut bytes = vec![0; rows.len() * stride];
        let mut buffer = Vec::new();
        for (row, code) in rows.iter().zip(bytes.chunks_exact_mut(stride)) {
            let vector = vectors.widened(*row, &mut buffer);
            self.coder.encode(vector, &self.centre, &mut code[..self.coder.code_bytes()]);
        }
        bytes
    }

    /// The number of bits for each dimension.
    pub(super) fn bits(&self) -> usize {
        self.coder.bits().into()
    }

    /// Prepares a query for scoring the codes in `bytes`.
    pub(super) fn ask<'a>(&self, bytes: &'a [u8], stride: usize, query: &[f32]) -> QueryScorer<'a> {
        let query = self.coder.query(query);
        let aim = query.aim(&self.centre);
        QueryScorer { bytes, stride, query, aim }
    }
}

/// A query and the codes of all nodes.
pub(super) struct QueryScorer<'a> {
    bytes: &'a [u8],
    stride: usize,
    query: Query,
    aim: Aim,
}

impl QueryScorer<'_> {
    #[inline(always)]
    fn code(&self, node: u32) -> &[u8] {
        let start = node as usize * self.stride;
        self.bytes.get(start..start + self.stride).unwrap_or_default()
    }

    #[inline(always)]
    fn estimate(&self, node: u32) -> Estimate {
        self.query.score(self.aim, self.code(node))
    }

    /// The number of standard deviations that an error is guaranteed not to exceed.
    pub(super) fn certain(&self) -> f32 {
        self.query.certain()
    }
}

impl Scorer for QueryScorer<'_> {
    #[inline(always)]
    fn score(&self, node: u32) -> f32 {
        self.estimate(node).score
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        prefetch(self.code(node));
    }
}

/// Bounds each score by a number of standard deviations around its estimate.
pub(super) struct RabitqPruner<'a, N> {
    pub(super) asked: QueryScorer<'a>,
    pub(super) deviations: f32,
    /// Maps a row to its node.
    pub(super) node: N,
}

impl<N: Fn(u32) -> Option<u32>> Sketch for RabitqPruner<'_, N> {
    #[inline(always)]
    fn code(&self, row: u32) -> Option<u32> {
        (self.node)(row)
    }

    #[inline(always)]
    fn prefetch(&self, node: u32) {
        Scorer::prefetch(&self.asked, node);
    }

    #[inline(always)]
    fn bounds(&self, node: u32, limit: f64) -> Option<(f64, f64)> {
        let Estimate { score, deviation, rounding } = self.asked.estimate(node);
        let margin = f64::from(deviation) * f64::from(self.deviations) + f64::from(rounding);
        let score = f64::from(score);
        if !(score.is_finite() && margin.is_finite()) {
            return Some((f64::NEG_INFINITY, f64::INFINITY));
        }
        (score - margin <= limit).then_some((score - margin, score + margin))
    }
}
