//! A transaction of one session: buffered writes, own DDL, locks, savepoints, commit.

pub(crate) mod buffer;
mod bypass;
mod clones;
mod commit;
mod deferred_keys;
mod edit_locks;
mod edits;
pub(crate) mod exclusions;
mod expiry;
mod fetch;
pub(crate) mod handle;
pub(crate) mod ids;
mod import;
mod insert;
pub(crate) mod lock_attempts;
mod locking;
mod logging;
mod mapping;
pub(crate) mod new_indexes;
mod new_keys;
mod own_keys;
mod partitions;
mod past;
pub(crate) mod read;
mod reader;
pub(crate) mod references;
pub(crate) mod refused_row;
pub(crate) mod row_locks;
pub(crate) mod savepoints;
pub(crate) mod snapshots;
pub(crate) mod temporary;
mod validation;

use crate::ReadView;
use crate::cluster::Cluster;
use crate::config::Durability;
use crate::data::{DataGroup, FIRST_TEMPORARY_SHARD};
use crate::leases::Lease;
use crate::read_snapshots::Reads;
use crate::serializable::Footprint;
use crate::txn::read::SnapshotSource;
use buffer::Buffer;
use own_keys::OwnKeys;
use parking_lot::Mutex;
use quiver_base::{
    ColumnId, Cut, DatabaseId, Error, GroupId, IndexId, Isolation, MemoryBudget, Reservation, Result, RowId,
    ShardId, SqlState, TableId, Term, TxnId,
};
use quiver_catalog::{Catalog, CatalogEdit, CatalogObject, Database, Table};
use quiver_storage::TableLayout;
use row_locks::TxnLocks;
use savepoints::{Mark, Undoable};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The options with which a transaction begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct TxnOptions {
    /// Isolation level.
    pub isolation: Isolation,
    /// Whether writes fail with 25006.
    pub read_only: bool,
    /// The value of lock_timeout. A longer wait for a lock fails with 55P03.
    pub lock_timeout: Option<Duration>,
    /// The id of the transaction's session, or 0 if it has none. Deadlock detection uses it to include the session's other locks.
    pub session: u64,
    /// The requirements for the transaction's reads on a follower.
    pub reads: Reads,
}

/// Identifies a row version in a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RowRef {
    /// The shard that holds the row.
    pub shard: ShardId,
    /// The row's id in its shard.
    pub row: RowId,
}

/// How an insert treats a row whose key already exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConflictMode {
    /// Fail with 23505 and PostgreSQL's DETAIL line.
    Error,
    /// Report conflicts on the named keys, or on all keys if the list is empty, and insert the other rows.
    /// A conflict on any other key still raises 23505.
    Report(Vec<IndexId>),
    /// As `Report`, for a statement that goes on to set a key of the existing rows. It also waits for FOR KEY SHARE.
    ReportToSetKey(Vec<IndexId>),
    /// Report conflicts on the named keys and insert the other rows, as `Report` does, but do not keep the existing rows locked.
    Skip(Vec<IndexId>),
}

/// The row with which an inserted row conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prior {
    /// An existing row. It is either committed and now locked by this transaction, or was written earlier by this transaction.
    Row(RowRef),
    /// A row of this same batch, by position.
    SameBatch(usize),
}

/// Which rows of a batch were inserted.
#[derive(Clone, Debug, Default)]
pub struct InsertOutcome {
    /// The positions of the inserted rows in ascending order, each with its new row version.
    pub inserted: Vec<(usize, RowRef)>,
    /// The positions of the rows that were left out because of a key conflict, in ascending order.
    pub conflicts: Vec<(usize, Prior)>,
}

