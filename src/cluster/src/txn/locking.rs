//! The locks that a transaction takes, and what it does if something changed while it waited for one. Does not know how locks wait.

use super::{
    Isolation, LOCK_BYTES, LockOutcome, RowLock, RowRef, RowTry, TableLock, Txn, concurrent_update, outdated,
};
use crate::locks::{Mode, Resource};
use crate::{CatalogEdit, Table};
use quiver_base::{Result, TableId};
use std::collections::HashSet;
use std::sync::Arc;

impl Txn {
    /// Takes the lock that a statement needs which writes to a table. Whether it had to wait, or the table was changed before it had the
    /// lock: the statement has begun again then, and is to be bound anew. A snapshot that stays may not see rows that were moved
    /// meanwhile: 40001.
    pub async fn lock_for_write(&mut self, table: &Table) -> Result<bool> {
        if self.catalog.latest.is_some() {
            // A read of the past would find the same outdated table again.
            self.refuse_read_only()?;
        }
        self.pin_term()?;
        let lock = Resource::Table(self.database_id, table.id);
        let waited = !self.locks.holds(lock, Mode::Shared) && self.acquire([lock], Mode::Shared).await?;
        let changed = self.changed(table);
        if !waited && changed.is_none() {
            return Ok(false);
        }
        let is_moved = changed.flatten().is_some_and(|newest| newest.shards != table.shards);
        if is_moved && self.options.isolation != Isolation::ReadCommitted {
            return Err(outdated(table));
        }
        self.begin_statement().await?;
        Ok(true)
    }

