//! The types that a node's handle, its Raft thread and its groups share.

use crate::status::GroupStatus;
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, GroupId, LogIndex, NodeId, SqlState, Term};
use raft::prelude::Message;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// Messages by destination.
pub(crate) type Outbox = BTreeMap<NodeId, Vec<(GroupId, Message)>>;

/// The position in the log at which an entry is about to be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Slot {
    /// The term in which this node is the leader.
    pub term: Term,
    /// The index that the entry will have unless the closure cancels the proposal.
    pub index: LogIndex,
}

/// Where an entry was committed and applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The entry's position in the log.
    pub index: LogIndex,
    /// The entry's term.
    pub term: Term,
}

/// The state that the handle and the Raft thread share.
pub(crate) struct Shared {
    pub(crate) node: NodeId,
    pub(crate) statuses: RwLock<BTreeMap<GroupId, Arc<GroupStatus>>>,
    /// The total size of the frames that are waiting in the inbox.
    pub(crate) inbox_bytes: AtomicUsize,
    pub(crate) failure: Mutex<Option<Error>>,
}

impl Shared {
    /// Records why the node stopped. Every later call fails with the first cause recorded.
    pub(crate) fn fail(&self, cause: Error) {
        self.failure.lock().get_or_insert(cause);
    }

    pub(crate) fn failure(&self) -> Error {
        let stopped = || Error::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down");
        self.failure.lock().clone().unwrap_or_else(stopped)
    }

    pub(crate) fn no_group(&self, group: GroupId) -> Error {
        Error::new(
            SqlState::CANNOT_CONNECT_NOW,
            format!("node {} has no open replica of group {group}", self.node),
        )
    }
}