/// A transaction. Dropping it rolls it back. Its writes, locks and checks happen on the leader. On a follower, it can only read.
#[derive(Debug)]
pub struct Txn {
    cluster: Arc<Cluster>,
    group: Arc<DataGroup>,
    database_id: DatabaseId,
    options: TxnOptions,
    locks: Arc<TxnLocks>,
    /// The term in which this node was the leader when it took the snapshot, or 0.
    snapshot_term: Term,
    /// The term in which catalog objects were locked. A commit in another one is refused.
    meta_term: Option<Term>,
    buffer: Buffer,
    own_keys: OwnKeys,
    /// The columns that upserts have overwritten without reading them.
    unread_columns: hashbrown::HashSet<(TableId, ColumnId)>,
    import: import::Import,
    early_segments: Vec<import::EarlySegment>,
    /// The vectors that the gateway of the current statement has withheld.
    parcel: Option<Arc<crate::bypass::Parcel>>,
    /// Whether the buffer has placeholders for some of them.
    has_placeholders: bool,
    /// The transaction's id in the log, once it has staged rows there.
    staged: Option<TxnId>,
    edits: Vec<CatalogEdit>,
    /// The number of `edits` that earlier statements have made.
    edits_before: usize,
    /// The catalog objects that the transaction has changed, with the versions on which the changes are based.
    made_from: BTreeMap<CatalogObject, Option<u64>>,
    /// Whether another transaction changed the catalog before the statement had its locks.
    catalog_changed_meanwhile: bool,
    /// Set if the current statement [lets writers pass](Txn::let_writers_pass).
    online: Option<edits::OnlineStatement>,
    /// The committed catalog on which `catalog` is based.
    base: Arc<Catalog>,
    catalog: Arc<Catalog>,
    database: Arc<Database>,
    lease: Arc<Lease>,
    has_snapshot: bool,
    /// The committed catalog at the time of a snapshot that lasts for the whole transaction.
    snapshot_catalog: Option<Arc<Catalog>>,
    /// Whether it was made by [`Txn::reader`] or [`Txn::as_of`].
    is_reader: bool,
    /// The buffered rows and the staged ones that queries read in place of the present ones. See [`Txn::hide_writes_since`].
    earlier_writes: Option<(Arc<buffer::Written>, Option<TxnId>)>,
    /// How often the transaction has begun to stage rows.
    stagings: u64,
    past: Option<Box<past::Reading>>,
    /// The time at which rows count as expired, in microseconds since 1970.
    clock_us: i64,
    /// See [`DataGroup::installs`].
    installs: u64,
    savepoints: Vec<Mark>,
    memory: Reservation,
    /// The memory for deferred keys, and for the rows that the transaction removes from its clones.
    bookkeeping: Reservation,
    /// The peak memory of the transaction's deletes and of the links between its row versions.
    deletes_memory: Reservation,
    /// The session's own transactional state.
    undoable: Option<Arc<dyn Undoable>>,
    /// Values that are dropped with the transaction.
    kept: Vec<Box<dyn Any + Send + Sync>>,
    /// The session's temporary objects.
    temporary: Option<Arc<temporary::TemporarySpace>>,
    /// The mapped files of its session, which a [reader](Txn::reader) has too.
    mapped: Option<Arc<quiver_storage::MappedRows>>,
    /// The ascending positions in `edits` of those that concern temporary objects.
    temporary_edits: Vec<usize>,
    duplicates: deferred_keys::Duplicates,
    /// The indexes whose files a cloned shard has inherited. The commit does not wait for them to be built.
    cloned_indexes: hashbrown::HashSet<(ShardId, IndexId)>,
    /// The reads and writes of a serializable transaction since its snapshot.
    footprint: Option<Arc<Mutex<Footprint>>>,
}

/// How long a rollback waits for the bucket to take the entry that discards its staged rows.
const ABORT_WAIT_MAX: Duration = Duration::from_millis(250);

impl Txn {
    /// The privileges of `role`, by the catalog that this transaction sees.
    pub fn access(&self, role: u32) -> quiver_catalog::Access {
        quiver_catalog::Access::new(self.catalog(), self.database(), role)
    }

