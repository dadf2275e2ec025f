//! The HNSW index over one segment's vectors. It is built once, written as flat arrays, and searched in place in its file.

mod batch;
mod build;
mod calibrate;
mod code_errors;
mod codes;
mod depth;
mod encoded;
mod format;
mod gathered;
mod grow;
mod high_nibbles;
mod kept;
mod memtable_graph;
mod nodes;
mod pages;
mod paused;
mod plan;
mod quantization;
mod rabitq_codes;
mod reconnect;
mod refine;
mod repair;
mod rerank;
mod rows;
mod saved;
mod scalar_pruner;
mod scan;
mod scorers;
mod scratch;
mod search;
mod sketch;
mod stopping_rule;
mod two_hop;
mod walk;
mod within_cutoff;
mod workers;

use codes::Quantizer;
use format::{CodeKind, GraphFile, Section};
use rabitq_codes::NodeCoder;

use search::SearchRequest;
use sketch::Certainty;

pub use gathered::{GatheredCodes, GatheredSource};
pub use kept::{Earlier, EarlierGraph, MemtableLinks, follow_vectors};
pub use memtable_graph::{MemtableGraph, Wanted};
pub use paused::PausedTraversal;
pub use quantization::Quantization;
pub use saved::SavedTraversals;

use crate::bound_pruning::Sketch;
use crate::{Effort, Expected, Mapped, Metric, RowSet, SearchOutcome, VectorColumn};
use quiver_base::{Error, MemoryBudget, Result};
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

/// The options that `WITH (m = …, ef_construction = …)` sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HnswParams {
    /// The maximum number of links of a node on each upper level. The lowest level has twice as many.
    pub m: u16,
    /// Candidates kept while looking for a new node's neighbours.
    pub ef_construction: u16,
    /// The codes that traversals compare instead of full vectors. Parameters stored by older versions lack this field.
    #[serde(default)]
    pub quantization: Quantization,
}

impl Default for HnswParams {
    fn default() -> Self {
        HnswParams { m: 16, ef_construction: 64, quantization: Quantization::Auto }
    }
}

/// The cancellation flag, progress counter and resource limits of a build.
#[derive(Clone, Debug)]
pub struct BuildControl {
    /// Set to stop the build with 57014.
    pub cancel: Arc<AtomicBool>,
    /// Counts the rows linked so far.
    pub done_rows: Arc<AtomicU64>,
    /// Threads to build with; at least one is used.
    pub threads: usize,
    /// The budget from which the build reserves memory before allocating it.
    pub memory: Arc<MemoryBudget>,
}

impl BuildControl {
    /// Returns a control with one thread, no memory limit and no observer.
    pub fn unlimited() -> BuildControl {
        BuildControl {
            cancel: Arc::default(),
            done_rows: Arc::default(),
            threads: 1,
            memory: MemoryBudget::unlimited(),
        }
    }
}

/// The statistics of a finished build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuildStats {
    /// Rows of the segment, NULLs included.
    pub rows: u32,
    /// Distinct vectors linked.
    pub nodes: u32,
    /// Bytes written.
    pub file_bytes: u64,
}

/// State from earlier searches that saves a search some of its work.
#[derive(Clone, Copy, Default)]
pub struct SearchAids<'a> {
    /// A scan reads these codes if they include all allowed rows. It finds the same rows without them.
    pub gathered: Option<GatheredSource<'a>>,
    /// A traversal continues the one that is saved here, and takes its place.
    pub saved: Option<&'a SavedTraversals>,
}

/// An opened graph file.
#[derive(Debug, Clone)]
pub struct HnswGraph {
    file: GraphFile,
    coder: NodesCoder,
    /// The node of each row, or `NO_LINK`. It is built on first use, unless nodes and rows have the same numbers.
    node_of_row: Arc<OnceLock<Vec<u32>>>,
    /// The rows whose code is clipped or missing. They are found when a search first needs them.
    outliers: Arc<OnceLock<RowSet>>,
    /// How many of the nearest nodes a traversal finds reliably. It is measured when a search first goes deep.
    reliable_depth: Arc<OnceLock<usize>>,
    /// The nodes with the longest vectors, if the lengths matter. The first traversal finds them.
    longest: Arc<OnceLock<depth::Longest>>,
}

/// The quantizer that prepares queries for comparison with the graph's codes.
#[derive(Debug, Clone)]
enum NodesCoder {
    Full,
    /// The quantizer of whole codes, and that of their high nibbles if these are stored apart.
    Scalar(Box<Quantizer>, Option<Box<Quantizer>>),
    Rabitq(Box<NodeCoder>),
}

