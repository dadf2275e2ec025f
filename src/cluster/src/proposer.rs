//! Proposes a command and returns its outcome: stamps the term and the timestamp on the Raft thread, waits until the entry is
//! applied, and looks up the result.

use crate::command::Encoded;
use crate::locks::LockSet;
use crate::oracle::Oracle;
use crate::requests::{Outcome, Outcomes, leader_changed};
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, GroupId, Result, SqlState, Term, Timestamp};
use quiver_raft::{RaftNode, Slot};
use std::sync::Arc;
use std::sync::OnceLock;

/// Appends commands to the Raft logs.
pub(crate) struct Proposer {
    /// `None` once the node has stopped. Dropping the last handle closes the log's files.
    raft: RwLock<Option<RaftNode>>,
    pub(crate) oracle: Arc<Oracle>,
}

impl std::fmt::Debug for Proposer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proposer").field("oracle", &self.oracle).finish_non_exhaustive()
    }
}

/// When a command may be appended, and with which timestamp.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamp {
    /// The only term in which the command may be appended. `None` allows any term, for a command that depends on no lock.
    pub(crate) term: Option<Term>,
    pub(crate) ts: StampTs,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum StampTs {
    /// A new timestamp, above those of all earlier entries in the log.
    Fresh,
    /// The given timestamp.
    Given(Timestamp),
}

impl Stamp {
    /// The stamp of a command that may be appended in any term, and changes nothing that is read at a timestamp.
    pub(crate) fn any_term() -> Stamp {
        Stamp { term: None, ts: StampTs::Given(Timestamp::ZERO) }
    }

    pub(crate) fn checked_in(term: Term) -> Stamp {
        Stamp { term: Some(term), ..Stamp::any_term() }
    }

    pub(crate) fn with_ts(self, ts: Timestamp) -> Stamp {
        Stamp { ts: StampTs::Given(ts), ..self }
    }

    pub(crate) fn with_fresh_ts(self) -> Stamp {
        Stamp { ts: StampTs::Fresh, ..self }
    }
}

/// A registered interest in an outcome. Dropping it removes the registration, even if the proposer has stopped waiting.
struct Interest {
    outcomes: Arc<Outcomes>,
    slot: Arc<Mutex<Option<Slot>>>,
}

impl Interest {
    fn take(&self) -> Option<Outcome> {
        let slot = self.slot.lock().take()?;
        self.outcomes.take(slot)
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        self.take();
    }
}

impl Proposer {
    pub(crate) fn new(raft: RaftNode, oracle: Arc<Oracle>) -> Proposer {
        Proposer { raft: RwLock::new(Some(raft)), oracle }
    }

    /// The Raft node. Fails with 57P01 once it has stopped.
    pub(crate) fn raft(&self) -> Result<RaftNode> {
        let stopped = || Error::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down");
        self.raft.read().clone().ok_or_else(stopped)
    }

    /// Stops the Raft node and closes its files. This call blocks.
    pub(crate) fn stop(&self) {
        let raft = self.raft.write().take();
        if let Some(raft) = raft {
            raft.stop();
        }
    }

    /// Appends a command and waits until this node has applied it, which releases the locks. Any error other than 08007 means
    /// that the command did not take effect.
    pub(crate) async fn propose(
        &self,
        group: GroupId,
        outcomes: &Arc<Outcomes>,
        encoded: Encoded,
        stamp: Stamp,
        locks: Option<LockSet>,
    ) -> Result<Outcome> {
        let interest = Interest { outcomes: outcomes.clone(), slot: Arc::default() };
        let (expected, outcomes, oracle) = (interest.slot.clone(), outcomes.clone(), self.oracle.clone());
        let refusal = Arc::new(OnceLock::new());
        let refuse = refusal.clone();
        let applied = self
            .raft()?
            .propose_with(group, move |slot| {
                if stamp.term.is_some_and(|term| term != slot.term) {
                    let _ = refuse.set(leader_changed());
                    return None;
                }
                let ts = match stamp.ts {
                    StampTs::Given(ts) => ts,
                    StampTs::Fresh => match oracle.next_commit() {
                        Some(ts) => ts,
                        None => {
                            let _ = refuse.set(no_timestamp());
                            return None;
                        }
                    },
                };
                *expected.lock() = Some(slot);
                outcomes.expect(slot, locks);
                Some(encoded.stamp(slot.term, ts))
            })
            .await?;
        match applied {
            Some(_) => Ok(interest.take().unwrap_or(Outcome::Refused)),
            None => Err(refusal.get().cloned().unwrap_or_else(leader_changed)),
        }
    }
}

/// The error for an exhausted bound. The bound is raised long before it is reached, so this means that the meta group cannot
/// commit.
pub(crate) fn no_timestamp() -> Error {
    Error::new(SqlState::CANNOT_CONNECT_NOW, "cannot allocate a timestamp now")
        .with_hint("The meta group does not accept writes; the transaction might succeed if retried.")
}
