//! Tests of a single node, such as that acknowledged entries survive a restart.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quiver_base::{Error, LogIndex, SqlState};

use super::*;
use crate::testing::{LossyFs, Stepped};
use crate::{CheckpointStore, Wire};

#[tokio::test]
async fn proposals_are_applied_in_order_and_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (node, journal) = on_disk(dir.path());
    leads(&node).await;
    let mut last = None;
    for i in 0..20 {
        let applied = node.propose(GROUP, bytes(&format!("e{i}"))).await.unwrap();
        assert!(Some(applied.index) > last, "indexes increase");
        last = Some(applied.index);
    }
    let before = journal.texts();
    assert_eq!(before, (0..20).map(|i| format!("e{i}")).collect::<Vec<_>>());
    assert_eq!(node.applied_index(GROUP), last);
    node.stop();
    drop(node);

    let (node, journal) = on_disk(dir.path());
    leads(&node).await;
    assert_eq!(journal.texts(), before);
    node.propose(GROUP, bytes("after")).await.unwrap();
    assert_eq!(journal.texts().last().unwrap(), "after");
}

#[tokio::test]
async fn leadership_is_announced_after_everything_before_it_was_applied() {
    let dir = tempfile::tempdir().unwrap();
    let (node, journal) = on_disk(dir.path());
    leads(&node).await;
    let first_term = node.leader_term(GROUP).unwrap();
    assert_eq!(journal.with(|j| j.leadership.clone()), [Leadership::BecameLeader { term: first_term }]);
    node.stop();
    assert_eq!(journal.with(|j| j.leadership.last().copied()), Some(Leadership::LostLeader));
    let refused = node.propose(GROUP, bytes("late")).await.unwrap_err();
    assert_eq!(refused.state(), SqlState::ADMIN_SHUTDOWN);
}

