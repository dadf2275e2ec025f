//! Who serves. One node leads all groups: the data groups follow the meta group's leader. It starts serving once everything that earlier leaders
//! had acknowledged takes effect here and what they left open is finished; only then are sessions served and background work begun. All that
//! it has in memory (locks, ranges of sequences, row ids, timestamps) counts for the terms that it started serving in.

use super::{Cluster, wait_for_term};
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::meta::{Version, encode_content};
use crate::nodes::Nodes;
use crate::proposer::Stamp;
use bytes::Bytes;
use quiver_base::{Error, GroupId, ReplicaId, Result, SqlState, Term, TxnId};
use quiver_catalog::first_edits;
use quiver_raft::Status;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Between looks at who leads, if no term changes here.
const ROUND: Duration = Duration::from_millis(50);
/// Between looks at what a log that is replayed says of other nodes.
const REPLAY_POLL: Duration = Duration::from_millis(5);
/// How long a node that is to stop waits for another one to lead.
const HAND_OVER_MAX: Duration = Duration::from_secs(5);

/// The terms of all groups in which a node started serving, the meta group's first; empty if it has not.
pub(crate) type ServingTerms = Vec<Term>;

impl Cluster {
    /// Becomes leader of every group and starts serving.
    pub(crate) async fn lead(self: &Arc<Self>) -> Result<()> {
        let raft = self.proposer.raft()?;
        for group in self.groups() {
            raft.claim_leadership(group).await?;
        }
        wait_for_term(&self.meta.term).await?;
        for group in self.data.values() {
            wait_for_term(&group.term).await?;
        }
        self.start_serving().await
    }

    /// Takes the lead if no other node votes. Whether that is so shows once the log has been replayed: others may have come since the last
    /// checkpoint.
    pub(crate) async fn lead_alone(self: &Arc<Self>) -> Result<bool> {
        let others_vote = async {
            while self.is_sole_voter() {
                tokio::time::sleep(REPLAY_POLL).await;
            }
        };
        tokio::select! {
            biased;
            () = others_vote => Ok(false),
            led = self.lead() => {
                // What was replayed meanwhile may have told of others.
                if led.is_err() && !self.is_sole_voter() {
                    return Ok(false);
                }
                led?;
                self.sweep_in_background();
                Ok(true)
            }
        }
    }

