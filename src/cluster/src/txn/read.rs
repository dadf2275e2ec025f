//! The view of the data that one statement reads: its catalog, and the snapshots of shards with the transaction's own writes.

use super::ids::SnapshotMoment;
use super::row_locks::{RowLocker, TxnLocks};
use super::{RowRef, Txn};
use crate::data::DataGroup;
use crate::layout::Layouts;
use crate::leases::Lease;
use crate::read_snapshots::outdated;
use crate::serializable::Footprint;
use crate::txn::buffer::Written;
use crate::{ExportedSnapshot, KeyPart, Usage};
use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, Isolation, Result, RowId, ShardId, TableId, Term, Timestamp, TxnId};
use quiver_catalog::{Catalog, Database, Index, IndexMethod, KeyColumn, PartitionDirectory, Table};
use quiver_storage::{ComputedValues, KeyDef, RowFilter, Snapshot, TableLayout};
use std::sync::Arc;

/// A catalog and a read timestamp that belong together, overlaid with the transaction's own writes. The snapshot of each shard is
/// taken once, so a table that appears twice in a statement has the same rows both times. Cheap to clone.
#[derive(Clone)]
pub struct ReadView(Arc<Inner>);

quiver_base::opaque_debug!(ReadView);

struct Inner {
    catalog: Arc<Catalog>,
    database: Arc<Database>,
    source: SnapshotSource,
    lease: Arc<Lease>,
    layouts: Arc<Layouts>,
    /// The time at which rows count as expired.
    clock_us: i64,
    snapshots: Mutex<HashMap<ShardId, Arc<Snapshot>>>,
    footprint: Option<Arc<Mutex<Footprint>>>,
    locks: Arc<TxnLocks>,
    isolation: Isolation,
}

/// The source of snapshots: a data group, and the uncommitted writes of the reading transaction.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotSource {
    pub(crate) group: Arc<DataGroup>,
    /// The transaction's id in the log, once it has staged rows.
    pub(crate) staged: Option<TxnId>,
    pub(crate) own: Arc<Written>,
    /// See [`DataGroup::installs`].
    pub(crate) installs: u64,
    /// The term in which this node was the leader when it took the snapshot, or 0.
    pub(crate) term: Term,
    /// The committed catalog of the current statement.
    pub(crate) base: Arc<Catalog>,
    /// For a snapshot that lasts for a transaction, the committed catalog of its time.
    pub(crate) first: Option<Arc<Catalog>>,
}

impl SnapshotSource {
    /// Whether the transaction has made this row version.
    pub(crate) fn is_own(&self, row: RowRef) -> bool {
        self.own.shard(row.shard).is_some_and(|part| part.is_own(row.row))
    }

    /// Columns of rows that are locked, and thus in the newest state, or that the snapshot at `read_ts` shows.
    pub(crate) fn fetch(
        &self,
        read_ts: Timestamp,
        layout: &TableLayout,
        columns: &[ColumnId],
        shard: ShardId,
        rows: &[RowId],
    ) -> Result<RecordBatch> {
        for read_ts in [read_ts, self.group.last_commit()] {
            let snapshot = self.snapshot(shard, read_ts);
            if let Some(found) = snapshot.find(rows)?.into_iter().collect::<Option<Vec<_>>>() {
                return snapshot.fetch(layout, &found, columns);
            }
        }
        if let [row] = rows {
            return Err(Error::internal(format!("row {row} of shard {shard} cannot be seen")));
        }
        // Some rows are in one snapshot, and some in the other.
        let (first, second) = rows.split_at(rows.len() / 2);
        let [first, second] = [first, second].map(|rows| self.fetch(read_ts, layout, columns, shard, rows));
        let parts = [first?, second?];
        Ok(concat_batches(parts[0].schema_ref(), &parts)?)
    }

    /// The snapshot of a shard at a timestamp, with the transaction's own writes. A shard that has never been written to does not
    /// exist yet, and reads as empty.
    pub(crate) fn snapshot(&self, shard: ShardId, read_ts: Timestamp) -> Arc<Snapshot> {
        let base = self.without_buffered(shard, read_ts);
        match self.own.shard(shard) {
            Some(own) if !own.is_empty() => {
                base.with_overlay(&own.inserts, own.deletes.clone(), &self.group.env.memory)
            }
            _ => base,
        }
    }

