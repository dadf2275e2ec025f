//! Computes the maximum size of a new segment. Its indexes must be buildable within the memory limit, including indexes that are
//! created later.

use super::run::wanted_graphs;
use crate::snapshot::part::Part;
use crate::version::sealed::Sealed;
use crate::{Indexed, StorageEnv, TableLayout, VectorForm, VectorIndexDef};
use arrow::datatypes::DataType;
use quiver_base::ColumnId;
use quiver_index::{Element, HnswParams, VectorIndexKind};
use serde::{Deserialize, Serialize};

/// The build of one vector index may take this percentage of the memory limit.
const BUILD_PERCENT: usize = 40;
/// A merge or the build of a btree index may take this share of the memory limit.
const KEY_BUILD_SHARE: usize = 3;
/// The bytes for each row that a merge or the build of a btree index needs.
const KEY_BUILD_BYTES: usize = 64;
/// The bytes for each row that the build of a graph needs besides its code, and those for each unit of the parameter `m`.
const GRAPH_BUILD_BYTES: usize = 96;
const LINK_BUILD_BYTES: usize = 14;
/// The builds of sparse and MaxSim indexes grow with the values, whose size is unknown while a segment is only in a remote store.
/// A row therefore counts as at least 170 elements of a sparse vector, and as this many vectors for MaxSim.
const SPARSE_BUILD_BYTES: usize = 4096;
const MAXSIM_VECTORS: usize = 64;
/// The build of a sparse index takes this many times the bytes of the vectors.
const SPARSE_BUILD_FACTOR: usize = 3;
/// The values of a segment that is only in a remote store count as this many times its compressed rows.
const COMPRESSION: usize = 4;
/// The bytes for each vector in the file of a graph, besides its code.
const STORED_LINK_BYTES: usize = 150;
/// Smaller segments would cost searches more than they save.
const ROWS_MIN: usize = 16_384;
/// The rows that a job reads in one batch take up to this share of the memory limit.
const READ_SHARE: usize = 64;
/// Smaller reads would slow a job down, so this minimum applies regardless of the memory limit.
const READ_BYTES_MIN: usize = 256 << 10;

/// Merges stop at this size, so that a rewrite or a download of one segment stays a short job.
pub(crate) const SEGMENT_BYTES_MAX: u64 = 8 << 30;

fn vector_dimensions(layout: &TableLayout) -> impl Iterator<Item = usize> + '_ {
    layout.columns.iter().filter_map(|column| match column.field.data_type() {
        DataType::FixedSizeList(_, dim) => Some(*dim as usize),
        _ => None,
    })
}

/// The bytes for each vector that the build of one of the table's graphs needs.
fn node_build_bytes(layout: &TableLayout, dim: usize) -> usize {
    let declared = layout.vector_indexes.iter().filter_map(|index| match index.kind {
        VectorIndexKind::Hnsw(params) => Some(params.m),
        VectorIndexKind::IvfFlat(_) => None,
    });
    let links = usize::from(declared.fold(HnswParams::default().m, u16::max)) * LINK_BUILD_BYTES;
    dim.next_multiple_of(64) + links + GRAPH_BUILD_BYTES
}

