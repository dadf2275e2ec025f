//! Finds the rows to which foreign keys refer, and locks them FOR KEY SHARE so that they keep their keys.

use super::insert::{blocking, take_rows};
use super::row_locks::RowLocker;
use super::{RowRef, Txn, concurrent_update, outdated};
use crate::Locked;
use crate::keys::KeyValues;
use arrow::array::ArrayRef;
use quiver_base::Isolation;
use quiver_base::{Error, IndexId, Result, Timestamp};
use quiver_base::{LockWait, RowLock, TableLock};
use quiver_catalog::{Catalog, Table};
use quiver_storage::KeyDef;
use std::sync::Arc;

/// The look-ups for more keys than this run on a blocking thread.
const INLINE_KEYS_MAX: usize = 256;

/// The occasion on which a foreign key looks for the rows to which it refers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyCheck {
    /// Rows have just been written. The check waits for no row, and leaves a busy row to [`KeyCheck::Due`].
    Early,
    /// The constraint is due.
    Due,
    /// A new constraint is validated against the newest state, whatever the isolation level.
    Validation,
    /// Like `Validation`, but other transactions already enforce the constraint, so no row has to be locked.
    Unlocked,
}

impl Txn {
    /// Locks the rows that have some keys of a unique index, and says for each key whether there is one. `keys` has one array for
    /// each column. A transaction with one snapshot finds only the rows of that snapshot, and fails with 40001 for a key that has
    /// gone since. As in PostgreSQL, a row that loses its key during the wait counts as missing, even if another row has that key
    /// by then.
    pub async fn lock_referenced(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
        check: KeyCheck,
    ) -> Result<Vec<bool>> {
        let table = &self.referenced_table(table, index).await?;
        if check == KeyCheck::Unlocked {
            return self.has_keys(table, index, keys).await;
        }
        let isolation =
            if check == KeyCheck::Validation { Isolation::ReadCommitted } else { self.options.isolation };
        let has_one_snapshot = isolation != Isolation::ReadCommitted;
        if has_one_snapshot && self.database.leaves(table).iter().any(|leaf| self.is_replaced(leaf)) {
            return Err(outdated(table));
        }
        let read_ts = if has_one_snapshot { self.lease.read_ts } else { self.group.last_commit() };
        let found = self.rows_with_keys(table, index, keys, read_ts).await?;
        let mut rows: Vec<RowRef> = found.iter().flatten().copied().collect();
        rows.sort_unstable();
        rows.dedup();
        let source = self.source();
        let wait = if check == KeyCheck::Early { LockWait::Skip } else { LockWait::Block };
        let locked = RowLocker { isolation, ..self.locker(&source) }
            .lock(table, &rows, RowLock::KeyShare, wait)
            .await?;
        let newest = match locked.iter().any(|it| matches!(it, Locked::Newer(_))) {
            true => self.rows_with_keys(table, index, keys, self.group.last_commit()).await?,
            false => Vec::new(),
        };
        let term = self.pin_term()?;
        // The locked version can still be replaced by an update that keeps its keys.
        let versions =
            |row| std::iter::successors(Some(row), |row| Some(self.group.successors.of(term, *row)?.row));
        let lock_of = |row: RowRef| Some(locked[rows.binary_search(&row).ok()?]);
        let has_key = |(at, row): (usize, &Option<RowRef>)| match row.and_then(lock_of) {
            Some(Locked::Same) => true,
            Some(Locked::Newer(row)) => versions(row).any(|version| newest[at] == Some(version)),
            Some(Locked::Gone | Locked::Busy) | None => false,
        };
        Ok(found.iter().enumerate().map(has_key).collect())
    }

    /// Whether another transaction has truncated or rewritten a table after the snapshot, in which it would seem empty.
    fn is_replaced(&self, table: &Table) -> bool {
        let has_these_shards = |catalog: &Catalog| {
            Some(catalog.databases.get(&self.database_id)?.tables.get(&table.id)?.shards == table.shards)
        };
        self.snapshot_catalog.as_deref().and_then(has_these_shards) == Some(false)
            && has_these_shards(&self.base) == Some(true)
    }

