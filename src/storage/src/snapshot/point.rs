//! Finds individual rows by key or by row id, and fetches their columns.

use super::part::Part;
use super::{Locator, Snapshot};
use crate::columns::{batch_of, schema_of};
use crate::encoded_keys::EncodedKeys;
use crate::io_threads::overlapped;
use crate::{KeyDef, TableLayout};
use arrow::array::{Array, ArrayRef};
use arrow::compute::interleave;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, Result, RowId};

impl Snapshot {
    /// The visible row with each key, if any. `values` has one array per key column, with one row per key. NULLs match nothing.
    pub fn lookup(
        &self,
        layout: &TableLayout,
        key: &KeyDef,
        values: &[ArrayRef],
    ) -> Result<Vec<Option<(RowId, Locator)>>> {
        let mut keys = EncodedKeys::new(values)?;
        let mut answers = vec![None; keys.len()];
        if !self.is_local() {
            self.prefetch_keys(layout, key, &keys)?;
        }
        // Search the newest parts first. Parts older than the live version hold only deleted versions, of which there may be
        // many.
        for (part, container) in self.parts().iter().enumerate().rev() {
            let locator = |row| Locator { part: part as u32, row };
            let is_visible = |row| match container.row_id(row)? {
                Some(id) => self.is_visible(id, locator(row)),
                None => Ok(false),
            };
            for (asked, row) in container.with_keys(layout, key, &keys, is_visible)? {
                answers[asked] = container.row_id(row)?.map(|id| (id, locator(row)));
                keys.forget(asked);
            }
            if answers.iter().all(Option::is_some) {
                break;
            }
        }
        Ok(answers)
    }

    /// Looks for keys in all cold segments concurrently, so that the cache has the blocks when each segment's turn comes.
    fn prefetch_keys(&self, layout: &TableLayout, key: &KeyDef, keys: &EncodedKeys) -> Result<()> {
        let is_cold = |part: &&Part| matches!(part, Part::Segment(sealed) if sealed.segment.cold_key_file(key).is_some());
        let cold: Vec<&Part> = self.parts().iter().filter(is_cold).collect();
        if cold.len() > 1 {
            overlapped(cold.len(), |at| cold[at].with_keys(layout, key, keys, |_| Ok(false)))?;
        }
        Ok(())
    }

    /// The location of each row, or `None` if it is not visible.
    pub fn find(&self, rows: &[RowId]) -> Result<Vec<Option<Locator>>> {
        rows.iter().map(|row| self.find_one(*row)).collect()
    }

    fn find_one(&self, row: RowId) -> Result<Option<Locator>> {
        for (part, container) in self.parts().iter().enumerate().rev() {
            if let Some(position) = container.position(row)? {
                let at = Locator { part: part as u32, row: position };
                return Ok(self.is_visible(row, at)?.then_some(at));
            }
        }
        Ok(None)
    }

    /// [`Snapshot::fetch`] for several shards. Those that wait for a remote store do so concurrently.
    pub fn fetch_each(
        shards: &[(&Snapshot, Vec<Locator>)],
        layout: &TableLayout,
        columns: &[ColumnId],
    ) -> Result<Vec<RecordBatch>> {
        let fetch = |at: usize| shards[at].0.fetch(layout, &shards[at].1, columns);
        let is_cold = |(snapshot, rows): &(&Snapshot, Vec<Locator>)| {
            rows.iter().any(|row| snapshot.part(row.part).is_ok_and(Part::has_cold_rows))
        };
        if shards.len() > 1 && shards.iter().any(is_cold) {
            overlapped(shards.len(), fetch)
        } else {
            (0..shards.len()).map(fetch).collect()
        }
    }

    /// Columns of rows, in the order of `rows`.
    pub fn fetch(&self, layout: &TableLayout, rows: &[Locator], columns: &[ColumnId]) -> Result<RecordBatch> {
        let Some(first) = rows.first() else {
            return Ok(RecordBatch::new_empty(schema_of(layout, columns)?));
        };
        if rows.iter().all(|row| row.part == first.part) {
            let rows: Vec<u32> = rows.iter().map(|row| row.row).collect();
            return self.part(first.part)?.take(layout, columns, &rows);
        }
        let schema = schema_of(layout, columns)?;
        let mut parts: Vec<u32> = rows.iter().map(|row| row.part).collect();
        parts.sort_unstable();
        parts.dedup();
        let mut wanted = vec![Vec::new(); parts.len()];
        let mut sources = Vec::with_capacity(rows.len());
        for row in rows {
            let source = parts.binary_search(&row.part).unwrap_or_default();
            sources.push((source, wanted[source].len()));
            wanted[source].push(row.row);
        }
        let take = |at: usize| self.part(parts[at])?.take(layout, columns, &wanted[at]);
        let cold = parts.iter().filter(|part| self.part(**part).is_ok_and(Part::has_cold_rows)).count();
        let batches = if cold > 1 {
            overlapped(parts.len(), take)?
        } else {
            (0..parts.len()).map(take).collect::<Result<_>>()?
        };
        interleave_batches(schema, &batches, &sources)
    }
}

/// Combines rows of several batches. Each entry of `order` is the number of a batch and a row in it.
pub(crate) fn interleave_batches(
    schema: SchemaRef,
    batches: &[RecordBatch],
    order: &[(usize, usize)],
) -> Result<RecordBatch> {
    let column = |at: usize| -> Result<ArrayRef> {
        let arrays: Vec<&dyn Array> = batches.iter().map(|batch| batch.column(at).as_ref()).collect();
        Ok(interleave(&arrays, order)?)
    };
    let columns = (0..schema.fields().len()).map(column).collect::<Result<_>>()?;
    batch_of(schema, columns, order.len())
}
