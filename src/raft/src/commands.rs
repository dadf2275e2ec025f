//! The commands that the node's handle and the worker send to the event loop, and the jobs that the loop sends to the worker.

use crossbeam_channel::Sender;
use quiver_base::{GroupId, LogIndex, Result};
use raft::prelude::Snapshot;
use tokio::sync::oneshot;

use crate::group::{
    ApplyLimit, ArrivalJob, Arrived, CheckpointJob, Group, LogEnd, MembershipRequest, Proposal,
};

/// The channel on which the event loop replies to a command.
pub(crate) type Answer<T> = oneshot::Sender<Result<T>>;

/// A time in microseconds since 1970, and the last applied entry of each group at that time.
pub(crate) type Positions = (u64, Vec<(GroupId, LogIndex)>);

/// A request to the event loop.
pub(crate) enum Command {
    /// Adds an open group. The reply uses a blocking channel; that is acceptable because the caller has just blocked on the disk.
    Add(Box<Group>, Sender<Result<()>>),
    /// Sets the floor of a replica whose disk may be an older copy. The reply uses a blocking channel, as for `Add`.
    Floor(GroupId, LogEnd, Sender<Result<()>>),
    Propose(GroupId, Proposal),
    LimitApply(GroupId, ApplyLimit),
    Membership(GroupId, MembershipRequest),
    Transfer(GroupId, u64, Answer<()>),
    Campaign(GroupId, Answer<()>),
    ClaimLeadership(GroupId, Answer<()>),
    ReadIndex(GroupId, Answer<LogIndex>),
    Checkpoint(GroupId, Answer<LogIndex>),
    /// Returns the current time and the applied index of every group at that time.
    Positions(Answer<Positions>),
    /// Freezes the state of all groups at the same moment.
    Freeze(Answer<(u64, Vec<CheckpointJob>)>),
    CheckpointDone(GroupId, LogIndex, Result<Snapshot>),
    /// Reports the outcome of decoding and storing a leader's snapshot.
    Received(GroupId, LogIndex, Result<Box<Arrived>>),
    /// Reports the end of a log purge: the groups whose old entries still prevent the removal of a file, and whether the disk
    /// lacked the space to rewrite those entries.
    Purged(Vec<GroupId>, bool),
    Remove(GroupId, Answer<()>),
    /// Wakes the Raft thread to finish work that a proposer's thread left over.
    GoOn,
    Stop,
}

/// A request to the worker. At most one job of each kind per group is in progress, so the queue is bounded.
pub(crate) enum Job {
    Store(Box<CheckpointJob>),
    /// Decodes and stores a snapshot that a leader has sent.
    Receive(GroupId, Box<ArrivalJob>),
    /// Removes the group's checkpoints before this index, then purges the log like `PurgeLog`.
    Purge(GroupId, LogIndex, u64),
    /// Removes log files without live entries. Emptying a file may require rewriting up to this many bytes.
    PurgeLog(u64),
    /// Removes all checkpoints of a destroyed group, including one that was still being stored.
    Destroy(GroupId, Answer<()>),
}
