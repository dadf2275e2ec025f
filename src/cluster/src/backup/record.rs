//! Counts backups and finds the time of the newest one, for metrics.

use super::place::{BackupStore, time_of_id};
use super::{Backups, TakenBackup};
use crate::Metrics;
use parking_lot::Mutex;
use quiver_base::{Result, SqlState, redact_url};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The leader lists the destinations this often, to find the backups that were taken by other leaders or before it started.
const LIST_EVERY: Duration = Duration::from_secs(600);

/// This node's statistics on the cluster's backups.
#[derive(Debug, Default)]
pub(crate) struct BackupRecord {
    taken: AtomicU64,
    failed: AtomicU64,
    /// The time of the newest backup in microseconds since 1970, or 0.
    newest_us: AtomicU64,
    listing: Mutex<Option<(Instant, JoinHandle<()>)>>,
}

impl BackupRecord {
    /// Counts a backup that has ended, and logs its failure.
    pub(super) fn note(&self, place: &str, result: &Result<TakenBackup>) {
        match result {
            Ok(backup) => {
                self.taken.fetch_add(1, Ordering::Relaxed);
                self.newest_us.fetch_max(backup.at, Ordering::Relaxed);
            }
            Err(error) if matches!(error.state(), SqlState::QUERY_CANCELED | SqlState::OBJECT_IN_USE) => {}
            Err(error) => {
                self.failed.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(
                    place = &*redact_url(place),
                    error = error.to_string(),
                    "backup: the backup failed; fix the cause and take a new backup"
                );
            }
        }
    }

    fn list(&self, place: &str, cluster: u64, scratch: &Path) -> Result<()> {
        let name = format!("{cluster:016x}");
        for store in BackupStore::all(place, scratch, 0)?.iter().filter(|store| store.cluster() == name) {
            let newest = store.ids()?.iter().filter_map(|id| time_of_id(id)).max();
            self.newest_us.fetch_max(newest.unwrap_or(0), Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Backups {
    /// Adds the metrics of backups, without waiting for any destination.
    pub(crate) fn collect(&self, metrics: &mut Metrics) {
        let record = &self.record;
        let [taken, failed, newest_us] =
            [&record.taken, &record.failed, &record.newest_us].map(|it| it.load(Ordering::Relaxed));
        metrics.counter("quiver_backups_total", "Backups that this node has taken", taken);
        metrics.counter("quiver_backup_failures_total", "Backups that failed on this node", failed);
        if !self.leadership.is_serving() {
            return;
        }
        if newest_us > 0 {
            let seconds = newest_us / 1_000_000;
            metrics.gauge("quiver_last_backup_timestamp_seconds", "The time of the newest backup", seconds);
        }
        let mut listing = record.listing.lock();
        if listing.as_ref().is_none_or(|(at, task)| at.elapsed() > LIST_EVERY && task.is_finished()) {
            let (record, places, cluster) = (record.clone(), self.destinations(), self.replica.cluster_id());
            let scratch = self.scratch_dir().join("newest");
            let task = tokio::task::spawn_blocking(move || {
                for place in places {
                    // A destination may no longer be in use, or may be a directory on another node.
                    if let Err(error) = record.list(&place, cluster, &scratch) {
                        tracing::debug!(%error, "a backup destination could not be listed");
                    }
                }
            });
            *listing = Some((Instant::now(), task));
        }
    }
}
