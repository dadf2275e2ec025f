//! Queues, cycles and downgrades of locks.

#![allow(clippy::unwrap_used)] // tests
use super::*;
use quiver_base::RowLock;
use quiver_base::{RowId, ShardId};

const A: Resource = Resource::Key(IndexId(1), 1);
const B: Resource = Resource::Key(IndexId(1), 2);

async fn soon<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(Duration::from_millis(20), future).await.ok()
}

#[tokio::test]
async fn the_queue_is_first_in_first_out_and_shared_holders_come_in_together() {
    let locks = Arc::new(Locks::default());
    let (first, second, third, fourth) =
        (locks.new_set(0), locks.new_set(0), locks.new_set(0), locks.new_set(0));
    assert!(!first.acquire([A], Mode::SHARED, None).await.unwrap());
    assert!(!second.acquire([A], Mode::SHARED, None).await.unwrap());
    let mut third_waits = Box::pin(third.acquire([A], Mode::EXCLUSIVE, None));
    assert!(soon(&mut third_waits).await.is_none());
    // A shared lock would fit with the holders but must not overtake.
    let mut fourth_waits = Box::pin(fourth.acquire([A], Mode::SHARED, None));
    assert!(soon(&mut fourth_waits).await.is_none());
    drop(first);
    assert!(soon(&mut third_waits).await.is_none());
    drop(second);
    assert!(soon(&mut third_waits).await.unwrap().unwrap());
    drop(third_waits);
    assert!(soon(&mut fourth_waits).await.is_none());
    drop(third);
    assert!(soon(&mut fourth_waits).await.unwrap().unwrap());
    drop(fourth_waits);
    drop(fourth);
    assert!(locks.counts() == (0, 0));
}

#[tokio::test]
async fn an_upgrade_goes_ahead_of_the_queue_and_two_upgrades_are_a_deadlock() {
    let locks = Arc::new(Locks::default());
    let (first, second) = (locks.new_set(0), locks.new_set(0));
    first.acquire([A], Mode::SHARED, None).await.unwrap();
    second.acquire([A], Mode::SHARED, None).await.unwrap();
    let mut upgrade = Box::pin(first.acquire([A], Mode::EXCLUSIVE, None));
    assert!(soon(&mut upgrade).await.is_none());
    let error = second.acquire([A], Mode::EXCLUSIVE, None).await.unwrap_err();
    assert_eq!(error.state(), SqlState::DEADLOCK_DETECTED);
    drop(second);
    assert!(soon(&mut upgrade).await.unwrap().unwrap());
    drop(upgrade);
    assert!(first.holds(A, Mode::EXCLUSIVE));
    drop(first);
    assert!(locks.counts() == (0, 0));
}

#[tokio::test]
async fn a_cycle_of_three_is_found_by_who_closes_it() {
    let locks = Arc::new(Locks::default());
    let c = Resource::Key(IndexId(1), 9);
    let (first, second, third) = (locks.new_set(0), locks.new_set(0), locks.new_set(0));
    first.acquire([A], Mode::EXCLUSIVE, None).await.unwrap();
    second.acquire([B], Mode::EXCLUSIVE, None).await.unwrap();
    third.acquire([c], Mode::EXCLUSIVE, None).await.unwrap();
    let mut first_waits = Box::pin(first.acquire([B], Mode::EXCLUSIVE, None));
    assert!(soon(&mut first_waits).await.is_none());
    let mut second_waits = Box::pin(second.acquire([c], Mode::EXCLUSIVE, None));
    assert!(soon(&mut second_waits).await.is_none());
    let error = third.acquire([A], Mode::EXCLUSIVE, None).await.unwrap_err();
    assert_eq!((error.state().code(), error.message()), ("40P01", "deadlock detected"));
    assert_eq!(error.detail().unwrap().lines().count(), 3);
    drop(third);
    assert!(soon(&mut second_waits).await.unwrap().unwrap());
    drop(second_waits);
    drop(second);
    assert!(soon(&mut first_waits).await.unwrap().unwrap());
}

