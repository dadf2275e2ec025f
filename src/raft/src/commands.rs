//! What the event loop can be asked to do by the node's handle and by the worker, and what it asks the worker to do.

use crossbeam_channel::Sender;
use quiver_base::{GroupId, LogIndex, Result};
use raft::prelude::Snapshot;
use tokio::sync::oneshot;

use crate::group::{
    ApplyLimit, ArrivalJob, Arrived, CheckpointJob, Group, LogEnd, MembershipRequest, Proposal,
};

/// Whoever waits for an answer of the event loop.
pub(crate) type Answer<T> = oneshot::Sender<Result<T>>;

/// The last applied entry of each group at a moment, in microseconds since 1970.
pub(crate) type Positions = (u64, Vec<(GroupId, LogIndex)>);

/// What the event loop can be asked to do.
pub(crate) enum Command {
    /// Answered on a channel that may block an async caller's thread, as the disk did before.
    Add(Box<Group>, Sender<Result<()>>),
    /// Sets the floor of a replica that may be an older copy. Answered like `Add`.
    Floor(GroupId, LogEnd, Sender<Result<()>>),
    Propose(GroupId, Proposal),
    LimitApply(GroupId, ApplyLimit),
    Membership(GroupId, MembershipRequest),
    Transfer(GroupId, u64, Answer<()>),
    Campaign(GroupId, Answer<()>),
    ClaimLeadership(GroupId, Answer<()>),
    ReadIndex(GroupId, Answer<LogIndex>),
    Checkpoint(GroupId, Answer<LogIndex>),
    /// What is applied in all groups at one moment, and when that is.
    Positions(Answer<Positions>),
    /// The state of all groups at one moment.
    Freeze(Answer<(u64, Vec<CheckpointJob>)>),
    CheckpointDone(GroupId, LogIndex, Result<Snapshot>),
    /// A leader's snapshot has been decoded and stored, or cannot be.
    Received(GroupId, LogIndex, Result<Box<Arrived>>),
    /// The log has been looked through. It cannot drop a file while these groups keep old entries; whether the disk had no room to write them again.
    Purged(Vec<GroupId>, bool),
    Remove(GroupId, Answer<()>),
    /// Nothing but what is left from before.
    GoOn,
    Stop,
}

/// What the worker can be asked to do. At most one job of each kind per group is under way, so the queue is bounded.
pub(crate) enum Job {
    Store(Box<CheckpointJob>),
    /// A leader has sent a snapshot.
    Receive(GroupId, Box<ArrivalJob>),
    /// Everything before this checkpoint may go, and files of the log that hold nothing. To empty one, so many bytes may have to be written again.
    Purge(GroupId, LogIndex, u64),
    /// Files of the log that hold nothing may go.
    PurgeLog(u64),
    /// The group is gone, and so shall be its checkpoints, with any that is just being stored.
    Destroy(GroupId, Answer<()>),
}
