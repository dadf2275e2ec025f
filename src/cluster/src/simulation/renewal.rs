//! Replaces the replicas of a node that comes back with an empty disk after its own was an older copy, as the member list would.

use super::Directory;
use super::node::DATA;
use quiver_base::{GroupId, ReplicaId, Result};
use quiver_raft::testing::SimulatedClock;
use quiver_raft::{Peer, RaftNode, Status};
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(100);
/// How long to wait for a response.
const PATIENCE: Duration = Duration::from_millis(500);

/// Replaces a replica of both groups.
pub(super) async fn replace(directory: Directory, clock: SimulatedClock, old: ReplicaId, new: Peer) {
    let is_in =
        |status: &Status, replica| status.voters.contains(&replica) || status.learners.contains(&replica);
    for group in [GroupId::META, DATA] {
        let change = Change { directory: &directory, clock: &clock, group };
        let remove = move |raft: RaftNode| async move { raft.remove(group, old).await };
        change.until(|status| !is_in(status, old), remove).await;
        let add = move |raft: RaftNode| async move { raft.add_learner(group, new).await };
        change.until(|status| is_in(status, new.replica), add).await;
        let promote = move |raft: RaftNode| async move { raft.promote(group, new.replica).await };
        change.until(|status| status.voters.contains(&new.replica), promote).await;
    }
}

struct Change<'a> {
    directory: &'a Directory,
    clock: &'a SimulatedClock,
    group: GroupId,
}

impl Change<'_> {
    /// Repeats a request to the current leader until its status shows the change.
    async fn until<F: Future<Output = Result<()>>>(
        &self,
        is_done: impl Fn(&Status) -> bool,
        ask: impl Fn(RaftNode) -> F,
    ) {
        loop {
            let rafts: Vec<RaftNode> = self
                .directory
                .lock()
                .values()
                .filter_map(|it| it.cluster.replica.proposer.raft().ok())
                .collect();
            if let Some(leader) = rafts.into_iter().find(|raft| raft.is_leader(self.group)) {
                if leader.status(self.group).is_some_and(|status| is_done(&status)) {
                    return;
                }
                let _asked_again = self.clock.timeout(PATIENCE, Box::pin(ask(leader))).await;
            }
            self.clock.sleep(PAUSE).await;
        }
    }
}
