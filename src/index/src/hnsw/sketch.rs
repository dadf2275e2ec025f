//! Provides bounds for the scores of one query from a graph's codes, whichever kind they are.

use super::codes::{Codes, Layout};
use super::format::{GraphFile, Section};
use super::rabitq_codes::{QueryScorer, RabitqPruner};
use super::rows::RowNodes;
use super::scalar_pruner::ScalarPruner;
use super::{HnswGraph, NodesCoder};
use crate::Metric;
use crate::VectorColumn;
use crate::bound_pruning::{BLOCK, Sketch};
use crate::distance;

/// The number of standard deviations that only about one error in a million exceeds.
const LIKELY_DEVIATIONS: f32 = 5.0;
/// With fewer bits, the guaranteed bounds of RaBitQ are too wide to be useful.
const CERTAIN_BITS_MIN: usize = 2;

/// How reliable the bounds have to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certainty {
    /// The bounds are guaranteed, as exact results require.
    Certain,
    /// The bounds may rarely fail, which is enough for approximate results.
    Likely,
}

/// The bounds from either kind of codes. Those from one-byte codes are always guaranteed.
pub(super) enum GraphSketch<'a, N> {
    Scalar(ScalarPruner<'a, N>),
    Rabitq(RabitqPruner<'a, N>),
}

/// Prepares the bounds for a query. Returns `None` if the query is unsuitable or the codes cannot give such bounds.
pub(super) fn sketch<'a>(
    graph: &'a HnswGraph,
    vectors: &VectorColumn,
    query: &[f32],
    certainty: Certainty,
) -> Option<GraphSketch<'a, impl Fn(u32) -> Option<u32> + use<'a>>> {
    if !answers(graph, vectors, query) {
        return None;
    }
    let (file, header) = (&graph.file, &graph.file.header);
    let nodes = || {
        let nodes = RowNodes::of(graph);
        move |row| nodes.of_row(row)
    };
    match &graph.coder {
        NodesCoder::Full => None,
        NodesCoder::Scalar(quantizer, _) => {
            let errors = file.code_errors();
            let mut prepared = Vec::new();
            quantizer.prepare(query, &mut prepared);
            (!errors.is_empty()).then(|| {
                let (codes, node) = (scalar_codes(file), nodes());
                let mut rounded = vec![0; codes.stride];
                let unit = quantizer.round(&prepared, &mut rounded);
                let rounded = (rounded.into(), unit);
                let pruner =
                    ScalarPruner::new(header.metric, quantizer, codes, errors, &prepared, rounded, node);
                GraphSketch::Scalar(pruner)
            })
        }
        NodesCoder::Rabitq(coder) => {
            let asked = coder.ask(file.section(Section::Codes), header.code_stride(), query);
            let deviations = match certainty {
                Certainty::Certain if coder.bits() < CERTAIN_BITS_MIN => return None,
                Certainty::Certain => asked.certain(),
                Certainty::Likely => likely(&asked),
            };
            Some(GraphSketch::Rabitq(RabitqPruner { asked, deviations, node: nodes() }))
        }
    }
}

/// Returns the number of standard deviations that the bounds of an approximate search cover.
pub(super) fn likely(asked: &QueryScorer<'_>) -> f32 {
    asked.certain().min(LIKELY_DEVIATIONS)
}

/// Whether the graph matches these vectors and can be searched for the query. With an unsuitable query, all scores are NaN or
/// infinite, and the order of the rows decides the result.
pub(super) fn answers(graph: &HnswGraph, vectors: &VectorColumn, query: &[f32]) -> bool {
    let header = &graph.file.header;
    let norm = distance::dot(query, query);
    vectors.rows() == header.rows
        && vectors.dim() == header.dim
        && query.len() == usize::from(header.dim)
        && norm.is_finite()
        && (header.metric != Metric::Cosine || norm > 0.0)
}

/// Returns the one-byte codes of a file.
pub(super) fn scalar_codes(file: &GraphFile) -> Codes<'_> {
    let (stride, terms) = (file.header.code_stride(), file.floats(Section::CodeTerms));
    let bytes = file.section(Section::Codes);
    if file.header.is_halved() {
        Codes { bytes, stride, layout: Layout::NibblesApart, terms: &terms[terms.len() / 2..] }
    } else {
        Codes { bytes, stride, layout: Layout::Bytes, terms }
    }
}

/// Returns the high nibbles of the codes, for a file that stores them apart.
pub(super) fn upper_halves(file: &GraphFile) -> Codes<'_> {
    let terms = file.floats(Section::CodeTerms);
    Codes { layout: Layout::UpperHalves, terms: &terms[..terms.len() / 2], ..scalar_codes(file) }
}

impl<N: Fn(u32) -> Option<u32>> Sketch for GraphSketch<'_, N> {
    #[inline(always)]
    fn code(&self, row: u32) -> Option<u32> {
        match self {
            GraphSketch::Scalar(pruner) => pruner.code(row),
            GraphSketch::Rabitq(pruner) => pruner.code(row),
        }
    }

    #[inline(always)]
    fn prefetch(&self, code: u32) {
        match self {
            GraphSketch::Scalar(pruner) => pruner.prefetch(code),
            GraphSketch::Rabitq(pruner) => pruner.prefetch(code),
        }
    }

    #[inline(always)]
    fn bounds(&self, code: u32, limit: f64) -> Option<(f64, f64)> {
        match self {
            GraphSketch::Scalar(pruner) => pruner.bounds(code, limit),
            GraphSketch::Rabitq(pruner) => pruner.bounds(code, limit),
        }
    }

    #[inline(always)]
    fn lowers(&self, codes: &[u32], lowers: &mut [f64; BLOCK]) {
        match self {
            GraphSketch::Scalar(pruner) => pruner.lowers(codes, lowers),
            GraphSketch::Rabitq(pruner) => pruner.lowers(codes, lowers),
        }
    }
}
