//! Decides when a group is checkpointed. After a checkpoint, it truncates the log and offers the snapshot to waiting followers.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use quiver_base::{Error, GroupId, LogIndex, Result, SqlState};
use raft::Storage;
use raft::prelude::Snapshot;
use raft_engine::LogBatch;
use tokio::sync::oneshot;

use super::Group;
use crate::checkpoint::Checkpoint;
use crate::machine::SnapshotEncoder;

type Done = oneshot::Sender<Result<LogIndex>>;

/// A checkpoint to encode and store off the Raft thread.
pub(crate) struct CheckpointJob {
    pub(crate) group: GroupId,
    pub(crate) index: LogIndex,
    frame: Checkpoint,
    encoder: SnapshotEncoder,
}

impl CheckpointJob {
    pub(crate) fn encode(self) -> Snapshot {
        self.into_checkpoint().to_snapshot()
    }

    pub(crate) fn into_checkpoint(self) -> Checkpoint {
        Checkpoint { state: Bytes::from((self.encoder)()), ..self.frame }
    }
}

/// Ticks after which a failed checkpoint is tried again.
const RETRY_TICKS: usize = 50;

pub(super) struct Checkpointing {
    /// Index of the newest durable checkpoint.
    pub(super) last: u64,
    /// Bytes applied since the newest checkpoint was begun.
    pub(super) applied_bytes: u64,
    /// The applied bytes that the running checkpoint covers. They are added back to `applied_bytes` if it fails.
    running: Option<u64>,
    /// For how long that checkpoint has been running, counted in ticks.
    running_for: Duration,
    waiting_for_running: Vec<Done>,
    waiting_for_next: Vec<Done>,
    /// A follower needs the snapshot.
    wanted: bool,
    /// The shared log needs a checkpoint of this group to free space.
    wanted_by_log: bool,
    /// Ticks until the snapshot kept for followers is dropped from memory.
    keep_ticks: usize,
    retry_ticks: usize,
    /// The next batch may truncate the log up to this index.
    pub(super) compact_to: Option<u64>,
}

impl Checkpointing {
    pub(super) fn new(last: u64) -> Self {
        Checkpointing {
            last,
            applied_bytes: 0,
            running: None,
            running_for: Duration::ZERO,
            waiting_for_running: Vec::new(),
            waiting_for_next: Vec::new(),
            wanted: false,
            wanted_by_log: false,
            keep_ticks: 0,
            retry_ticks: 0,
            compact_to: None,
        }
    }

    pub(super) fn installed(&mut self, index: u64) {
        self.last = index;
        self.applied_bytes = 0;
    }

    /// Counts down one tick, and returns whether the snapshot kept in memory should be dropped.
    pub(super) fn forget_snapshot(&mut self) -> bool {
        self.keep_ticks = self.keep_ticks.saturating_sub(1);
        self.keep_ticks == 0
    }

    pub(super) fn fail(&mut self, cause: &Error) {
        for done in self.waiting_for_running.drain(..).chain(self.waiting_for_next.drain(..)) {
            let _gone = done.send(Err(cause.clone()));
        }
    }
}

impl Group {
    /// Counts down to the next retry, and fails the requests that wait for an overdue checkpoint.
    pub(super) fn tick_checkpoints(&mut self) {
        let (state, timeout) = (&mut self.checkpointing, self.config.checkpoint_timeout);
        state.retry_ticks = state.retry_ticks.saturating_sub(1);
        if state.running.is_none() {
            return;
        }
        state.running_for += self.config.tick;
        if state.running_for > timeout {
            let (group, seconds) = (self.id, timeout.as_secs());
            let message = format!("a checkpoint of group {group} has not finished within {seconds} s");
            state.fail(&Error::new(SqlState::IO_ERROR, message).with_hint("Check this node's disk."));
        }
    }

    /// Requests a checkpoint of the current or a later state.
    pub(crate) fn want_checkpoint(&mut self, done: Done) {
        self.checkpointing.waiting_for_next.push(done);
    }