    /// Locks a referenced table, and returns its definition as it is then. The key must have kept its types.
    async fn referenced_table(&mut self, known: &Arc<Table>, index: IndexId) -> Result<Arc<Table>> {
        loop {
            let table = self.database.tables.get(&known.id).cloned().ok_or_else(|| outdated(known))?;
            if self.lock_for(&table, TableLock::RowShare).await? {
                continue;
            }
            let types = |table: &Table| {
                let key = table.indexes.iter().filter(|it| it.id == index).flat_map(|it| &it.columns);
                key.filter_map(|key| Some(table.columns.iter().find(|it| it.id == key.column)?.ty.clone()))
                    .collect::<Vec<_>>()
            };
            let is_alike =
                Arc::ptr_eq(&table, known) || self.edits_table(table.id) || types(&table) == types(known);
            return if is_alike { Ok(table) } else { Err(outdated(known)) };
        }
    }

    /// For each key, whether a row has it that is committed by now or was written by this transaction. A key with a NULL matches
    /// no row.
    pub async fn has_keys(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
    ) -> Result<Vec<bool>> {
        Ok(self
            .rows_with_keys(table, index, keys, self.group.last_commit())
            .await?
            .iter()
            .map(Option::is_some)
            .collect())
    }

    /// The rows that have these keys in the statement's snapshot. They are not locked.
    pub async fn visible_rows_with_keys(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
    ) -> Result<arrow::array::RecordBatch> {
        let rows = self.rows_with_keys(table, index, keys, self.lease.read_ts).await?;
        self.fetch(table, &rows.into_iter().flatten().collect::<Vec<_>>())
    }

    /// For each key the row that has it at a timestamp, with this transaction's changes.
    async fn rows_with_keys(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
        read_ts: Timestamp,
    ) -> Result<Vec<Option<RowRef>>> {
        match table.is_partitioned() {
            true => self.rows_in_partitions(table, index, keys, read_ts).await,
            false => self.stored_rows(table, index, keys, read_ts).await,
        }
    }

    /// [`Txn::rows_with_keys`] for a table that stores rows.
    pub(super) async fn stored_rows(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
        read_ts: Timestamp,
    ) -> Result<Vec<Option<RowRef>>> {
        let def = self.key_of(table, index)?;
        let rows = keys.first().map_or(0, |it| it.len());
        let keys = Arc::new(KeyValues::of(&def, keys.to_vec(), rows)?);
        let layout = self.layout(table);
        self.own_keys.cover(&layout, &def, &table.shards, &self.buffer)?;
        let own = (0..rows).map(|row| self.own_keys.find(&layout, &keys, row, &table.shards, &self.buffer));
        let mut found = own.collect::<Result<Vec<_>>>()?;
        let (source, shards) = (self.source(), table.shards.clone());
        let committed = move || {
            for shard in shards.into_iter().filter(|shard| source.group.shard(*shard).is_some()) {
                let wanted: Vec<u32> =
                    (0..rows as u32).filter(|row| found[*row as usize].is_none()).collect();
                if wanted.is_empty() {
                    break;
                }
                let values = take_rows(&keys.values, &wanted, rows)?;
                for (at, row) in
                    wanted.iter().zip(source.find_keys(shard, read_ts, &layout, &keys.def, &values)?)
                {
                    found[*at as usize] = row.map(|row| RowRef { shard, row });
                }
            }
            Ok(found)
        };
        if rows <= INLINE_KEYS_MAX { committed() } else { blocking(committed).await }
    }

    /// Fails with 40001 for rows that exist but are not visible in the transaction's snapshot, unless it runs under READ
    /// COMMITTED.
    pub fn refuse_unseen_rows(&self, rows: &[RowRef]) -> Result<()> {
        if self.options.isolation == Isolation::ReadCommitted {
            return Ok(());
        }
        let source = self.source();
        for row in rows.iter().filter(|row| !self.is_own(row)) {
            let snapshot = source.snapshot(row.shard, self.lease.read_ts);
            if snapshot.find(&[row.row])?.iter().any(Option::is_none) {
                return Err(concurrent_update());
            }
        }
        Ok(())
    }

    fn key_of(&self, table: &Arc<Table>, index: IndexId) -> Result<KeyDef> {
        let layout = self.layout(table);
        let key = layout.keys.iter().find(|key| key.id == index).cloned();
        key.ok_or_else(|| Error::internal(format!("table {} has no key {index}", table.id)))
    }
}
