//! Tests of concurrent proposals from threads that may block.

use std::collections::BTreeSet;
use std::sync::mpsc::channel;
use std::thread::{self, JoinHandle};

use futures::executor::block_on;
use quiver_base::{SqlState, with_blocking_allowed};

use super::*;

const PROPOSERS: usize = 8;

fn proposer<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    thread::spawn(|| with_blocking_allowed(work))
}

#[tokio::test]
async fn those_that_wait_for_another_share_an_fsync() {
    let dir = tempfile::tempdir().unwrap();
    let (node, journal) = on_disk(dir.path());
    leads(&node).await;
    let before = node.log_syncs();
    let (begun, has_begun) = channel();
    let (release, gate) = channel::<()>();
    let hold = move |_| {
        begun.send(()).unwrap();
        gate.recv().unwrap();
        Some(bytes("first"))
    };
    let of = node.clone();
    let first = proposer(move || block_on(of.propose_with(GROUP, hold)).unwrap());
    has_begun.recv().unwrap();
    let others = (0..PROPOSERS).map(|at| {
        let node = node.clone();
        proposer(move || block_on(node.propose(GROUP, bytes(&format!("{at}")))).unwrap())
    });
    let others: Vec<_> = others.collect();
    tokio::time::sleep(Duration::from_millis(50)).await;
    release.send(()).unwrap();
    assert!(first.join().unwrap().is_some());
    let places: BTreeSet<_> = others.into_iter().map(|other| other.join().unwrap().index).collect();
    assert_eq!(places.len(), PROPOSERS, "each has a place of its own");
    assert_eq!(journal.texts().len(), PROPOSERS + 1);
    let syncs = node.log_syncs() - before;
    assert!(syncs <= 1 + PROPOSERS as u64 / 2, "{syncs} fsyncs");
}

#[tokio::test]
async fn nobody_waits_for_ever_when_the_node_stops() {
    let dir = tempfile::tempdir().unwrap();
    let (node, journal) = on_disk(dir.path());
    leads(&node).await;
    let (ended, has_ended) = channel();
    for at in 0..PROPOSERS {
        let (node, ended) = (node.clone(), ended.clone());
        proposer(move || {
            let propose = |turn: usize| block_on(node.propose(GROUP, bytes(&format!("{at}/{turn}"))));
            let refused = (0..).find_map(|turn| propose(turn).err().map(|error| (turn, error)));
            ended.send(refused.unwrap()).unwrap();
        });
    }
    eventually("all have begun", || journal.texts().len() > 20 * PROPOSERS).await;
    node.stop();
    let mut acknowledged = 0;
    for _ in 0..PROPOSERS {
        let (turns, error) = has_ended.recv_timeout(PATIENCE).unwrap();
        let expected = [SqlState::ADMIN_SHUTDOWN, SqlState::TRANSACTION_RESOLUTION_UNKNOWN];
        assert!(expected.contains(&error.state()), "{error}");
        acknowledged += turns;
    }
    assert!(journal.texts().len() >= acknowledged);
}
