//! The kinds of background jobs on a shard, and the means to monitor and cancel them.

use parking_lot::Mutex;
use quiver_base::{Error, IndexId, Result, SegmentId, ShardId, SqlState, TxnId};
use quiver_index::VectorIndexKind;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The kind of a background job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum JobKind {
    /// Writes the memtable's rows as a segment.
    Flush,
    /// Flushes memtable rows that have a graph. They stay in memory until the new segment has a graph too.
    FlushIndexed,
    /// Adds memtable rows to a graph. Nothing is published. See [`crate::Shard::link`].
    Link,
    /// Writes the staged rows of an unfinished transaction as a segment, so that they do not fill the memory.
    Spill,
    /// Merges segments into one, and drops their dead rows.
    Compact,
    /// A compaction that rebuilds all indexes, and reuses nothing from the earlier ones.
    Rewrite,
    /// Builds the indexes that a segment lacks.
    BuildIndex,
    /// Writes the tombstones of a segment as a delete bitmap object.
    WriteDeletes,
}

impl JobKind {
    /// All kinds of jobs.
    pub const ALL: [JobKind; 8] = [
        JobKind::Flush,
        JobKind::FlushIndexed,
        JobKind::Link,
        JobKind::Spill,
        JobKind::Compact,
        JobKind::Rewrite,
        JobKind::BuildIndex,
        JobKind::WriteDeletes,
    ];
}

/// A piece of background work that [`crate::Shard::pending_work`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// The kind of the job.
    pub kind: JobKind,
    /// The shard that the job works on.
    pub shard: ShardId,
    pub(crate) input: JobInput,
}

/// The input of a job. Two jobs of a shard may run concurrently if they share no input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JobInput {
    Memtable,
    /// The rows in memory that are not in a graph yet.
    Bare,
    Txn(TxnId),
    Segments(Vec<SegmentId>),
}

impl Job {
    /// Whether the job flushes the memtable.
    pub fn is_flush(&self) -> bool {
        matches!(self.kind, JobKind::Flush | JobKind::FlushIndexed)
    }

    /// Whether this job and `other` would work on the same rows.
    pub(crate) fn conflicts(&self, other: &Job) -> bool {
        self.shard == other.shard
            && match (&self.input, &other.input) {
                (JobInput::Segments(own), JobInput::Segments(others)) => {
                    own.iter().any(|id| others.contains(id))
                }
                (own, other) => own == other,
            }
    }
}

/// The progress counters and the cancellation flag of a running job.
#[derive(Clone, Debug, Default)]
pub struct JobControl {
    /// Set this to cancel the job. It then soon fails with 57014.
    pub cancel: Arc<AtomicBool>,
    /// The number of rows processed so far.
    pub done_rows: Arc<AtomicU64>,
    /// The total number of rows to process.
    pub total_rows: Arc<AtomicU64>,
    /// The number of threads that an index build may use.
    pub threads: usize,
    /// The progress of the vector index that the job is building, if any.
    pub building: Arc<Mutex<Option<Building>>>,
}

/// The progress of a vector index build over the rows of one segment.
#[derive(Clone, Debug)]
pub struct Building {
    /// The index that is being built.
    pub index: IndexId,
    /// The kind of the index.
    pub kind: VectorIndexKind,
    /// The number of rows that have been added to the graph or to a list so far.
    pub done_rows: Arc<AtomicU64>,
    /// The number of vectors to index.
    pub total_rows: u64,
}

impl JobControl {
    /// Counts rows as processed. Fails if the job has been cancelled.
    pub(crate) fn advance(&self, rows: usize) -> Result<()> {
        self.done_rows.fetch_add(rows as u64, Ordering::Relaxed);
        if self.cancel.load(Ordering::Relaxed) {
            return Err(Error::new(SqlState::QUERY_CANCELED, "background job was cancelled"));
        }
        Ok(())
    }
}