    /// The row that has each unique key, unless this transaction has deleted it. Rows that are still buffered in the session are
    /// not searched. The transaction's deletes are applied after the look-up, because hiding the newest version of a row
    /// beforehand would make the look-up examine all older versions.
    pub(crate) fn find_keys(
        &self,
        shard: ShardId,
        read_ts: Timestamp,
        layout: &TableLayout,
        key: &KeyDef,
        values: &[ArrayRef],
    ) -> Result<Vec<Option<RowId>>> {
        let found = self.without_buffered(shard, read_ts).lookup(layout, key, values)?;
        let own = self.own.shard(shard);
        let is_left = |row: &RowId| own.is_none_or(|own| !own.deletes.contains(row));
        Ok(found.into_iter().map(|hit| hit.map(|(row, _)| row).filter(is_left)).collect())
    }

    /// Whether a snapshot may lack rows, because this node has merged or dropped its shard or has replaced its whole state.
    fn is_overtaken(&self, shard: ShardId, snapshot: &Snapshot) -> bool {
        let is_merged = snapshot.is_outdated();
        let is_dropped = self.group.has_dropped(shard);
        let is_replaced = self.installs != self.group.installs();
        #[cfg(test)]
        let (is_merged, is_dropped, is_replaced) = {
            use crate::planted::{Bug, has};
            (
                is_merged && !has(Bug::HorizonIgnored),
                is_dropped && !has(Bug::DropIgnored),
                is_replaced && !has(Bug::InstallIgnored),
            )
        };
        is_merged || is_dropped || is_replaced
    }

    fn without_buffered(&self, shard: ShardId, read_ts: Timestamp) -> Arc<Snapshot> {
        match self.group.shard(shard) {
            Some(shard) => {
                shard.note_read();
                shard.snapshot(read_ts, self.staged)
            }
            None => Snapshot::empty(read_ts),
        }
    }
}

impl ReadView {
    pub(super) fn new(
        txn: &Txn,
        source: SnapshotSource,
        lease: Arc<Lease>,
        footprint: Option<Arc<Mutex<Footprint>>>,
    ) -> ReadView {
        ReadView(Arc::new(Inner {
            catalog: txn.catalog.clone(),
            database: txn.database.clone(),
            source,
            lease,
            layouts: txn.cluster.layouts.clone(),
            clock_us: txn.clock_us,
            snapshots: Mutex::default(),
            footprint,
            locks: txn.locks.clone(),
            isolation: txn.options.isolation,
        }))
    }