    pub(crate) fn new(cluster: Arc<Cluster>, database_id: DatabaseId, options: TxnOptions) -> Txn {
        let base = cluster.replica.meta.catalog();
        let database = base.databases.get(&database_id).cloned().unwrap_or_else(|| {
            // The database was dropped after the session connected. The first statement reports the error.
            Arc::new(Database::new(database_id, "", quiver_catalog::BOOTSTRAP_ROLE, GroupId(1)))
        });
        let group = cluster.replica.data_group(database.group);
        let installs = group.installs();
        let lease = Arc::new(group.leases.take(|| group.last_commit()));
        let (memory, bookkeeping) = (cluster.memory().empty(), cluster.memory().empty());
        let locks = TxnLocks::new(&cluster, &group, database_id, &options);
        Txn {
            cluster,
            group,
            database_id,
            options,
            locks,
            snapshot_term: Term(0),
            meta_term: None,
            buffer: Buffer::default(),
            own_keys: OwnKeys::default(),
            unread_columns: Default::default(),
            import: import::Import::Off,
            early_segments: Vec::new(),
            parcel: None,
            has_placeholders: false,
            staged: None,
            edits: Vec::new(),
            edits_before: 0,
            made_from: BTreeMap::new(),
            catalog_changed_meanwhile: false,
            online: None,
            catalog: base.clone(),
            base,
            database,
            lease,
            has_snapshot: false,
            snapshot_catalog: None,
            is_reader: false,
            earlier_writes: None,
            stagings: 0,
            past: None,
            clock_us: crate::usage::now_us(),
            installs,
            savepoints: Vec::new(),
            memory,
            deletes_memory: bookkeeping.budget().empty(),
            bookkeeping,
            undoable: None,
            kept: Vec::new(),
            temporary: None,
            mapped: None,
            temporary_edits: Vec::new(),
            duplicates: Default::default(),
            cloned_indexes: Default::default(),
            footprint: None,
        }
    }

    /// Reserves its rows and locks from `memory` in place of the node's. Call it before the first statement.
    pub fn reserve_from(&mut self, memory: &Arc<MemoryBudget>) {
        (self.memory, self.bookkeeping, self.deletes_memory) =
            (memory.empty(), memory.empty(), memory.empty());
        self.locks.set.count_in(memory.empty());
    }

    /// Takes the snapshot that the next statement reads. READ COMMITTED takes a new one, and the other levels keep the first.
    pub async fn begin_statement(&mut self) -> Result<()> {
        self.show_writes();
        if self.is_reader {
            return self.follow_current_rules();
        }
        self.online = None;
        self.advance_clock();
        self.check_temporary_space()?;
        self.begin_footprint();
        if self.follows() {
            return Box::pin(self.begin_statement_here()).await;
        }
        self.cluster.leadership.wait_readable(&self.group).await?;
        self.installs = self.group.installs();
        (self.edits_before, self.catalog_changed_meanwhile) = (self.edits.len(), false);
        loop {
            let view = self.cluster.replica.meta.view();
            for (txn, _) in view.decisions.iter().filter(|(_, group)| **group == self.group.id) {
                self.group.wait_resolved(*txn).await;
            }
            let reads_newest = !self.has_snapshot || self.options.isolation == Isolation::ReadCommitted;
            // The transaction's initial lease can be reused if it is still new and nothing has been committed since.
            let will_do =
                !self.has_snapshot && self.lease.read_ts == self.group.last_commit() && self.lease.is_new();
            if reads_newest {
                self.snapshot_term = *self.group.term.borrow();
            }
            if reads_newest && !will_do {
                self.lease = Arc::new(self.group.leases.take(|| self.group.last_commit()));
            }
            // A transaction that changed both the catalog and rows in the meantime must be seen whole.
            if self.cluster.replica.meta.catalog().version == view.catalog.version {
                if !self.has_snapshot && self.options.isolation != Isolation::ReadCommitted {
                    self.snapshot_catalog = Some(view.catalog.clone());
                }

                self.has_snapshot = true;
                self.options.reads.seen = Cut { catalog: view.catalog.version, ts: self.lease.read_ts };
                return self.rebase(view.catalog);
            }
        }
    }

    /// Whether the transaction runs on a follower, where it can only read. A follower's session stays in that mode after an
    /// election, until its node starts serving as the leader.
    fn follows(&self) -> bool {
        let is_being_elected = || self.options.reads.since.is_some() && !self.cluster.leadership.is_serving();
        self.cluster.replica.has_other_nodes() && (self.group.term.borrow().0 == 0 || is_being_elected())
    }

    /// Takes the snapshot that the next statement reads, on a follower node.
    async fn begin_statement_here(&mut self) -> Result<()> {
        if self.has_snapshot && self.options.isolation != Isolation::ReadCommitted {
            return Ok(());
        }
        let (known, catalog) =
            self.cluster.read_snapshots.for_follower_read(&self.group, &self.options.reads).await?;
        self.cluster.read_snapshots.note_follower_read();
        self.installs = known.installs;
        self.lease = Arc::new(self.group.leases.take(|| known.cut.ts));
        self.options.reads.seen = known.cut;
        self.has_snapshot = true;
        self.rebase(catalog)
    }

