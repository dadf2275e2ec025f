//! Makes this node the leader.
//!
//! One node is the leader of all groups: the meta group's leader claims the data groups. It starts serving once it has applied
//! everything that earlier leaders acknowledged, and has resolved the transactions that they left open. Only then does it serve
//! sessions and start background maintenance. Its in-memory state (locks, ranges of sequences, row ids, timestamps) is valid only
//! for the terms in which it started serving.

use crate::Cluster;
use crate::command::{Command, Kind};
use crate::meta::{Version, encode_content};
use crate::nodes::Nodes;
use crate::proposer::Stamp;
use bytes::Bytes;
use quiver_base::{Error, GroupId, Result, SqlState, Term, TxnId};
use quiver_catalog::first_edits;
use std::sync::Weak;
use std::time::Duration;
use tokio::sync::watch;

/// The interval between checks of the leadership while this node is taking it over or handing it over.
const ROUND: Duration = Duration::from_millis(50);
/// The interval at other times. Raft signals its changes, so these checks only look for a full disk, a failure or a silent node.
const SETTLED_ROUND: Duration = Duration::from_millis(500);
/// The interval between checks whether the log that is being replayed adds other voters.
const REPLAY_POLL: Duration = Duration::from_millis(5);
/// How long a start waits for its groups to have a leader.
const ELECTION_WAIT: Duration = Duration::from_secs(60);

/// The steps by which a node becomes the leader. They reset most of its parts, so this borrows the whole node.
#[derive(Clone, Copy)]
pub(crate) struct Election<'a> {
    pub(in crate::cluster) cluster: &'a Cluster,
}

