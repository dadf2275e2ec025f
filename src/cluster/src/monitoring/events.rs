//! Logs elections and changes of membership, by comparing the state of the meta group with the one that was logged last.

use crate::Cluster;
use crate::nodes::{Nodes, SILENCE_MAX};
use quiver_base::{GroupId, Term};
use quiver_raft::Status;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Instant;

/// The log target of these events. The default filter shows it from the level `info` on.
pub(crate) const EVENTS: &str = "quiver::cluster";

/// The state that has been logged so far. Nodes are identified by their numbers.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    /// The term of the last known leader.
    term: Option<Term>,
    /// Since when the current leader has been known.
    led_since: Option<Instant>,
    roles: BTreeMap<u64, &'static str>,
    silent: BTreeSet<u64>,
}

impl EventLog {
    /// Logs what has changed since the last call.
    pub(crate) fn update(&mut self, cluster: &Cluster, nodes: &Nodes) {
        let Some(status) = cluster.replica.proposer.raft().ok().and_then(|raft| raft.status(GroupId::META))
        else {
            return;
        };
        let Some(leader) = status.leader else {
            if self.led_since.take().is_some() {
                tracing::warn!(
                    target: EVENTS, term = status.term.0,
                    "this node has lost contact with the leader; waiting for an election, which needs a \
                     majority of the voters"
                );
            }
            return;
        };
        let (node, term) = (leader.0, status.term.0);
        if self.term != Some(status.term) {
            let is_change = self.term.replace(status.term).is_some();
            cluster.metrics.leader_changes.fetch_add(is_change.into(), Ordering::Relaxed);
            self.led_since = Some(Instant::now());
            tracing::info!(target: EVENTS, node, term, is_this_node = leader == status.replica, "a leader was elected");
        } else if self.led_since.is_none() {
            self.led_since = Some(Instant::now());
            tracing::info!(target: EVENTS, node, term, "the leader is reachable again");
        }
        // Changes that are only being replayed are not logged.
        if status.applied >= status.commit {
            self.update_members(cluster, nodes, &status);
        }
    }

    fn update_members(&mut self, cluster: &Cluster, nodes: &Nodes, status: &Status) {
        // Followers need a moment to report to a new leader.
        let expects_reports =
            cluster.leadership.is_serving() && self.led_since.is_some_and(|at| at.elapsed() > SILENCE_MAX);
        let is_first = self.roles.is_empty();
        for (id, member) in cluster.replica.meta.view().members.all() {
            let (node, address) = (member.replica.0, member.address.as_str());
            let role = match status.voters.contains(&member.replica) {
                _ if member.removed => "removed",
                true => "voter",
                false => "learner",
            };
            match self.roles.insert(node, role) {
                // Such a node may have joined between the start and the first call.
                None if is_first && !member.removed && id != nodes.node => {
                    tracing::info!(
                        target: EVENTS, node, address, role,
                        "a node joined the cluster earlier"
                    )
                }
                before if is_first || before == Some(role) => {}
                _ if member.removed => tracing::info!(target: EVENTS, node, address, "a node was removed"),
                None => tracing::info!(target: EVENTS, node, address, role, "a node joined"),
                Some(_) => tracing::info!(target: EVENTS, node, address, role, "a node changed its role"),
            }
            if !expects_reports || role != "voter" || id == nodes.node {
                continue;
            }
            match nodes.has_reported(id) {
                true if self.silent.remove(&node) => {
                    tracing::info!(target: EVENTS, node, address, "a node is reporting to the leader again")
                }
                false if self.silent.insert(node) => {
                    tracing::warn!(
                        target: EVENTS, node, address,
                        "a node has stopped reporting to the leader; check that it is running and reachable"
                    )
                }
                _ => {}
            }
        }
    }
}
