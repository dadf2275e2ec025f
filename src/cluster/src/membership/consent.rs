//! Asks the other nodes after each start whether this one may participate, and then tells them periodically that it still runs.
//! They check that it does not run on an older copy of its data directory: see `quiver_raft::Incarnations`.

use super::floors::{Floors, has_reached, set_floors};
use crate::Cluster;
use crate::nodes::Nodes;
use crate::nodes::ask::{Answer, NodeRequest, ask};
use crate::replica::Replica;
use futures::stream::{FuturesUnordered, StreamExt};
use quiver_base::{GroupId, NodeId, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The pause before a node that did not agree is asked again.
const RETRY: Duration = Duration::from_millis(100);
/// The longest duration of a round. After it, there may be other nodes to ask.
const ROUND_MAX: Duration = Duration::from_secs(3);
/// How long a round waits for objections after enough nodes have agreed.
const OBJECTIONS_MAX: Duration = Duration::from_millis(100);
/// The number of rounds after which a warning says that too few nodes agree.
const PATIENCE: u32 = 3;
/// How often the incarnation number is raised. A copy of the data directory that is older than this is detected.
const RAISE: Duration = Duration::from_secs(60);
/// How often the data directory's stamp is renewed while the log grows.
const RESTAMP: Duration = Duration::from_millis(100);

/// Lets the node participate as soon as enough others agree, and then keeps them informed.
pub(super) async fn keep_standing(cluster: Weak<Cluster>) {
    let (mut rounds, mut floors) = (0, None);
    loop {
        let Some(cluster) = cluster.upgrade().filter(|cluster| !cluster.replica.is_stopping()) else {
            return;
        };
        let Some(nodes) = cluster.replica.nodes.clone() else { return };
        if nodes.standing.failure().is_some() {
            return;
        }
        let pause = if let Some(pending) = &floors {
            if has_reached(&cluster.replica, pending) && nodes.standing.reach_floor().is_ok() {
                floors = None;
            }
            RETRY
        } else if nodes.standing.takes_part() {
            if let Err(error) = renew_standing(&cluster.replica, &nodes).await {
                tracing::warn!(
                    %error,
                    "cluster membership: could not write this node's incarnation number, by which the \
                     other nodes detect outdated copies of its data directory; retrying (check the \
                     disk)"
                );
            }
            RAISE
        } else {
            match ask_for_consent(&cluster, &nodes, &mut floors).await {
                Ok(true) if floors.is_some() => RETRY,
                Ok(true) => RAISE,
                Ok(false) => {
                    rounds += 1;
                    if rounds == PATIENCE {
                        tracing::warn!("{}", nodes.standing.lack());
                    }
                    RETRY
                }
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "cluster membership: this node cannot rejoin the cluster yet; retrying"
                    );
                    RETRY
                }
            }
        };
        drop((cluster, nodes));
        tokio::time::sleep(pause).await;
    }
}

/// Renews the data directory's stamp while the log grows, and marks the directory as outdated if the leader has proved that to
/// Raft.
pub(super) async fn watch_log(cluster: Weak<Cluster>) {
    let mut stamped_at_syncs = 0;
    loop {
        tokio::time::sleep(RESTAMP).await;
        let Some(cluster) = cluster.upgrade() else { return };
        let (Some(nodes), Ok(raft)) = (cluster.replica.nodes.clone(), cluster.replica.proposer.raft()) else {
            return;
        };
        if let Some(error) = raft.failure().filter(|error| error.state() == SqlState::SNAPSHOT_TOO_OLD) {
            return nodes.standing.fail(error);
        }
        let syncs = raft.log_syncs();
        let has_promised = syncs != stamped_at_syncs && !cluster.replica.meta.view().members.is_empty();
        drop((cluster, raft));
        if has_promised && nodes.standing.takes_part() {
            stamped_at_syncs = syncs;
            let _stopping = tokio::task::spawn_blocking(move || nodes.standing.renew_stamp(false)).await;
        }
    }
}