impl Election<'_> {
    /// Becomes leader of every group and starts serving.
    pub(crate) async fn lead(self) -> Result<()> {
        let raft = self.cluster.replica.proposer.raft()?;
        for group in self.cluster.replica.groups() {
            raft.claim_leadership(group).await?;
        }
        wait_for_term(&self.cluster.replica.meta.term).await?;
        for group in self.cluster.replica.data.values() {
            wait_for_term(&group.term).await?;
        }
        self.start_serving().await
    }

    /// Becomes the leader if no other node votes, and returns whether it did. That is certain only once the log has been
    /// replayed, because other nodes may have joined since the last checkpoint.
    pub(crate) async fn lead_alone(self) -> Result<bool> {
        let others_vote = async {
            while self.cluster.replica.is_sole_voter() {
                tokio::time::sleep(REPLAY_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = others_vote => Ok(false),
            led = self.lead() => {
                // The entries that were replayed meanwhile may have added other voters.
                if led.is_err() && !self.cluster.replica.is_sole_voter() {
                    return Ok(false);
                }
                led?;
                self.cluster.sweeper.sweep_in_background();
                Ok(true)
            }
        }
    }

    /// Creates the first catalog if there is none, resolves the transactions that earlier leaders left open, and starts serving.
    async fn start_serving(self) -> Result<()> {
        let Cluster { replica, leadership, log, ids, .. } = self.cluster;
        let not_leading =
            || Error::new(SqlState::CANNOT_CONNECT_NOW, "this node is not the leader of every Raft group");
        let terms = replica.terms().ok_or_else(not_leading)?;
        replica
            .groups()
            .zip(&terms)
            .for_each(|(group, term)| self.cluster.read_snapshots.read_leases.begin_term(group, *term));
        self.cluster.bucket_sync.take_store(&terms).await?;
        log.raise_bound().await?;
        if self.cluster.catalog().version == 0 {
            let edits = first_edits(replica.data_groups(), replica.config.open_access);
            let blobs = vec![(0, Bytes::from(encode_content(&edits, Version::of_edits(&edits))?))];
            let command = Command { blobs, ..Command::new(Kind::Edit, TxnId(0)) };
            log.propose_meta(&command, Stamp::any_term()).await?.into_result()?;
        }
        ids.raise_counters();
        self.cluster.sequences.forget_ranges();
        ids.forget_all_rows();
        for group in replica.data.values() {
            self.cluster.recovery.recover(group).await?;
        }
        if replica.terms().as_ref() != Some(&terms) {
            return Err(not_leading());
        }
        leadership.serving_terms.send_replace(terms);
        self.cluster.scheduler.wake();
        Ok(())
    }

    /// Watches the terms of all groups. Starts serving when this node becomes the leader, and stops when it loses the leadership.
    pub(crate) async fn watch(cluster: Weak<Cluster>) {
        let Some(first) = cluster.upgrade() else { return };
        let mut terms: Vec<watch::Receiver<Term>> = std::iter::once(first.replica.meta.term.subscribe())
            .chain(first.replica.data.values().map(|group| group.term.subscribe()))
            .collect();
        let roles = first.replica.proposer.raft().ok().and_then(|raft| raft.watch_roles(GroupId::META));
        let Some(mut roles) = roles else { return };
        drop(first);
        let (mut events, mut pause) = (crate::monitoring::EventLog::default(), ROUND);
        loop {
            let changed = futures::future::select_all(terms.iter_mut().map(|term| Box::pin(term.changed())));
            tokio::select! {
                _ = tokio::time::timeout(pause, changed) => {}
                // A transfer passes through a moment without a leader, which should neither be logged nor disturb sessions.
                Ok(()) = roles.changed(), if pause == SETTLED_ROUND => {
                    pause = ROUND / 2;
                    continue;
                }
            }
            let Some(cluster) = cluster.upgrade() else { return };
            let Some(nodes) = cluster.replica.nodes.clone() else { return };
            if cluster.replica.is_stopping() {
                return;
            }
            events.update(&cluster, &nodes);
            let is_settled = cluster.election().follow_terms(&nodes).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cluster: this node could not take over as leader yet; retrying");
                false
            });
            pause = if is_settled { SETTLED_ROUND } else { ROUND };
        }
    }

    /// Takes the next step of a takeover or a handover. Returns true if none is under way.
    async fn follow_terms(self, nodes: &Nodes) -> Result<bool> {
        let Cluster { replica, leadership, .. } = self.cluster;
        let raft = replica.proposer.raft()?;
        let leader = raft.status(GroupId::META).and_then(|status| status.leader_node);
        nodes.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
        for (node, member) in replica.meta.view().members.present() {
            nodes.book.learn_unless_known(node, &member.address);
        }
        let is_unfit =
            || nodes.is_draining() || replica.has_failed() || self.cluster.disks.leaves_room_to_others();
        let must_hand_over = raft.is_leader(GroupId::META) && is_unfit();
        if must_hand_over {
            // Hands the leadership over to another node, if there is one.
            self.cluster.membership.hand_over_once(nodes).await?;
        }
        let terms = replica.terms();
        if leadership.serving_terms.borrow().as_slice() != terms.as_deref().unwrap_or_default() {
            // Serving in the earlier terms has ended, even if this node is already the leader again.
            leadership
                .serving_terms
                .send_if_modified(|serving_terms| !std::mem::take(serving_terms).is_empty());
        }
        if leadership.is_serving() || replica.meta.leader_term().is_err() {
            return Ok(!must_hand_over);
        }
        if terms.is_some() {
            self.start_serving().await?;
            self.cluster.sweeper.sweep_in_background();
            return Ok(false);
        }
        for (id, _) in replica.data.iter().filter(|(_, group)| group.leader_term().is_err()) {
            // The claim takes several messages. The next rounds see whether it has succeeded.
            if let Err(error) = raft.claim_leadership(*id).await {
                tracing::debug!(%error, group = %id, "a group cannot be led yet");
            }
        }
        Ok(false)
    }
}

async fn wait_for_term(term: &watch::Sender<Term>) -> Result<()> {
    let mut term = term.subscribe();
    let leads = tokio::time::timeout(ELECTION_WAIT, term.wait_for(|term| term.0 != 0)).await;
    match leads {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "this node could not become leader")),
    }
}
