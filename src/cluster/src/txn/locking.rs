//! Takes the table locks of a transaction, and handles a table that has changed during the wait for its lock. Row locks are in
//! `row_locks.rs`.

use super::row_locks::RowLocker;
use super::{RowRef, Txn, outdated};
use crate::Locked;
use crate::locks::{Mode, Resource};
use crate::row_refs::Link;
use crate::txn::read::SnapshotSource;
use quiver_base::{Isolation, LockWait, Result, RowLock, TableId, TableLock};
use quiver_catalog::{CatalogEdit, Table};
use std::sync::Arc;

impl Txn {
    /// [`Txn::lock_for`] for a statement that writes to the table.
    pub async fn lock_for_write(&mut self, table: &Table) -> Result<bool> {
        self.lock_for(table, TableLock::RowExclusive).await
    }

    /// Locks a table for a statement that locks or writes its rows. Returns true if it had to wait, or if the table was changed
    /// before it had the lock. The statement has then begun again, and must be analysed anew. A transaction with one snapshot
    /// fails with 40001 if the rows have moved to other shards.
    pub async fn lock_for(&mut self, table: &Table, lock: TableLock) -> Result<bool> {
        if self.catalog.latest.is_some() {
            // A read of the past would find the same outdated table again.
            self.refuse_read_only()?;
        }
        self.pin_term()?;
        let waited = self.acquire([Resource::Table(self.database_id, table.id)], lock.into()).await?;
        let changed = self.changed(table);
        if !waited && changed.is_none() {
            return Ok(false);
        }
        let is_moved = changed.flatten().is_some_and(|newest| newest.shards != table.shards);
        if is_moved && self.options.isolation != Isolation::ReadCommitted || self.is_reader {
            return Err(outdated(table));
        }
        Box::pin(self.begin_statement()).await?;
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
        let resource = Resource::Table(self.database_id, relation);
        match may_wait {
            true => self.acquire([resource], lock.into()).await.map(|_| true),
            false => Ok(self.locks.set.try_acquire(resource, lock.into()).is_some()),
        }
    }

    /// Returns `Some` if another transaction has changed the table since the statement began. The inner value is the newest
    /// definition, or `None` if the table was dropped.
    fn changed(&self, table: &Table) -> Option<Option<Arc<Table>>> {
        let newest = self.cluster.replica.meta.catalog();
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
        &self,
        resources: impl IntoIterator<Item = Resource, IntoIter: Send>,
        mode: Mode,
    ) -> Result<bool> {
        let _running = self.locks.attempts.request(None);
        self.locks.set.acquire(resources, mode, self.locks.timeout()).await
    }

    /// Begins every write: checks that it is allowed, locks the table, checks that the table has not changed, and applies
    /// backpressure.
    pub(super) async fn begin_write(&mut self, table: &Table) -> Result<()> {
        if !table.is_temporary() || self.is_reader() {
            self.refuse_read_only()?;
        }
        self.cluster.replica.refuse_stopping()?;
        self.pin_term()?;
        self.acquire([Resource::Table(self.database_id, table.id)], TableLock::RowExclusive.into()).await?;
        if self.changed(table).is_some() {
            return Err(outdated(table));
        }
        self.cluster.archive_monitor.admit_write().await;
        self.cluster.scheduler.admit_write(&self.cluster).await
    }

    pub(super) fn edits_table(&self, table: TableId) -> bool {
        self.edits.iter().any(|edit| matches!(edit, CatalogEdit::PutTable(_, put) if put.id == table))
    }

    pub(super) fn locker<'a>(&'a self, source: &'a SnapshotSource) -> RowLocker<'a> {
        RowLocker {
            locks: &self.locks,
            source,
            catalog: &self.catalog,
            isolation: self.options.isolation,
            read_ts: self.lease.read_ts,
            attempt: None,
        }
    }

    /// Locks rows that were found outside of a plan. See [`RowLocker::lock`].
    pub async fn lock_rows(
        &self,
        table: &Table,
        rows: &[RowRef],
        lock: RowLock,
        wait: LockWait,
    ) -> Result<Vec<Locked>> {
        self.locker(&self.source()).lock(table, rows, lock, wait).await
    }

    /// See [`RowLocker::lock_in_advance`].
    pub async fn lock_rows_in_advance(&self, table: &Table, rows: &[RowRef], lock: RowLock) -> Result<()> {
        self.locker(&self.source()).lock_in_advance(table, rows, lock).await
    }

    /// The version by which other transactions know a row: itself, or the committed one that it stems from.
    fn committed_version(&self, row: RowRef) -> Option<Link> {
        if self.is_own(&row) { self.locks.origin(row) } else { Some(Link { row, keeps_keys: true }) }
    }

    /// Waits for the holders of FOR KEY SHARE on locked rows that are about to be deleted or to get other keys.
    pub(super) async fn lock_for_removal(&self, table: &Table, rows: &[RowRef]) -> Result<()> {
        if self.locks.is_alone_in(table) {
            return Ok(());
        }
        let rows: Vec<_> =
            rows.iter().filter_map(|row| Some(Resource::Row(self.committed_version(*row)?.row))).collect();
        self.acquire(rows, RowLock::Remove.into()).await.map(drop)
    }

    /// Records that new versions have replaced old ones, and whether each keeps its keys. A statement that meets an old version
    /// after the commit continues with the new one.
    pub fn note_replaced(&self, versions: impl Iterator<Item = (RowRef, RowRef, bool)>) {
        let (mut origins, mut private) = (Vec::new(), Vec::new());
        for (old, new, keeps_keys) in versions {
            match self.committed_version(old).filter(|_| !crate::data::is_temporary(old.shard)) {
                Some(it) => origins.push((new, Link { keeps_keys: it.keeps_keys && keeps_keys, ..it })),
                None => private.push((old, new)),
            }
        }
        self.locks.add_origins(origins, &private);
    }
}