/// Runs one round of requests, and returns whether the node participates from now on. `floors` receives the floors that its logs
/// have to reach, if it needs any.
async fn ask_for_consent(cluster: &Cluster, nodes: &Nodes, floors: &mut Option<Floors>) -> Result<bool> {
    let status = cluster.replica.proposer.raft()?.status(GroupId::META);
    // The number of voters is known only once the log has been applied.
    let Some(status) = status.filter(|status| status.applied >= status.commit) else { return Ok(false) };
    let needed = nodes.standing.needed(status.voters.len());
    // A learner's consent does not count, because it will not be asked when an older copy starts.
    let members = cluster.replica.meta.view().members;
    let learns = |node: NodeId| members.get(node).is_some_and(|it| status.learners.contains(&it.replica));
    let agreed = if needed > 0 { nodes.ask_others(needed, learns).await } else { 0 };
    if agreed < needed || nodes.standing.failure().is_some() {
        return Ok(false);
    }
    let mut found = None;
    if nodes.standing.needs_floor() {
        found = set_floors(cluster, nodes).await?;
        if found.is_none() {
            return Ok(false);
        }
    }
    nodes.standing.confirm()?;
    *floors = found;
    Ok(true)
}

async fn renew_standing(replica: &Replica, nodes: &Nodes) -> Result<()> {
    let members = replica.meta.view().members;
    if members.is_empty() {
        return Ok(());
    }
    let belongs = |node| members.get(node).is_some_and(|member| !member.removed);
    nodes.standing.raise(&nodes.endpoint, belongs)?;
    nodes.ask_others(usize::MAX, |_| false).await;
    Ok(())
}

impl Nodes {
    /// Every address at which another node may answer.
    pub(super) fn other_addresses(&self) -> BTreeSet<String> {
        let known = self.join.iter().cloned().chain(self.book.addresses()).chain(self.standing.addresses());
        known.filter(|address| address != self.endpoint.address()).collect()
    }

    /// Asks all other nodes, and repeats the requests that fail, until `enough` have agreed to this node's start. Returns how
    /// many have agreed, not counting those that `is_left_out` selects. Returns 0 if a node says that another process has this
    /// node's identity.
    async fn ask_others(&self, enough: usize, is_left_out: impl Fn(NodeId) -> bool) -> usize {
        let addresses = self.other_addresses();
        let ask_after = |pause, address| async move {
            tokio::time::sleep(pause).await;
            (address, ask(&self.endpoint, address, &NodeRequest::Who).await)
        };
        let mut answers: FuturesUnordered<_> =
            addresses.iter().map(|address| ask_after(Duration::ZERO, address)).collect();
        let (mut agreed, mut is_contested) = (BTreeSet::new(), false);
        let mut deadline = Instant::now() + ROUND_MAX;
        while let Ok(Some((address, answer))) = timeout_at(deadline, answers.next()).await {
            match answer {
                Ok(Answer::I(node)) if node != self.node => {
                    if !is_left_out(node) && agreed.insert(node) && agreed.len() == enough {
                        deadline = deadline.min(Instant::now() + OBJECTIONS_MAX);
                    }
                }
                // The data directory is an older copy, or another node runs on a copy of it.
                Err(error)
                    if [SqlState::SNAPSHOT_TOO_OLD, SqlState::OBJECT_IN_USE].contains(&error.state()) =>
                {
                    tracing::error!(
                        %error,
                        "cluster membership: this node stops participating, because its data directory is \
                         out of date or another node runs on a copy of it; run only one node for each \
                         data directory"
                    );
                    self.standing.fail(error);
                    return 0;
                }
                answer => {
                    if let Err(error) = answer {
                        is_contested |= error.state() == SqlState::CANNOT_CONNECT_NOW;
                        self.note_refusal(&error);
                    }
                    answers.push(ask_after(RETRY, address));
                }
            }
        }
        if is_contested { 0 } else { agreed.len() }
    }
}
