//! Lets a leader delay committed entries until they are stored in a second place, such as a bucket.
//!
//! A delayed entry is neither visible nor acknowledged. The limit holds for one term. When that term ends, the replica applies
//! the delayed entries as any follower does, and their proposers learn that the outcome is unknown.

use std::collections::VecDeque;
use std::thread::Thread;

use quiver_base::{LogIndex, Result, Term};
use raft::StateRole;
use raft::prelude::Entry;

use super::Group;

/// How far a leader may apply the log of a group.
#[derive(Clone, Debug)]
pub struct ApplyLimit {
    /// The term in which the limit holds.
    pub term: Term,
    /// The last entry that may be applied.
    pub through: LogIndex,
    /// The thread that raises the limit. It is unparked when entries wait.
    pub raiser: Thread,
}

/// The committed entries that have not been applied yet.
#[derive(Default)]
pub(super) struct Committed {
    limit: Option<ApplyLimit>,
    entries: VecDeque<Entry>,
}

impl Group {
    /// Replaces the limit.
    pub(crate) fn limit_apply(&mut self, limit: ApplyLimit) {
        self.committed.limit = Some(limit);
    }

    /// The limit, if this replica is still the leader in the limit's term.
    pub(super) fn apply_limit(&self) -> Option<&ApplyLimit> {
        let raft = &self.raw.raft;
        self.committed.limit.as_ref().filter(|it| raft.state == StateRole::Leader && raft.term == it.term.0)
    }

    /// Whether a committed entry can be applied now.
    pub(super) fn can_apply(&self) -> bool {
        let is_allowed = |entry: &Entry| self.apply_limit().is_none_or(|it| entry.index <= it.through.0);
        self.committed.entries.front().is_some_and(is_allowed)
    }

    /// Applies committed entries as far as the limit allows, and keeps the others.
    pub(super) fn apply_committed(&mut self, entries: Vec<Entry>) -> Result<()> {
        self.committed.entries.extend(entries);
        while self.can_apply()
            && let Some(entry) = self.committed.entries.pop_front()
        {
            // A snapshot may have replaced the delayed entries.
            if entry.index <= self.applied {
                continue;
            }
            let is_past = |limit: &ApplyLimit| entry.term == limit.term.0 && entry.index > limit.through.0;
            if self.committed.limit.as_ref().is_some_and(is_past) {
                self.lose_proposals_through(
                    entry.index,
                    "the leader changed before it was stored in the bucket",
                );
            }
            self.apply(entry)?;
        }
        Ok(())
    }

    /// Wakes the thread that raises the limit if entries are waiting. The group's status must already show those entries.
    pub(super) fn announce_delayed(&self) {
        if let Some(limit) = self.apply_limit().filter(|_| !self.committed.entries.is_empty()) {
            limit.raiser.unpark();
        }
    }
}
