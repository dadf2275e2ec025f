//! The search indexes of one immutable segment: distance kernels, quantization, the vector column file, HNSW and IVFFlat indexes,
//! the choice of a search strategy, and the BM25 index of texts.
//!
//! Rows are identified by their positions in the segment. The crate does not deal with row ids, SQL or the object store.

pub mod bm25;
mod bound_pruning;
mod bus_errors;
mod column;
mod column_parts;
pub mod distance;
mod element;
mod hnsw;
mod ivf;
mod mapped;
mod maxsim;
mod metric;
pub mod rabitq;
mod read_ahead;
mod row_codes;
mod row_places;
mod rowset;
mod scorer;
mod segment;
mod sparse;
mod topk;
mod vector_index;

pub use column::VectorColumn;
pub use column_parts::{ColumnHead, ColumnParts};
pub use element::Element;
pub use hnsw::{
    BuildControl, BuildStats, Earlier, EarlierGraph, GatheredCodes, GatheredSource, HnswGraph, HnswParams,
    MemtableGraph, MemtableLinks, PausedTraversal, Quantization, SavedTraversals, SearchAids, Wanted,
    follow_vectors,
};
pub use ivf::{
    Breadth, ColdLayout, IvfIndex, IvfParams, ListHead, ListOwners, ListSource, WantedList, WantedVector,
};
pub use mapped::Mapped;
pub use maxsim::{ItemRanges, MaxSim, MaxSimIndex};
pub use metric::Metric;
pub use row_codes::{CodedQuery, RowCodes};
pub use row_places::{RowPlaces, RowRun};
pub use rowset::{RowSet, set_bits};
pub use scorer::RowScorer;
pub use segment::{
    Expected, SearchOutcome, Strategy, exact_search, range_segment, search_segment, sifted_search,
};
pub use sparse::{SparseBuilder, SparseIndex, SparseVector};
pub use topk::{Neighbor, TopK, compare_scores};
pub use vector_index::{Cutoff, Effort, VectorIndex, VectorIndexKind};
