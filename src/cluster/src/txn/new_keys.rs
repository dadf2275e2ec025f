//! Checks that the rows of a table obey a new unique key, in memory that does not grow with the table.
//!
//! A pass over the table collects and sorts one share of the keys' hashes. Only keys whose hash occurs twice are compared in
//! full.

use super::Txn;
use super::insert::blocking;
use crate::keys::{KeyValues, as_shown, cannot_create};
use crate::layout::unique_indexes;
use arrow::record_batch::RecordBatch;
use hashbrown::HashSet;
use quiver_base::{
    ColumnId, Error, IndexId, MemoryBudget, Result, check_interrupts, interrupt_flag, interruptible,
};
use quiver_catalog::Table;
use quiver_storage::{KeyDef, ScanRequest, Snapshot, TableLayout};
use std::sync::Arc;

/// The number of rows in one batch of a scan over keys.
const SCAN_BATCH_ROWS: usize = 8_192;
/// The hashes of one pass take up to this share of the memory limit.
const HASHES_SHARE: usize = 16;
/// The most hashes whose keys are compared in one pass.
const SUSPECTS_MAX: usize = 1_024;

impl Txn {
    /// Checks a table's existing rows against a new unique key. Fails with 23505 and names a duplicate. The caller holds the
    /// exclusive lock.
    pub async fn check_unique(&mut self, table: &Arc<Table>, index: IndexId) -> Result<()> {
        self.delete_expired(table).await?;
        let Some(index) = unique_indexes(table).find(|candidate| candidate.id == index) else {
            return Err(Error::internal(format!("table {} has no unique index {index}", table.id)));
        };
        let layout = self.layout(table);
        let key = layout.keys.iter().find(|key| key.id == index.id).cloned();
        let key = key.ok_or_else(|| Error::internal("a unique index without its key"))?;
        let newest = self.group.last_commit();
        let source = self.source();
        let snapshots: Vec<_> = table.shards.iter().map(|shard| source.snapshot(*shard, newest)).collect();
        let (table, schema) = (table.clone(), self.schema_name(table));
        let (memory, flag) = (self.memory.budget().clone(), interrupt_flag());
        blocking(move || {
            let key =
                NewKey { table: &table, schema: &schema, layout: &layout, key: &key, snapshots: &snapshots };
            interruptible(flag, || key.check(&memory))
        })
        .await
    }
}

/// A key, and the rows that have to obey it.
struct NewKey<'a> {
    table: &'a Table,
    schema: &'a str,
    layout: &'a TableLayout,
    key: &'a KeyDef,
    snapshots: &'a [Arc<Snapshot>],
}

impl NewKey<'_> {
    fn check(&self, memory: &Arc<MemoryBudget>) -> Result<()> {
        let rows = self.snapshots.iter().map(|it| it.row_count()).sum::<u64>() as usize;
        let passes = (rows * size_of::<u64>()).div_ceil((memory.least_limit_bytes() / HASHES_SHARE).max(1));
        // A share has more than this only if it is full of duplicates.
        let capacity = rows.min(rows / passes.max(1) / 8 * 9) + SCAN_BATCH_ROWS;
        let _memory = memory.try_reserve("the check of a new unique key", capacity * size_of::<u64>())?;
        let mut hashes = Vec::with_capacity(capacity);
        for pass in 0..passes as u64 {
            hashes.clear();
            self.scan(|_, _, keys| {
                if hashes.len() + keys.encoded.len() > hashes.capacity() {
                    self.refuse_repeated(&mut hashes)?;
                    hashes.reserve(keys.encoded.len());
                }
                let all = keys.encoded.iter().flatten().map(|(_, hash)| *hash);
                hashes.extend(all.filter(|hash| hash % passes as u64 == pass));
                Ok(())
            })?;
            self.refuse_repeated(&mut hashes)?;
        }
        Ok(())
    }

    /// Fails with 23505 if one of the hashes that occur twice belongs to equal keys.
    fn refuse_repeated(&self, hashes: &mut Vec<u64>) -> Result<()> {
        hashes.sort_unstable();
        let mut repeated = hashes.chunk_by(|a, b| a == b).filter(|run| run.len() > 1).map(|run| run[0]);
        loop {
            let suspects: HashSet<u64> = repeated.by_ref().take(SUSPECTS_MAX).collect();
            if suspects.is_empty() {
                break;
            }
            let mut seen = HashSet::new();
            self.scan(|narrow, batch, keys| {
                let is_duplicate = |key: &Option<(Vec<u8>, u64)>| {
                    key.as_ref()
                        .is_some_and(|(bytes, hash)| suspects.contains(hash) && !seen.insert(bytes.clone()))
                };
                let Some(row) = keys.encoded.iter().position(is_duplicate) else { return Ok(()) };
                Err(cannot_create(self.table, self.schema, &as_shown(self.table, narrow, keys, batch)?, row))
            })?;
        }
        hashes.dedup();
        Ok(())
    }

    /// Calls `visit` for each batch, with the layout that it has and with its keys.
    fn scan(
        &self,
        mut visit: impl FnMut(&TableLayout, &RecordBatch, &KeyValues) -> Result<()>,
    ) -> Result<()> {
        let NewKey { table, layout, key, snapshots, .. } = *self;
        let narrow = TableLayout {
            columns: key.columns.iter().filter_map(|id| layout.column(*id)).cloned().collect(),
            ..TableLayout::default()
        };
        // An error shows the values of the columns, not the bytes that are computed from them.
        let index = unique_indexes(table).find(|index| index.id == key.id && index.nulls_equal);
        let shown = index.into_iter().flat_map(|index| &index.columns).map(|key| key.column);
        let shown: Vec<ColumnId> = shown.filter(|id| layout.column(*id).is_some()).collect();
        let narrow = TableLayout {
            columns: narrow
                .columns
                .into_iter()
                .chain(shown.iter().filter_map(|id| layout.column(*id)).cloned())
                .collect(),
            ..narrow
        };
        let columns = key.columns.iter().copied().chain(shown).collect();
        let request = ScanRequest { columns, filter: None, batch_rows: SCAN_BATCH_ROWS };
        for snapshot in snapshots {
            for part in snapshot.scan_parts(layout, &request)? {
                for rows in snapshot.read_part(layout, &request, &part)? {
                    check_interrupts()?;
                    let batch = rows?.batch;
                    visit(&narrow, &batch, &KeyValues::new(&narrow, key, &batch)?)?;
                }
            }
        }
        Ok(())
    }
}
