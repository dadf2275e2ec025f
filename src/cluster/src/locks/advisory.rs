//! Advisory locks, which lock numbers whose meaning the application defines. A session holds a lock until it has released it as
//! often as it took it, or until the end of its transaction.

use super::Locks;
use crate::locks::{ListedLock, LockSet, Mode, Resource};
use quiver_base::{DatabaseId, Result, TableId, TableLock};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// The key of an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct AdvisoryKey {
    /// The database, since each one has its own advisory locks.
    pub database: DatabaseId,
    /// The upper half of a bigint, or the first of two integers.
    pub high: u32,
    /// The lower half of a bigint, or the second of two integers.
    pub low: u32,
    /// Whether the key consists of two integers. Such a key never conflicts with a bigint key.
    pub is_pair: bool,
}

/// Formats the key as in the DETAIL of a deadlock.
impl std::fmt::Display for AdvisoryKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = if self.is_pair { 2 } else { 1 };
        write!(f, "[{},{},{},{kind}]", self.database, self.high, self.low)
    }
}

/// How a lock is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AdvisoryMode {
    /// Whether other sessions may share the lock.
    pub shared: bool,
    /// Whether the lock lasts until the end of the transaction, instead of until it is released.
    pub to_transaction_end: bool,
}

/// How often each of the two modes is held.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    exclusive: usize,
    shared: usize,
}

impl Counts {
    fn of(&mut self, shared: bool) -> &mut usize {
        if shared { &mut self.shared } else { &mut self.exclusive }
    }
}

/// Lowers the count of a key in one mode. Returns false if it was zero.
fn count_down(all: &mut HashMap<AdvisoryKey, Counts>, key: AdvisoryKey, shared: bool) -> bool {
    let Some(counts) = all.get_mut(&key) else { return false };
    let count = counts.of(shared);
    if *count == 0 {
        return false;
    }
    *count -= 1;
    if counts.exclusive + counts.shared == 0 {
        all.remove(&key);
    }
    true
}

/// The advisory locks of one session. Dropping this releases them.
#[derive(Debug)]
pub struct AdvisoryLocks {
    /// Its list stays empty, because finding a lock there would take linear time. The counts say which locks are held.
    set: LockSet,
    by_session: HashMap<AdvisoryKey, Counts>,
    /// The transaction-level locks in the order in which they were taken, so that a rollback to a savepoint can release the later
    /// ones.
    by_transaction: Vec<(AdvisoryKey, bool)>,
    /// The counts of `by_transaction`.
    transaction_counts: HashMap<AdvisoryKey, Counts>,
}

impl Locks {
    /// Creates an empty set of advisory locks for a session.
    pub fn advisory_locks(self: &Arc<Self>, session: u64) -> AdvisoryLocks {
        AdvisoryLocks {
            set: self.new_set(session),
            by_session: HashMap::new(),
            by_transaction: Vec::new(),
            transaction_counts: HashMap::new(),
        }
    }

    /// The locks of all sessions. Locks on rows and keys are listed only if they have waiters.
    pub fn list_locks(&self) -> Vec<LockInfo> {
        self.list().into_iter().map(LockInfo::of).collect()
    }

    /// The lock that a session waits for.
    pub fn awaited_lock(&self, session: u64) -> Option<LockTarget> {
        self.awaited(session).map(LockTarget::of)
    }
}

impl AdvisoryLocks {
    /// Waits for a lock. Fails with 40P01 on a deadlock, and with 55P03 after the timeout.
    pub async fn lock(
        &mut self,
        key: AdvisoryKey,
        mode: AdvisoryMode,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let mut pending = PendingLock { locks: self, key: Some(key) };
        pending.locks.set.acquire([Resource::Advisory(key)], lock_mode(mode.shared), timeout).await?;
        pending.locks.count(key, mode);
        pending.key = None;
        Ok(())
    }

    /// Takes a lock if that needs no wait.
    pub fn try_lock(&mut self, key: AdvisoryKey, mode: AdvisoryMode) -> bool {
        let taken = self.set.try_acquire(Resource::Advisory(key), lock_mode(mode.shared)).is_some();
        if taken {
            self.count(key, mode);
        }
        taken
    }

