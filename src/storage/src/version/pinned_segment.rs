//! A segment together with the pin on its objects, from which inherited values are read. A chunk may need it while its snapshot
//! does not contain the segment.

use super::pins::Pin;
use crate::chunk::inherited::{StoredValues, Verification};
use crate::columns::take::spliced;
use crate::objects::{CopyState, ObjectRef};
use crate::{ColumnDef, Segment, TableLayout};
use arrow::array::ArrayRef;
use quiver_base::{ColumnId, Result, RowId};
use std::sync::Arc;

/// Rows are read in pieces of this many, because each may need a decoded block of its own in memory.
const PIECE_ROWS: usize = 256;

#[derive(Debug)]
pub(crate) struct PinnedSegment {
    pub(super) segment: Arc<Segment>,
    pub(super) pin: Arc<Pin>,
}

impl PinnedSegment {
    fn objects_of(&self, column: ColumnId) -> impl Iterator<Item = &ObjectRef> {
        let meta = self.segment.meta();
        std::iter::once(&meta.data).chain(meta.vector_file(column).filter(|file| **file != meta.data))
    }
}

impl StoredValues for PinnedSegment {
    fn values(&self, column: &ColumnDef, rows: &[RowId], verification: Verification) -> Result<ArrayRef> {
        if verification == Verification::None {
            return read(&self.segment, column, rows);
        }
        for object in self.objects_of(column.id) {
            if let CopyState::Damaged(error) = self.segment.check_copy(object)? {
                return Err(error);
            }
        }
        // Cached blocks may come from a damaged file that has been replaced since.
        read(&Segment::new(self.segment.env(), self.segment.meta().clone()), column, rows)
    }

    fn is_at_hand(&self, column: ColumnId) -> bool {
        self.segment.meta().columns.contains(&column)
            && self.objects_of(column).all(|it| self.segment.env().objects.is_at_hand(&it.path))
    }
}

fn read(segment: &Segment, column: &ColumnDef, rows: &[RowId]) -> Result<ArrayRef> {
    let layout = TableLayout { columns: vec![column.clone()], ..TableLayout::default() };
    let take = |positions: &[u32]| Ok(segment.take(&layout, &[column.id], positions)?.column(0).clone());
    let positions = segment.positions(rows.iter().copied(), u32::MAX)?;
    if positions.len() <= PIECE_ROWS {
        return take(&positions);
    }
    let pieces = positions.chunks(PIECE_ROWS).map(take).collect::<Result<Vec<_>>>()?;
    spliced(&pieces, &(0..rows.len()).map(|at| (at / PIECE_ROWS, at % PIECE_ROWS)).collect::<Vec<_>>())
}
