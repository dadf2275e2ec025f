//! Locks rows, and follows a row that another transaction has changed to its newest version.
//!
//! A running plan locks rows through its [`ReadView`](crate::ReadView), while its statement or a function holds the transaction.
//! The state that both need is therefore shared.

use super::ids::RunningId;
use super::lock_attempts::{LockAttempt, LockAttempts};
use super::read::SnapshotSource;
use super::{RowRef, TxnOptions, concurrent_update, outdated, read_only};
use crate::Cluster;
use crate::data::DataGroup;
use crate::link_list::LinkList;
use crate::locks::{Grant, LockSet, Mode, Resource};
use crate::row_refs::Link;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{
    DatabaseId, Error, Isolation, LockWait, Result, RowId, RowLock, ShardId, SqlState, TableLock, Term,
    Timestamp,
};
use quiver_catalog::{Catalog, Table};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The most rows that are locked together before they are checked.
const RUN_ROWS_MAX: usize = 1_024;

/// The result of locking a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locked {
    /// The row is locked, and the requested version is still valid.
    Same,
    /// Another transaction has updated the row. It is locked, and this is its newest version.
    Newer(RowRef),
    /// Another transaction has deleted the row.
    Gone,
    /// Another transaction holds the row, and it was skipped.
    Busy,
}

/// The source of the error for rows whose table or partition was truncated or rewritten after the statement's snapshot.
#[derive(Debug)]
pub struct ShardReplaced;

impl ShardReplaced {
    /// Whether this is the source of an error.
    pub fn has_caused(error: &Error) -> bool {
        std::error::Error::source(error).is_some_and(|source| source.is::<ShardReplaced>())
    }
}

impl std::fmt::Display for ShardReplaced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the shard has been replaced")
    }
}

impl std::error::Error for ShardReplaced {}

/// The locks of a transaction.
#[derive(Debug)]
pub(crate) struct TxnLocks {
    pub(super) set: LockSet,
    pub(super) attempts: LockAttempts,
    pub(super) cluster: Arc<Cluster>,
    pub(super) group: Arc<DataGroup>,
    pub(super) database: DatabaseId,
    /// The transaction's id, from its first use until the transaction ends.
    pub(super) id: Mutex<Option<RunningId>>,
    pub(super) is_read_only: AtomicBool,
    timeout: Mutex<Option<Duration>>,
    /// The term in which locks were taken. A commit in another one is refused.
    term: OnceLock<Term>,
    /// For each version that the transaction has made by an update, the committed version that it stems from. The ids ascend, and
    /// include those that a rollback to a savepoint has undone.
    origins: Mutex<HashMap<ShardId, LinkList>>,
    /// The same for the rows that no other transaction sees, which are temporary or newly inserted. Only cursors follow these.
    private_origins: Mutex<HashMap<ShardId, LinkList>>,
}

impl TxnLocks {
    pub(super) fn new(
        cluster: &Arc<Cluster>,
        group: &Arc<DataGroup>,
        database: DatabaseId,
        options: &TxnOptions,
    ) -> Arc<TxnLocks> {
        let set = cluster.locks.new_set(options.session);
        set.count_in(cluster.memory().empty());
        Arc::new(TxnLocks {
            set,
            attempts: LockAttempts::default(),
            cluster: cluster.clone(),
            group: group.clone(),
            database,
            id: Mutex::default(),
            is_read_only: AtomicBool::new(options.read_only),
            timeout: Mutex::new(options.lock_timeout),
            term: OnceLock::new(),
            origins: Mutex::default(),
            private_origins: Mutex::default(),
        })
    }

    pub(super) fn timeout(&self) -> Option<Duration> {
        *self.timeout.lock()
    }

    pub(super) fn set_timeout(&self, timeout: Option<Duration>) {
        *self.timeout.lock() = timeout;
    }

