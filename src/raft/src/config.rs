//! The Raft settings of one node: its directory, its timing and its limits.

use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quiver_base::{DiskSpace, Error, NodeId, Result, SqlState};

use crate::clock::Clock;

/// Settings of [`RaftNode`](crate::RaftNode). `new` returns the production values; tests use shorter ticks.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// This node's id. It is written to the directory at the first start and checked at every later start.
    pub node: NodeId,
    /// The directory that holds the identity file and the log.
    pub dir: PathBuf,
    /// Makes this replica the only member of its groups, whatever the log says. This is for recovery after the majority has been
    /// lost. Entries that only the other replicas had are lost too.
    pub alone: bool,
    /// Whether the leader archives the log. If so, the times at which entries were applied are recorded, and a follower keeps as
    /// many entries as a leader, because it may have to take over the archiving.
    pub is_archived: bool,
    /// The length of one tick of Raft's clock.
    pub tick: Duration,
    /// The clock that measures leader leases.
    pub clock: Clock,
    /// The interval between a leader's heartbeats, in ticks. An idle learner gets them less often.
    pub heartbeat_ticks: usize,
    /// The election timeout, in ticks. A follower that hears from no leader for this long, plus up to 50% at random, campaigns.
    pub election_ticks: usize,
    /// The seed for the random election timeouts. By default it differs in each process.
    pub seed: u64,
    /// The largest entry; a larger proposal is refused with 54000.
    pub max_entry_bytes: usize,
    /// The maximum number of proposals that are queued or waiting for commit on this node, over all groups.
    pub max_inflight_proposals: usize,
    /// Bytes appended but not yet committed in one group; above it, proposals wait in the queue.
    pub max_uncommitted_bytes: usize,
    /// How long a proposal may wait for room in the queue before it fails with 53400.
    pub enqueue_timeout: Duration,
    /// How many ticks a deposed leader waits to learn the outcome of a proposal before the proposal fails with 08007.
    pub outcome_ticks: usize,
    /// How many ticks a follower has to receive a snapshot before the leader sends it again.
    pub snapshot_ticks: usize,
    /// How long a checkpoint may run before the requests that wait for it fail with 58030. The checkpoint itself continues.
    pub checkpoint_timeout: Duration,
    /// A group is checkpointed automatically after it has applied this many bytes. If the log files of all groups together exceed
    /// this size, the groups whose old entries prevent the removal of files are checkpointed as well.
    pub log_bytes_max: u64,
    /// The maximum size of the entries that stay in the log after a checkpoint, for followers that are responsive but lagging.
    pub keep_bytes: u64,
    /// The maximum size of the entries in flight to one follower. A single larger entry is still sent.
    pub max_inflight_bytes: u64,
    /// Size at which a log file is closed and the next begun.
    pub log_file_bytes: u64,
    /// Bytes of recent entries kept in memory per group.
    pub cache_bytes: usize,
    /// The maximum number of frames from other nodes that wait to be processed. Further frames are dropped.
    pub inbox_frames: usize,
    /// The maximum total size of those frames.
    pub inbox_bytes: usize,
    /// Tracks the disk space for the log. A follower accepts no entries while the disk is full. `None` disables the check.
    pub disk: Option<Arc<DiskSpace>>,
    /// A bug to inject, for tests of the simulation.
    #[cfg(any(test, feature = "testing"))]
    pub bug: Option<crate::testing::Bug>,
}

impl RaftConfig {
    /// Production settings for the given node and directory.
    pub fn new(node: NodeId, dir: impl Into<PathBuf>) -> Self {
        RaftConfig {
            node,
            dir: dir.into(),
            alone: false,
            is_archived: false,
            tick: Duration::from_millis(100),
            clock: Clock::system(),
            heartbeat_ticks: 2,
            election_ticks: 10,
            seed: RandomState::new().hash_one(node),
            max_entry_bytes: 64 << 20,
            max_inflight_proposals: 4096,
            max_uncommitted_bytes: 256 << 20,
            enqueue_timeout: Duration::from_secs(5),
            outcome_ticks: 40,
            snapshot_ticks: 100,
            checkpoint_timeout: Duration::from_mins(10),
            log_bytes_max: 128 << 20,
            keep_bytes: 64 << 20,
            max_inflight_bytes: 64 << 20,
            log_file_bytes: 32 << 20,
            cache_bytes: 32 << 20,
            inbox_frames: 4096,
            inbox_bytes: 256 << 20,
            disk: None,
            #[cfg(any(test, feature = "testing"))]
            bug: None,
        }
    }

    /// Settings with 10 ms ticks and small files, for tests.
    pub fn for_tests(node: NodeId, dir: impl Into<PathBuf>) -> Self {
        RaftConfig {
            tick: Duration::from_millis(10),
            keep_bytes: 0,
            snapshot_ticks: 20,
            log_file_bytes: 256 << 10,
            enqueue_timeout: Duration::from_millis(500),
            ..Self::new(node, dir)
        }
    }

    pub(crate) fn validate(&self) -> Result<()> {
        let refuse = |what: &str| Err(Error::new(SqlState::CONFIG_FILE_ERROR, format!("raft: {what}")));
        if self.heartbeat_ticks == 0 || self.election_ticks <= self.heartbeat_ticks {
            return refuse("election_ticks must be greater than heartbeat_ticks, and both above 0");
        }
        if self.max_inflight_proposals == 0 || self.inbox_frames == 0 || self.tick.is_zero() {
            return refuse("max_inflight_proposals, inbox_frames and tick must be above 0");
        }
        // One batch of the log must stay far below raft-engine's 2 GiB.
        if self.max_entry_bytes > (1 << 30) + (1 << 20) || self.max_uncommitted_bytes > 1 << 30 {
            return refuse("max_entry_bytes and max_uncommitted_bytes must not exceed 1 GiB");
        }
        Ok(())
    }
}
