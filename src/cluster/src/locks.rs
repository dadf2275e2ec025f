//! The leader's locks on catalog objects, names, keys and rows. They live in memory, and each belongs to a [`LockSet`], which
//! releases them when it is dropped. This module does not know what the resources are.

pub(crate) mod advisory;
pub(crate) mod modes;
mod online;
mod packs;
mod table;

pub(crate) use modes::Mode;
pub(crate) use table::ListedLock;

use crate::RowRef;
use crate::locks::advisory::AdvisoryKey;
use parking_lot::Mutex;
use quiver_base::{DatabaseId, Error, IndexId, Reservation, Result, SqlState, TableId};
use quiver_catalog::CatalogObject;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use table::{Attempt, LockTable};

/// A lockable resource. Keys and names are identified by their hashes, so a collision can cause a wait, but never a wrong result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Resource {
    /// A table, sequence or view.
    Table(DatabaseId, TableId),
    /// The definition of any other object.
    Object(CatalogObject),
    /// The existence of such an object. DDL that refers to the object shares this lock, and DDL that drops it takes it
    /// exclusively.
    Existence(CatalogObject),
    Name(u32, u64),
    Key(IndexId, u64),
    Row(RowRef),
    Advisory(AdvisoryKey),
}

impl Resource {
    /// The lock on a unique key. The database is part of the hash, because the copies of a template have the same index oids.
    pub(crate) fn key(database: DatabaseId, index: IndexId, hash: u64) -> Resource {
        Resource::Key(index, hash ^ u64::from(database.0))
    }
}

/// Identifies one of a session's lock sets. For deadlock detection, a session that waits with one set waits with all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Owner {
    session: u64,
    set: u64,
}

/// Marks the synthetic session ids of the sets that belong to no session.
const NO_SESSION: u64 = 1 << 63;
/// The memory of one held lock, in bytes: its slot in the table and its place in the list of its owner.
const LOCK_BYTES: usize = 112;
/// The most locks that are processed in one batch, during which other sessions cannot use the lock table.
const LOCKS_AT_ONCE: usize = 4_096;

/// A set packs its locks whenever it has gained this many.
const LOCKS_BEFORE_PACKING: usize = 8_192;

/// How a request waits. `online.rs` explains the two that yield.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Waiting {
    InTurn,
    /// It keeps its turn, but is withdrawn if that resolves a deadlock.
    Tentative,
    Yielding,
    /// It yields, and is withdrawn if that resolves a deadlock.
    Retreating,
}

/// All locks of a node.
#[derive(Debug, Default)]
pub struct Locks {
    table: Mutex<LockTable>,
    next_set: AtomicU64,
}

impl Locks {
    /// Creates an empty lock set for a session. If `session` is 0, the set belongs to no session.
    pub(crate) fn new_set(self: &Arc<Self>, session: u64) -> LockSet {
        let set = self.next_set.fetch_add(1, Ordering::Relaxed) + 1;
        let session = if session == 0 { NO_SESSION | set } else { session };
        LockSet::new(self.clone(), Owner { session, set }, Held::default())
    }

    /// The other sessions that a session waits for.
    pub fn blockers(&self, session: u64) -> Vec<u64> {
        let mut blockers = self.table.lock().blockers(session);
        blockers.sort_unstable();
        blockers.dedup();
        blockers.retain(|session| session & NO_SESSION == 0);
        blockers
    }

    /// The resource that a session waits for.
    pub(crate) fn awaited(&self, session: u64) -> Option<Resource> {
        self.table.lock().awaited(session)
    }

    /// The locks that sessions hold or wait for. Locks on keys and rows are listed only if they have waiters.
    pub(crate) fn list(&self) -> Vec<ListedLock> {
        let mut list = self.table.lock().list();
        list.retain(|lock| lock.session & NO_SESSION == 0);
        list
    }

    /// The numbers of locked resources and of owners that wait.
    pub fn counts(&self) -> (usize, usize) {
        self.table.lock().counts()
    }

    /// The resource under which the locks on this one are kept. The versions of a row may share one.
    pub(crate) fn resolve(&self, resource: Resource) -> Resource {
        self.table.lock().resolve(resource)
    }