    /// Begins a checkpoint if there is a reason and none is running.
    pub(crate) fn begin_checkpoint(&mut self) -> Option<CheckpointJob> {
        let state = &mut self.checkpointing;
        state.wanted |= self.raw.store().take_snapshot_wanted();
        let due = state.applied_bytes >= self.config.log_bytes_max && state.retry_ticks == 0;
        let wanted = (state.wanted || state.wanted_by_log) && state.retry_ticks == 0;
        if state.running.is_some() || !(due || wanted || !state.waiting_for_next.is_empty()) {
            return None;
        }
        if !self.machine.is_intact() {
            state.fail(&Error::internal(format!("group {} has stopped", self.id)));
            return None;
        }
        let Some(job) = self.freeze() else {
            // The first snapshot may never arrive, so the callers do not wait for it.
            let message = format!("group {} has no state to checkpoint yet", self.id);
            self.checkpointing.fail(&Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            return None;
        };
        let state = &mut self.checkpointing;
        state.running = Some(mem::take(&mut state.applied_bytes));
        state.running_for = Duration::ZERO;
        state.wanted_by_log = false;
        state.waiting_for_running = mem::take(&mut state.waiting_for_next);
        Some(job)
    }

    /// Freezes the state as of the last applied entry, to be encoded on another thread. Returns `None` for a replica that is
    /// waiting for its first snapshot.
    pub(crate) fn freeze(&mut self) -> Option<CheckpointJob> {
        let log = self.raw.store();
        let term = log.term(self.applied).ok().filter(|_| self.applied > 0)?;
        let frame = Checkpoint {
            index: self.applied,
            term,
            conf_state: log.conf_state.clone(),
            peers: self.peers.clone(),
            state: Bytes::new(),
        };
        let encoder = self.machine.snapshot();
        Some(CheckpointJob { group: self.id, index: LogIndex(self.applied), frame, encoder })
    }

    /// Handles the outcome of storing a checkpoint.
    pub(crate) fn end_checkpoint(&mut self, index: LogIndex, outcome: Result<Snapshot>) {
        let state = &mut self.checkpointing;
        let covered_bytes = state.running.take().unwrap_or_default();
        let waiting = mem::take(&mut state.waiting_for_running);
        match outcome {
            Ok(snapshot) => {
                state.last = state.last.max(index.0);
                if mem::take(&mut state.wanted) {
                    state.keep_ticks = self.config.snapshot_ticks;
                    self.raw.mut_store().snapshot = Some(snapshot);
                }
                self.checkpointing.compact_to = Some(self.cut_behind(index.0));
                for done in waiting {
                    let _gone = done.send(Ok(index));
                }
            }
            Err(e) => {
                tracing::warn!(
                    group = %self.id, error = %e,
                    "Raft: could not write a checkpoint, so the log cannot be truncated yet; retrying later"
                );
                state.applied_bytes += covered_bytes;
                state.retry_ticks = RETRY_TICKS;
                for done in waiting {
                    let _gone = done.send(Err(e.clone()));
                }
            }
        }
        self.publish_status();
    }

    /// Frees log space, because this group's old entries prevent the removal of files. Entries that the newest checkpoint covers
    /// and no follower needs are truncated immediately. If the log `is_full`, lagging followers must use a snapshot instead, and
    /// another checkpoint is requested for the remaining entries.
    pub(crate) fn make_room(&mut self, is_full: bool) {
        let last = self.checkpointing.last;
        let cut = if is_full { self.cut_behind_archive(last) } else { self.cut_behind(last) };
        if self.raw.store().first() <= cut {
            self.checkpointing.compact_to = Some(cut);
        } else if is_full
            && self.cut_behind_archive(self.applied) >= self.raw.store().first()
            && self.applied > last
            && self.checkpointing.retry_ticks == 0
        {
            self.checkpointing.wanted_by_log = true;
        }
    }

    /// Whether a checkpoint or a truncation of the log is pending.
    pub(crate) fn is_making_room(&self) -> bool {
        let state = &self.checkpointing;
        state.running.is_some() || state.wanted_by_log || state.compact_to.is_some()
    }

    /// An upper bound on the size of the group's entries in the log, or of `entries` of them if it has more.
    pub(crate) fn few_entries_bytes(&self, entries: u64) -> u64 {
        let log = self.raw.store();
        let largest = log.largest_entry();
        (log.bytes_after(0) + largest).min(entries * largest)
    }

    /// Bytes that a restart would apply again.
    pub(crate) fn replayed_bytes(&self) -> u64 {
        self.checkpointing.applied_bytes
    }

    /// Performs a pending truncation of the log. If there was one, returns the index of the newest checkpoint.
    pub(super) fn compact(&mut self, batch: &mut LogBatch) -> Option<LogIndex> {
        let to = self.checkpointing.compact_to.take()?;
        self.raw.mut_store().compact(batch, to);
        Some(LogIndex(self.checkpointing.last))
    }
}