    pub(super) fn pin_term(&self, group: &DataGroup) -> Result<Term> {
        match self.term.get() {
            Some(term) => Ok(*term),
            None => group.leader_term().map(|term| *self.term.get_or_init(|| term)),
        }
    }

    /// Whether no other transaction can lock or write rows of a table, so that this one needs no locks on keys and rows.
    pub(super) fn is_alone_in(&self, table: &Table) -> bool {
        // Statements that name a partition write to it without a lock on its parent.
        table.is_temporary()
            || !table.is_partitioned()
                && self.set.holds(Resource::Table(self.database, table.id), TableLock::Exclusive.into())
    }

    /// The committed version from which one of the transaction's own versions stems. A row that it has inserted has none.
    pub(super) fn origin(&self, own: RowRef) -> Option<Link> {
        self.origins.lock().get(&own.shard)?.get(own)
    }

    pub(super) fn origin_bytes(&self) -> usize {
        self.origins
            .lock()
            .values()
            .chain(self.private_origins.lock().values())
            .map(LinkList::memory_bytes)
            .sum()
    }

    /// Records the origins of new versions. `private` has the old and the new versions of the rows that no other transaction
    /// sees.
    pub(super) fn add_origins(&self, versions: Vec<(RowRef, Link)>, private: &[(RowRef, RowRef)]) {
        for (old, new) in private {
            let mut origins = self.private_origins.lock();
            let row = first_version(&origins, *old);
            origins.entry(new.shard).or_default().push(*new, Link { row, keeps_keys: true });
        }
        let mut origins = self.origins.lock();
        for (own, origin) in versions {
            origins.entry(own.shard).or_default().push(own, origin);
        }
    }

    /// The committed versions that the transaction has replaced, each with its own version that `is_current`.
    pub(super) fn replaced(&self, is_current: impl Fn(RowRef) -> bool) -> LinkList {
        let mut replaced = LinkList::default();
        for (own, origin) in self.origins.lock().values().flat_map(LinkList::links) {
            if is_current(own) {
                replaced.push(origin.row, Link { row: own, ..origin });
            }
        }
        replaced.sort();
        replaced
    }

    /// The transaction's own version of a row, if it has one that `is_current`. The search begins with its latest updates.
    fn own_version(&self, row: RowRef, is_current: impl Fn(RowRef) -> bool) -> Option<RowRef> {
        [&self.origins, &self.private_origins].into_iter().find_map(|origins| {
            let origins = origins.lock();
            let origin = first_version(&origins, row);
            origins.values().find_map(|list| {
                list.runs().rev().filter_map(|run| run.source_of(origin)).find(|own| is_current(*own))
            })
        })
    }
}

fn first_version(origins: &HashMap<ShardId, LinkList>, row: RowRef) -> RowRef {
    origins.get(&row.shard).and_then(|list| list.get(row)).map_or(row, |it| it.row)
}

/// Locks the rows that one snapshot shows.
#[derive(Clone, Copy, Debug)]
pub struct RowLocker<'a> {
    pub(super) locks: &'a TxnLocks,
    pub(super) source: &'a SnapshotSource,
    pub(super) catalog: &'a Catalog,
    pub(super) isolation: Isolation,
    pub(super) read_ts: Timestamp,
    pub(super) attempt: Option<LockAttempt>,
}

/// How the rows of one table are locked.
#[derive(Clone, Copy)]
struct Request<'a> {
    table: &'a Table,
    lock: RowLock,
    wait: LockWait,
    /// Whether the caller can do without the locks if they lead to a deadlock.
    is_tentative: bool,
    term: Term,
}