    /// Waits until this node has applied everything that the next statement must see. That statement then sends no request of its
    /// own to the leader.
    pub async fn catch_up(&self) -> Result<()> {
        if self.follows() {
            self.cluster.read_snapshots.for_follower_read(&self.group, &self.options.reads).await?;
        }
        Ok(())
    }

    /// Sets the requirements for later reads on a follower.
    pub fn set_reads(&mut self, reads: Reads) {
        let seen = self.options.reads.seen.max(reads.seen);
        self.options.reads = Reads { seen, ..reads };
    }

    /// The last read snapshot that the transaction has used.
    pub fn last_cut(&self) -> Cut {
        self.options.reads.seen
    }

    /// Changes the modes of a transaction that has not read or written yet. It keeps its locks, and takes its snapshot later.
    pub fn set_modes(&mut self, isolation: Isolation, read_only: bool) {
        (self.options.isolation, self.options.read_only) = (isolation, read_only);
        self.locks.is_read_only.store(read_only, Ordering::Relaxed);
        (self.has_snapshot, self.snapshot_catalog, self.footprint) = (false, None, None);
    }

    /// Sets how long the transaction waits for a lock.
    pub fn set_lock_timeout(&mut self, timeout: Option<Duration>) {
        self.locks.set_timeout(timeout);
    }

    /// The data that the current statement sees, including the transaction's own writes.
    pub fn read_view(&self) -> ReadView {
        self.view(self.lease.clone(), self.footprint.clone())
    }

    /// The newest committed data, with the transaction's own writes. A rewrite uses it so as not to miss the commits that
    /// happened while it waited for a lock.
    pub fn newest_view(&self) -> ReadView {
        self.view(Arc::new(self.group.leases.take(|| self.group.last_commit())), None)
    }

    fn view(&self, lease: Arc<Lease>, footprint: Option<Arc<Mutex<Footprint>>>) -> ReadView {
        let first = self.snapshot_catalog.clone().filter(|_| Arc::ptr_eq(&lease, &self.lease));
        let mut source = SnapshotSource { first, ..self.source() };
        if let Some(earlier) = &self.earlier_writes {
            (source.own, source.staged) = earlier.clone();
        }
        ReadView::new(self, source, lease, footprint)
    }

    /// Whether each statement takes a new snapshot.
    pub fn reads_committed(&self) -> bool {
        self.options.isolation == Isolation::ReadCommitted && !self.is_reader
    }

