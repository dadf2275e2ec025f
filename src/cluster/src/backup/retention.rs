//! Deletes archived data that is not needed to restore any time within the retention period (`--archive-retention`).
//!
//! The newest backup from before the period is kept, with all later backups and the log after it. Data can only expire if there
//! are newer backups, so the leader takes one whenever the newest is a day old, or as old as the period if that is shorter.

use super::now_micros;
use super::piece::LogPiece;
use super::place::{Backup, BackupStore, time_of_id};
use super::take::{BackupProgress, gently};
use crate::Cluster;
use quiver_base::{Result, SqlState};
use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

const BACKUP_EVERY_MAX: Duration = Duration::from_secs(24 * 3600);
/// The bounds of the time between two checks, which is a quarter of the period.
const CHECK_EVERY_MIN: Duration = Duration::from_secs(1);
const CHECK_EVERY_MAX: Duration = Duration::from_secs(600);
/// If the system clock moves by more than this relative to the monotonic clock, it has been set.
const CLOCK_STEP_MICROS: u64 = 60_000_000;

/// Enforces the retention period while this node archives. The task ends when the cluster does.
pub(super) async fn run(cluster: Weak<Cluster>, place: String, retention: Duration) {
    let mut pruned_before = None;
    loop {
        let (before, began) = (now_micros(), Instant::now());
        tokio::time::sleep((retention / 4).clamp(CHECK_EVERY_MIN, CHECK_EVERY_MAX)).await;
        let Some(cluster) = cluster.upgrade().filter(|cluster| !cluster.replica.is_stopping()) else {
            return;
        };
        // A clock that is briefly ahead would make every backup look old, so a new time has to last until the next check.
        if now_micros() > before + began.elapsed().as_micros() as u64 + CLOCK_STEP_MICROS {
            continue;
        }
        match apply(&cluster, &place, retention, &mut pruned_before).await {
            Err(error) if error.state() != SqlState::OBJECT_IN_USE && !cluster.replica.is_stopping() => {
                cluster.backups.archiver.monitor.note_failure("retention".to_owned());
                tracing::warn!(
                    %error,
                    "log archiving: could not delete data older than --archive-retention; retrying at the \
                     next check"
                );
            }
            _ => {}
        }
    }
}

/// `pruned_before` is the backup before which everything has been deleted already.
async fn apply(
    cluster: &Arc<Cluster>,
    place: &str,
    retention: Duration,
    pruned_before: &mut Option<String>,
) -> Result<()> {
    let Some(store) = cluster.backups.archiver.store().await else { return Ok(()) };
    let ago =
        |time: Duration| now_micros().saturating_sub(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
    let listed = store.clone();
    let future = now_micros() + CLOCK_STEP_MICROS;
    let backups = gently(&BackupProgress::of_session(0), move |_| backup_times(&listed, future)).await?;
    let is_due =
        backups.last().is_none_or(|(_, at)| *at <= ago(retention.min(BACKUP_EVERY_MAX)) || *at > future);
    // Expired data is deleted even if the backup fails, because a full destination accepts no backup until then.
    let backed_up = match is_due {
        true => cluster.backups.back_up(place, BackupProgress::of_session(0)).await.map(drop),
        false => Ok(()),
    };
    // A backup that is running may rely on objects that it has found in the destination.
    if backed_up.as_ref().is_err_and(|error| error.state() == SqlState::OBJECT_IN_USE) {
        return backed_up;
    }
    let start = ago(retention);
    let oldest_kept = backups.into_iter().rfind(|(_, at)| *at <= start).map(|(id, _)| id);
    if let Some(id) = oldest_kept.filter(|id| pruned_before.as_ref() != Some(id)) {
        let own = id.clone();
        gently(&BackupProgress::of_session(0), move |_| prune_before(&store, &store.backup(&own)?)).await?;
        *pruned_before = Some(id);
    }
    backed_up
}

/// The id and the time of each backup. Ids only rise, so after one backup under a clock that was ahead, they show times in the
/// future. The time of such a backup is read from its manifest.
fn backup_times(store: &BackupStore, future: u64) -> Result<Vec<(String, u64)>> {
    let with_time = |id: String| match time_of_id(&id).filter(|at| *at <= future) {
        Some(at) => Ok((id, at)),
        None => store.backup(&id).map(|backup| (id, backup.at)),
    };
    store.ids()?.into_iter().map(with_time).collect()
}

/// Deletes the data that is only needed for times before a backup. A run that is interrupted at any point leaves every listed
/// backup complete, and the next run finishes the work.
fn prune_before(store: &BackupStore, oldest: &Backup) -> Result<()> {
    store.delete_backups_before(&oldest.id)?;
    let mut chains = store.chains()?;
    chains.retain(|chain| *chain <= oldest.id);
    if let Some(own) = chains.pop() {
        chains.iter().try_for_each(|chain| store.delete_log(chain, &|_| true))?;
        if let Some(start) = oldest.log_start.as_ref().filter(|start| start.chain == own) {
            store.delete_log(&own, &|piece: &LogPiece| piece.name() < start.piece)?;
        }
    }
    let mut obsolete: HashSet<String> = store.obsolete_objects(&oldest.id)?.into_iter().collect();
    // An object that has left the manifests never returns, unless an older copy of the data directory was started since.
    for id in if obsolete.is_empty() { Vec::new() } else { store.ids()? } {
        match store.backup(&id) {
            Ok(backup) => backup.objects.iter().for_each(|object| _ = obsolete.remove(&object.path)),
            Err(error) if error.state() == SqlState::DATA_CORRUPTED => {}
            Err(error) => return Err(error),
        }
    }
    store.objects.delete_all(&obsolete.into_iter().collect::<Vec<_>>())
}
