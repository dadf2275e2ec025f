//! The leader lease: a period in which no other replica can have been elected, so reads need not each contact a quorum.
//!
//! A replica that hears from a leader helps to elect no other leader for an election timeout. A quorum that responds to a
//! read-index request has heard from its leader since the request was sent, so the lease starts at that time. Four things could
//! end it sooner, and each is handled:
//! - In a leadership transfer, the target is elected immediately. The old leader gives up its lease for the rest of its term,
//!   because the message that starts the election may arrive late. Its reads contact a quorum until the term changes.
//! - A voter that restarts does not know which leader it had heard from, so it does not vote for an election timeout.
//! - raft-rs forgets the leader as soon as it hears of a later term, which may have no leader. This module keeps the promise.
//! - Clocks drift. Ticks never come faster than real time (`driver`), and the lease is shorter than the time that voters wait.

use std::time::Duration;

use raft::CAMPAIGN_TRANSFER;
use raft::prelude::{Message, MessageType};

use super::Group;
use crate::config::RaftConfig;

/// The safety margin of the lease: three ticks that may come in immediate succession, and one for clock drift.
const SPARE_TICKS: usize = 4;

pub(super) struct Lease {
    /// The term in which this replica gave up its lease.
    given_up_in: u64,
    /// The ticks until this replica may help to elect a leader. It is above 0 if the replica has, or may have, heard from one.
    promised_ticks: usize,
}

impl Lease {
    /// Creates the lease state. `is_known` means that the replica may have heard from a leader before a restart.
    pub(super) fn new(config: &RaftConfig, is_known: bool) -> Lease {
        Lease { given_up_in: 0, promised_ticks: if is_known { config.election_ticks } else { 0 } }
    }
}

impl RaftConfig {
    /// The length of a lease: how long the leader may assume that a quorum that has heard from it elects no other leader.
    fn lease_time(&self) -> Duration {
        let ticks = self.election_ticks.saturating_sub(SPARE_TICKS);
        #[cfg(any(test, feature = "testing"))]
        let ticks = if self.bug == Some(super::Bug::LongLease) { ticks * 10 } else { ticks };
        self.tick * ticks as u32
    }
}

impl Group {
    /// Extends the lease after a quorum has responded to a request that was sent at the time `asked`.
    pub(super) fn extend_lease(&mut self, asked: Duration) {
        if self.lease.given_up_in != self.raw.raft.term {
            self.status.lease.extend(asked + self.config.lease_time());
        }
    }

    /// Renews the lease before it expires, if reads are using it. The requests share their frames with the heartbeats.
    pub(super) fn tick_lease(&mut self) {
        self.lease.promised_ticks = self.lease.promised_ticks.saturating_sub(1);
        if !self.is_heartbeat_tick() {
            return;
        }
        let skipped = self.config.tick * (self.config.heartbeat_ticks - 1) as u32;
        let soon = self.config.clock.now() + skipped + self.config.lease_time() / 2;
        let may_have_one = self.require_leader().is_ok_and(|term| term != self.lease.given_up_in);
        if may_have_one && self.status.lease.is_wanted(soon) {
            self.ask_quorum_anyway();
        }
    }

    /// Whether this replica must not take part in an election yet.
    pub(super) fn has_promised(&self) -> bool {
        #[cfg(any(test, feature = "testing"))]
        if self.has_bug(super::Bug::EagerVoter) {
            return false;
        }
        self.lease.promised_ticks > 0
    }

    /// Records the promise that a leader's message implies, and returns whether the message may be stepped. A vote request is
    /// rejected while this replica has promised not to vote, unless it is part of a leadership transfer.
    pub(super) fn keeps_promise(&mut self, message: &Message) -> bool {
        let is_current = message.term >= self.raw.raft.term;
        match message.get_msg_type() {
            MessageType::MsgHeartbeat | MessageType::MsgAppend | MessageType::MsgSnapshot => {
                if is_current {
                    self.lease.promised_ticks = self.config.election_ticks;
                }
                true
            }
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                !(is_current && self.has_promised() && message.context != CAMPAIGN_TRANSFER)
            }
            _ => true,
        }
    }

    /// Called before a message is sent. Once a replica is told to campaign it may be elected at any time, so the lease ends.
    pub(super) fn give_up_lease_if_handed_over(&mut self, message: &Message) {
        #[cfg(any(test, feature = "testing"))]
        if self.has_bug(super::Bug::KeptLease) {
            return;
        }
        if message.get_msg_type() == MessageType::MsgTimeoutNow {
            self.lease.given_up_in = self.raw.raft.term;
            self.status.lease.end();
        }
    }
}
