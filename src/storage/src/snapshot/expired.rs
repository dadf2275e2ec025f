//! Hides expired rows from a snapshot in the same way as deleted rows, and lists them for deletion.

use super::part::Part;
use super::{Locator, Snapshot};
use crate::expiry::{Expiring, ExpiryCache};
use crate::visibility::Alive;
use crate::{Expiry, TableLayout};
use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, MemoryBudget, Result, RowId};
use quiver_index::RowSet;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The expired rows of a snapshot's parts, each found when the part is first read.
#[derive(Clone, Debug)]
pub(super) struct ExpiredRows {
    expiry: Expiry,
    of_part: Vec<OnceLock<Option<Arc<RowSet>>>>,
}

impl ExpiredRows {
    pub(super) fn new(expiry: Expiry, parts: usize) -> Box<ExpiredRows> {
        Box::new(ExpiredRows { expiry, of_part: vec![OnceLock::new(); parts] })
    }

    /// The same expiry for a snapshot with another list of parts.
    pub(super) fn for_parts(&self, parts: usize) -> Box<ExpiredRows> {
        ExpiredRows::new(self.expiry.clone(), parts)
    }
}

impl Expiring for Part {
    fn row_count(&self) -> u32 {
        self.rows()
    }

    fn inputs(&self, layout: &TableLayout, columns: &[ColumnId], rows: Range<u32>) -> Result<RecordBatch> {
        self.read(layout, columns, rows)
    }

    fn derived(
        &self,
        name: &str,
        rows: Range<u32>,
        compute: impl FnOnce() -> Result<ArrayRef>,
    ) -> Option<Result<ArrayRef>> {
        match self {
            Part::Memory(_) => None,
            Part::Segment(sealed) => Some(sealed.segment.derived(name, rows, compute)),
        }
    }

    fn cache(&self) -> (&ExpiryCache, &Arc<MemoryBudget>) {
        match self {
            Part::Memory(rows) => (rows.chunk.expiry(), rows.chunk.budget()),
            Part::Segment(sealed) => (&sealed.expiry, &sealed.segment.env().memory),
        }
    }
}

impl Snapshot {
    /// This snapshot without the rows that have expired.
    pub fn without_expired(&self, expiry: &Expiry) -> Arc<Snapshot> {
        Arc::new(Snapshot {
            memtable_indexes: self.memtable_indexes.clone(),
            is_outdated: self.is_outdated,
            expired: Some(ExpiredRows::new(expiry.clone(), self.parts.len())),
            ..Snapshot::of(self.read_ts, self.parts.clone(), self.tombstones.clone(), self.hidden.clone())
        })
    }

    /// Up to `limit` rows of this snapshot that have expired and have not been deleted yet. Blocks.
    pub fn expired_rows(&self, expiry: &Expiry, limit: usize) -> Result<Vec<RowId>> {
        let mut found = Vec::new();
        for (at, part) in self.parts.iter().enumerate() {
            if found.len() == limit {
                break;
            }
            let Some(expired) = expiry.rows_of(part)? else { continue };
            let alive = self.alive(at)?;
            let rows = expired.iter().filter(|row| alive.contains(*row)).take(limit - found.len());
            found.extend(part.row_ids(&rows.collect::<Vec<_>>())?);
        }
        Ok(found)
    }

    /// Removes the expired rows from some rows of a part.
    pub(super) fn unexpired(&self, part: usize, rows: Alive) -> Result<Alive> {
        let Some(expired) = self.expired_in(part)? else { return Ok(rows) };
        let mut rows = rows.to_set();
        rows.and_not(expired);
        Ok(Alive::Some(Arc::new(rows)))
    }

    /// Whether the snapshot hides a row because it has expired.
    pub(super) fn is_expired(&self, at: Locator) -> Result<bool> {
        Ok(self.expired_in(at.part as usize)?.is_some_and(|expired| expired.contains(at.row)))
    }

    fn expired_in(&self, part: usize) -> Result<Option<&RowSet>> {
        let Some(ExpiredRows { expiry, of_part }) = self.expired.as_deref() else { return Ok(None) };
        if let Some(known) = of_part[part].get() {
            return Ok(known.as_deref());
        }
        let rows = expiry.rows_of(&self.parts[part])?;
        Ok(of_part[part].get_or_init(|| rows).as_deref())
    }
}