/// The memory per row that the largest index build for this layout needs.
pub(crate) fn build_row_bytes(layout: &TableLayout) -> usize {
    let graph = |dim| node_build_bytes(layout, dim);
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

/// The memory for the build of a sparse or MaxSim index, from the bytes of the columns that it reads. It is 0 for other indexes.
fn list_build_bytes(
    layout: &TableLayout,
    index: &VectorIndexDef,
    bytes_of: impl FnOnce(&[ColumnId]) -> usize,
) -> usize {
    let Indexed::Computed(lists) = &index.of else { return 0 };
    match lists.form() {
        VectorForm::Dense => 0,
        VectorForm::Sparse => bytes_of(lists.columns()) * SPARSE_BUILD_FACTOR,
        VectorForm::Several => {
            let vectors = bytes_of(lists.columns()) / lists.element().row_bytes(lists.dim() as u16).max(1);
            vectors * node_build_bytes(layout, lists.dim() as usize)
        }
    }
}

/// The approximate size of some columns of a segment. Returns `None` if the segment has no local copy.
fn column_bytes(sealed: &Sealed, columns: &[ColumnId]) -> Option<usize> {
    let stored = columns.iter().filter(|id| sealed.meta().columns.contains(id));
    stored.map(|id| Some(sealed.segment.value_bytes(*id)? * sealed.meta().rows as usize)).sum()
}

/// The approximate size of the values in the file of a sparse or MaxSim index.
fn indexed_bytes(index: &VectorIndexDef, file_bytes: usize) -> usize {
    match &index.of {
        Indexed::Computed(lists) if lists.form() == VectorForm::Several => {
            let vector = lists.element().row_bytes(lists.dim() as u16);
            let graph = match index.kind {
                VectorIndexKind::Hnsw(_) => lists.dim() as usize + STORED_LINK_BYTES,
                VectorIndexKind::IvfFlat(_) => 0,
            };
            file_bytes / (vector + graph).max(1) * vector
        }
        _ => file_bytes,
    }
}

/// The memory that `rows` rows of a segment add to the largest build of a sparse or MaxSim index.
pub(crate) fn lists_build_bytes(layout: &TableLayout, sealed: &Sealed, rows: u64) -> usize {
    let meta = sealed.meta();
    let of_index = |index: &VectorIndexDef| {
        list_build_bytes(layout, index, |columns| match meta.graph(index.id) {
            Some(file) => indexed_bytes(index, file.bytes as usize),
            None => column_bytes(sealed, columns).unwrap_or(meta.data.bytes as usize * COMPRESSION),
        })
    };
    layout.vector_indexes.iter().map(of_index).max().unwrap_or(0) / meta.rows.max(1) as usize * rows as usize
}

/// The memory limit by which segments are sized. A job uses the leader's wherever it runs, because the leader would otherwise
/// split or merge its output again and again.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Sizing {
    limit_bytes: usize,
}

impl Sizing {
    pub(crate) fn of(env: &StorageEnv) -> Sizing {
        Sizing { limit_bytes: env.memory.limit_bytes() }
    }

    /// The memory for the build of one vector index.
    pub(crate) fn build_bytes_max(self) -> usize {
        (self.limit_bytes / 100 * BUILD_PERCENT).max(1)
    }

    /// The maximum number of rows in a new segment.
    pub(crate) fn segment_rows_max(self, env: &StorageEnv, layout: &TableLayout) -> usize {
        (self.build_bytes_max() / build_row_bytes(layout))
            .min(self.sorted_rows_max())
            .max(ROWS_MIN)
            .min(env.options.segment_rows_max)
    }

    /// The maximum number of rows that a job sorts in one pass.
    pub(crate) fn sorted_rows_max(self) -> usize {
        (self.limit_bytes / KEY_BUILD_SHARE / KEY_BUILD_BYTES).max(ROWS_MIN)
    }

    /// The maximum number of rows of `parts` for which the sparse and MaxSim indexes can be built, estimated from their average
    /// size.
    pub(crate) fn list_rows_max(self, layout: &TableLayout, parts: &[Part]) -> usize {
        let bytes_of = |columns: &[ColumnId]| {
            let row_bytes = |part: &Part| columns.iter().map(|id| part.value_bytes(*id)).sum::<usize>();
            parts.iter().map(|part| row_bytes(part) * part.rows() as usize).sum()
        };
        let bytes = layout.vector_indexes.iter().map(|index| list_build_bytes(layout, index, bytes_of)).max();
        let rows: usize = parts.iter().map(|part| part.rows() as usize).sum();
        rows.div_ceil(bytes.unwrap_or(0).div_ceil(self.build_bytes_max()).max(1))
    }

    /// Whether a segment needs a vector index but is more than 25 % too large for the build. The segment may be older than the
    /// index, or may have been written by an earlier release or by a node with more memory.
    pub(crate) fn needs_split(self, env: &StorageEnv, layout: &TableLayout, sealed: &Sealed) -> bool {
        let rows = sealed.meta().rows as usize;
        wanted_graphs(env, layout, sealed).into_iter().any(|index| {
            let list_bytes =
                list_build_bytes(layout, index, |columns| column_bytes(sealed, columns).unwrap_or(0));
            rows > self.segment_rows_max(env, layout) / 4 * 5
                || rows > 1 && list_bytes > self.build_bytes_max() / 4 * 5
        })
    }
}

/// The maximum number of rows that a job reads in one batch, if their average size is `stored_bytes`. A vector takes its full
/// width even if it is NULL.
pub(crate) fn read_rows_max(env: &StorageEnv, layout: &TableLayout, stored_bytes: usize) -> usize {
    let row_bytes = stored_bytes.max(vector_dimensions(layout).sum::<usize>() * size_of::<f32>());
    let bytes = (env.memory.limit_bytes() / READ_SHARE).max(READ_BYTES_MIN);
    (bytes / row_bytes.max(1)).min(env.options.row_group_rows).max(1)
}
