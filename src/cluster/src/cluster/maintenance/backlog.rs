//! Measures the backlog of background maintenance.

use super::{Maintenance, Scheduler};
use quiver_base::ShardId;
use std::time::{Duration, Instant};

/// The background work that is running or waiting.
pub(crate) struct Backlog {
    /// The shards that need a job.
    pub(crate) shards: u64,
    /// The segments of those shards.
    pub(crate) segments: u64,
    /// The longest time for which a shard has needed a job without finishing one.
    pub(crate) longest_wait: Duration,
    pub(crate) unflushed_bytes: u64,
}

impl Scheduler {
    /// Records whether the scheduler has found work for a shard. The shard also stays in the backlog while one of its jobs runs.
    pub(super) fn note_backlog(&self, shard: ShardId, has_work: bool) {
        let mut state = self.state.lock();
        if has_work || state.running.iter().any(|running| running.job.shard == shard) {
            state.waiting.entry(shard).or_insert_with(Instant::now);
        } else {
            state.waiting.remove(&shard);
        }
    }

    /// Records that a job of a shard has succeeded.
    pub(super) fn note_progress(&self, shard: ShardId) {
        self.state.lock().waiting.entry(shard).and_modify(|since| *since = Instant::now());
    }
}

impl Maintenance<'_> {
    pub(crate) fn backlog(self) -> Backlog {
        let waiting = self.cluster.scheduler.state.lock().waiting.clone();
        let shards = waiting.keys().filter_map(|id| self.cluster.replica.locate(*id));
        Backlog {
            shards: waiting.len() as u64,
            segments: shards.map(|(_, shard)| shard.stats().segments).sum(),
            longest_wait: waiting.values().min().map_or(Duration::ZERO, |since| since.elapsed()),
            unflushed_bytes: self.cluster.scheduler.agenda.lock().unflushed.total(),
        }
    }
}