    /// Locks rows of this snapshot for the transaction.
    pub fn locker(&self) -> RowLocker<'_> {
        let Inner { locks, source, catalog, isolation, .. } = &*self.0;
        RowLocker { locks, source, catalog, isolation: *isolation, read_ts: self.read_ts(), attempt: None }
    }

    /// The table that stores some locked rows of one shard, and columns of these rows. They may be newer than the snapshot.
    pub fn fetch_locked(
        &self,
        shard: ShardId,
        rows: &[RowId],
        columns: impl FnOnce(&Table) -> Result<Vec<ColumnId>>,
    ) -> Result<(&Arc<Table>, RecordBatch)> {
        let (_, table) = self
            .0
            .catalog
            .owner_of(shard)
            .ok_or_else(|| Error::internal(format!("no table has shard {shard}")))?;
        Ok((table, self.0.source.fetch(self.read_ts(), &self.layout(table), &columns(table)?, shard, rows)?))
    }

    /// The database in which a scan finds the partitions of a table. A transaction with one snapshot keeps reading the partitions
    /// of that time if one of them has been detached or dropped since. It fails with 40001 if that would hide its own changes.
    pub fn database_with_partitions(&self, root: &Table) -> Result<&Arc<Database>> {
        let (Inner { source, database: own, .. }, id) = (&*self.0, self.0.database.id);
        let first = source.first.as_ref().filter(|first| !Arc::ptr_eq(first, &source.base));
        let Some((first, now)) =
            first.and_then(|first| first.databases.get(&id).zip(source.base.databases.get(&id)))
        else {
            return Ok(own);
        };
        let tree = |database: &Database| database.descendants(root.id);
        let (before, after) = (tree(first), tree(now));
        let remaining: HashSet<TableId> = after.iter().map(|it| it.id).collect();
        if before.iter().all(|it| remaining.contains(&it.id)) {
            return Ok(own);
        }
        let known: HashSet<ShardId> = before.iter().flat_map(|it| it.shards.iter().copied()).collect();
        let mut added = after.iter().flat_map(|it| &it.shards).filter(|shard| !known.contains(*shard));
        match added.any(|shard| source.own.shard(*shard).is_some())
            || !tree(own).iter().map(|it| it.id).eq(after.iter().map(|it| it.id))
        {
            true => Err(super::outdated(root)),
            false => Ok(first),
        }
    }

    /// The catalog, with the transaction's own DDL.
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.0.catalog
    }

    /// The session's database in that catalog.
    pub fn database(&self) -> &Arc<Database> {
        &self.0.database
    }

    /// This snapshot without the transaction's own writes.
    pub fn export(&self) -> ExportedSnapshot {
        let (catalog, term) = (self.0.source.first.clone(), self.0.source.term);
        ExportedSnapshot { lease: self.0.lease.clone(), clock_us: self.0.clock_us, term, catalog }
    }

    /// The moment of this snapshot.
    pub fn moment(&self) -> SnapshotMoment {
        let Inner { locks, source, lease, .. } = &*self.0;
        SnapshotMoment { locks: Arc::downgrade(locks), lease: Arc::downgrade(lease), term: source.term }
    }

    /// The read timestamp.
    pub fn read_ts(&self) -> Timestamp {
        self.0.lease.read_ts
    }

    /// Whether [`ReadView::note_read`] has any effect.
    pub fn records_reads(&self) -> bool {
        self.0.footprint.is_some()
    }

    /// In a serializable transaction, records that the result depends on the rows of a table that pass a filter, or on all rows
    /// if there is no filter.
    pub fn note_read(&self, table: &Table, filter: impl FnOnce() -> Option<Arc<dyn RowFilter>>) {
        if let Some(footprint) = self.0.footprint.as_ref().filter(|_| !table.is_temporary()) {
            let filter = filter();
            footprint.lock().reads_of(table).add_filter(filter);
        }
    }

    /// One snapshot for each shard, in the order of `table.shards`. Fails with 72000 if the statement has been running for too
    /// long, or if this node has merged or dropped the data that it would read.
    pub fn snapshots(&self, table: &Table) -> Result<Vec<Arc<Snapshot>>> {
        self.0.lease.check()?;
        self.refuse_replaced(table)?;
        let (source, read_ts) = (&self.0.source, self.read_ts());
        let mut taken = self.0.snapshots.lock();
        let mut snapshot = |shard: &ShardId| {
            if let Some(known) = taken.get(shard) {
                return Ok(known.clone());
            }
            let new = source.snapshot(*shard, read_ts);
            if source.is_overtaken(*shard, &new) {
                return Err(outdated());
            }
            let new = match self.0.layouts.expiry(table, self.0.clock_us)? {
                Some(expiry) => new.without_expired(&expiry),
                None => new,
            };
            taken.insert(*shard, new.clone());
            Ok(new)
        };
        table.shards.iter().map(&mut snapshot).collect()
    }

    /// Raises 40001 for a table that was truncated, rewritten or refreshed after the snapshot, in which it would seem empty.
    fn refuse_replaced(&self, table: &Table) -> Result<()> {
        let has_these_shards = |catalog: &Catalog| {
            Some(catalog.databases.get(&self.0.database.id)?.tables.get(&table.id)?.shards == table.shards)
        };
        match &self.0.source.first {
            Some(first)
                if has_these_shards(first) == Some(false)
                    && has_these_shards(&self.0.source.base) == Some(true) =>
            {
                Err(super::outdated(table))
            }
            _ => Ok(()),
        }
    }

    /// For each key of a partitioned table, its expression in the form by which filters recognise it; `None` for a column.
    pub fn partition_expressions<'a>(
        &self,
        table: &Table,
        directory: &'a PartitionDirectory,
    ) -> &'a [Option<Arc<dyn ComputedValues>>] {
        let compile = |key: &KeyColumn| {
            key.expression.as_ref()?;
            let index = Index {
                id: quiver_base::IndexId(0),
                name: table.name.clone(),
                method: IndexMethod::BTree,
                columns: vec![key.clone()],
                unique: false,
                options: Vec::new(),
                predicate: None,
                include: Vec::new(),
                nulls_equal: false,
                deferral: Default::default(),
            };
            // An expression that cannot be compiled prunes nothing.
            self.0.layouts.compiler()?.compile_key(table, &index, KeyPart::First).ok()
        };
        directory.expressions.get_or_init(|| table.partition_keys().iter().map(compile).collect())
    }

    /// The disk of this node's data directory.
    pub fn disk(&self) -> &Arc<quiver_base::DiskSpace> {
        self.0.locks.cluster.disk()
    }

    /// The usage counters of tables and indexes.
    pub fn usage(&self) -> &Usage {
        &self.0.layouts.usage
    }

    /// The table's layout for the storage engine.
    pub fn layout(&self, table: &Arc<Table>) -> Arc<TableLayout> {
        self.0.layouts.of(table)
    }
}