#[tokio::test]
async fn who_gives_up_waiting_leaves_no_trace() {
    let locks = Arc::new(Locks::default());
    let (first, second, third) = (locks.new_set(0), locks.new_set(0), locks.new_set(0));
    first.acquire([A], Mode::SHARED, None).await.unwrap();
    let limit = Some(Duration::from_millis(5));
    let error = second.acquire([B, A], Mode::EXCLUSIVE, limit).await.unwrap_err();
    assert_eq!(error.state(), SqlState::LOCK_NOT_AVAILABLE);
    // The request that timed out has left the queue, so it blocks no later request.
    assert!(!third.acquire([A], Mode::SHARED, None).await.unwrap());
    assert!(second.holds(B, Mode::EXCLUSIVE) && !second.holds(A, Mode::SHARED));
    // A wait that is dropped after it was granted frees the lock with its set.
    let fourth = locks.new_set(0);
    {
        let mut waits = Box::pin(fourth.acquire([A], Mode::EXCLUSIVE, None));
        assert!(soon(&mut waits).await.is_none());
        drop((first, third));
    }
    drop((second, fourth));
    assert!(locks.counts() == (0, 0));
}

#[tokio::test]
async fn a_session_waits_with_all_its_sets() {
    let locks = Arc::new(Locks::default());
    let (session, txn) = (locks.new_set(1), locks.new_set(1));
    let other = locks.new_set(2);
    session.acquire([A], Mode::EXCLUSIVE, None).await.unwrap();
    other.acquire([B], Mode::EXCLUSIVE, None).await.unwrap();
    let mut waits = Box::pin(txn.acquire([B], Mode::EXCLUSIVE, None));
    assert!(soon(&mut waits).await.is_none());
    assert_eq!(locks.blockers(1), [2]);
    assert_eq!(locks.list().iter().filter(|lock| !lock.granted).count(), 1);
    let error = other.acquire([A], Mode::SHARED, None).await.unwrap_err();
    assert_eq!(error.state(), SqlState::DEADLOCK_DETECTED);
    assert!(error.detail().unwrap().starts_with("Process 2 waits for ShareLock on transaction 1;"));
}

#[tokio::test]
async fn a_downgrade_lets_sharers_in() {
    let locks = Arc::new(Locks::default());
    let (first, second) = (locks.new_set(1), locks.new_set(2));
    first.acquire([A], Mode::EXCLUSIVE, None).await.unwrap();
    let mut waits = Box::pin(second.acquire([A], Mode::SHARED, None));
    assert!(soon(&mut waits).await.is_none());
    first.downgrade(A, Mode::SHARED);
    assert!(soon(&mut waits).await.unwrap().unwrap());
    drop(waits);
    assert!(first.holds(A, Mode::SHARED) && !first.holds(A, Mode::EXCLUSIVE));
    first.release_since(0, |_, _| true);
    assert!(second.try_acquire(A, Mode::EXCLUSIVE).is_some());
}

#[tokio::test]
async fn a_cycle_that_only_the_order_of_a_queue_closes_is_no_deadlock() {
    let locks = Arc::new(Locks::default());
    let (first, second, third) = (locks.new_set(1), locks.new_set(2), locks.new_set(3));
    first.acquire([A], Mode::SHARED, None).await.unwrap();
    third.acquire([B], Mode::EXCLUSIVE, None).await.unwrap();
    let mut second_waits = Box::pin(second.acquire([A], Mode::EXCLUSIVE, None));
    let mut third_waits = Box::pin(third.acquire([A], Mode::SHARED, None));
    let mut first_waits = Box::pin(first.acquire([B], Mode::SHARED, None));
    assert!(soon(&mut second_waits).await.is_none() && soon(&mut third_waits).await.is_none());
    assert!(soon(&mut first_waits).await.is_none());
    assert!(soon(&mut third_waits).await.unwrap().unwrap());
}

