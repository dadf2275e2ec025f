//! One Raft group on this node: raft-rs, its log and its state machine, driven by the node's event loop. A turn consists of
//! `prepare`, the loop's single fsync for all groups, and `complete`. A group starts no threads, and uses channels only to reply
//! to its waiters.

mod apply_limit;
mod arrivals;
mod checkpointing;
mod elections;
mod floor;
mod followers;
mod heartbeats;
mod lease;
mod membership;
#[cfg(any(test, feature = "testing"))]
mod planted;
mod proposals;

use std::collections::BTreeMap;
use std::sync::Arc;

use quiver_base::{Error, GroupId, LogIndex, NodeId, ReplicaId, Result, SqlState, Term};
use raft::prelude::{Config, Entry as LogEntry, EntryType, Message, MessageType};
use raft::{RawNode, Ready, StateRole};
use raft_engine::LogBatch;

pub use self::apply_limit::ApplyLimit;
use self::apply_limit::Committed;
pub(crate) use self::arrivals::{ArrivalJob, Arrived};
pub(crate) use self::checkpointing::CheckpointJob;
use self::checkpointing::Checkpointing;
use self::elections::ElectionTimeouts;
pub use self::floor::LogEnd;
use self::followers::{Followers, INFLIGHT_MESSAGES_MAX};
use self::lease::Lease;
use self::membership::PendingMembership;
pub(crate) use self::membership::{Membership, MembershipRequest};
#[cfg(any(test, feature = "testing"))]
pub use self::planted::Bug;
pub(crate) use self::proposals::Proposal;
use self::proposals::Proposals;
use crate::checkpoint::{Checkpoint, Peers};
use crate::config::RaftConfig;
use crate::log::GroupLog;
use crate::machine::{Entry, Leadership, StateMachine};
use crate::shared::Outbox;
use crate::status::{Follower, GroupStatus};
use crate::wire::Wire;

/// The maximum total size of the entries that are handed to the state machine in one turn.
const APPLY_BYTES_MAX: u64 = 16 << 20;
/// The maximum total size of the entries in one message.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// Work of one turn between `prepare` and `complete`.
pub(crate) struct Turn {
    ready: Option<Ready>,
    membership: PendingMembership,
    /// Checkpoints older than this index may be removed once the batch is durable.
    pub(crate) covered_by: Option<LogIndex>,
}

/// A group of which this node has a replica.
pub(crate) struct Group {
    pub(crate) id: GroupId,
    raw: RawNode<GroupLog>,
    machine: Box<dyn StateMachine>,
    config: Arc<RaftConfig>,
    peers: Peers,
    followers: Followers,
    /// The message with a snapshot that is being decoded.
    arriving: Option<Message>,
    /// A decoded snapshot whose message has been passed to Raft, and which Raft may decide to install.
    arrived: Option<Arrived>,
    proposals: Proposals,
    committed: Committed,
    membership: PendingMembership,
    checkpointing: Checkpointing,
    election_timeouts: ElectionTimeouts,
    lease: Lease,
    /// The number of ticks since the node started, which is the same for all of its groups.
    node_ticks: usize,
    /// The last entry that a candidate needs for this replica's vote: see `floor`.
    floor: Option<(Term, LogIndex)>,
    /// The term of the last `BecameLeader` event, until `LostLeader` follows.
    announced: Option<u64>,
    applied: u64,
    status: Arc<GroupStatus>,
}

