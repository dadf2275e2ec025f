//! Decides when a leader sends heartbeats. Each frame wakes several threads on both nodes, so all groups of a node send theirs in
//! the same tick, and learners get only as many as it takes to notice their failure.

use raft::StateRole;
use raft::prelude::{Message, MessageType};

use super::Group;

impl Group {
    /// Whether the groups that this node leads send their heartbeats in the current tick.
    pub(super) fn is_heartbeat_tick(&self) -> bool {
        self.node_ticks.is_multiple_of(self.config.heartbeat_ticks)
    }

    /// Moves a new leader's heartbeats to the node's heartbeat ticks, since raft-rs counts them from the election. The extra ticks
    /// only make its next heartbeat and its next quorum check come sooner.
    pub(super) fn align_heartbeats(&mut self) {
        let elapsed = self.node_ticks % self.config.heartbeat_ticks;
        while self.raw.raft.state == StateRole::Leader && self.raw.raft.heartbeat_elapsed() != elapsed {
            self.tick_raft();
        }
    }

    /// Whether a message is a heartbeat that would tell neither a learner nor the leader anything. A learner never campaigns and
    /// belongs to no quorum, so one that has the whole log only needs to respond once in each election timeout to count as active.
    pub(super) fn is_needless_heartbeat(&self, message: &Message) -> bool {
        let (raft, log) = (&self.raw.raft, self.raw.store());
        // A learner may apply its promotion before the leader does, and then expects the heartbeats of a voter.
        if message.get_msg_type() != MessageType::MsgHeartbeat
            || !log.conf_state.learners.contains(&message.to)
            || raft.has_pending_conf()
        {
            return false;
        }
        let interval = self.config.election_ticks - 1;
        let interval = interval - interval % self.config.heartbeat_ticks;
        let is_up_to_date = raft.prs().get(message.to).is_some_and(|progress| {
            progress.matched == raft.raft_log.last_index()
                && progress.committed_index >= raft.raft_log.committed
        });
        is_up_to_date
            && self.followers.has_answered(message.to, interval)
            && !self.node_ticks.is_multiple_of(interval)
    }
}