    fn count(&mut self, key: AdvisoryKey, mode: AdvisoryMode) {
        if mode.to_transaction_end {
            self.by_transaction.push((key, mode.shared));
            *self.transaction_counts.entry(key).or_default().of(mode.shared) += 1;
        } else {
            *self.by_session.entry(key).or_default().of(mode.shared) += 1;
        }
        self.set.forget_all();
    }

    /// Releases a session-level lock once. Returns false if the session does not hold it in this mode.
    pub fn unlock(&mut self, key: AdvisoryKey, shared: bool) -> bool {
        let was_held = count_down(&mut self.by_session, key, shared);
        if was_held {
            self.settle([key]);
        }
        was_held
    }

    /// Whether the session holds any session-level lock.
    pub fn holds_any(&self) -> bool {
        !self.by_session.is_empty()
    }

    /// Releases all session-level locks.
    pub fn unlock_all(&mut self) {
        let keys: Vec<AdvisoryKey> = self.by_session.drain().map(|(key, _)| key).collect();
        self.settle(keys);
    }

    /// The number of transaction-level locks, for [`AdvisoryLocks::back_to`].
    pub fn position(&self) -> usize {
        self.by_transaction.len()
    }

    /// Releases the transaction-level locks from `position` on. Position 0 releases all of them.
    pub fn back_to(&mut self, position: usize) {
        let later = self.by_transaction.split_off(position.min(self.by_transaction.len()));
        for (key, shared) in &later {
            count_down(&mut self.transaction_counts, *key, *shared);
        }
        self.settle(later.into_iter().map(|(key, _)| key));
    }

    /// Releases or downgrades the locks on some keys, so that they are no stronger than the counts require.
    fn settle(&self, keys: impl IntoIterator<Item = AdvisoryKey>) {
        let mut unused = Vec::new();
        for key in keys {
            let counts = [self.by_session.get(&key), self.transaction_counts.get(&key)];
            let resource = Resource::Advisory(key);
            if counts.iter().all(Option::is_none) {
                unused.extend([true, false].map(|shared| (resource, lock_mode(shared))));
            } else if counts.iter().flatten().all(|it| it.exclusive == 0) {
                self.set.downgrade(resource, lock_mode(true));
            }
            self.set.forget_all();
        }
        self.set.release_all(&unused);
    }
}

impl Drop for AdvisoryLocks {
    fn drop(&mut self) {
        self.unlock_all();
        self.back_to(0);
    }
}

/// Settles a key if the wait for it is abandoned. The lock may have been granted at that moment, and no count would release it.
struct PendingLock<'a> {
    locks: &'a mut AdvisoryLocks,
    key: Option<AdvisoryKey>,
}

impl Drop for PendingLock<'_> {
    fn drop(&mut self) {
        self.locks.settle(self.key);
    }
}

fn lock_mode(shared: bool) -> Mode {
    if shared { TableLock::Share.into() } else { TableLock::Exclusive.into() }
}

/// A lock as pg_locks shows it.
#[derive(Clone, Copy, Debug)]
pub struct LockInfo {
    /// The locked object.
    pub target: LockTarget,
    /// The session that holds the lock or waits for it.
    pub session: u64,
    /// PostgreSQL's name of the mode.
    pub mode: &'static str,
    /// Whether the lock is held, rather than awaited.
    pub granted: bool,
}

/// The object of a listed lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockTarget {
    /// A table, sequence or view.
    Table(DatabaseId, TableId),
    /// An advisory lock.
    Advisory(AdvisoryKey),
    /// A row, or a key of a unique index.
    Row,
    /// Another catalog object, or a name that an object is about to get.
    Object,
}

impl LockTarget {
    /// PostgreSQL's name for this kind of lock, in `pg_locks.locktype` and `pg_stat_activity.wait_event`.
    pub fn kind_name(self) -> &'static str {
        match self {
            LockTarget::Table(..) => "relation",
            LockTarget::Advisory(_) => "advisory",
            LockTarget::Row => "tuple",
            LockTarget::Object => "object",
        }
    }

    fn of(resource: Resource) -> LockTarget {
        match resource {
            Resource::Table(database, table) => LockTarget::Table(database, table),
            Resource::Advisory(key) => LockTarget::Advisory(key),
            Resource::Row(..) | Resource::Key(..) => LockTarget::Row,
            Resource::Object(_) | Resource::Existence(_) | Resource::Name(..) => LockTarget::Object,
        }
    }
}