    /// Lets new row versions inherit the holders and waiters of the old ones. The transaction that has replaced them calls this
    /// before it commits.
    pub(crate) fn pass_on(&self, versions: impl Iterator<Item = (RowRef, RowRef)>) {
        let mut versions = versions.peekable();
        while versions.peek().is_some() {
            let mut table = self.table.lock();
            versions.by_ref().take(LOCKS_AT_ONCE).for_each(|(old, new)| table.pass_on(old, new));
        }
    }

    /// Like `pass_on` for one row, but for a transaction that may have locked the row only after that call.
    pub(crate) fn extend_to(&self, old: RowRef, new: RowRef) {
        self.table.lock().extend_to(old, new);
    }
}

/// The locks of one transaction, or the advisory locks of one session. The tasks of a running plan may share a set.
#[derive(Debug)]
pub(crate) struct LockSet {
    locks: Arc<Locks>,
    owner: Owner,
    /// If both mutexes are needed, this one is locked before the lock table.
    held: Mutex<Held>,
    /// A set is in one queue at a time.
    turn_to_wait: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Held {
    /// In the order of the requests. It includes those that are still waiting or were given up, whose release does nothing.
    list: Vec<(Resource, Mode)>,
    /// The locks before this position stay in the list, because they precede a savepoint or could not be packed.
    packable_from: usize,
    /// The memory of each of its packs, in bytes.
    packs: Vec<usize>,
    /// The number of packs that precede the last savepoint, and therefore take no further locks.
    closed_packs: usize,
    gained: u64,
    memory: Option<Reservation>,
    /// Set when the transaction has ended, although one of its plans may still be running.
    is_closed: bool,
}

impl Held {
    fn push(&mut self, resource: Resource, mode: Mode) {
        self.list.push((resource, mode));
        self.gained += 1;
    }

    fn bytes(&self) -> usize {
        self.list.len() * LOCK_BYTES + self.packs.iter().sum::<usize>()
    }

    fn release_spare_memory(&mut self) {
        let bytes = self.bytes();
        self.memory.iter_mut().for_each(|memory| memory.shrink(memory.bytes().saturating_sub(bytes)));
    }
}

/// The locks that a set had at some time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockSavepoint {
    listed: usize,
    packs: usize,
}

/// Leaves the queue if the wait ends in any way but by getting the lock.
struct WaitGuard<'a>(&'a LockSet, Resource);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.locks.table.lock().leave_queue(self.0.owner, self.1);
    }
}

/// How a request has been granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    /// The set held the lock already.
    Held,
    /// The lock is new, and is kept under this resource.
    New(Resource),
}

impl LockSet {
    fn new(locks: Arc<Locks>, owner: Owner, held: Held) -> LockSet {
        LockSet { locks, owner, held: Mutex::new(held), turn_to_wait: tokio::sync::Mutex::default() }
    }

    /// Counts the memory of the locks in this reservation.
    pub(crate) fn count_in(&self, memory: Reservation) {
        self.held.lock().memory = Some(memory);
    }

    /// Reserves the memory for more locks. A transaction may hold millions of them on keys and rows.
    pub(crate) fn reserve(&self, locks: usize) -> Result<()> {
        let mut held = self.held.lock();
        let (bytes, Some(memory)) = (held.bytes(), &mut held.memory) else { return Ok(()) };
        match (bytes + locks * LOCK_BYTES).saturating_sub(memory.bytes()) {
            0 => Ok(()),
            lacking => memory.try_grow("a transaction's locks", lacking),
        }
    }

    /// Locks resources in order, and returns the first one that is not free. Calls `granted` for each resource before that one.
    pub(crate) fn try_acquire_each(
        &self,
        resources: &mut impl Iterator<Item = Resource>,
        mode: Mode,
        mut granted: impl FnMut(Grant),
    ) -> Option<Resource> {
        let (mut held, mut table) = (self.held.lock(), self.locks.table.lock());
        resources.find(|wanted| {
            let resource = table.resolve(*wanted);
            match if held.is_closed { Attempt::Busy(0) } else { table.attempt(self.owner, resource, mode) } {
                Attempt::Busy(_) => return true,
                Attempt::Held => granted(Grant::Held),
                Attempt::Granted => {
                    held.push(resource, mode);
                    granted(Grant::New(resource));
                }
            }
            false
        })
    }

