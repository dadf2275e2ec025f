//! The interface that a group's replicated state machine implements. It is independent of logs and files.

use std::any::Any;

use bytes::Bytes;
use quiver_base::{Error, GroupId, LogIndex, Result, Term};

use crate::shared::Slot;

/// One committed entry, durable on a quorum and on this node.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The group whose log contains the entry.
    pub group: GroupId,
    /// The term in which a leader appended it.
    pub term: Term,
    /// The entry's position in the log.
    pub index: LogIndex,
    /// The proposed payload; never empty. Slices of it share its memory.
    pub data: &'a Bytes,
}

impl Entry<'_> {
    /// The entry's term and index.
    pub fn slot(&self) -> Slot {
        Slot { term: self.term, index: self.index }
    }
}

/// A change of this replica's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This replica is the leader and has applied an entry of `term`, so the state machine contains everything that earlier
    /// leaders acknowledged. Proposals are accepted from now on.
    BecameLeader {
        /// The term in which this replica is the leader.
        term: Term,
    },
    /// This replica is no longer the leader. Reported after every `BecameLeader`, before entries of a later leader are applied.
    LostLeader,
}

/// Encodes a snapshot. Runs off the Raft thread.
pub type SnapshotEncoder = Box<dyn FnOnce() -> Vec<u8> + Send>;

/// A decoded state that is waiting to be installed. Only its state machine knows the concrete type.
pub type DecodedState = Box<dyn Any + Send>;

/// Decodes and validates a snapshot. Runs off the Raft thread.
pub type SnapshotDecoder = Box<dyn FnOnce(&Bytes) -> Result<DecodedState> + Send>;

/// The replicated state of one group. One thread calls it at a time, either the Raft thread or a proposer's thread. Every method
/// must be fast, because all groups of the node wait for it. A state machine that holds a handle to the node prevents the node
/// from stopping on drop; call `RaftNode::stop` in that case.
pub trait StateMachine: Send + 'static {
    /// Applies one entry, in memory only. It cannot fail: the leader has rejected anything invalid before proposing it.
    /// Called once for each entry, in log order.
    fn apply(&mut self, entry: Entry<'_>);

    /// Whether the state is the correct result of the applied entries. If not, it is never checkpointed, because recovery would
    /// trust the checkpoint.
    fn is_intact(&self) -> bool {
        true
    }

    /// Freezes the state as of the last applied entry. The closure encodes it later, on another thread.
    fn snapshot(&mut self) -> SnapshotEncoder;

    /// Replaces the whole state with a snapshot. Called at startup.
    fn restore(&mut self, snapshot: &[u8]) -> Result<()>;

    /// Returns the decoder for a snapshot that the leader sent because this follower was too far behind for the log. The default
    /// leaves all the work to `install`, so a state that takes long to decode should override it.
    fn decoder(&mut self) -> SnapshotDecoder {
        Box::new(|snapshot| Ok(Box::new(snapshot.clone())))
    }

    /// Replaces the whole state with the decoder's result.
    fn install(&mut self, state: DecodedState) -> Result<()> {
        match state.downcast::<Bytes>() {
            Ok(snapshot) => self.restore(&snapshot),
            Err(_) => {
                Err(Error::internal("a state machine with a decoder of its own must install what it makes"))
            }
        }
    }

    /// Notifies the state machine that this replica has gained or lost the leadership.
    fn leadership(&mut self, event: Leadership);

    /// Notifies the state machine whether this replica is the group's only voter, in which case no other node can be the leader.
    /// Called before another replica can learn that it has become a voter.
    fn sole_voter(&mut self, _is_sole: bool) {}
}