impl Group {
    /// Builds a group from its stored log and newest checkpoint, without replaying anything yet. `is_known` means that the group
    /// has been open on this node before.
    pub(crate) fn new(
        id: GroupId,
        mut log: GroupLog,
        checkpoint: Option<&Checkpoint>,
        machine: Box<dyn StateMachine>,
        config: Arc<RaftConfig>,
        is_known: bool,
        logger: &slog::Logger,
    ) -> Result<Group> {
        let applied = checkpoint.map_or(0, |c| c.index);
        let mut peers = checkpoint.map(|c| c.peers.clone()).unwrap_or_default();
        if config.alone {
            log.conf_state = (vec![log.state.replica], Vec::new()).into();
            peers.nodes = [(log.state.replica, config.node.0)].into();
        }
        let raft_config = Config {
            id: log.state.replica,
            election_tick: config.election_ticks,
            heartbeat_tick: config.heartbeat_ticks,
            applied,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: INFLIGHT_MESSAGES_MAX,
            check_quorum: true,
            pre_vote: true,
            max_committed_size_per_ready: APPLY_BYTES_MAX,
            ..Config::default()
        };
        let raw = RawNode::new(&raft_config, log, logger)
            .map_err(|e| Error::internal(format!("group {id}: {e}")))?;
        let mut group = Group {
            id,
            raw,
            machine,
            peers,
            followers: Followers::default(),
            arriving: None,
            arrived: None,
            proposals: Proposals::default(),
            committed: Committed::default(),
            membership: PendingMembership::default(),
            checkpointing: Checkpointing::new(applied),
            election_timeouts: ElectionTimeouts::new(config.seed, id, raft_config.id),
            lease: Lease::new(&config, is_known),
            node_ticks: 0,
            floor: None,
            announced: None,
            applied,
            status: Arc::new(GroupStatus::new(id)),
            config,
        };
        if group.config.is_archived {
            // Until the archiver has reached its destination, it is unknown which entries are missing there.
            group.status.hold_after(Some(LogIndex(0)));
        }
        group.status.set_applied(applied);
        group.status.forget_times(group.raw.store().last());
        group.tell_voters();
        group.publish_status();
        Ok(group)
    }

    /// Tells the state machine whether this replica is the only voter.
    fn tell_voters(&mut self) {
        let is_sole = self.raw.store().conf_state.voters.as_slice() == [self.raw.raft.id];
        self.machine.sole_voter(is_sole);
    }

    pub(crate) fn status(&self) -> Arc<GroupStatus> {
        self.status.clone()
    }

    pub(crate) fn tick(&mut self, node_ticks: usize, wire: &dyn Wire) {
        self.node_ticks = node_ticks;
        self.tick_raft();
        self.align_heartbeats();
        self.tick_lease();
        self.tick_followers(wire);
        self.tick_proposals();
        self.tick_checkpoints();
    }

    /// Steps a message from another node. Unacceptable messages are simply dropped, because the wire is lossy anyway. For a
    /// snapshot, it may return a job that must finish before Raft sees the message.
    pub(crate) fn step(&mut self, from: NodeId, message: Message) -> Option<ArrivalJob> {
        // Replicas never forward proposals or reads to the leader.
        let is_forwarded =
            matches!(message.get_msg_type(), MessageType::MsgPropose | MessageType::MsgReadIndex);
        if message.to != self.raw.raft.id
            || is_forwarded
            || self.is_below_floor(&message)
            || !self.keeps_promise(&message)
        {
            return None;
        }
        self.followers.hear(&message, from);
        #[cfg(any(test, feature = "testing"))]
        let message = self.count_learner(message);
        if message.get_msg_type() == MessageType::MsgSnapshot {
            return self.receive_snapshot(message);
        }
        self.step_raft(message);
        None
    }

    fn step_raft(&mut self, message: Message) {
        if let Err(e) = self.raw.step(message) {
            tracing::debug!(group = %self.id, error = %e, "dropped a Raft message");
        }
    }

    /// Whether the next turn has anything to do here.
    pub(crate) fn has_work(&self) -> bool {
        self.raw.has_ready()
            || self.can_append()
            || self.can_apply()
            || self.has_new_reads()
            || !self.membership.applied.is_empty()
            || self.checkpointing.compact_to.is_some()
    }