    /// Takes a resource if that needs no wait.
    pub(crate) fn try_acquire(&self, resource: Resource, mode: Mode) -> Option<Grant> {
        let mut grant = None;
        self.try_acquire_each(&mut std::iter::once(resource), mode, |it| grant = Some(it));
        grant
    }

    /// Takes all of `resources` in order, and waits where others hold them. Returns whether it had to wait.
    pub(crate) async fn acquire(
        &self,
        resources: impl IntoIterator<Item = Resource, IntoIter: Send>,
        mode: Mode,
        timeout: Option<Duration>,
    ) -> Result<bool> {
        let (mut resources, mut waited) = (resources.into_iter(), false);
        while let Some(busy) = self.try_acquire_each(&mut resources, mode, drop) {
            Box::pin(self.wait_for(busy, mode, timeout)).await?;
            waited = true;
        }
        Ok(waited)
    }

    /// Takes a resource, and waits if others hold it. Fails with 40P01 on a deadlock, and with 55P03 after the timeout.
    pub(crate) async fn wait_for(
        &self,
        wanted: Resource,
        mode: Mode,
        timeout: Option<Duration>,
    ) -> Result<Grant> {
        let grant = self.wait(wanted, mode, timeout, Waiting::InTurn).await?;
        grant.ok_or_else(|| Error::new(SqlState::QUERY_CANCELED, "the request for a lock was withdrawn"))
    }

    /// As [`LockSet::wait_for`], but if the request becomes part of a deadlock, it is the one that fails, whichever closes the
    /// cycle.
    pub(crate) async fn wait_tentatively(
        &self,
        wanted: Resource,
        mode: Mode,
        timeout: Option<Duration>,
    ) -> Result<Grant> {
        let grant = self.wait(wanted, mode, timeout, Waiting::Tentative).await?;
        grant.ok_or_else(|| Error::new(SqlState::DEADLOCK_DETECTED, "deadlock detected"))
    }

    /// Returns `None` if the request has been withdrawn.
    async fn wait(
        &self,
        wanted: Resource,
        mode: Mode,
        timeout: Option<Duration>,
        waiting: Waiting,
    ) -> Result<Option<Grant>> {
        let _turn = self.turn_to_wait.lock().await;
        let (resource, granted) = {
            let (mut held, mut table) = (self.held.lock(), self.locks.table.lock());
            if held.is_closed {
                return Err(Error::new(SqlState::QUERY_CANCELED, "the transaction has ended"));
            }
            let resource = table.resolve(wanted);
            let granted = match table.attempt(self.owner, resource, mode) {
                Attempt::Held => return Ok(Some(Grant::Held)),
                Attempt::Granted => None,
                Attempt::Busy(position) => {
                    Some(table.enqueue((self.owner, mode), resource, position, waiting)?)
                }
            };
            held.push(resource, mode);
            (resource, granted)
        };
        let Some(granted) = granted else { return Ok(Some(Grant::New(resource))) };
        let _guard = WaitGuard(self, resource);
        let granted = async {
            if matches!(waiting, Waiting::InTurn | Waiting::Tentative) {
                granted.await
            } else {
                self.yielding(resource, granted).await
            }
        };
        let granted = match timeout {
            Some(limit) => tokio::time::timeout(limit, granted).await.map_err(|_| {
                Error::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout")
            })?,
            None => granted.await,
        };
        Ok(granted.ok().map(|()| Grant::New(resource)))
    }

    /// Packs the locks on rows and keys that were taken since the last savepoint, if they are many. From then on, only a rollback
    /// or the end of the set releases them.
    pub(crate) fn pack_if_many(&self) {
        let held = &mut *self.held.lock();
        if held.list.len() < held.packable_from + LOCKS_BEFORE_PACKING {
            return;
        }
        held.packs.resize(held.closed_packs + 1, 0);
        for locks in held.list.split_off(held.packable_from).chunks(LOCKS_AT_ONCE) {
            held.packs[held.closed_packs] +=
                self.locks.table.lock().pack((self.owner, held.closed_packs), locks, &mut held.list);
        }
        held.packable_from = held.list.len();
        held.release_spare_memory();
    }

