//! Chooses among equal rows by their ids. A search for more rows then begins with the rows of a search for fewer, so that its pages
//! do not overlap.

use super::allowed::allowed_rows;
use super::{Hit, SearchStats};
use crate::damage::surviving;
use crate::snapshot::part::Part;
use crate::{Locator, RowFilter, Snapshot, TableLayout};
use quiver_base::{Result, RowId};

impl Snapshot {
    /// The k visible rows with the lowest ids among those that pass a filter, in that order and without a distance. Blocks.
    pub fn first_by_id(
        &self,
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
        k: usize,
    ) -> Result<Vec<Hit>> {
        let first = || -> Result<Vec<Hit>> {
            let (mut hits, mut stats) = (Vec::new(), SearchStats::default());
            for (at, part) in self.parts().iter().enumerate() {
                let allowed = allowed_rows(self, layout, filter, at, &mut stats)?;
                let rows = (0..part.rows()).filter(|row| allowed.contains(*row));
                let rows = part.first_by_id(rows, k.min(allowed.len() as usize))?;
                for (row_id, row) in part.row_ids(&rows)?.into_iter().zip(rows) {
                    hits.push(Hit { distance: None, row_id, locator: Locator { part: at as u32, row } });
                }
            }
            hits.sort_by_key(|hit| hit.row_id);
            hits.truncate(k);
            Ok(hits)
        };
        surviving(first, || self.damage())?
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