    /// The part of a turn before the fsync. It appends queued proposals, adds entries and state to the batch, and queues the
    /// messages that may be sent before the fsync (those of a leader).
    pub(crate) fn prepare(&mut self, batch: &mut LogBatch, outbox: &mut Outbox) -> Result<Turn> {
        self.observe_role();
        self.begin_reads();
        self.bound_inflight(0);
        self.append_queued();
        let mut ready = self.raw.has_ready().then(|| self.raw.ready());
        let mut has_entries = false;
        if let Some(ready) = &mut ready {
            self.queue_messages(ready.take_messages(), outbox);
            self.finish_reads(ready.take_read_states());
            if !ready.snapshot().is_empty() {
                self.install(ready.snapshot(), batch)?;
            }
            // If a decoded snapshot is still here, Raft has rejected it.
            self.arrived = None;
            let log = self.raw.mut_store();
            if let Some(hard_state) = ready.hs() {
                log.set_hard_state(hard_state);
            }
            has_entries = !ready.entries().is_empty();
            log.append(batch, ready.take_entries())?;
        }
        let covered_by = self.compact(batch);
        self.raw.mut_store().flush_state(batch, has_entries)?;
        Ok(Turn { ready, membership: self.membership.take_applied(), covered_by })
    }

    /// The index of the last entry applied to the state machine.
    pub(crate) fn applied(&self) -> LogIndex {
        LogIndex(self.applied)
    }

    /// The part of a turn after the fsync. It reports the batch to Raft as persisted, queues a follower's responses, and applies
    /// committed entries with `now` as their apply time.
    pub(crate) fn complete(&mut self, turn: Turn, now: u64, outbox: &mut Outbox) -> Result<()> {
        turn.membership.finish();
        let (mut committed, has_ready) = (Vec::new(), turn.ready.is_some());
        if let Some(mut ready) = turn.ready {
            self.queue_messages(ready.take_persisted_messages(), outbox);
            committed = ready.take_committed_entries();
            let mut light = self.raw.advance_append(ready);
            self.queue_messages(light.take_messages(), outbox);
            committed.append(&mut light.take_committed_entries());
        }
        if has_ready || self.can_apply() {
            self.observe_role();
            let (before, has_led) = (self.applied, self.announced.is_some());
            self.apply_committed(committed)?;
            if self.config.is_archived && self.applied > before {
                // A follower's apply times are useless: it applies later than the leader, and catches up in bulk.
                match has_led {
                    true => self.status.note_applied_at(self.applied, now),
                    false => self.status.forget_times(self.applied),
                }
            }
            self.raw.advance_apply_to(self.applied);
            let hard_state = self.raw.raft.hard_state();
            self.raw.mut_store().set_hard_state(&hard_state);
        }
        self.publish_status();
        self.announce_delayed();
        Ok(())
    }

    fn apply(&mut self, entry: LogEntry) -> Result<()> {
        let raft = &self.raw.raft;
        let leads_in_its_term = raft.state == StateRole::Leader && raft.term == entry.term;
        self.applied = entry.index;
        self.checkpointing.applied_bytes += entry.data.len() as u64;
        match entry.get_entry_type() {
            EntryType::EntryNormal if entry.data.is_empty() => {}
            EntryType::EntryNormal => {
                self.machine.apply(Entry {
                    group: self.id,
                    term: Term(entry.term),
                    index: LogIndex(entry.index),
                    data: &entry.data,
                });
            }
            EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => self.apply_membership(&entry)?,
        }
        self.membership.displace(entry.index);
        self.status.set_applied(entry.index);
        if leads_in_its_term && self.announced.is_none() {
            self.announced = Some(entry.term);
            self.status.set_leads(Some(Term(entry.term)));
            self.machine.leadership(Leadership::BecameLeader { term: Term(entry.term) });
        }
        self.settle_proposals(entry.index, entry.term);
        Ok(())
    }

    /// Tells the state machine if this replica has lost the leadership, before any entry of a later leader is applied.
    fn observe_role(&mut self) {
        let raft = &self.raw.raft;
        if let Some(term) = self.announced
            && (raft.state != StateRole::Leader || raft.term != term)
        {
            self.announced = None;
            self.status.set_leads(None);
            self.machine.leadership(Leadership::LostLeader);
            self.fail_reads();
        }
    }