    pub(crate) fn savepoint(&self) -> LockSavepoint {
        let held = &mut *self.held.lock();
        (held.packable_from, held.closed_packs) = (held.list.len(), held.packs.len());
        LockSavepoint { listed: held.list.len(), packs: held.packs.len() }
    }

    /// Releases the locks that were taken after a savepoint, except those that `is_kept` selects.
    pub(crate) fn rollback_to(&self, savepoint: LockSavepoint, is_kept: impl Fn(Resource, Mode) -> bool) {
        let held = &mut *self.held.lock();
        let later = savepoint.listed.min(held.list.len())..;
        let released: Vec<_> =
            held.list.extract_if(later, |(resource, mode)| !is_kept(*resource, *mode)).collect();
        self.release_all(&released);
        if held.packs.len() > savepoint.packs {
            let packs = self.locks.table.lock().remove_packs(self.owner, savepoint.packs);
            packs.iter().for_each(|pack| self.release_all(&pack.unpacked));
            held.packs.truncate(savepoint.packs);
        }
        (held.packable_from, held.closed_packs) = (held.list.len(), held.packs.len());
        held.release_spare_memory();
    }

    /// The position of the next lock, for [`LockSet::release_since`].
    pub(crate) fn mark(&self) -> usize {
        self.held.lock().list.len()
    }

    /// Releases some of the locks that were taken after a mark.
    pub(crate) fn release_since(&self, mark: usize, is_done_with: impl Fn(Resource, Mode) -> bool) {
        let held = &mut *self.held.lock();
        let since = mark.min(held.list.len())..;
        let done = held.list.extract_if(since, |(resource, mode)| is_done_with(*resource, *mode));
        self.release_all(&done.collect::<Vec<_>>());
        held.release_spare_memory();
    }

    /// Empties the list of locks without releasing them. The caller must keep track of them, and release each one.
    fn forget_all(&self) {
        self.held.lock().list.clear();
    }

    fn release_all(&self, locks: &[(Resource, Mode)]) {
        for piece in locks.chunks(LOCKS_AT_ONCE) {
            let mut table = self.locks.table.lock();
            for (resource, mode) in piece {
                // A task of a cancelled statement may not have left its queue yet, and must not get the lock later.
                table.leave_queue(self.owner, *resource);
                table.release(self.owner, *resource, *mode);
            }
        }
    }

    /// Undoes a recent grant.
    pub(crate) fn give_back(&self, grant: Grant, mode: Mode) {
        let Grant::New(resource) = grant else { return };
        let mut held = self.held.lock();
        if let Some(at) = held.list.iter().rposition(|it| *it == (resource, mode)) {
            self.release_all(&[held.list.remove(at)]);
        }
    }

    /// Replaces the locks on a resource with one in a weaker mode.
    pub(crate) fn downgrade(&self, resource: Resource, mode: Mode) {
        let mut held = self.held.lock();
        held.list.retain(|(it, _)| *it != resource);
        held.list.push((resource, mode));
        self.locks.table.lock().downgrade(self.owner, resource, mode);
    }

    /// Ends the set, and returns its locks as a set that releases them when it is dropped.
    pub(crate) fn close(&self) -> LockSet {
        let held = std::mem::replace(&mut *self.held.lock(), Held { is_closed: true, ..Held::default() });
        LockSet::new(self.locks.clone(), self.owner, held)
    }

    /// The number of locks that the set has gained so far, including those that it has released since.
    pub(crate) fn gained(&self) -> u64 {
        self.held.lock().gained
    }

    /// Whether the set holds the resource in this mode or a stronger one. Packed locks are not considered.
    pub(crate) fn holds(&self, resource: Resource, mode: Mode) -> bool {
        let table = self.locks.table.lock();
        table.holds(self.owner, table.resolve(resource), mode)
    }
}

impl Drop for LockSet {
    fn drop(&mut self) {
        let held = self.held.get_mut();
        if !held.list.is_empty() || !held.packs.is_empty() {
            self.rollback_to(LockSavepoint { listed: 0, packs: 0 }, |_, _| false);
        }
    }
}

#[cfg(test)]
mod tests;