#[test]
fn the_locks_of_a_row_hold_for_its_later_versions() {
    let locks = Arc::new(Locks::default());
    let version = |id| RowRef { shard: ShardId(1), row: RowId(id) };
    let can_lock =
        |set: &LockSet, id, lock: RowLock| set.try_acquire(Resource::Row(version(id)), lock.into()).is_some();
    let referrer = locks.new_set(1);
    assert!(can_lock(&referrer, 1, RowLock::KeyShare));
    for id in 1..100 {
        let writer = locks.new_set(2);
        assert!(can_lock(&writer, id, RowLock::Replace) && !can_lock(&writer, id, RowLock::Remove));
        locks.pass_on([(version(id), version(id + 1))].into_iter());
    }
    assert!(locks.counts().0 <= 3);
    drop(referrer);
    assert_eq!(locks.counts(), (0, 0));
}

#[test]
fn packed_locks_conflict_as_others_do_and_end_with_their_savepoint() {
    let locks = Arc::new(Locks::default());
    let (large, other, mode) = (locks.new_set(0), locks.new_set(0), Mode::from(RowLock::Update));
    let row = |id| Resource::Row(RowRef { shard: ShardId(1), row: RowId(id) });
    let lock = |ids: std::ops::Range<u64>| {
        assert_eq!(large.try_acquire_each(&mut ids.map(row), mode, drop), None);
        large.pack_if_many();
    };
    lock(0..10_000);
    let savepoint = large.savepoint();
    lock(5_000..20_000);
    assert_eq!(locks.counts(), (0, 0), "no lock has a slot");
    let are_free = || [7, 7_000, 15_000].map(|id| other.try_acquire(row(id), mode).is_some());
    assert_eq!(are_free(), [false; 3]);
    large.rollback_to(savepoint, |_, _| false);
    assert_eq!(are_free(), [false, false, true]);
    drop(large);
    assert_eq!(are_free(), [true; 3]);
}

#[tokio::test]
async fn a_yielding_request_lets_others_pass_until_the_holders_that_it_found_are_gone() {
    use quiver_base::TableLock::{RowExclusive, ShareRowExclusive};
    let (locks, table) = (Arc::new(Locks::default()), Resource::Table(DatabaseId(1), TableId(1)));
    let [old, young, late, ddl] = [(); 4].map(|()| locks.new_set(0));
    old.acquire([table], RowExclusive.into(), None).await.unwrap();
    let mut ddl_waits = Box::pin(ddl.acquire_online([table], ShareRowExclusive.into(), None, None));
    assert!(soon(&mut ddl_waits).await.is_none());
    assert!(young.try_acquire(table, RowExclusive.into()).is_some());
    drop(old);
    // The request keeps its place now, but only for a while, because `young` turns out to be a long transaction too.
    let mut late_waits = Box::pin(late.acquire([table], RowExclusive.into(), None));
    assert!(soon(&mut late_waits).await.is_none());
    assert!(tokio::time::timeout(online::FIRST_INSISTENCE, &mut ddl_waits).await.is_err());
    assert!(soon(late_waits).await.is_some());
    drop((young, late));
    assert!(soon(ddl_waits).await.unwrap().unwrap());
}

#[tokio::test]
async fn an_online_statement_retreats_from_a_deadlock_and_keeps_the_table_that_it_waited_for() {
    let (locks, [one, other]) =
        (Arc::new(Locks::default()), [1, 2].map(|id| Resource::Table(DatabaseId(1), TableId(id))));
    let (writer, ddl) = (locks.new_set(0), locks.new_set(0));
    writer.acquire([other], Mode::SHARED, None).await.unwrap();
    let mut ddl_waits = Box::pin(ddl.acquire_online([one, other], Mode::EXCLUSIVE, None, Some(0)));
    assert!(soon(&mut ddl_waits).await.is_none());
    let mut writer_waits = Box::pin(writer.acquire([one], Mode::SHARED, None));
    assert!(soon(&mut writer_waits).await.is_none());
    assert!(soon(&mut ddl_waits).await.is_none());
    assert!(soon(writer_waits).await.unwrap().unwrap());
    drop(writer);
    assert!(!soon(ddl_waits).await.unwrap().unwrap());
    assert!(ddl.holds(other, Mode::EXCLUSIVE) && !ddl.holds(one, Mode::EXCLUSIVE));
}