    /// The catalog, including the transaction's own DDL.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.catalog.clone()
    }

    /// The database, including the transaction's own DDL.
    pub fn database(&self) -> Arc<Database> {
        self.database.clone()
    }

    /// Whether anything was written.
    pub fn has_writes(&self) -> bool {
        self.staged.is_some() || !self.edits.is_empty() || !self.buffer.is_flushed()
    }

    fn source(&self) -> SnapshotSource {
        SnapshotSource {
            group: self.group.clone(),
            staged: self.staged,
            own: self.buffer.written().clone(),
            installs: self.installs,
            term: self.snapshot_term,
            base: self.base.clone(),
            first: None,
        }
    }

    fn layout(&self, table: &Arc<Table>) -> Arc<TableLayout> {
        self.cluster.layouts.of(table)
    }

    fn schema_name(&self, table: &Table) -> String {
        self.database.schemas.get(&table.schema).map(|schema| schema.name.clone()).unwrap_or_default()
    }

    /// Keeps a value alive until the transaction ends, whether it commits or not.
    pub fn keep(&mut self, held: impl Any + Send + Sync) {
        self.kept.push(Box::new(held));
    }

    fn pin_term(&self) -> Result<Term> {
        self.locks.pin_term(&self.group)
    }

    fn pin_meta_term(&mut self) -> Result<Term> {
        let term = match self.meta_term {
            Some(term) => term,
            None => self.cluster.replica.meta.leader_term()?,
        };
        self.meta_term = Some(term);
        Ok(term)
    }

    fn refuse_read_only(&self) -> Result<()> {
        if self.options.read_only { Err(read_only()) } else { Ok(()) }
    }

    fn is_own(&self, row: &RowRef) -> bool {
        self.buffer.shard(row.shard).is_some_and(|part| part.is_own(row.row))
    }

    /// The bytes of all row versions that this transaction has written. A rollback to a savepoint does not reduce them.
    pub fn added_bytes(&self) -> usize {
        self.buffer.added_bytes
    }

    /// Whether this transaction has deleted or replaced one of these row versions.
    pub fn has_ended(&self, rows: &[RowRef]) -> bool {
        rows.iter().any(|row| self.buffer.is_deleted(row.shard, row.row))
    }

    /// Whether all these rows, which other transactions wrote, still exist in the newest committed state.
    fn are_live(&self, rows: &[RowRef]) -> bool {
        let mut by_shard: BTreeMap<ShardId, Vec<RowId>> = BTreeMap::new();
        for row in rows {
            by_shard.entry(row.shard).or_default().push(row.row);
        }
        by_shard.iter().all(|(shard, rows)| {
            self.group.shard(*shard).is_some_and(|shard| shard.are_live(rows).into_iter().all(|live| live))
        })
    }

    /// Deletes locked row versions, and returns their number. A row that is listed twice counts once.
    pub async fn delete(&mut self, table: &Arc<Table>, rows: &[RowRef]) -> Result<usize> {
        self.begin_write(table).await?;
        self.lock_for_removal(table, rows).await?;
        self.note_ended(table, rows)?;
        let ended = self.end_rows(rows)?;
        self.cluster.usage().deleted(self.database_id, table.id, ended);
        self.stage_if_large().await?;
        Ok(ended)
    }

    fn end_rows(&mut self, rows: &[RowRef]) -> Result<usize> {
        let ended = if let [only] = rows {
            self.buffer.delete(only.shard, vec![only.row])
        } else {
            let mut by_shard: BTreeMap<ShardId, Vec<RowId>> = BTreeMap::new();
            for row in rows {
                by_shard.entry(row.shard).or_default().push(row.row);
            }
            by_shard.into_iter().map(|(shard, rows)| self.buffer.delete(shard, rows)).sum()
        };
        let more = (self.buffer.delete_bytes() + self.locks.origin_bytes())
            .saturating_sub(self.deletes_memory.bytes());
        self.deletes_memory.try_grow("a transaction's deletes", more)?;
        Ok(ended)
    }

    /// Allocates an oid.
    pub fn new_oid(&mut self) -> u32 {
        self.cluster.ids.allocate_oid()
    }

    /// Allocates the shard ids for a table in a schema.
    pub fn new_shards(&mut self, schema: u32, count: usize) -> Vec<ShardId> {
        let offset = if schema == quiver_catalog::TEMPORARY_SCHEMA { FIRST_TEMPORARY_SHARD } else { 0 };
        let first = offset + self.cluster.ids.allocate_shards(count as u64);
        (first..first + count as u64).map(ShardId).collect()
    }

    /// Rolls the transaction back, and discards its staged rows.
    pub async fn rollback(self) {
        let Some(txn) = self.staged else { return };
        let abort = self.cluster.recovery.abort_staged(&self.group, txn);
        match self.cluster.replica.config.durability {
            Durability::Disk => abort.await,
            // The entry takes effect only once the bucket has it, but an outage must not hold back an error or a cancellation.
            Durability::Bucket => drop(tokio::time::timeout(ABORT_WAIT_MAX, abort).await),
        }
    }
}

impl Drop for Txn {
    fn drop(&mut self) {
        if self.is_reader {
            return;
        }
        self.cluster.sequences.own.forget(self.options.session, &self.edits, &[]);
        if let Some(txn) = self.staged {
            // Background maintenance aborts the staged rows, unless they have been committed or aborted already.
            self.cluster.recovery.unregister(txn);
            self.cluster.scheduler.wake();
        }
        // A cursor's plan may still refer to the locks.
        drop(self.locks.set.close());
        drop(self.locks.id.lock().take());
    }
}

fn read_only() -> Error {
    Error::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot execute a write in a read-only transaction")
}

fn outdated(table: &Table) -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        format!("table \"{}\" was changed by a concurrent transaction", table.name),
    )
}

fn concurrent_update() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}