impl HnswGraph {
    /// Builds the graph of a column's rows (of `only`, if it is given) and writes its file.
    pub fn build(
        vectors: &VectorColumn,
        metric: Metric,
        params: HnswParams,
        only: Option<&RowSet>,
        control: &BuildControl,
        out: &mut dyn Write,
    ) -> Result<BuildStats> {
        build::build(&build::Input { vectors, metric, params, only, earlier: &[] }, control, out)
    }

    /// Builds a graph by reusing earlier ones, and writes its file. The first graph supplies the metric and the parameters, and
    /// its vectors keep their links, so it should be the largest. Vectors of the other graphs are inserted starting from their
    /// former neighbours, and all remaining vectors as in a new graph. If too few vectors are in the first graph, a batch build
    /// of all of them is faster and is used instead.
    pub fn extend(
        earlier: &[Earlier<'_>],
        vectors: &VectorColumn,
        only: Option<&RowSet>,
        control: &BuildControl,
        out: &mut dyn Write,
    ) -> Result<BuildStats> {
        let first = earlier.first().ok_or_else(|| Error::internal("no graph to extend"))?;
        let (metric, params) = (first.graph.metric(), first.graph.params());
        build::build(&build::Input { vectors, metric, params, only, earlier }, control, out)
    }

    /// Opens a graph file. Reads the header only; see [`verify`](Self::verify).
    pub fn open(bytes: Mapped) -> Result<HnswGraph> {
        let file = GraphFile::open(bytes)?;
        let (header, numbers) = (&file.header, file.floats(Section::Quantizer));
        let coder = match header.codes {
            CodeKind::Full => NodesCoder::Full,
            CodeKind::Scalar8 => {
                let whole = Quantizer::from_numbers(header.metric, numbers);
                let upper = header.is_halved().then(|| Box::new(whole.upper()));
                NodesCoder::Scalar(Box::new(whole), upper)
            }
            CodeKind::Rabitq(bits) => {
                let coder = NodeCoder::new(header.metric, bits, header.seed, numbers.to_vec())?;
                NodesCoder::Rabitq(Box::new(coder))
            }
        };
        Ok(HnswGraph {
            file,
            coder,
            node_of_row: Arc::default(),
            outliers: Arc::default(),
            reliable_depth: Arc::default(),
            longest: Arc::default(),
        })
    }

    /// Reads the whole file, and verifies its checksums and links. Call this once, when the file is new on this machine. A search
    /// of a corrupt file may find wrong rows, but never reads out of bounds.
    pub fn verify(&self) -> Result<()> {
        self.file.verify()
    }

    /// The metric that the graph was built for.
    pub fn metric(&self) -> Metric {
        self.file.header.metric
    }

    /// The parameters that the graph was built with.
    pub fn params(&self) -> HnswParams {
        self.file.header.params
    }

    /// The number of dimensions of the vectors.
    pub fn dim(&self) -> u16 {
        self.file.header.dim
    }

    /// The number of rows in the graph's segment, including NULLs.
    pub fn rows(&self) -> u32 {
        self.file.header.rows
    }

    /// Distinct vectors linked.
    pub fn nodes(&self) -> u32 {
        self.file.header.nodes
    }

    /// Bytes of the file.
    pub fn file_bytes(&self) -> usize {
        self.file.header.file_bytes()
    }

    /// Returns guaranteed bounds for the scores of a query, or `None` if the codes cannot give useful ones.
    pub(crate) fn sketch(&self, vectors: &VectorColumn, query: &[f32]) -> Option<impl Sketch> {
        sketch::sketch(self, vectors, query, Certainty::Certain)
    }

    /// See [`VectorIndex::exact_cost`](crate::VectorIndex::exact_cost).
    pub(crate) fn exact_cost(
        &self,
        vectors: &VectorColumn,
        k: usize,
        effort: Effort,
        allowed: Option<&RowSet>,
    ) -> Option<(f64, Expected)> {
        let plan =
            SearchRequest { vectors, query: &[], k, effort, allowed, aids: SearchAids::default() }.plan(self);
        (plan.exact && plan.within_cutoff.is_none()).then_some((plan.rows_ns, plan.expected))
    }

    /// Finds the `k` nearest of the allowed rows; see [`search_segment`](crate::search_segment).
    pub fn search(
        &self,
        vectors: &VectorColumn,
        query: &[f32],
        k: usize,
        effort: Effort,
        allowed: Option<&RowSet>,
    ) -> SearchOutcome {
        self.search_with(vectors, query, k, effort, allowed, SearchAids::default())
    }

    /// As [`search`](Self::search), with the help of earlier searches.
    pub fn search_with(
        &self,
        vectors: &VectorColumn,
        query: &[f32],
        k: usize,
        effort: Effort,
        allowed: Option<&RowSet>,
        aids: SearchAids<'_>,
    ) -> SearchOutcome {
        search::search(self, &SearchRequest { vectors, query, k, effort, allowed, aids })
    }
}

#[cfg(test)]
mod tests;