impl RowLocker<'_> {
    /// Locks rows of a table in order. A transaction with one snapshot fails with 40001 for a row that has changed since.
    pub async fn lock(
        &self,
        table: &Table,
        rows: &[RowRef],
        lock: RowLock,
        wait: LockWait,
    ) -> Result<Vec<Locked>> {
        self.lock_all(table, rows, lock, wait, false).await
    }

    /// Locks the rows of a statement in an order of its own, before the statement locks them one by one. If that order leads to a
    /// deadlock, it [gives them back](RowLocker::undo), so that no transaction has to fail.
    pub async fn lock_in_advance(&self, table: &Table, rows: &[RowRef], lock: RowLock) -> Result<()> {
        let attempt = self.attempt.unwrap_or_else(|| self.begin_attempt());
        match self.within(Some(attempt)).lock_all(table, rows, lock, LockWait::Block, true).await {
            Err(error) if error.state() == SqlState::DEADLOCK_DETECTED => self.undo(attempt),
            locked => drop(locked?),
        }
        Ok(())
    }

    async fn lock_all(
        &self,
        table: &Table,
        rows: &[RowRef],
        lock: RowLock,
        wait: LockWait,
        is_tentative: bool,
    ) -> Result<Vec<Locked>> {
        if table.is_temporary() {
            return Ok(vec![Locked::Same; rows.len()]);
        }
        if self.locks.is_read_only.load(Ordering::Relaxed) {
            return Err(read_only());
        }
        let request =
            Request { table, lock, wait, is_tentative, term: self.locks.pin_term(&self.source.group)? };
        let _running = self.locks.attempts.request(self.attempt);
        let mut locked = Vec::with_capacity(rows.len());
        for rows in rows.chunk_by(|one, other| one.shard == other.shard) {
            match self.lock_tables(request, rows[0].shard).await? {
                true => self.lock_in_shard(request, rows, &mut locked).await?,
                false => locked.resize(locked.len() + rows.len(), Locked::Gone),
            }
        }
        Ok(locked)
    }

    /// Locks the table, and its partitions down to the one that has a shard. Returns false for a shard of another table, to which
    /// a row has moved. Fails if the shard has been truncated, rewritten or dropped meanwhile.
    async fn lock_tables(&self, Request { table, lock, .. }: Request<'_>, shard: ShardId) -> Result<bool> {
        let (mut levels, replaced) = (Vec::new(), || outdated(table).with_source(ShardReplaced));
        if !table.shards.contains(&shard) {
            let (database, leaf) = self.catalog.owner_of(shard).ok_or_else(replaced)?;
            let database = self.catalog.databases.get(&database).ok_or_else(replaced)?;
            levels.extend(std::iter::once(leaf).chain(database.ancestors(leaf)).map(|it| it.id));
            let Some(depth) = levels.iter().position(|id| *id == table.id) else {
                return if self.isolation == Isolation::ReadCommitted {
                    Ok(false)
                } else {
                    Err(outdated(table))
                };
            };
            levels.truncate(depth);
        }
        let mode = if lock.writes() { TableLock::RowExclusive } else { TableLock::RowShare };
        let tables = std::iter::once(table.id).chain(levels.into_iter().rev());
        let resources = tables.map(|id| Resource::Table(self.locks.database, id));
        self.locks.set.acquire(resources, mode.into(), self.locks.timeout()).await?;
        // A shard that the transaction has made itself is in neither committed catalog.
        let (newest, base) = (self.locks.cluster.replica.meta.catalog(), &self.source.base);
        match Arc::ptr_eq(&newest, base) || newest.owner_of(shard).is_some() || base.owner_of(shard).is_none()
        {
            true => Ok(true),
            false => Err(replaced()),
        }
    }

    /// Most rows are free and unchanged, so they are locked in runs. A run ends before any other row, because locks must be taken
    /// in order, or two statements that lock the same rows in the same order could deadlock.
    async fn lock_in_shard(
        &self,
        request: Request<'_>,
        mut rows: &[RowRef],
        locked: &mut Vec<Locked>,
    ) -> Result<()> {
        let (set, mode, mut run_rows) = (&self.locks.set, Mode::from(request.lock), RUN_ROWS_MAX);
        let is_alone = self.locks.is_alone_in(request.table);
        while let Some(first) = rows.first() {
            set.pack_if_many();
            let run = &rows[..run_rows.min(rows.len())];
            let run = &run[..run.iter().take_while(|row| !self.source.is_own(**row)).count()];
            let mut grants = Vec::with_capacity(run.len());
            if is_alone {
                grants.resize(run.len(), Grant::Held);
            } else {
                set.reserve(run.len().max(1))?;
                set.try_acquire_each(&mut run.iter().copied().map(Resource::Row), mode, |it| grants.push(it));
            }
            let taken = &run[..grants.len()];
            taken.iter().for_each(|row| self.extend_key_share(request, *row));
            let ids: Vec<RowId> = taken.iter().map(|it| it.row).collect();
            let are_live =
                self.source.group.shard(first.shard).map(|it| it.are_live(&ids)).unwrap_or_default();
            let unchanged = are_live.into_iter().take_while(|is_live| *is_live).count();
            grants.drain(unchanged..).rev().for_each(|grant| set.give_back(grant, mode));
            locked.resize(locked.len() + unchanged, Locked::Same);
            rows = &rows[unchanged..];
            run_rows = (2 * unchanged).clamp(1, RUN_ROWS_MAX);
            if unchanged == 0 || unchanged < run.len() {
                locked.push(Box::pin(self.lock_one(request, rows[0])).await?);
                rows = &rows[1..];
            }
        }
        Ok(())
    }

    /// FOR KEY SHARE does not wait for an update, which may have passed on the row's locks already.
    fn extend_key_share(&self, Request { lock, term, .. }: Request<'_>, row: RowRef) {
        if lock == RowLock::KeyShare
            && let Some(next) = self.source.group.successors.of(term, row)
        {
            self.locks.cluster.locks.extend_to(row, next.row);
        }
    }

    /// Locks a row that may be busy, changed or the transaction's own.
    async fn lock_one(&self, request: Request<'_>, first: RowRef) -> Result<Locked> {
        if self.source.is_own(first) {
            // Other transactions know the row by its committed version, on which they may hold FOR KEY SHARE.
            let Some(origin) = self.locks.origin(first) else { return Ok(Locked::Same) };
            return Ok(self.take(request, origin.row).await?.map_or(Locked::Busy, |_| Locked::Same));
        }
        let mut grant = Grant::Held;
        let locked = self.lock_newest(request, first, &mut grant).await;
        if !matches!(locked, Ok(Locked::Same | Locked::Newer(_))) {
            self.locks.set.give_back(grant, request.lock.into());
        }
        locked
    }

    /// Follows a row until it has locked a version that is still the newest. `grant` is the last new lock that it has taken.
    async fn lock_newest(&self, request: Request<'_>, first: RowRef, grant: &mut Grant) -> Result<Locked> {
        let (mut row, mut is_locked, mut still_counts, mut has_waited) = (first, false, true, false);
        loop {
            if !self.is_newest(row)? {
                let Some(next) = self.successor(request, row)? else { return Ok(Locked::Gone) };
                still_counts &= next.keeps_keys && request.lock == RowLock::KeyShare && !has_waited;
                if !still_counts && self.isolation != Isolation::ReadCommitted {
                    return Err(concurrent_update());
                }
                if next.row.shard != row.shard && !self.lock_tables(request, next.row.shard).await? {
                    return Ok(Locked::Gone);
                }
                (row, is_locked) = (next.row, false);
                continue;
            }
            if is_locked {
                return Ok(if still_counts { Locked::Same } else { Locked::Newer(row) });
            }
            // If the new version has inherited the lock, the transaction keeps its turn.
            if *grant != Grant::New(self.locks.cluster.locks.resolve(Resource::Row(row))) {
                self.locks.set.give_back(std::mem::replace(grant, Grant::Held), request.lock.into());
            }
            // FOR KEY SHARE waits only for the strongest lock, and an update under that lock counts as one of the key.
            let mut taken = self.locks.set.try_acquire(Resource::Row(row), request.lock.into());
            if taken.is_none() {
                (has_waited, taken) = (true, self.take(request, row).await?);
            }
            match taken {
                None => return Ok(Locked::Busy),
                Some(Grant::Held) => {}
                Some(new) => *grant = new,
            }
            self.extend_key_share(request, row);
            is_locked = true;
        }
    }

    /// Takes the lock on one version. Returns `None` if the row is skipped.
    async fn take(
        &self,
        Request { table, lock, wait, is_tentative, .. }: Request<'_>,
        row: RowRef,
    ) -> Result<Option<Grant>> {
        let (set, resource) = (&self.locks.set, Resource::Row(row));
        match (set.try_acquire(resource, lock.into()), wait) {
            (None, LockWait::Block) if is_tentative => {
                set.wait_tentatively(resource, lock.into(), self.locks.timeout()).await.map(Some)
            }
            (None, LockWait::Block) => {
                set.wait_for(resource, lock.into(), self.locks.timeout()).await.map(Some)
            }
            (None, LockWait::Fail) => {
                let message = format!("could not obtain lock on row in relation \"{}\"", table.name);
                Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, message))
            }
            (grant, _) => Ok(grant),
        }
    }

    /// Whether a version is the newest committed one. This asks a snapshot and not the shard, because the shards of a commit do
    /// not change at the same moment.
    fn is_newest(&self, row: RowRef) -> Result<bool> {
        let group = &self.source.group;
        let Some(shard) = group.shard(row.shard) else { return Ok(false) };
        Ok(shard.snapshot(group.last_commit(), None).find(&[row.row])?[0].is_some())
    }

    /// The version that has replaced one that has ended, or `None` if the row has been deleted.
    fn successor(&self, Request { lock, term, .. }: Request<'_>, row: RowRef) -> Result<Option<Link>> {
        let successors = &self.source.group.successors;
        match successors.of(term, row) {
            Some(next) => Ok(Some(next)),
            None if self.source.term != term || !successors.is_complete_for(self.read_ts) => {
                Err(concurrent_update())
            }
            None if self.isolation == Isolation::ReadCommitted => Ok(None),
            None if !lock.writes() => Err(concurrent_update()),
            None => Err(Error::new(
                SqlState::SERIALIZATION_FAILURE,
                "could not serialize access due to concurrent delete",
            )),
        }
    }

    /// The version that the transaction sees of a row that it has locked. Returns `None` if it has deleted the row.
    pub fn current_version(&self, row: RowRef) -> Option<RowRef> {
        if !self.has_ended(row) {
            return Some(row);
        }
        self.locks.own_version(row, |own| self.source.is_own(own) && !self.has_ended(own))
    }

    /// Whether the transaction has updated or deleted a row version.
    pub fn has_ended(&self, row: RowRef) -> bool {
        self.source.own.shard(row.shard).is_some_and(|it| it.deletes.contains(&row.row))
    }

    /// Whether the snapshot shows a row version.
    pub fn is_visible(&self, row: RowRef) -> Result<bool> {
        Ok(self.source.snapshot(row.shard, self.read_ts).find(&[row.row])?.iter().all(Option::is_some))
    }

    /// Begins an attempt whose locks may be [given back](RowLocker::undo).
    pub fn begin_attempt(&self) -> LockAttempt {
        self.locks.attempts.begin(|| self.locks.set.mark())
    }

    /// The same locker, with its locks counting as those of an attempt.
    pub fn within(self, attempt: Option<LockAttempt>) -> Self {
        RowLocker { attempt, ..self }
    }

    /// Releases the row locks of an attempt. They stay if another part of the statement has asked for locks meanwhile.
    pub fn undo(&self, attempt: LockAttempt) {
        let release =
            |mark| self.locks.set.release_since(mark, |resource, _| matches!(resource, Resource::Row(_)));
        self.locks.attempts.undo(attempt, release);
    }
}
