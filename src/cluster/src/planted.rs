//! Bugs that tests plant to show that the simulation finds them. Production builds contain neither this file nor its call sites.

use std::cell::Cell;

/// A race condition in a follower, an upload, or a writer of the log in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A statement uses whichever catalog its node has applied, although the logs of catalog and rows are applied independently.
    CatalogOutsideCut,
    /// A statement reads a shard below the horizon up to which it has been merged.
    HorizonIgnored,
    /// The wait for a read snapshot ends one commit early.
    WaitEndsEarly,
    /// A statement shares a snapshot request that was sent before the statement began.
    JoinsSentRequest,
    /// A node hands out read snapshots without confirming that it is still the leader.
    DeposedLeaderAnswers,
    /// A statement goes on reading after a Raft snapshot has replaced its node's state.
    InstallIgnored,
    /// A session forgets what it has seen when it leaves the level `session`.
    LevelForgetsSeen,
    /// A dropped shard is read as if it were empty.
    DropIgnored,
    /// A commit does not wait for the end of read leases.
    CommitIgnoresLease,
    /// A lease is used although its revocation has overtaken the response that grants it.
    RevokedLeaseArrives,
    /// Garbage collection does not know of a segment between its upload and its publish.
    UploadUnregistered,
    /// A checkpoint lets the fences before it be deleted.
    FencesPruned,
    /// A fence that has leapt ahead of a writer leaves the numbers between them free.
    GapBeforeFence,
    /// A fence is accepted although it has taken a number behind the writer, which pruning has freed.
    FenceInPrunedLog,
    /// A writer takes the first attempt of its own request for another writer's object.
    OwnAttemptCollides,
    /// A server renews its lease although it has been fenced.
    LeaseIgnoresFence,
    /// A successor serves while the lease of the fenced server holds.
    LeaseNotAwaited,
    /// A server uses a store without testing its conditional writes.
    ConditionalWritesUntested,
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Sets the bug of all nodes that are simulated on this thread.
pub(crate) fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Whether this bug is planted.
pub(crate) fn has(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}
