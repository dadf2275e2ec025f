//! Bugs that tests plant to show that a simulation finds them. Production has neither this file nor the places that call it.

use std::cell::Cell;

/// A race that a follower, an upload or a writer of the log in the bucket loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A statement uses whichever catalog its node has applied, although the logs of catalog and rows are applied independently.
    CatalogOutsideCut,
    /// A statement reads a shard below the horizon up to which it has been merged.
    HorizonIgnored,
    /// The wait for a cut ends one commit early.
    WaitEndsEarly,
    /// A statement joins a question that was sent before the statement began.
    JoinsSentQuestion,
    /// A node hands out cuts without making sure that it still leads.
    DeposedLeaderAnswers,
    /// A statement goes on reading after a Raft snapshot has replaced its node's state.
    InstallIgnored,
    /// A session forgets what it has seen when it leaves the level `session`.
    LevelForgetsSeen,
    /// A dropped shard is read as one that nobody has written to.
    DropIgnored,
    /// A commit does not wait for the end of read leases.
    CommitIgnoresLease,
    /// A lease counts although its revocation has overtaken the answer that grants it.
    RevokedLeaseArrives,
    /// Garbage collection does not know of a segment between its upload and its publish.
    UploadUnregistered,
    /// A checkpoint lets the fences before it be deleted.
    FencesPruned,
    /// A fence that has leapt ahead of a writer leaves the numbers between them free.
    GapBeforeFence,
    /// A fence counts although it has taken a number that pruning has freed, behind the writer.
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
