//! Verifies live objects against their checksums: slowly in the background, and at full speed on request.

use super::Maintenance;
use crate::Cluster;
use crate::threads::blocking;
use parking_lot::Mutex;
use quiver_base::{Error, Result, ShardId, SqlState, check_interrupts, interrupt_flag, interruptible};
use quiver_storage::{Findings, ObjectRef, Shard};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The first pass waits for the caches to fill after a start.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const BYTES_PER_SECOND: f64 = (16 << 20) as f64;
/// The leader downloads each object of a bucket once in this many days, because downloads cost money.
const DOWNLOAD_DAYS: u64 = 7;
/// How often a pausing pass checks whether the node stops.
const POLL: Duration = Duration::from_millis(100);

/// Runs one background pass a day.
#[derive(Debug)]
pub(super) struct VerificationPasses {
    /// When the next pass is due, or `None` while one runs.
    due_at: Arc<Mutex<Option<Instant>>>,
}

impl VerificationPasses {
    pub(super) fn new() -> VerificationPasses {
        VerificationPasses { due_at: Arc::new(Mutex::new(Some(Instant::now() + FIRST_PASS_AFTER))) }
    }

    pub(super) fn start_if_due(&self, cluster: &Arc<Cluster>, leads: bool) {
        if self.due_at.lock().take_if(|at| *at <= Instant::now()).is_none() {
            return;
        }
        let (shards, scheduler, due_at) =
            (cluster.replica.shards(), cluster.scheduler.clone(), self.due_at.clone());
        let next = Instant::now() + DAY;
        let pass = move || {
            quiver_base::yield_to_others();
            let day = crate::usage::now_us().cast_unsigned() / DAY.as_micros() as u64;
            let is_downloaded =
                |object: &ObjectRef| leads && (u64::from(object.crc32c) + day).is_multiple_of(DOWNLOAD_DAYS);
            let pace = |bytes: u64| {
                let until = Instant::now() + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND);
                while !scheduler.is_stopping() {
                    let Some(left) = until.checked_duration_since(Instant::now()) else { return Ok(()) };
                    std::thread::sleep(left.min(POLL));
                }
                Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down"))
            };
            // Damage is logged and counted where it is found.
            if let Err(error) = check(shards, &is_downloaded, &pace)
                && !scheduler.is_stopping()
            {
                tracing::warn!(%error, "object verification: a pass failed; retrying in a day");
            }
            *due_at.lock() = Some(next);
        };
        if std::thread::Builder::new().name("quiver-verify".to_owned()).spawn(pass).is_err() {
            *self.due_at.lock() = Some(Instant::now() + FIRST_PASS_AFTER);
        }
    }
}

fn check(
    shards: Vec<Arc<Shard>>,
    is_downloaded: &dyn Fn(&ObjectRef) -> bool,
    pace: &dyn Fn(u64) -> Result<()>,
) -> Result<Findings> {
    let mut findings = Findings::default();
    for shard in shards {
        shard.check_objects(&mut findings, is_downloaded, pace)?;
    }
    Ok(findings)
}

/// Checks shards at full speed, until the current statement is cancelled.
async fn check_now(shards: Vec<Arc<Shard>>, downloads: bool) -> Result<Findings> {
    let flag = interrupt_flag();
    blocking(move || interruptible(flag, || check(shards, &|_| downloads, &|_| check_interrupts()))).await
}

impl Maintenance<'_> {
    /// Verifies all live objects, on this node and in the bucket. Returns the number of damaged files that were fetched again;
    /// XX001 if an object has no intact copy.
    pub async fn verify_objects(self) -> Result<u64> {
        let Findings { replaced, damaged } = check_now(self.cluster.replica.shards(), true).await?;
        match damaged.first() {
            None => Ok(replaced),
            Some(first) => Err(Error::new(SqlState::DATA_CORRUPTED, first.message())
                .with_detail(format!("The server log names all {} damaged objects.", damaged.len()))),
        }
    }

    /// Verifies this node's files of some shards, and replaces damaged ones.
    pub async fn check_files(self, ids: &[ShardId]) -> Result<Findings> {
        let shard = |id: &ShardId| self.cluster.replica.shard(*id);
        check_now(ids.iter().filter_map(shard).collect(), false).await
    }
}