impl LockInfo {
    fn of(lock: ListedLock) -> LockInfo {
        let target = LockTarget::of(lock.resource);
        LockInfo { target, session: lock.session, mode: lock.mode.name(), granted: lock.granted }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use crate::locks::Locks;
    use std::sync::Arc;

    fn session(locks: &Arc<Locks>, id: u64) -> AdvisoryLocks {
        locks.advisory_locks(id)
    }

    const KEY: AdvisoryKey = AdvisoryKey { database: DatabaseId(5), high: 0, low: 7, is_pair: false };
    const PAIR: AdvisoryKey = AdvisoryKey { is_pair: true, ..KEY };
    const SESSION: AdvisoryMode = AdvisoryMode { shared: false, to_transaction_end: false };
    const SHARED: AdvisoryMode = AdvisoryMode { shared: true, ..SESSION };
    const XACT: AdvisoryMode = AdvisoryMode { to_transaction_end: true, ..SESSION };

    #[test]
    fn a_lock_is_held_as_often_as_it_was_taken() {
        let locks = Arc::new(Locks::default());
        let (mut one, mut two) = (session(&locks, 1), session(&locks, 2));
        assert!(one.try_lock(KEY, SESSION) && one.try_lock(KEY, SESSION));
        assert!(!two.try_lock(KEY, SESSION) && two.try_lock(PAIR, SESSION));
        assert!(one.unlock(KEY, false) && !two.try_lock(KEY, SHARED));
        assert!(one.unlock(KEY, false) && !one.unlock(KEY, false));
        assert!(two.try_lock(KEY, SHARED) && one.try_lock(KEY, SHARED));
        assert!(!one.unlock(KEY, false), "held, but not in this mode");
        drop(two);
        assert!(one.try_lock(PAIR, SESSION));
        one.unlock_all();
        assert_eq!(locks.counts(), (0, 0));
    }

    #[test]
    fn locks_are_released_by_their_counts_without_a_list() {
        let locks = Arc::new(Locks::default());
        let mut one = session(&locks, 1);
        assert!(one.try_lock(KEY, SHARED) && one.try_lock(KEY, SESSION) && one.try_lock(PAIR, XACT));
        assert!(one.unlock(KEY, false));
        assert_eq!((one.set.mark(), locks.counts()), (0, (2, 0)));
        drop(one);
        assert_eq!(locks.counts(), (0, 0));
    }

    #[tokio::test]
    async fn a_lock_that_is_granted_to_an_abandoned_wait_is_released() {
        let locks = Arc::new(Locks::default());
        let (mut one, mut two) = (session(&locks, 1), session(&locks, 2));
        assert!(one.try_lock(KEY, SESSION));
        let mut wait = Box::pin(two.lock(KEY, SESSION, None));
        assert!(futures::FutureExt::now_or_never(wait.as_mut()).is_none());
        assert!(one.unlock(KEY, false));
        drop(wait);
        assert!(one.try_lock(KEY, SESSION));
    }

    #[test]
    fn the_stronger_mode_goes_first_and_the_weaker_stays() {
        let locks = Arc::new(Locks::default());
        let (mut one, mut two) = (session(&locks, 1), session(&locks, 2));
        assert!(one.try_lock(KEY, SHARED) && one.try_lock(KEY, SESSION));
        assert!(!two.try_lock(KEY, SHARED));
        assert!(one.unlock(KEY, false));
        assert!(two.try_lock(KEY, SHARED) && !two.try_lock(KEY, SESSION));
    }

    #[test]
    fn a_transaction_gives_back_what_it_took_and_no_more() {
        let locks = Arc::new(Locks::default());
        let (mut one, mut two) = (session(&locks, 1), session(&locks, 2));
        assert!(one.try_lock(KEY, SESSION) && one.try_lock(KEY, XACT));
        let savepoint = one.position();
        assert!(one.try_lock(PAIR, XACT) && !one.unlock(PAIR, false));
        one.back_to(savepoint);
        assert!(two.try_lock(PAIR, XACT));
        one.back_to(0);
        assert!(!two.try_lock(KEY, XACT), "the session still holds it");
        one.unlock_all();
        assert!(two.try_lock(KEY, XACT));
    }
}
