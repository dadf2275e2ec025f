//! The leader's tracking of the other replicas: how much data is in flight to each, which ones are waiting for a snapshot, and
//! which entries must stay in the log for lagging followers.

use std::collections::BTreeMap;

use quiver_base::NodeId;
use raft::prelude::{Message, MessageType};
use raft::{ProgressState, SnapshotStatus, StateRole};

use super::{Group, MESSAGE_BYTES_MAX};
use crate::wire::Wire;

/// The maximum number of messages in flight to one follower.
pub(super) const INFLIGHT_MESSAGES_MAX: usize = 256;
/// A follower retains `keep_bytes` divided by this. It cannot know which entries the others need, but may soon be the leader.
const RECENT_PART: u64 = 8;
/// The maximum size of the entries retained for the archive. An unavailable archive destination must not fill this node's disk.
const ARCHIVE_BYTES_MAX: u64 = 1 << 30;

#[derive(Default)]
pub(super) struct Followers {
    /// The node from which each replica last sent a message, and how many ticks ago. A new replica needs this to respond,
    /// because it does not know the members yet.
    heard: BTreeMap<u64, (NodeId, usize)>,
    /// How many ticks ago each replica responded to a heartbeat or an append. Raft's own flag is cleared at each quorum check.
    answered: BTreeMap<u64, usize>,
    /// Ticks until a snapshot that was sent counts as lost.
    snapshots: BTreeMap<u64, usize>,
}

impl Followers {
    pub(super) fn hear(&mut self, message: &Message, from: NodeId) {
        self.heard.insert(message.from, (from, 0));
        if matches!(
            message.get_msg_type(),
            MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse
        ) {
            self.answered.insert(message.from, 0);
        }
    }

    /// Whether a replica has responded within the last `ticks_max` ticks.
    pub(super) fn has_answered(&self, replica: u64, ticks_max: usize) -> bool {
        self.answered.get(&replica).is_some_and(|ticks| *ticks <= ticks_max)
    }

    fn tick(&mut self) {
        self.heard.values_mut().for_each(|(_, ticks)| *ticks += 1);
        self.answered.values_mut().for_each(|ticks| *ticks += 1);
    }

    pub(super) fn note_snapshot(&mut self, to: u64, ticks: usize) {
        self.snapshots.insert(to, ticks);
    }
}

impl Group {
    /// The node of a replica.
    pub(super) fn node_of(&self, replica: u64) -> Option<NodeId> {
        let member = self.peers.nodes.get(&replica).copied().map(NodeId);
        member.or_else(|| self.followers.heard.get(&replica).map(|(node, _)| *node))
    }

    pub(super) fn tick_followers(&mut self, wire: &dyn Wire) {
        self.followers.tick();
        let mut lost = Vec::new();
        for (to, left) in std::mem::take(&mut self.followers.snapshots) {
            let progress = self.raw.raft.prs().get(to);
            if progress.is_none_or(|progress| progress.state != ProgressState::Snapshot) {
                continue;
            }
            let is_sending = self.node_of(to).is_some_and(|node| wire.is_sending(node));
            match if is_sending { self.config.snapshot_ticks } else { left - 1 } {
                0 => lost.push(to),
                left => drop(self.followers.snapshots.insert(to, left)),
            }
        }
        for to in lost {
            self.raw.report_snapshot(to, SnapshotStatus::Failure);
        }
        if self.followers.snapshots.is_empty() && self.checkpointing.forget_snapshot() {
            self.raw.mut_store().snapshot = None;
        }
    }

    /// Limits how much data Raft sends next to each follower that is far behind. `new_bytes` are about to be appended.
    pub(super) fn bound_inflight(&mut self, new_bytes: u64) {
        if self.raw.raft.state != StateRole::Leader {
            return;
        }
        let (own, limit) = (self.raw.raft.id, self.config.max_inflight_bytes);
        let log = self.raw.store();
        let message_bytes = MESSAGE_BYTES_MAX.max(log.largest_entry());
        let few = (limit / message_bytes).clamp(1, INFLIGHT_MESSAGES_MAX as u64) as usize;
        let followers = self.raw.raft.prs().iter().filter(|(replica, _)| **replica != own);
        let bounds: Vec<_> = followers
            .map(|(replica, progress)| {
                let is_near = log.bytes_after(progress.matched) + new_bytes <= limit;
                (*replica, if is_near { INFLIGHT_MESSAGES_MAX } else { few })
            })
            .collect();
        for (replica, messages) in bounds {
            self.raw.raft.adjust_max_inflight_msgs(replica, messages);
        }
    }

    /// The index up to which the log may be truncated after a checkpoint at `index`. Entries that a responsive follower still
    /// needs are retained, up to a limit. Nothing is retained for an unresponsive follower.
    pub(super) fn cut_behind(&self, index: u64) -> u64 {
        let index = self.cut_behind_archive(index);
        let (raft, log) = (&self.raw.raft, self.raw.store());
        if log.is_alone() {
            return index;
        }
        if raft.state != StateRole::Leader {
            let part = if self.config.is_archived { 1 } else { RECENT_PART };
            return index.min(log.last_with(self.config.keep_bytes / part));
        }
        let is_live = |replica: &u64| {
            let heard = self.followers.heard.get(replica);
            heard.is_some_and(|(_, ticks)| *ticks <= self.config.election_ticks)
        };
        let others = raft.prs().iter().filter(|(replica, _)| **replica != raft.id && is_live(replica));
        // A follower that is receiving a snapshot needs only the entries after it.
        let needed = others.map(|(_, progress)| progress.matched.max(progress.pending_snapshot)).min();
        index.min(needed.unwrap_or(index).max(log.last_with(self.config.keep_bytes)))
    }

    /// The index up to which the archive allows the log to be truncated after a checkpoint at `index`. Entries that have not been
    /// archived yet are retained, up to a limit.
    pub(super) fn cut_behind_archive(&self, index: u64) -> u64 {
        let (held, log) = (self.status.held_after(), self.raw.store());
        // `last_with` is approximate, and never names an index before the first entry that this process has seen.
        let is_too_long = log.bytes_after(held) > ARCHIVE_BYTES_MAX;
        index.min(if is_too_long { held.max(log.last_with(ARCHIVE_BYTES_MAX)) } else { held })
    }
}
