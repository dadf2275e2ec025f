//! Looks for the rows of a `LIMIT` or an `EXISTS` with a bound on a distance at the beginning of the table. The index would compare the
//! codes of all rows before it returns one, which takes far longer if many rows are within the bound.

use super::CollectionScanExec;
use super::in_order::Found;
use quiver_base::{RowId, ShardId};
use quiver_storage::{Allowed, RowFilter, ScanRequest, Snapshot, TableLayout};
use std::sync::Arc;

/// The share of the table's rows that are tested, and the rows of one step.
const TESTED_SHARE: usize = 64;
const STEP_ROWS: usize = 64;

impl CollectionScanExec {
    /// As many passing rows as the scan's limit; `None` if the first rows have fewer, or if the filter fails on one of them.
    pub(super) fn find_near_at_start(
        &self,
        shards: &[(ShardId, Arc<Snapshot>)],
        layout: &TableLayout,
        filter: &dyn RowFilter,
    ) -> Option<Found> {
        let (wanted, (_, snapshot)) = self.limit().zip(shards.first())?;
        let mut left = snapshot.rows_estimate() as usize / TESTED_SHARE;
        let has_bound = filter.constraints().iter().any(|it| matches!(it.allowed, Allowed::Near(_)));
        if !has_bound || left < wanted || !snapshot.is_local() {
            return None;
        }
        let request = ScanRequest { columns: filter.columns().to_vec(), filter: None, batch_rows: STEP_ROWS };
        let mut ids: Vec<RowId> = Vec::new();
        for part in snapshot.scan_parts(layout, &request).ok()? {
            for rows in snapshot.read_part(layout, &request, &part).ok()? {
                let rows = rows.ok()?;
                let passes = filter.evaluate(&rows.batch).ok()?;
                ids.extend(
                    rows.row_ids.iter().zip(&passes).filter(|(_, it)| *it == Some(true)).map(|(id, _)| *id),
                );
                if let Some(ids) = ids.get(..wanted) {
                    let places = snapshot.find(ids).ok()?.into_iter().collect::<Option<Vec<_>>>()?;
                    return Some(Found {
                        index: None,
                        rows: vec![ids.iter().copied().zip(places).collect()],
                    });
                }
                left = left.checked_sub(rows.row_ids.len())?;
                quiver_base::check_interrupts().ok()?;
            }
        }
        None
    }
}
