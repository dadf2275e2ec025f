//! Protects a group from a replica whose disk may be an older copy, and which may therefore have forgotten votes and entries.
//!
//! Every vote that the replica gave is for a term that some voter still has, and every committed entry that it acknowledged is in
//! some other voter's log. The maximum over the log ends of all other voters, the **floor**, is therefore an upper bound on what
//! it has forgotten. The replica behaves as if it had voted in the floor's term, and it helps to elect no candidate whose log
//! ends below the floor, itself included.

use quiver_base::{Error, LogIndex, Result, SqlState, Term};
use raft::prelude::{Message, MessageType};

use super::Group;
use crate::status::Status;

/// The current term of a replica and the last entry of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The current term.
    pub term: Term,
    /// The term and the index of the last entry. Raft compares logs in this order.
    pub last: (Term, LogIndex),
}

impl LogEnd {
    /// The log end of the replica with this status.
    pub fn of(status: &Status) -> LogEnd {
        LogEnd { term: status.term, last: (status.last_term, status.last_index) }
    }

    /// The lowest log end that covers both.
    pub fn join(self, other: LogEnd) -> LogEnd {
        LogEnd { term: self.term.max(other.term), last: self.last.max(other.last) }
    }

    /// Whether both the term and the log are at least as recent as those of `other`.
    pub fn covers(self, other: LogEnd) -> bool {
        self.join(other) == self
    }
}

impl Group {
    /// Sets the floor. The replica must not have exchanged messages since it started.
    pub(crate) fn set_floor(&mut self, floor: LogEnd) {
        let raft = &mut self.raw.raft;
        if floor.term.0 > raft.term {
            raft.become_follower(floor.term.0, raft::INVALID_ID);
        }
        if floor.term.0 == raft.term && raft.vote == raft::INVALID_ID {
            raft.vote = raft.id;
        }
        self.floor = Some(floor.last);
    }

    /// Whether a message asks for votes for a candidate whose log ends below the floor. Such a message is dropped in both
    /// directions.
    pub(super) fn is_below_floor(&self, message: &Message) -> bool {
        let Some(floor) = self.floor else { return false };
        matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
            && (Term(message.log_term), LogIndex(message.index)) < floor
    }

    /// Fails with 72000 if a heartbeat shows that the disk went back in time: a leader tells a follower to commit only entries
    /// that this follower has acknowledged. This also detects a restored file system snapshot, which otherwise looks like the
    /// original.
    pub(crate) fn check_acknowledged(&self, message: &Message) -> Result<()> {
        let raft = &self.raw.raft;
        let is_heartbeat = message.get_msg_type() == MessageType::MsgHeartbeat
            && message.to == raft.id
            && message.term >= raft.term;
        if !is_heartbeat || message.commit <= raft.raft_log.last_index() {
            return Ok(());
        }
        let detail = format!(
            "This node has acknowledged entry {} of group {}, but its log ends at entry {}.",
            message.commit,
            self.id,
            raft.raft_log.last_index()
        );
        Err(Error::new(SqlState::SNAPSHOT_TOO_OLD, "the data directory is an outdated copy")
            .with_detail(detail))
    }
}