    /// All groups, the meta group first.
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        std::iter::once(GroupId::META).chain(self.data.keys().copied())
    }

    /// The terms in which this node leads all groups; `None` if it does not.
    pub(super) fn terms(&self) -> Option<ServingTerms> {
        let meta = self.meta.leader_term().ok()?;
        let data = self.data.values().map(|group| group.leader_term().ok());
        std::iter::once(Some(meta)).chain(data).collect()
    }

    /// Whether sessions are served here.
    pub fn is_serving(&self) -> bool {
        let serving_terms = self.serving_terms.borrow();
        !serving_terms.is_empty() && self.terms().is_some_and(|terms| terms == *serving_terms)
    }

    /// Tells when this node begins or ends to serve sessions; the value is whether it does.
    pub async fn serving_is(&self, wanted: bool) {
        let mut serving_terms = self.serving_terms.subscribe();
        // The sender lives as long as the cluster.
        let _ = serving_terms.wait_for(|serving_terms| serving_terms.is_empty() != wanted).await;
    }

    /// Makes the first catalog if there is none, ends what earlier leaders left open, and serves.
    async fn start_serving(self: &Arc<Self>) -> Result<()> {
        let not_leading =
            || Error::new(SqlState::CANNOT_CONNECT_NOW, "this node is not the leader of every Raft group");
        let terms = self.terms().ok_or_else(not_leading)?;
        self.groups().zip(&terms).for_each(|(group, term)| self.cuts.read_leases.begin_term(group, *term));
        self.take_store(&terms).await?;
        self.raise_bound().await?;
        if self.catalog().version == 0 {
            let edits = first_edits(self.data_groups(), self.config.open_access);
            let blobs = vec![(0, Bytes::from(encode_content(&edits, Version::of_edits(&edits))?))];
            let command = Command { blobs, ..Command::new(Kind::Edit, TxnId(0)) };
            self.propose_meta(&command, Stamp::any_term()).await?.into_result()?;
        }
        self.raise_counters();
        self.sequences.forget_ranges();
        self.next_rows.lock().clear();
        for group in self.data.values() {
            self.recover(group).await?;
        }
        if self.terms().as_ref() != Some(&terms) {
            return Err(not_leading());
        }
        self.serving_terms.send_replace(terms);
        self.upkeep.wake();
        Ok(())
    }

    /// Looks for objects that earlier leaders could not delete any more.
    fn sweep_in_background(self: &Arc<Self>) {
        if let Some(at) = self.data.values().next().and_then(|group| group.env.listings_deferred_until()) {
            return self.upkeep.sweep_at(at);
        }
        let cluster = self.clone();
        drop(tokio::task::spawn_blocking(move || {
            if let Err(error) = cluster.sweep_dropped_shards() {
                tracing::warn!(
                    %error,
                    "garbage collection: could not delete the objects of dropped shards; retrying later"
                );
                cluster.upkeep.sweep_later();
            }
        }));
    }

    /// Follows the terms of all groups: starts serving when this node leads, and stops when it does not.
    pub(crate) async fn watch_leadership(cluster: Weak<Cluster>) {
        let Some(first) = cluster.upgrade() else { return };
        let mut terms: Vec<watch::Receiver<Term>> = std::iter::once(first.meta.term.subscribe())
            .chain(first.data.values().map(|group| group.term.subscribe()))
            .collect();
        drop(first);
        let mut events = crate::monitoring::EventLog::default();
        loop {
            let changed = futures::future::select_all(terms.iter_mut().map(|term| Box::pin(term.changed())));
            // Whatever ends the wait, everything is looked at.
            let _ = tokio::time::timeout(ROUND, changed).await;
            let Some(cluster) = cluster.upgrade() else { return };
            let Some(nodes) = cluster.nodes.clone() else { return };
            if cluster.is_stopping() {
                return;
            }
            events.update(&cluster, &nodes);
            if let Err(error) = cluster.follow_terms(&nodes).await {
                tracing::warn!(%error, "cluster: this node could not take over as leader yet; retrying");
            }
        }
    }

    async fn follow_terms(self: &Arc<Self>, nodes: &Nodes) -> Result<()> {
        let raft = self.proposer.raft()?;
        let leader = raft.status(GroupId::META).and_then(|status| status.leader_node);
        nodes.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
        for (node, member) in self.meta.view().members.present() {
            nodes.book.learn_unless_known(node, &member.address);
        }
        let is_unfit = || nodes.is_draining() || self.has_failed() || self.leaves_room_to_others();
        if raft.is_leader(GroupId::META) && is_unfit() {
            // Another one serves, if there is one.
            self.hand_over_once(nodes).await?;
        }
        let terms = self.terms();
        if self.serving_terms.borrow().as_slice() != terms.as_deref().unwrap_or_default() {
            // What was served in other terms is over, also if this node leads again already.
            self.serving_terms.send_if_modified(|serving_terms| !std::mem::take(serving_terms).is_empty());
        }
        if self.is_serving() || self.meta.leader_term().is_err() {
            return Ok(());
        }
        if terms.is_some() {
            self.start_serving().await?;
            self.sweep_in_background();
            return Ok(());
        }
        for (id, _) in self.data.iter().filter(|(_, group)| group.leader_term().is_err()) {
            // It takes some messages: the next rounds see whether it has worked.
            if let Err(error) = raft.claim_leadership(*id).await {
                tracing::debug!(%error, group = %id, "a group cannot be led yet");
            }
        }
        Ok(())
    }

    /// Hands the lead over to another node that can lead, if there is one. Returns when it does, or after a while.
    pub async fn hand_over(&self) {
        let (Ok(raft), Some(nodes)) = (self.proposer.raft(), &self.nodes) else { return };
        let deadline = Instant::now() + HAND_OVER_MAX;
        while raft.is_leader(GroupId::META) && !self.is_sole_voter() && Instant::now() < deadline {
            if let Err(error) = self.hand_over_once(nodes).await {
                tracing::debug!(%error, "the lead could not be handed over yet");
            }
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Asks the node that lacks least to take the lead.
    async fn hand_over_once(&self, nodes: &Nodes) -> Result<()> {
        let raft = self.proposer.raft()?;
        let led: Vec<Status> = self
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
            let _no_leases = self.suspend_read_leases().await;
            for status in &led {
                raft.transfer_leader(status.group, heir).await?;
            }
        }
        Ok(())
    }

    /// Whether an entry of a log could not take effect here: others may serve, this node cannot.
    pub(crate) fn has_failed(&self) -> bool {
        self.meta.check().is_err() || self.data.values().any(|group| group.check().is_err())
    }

    /// Whether no other node votes in any group.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.data.values().all(|group| self.reads_alone(group))
    }

    fn reads_alone(&self, group: &DataGroup) -> bool {
        self.meta.is_sole_voter.load(Ordering::Acquire) && group.is_sole_voter.load(Ordering::Acquire)
    }

    /// Returns once everything that was acknowledged anywhere before the call can be read here; 57P03 if this node does not lead.
    pub(crate) async fn wait_readable(&self, group: &DataGroup) -> Result<()> {
        group.leader_term()?;
        if self.reads_alone(group) {
            return self.wait_unfenced().await;
        }
        let raft = self.proposer.raft()?;
        if self.is_serving() && raft.holds_lease(GroupId::META) && raft.holds_lease(group.id) {
            return Ok(());
        }
        self.ask_quorum(group).await
    }

    /// Returns if a quorum says that this node leads, whatever its clock does.
    pub(crate) async fn ask_quorum(&self, group: &DataGroup) -> Result<()> {
        if !self.is_serving() {
            return Err(Error::new(
                SqlState::CANNOT_CONNECT_NOW,
                "this node is not the leader of the cluster",
            ));
        }
        let raft = self.proposer.raft()?;
        let (meta, data) = futures::join!(raft.read_index(GroupId::META), raft.read_index(group.id));
        meta.and(data).map(drop)
    }
}
