//! Estimates the sizes of a table's values, so that batches and plans can be fitted to the memory limit without `ANALYZE`.

use super::Snapshot;
use super::part::Part;
use quiver_base::ColumnId;

impl Snapshot {
    /// The average bytes of a column's values in the largest segment or in the largest chunk, whichever is more. It does not wait
    /// for a remote store, and is 0 if nothing is known.
    pub fn value_bytes(&self, column: ColumnId) -> usize {
        let segments = self.parts().iter().filter_map(|part| match part {
            Part::Segment(sealed) => Some((sealed.meta().data.bytes, part)),
            Part::Memory(_) => None,
        });
        let chunks = self.parts().iter().filter_map(|part| match part {
            Part::Memory(rows) => Some((rows.chunk.bytes() as u64, part)),
            Part::Segment(_) => None,
        });
        let largest = [segments.max_by_key(|it| it.0), chunks.max_by_key(|it| it.0)];
        largest.into_iter().flatten().map(|(_, part)| part.value_bytes(column)).max().unwrap_or(0)
    }
}

impl Part {
    /// The average bytes of a column's values, or 0 if they are not known.
    pub(crate) fn value_bytes(&self, column: ColumnId) -> usize {
        match self {
            Part::Memory(rows) => rows.chunk.value_bytes(column),
            Part::Segment(sealed) => sealed.segment.value_bytes(column),
        }
        .unwrap_or(0)
    }
}
