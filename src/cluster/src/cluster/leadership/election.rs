//! Makes this node the leader. One node leads all groups: the data groups follow the meta group's leader. It starts serving once it has
//! applied everything that earlier leaders acknowledged, and has finished what they left open. Only then are sessions served and background
//! work begun. Its state in memory (locks, ranges of sequences, row ids, timestamps) is valid for the terms in which it started serving.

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

/// Between looks at who leads, if no term changes here.
const ROUND: Duration = Duration::from_millis(50);
/// Between looks at what a log that is replayed says of other nodes.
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

    /// Takes the lead if no other node votes. Whether that is so shows once the log has been replayed: others may have come since the last
    /// checkpoint.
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
                // What was replayed meanwhile may have told of others.
                if led.is_err() && !self.cluster.replica.is_sole_voter() {
                    return Ok(false);
                }
                led?;
                self.cluster.sweeper.sweep_in_background();
                Ok(true)
            }
        }
    }

    /// Makes the first catalog if there is none, ends what earlier leaders left open, and serves.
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

    /// Follows the terms of all groups: starts serving when this node leads, and stops when it does not.
    pub(crate) async fn watch(cluster: Weak<Cluster>) {
        let Some(first) = cluster.upgrade() else { return };
        let mut terms: Vec<watch::Receiver<Term>> = std::iter::once(first.replica.meta.term.subscribe())
            .chain(first.replica.data.values().map(|group| group.term.subscribe()))
            .collect();
        drop(first);
        let mut events = crate::monitoring::EventLog::default();
        loop {
            let changed = futures::future::select_all(terms.iter_mut().map(|term| Box::pin(term.changed())));
            // Whatever ends the wait, everything is looked at.
            let _ = tokio::time::timeout(ROUND, changed).await;
            let Some(cluster) = cluster.upgrade() else { return };
            let Some(nodes) = cluster.replica.nodes.clone() else { return };
            if cluster.replica.is_stopping() {
                return;
            }
            events.update(&cluster, &nodes);
            if let Err(error) = cluster.election().follow_terms(&nodes).await {
                tracing::warn!(%error, "cluster: this node could not take over as leader yet; retrying");
            }
        }
    }

    async fn follow_terms(self, nodes: &Nodes) -> Result<()> {
        let Cluster { replica, leadership, .. } = self.cluster;
        let raft = replica.proposer.raft()?;
        let leader = raft.status(GroupId::META).and_then(|status| status.leader_node);
        nodes.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
        for (node, member) in replica.meta.view().members.present() {
            nodes.book.learn_unless_known(node, &member.address);
        }
        let is_unfit =
            || nodes.is_draining() || replica.has_failed() || self.cluster.disks.leaves_room_to_others();
        if raft.is_leader(GroupId::META) && is_unfit() {
            // Another one serves, if there is one.
            self.cluster.membership.hand_over_once(nodes).await?;
        }
        let terms = replica.terms();
        if leadership.serving_terms.borrow().as_slice() != terms.as_deref().unwrap_or_default() {
            // What was served in other terms is over, also if this node leads again already.
            leadership
                .serving_terms
                .send_if_modified(|serving_terms| !std::mem::take(serving_terms).is_empty());
        }
        if leadership.is_serving() || replica.meta.leader_term().is_err() {
            return Ok(());
        }
        if terms.is_some() {
            self.start_serving().await?;
            self.cluster.sweeper.sweep_in_background();
            return Ok(());
        }
        for (id, _) in replica.data.iter().filter(|(_, group)| group.leader_term().is_err()) {
            // It takes some messages: the next rounds see whether it has worked.
            if let Err(error) = raft.claim_leadership(*id).await {
                tracing::debug!(%error, group = %id, "a group cannot be led yet");
            }
        }
        Ok(())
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
