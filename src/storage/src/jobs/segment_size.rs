//! The largest segment that is written. Its indexes must be built within the memory limit, also those that are only created later.

use super::run::wanted_graphs;
use crate::version::sealed::Sealed;
use crate::{Indexed, StorageEnv, TableLayout, VectorForm};
use arrow::datatypes::DataType;
use quiver_index::{Element, HnswParams, VectorIndexKind};

/// The build of one vector index may take this percentage of the memory limit.
const BUILD_PERCENT: usize = 40;
/// A merge or the build of a btree index may take this share.
const KEY_BUILD_SHARE: usize = 3;
/// The bytes for each row that a merge or the build of a btree index needs.
const KEY_BUILD_BYTES: usize = 64;
/// The bytes for each row that the build of a graph needs besides its code, and those for each unit of the parameter `m`.
const GRAPH_BUILD_BYTES: usize = 96;
const LINK_BUILD_BYTES: usize = 14;
/// The builds of some indexes grow with the values. A row is assumed to have 170 elements in a sparse vector, and this many vectors
/// for MaxSim. Rows of twice that size still fit in the limit.
const SPARSE_BUILD_BYTES: usize = 4096;
const MAXSIM_VECTORS: usize = 64;
/// Smaller segments would cost searches more than they save.
const ROWS_MIN: usize = 16_384;
/// The rows that a job reads at once take up to this share of the memory limit.
const READ_SHARE: usize = 64;
/// Smaller reads would slow a job down, whatever the limit is.
const READ_BYTES_MIN: usize = 256 << 10;

/// Merges stop at this size, so that a rewrite or a download of one segment stays a short job.
pub(crate) const SEGMENT_BYTES_MAX: u64 = 8 << 30;

fn vector_dimensions(layout: &TableLayout) -> impl Iterator<Item = usize> + '_ {
    layout.columns.iter().filter_map(|column| match column.field.data_type() {
        DataType::FixedSizeList(_, dim) => Some(*dim as usize),
        _ => None,
    })
}

/// The bytes for each row that the largest build of an index over such rows needs.
pub(crate) fn build_row_bytes(layout: &TableLayout) -> usize {
    let declared = layout.vector_indexes.iter().filter_map(|index| match index.kind {
        VectorIndexKind::Hnsw(params) => Some(params.m),
        VectorIndexKind::IvfFlat(_) => None,
    });
    let links = usize::from(declared.fold(HnswParams::default().m, u16::max)) * LINK_BUILD_BYTES;
    let graph = |dim: usize| dim.next_multiple_of(64) + links + GRAPH_BUILD_BYTES;
    let computed = layout.vector_indexes.iter().filter_map(|index| {
        let Indexed::Computed(vectors) = &index.of else { return None };
        Some(match vectors.form() {
            VectorForm::Dense if vectors.element() == Element::Bit => graph(0),
            VectorForm::Dense => graph(vectors.dim() as usize),
            VectorForm::Several => graph(vectors.dim() as usize) * MAXSIM_VECTORS,
            VectorForm::Sparse => SPARSE_BUILD_BYTES,
        })
    });
    vector_dimensions(layout).map(graph).chain(computed).max().unwrap_or(KEY_BUILD_BYTES)
}

/// The most rows of a new segment.
pub(crate) fn segment_rows_max(env: &StorageEnv, layout: &TableLayout) -> usize {
    (env.memory.limit_bytes() / 100 * BUILD_PERCENT / build_row_bytes(layout))
        .min(sorted_rows_max(env))
        .max(ROWS_MIN)
        .min(env.options.segment_rows_max)
}

/// Whether a segment needs a vector index, and is over a quarter too large for the build. It may be older than the index, or an
/// earlier release or a node with more memory may have made it.
pub(crate) fn needs_split(env: &StorageEnv, layout: &TableLayout, sealed: &Sealed) -> bool {
    sealed.meta().rows as usize > segment_rows_max(env, layout) / 4 * 5
        && !wanted_graphs(env, layout, sealed).is_empty()
}

/// The most rows that a job puts in order at once.
pub(crate) fn sorted_rows_max(env: &StorageEnv) -> usize {
    (env.memory.limit_bytes() / KEY_BUILD_SHARE / KEY_BUILD_BYTES).max(ROWS_MIN)
}

/// The most rows that a job reads at once, if they have `stored_bytes` on average. A vector takes its full width even if it is NULL.
pub(crate) fn read_rows_max(env: &StorageEnv, layout: &TableLayout, stored_bytes: usize) -> usize {
    let row_bytes = stored_bytes.max(vector_dimensions(layout).sum::<usize>() * size_of::<f32>());
    let bytes = (env.memory.limit_bytes() / READ_SHARE).max(READ_BYTES_MIN);
    (bytes / row_bytes.max(1)).min(env.options.row_group_rows).max(1)
}
