//! Transfers the leadership away from a node that cannot write to the object store while another voter can.
//!
//! Raft sees nothing wrong with such a leader, although it can neither flush nor, with bucket durability, commit. If the store is
//! down for all nodes, the leader stays, because it still answers reads and a successor could not begin to serve.

use crate::Cluster;
use crate::nodes::ask::{Answer, NodeRequest, ask_on};
use crate::nodes::{Nodes, Purpose};
use futures::stream::{FuturesUnordered, StreamExt};
use quiver_base::{GroupId, ReplicaId};
use quiver_raft::Status;
use quiver_storage::request_counts;
use std::sync::Weak;
use std::time::Duration;

/// The time between checks for signs of trouble. A piece of the log that has waited this long is such a sign.
const ROUND: Duration = Duration::from_secs(1);

/// Runs for as long as the node does. It sends no request while the store works.
pub(super) async fn watch_store(cluster: Weak<Cluster>) {
    let mut known_failures = request_counts().1;
    loop {
        tokio::time::sleep(ROUND).await;
        let Some(cluster) = cluster.upgrade().filter(|it| !it.replica.is_stopping()) else { return };
        let failures = request_counts().1;
        let has_failed = std::mem::replace(&mut known_failures, failures) < failures;
        if cluster.bucket.is_open() && (has_failed || cluster.bucket.log_wait() >= ROUND) {
            step_down_if_cut_off(&cluster).await;
        }
    }
}

async fn step_down_if_cut_off(cluster: &Cluster) {
    let (Ok(raft), Some(nodes)) = (cluster.replica.proposer.raft(), &cluster.replica.nodes) else { return };
    let Some(status) = raft.status(GroupId::META).filter(|it| it.leads_in.is_some()) else { return };
    if status.voters.len() == 1 || !is_cut_off(cluster).await {
        return;
    }
    let Some(heir) = voter_that_writes(nodes, &status).await else { return };
    // An outage of the whole store may have ended between the two tests.
    if !is_cut_off(cluster).await {
        return;
    }
    tracing::warn!(
        "cluster: this node cannot write to the object store, so it transfers the leadership to node {heir}"
    );
    if let Err(error) = cluster.membership.transfer_leadership(heir.0).await {
        tracing::warn!(%error, "cluster: could not transfer the leadership");
    }
}

/// Whether this node's test write fails. A slow test does not count while other requests succeed, or a busy leader would pass its
/// load on to the next one.
async fn is_cut_off(cluster: &Cluster) -> bool {
    let successes = request_counts().0;
    cluster
        .bucket
        .test_write()
        .await
        .map_or_else(|| request_counts().0 == successes, |is_written| !is_written)
}

/// The first of the other voters that can lead and has just written to the store.
async fn voter_that_writes(nodes: &Nodes, status: &Status) -> Option<ReplicaId> {
    let mut answers: FuturesUnordered<_> = (status.followers.iter())
        .filter(|it| status.voters.contains(&it.replica) && nodes.missing_objects_of(it.node).is_some())
        .map(|voter| async move {
            let mut stream = nodes.call(voter.node, Purpose::Ask, Vec::new()).await.ok()?;
            let answer = ask_on(&mut stream, &NodeRequest::TestStore).await;
            matches!(answer, Ok(Answer::Done)).then_some(voter.replica)
        })
        .collect();
    while let Some(answer) = answers.next().await {
        if answer.is_some() {
            return answer;
        }
    }
    None
}
