//! Chooses among equal rows by their ids. A search for more rows then begins with the rows of a search for fewer, so that its pages
//! do not overlap.

use super::Hit;
use crate::snapshot::part::Part;
use crate::{RowFilter, ScanRequest, Snapshot, TableLayout};
use quiver_base::{Result, RowId};
use std::sync::Arc;

/// The number of row ids that are read at once.
const IDS_PER_BATCH: usize = 1_024;

impl Snapshot {
    /// The k visible rows with the lowest ids among those that pass a filter, in that order and without a distance. Once k rows have
    /// passed, only the pieces that may have lower ids are filtered. `check_cancel` is called before each piece. Blocks.
    pub fn first_by_id(
        &self,
        layout: &TableLayout,
        filter: Option<Arc<dyn RowFilter>>,
        k: usize,
        check_cancel: &dyn Fn() -> Result<()>,
    ) -> Result<Vec<Hit>> {
        let Some(last) = k.checked_sub(1) else { return Ok(Vec::new()) };
        let request = ScanRequest { columns: Vec::new(), filter, batch_rows: IDS_PER_BATCH };
        let mut ids: Vec<RowId> = Vec::new();
        for piece in self.scan_parts(layout, &request)? {
            let (part, before) = (&self.parts()[piece.part as usize], ids.len());
            if before == k && part.has_only_ids_above(ids[last], piece.start)? {
                continue;
            }
            check_cancel()?;
            for rows in self.read_part(layout, &request, &piece)? {
                ids.extend(rows?.row_ids);
                if ids.len() - before >= k && part.is_in_id_order() {
                    break;
                }
            }
            if ids.len() >= k {
                ids.select_nth_unstable(last);
                ids.truncate(k);
            }
        }
        ids.sort_unstable();
        let found = self.find(&ids)?.into_iter().zip(ids);
        Ok(found.filter_map(|(at, row_id)| Some(Hit { distance: None, row_id, locator: at? })).collect())
    }

    /// Whether the rows of all segments are stored in the order of their ids.
    pub fn has_segments_in_id_order(&self) -> bool {
        self.parts().iter().all(|part| matches!(part, Part::Memory(_)) || part.is_in_id_order())
    }
}

impl Part {
    /// Whether the ids of the rows ascend with their positions. A partition key reorders a segment, and concurrent transactions
    /// may commit in another order than they got their ids.
    pub(super) fn is_in_id_order(&self) -> bool {
        match self {
            Part::Memory(rows) => rows.chunk.is_in_id_order(),
            Part::Segment(sealed) => sealed.meta().grouped_by.is_none(),
        }
    }

    /// Whether all rows from the position `start` on are known to have higher ids than `id`.
    pub(super) fn has_only_ids_above(&self, id: RowId, start: u32) -> Result<bool> {
        let lowest = match self {
            _ if self.is_in_id_order() => self.row_ids(&[start])?.pop(),
            Part::Memory(rows) => rows.chunk.row_ids().iter().min().copied(),
            Part::Segment(sealed) => sealed.meta().row_ids.first(),
        };
        Ok(lowest.is_some_and(|lowest| lowest > id))
    }

    /// The k rows with the lowest ids among `rows`, which must ascend.
    pub(super) fn first_by_id(&self, rows: impl Iterator<Item = u32>, k: usize) -> Result<Vec<u32>> {
        if k == 0 || self.is_in_id_order() {
            return Ok(rows.take(k).collect());
        }
        let rows: Vec<u32> = rows.collect();
        let mut by_id: Vec<(RowId, u32)> = self.row_ids(&rows)?.into_iter().zip(rows).collect();
        if k < by_id.len() {
            by_id.select_nth_unstable(k);
        }
        Ok(by_id.into_iter().take(k).map(|(_, row)| row).collect())
    }
}