#[tokio::test]
async fn a_closure_sees_its_place_and_may_cancel() {
    let dir = tempfile::tempdir().unwrap();
    let (node, journal) = on_disk(dir.path());
    leads(&node).await;
    assert_eq!(node.propose_with(GROUP, |_| None).await.unwrap(), None);
    let applied = node
        .propose_with(GROUP, |slot| Some(bytes(&format!("{}/{}", slot.term, slot.index))))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(journal.texts(), [format!("{}/{}", applied.term, applied.index)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn bounds_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftConfig {
        max_entry_bytes: 100,
        max_inflight_proposals: 2,
        ..RaftConfig::for_tests(NodeId(1), dir.path())
    };
    let (node, _journal) = open_with(config, Arc::new(DiskFs)).unwrap();
    leads(&node).await;
    let too_large = node.propose(GROUP, Bytes::from(vec![b'x'; 101])).await.unwrap_err();
    assert_eq!(too_large.state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
    let empty = node.propose(GROUP, Bytes::new()).await.unwrap_err();
    assert_eq!(empty.state(), SqlState::INVALID_PARAMETER_VALUE);
    let elsewhere = node.propose(GroupId(8), bytes("x")).await.unwrap_err();
    assert_eq!(elsewhere.state(), SqlState::CANNOT_CONNECT_NOW);

    // The first proposal blocks the thread that commits it. Of two more proposals, one finds the queue full.
    let (release, gate) = std::sync::mpsc::channel::<()>();
    let (enter, entered) = tokio::sync::oneshot::channel();
    let blocked = tokio::spawn({
        let node = node.clone();
        async move {
            node.propose_with(GROUP, move |_| {
                enter.send(()).unwrap();
                gate.recv().unwrap();
                Some(bytes("slow"))
            })
            .await
        }
    });
    entered.await.unwrap();
    let mut others = tokio::task::JoinSet::new();
    for node in [node.clone(), node.clone()] {
        others.spawn(async move { node.propose(GROUP, bytes("queued")).await });
    }
    let full = others.join_next().await.unwrap().unwrap().unwrap_err();
    assert_eq!(full.state(), SqlState::CONFIGURATION_LIMIT_EXCEEDED);
    release.send(()).unwrap();
    assert!(blocked.await.unwrap().unwrap().is_some());
    others.join_next().await.unwrap().unwrap().unwrap();
}

#[tokio::test]
async fn a_folder_is_one_nodes_and_one_versions() {
    let dir = tempfile::tempdir().unwrap();
    drop(on_disk(dir.path()));
    let other = open_with(RaftConfig::for_tests(NodeId(2), dir.path()), Arc::new(DiskFs)).err().unwrap();
    assert!(other.message().contains("belongs to node 1, not to node 2"), "{other}");

    let path = dir.path().join("NODE");
    let mut identity = std::fs::read(&path).unwrap();
    identity[8] = 2;
    std::fs::write(&path, &identity).unwrap();
    let newer = open_alone(dir.path(), Arc::new(DiskFs)).err().unwrap();
    assert!(newer.message().contains("NODE has version 2"), "{newer}");

    std::fs::remove_file(&path).unwrap();
    let missing = open_alone(dir.path(), Arc::new(DiskFs)).err().unwrap();
    assert_eq!(missing.state(), SqlState::DATA_CORRUPTED);
}

#[tokio::test]
async fn a_full_log_is_checkpointed_and_its_files_go() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftConfig {
        log_bytes_max: 32 << 10,
        log_file_bytes: 16 << 10,
        ..RaftConfig::for_tests(NodeId(1), dir.path())
    };
    let (node, journal) = open_with(config.clone(), Arc::new(DiskFs)).unwrap();
    // A rarely written group must not prevent the removal of a busy group's log files.
    let quiet = Journal::default();
    node.create_group(GroupId(1), &[peer(1)], Box::new(quiet.clone())).unwrap();
    leads(&node).await;
    eventually("the quiet one leads", || node.is_leader(GroupId(1))).await;
    node.propose(GroupId(1), bytes("quiet")).await.unwrap();
    for i in 0..300 {
        node.propose(GROUP, bytes(&format!("{i}-{}", "x".repeat(1000)))).await.unwrap();
    }
    eventually("files are purged", || node.log_disk_bytes() < 150 << 10).await;
    let status = node.status(GROUP).unwrap();
    assert!(status.checkpoint_index.0 > 200 && status.first_index.0 > 150, "{status:?}");
    assert!(status.last_fsync_micros > 0);
    let before = journal.texts();
    node.stop();

    let (node, journal) = open_with(config, Arc::new(DiskFs)).unwrap();
    let quiet = Journal::default();
    node.open_group(GroupId(1), Box::new(quiet.clone())).unwrap();
    leads(&node).await;
    eventually("the quiet one leads", || node.is_leader(GroupId(1))).await;
    assert!(journal.texts() == before, "the same entries");
    assert_eq!(quiet.texts(), ["quiet"]);
}

/// Models a bulk load: few entries, each a sizeable part of the log's limit. Jobs run as soon as they are queued, so the result
/// does not depend on CPU scheduling.
#[tokio::test]
async fn large_entries_do_not_keep_the_log_full_nor_checkpoints_busy() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftConfig {
        log_bytes_max: 1 << 20,
        log_file_bytes: 64 << 10,
        keep_bytes: 64 << 20,
        ..RaftConfig::for_tests(NodeId(1), dir.path().join("node"))
    };
    let fs = Arc::new(LossyFs::new());
    let inner = FileCheckpoints::open(dir.path().join("checkpoints"), fs.clone()).unwrap();
    let store = Arc::new(CountingStore { inner, count: AtomicUsize::new(0) });
    let (node, stepped) = Stepped::open(config, fs, store.clone(), Arc::new(NoWire)).unwrap();
    let step = |is_tick_due| {
        assert!(stepped.step(is_tick_due), "{:?}", node.failure());
        while stepped.has_job() {
            stepped.work();
        }
    };
    // Half of the load goes to another group, which then becomes quiet.
    for group in [GROUP, GroupId(1)] {
        node.create_group(group, &[peer(1)], Box::new(Forgetful)).unwrap();
    }
    while !(node.is_leader(GROUP) && node.is_leader(GroupId(1))) {
        step(false);
    }
    let before = store.count.load(Ordering::Relaxed);
    let (entry, mut largest) = (Bytes::from(vec![b'x'; 40 << 10]), 0);
    for at in 0..400 {
        let group = if at < 15 || at % 50 == 0 { GroupId(1) } else { GROUP };
        let mut proposal = std::pin::pin!(node.propose(group, entry.clone()));
        while futures::poll!(&mut proposal).is_pending() {
            step(at % 10 == 0);
            tokio::task::yield_now().await;
        }
        largest = largest.max(node.log_disk_bytes());
    }
    // 16 MB in all.
    assert!(largest < 2 << 20, "the log grew to {largest} bytes");
    let count = store.count.load(Ordering::Relaxed) - before;
    assert!((10..60).contains(&count), "{count} checkpoints");
    (0..10).for_each(|_| step(true));
    let quiet = store.count.load(Ordering::Relaxed);
    (0..100).for_each(|_| step(true));
    let later = store.count.load(Ordering::Relaxed) - quiet;
    assert!(later < 3, "nothing is written, and there were {later} checkpoints");
}

#[tokio::test]
async fn a_checkpoint_does_not_wait_for_the_first_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _journal) = on_disk(dir.path());
    let empty = GroupId(GROUP.0 + 1);
    node.join_group(empty, peer(2).replica, Box::new(Journal::default())).unwrap();
    let answer = tokio::time::timeout(PATIENCE, node.checkpoint(empty)).await;
    assert_eq!(answer.unwrap().unwrap_err().state(), SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
}

