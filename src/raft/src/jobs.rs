//! The worker that runs slow jobs outside the event loop: it encodes and stores checkpoints, decodes received snapshots and
//! removes old files. It has no access to the groups themselves.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::Sender;
use quiver_base::{DiskSpace, Error, LogIndex, Result, SqlState};
use raft::prelude::Snapshot;

use crate::checkpoint::{CheckpointStore, encode};
use crate::commands::{Command, Job};
use crate::group::CheckpointJob;
use crate::log::{SharedLog, panic_text};

/// How long a checkpoint waits for space on a full disk, in total and between attempts. Waiting helps because a merge that runs
/// out of space releases the space that it had used.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(3);
const ROOM_WAIT: Duration = Duration::from_millis(50);

/// Runs jobs and reports their outcomes to the event loop.
pub(crate) struct Worker {
    pub(crate) checkpoints: Arc<dyn CheckpointStore>,
    pub(crate) log: Arc<SharedLog>,
    pub(crate) disk: Option<Arc<DiskSpace>>,
    pub(crate) commands: Sender<Command>,
}

impl Worker {
    /// Runs one job. `store` runs the CPU-intensive part, which is encoding and storing a checkpoint.
    pub(crate) fn run(&self, job: Job, store: impl FnOnce(CheckpointJob) -> Result<Snapshot>) {
        match job {
            Job::Store(job) => {
                let (group, index) = (job.group, job.index);
                let outcome = store(*job);
                let _stopping = self.commands.send(Command::CheckpointDone(group, index, outcome));
            }
            Job::Receive(group, job) => {
                let index = job.index();
                let received = catch_unwind(AssertUnwindSafe(|| job.run(group, self.checkpoints.as_ref())));
                let outcome = received.unwrap_or_else(|panic| {
                    Err(Error::internal(format!("decoding a snapshot failed: {}", panic_text(&*panic))))
                });
                let _stopping = self.commands.send(Command::Received(group, index, outcome.map(Box::new)));
            }
            Job::Destroy(group, done) => {
                drop(done.send(self.checkpoints.purge_before(group, LogIndex(u64::MAX))));
            }
            Job::Purge(group, index, rewritten) => {
                if let Err(e) = self.checkpoints.purge_before(group, index) {
                    tracing::warn!(
                        %group, error = %e,
                        "Raft: could not remove old checkpoint files; retrying after the next checkpoint"
                    );
                }
                self.purge_log(rewritten);
            }
            Job::PurgeLog(rewritten) => self.purge_log(rewritten),
        }
    }

    /// Encodes a checkpoint and makes it durable.
    pub(crate) fn store(&self, job: CheckpointJob) -> Result<Snapshot> {
        let (group, index) = (job.group, job.index);
        let snapshot = job.encode();
        let (encoded, begun) = (encode(&snapshot)?, Instant::now());
        while let Err(error) = self.checkpoints.put(group, index, &encoded) {
            if error.state() != SqlState::DISK_FULL || begun.elapsed() > ROOM_WAIT_MAX {
                return Err(error);
            }
            std::thread::sleep(ROOM_WAIT);
        }
        Ok(snapshot)
    }

    /// Removes old log files. On a full disk, rewriting their entries must not use the space reserved for new entries, so the
    /// purge is postponed until fewer live entries remain in them.
    fn purge_log(&self, rewritten: u64) {
        let claim = self.disk.as_ref().map(|disk| disk.claim_for_purge(rewritten));
        let has_room = claim.as_ref().is_none_or(Option::is_some);
        let held_by = match has_room {
            true => self.log.purge().unwrap_or_else(|e| {
                tracing::warn!(
                    error = %e,
                    "Raft: could not remove old log files; retrying later"
                );
                Vec::new()
            }),
            false => self.log.groups(),
        };
        let _stopping = self.commands.send(Command::Purged(held_by, !has_room));
    }
}