    fn queue_messages(&mut self, messages: Vec<Message>, outbox: &mut Outbox) {
        #[cfg(any(test, feature = "testing"))]
        let messages = self.ask_learners(messages);
        for message in messages {
            if self.is_below_floor(&message) || self.is_needless_heartbeat(&message) {
                continue;
            }
            self.give_up_lease_if_handed_over(&message);
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.followers.note_snapshot(message.to, self.config.snapshot_ticks);
            }
            if let Some(node) = self.node_of(message.to) {
                outbox.entry(node).or_default().push((self.id, message));
            }
        }
    }

    /// Returns the current term if this replica is the leader and may accept proposals; fails with 57P03 otherwise.
    fn require_leader(&self) -> Result<u64> {
        let raft = &self.raw.raft;
        match self.announced {
            Some(term) if raft.state == StateRole::Leader && raft.term == term => Ok(term),
            _ => Err(self.not_leader()),
        }
    }

    fn not_leader(&self) -> Error {
        let raft = &self.raw.raft;
        let error = Error::new(
            SqlState::CANNOT_CONNECT_NOW,
            if raft.state == StateRole::Leader {
                format!("the leader of group {} is not ready yet", self.id)
            } else {
                format!("this node is not the leader of group {}", self.id)
            },
        );
        match self.peers.nodes.get(&raft.leader_id) {
            Some(node) if raft.leader_id != raft.id => error.with_hint(format!("The leader is node {node}.")),
            _ => error,
        }
    }

    fn raft_error(&self, cause: raft::Error) -> Error {
        Error::internal(format!("group {}: {cause}", self.id))
    }

    fn publish_status(&self) {
        let raft = &self.raw.raft;
        let log = self.raw.store();
        let leader_node = self.peers.nodes.get(&raft.leader_id).copied();
        let mut have_roles_changed = false;
        self.status.publish(|s| {
            have_roles_changed =
                (s.term, s.leader, s.leader_node) != (raft.term, raft.leader_id, leader_node);
            s.replica = raft.id;
            s.term = raft.term;
            s.leader = raft.leader_id;
            s.leader_node = leader_node;
            s.commit = raft.raft_log.committed;
            s.first_index = log.first();
            s.last_index = log.last();
            s.last_term = raft::Storage::term(log, log.last()).unwrap_or_default();
            s.checkpoint_index = self.checkpointing.last;
            s.log_bytes = self.checkpointing.applied_bytes;
            if s.voters != log.conf_state.voters || s.learners != log.conf_state.learners {
                have_roles_changed = true;
                s.voters.clone_from(&log.conf_state.voters);
                s.learners.clone_from(&log.conf_state.learners);
            }
            s.followers.clear();
            if raft.state == StateRole::Leader {
                let others = raft.prs().iter().filter(|(replica, _)| **replica != raft.id);
                s.followers.extend(others.map(|(replica, progress)| Follower {
                    replica: ReplicaId(*replica),
                    node: NodeId(self.peers.nodes.get(replica).copied().unwrap_or_default()),
                    matched: LogIndex(progress.matched),
                    is_active: progress.recent_active
                        || self.followers.has_answered(*replica, self.config.election_ticks),
                }));
            }
        });
        if have_roles_changed {
            self.status.roles.send_replace(());
        }
    }

    /// Fails all waiters because the node is stopping or the replica is being removed.
    pub(crate) fn shut_down(&mut self, cause: &Error) {
        if self.announced.take().is_some() {
            self.status.set_leads(None);
            self.machine.leadership(Leadership::LostLeader);
        }
        self.fail_all_proposals(cause);
        self.membership.fail(cause);
        self.checkpointing.fail(cause);
    }

    /// Adds the deletion of the group's log to the batch.
    pub(crate) fn remove_from(&self, batch: &mut LogBatch) {
        self.raw.store().remove(batch);
    }
}

/// The error for a proposal whose entry was replaced by another leader's entry, and so can never commit.
fn displaced() -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not commit: the leader changed before the commit was replicated",
    )
    .with_hint("The transaction did not commit; it might succeed if retried.")
}

/// The error for a proposal that was appended, but whose outcome this node will not learn.
fn unknown_outcome(why: impl std::fmt::Display) -> Error {
    Error::new(
        SqlState::TRANSACTION_RESOLUTION_UNKNOWN,
        format!("the outcome of the commit is unknown: {why}"),
    )
    .with_hint("The transaction may have committed or may still commit. Check before you repeat it.")
}

/// Waiters by log index. An index can have several if a deposed leader is elected again.
type ByIndex<T> = BTreeMap<u64, Vec<T>>;
