//! Divides a segment into the batches in which an index build reads it. Columns with long values get batches of fewer rows,
//! because the memory of a batch is not reserved.

use super::Segment;
use crate::TableLayout;
use quiver_base::ColumnId;
use std::ops::Range;

/// A batch has at most this many rows, and takes about this share of the memory limit.
const ROWS_MAX: usize = 16 * 1024;
const BATCH_SHARE: usize = 128;
/// Smaller reads would slow a build down, so this minimum applies regardless of the memory limit.
const BATCH_BYTES_MIN: usize = 256 << 10;

impl Segment {
    /// The number of rows in a batch of these columns. A computed column counts as the columns from which it is computed.
    pub(super) fn index_batch_rows(&self, layout: &TableLayout, columns: &[ColumnId]) -> u32 {
        // The average row size is the only estimate available for a segment that has no local copy.
        let row_bytes = (self.meta.data.bytes / u64::from(self.meta.rows.max(1))) as usize;
        let stored = |id: &ColumnId| self.value_bytes(*id).unwrap_or(row_bytes);
        let bytes = |id: &ColumnId| match layout.computed.iter().find(|it| it.def.id == *id) {
            Some(computed) => computed.of.columns().iter().map(stored).sum(),
            None => stored(id),
        };
        let batch_bytes = (self.parts.env.memory.limit_bytes() / BATCH_SHARE).max(BATCH_BYTES_MIN);
        (batch_bytes / columns.iter().map(bytes).sum::<usize>().max(1)).clamp(1, ROWS_MAX) as u32
    }

    /// Divides all rows into batches of `index_batch_rows` rows.
    pub(super) fn index_batches(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
    ) -> impl Iterator<Item = Range<u32>> + use<> {
        let (rows, step) = (self.meta.rows, self.index_batch_rows(layout, columns));
        (0..rows).step_by(step as usize).map(move |start| start..rows.min(start.saturating_add(step)))
    }
}
