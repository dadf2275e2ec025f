//! The largest segment that is written. Its indexes must be built within the memory limit, also those that are only created later.

use crate::{StorageEnv, TableLayout};
use arrow::datatypes::DataType;

/// The build of one index may take this share of the memory limit.
const BUILD_SHARE: usize = 3;
/// The bytes for each row that a merge or the build of a btree index needs.
const KEY_BUILD_BYTES: usize = 64;
/// The bytes for each row that the build of a graph needs besides two codes.
const GRAPH_BUILD_BYTES: usize = 400;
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
    let graphs = vector_dimensions(layout).map(|dim| 2 * dim.next_multiple_of(64) + GRAPH_BUILD_BYTES);
    graphs.max().unwrap_or(KEY_BUILD_BYTES)
}

/// The most rows of a new segment.
pub(crate) fn segment_rows_max(env: &StorageEnv, layout: &TableLayout) -> usize {
    (env.memory.limit_bytes() / BUILD_SHARE / build_row_bytes(layout))
        .max(ROWS_MIN)
        .min(env.options.segment_rows_max)
}

/// The most rows that a job puts in order at once.
pub(crate) fn sorted_rows_max(env: &StorageEnv) -> usize {
    (env.memory.limit_bytes() / BUILD_SHARE / KEY_BUILD_BYTES).max(ROWS_MIN)
}

/// The most rows that a job reads at once, if they have `stored_bytes` on average. A vector takes its full width even if it is NULL.
pub(crate) fn read_rows_max(env: &StorageEnv, layout: &TableLayout, stored_bytes: usize) -> usize {
    let row_bytes = stored_bytes.max(vector_dimensions(layout).sum::<usize>() * size_of::<f32>());
    let bytes = (env.memory.limit_bytes() / READ_SHARE).max(READ_BYTES_MIN);
    (bytes / row_bytes.max(1)).min(env.options.row_group_rows).max(1)
}
