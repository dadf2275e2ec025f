//! What one statement sees.

use crate::cuts::outdated;
use crate::data::DataGroup;
use crate::layout::Layouts;
use crate::leases::Lease;
use crate::serializable::Footprint;
use crate::txn::buffer::Written;
use crate::{Catalog, Database, ExportedSnapshot, Table, Usage};
use crate::{Index, IndexMethod, KeyColumn, KeyPart, PartitionDirectory};
use arrow::array::ArrayRef;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{Result, RowId, ShardId, Timestamp, TxnId};
use quiver_storage::{ComputedValues, KeyDef, RowFilter, Snapshot, TableLayout};
use std::sync::Arc;

/// A catalog and a read timestamp that belong together, with the transaction's own writes laid over. Every snapshot of a
/// shard is taken once, so a table that appears twice in a statement reads the same. Cheap to clone.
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
}

/// Where snapshots come from: a group, and what the reading transaction has not committed.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotSource {
    pub(crate) group: Arc<DataGroup>,
    /// Set once it has staged rows.
    pub(crate) staged: Option<TxnId>,
    pub(crate) own: Arc<Written>,
    /// See [`DataGroup::installs`].
    pub(crate) installs: u64,
    /// For a snapshot that lasts for a transaction, the committed catalogs of its time and of the current statement.
    pub(crate) catalogs: Option<[Arc<Catalog>; 2]>,
}

impl SnapshotSource {
    /// A shard at a timestamp with own writes. A shard that nobody has written to is not there yet: it is empty.
    pub(crate) fn snapshot(&self, shard: ShardId, read_ts: Timestamp) -> Arc<Snapshot> {
        let base = self.without_buffered(shard, read_ts);
        match self.own.shard(shard) {
            Some(own) if !own.is_empty() => {
                base.with_overlay(&own.inserts, own.deletes.clone(), &self.group.env.memory)
            }
            _ => base,
        }
    }

    /// The row that has each unique key, unless this transaction has ended it; without rows that are still in the session. Own deletes are
    /// taken off what was found: hidden before, the last version of a row would have all older ones looked at.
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
            Some(shard) => shard.snapshot(read_ts, self.staged),
            None => Snapshot::empty(read_ts),
        }
    }
}

impl ReadView {
    pub(crate) fn new(
        catalog: Arc<Catalog>,
        database: Arc<Database>,
        source: SnapshotSource,
        lease: Arc<Lease>,
        layouts: Arc<Layouts>,
        clock_us: i64,
        footprint: Option<Arc<Mutex<Footprint>>>,
    ) -> ReadView {
        ReadView(Arc::new(Inner {
            catalog,
            database,
            source,
            lease,
            layouts,
            clock_us,
            snapshots: Mutex::default(),
            footprint,
        }))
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
        let catalog = self.0.source.catalogs.as_ref().map(|[first, _]| first.clone());
        ExportedSnapshot { lease: self.0.lease.clone(), clock_us: self.0.clock_us, catalog }
    }

    /// The read timestamp.
    pub fn read_ts(&self) -> Timestamp {
        self.0.lease.read_ts
    }

    /// In a serializable transaction, records that the result depends on the rows of a table that pass a filter, or on all rows if there is none.
    pub fn note_read(&self, table: &Table, filter: impl FnOnce() -> Option<Arc<dyn RowFilter>>) {
        if let Some(footprint) = self.0.footprint.as_ref().filter(|_| !table.is_temporary()) {
            let filter = filter();
            footprint.lock().reads_of(table).add_filter(filter);
        }
    }

    /// One snapshot a shard, in the order of `table.shards`. 72000 once the statement has been running for too long, or if this node has merged or
    /// dropped what it would read.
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
        match &self.0.source.catalogs {
            Some([first, now])
                if has_these_shards(first) == Some(false) && has_these_shards(now) == Some(true) =>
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

    /// Counts what reads tables.
    pub fn usage(&self) -> &Usage {
        &self.0.layouts.usage
    }

    /// The table as storage wants it described.
    pub fn layout(&self, table: &Arc<Table>) -> Arc<TableLayout> {
        self.0.layouts.of(table)
    }
}