    /// Takes a lock for LOCK TABLE. Returns false if it is not free and the statement may not wait.
    pub async fn lock_relation(
        &mut self,
        relation: TableId,
        lock: TableLock,
        may_wait: bool,
    ) -> Result<bool> {
        self.pin_term()?;
        for (resource, mode) in lock.resources(self.database_id, relation) {
            if may_wait {
                self.acquire([resource], mode).await?;
            } else if !self.locks.try_acquire(resource, mode) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// What became of a table that somebody else has changed since the statement began, if somebody has.
    fn changed(&self, table: &Table) -> Option<Option<Arc<Table>>> {
        let newest = self.cluster.meta.catalog();
        if Arc::ptr_eq(&newest, &self.base)
            || table.is_temporary()
            || table.is_view()
            || self.edits_table(table.id)
        {
            return None;
        }
        let newest = newest.databases.get(&self.database_id).and_then(|d| d.tables.get(&table.id));
        let is_same = newest.is_some_and(|it| it.shards == table.shards && it.version == table.version);
        (!is_same).then(|| newest.cloned())
    }

    pub(super) async fn acquire(
        &mut self,
        resources: impl IntoIterator<Item = Resource, IntoIter: Send>,
        mode: Mode,
    ) -> Result<bool> {
        self.locks.acquire(resources, mode, self.options.lock_timeout).await
    }

    /// Keys or rows, exclusively, all at once: if one is not free it waits for that one and holds nothing else that was taken since `mark`, so that
    /// statements which want the same in another order do not wait for each other. False: it has waited, and the caller begins anew. To be `patient`
    /// is to keep what it has, so that it comes to an end where all is always taken.
    pub(super) async fn lock_together(
        &mut self,
        resources: &[Resource],
        mark: usize,
        patient: bool,
    ) -> Result<bool> {
        // A transaction may hold millions of them, so their memory is counted.
        self.lock_memory.try_grow("a transaction's locks", resources.len() * LOCK_BYTES)?;
        let held = self.locks.mark();
        let busy = match patient {
            true => {
                self.acquire(resources.iter().copied(), Mode::Exclusive).await?;
                None
            }
            false => self.locks.try_acquire_all(resources, Mode::Exclusive),
        };
        self.lock_memory.shrink((resources.len() - (self.locks.mark() - held)) * LOCK_BYTES);
        let Some(busy) = busy else { return Ok(true) };
        self.release_since(mark, |_| true);
        self.lock_memory.try_grow("a transaction's locks", LOCK_BYTES)?;
        self.acquire([busy], Mode::Exclusive).await?;
        Ok(false)
    }

    /// Frees what was taken since a mark and is needed no more.
    pub(super) fn release_since(&mut self, mark: usize, is_done_with: impl Fn(&Resource) -> bool) {
        let released = self.locks.release_since(mark, is_done_with);
        self.lock_memory.shrink(released * LOCK_BYTES);
    }

    /// Like [`Txn::lock_rows`] without a wait: locks what is free and unchanged, and says for each row what came of it. For NOWAIT
    /// and SKIP LOCKED.
    pub async fn try_lock_rows(
        &mut self,
        table: &Arc<Table>,
        rows: &[RowRef],
        lock: RowLock,
    ) -> Result<Vec<RowTry>> {
        self.begin_write(table).await?;
        if !self.lock_partitions(table, rows).await? {
            return Ok(vec![RowTry::Changed; rows.len()]);
        }
        let alone = self.holds_exclusively(table);
        let mut tried = Vec::with_capacity(rows.len());
        for row in rows {
            let own = self.is_own(row);
            let free = alone || own || self.locks.try_acquire(Resource::Row(row.shard, row.row), lock.mode());
            tried.push(match free {
                false => RowTry::Busy,
                true if own || self.are_live(&[*row]) => RowTry::Locked,
                true if self.options.isolation != Isolation::ReadCommitted => {
                    return Err(concurrent_update());
                }
                true => RowTry::Changed,
            });
        }
        Ok(tried)
    }

    pub(super) fn holds_exclusively(&self, table: &Table) -> bool {
        // Statements that name a partition write to it without a lock on its parent.
        table.is_temporary()
            || (!table.is_partitioned()
                && self.locks.holds(Resource::Table(self.database_id, table.id), Mode::Exclusive))
    }

    /// What every write begins with: allowed, admitted, the table locked and still as the caller knows it.
    pub(super) async fn begin_write(&mut self, table: &Table) -> Result<()> {
        self.refuse_read_only()?;
        self.cluster.refuse_stopping()?;
        self.pin_term()?;
        let lock = Resource::Table(self.database_id, table.id);
        if !self.locks.holds(lock, Mode::Shared) {
            self.acquire([lock], Mode::Shared).await?;
        }
        if self.changed(table).is_some() {
            return Err(outdated(table));
        }
        self.cluster.archiver.monitor.admit_write().await;
        self.cluster.upkeep.admit_write(&self.cluster).await
    }

    fn edits_table(&self, table: TableId) -> bool {
        self.edits.iter().any(|edit| matches!(edit, CatalogEdit::PutTable(_, put) if put.id == table))
    }

    /// Locks rows that the statement is about to change.
    pub async fn lock_rows(
        &mut self,
        table: &Arc<Table>,
        rows: &[RowRef],
        lock: RowLock,
    ) -> Result<LockOutcome> {
        self.begin_write(table).await?;
        if !self.lock_partitions(table, rows).await? {
            return Ok(LockOutcome::Changed);
        }
        let others: Vec<RowRef> = rows.iter().filter(|row| !self.is_own(row)).copied().collect();
        if self.lock_live(table, &others, lock.mode()).await? {
            return Ok(LockOutcome::Unchanged);
        }
        match self.options.isolation {
            Isolation::ReadCommitted => Ok(LockOutcome::Changed),
            Isolation::RepeatableRead | Isolation::Serializable => Err(concurrent_update()),
        }
    }

    /// Locks rows in order up to the first that is there no more; false if there is one. What comes after it is not kept locked:
    /// the statement will lock its new version first, and whoever locks in one order must not run into a deadlock.
    async fn lock_live(&mut self, table: &Table, rows: &[RowRef], mode: Mode) -> Result<bool> {
        if self.holds_exclusively(table) {
            return Ok(self.are_live(rows));
        }
        self.lock_memory.try_grow("a transaction's locks", rows.len() * LOCK_BYTES)?;
        let mark = self.locks.mark();
        let resource = |row: &RowRef| Resource::Row(row.shard, row.row);
        let resources: Vec<Resource> = rows.iter().map(resource).collect();
        let mut waiting = resources.iter().copied();
        loop {
            let waited = self.locks.acquire_some(&mut waiting, mode, self.options.lock_timeout).await?;
            let taken = &rows[..rows.len() - waiting.len()];
            if !self.are_live(taken) {
                let first_gone = taken.iter().position(|row| !self.are_live(&[*row])).unwrap_or_default();
                let later: HashSet<Resource> = resources[first_gone..].iter().copied().collect();
                self.locks.release_since(mark, |lock| later.contains(lock));
                return Ok(false);
            }
            if !waited {
                return Ok(true);
            }
        }
    }
}
