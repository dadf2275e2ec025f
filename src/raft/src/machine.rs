//! What a group's replicated state must be able to do. Knows nothing of logs or files.

use std::any::Any;

use bytes::Bytes;
use quiver_base::{Error, GroupId, LogIndex, Result, Term};

use crate::shared::Slot;

/// One committed entry, durable on a quorum and on this node.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The group whose log holds it.
    pub group: GroupId,
    /// The term in which a leader appended it.
    pub term: Term,
    /// The entry's position in the log.
    pub index: LogIndex,
    /// What was proposed; never empty. Slices of it share its memory.
    pub data: &'a Bytes,
}

impl Entry<'_> {
    /// Where it stands.
    pub fn slot(&self) -> Slot {
        Slot { term: self.term, index: self.index }
    }
}

/// A change of this replica's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This replica leads, and has applied an entry of `term`: everything any earlier leader had
    /// acknowledged is in the state machine. From now on proposals are taken.
    BecameLeader {
        /// The term it leads.
        term: Term,
    },
    /// This replica leads no more. Follows every `BecameLeader`, before entries of a later leader are applied.
    LostLeader,
}

/// Encodes a snapshot, away from the Raft thread.
pub type SnapshotEncoder = Box<dyn FnOnce() -> Vec<u8> + Send>;

/// A state that was decoded and waits to be swapped in. What it is only its state machine knows.
pub type DecodedState = Box<dyn Any + Send>;

/// Decodes a snapshot and checks it, away from the Raft thread.
pub type SnapshotDecoder = Box<dyn FnOnce(&Bytes) -> Result<DecodedState> + Send>;

/// The replicated state of one group. Called by one thread at a time, the Raft thread or a proposer's, so every method must be quick:
/// all groups of the node wait for it. A machine that holds a handle of the node keeps it from stopping by
/// itself: then call `RaftNode::stop`.
pub trait StateMachine: Send + 'static {
    /// Applies one entry. Infallible, memory only: whatever may be refused was refused by the leader
    /// before it proposed. Called once for each entry, in log order.
    fn apply(&mut self, entry: Entry<'_>);

    /// Whether the state is what the applied entries make it. One that is not is never stored: a start would go on from it as if it was.
    fn is_intact(&self) -> bool {
        true
    }

    /// Freezes the state as of the last applied entry. The closure encodes it later, on another thread.
    fn snapshot(&mut self) -> SnapshotEncoder;

    /// Replaces the whole state, at start.
    fn restore(&mut self, snapshot: &[u8]) -> Result<()>;

    /// What decodes a snapshot that a leader has sent since this follower was too far behind for the log. A state that takes long to
    /// decode needs one of its own: this leaves all work to `install`.
    fn decoder(&mut self) -> SnapshotDecoder {
        Box::new(|snapshot| Ok(Box::new(snapshot.clone())))
    }

    /// Replaces the whole state with what the decoder has made.
    fn install(&mut self, state: DecodedState) -> Result<()> {
        match state.downcast::<Bytes>() {
            Ok(snapshot) => self.restore(&snapshot),
            Err(_) => {
                Err(Error::internal("a state machine with a decoder of its own must install what it makes"))
            }
        }
    }

    /// Tells of a change of role.
    fn leadership(&mut self, event: Leadership);

    /// Tells whether this replica is the group's only voter: then whoever leads here leads everywhere. Said before another replica can
    /// learn that it votes.
    fn sole_voter(&mut self, _is_sole: bool) {}
}
