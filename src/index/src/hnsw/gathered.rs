//! A contiguous copy of the high nibbles of the rows that pass a selective filter.
//!
//! In a large graph, each such row lies in a page of its own, and a scan spends most of its time on misses of the caches and the
//! TLB. A scan of the copy reads memory in order, and finds the same candidates.

use super::rows::RowNodes;
use super::scan::nearest_nodes;
use super::scorers::{ProductScorer, Scorer};
use super::search::outliers;
use super::sketch::upper_halves;
use super::walk::Candidate;
use super::{HnswGraph, NodesCoder};
use crate::{RowSet, distance};
use std::sync::{Arc, OnceLock, Weak};

/// Supplies the codes of a filter's rows, if they are cached. It is called for each scan, also after a traversal that has given
/// up.
pub type GatheredSource<'a> = &'a (dyn Fn() -> Option<Arc<GatheredCodes>> + Sync);

/// The codes of some rows of one opened graph.
#[derive(Debug)]
pub struct GatheredCodes {
    /// Identifies the graph without keeping its file mapped.
    graph: Weak<OnceLock<RowSet>>,
    /// Each row that has a usable code, with the position of its node in `nodes`.
    rows: Vec<(u32, u32)>,
    outliers: Vec<u32>,
    /// The distinct nodes in ascending order, so that their positions break ties as their numbers do.
    nodes: Vec<u32>,
    codes: Vec<u8>,
    terms: Vec<f32>,
}

impl GatheredCodes {
    /// The memory for a number of rows, in bytes.
    pub fn bytes(graph: &HnswGraph, rows: u32) -> usize {
        rows as usize * (graph.file.header.code_stride() / 2 + 4 * size_of::<u32>())
    }

    /// Copies the codes of some rows. Returns `None` if the graph has no high nibbles.
    pub fn new(graph: &HnswGraph, wanted: &RowSet) -> Option<GatheredCodes> {
        let NodesCoder::Scalar(whole, Some(_)) = &graph.coder else { return None };
        let (clipped, row_nodes, source) =
            (outliers(graph, whole), RowNodes::of(graph), upper_halves(&graph.file));
        let (mut rows, mut outliers) = (Vec::with_capacity(wanted.len() as usize), Vec::new());
        for row in wanted.iter() {
            match row_nodes.of_row(row).filter(|_| !clipped.contains(row)) {
                Some(node) => rows.push((row, node)),
                None => outliers.push(row),
            }
        }
        rows.sort_unstable_by_key(|(_, node)| *node);
        let mut nodes = Vec::with_capacity(rows.len());
        for (_, node) in &mut rows {
            if nodes.last() != Some(&*node) {
                nodes.push(*node);
            }
            *node = nodes.len() as u32 - 1;
        }
        let mut codes = Vec::with_capacity(nodes.len() * source.stride / 2);
        nodes.iter().for_each(|node| codes.extend_from_slice(source.get(*node)));
        let terms = nodes.iter().map(|node| source.term(*node)).collect();
        Some(GatheredCodes { graph: Arc::downgrade(&graph.outliers), rows, outliers, nodes, codes, terms })
    }

    /// Whether the codes were copied from this graph.
    pub fn is_of(&self, graph: &HnswGraph) -> bool {
        std::ptr::eq(self.graph.as_ptr(), Arc::as_ptr(&graph.outliers))
    }

    /// Whether the graph is still open. A file that is opened again counts as another graph, because it may have been repaired.
    pub fn is_current(&self) -> bool {
        self.graph.strong_count() > 0
    }

    /// Returns the `count` nearest nodes of the allowed rows, and the allowed outliers. Returns `None` if an allowed row is
    /// missing.
    pub(super) fn scan(
        &self,
        scorer: &ProductScorer<'_>,
        allowed: &RowSet,
        count: usize,
    ) -> Option<(Vec<Candidate>, Vec<u32>)> {
        let outliers: Vec<u32> = self.outliers.iter().copied().filter(|row| allowed.contains(*row)).collect();
        let mut seen = outliers.len();
        let rows = self.rows.iter().filter(|(row, _)| allowed.contains(*row)).inspect(|_| seen += 1);
        let found =
            nearest_nodes(&ByPosition { gathered: self, scorer }, rows.map(|(_, position)| *position), count);
        let by_node = |found: Candidate| Candidate::new(found.score(), self.nodes[found.point() as usize]);
        (seen == allowed.len() as usize).then(|| (found.into_iter().map(by_node).collect(), outliers))
    }
}

struct ByPosition<'a> {
    gathered: &'a GatheredCodes,
    scorer: &'a ProductScorer<'a>,
}

impl ByPosition<'_> {
    #[inline(always)]
    fn code(&self, position: u32) -> &[u8] {
        let bytes = self.scorer.codes.stride / 2;
        &self.gathered.codes[position as usize * bytes..][..bytes]
    }
}

impl Scorer for ByPosition<'_> {
    fn score(&self, position: u32) -> f32 {
        self.scores([position; 4])[0]
    }

    #[inline(always)]
    fn scores(&self, positions: [u32; 4]) -> [f32; 4] {
        let ([a, b, c, d], form) = (positions, self.scorer.form);
        let products =
            distance::dot4_u4_i8([self.code(a), self.code(b), self.code(c), self.code(d)], self.scorer.query);
        let score = |at: usize| {
            form.offset + self.gathered.terms[positions[at] as usize] - form.factor * products[at] as f32
        };
        [score(0), score(1), score(2), score(3)]
    }

    #[inline(always)]
    fn prefetch(&self, position: u32) {
        distance::prefetch(self.code(position));
    }
}