#[tokio::test]
async fn a_destroyed_group_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _journal) = on_disk(dir.path());
    leads(&node).await;
    node.propose(GROUP, bytes("gone")).await.unwrap();
    node.checkpoint(GROUP).await.unwrap();
    node.destroy_group(GROUP).await.unwrap();
    assert_eq!(node.stored_groups(), []);
    assert!(node.status(GROUP).is_none());
    let journal = Journal::default();
    node.create_group(GROUP, &[peer(1)], Box::new(journal.clone())).unwrap();
    leads(&node).await;
    node.propose(GROUP, bytes("new")).await.unwrap();
    assert_eq!(journal.texts(), ["new"]);
    drop(node);
    let (node, journal) = on_disk(dir.path());
    leads(&node).await;
    assert_eq!(journal.texts(), ["new"]);
}

#[tokio::test]
async fn a_replica_can_follow_one_whose_removal_a_crash_cut_off() {
    let dir = tempfile::tempdir().unwrap();
    let (node, _journal) = on_disk(dir.path());
    leads(&node).await;
    node.propose(GROUP, bytes("old")).await.unwrap();
    let index = node.checkpoint(GROUP).await.unwrap();
    let name = format!("checkpoints/{:016x}-{:016x}.checkpoint", GROUP.0, index.0);
    let left = std::fs::read(dir.path().join(&name)).unwrap();
    node.destroy_group(GROUP).await.unwrap();
    std::fs::write(dir.path().join(&name), left).unwrap();

    // The same replica must not rejoin: it has lost its log, and with it its promises.
    let lost = node.join_group(GROUP, ReplicaId(1), Box::new(Journal::default())).unwrap_err();
    assert_eq!(lost.state(), SqlState::DATA_CORRUPTED, "{lost}");
    node.join_group(GROUP, ReplicaId(2), Box::new(Journal::default())).unwrap();
    assert!(!dir.path().join(&name).exists());
}

#[tokio::test]
async fn a_state_machine_that_panics_stops_the_node_and_not_the_process() {
    struct Fragile;
    impl StateMachine for Fragile {
        fn apply(&mut self, _entry: Entry<'_>) {
            panic!("cannot apply this");
        }
        fn snapshot(&mut self) -> SnapshotEncoder {
            Box::new(Vec::new)
        }
        fn restore(&mut self, _snapshot: &[u8]) -> Result<()> {
            Ok(())
        }
        fn leadership(&mut self, _event: Leadership) {}
    }
    let dir = tempfile::tempdir().unwrap();
    let (node, _journal) = on_disk(dir.path());
    node.create_group(GroupId(1), &[peer(1)], Box::new(Fragile)).unwrap();
    eventually("both lead", || node.is_leader(GROUP) && node.is_leader(GroupId(1))).await;
    let unknown = node.propose(GroupId(1), bytes("x")).await.unwrap_err();
    assert_eq!(unknown.state(), SqlState::TRANSACTION_RESOLUTION_UNKNOWN, "{unknown}");
    eventually("the node stops", || node.failure().is_some()).await;
    assert!(node.failure().unwrap().message().contains("cannot apply this"));
    eventually("no group leads", || !node.is_leader(GROUP)).await;
}

/// A state that does not grow.
struct Forgetful;

impl StateMachine for Forgetful {
    fn apply(&mut self, _entry: Entry<'_>) {}
    fn snapshot(&mut self) -> SnapshotEncoder {
        Box::new(Vec::new)
    }
    fn restore(&mut self, _snapshot: &[u8]) -> Result<()> {
        Ok(())
    }
    fn leadership(&mut self, _event: Leadership) {}
}

/// A checkpoint store that counts the checkpoints it stores.
struct CountingStore {
    inner: FileCheckpoints,
    count: AtomicUsize,
}

impl CheckpointStore for CountingStore {
    fn put(&self, group: GroupId, index: LogIndex, bytes: &[u8]) -> Result<()> {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.inner.put(group, index, bytes)
    }

    fn latest(&self, group: GroupId) -> Result<Option<(LogIndex, Vec<u8>)>> {
        self.inner.latest(group)
    }

    fn purge_before(&self, group: GroupId, index: LogIndex) -> Result<()> {
        self.inner.purge_before(group, index)
    }
}

/// A checkpoint store that reports a full disk while `full` is set, and hangs while `stalled` is set.
struct FailingStore {
    inner: FileCheckpoints,
    full: AtomicBool,
    stalled: AtomicBool,
}

impl CheckpointStore for FailingStore {
    fn put(&self, group: GroupId, index: LogIndex, bytes: &[u8]) -> Result<()> {
        while self.stalled.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(5));
        }
        if self.full.load(Ordering::Relaxed) {
            return Err(Error::new(SqlState::DISK_FULL, "no space"));
        }
        self.inner.put(group, index, bytes)
    }

    fn latest(&self, group: GroupId) -> Result<Option<(LogIndex, Vec<u8>)>> {
        self.inner.latest(group)
    }

    fn purge_before(&self, group: GroupId, index: LogIndex) -> Result<()> {
        self.inner.purge_before(group, index)
    }
}

