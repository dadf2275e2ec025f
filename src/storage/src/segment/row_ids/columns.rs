//! Translates between the ids and the positions of a segment's rows. If the manifest entry is not enough for that, two columns of
//! the Parquet object are used, which are read through the column cache like any other.

use crate::Segment;
use crate::segment::data_file::DataFile;
use crate::segment::reader::Rows;
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Int32Type, Int64Type};
use quiver_base::{Error, Result, RowId};
use std::ops::Range;

/// The number of rows that are looked up in one batch. Each row keeps its block in memory until the batch ends.
const BATCH_ROWS: usize = 64 * 1024;

impl Segment {
    /// Whether the ids and the positions of the segment's rows are read from the Parquet object.
    pub(crate) fn reads_row_ids(&self) -> bool {
        !self.meta.row_ids.slots_are_positions()
    }

    /// The id of the row at a position. Returns `None` past the end.
    #[inline]
    pub(crate) fn row_id(&self, position: u32) -> Result<Option<RowId>> {
        if self.meta.row_ids.slots_are_positions() {
            return Ok(self.meta.row_ids.id_in(position));
        }
        Ok(self.row_ids(position..position.saturating_add(1))?.pop())
    }

    /// The row ids at a range of positions. Positions past the end of the segment are ignored.
    pub fn row_ids(&self, rows: Range<u32>) -> Result<Vec<RowId>> {
        if self.meta.row_ids.slots_are_positions() {
            return Ok(self.meta.row_ids.slice(rows));
        }
        let end = rows.end.min(self.meta.rows);
        self.read_ids(&Rows::Range(rows.start.min(end)..end))
    }

    /// The row ids at arbitrary positions, in the given order.
    pub(crate) fn row_ids_at(&self, positions: &[u32]) -> Result<Vec<RowId>> {
        if positions.iter().any(|position| *position >= self.meta.rows) {
            return Err(Error::internal("rows beyond the end of a segment"));
        }
        if self.meta.row_ids.slots_are_positions() {
            return Ok(positions.iter().filter_map(|row| self.meta.row_ids.id_in(*row)).collect());
        }
        let mut ids = Vec::with_capacity(positions.len());
        for batch in positions.chunks(BATCH_ROWS) {
            ids.extend(self.read_ids(&Rows::Positions(batch))?);
        }
        Ok(ids)
    }

    /// The position of a row, if the segment has it.
    #[inline]
    pub(crate) fn position(&self, id: RowId) -> Result<Option<u32>> {
        match self.meta.row_ids.slot(id) {
            Some(slot) if !self.meta.row_ids.slots_are_positions() => {
                Ok(self.positions_of_slots(vec![slot])?.pop())
            }
            slot => Ok(slot),
        }
    }

    /// The position of each row, or `absent` if the segment does not have it.
    pub(crate) fn positions(&self, ids: impl IntoIterator<Item = RowId>, absent: u32) -> Result<Vec<u32>> {
        let slots: Vec<Option<u32>> = ids.into_iter().map(|id| self.meta.row_ids.slot(id)).collect();
        let mut found = self.positions_of_slots(slots.iter().flatten().copied().collect())?.into_iter();
        Ok(slots.iter().map(|slot| slot.and_then(|_| found.next()).unwrap_or(absent)).collect())
    }

    /// The positions of the rows in some [slots](super::RowIds::slot).
    pub(crate) fn positions_of_slots(&self, mut slots: Vec<u32>) -> Result<Vec<u32>> {
        if self.meta.row_ids.slots_are_positions() {
            return Ok(slots);
        }
        for batch in slots.chunks_mut(BATCH_ROWS) {
            let stored = self.read_system_column(DataFile::positions, &Rows::Positions(batch))?;
            let stored = stored.as_primitive_opt::<Int32Type>().ok_or_else(|| self.unreadable_order())?;
            for (slot, position) in batch.iter_mut().zip(stored.values()) {
                let position = u32::try_from(*position).ok().filter(|position| *position < self.meta.rows);
                *slot = position.ok_or_else(|| self.unreadable_order())?;
            }
        }
        Ok(slots)
    }

    fn read_ids(&self, rows: &Rows<'_>) -> Result<Vec<RowId>> {
        let stored = self.read_system_column(DataFile::row_ids, rows)?;
        let stored = stored.as_primitive_opt::<Int64Type>().ok_or_else(|| self.unreadable_order())?;
        Ok(stored.values().iter().map(|id| RowId(*id as u64)).collect())
    }

    fn read_system_column(&self, place: fn(&DataFile) -> Option<usize>, rows: &Rows<'_>) -> Result<ArrayRef> {
        let file = self.data()?;
        let place = place(&file).ok_or_else(|| self.unreadable_order())?;
        if file.cold().is_some() {
            self.prefetch_places(&file, &[place], &rows.ranges(), self.parts.env.round_bytes())?;
        }
        self.read_place(&file, place, rows)
    }

    fn unreadable_order(&self) -> Error {
        Error::corrupt(format!("object \"{}\": the order of the row ids cannot be read", self.meta.data.path))
    }
}
