//! The common interface for declaring, building, opening and searching any kind of vector index of one segment.

use crate::ivf::is_list_file;
use crate::maxsim::is_maxsim_file;
use crate::segment::exact_outcome;
use crate::sparse::is_sparse_file;
use crate::{
    BuildControl, BuildStats, Expected, HnswGraph, HnswParams, IvfIndex, IvfParams, Mapped, MaxSimIndex,
    Metric, Quantization, RowSet, SearchOutcome, SparseIndex, VectorColumn,
};
use quiver_base::Result;
use serde::{Deserialize, Serialize};
use std::io::Write;

/// A kind of index with its build parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum VectorIndexKind {
    /// An HNSW graph.
    Hnsw(HnswParams),
    /// IVFFlat lists.
    IvfFlat(IvfParams),
}

impl VectorIndexKind {
    /// Whether searches mostly compare codes instead of full vectors, provided that the vectors are suitable for codes.
    pub fn has_codes(self) -> bool {
        match self {
            VectorIndexKind::Hnsw(params) => params.quantization != Quantization::None,
            VectorIndexKind::IvfFlat(_) => true,
        }
    }
}

/// The settings that trade a search's speed for its recall.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Effort {
    /// The number of candidates that a graph traversal keeps.
    pub ef: usize,
    /// The number of IVFFlat lists to scan.
    pub probes: usize,
    /// The bound from other segments, if they have already yielded k rows.
    pub cutoff: Option<Cutoff>,
}

/// The bound from the results of other segments. Farther rows are not needed, so a graph traversal can end sooner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cutoff {
    /// An upper bound of the scores of those results.
    pub score: f32,
    /// The share of a traversal's candidates that are expanded even if they are farther, because nearer nodes may lie behind
    /// them.
    pub looked_from: f64,
    /// The number of rows that have passed the filter in those segments, or 0 if it is unknown.
    pub rows_passed: u64,
    /// Whether those segments belong to other shards or partitions. The traversal then keeps more of a margin, so that the recall
    /// stays near that of PostgreSQL, which searches each partition in full.
    pub is_of_other_shards: bool,
}

impl Effort {
    /// Considers every row, by its code where that bounds its distance.
    pub const EXHAUSTIVE: Effort = Effort { ef: u32::MAX as usize, probes: u32::MAX as usize, cutoff: None };

    /// Returns an effort with these numbers of candidates and lists, and no bound from other segments.
    pub fn new(ef: usize, probes: usize) -> Effort {
        Effort { ef, probes, cutoff: None }
    }
}

/// An opened index file.
#[derive(Clone, Debug)]
pub enum VectorIndex {
    /// An HNSW graph.
    Hnsw(HnswGraph),
    /// IVFFlat lists.
    IvfFlat(IvfIndex),
    /// Inverted lists of sparse vectors.
    Sparse(SparseIndex),
    /// Several vectors for each row, with an index over all of them.
    MaxSim(MaxSimIndex),
}

impl VectorIndex {
    /// Builds an index over the rows of a column (of `only`, if it is given) and writes its file.
    pub fn build(
        kind: VectorIndexKind,
        vectors: &VectorColumn,
        metric: Metric,
        only: Option<&RowSet>,
        control: &BuildControl,
        out: &mut dyn Write,
    ) -> Result<BuildStats> {
        match kind {
            VectorIndexKind::Hnsw(params) => HnswGraph::build(vectors, metric, params, only, control, out),
            VectorIndexKind::IvfFlat(params) => IvfIndex::build(vectors, metric, params, only, control, out),
        }
    }

    /// Opens a file of any kind. Reads the header only; see [`verify`](Self::verify).
    pub fn open(bytes: Mapped) -> Result<VectorIndex> {
        if is_list_file(&bytes) {
            return Ok(VectorIndex::IvfFlat(IvfIndex::open(bytes)?));
        }
        if is_sparse_file(&bytes) {
            return Ok(VectorIndex::Sparse(SparseIndex::open(bytes)?));
        }
        if is_maxsim_file(&bytes) {
            return Ok(VectorIndex::MaxSim(MaxSimIndex::open(&bytes)?));
        }
        Ok(VectorIndex::Hnsw(HnswGraph::open(bytes)?))
    }

    /// Reads the whole file and verifies its checksums.
    pub fn verify(&self) -> Result<()> {
        match self {
            VectorIndex::Hnsw(graph) => graph.verify(),
            VectorIndex::IvfFlat(lists) => lists.verify(),
            VectorIndex::Sparse(lists) => lists.verify(),
            VectorIndex::MaxSim(index) => index.verify(),
        }
    }

    /// The metric that the index was built for, or `None` for a sparse index, which serves all metrics.
    pub fn metric(&self) -> Option<Metric> {
        match self {
            VectorIndex::Hnsw(graph) => Some(graph.metric()),
            VectorIndex::IvfFlat(lists) => Some(lists.metric()),
            VectorIndex::Sparse(_) => None,
            VectorIndex::MaxSim(_) => Some(Metric::InnerProduct),
        }
    }

    /// The number of rows in the index's segment, including NULLs.
    pub fn rows(&self) -> u32 {
        match self {
            VectorIndex::Hnsw(graph) => graph.rows(),
            VectorIndex::IvfFlat(lists) => lists.rows(),
            VectorIndex::Sparse(lists) => lists.rows(),
            VectorIndex::MaxSim(index) => index.rows(),
        }
    }

    /// If a search would scan all allowed rows, returns the expected time of the scan in nanoseconds, and the cost estimates that
    /// chose it. Such a search can be split into pieces that each scan some of the rows.
    pub fn exact_cost(
        &self,
        vectors: &VectorColumn,
        k: usize,
        effort: Effort,
        allowed: Option<&RowSet>,
    ) -> Option<(f64, Expected)> {
        match self {
            VectorIndex::Hnsw(graph) => graph.exact_cost(vectors, k, effort, allowed),
            VectorIndex::IvfFlat(_) | VectorIndex::Sparse(_) | VectorIndex::MaxSim(_) => None,
        }
    }

    /// Finds the `k` nearest of the allowed rows; see [`search_segment`](crate::search_segment). Sparse and MaxSim indexes do not
    /// cover these dense vectors, so with those the search is an exact scan.
    pub(crate) fn search(
        &self,
        metric: Metric,
        vectors: &VectorColumn,
        query: &[f32],
        k: usize,
        effort: Effort,
        allowed: Option<&RowSet>,
    ) -> SearchOutcome {
        match self {
            VectorIndex::Hnsw(graph) => graph.search(vectors, query, k, effort, allowed),
            VectorIndex::IvfFlat(lists) => lists.search(vectors, query, k, effort.probes, allowed),
            VectorIndex::Sparse(_) | VectorIndex::MaxSim(_) => {
                exact_outcome(vectors, metric, query, k, allowed)
            }
        }
    }
}