#[tokio::test]
async fn a_checkpoint_that_fails_keeps_the_log_and_is_tried_again() {
    let dir = tempfile::tempdir().unwrap();
    let inner = FileCheckpoints::open(dir.path().join("checkpoints"), Arc::new(DiskFs)).unwrap();
    let store = Arc::new(FailingStore { inner, full: false.into(), stalled: false.into() });
    let config =
        RaftConfig { log_bytes_max: 4 << 10, ..RaftConfig::for_tests(NodeId(1), dir.path().join("node")) };
    let node = RaftNode::open(config, Arc::new(DiskFs), store.clone(), Arc::new(NoWire)).unwrap();
    let journal = Journal::default();
    node.create_group(GROUP, &[peer(1)], Box::new(journal.clone())).unwrap();
    leads(&node).await;
    store.full.store(true, Ordering::Relaxed);
    let refused = node.checkpoint(GROUP).await.unwrap_err();
    assert_eq!(refused.state(), SqlState::DISK_FULL);
    for i in 0..20 {
        node.propose(GROUP, bytes(&format!("{i}-{}", "x".repeat(500)))).await.unwrap();
    }
    let status = node.status(GROUP).unwrap();
    assert_eq!((status.checkpoint_index, status.first_index), (LogIndex(1), LogIndex(2)), "{status:?}");
    store.full.store(false, Ordering::Relaxed);
    eventually("it is tried again", || node.status(GROUP).unwrap().checkpoint_index.0 > 15).await;
}

#[tokio::test]
async fn the_wait_for_a_checkpoint_has_a_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let inner = FileCheckpoints::open(dir.path().join("checkpoints"), Arc::new(DiskFs)).unwrap();
    let store = Arc::new(FailingStore { inner, full: false.into(), stalled: false.into() });
    let config = RaftConfig {
        checkpoint_timeout: Duration::from_millis(50),
        ..RaftConfig::for_tests(NodeId(1), dir.path().join("node"))
    };
    let node = RaftNode::open(config, Arc::new(DiskFs), store.clone(), Arc::new(NoWire)).unwrap();
    node.create_group(GROUP, &[peer(1)], Box::new(Journal::default())).unwrap();
    leads(&node).await;
    let index = node.propose(GROUP, bytes("entry")).await.unwrap().index;
    store.stalled.store(true, Ordering::Relaxed);
    let running = tokio::time::timeout(PATIENCE, node.checkpoint(GROUP)).await;
    let queued = tokio::time::timeout(PATIENCE, node.checkpoint(GROUP)).await;
    store.stalled.store(false, Ordering::Relaxed);
    for answer in [running, queued] {
        assert_eq!(answer.unwrap().unwrap_err().state(), SqlState::IO_ERROR);
    }
    eventually("it ends all the same", || node.status(GROUP).unwrap().checkpoint_index >= index).await;
}

/// A wire that counts the frames it is asked to send.
#[derive(Default)]
struct Counter(AtomicUsize);

impl Wire for Counter {
    fn send(&self, _to: NodeId, _frame: Bytes) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_replica_waits_for_a_leader_as_long_as_its_seed_says() {
    let ticks_to_campaign = |seed| {
        let dir = tempfile::tempdir().unwrap();
        let config = RaftConfig { seed, ..RaftConfig::for_tests(NodeId(1), dir.path().join("node")) };
        let fs = Arc::new(DiskFs);
        let checkpoints =
            Arc::new(FileCheckpoints::open(dir.path().join("checkpoints"), fs.clone()).unwrap());
        let wire = Arc::new(Counter::default());
        let (node, stepped) = Stepped::open(config, fs, checkpoints, wire.clone()).unwrap();
        node.create_group(GROUP, &[peer(1), peer(2)], Box::new(Journal::default())).unwrap();
        (1..).find(|_| !stepped.step(true) || wire.0.load(Ordering::Relaxed) > 0).unwrap()
    };
    let drawn: Vec<usize> = (0..6).map(ticks_to_campaign).collect();
    assert!(drawn.iter().all(|ticks| (10..20).contains(ticks)), "{drawn:?}");
    assert!(drawn.iter().any(|ticks| *ticks != drawn[0]), "{drawn:?}");
    assert_eq!(drawn, (0..6).map(ticks_to_campaign).collect::<Vec<_>>());
}
