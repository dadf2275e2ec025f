//! Simulates a follower's RPCs: it requests read snapshots from the leader, and gives up read leases.
//!
//! The requests take a separate path, which partitions do not affect, to any node that believes that it is the leader. That is
//! harsher than a real network: a follower learns of read snapshots that it cannot apply, and a deposed leader keeps being asked.

use super::Directory;
use super::node::{Machine, ready};
use crate::nodes::ask::Answer;
use parking_lot::Mutex;
use quiver_base::{GroupId, NodeId};
use quiver_raft::testing::{Dice, SimulatedClock};
use std::sync::Arc;
use std::time::Duration;

/// How often a node renews the read snapshot for statements that do not ask the leader.
const ROUND: Duration = Duration::from_millis(500);
/// How long a request may wait for its response.
const PATIENCE: Duration = Duration::from_millis(300);

/// Connects a node to the others, and renews its read snapshots until it stops.
pub(super) fn start(id: NodeId, machine: &Machine, directory: &Directory, clock: SimulatedClock, dice: Dice) {
    let (directory, dice, line_clock) =
        (Arc::downgrade(directory), Arc::new(Mutex::new(dice)), clock.clone());
    let line =
        move || (directory.upgrade().unwrap(), line_clock.clone(), Dice::new(dice.lock().below(u64::MAX)));
    let other_line = line.clone();
    machine.cluster.read_snapshots.simulate_requests(Box::new(move |group, wants_lease| {
        let (directory, clock, dice) = line();
        Box::pin(ask(id, directory, clock, dice, group, wants_lease))
    }));
    machine.cluster.read_snapshots.simulate_revocations(Box::new(move |holder| {
        let (directory, clock, dice) = other_line();
        Box::pin(revoke(holder, directory, clock, dice))
    }));
    let cluster = machine.cluster.clone();
    tokio::spawn(async move {
        while cluster.replica.proposer.raft().is_ok_and(|raft| raft.failure().is_none()) {
            cluster.read_snapshots.refresh(ROUND / 2).await;
            clock.sleep(ROUND).await;
        }
    });
}

async fn ask(
    asker: NodeId,
    directory: Directory,
    clock: SimulatedClock,
    mut dice: Dice,
    group: GroupId,
    wants_lease: bool,
) -> Answer {
    clock.sleep(delay(&mut dice)).await;
    let leaders = ready(&directory);
    if leaders.is_empty() {
        return Answer::AskLeader(None);
    }
    let leader = &leaders[dice.below(leaders.len() as u64) as usize];
    let answer = clock
        .timeout(PATIENCE, Box::pin(leader.read_snapshots.serve_follower(asker, group, wants_lease)))
        .await;
    clock.sleep(delay(&mut dice)).await;
    answer.unwrap_or(Answer::AskLeader(None))
}

async fn revoke(holder: NodeId, directory: Directory, clock: SimulatedClock, mut dice: Dice) {
    clock.sleep(delay(&mut dice)).await;
    let holder = directory.lock().get(&holder).map(|machine| machine.cluster.clone());
    let Some(holder) = holder else { return std::future::pending().await };
    holder.read_snapshots.give_up_read_leases();
    clock.sleep(delay(&mut dice)).await;
}

/// Most messages are faster than replication, and some are slower than several commits.
fn delay(dice: &mut Dice) -> Duration {
    let micros_max = if dice.chance(15) { 150_000 } else { 300 };
    Duration::from_micros(50 + dice.below(micros_max))
}
