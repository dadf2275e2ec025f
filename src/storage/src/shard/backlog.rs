//! Tells the scheduler whether a shard can still need background work, and how much memory that work takes.

use super::Shard;
use crate::jobs::job::{Job, JobInput, JobKind};
use crate::jobs::policy::{OVERFULL, Pace};
use crate::jobs::segment_size::{build_row_bytes, lists_build_bytes};
use crate::{StorageEnv, TableLayout};
use quiver_base::{Timestamp, TxnId};
use std::time::{Duration, Instant};

/// After a start, listings for garbage collection wait this long, so that statements have the remote store to themselves.
const FIRST_SWEEP_DELAY: Duration = Duration::from_secs(10);
/// A transaction's staged rows may take this share of the memory limit before it has to wait for their spill.
const STAGED_SHARE: usize = 8;

impl StorageEnv {
    /// The time until which a newly started process postpones listing a remote store for garbage. Returns `None` if it may list
    /// now.
    pub fn listings_deferred_until(&self) -> Option<Instant> {
        Some(self.started + FIRST_SWEEP_DELAY).filter(|at| !self.objects.is_local() && Instant::now() < *at)
    }
}

impl Shard {
    /// Whether no job is worth doing under any layout: all rows are in memory, and they are too few for a flush or a graph.
    pub fn is_too_small_for_jobs(&self) -> bool {
        let (version, options) = (self.version(), &self.env.options);
        version.segments.is_empty()
            && version.staged.is_empty()
            && version.memtable.rows() < options.index_rows_min
            && version.memtable.bytes() < options.memtable_bytes_max
    }

    /// Whether the result of [`Shard::pending_work`] can no longer change as time passes or reads end. That is so if nothing has
    /// been written for a while, and every reader sees all deletes.
    pub fn is_at_rest(&self, oldest_read_ts: Timestamp) -> bool {
        let version = self.version();
        let in_memory = version.memtable.chunks().iter().map(|entry| &entry.deletes);
        let mut deletes = version.segments.iter().map(|sealed| &sealed.deletes).chain(in_memory);
        self.pace() == Pace::Settled
            && deletes.all(|deletes| deletes.settled_by(oldest_read_ts) == deletes.len())
    }

    /// Whether a transaction has staged far more rows than its spills have written.
    pub fn has_many_staged_rows(&self, txn: TxnId) -> bool {
        let bytes_max = (OVERFULL * self.env.options.memtable_bytes_max)
            .max(self.env.memory.limit_bytes() / STAGED_SHARE);
        self.version().staged.get(&txn).is_some_and(|staged| staged.bytes() >= bytes_max)
    }

    /// The spill of the transaction with the most staged rows in memory, unless that spill is running. A single row is left
    /// alone, because an import or an upload is about to replace it with a segment.
    pub fn largest_spill(&self, running: &[Job]) -> Option<Job> {
        let version = self.version();
        let several = version
            .staged
            .iter()
            .filter(|(_, it)| it.chunks.iter().map(|chunk| chunk.len()).sum::<usize>() > 1);
        let txn = *several.max_by_key(|(_, staged)| staged.bytes())?.0;
        let job = Job { kind: JobKind::Spill, shard: self.id, input: JobInput::Txn(txn) };
        (!running.iter().any(|other| other.conflicts(&job))).then_some(job)
    }

    /// An estimate of the memory that a job needs to build graphs for segments.
    pub fn graph_build_bytes(&self, job: &Job, layout: &TableLayout) -> usize {
        let JobInput::Segments(segments) = &job.input else { return 0 };
        if job.kind == JobKind::WriteDeletes || layout.vector_indexes.is_empty() {
            return 0;
        }
        let version = self.version();
        let inputs = segments.iter().filter_map(|id| version.segment(*id));
        let needed = inputs.map(|sealed| {
            let rows = (sealed.meta().live_rows() as usize).saturating_sub(sealed.deletes.len());
            (rows * build_row_bytes(layout)).max(lists_build_bytes(layout, sealed, rows as u64))
        });
        let bytes: usize = needed.sum();
        // A build may hold a second code for each row, if it then stays within a third of the memory limit.
        bytes.max((2 * bytes).min(self.env.memory.limit_bytes() / 3))
    }

    /// Whether garbage collection should wait, because the process has just started and would only list a remote store.
    pub fn defers_collection(&self) -> bool {
        self.env.listings_deferred_until().is_some() && !self.has_retired()
    }

    /// Whether [`Shard::collect_garbage`] has anything to do, now or when readers have ended.
    pub fn may_have_garbage(&self) -> bool {
        let local = self.local.lock();
        // A running collection has taken its work out of `local`, and puts it back if it fails.
        local.to_sweep
            || local.leftovers.is_some()
            || !local.retired.is_empty()
            || self.collecting.is_locked()
    }
}
