//! Transfers the leadership to another node: on request, when a node is drained, and before it stops.

use super::Membership;
use crate::nodes::ask::{Answer, NodeRequest, ask_on};
use crate::nodes::{Nodes, Purpose};
use quiver_base::{Error, GroupId, ReplicaId, Result, SqlState};
use quiver_raft::Status;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How long a node that is about to stop waits for another one to become the leader.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);
/// The pause between attempts to hand over.
const HAND_OVER_RETRY: Duration = Duration::from_millis(50);
/// The number of attempts to transfer the leadership, and the pause after each.
const TRANSFER_TRIES: usize = 50;
const TRANSFER_WAIT: Duration = Duration::from_millis(100);

impl Membership {
    /// Transfers the leadership to another eligible node, if there is one. Returns once this node is no longer the leader, or
    /// after a timeout.
    pub async fn hand_over(&self) {
        let (Ok(raft), Some(nodes)) = (self.replica.proposer.raft(), &self.replica.nodes) else { return };
        let deadline = Instant::now() + HAND_OVER_MAX;
        while raft.is_leader(GroupId::META) && !self.replica.is_sole_voter() && Instant::now() < deadline {
            if nodes.are_others_stopping() {
                return;
            }
            if let Err(error) = self.hand_over_once(nodes).await {
                tracing::debug!(%error, "the lead could not be handed over yet");
            }
            tokio::time::sleep(HAND_OVER_RETRY).await;
        }
    }

    /// Asks the voter that is best prepared to take over the leadership. Free disk space counts first, then missing objects, then
    /// lag.
    pub(crate) async fn hand_over_once(&self, nodes: &Nodes) -> Result<()> {
        let raft = self.replica.proposer.raft()?;
        let led: Vec<Status> = self
            .replica
            .groups()
            .filter(|group| raft.is_leader(*group))
            .filter_map(|group| raft.status(group))
            .collect();
        let Some(meta) = led.first() else { return Ok(()) };
        let lag_of = |replica: ReplicaId| {
            let of_group = |status: &Status| {
                let known = status.followers.iter().find(|it| it.replica == replica);
                status.last_index.0.saturating_sub(known.map_or(0, |it| it.matched.0))
            };
            led.iter().map(of_group).sum::<u64>()
        };
        let heirs = meta.followers.iter().filter(|it| it.is_active && meta.voters.contains(&it.replica));
        let heirs = heirs.filter_map(|it| {
            let order = (nodes.is_short_of_disk(it.node), nodes.missing_objects_of(it.node)?);
            Some(((order, lag_of(it.replica)), it.replica))
        });
        if let Some((_, heir)) = heirs.min() {
            let _no_leases = self.read_snapshots.suspend_read_leases().await;
            for status in &led {
                raft.transfer_leader(status.group, heir).await?;
            }
        }
        Ok(())
    }

    /// Transfers the leadership to a node, and returns once this one is no longer the leader.
    pub async fn transfer_leadership(&self, number: u64) -> Result<()> {
        let (nodes, node) = self.node_by_number(number)?;
        let refused = |why: &str| {
            let message = format!("node {number} cannot become the leader now: {why}");
            Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
        };
        if node == nodes.node {
            return Ok(());
        }
        if !nodes.has_reported(node) {
            return refused("it has not reported recently");
        }
        if nodes.missing_objects_of(node).is_none() {
            return refused("it is drained, is stopping, or has failed");
        }
        let raft = self.replica.proposer.raft()?;
        let _no_leases = self.read_snapshots.suspend_read_leases().await;
        for _ in 0..TRANSFER_TRIES {
            for group in self.replica.groups().filter(|group| raft.is_leader(*group)) {
                match raft.transfer_leader(group, ReplicaId(number)).await {
                    // An earlier attempt has succeeded meanwhile.
                    Err(error) if error.state() == SqlState::CANNOT_CONNECT_NOW => {}
                    asked => asked?,
                }
            }
            tokio::time::sleep(TRANSFER_WAIT).await;
            if !raft.is_leader(GroupId::META) {
                return Ok(());
            }
        }
        refused("it has not caught up")
    }

    /// Drains a node, so that it leads no group and accepts no sessions. With `is_on` false, ends the drain.
    pub async fn drain_node(&self, number: u64, is_on: bool) -> Result<()> {
        let (nodes, node) = self.node_by_number(number)?;
        if node == nodes.node {
            nodes.is_draining.store(is_on, Ordering::Release);
            if is_on {
                self.hand_over().await;
            }
            return if is_on && self.replica.proposer.raft()?.is_leader(GroupId::META) {
                Err(no_heir(number))
            } else {
                Ok(())
            };
        }
        let mut stream = nodes.call(node, Purpose::Ask, Vec::new()).await?;
        match ask_on(&mut stream, &NodeRequest::Drain(is_on)).await? {
            Answer::Done => {
                // The node's next report says so too, but the next statement may come sooner.
                if let Some((_, report)) = nodes.reports.lock().get_mut(&node) {
                    report.is_draining = is_on;
                }
                Ok(())
            }
            _ => Err(Error::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("node {number} did not accept the drain request, because it is starting or stopping"),
            )),
        }
    }
}

fn no_heir(number: u64) -> Error {
    let message = format!("node {number} is still the leader: no other node can take over");
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("It transfers the leadership as soon as another node can take over.")
}
