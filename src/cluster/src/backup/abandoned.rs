//! Deletes the files that a crash during a backup has left in the destination.
//!
//! A destination does not show whether the writer of an unfinished backup is alive, and a deposed leader may still be copying.
//! Every backup therefore has a deadline, and its files are deleted only well after that.

use super::place::{BackupStore, time_of_id};
use crate::data::objects_of_state;
use quiver_base::{Error, GroupId, Result, SqlState};
use quiver_raft::EncodedGroup;
use std::collections::HashSet;
use std::time::Duration;

const DAY: u64 = 24 * 3600;
/// A backup that has run for longer than this writes no manifest.
const BACKUP_DAYS_MAX: u64 = 7;
/// No backup of this age is still running. The extra day allows for clocks that differ.
const ENDED_AFTER_MICROS: u64 = (BACKUP_DAYS_MAX + 1) * DAY * 1_000_000;

/// Fails if a backup has run for so long that another one may delete its files.
pub(super) fn check_deadline(elapsed: Duration) -> Result<()> {
    if elapsed.as_secs() <= BACKUP_DAYS_MAX * DAY {
        return Ok(());
    }
    let message = format!("the backup did not finish within {BACKUP_DAYS_MAX} days");
    Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .with_hint("Start the backup again. It reuses the objects that were copied."))
}

/// Deletes the unfinished backups that precede a finished one which is older than any running backup. A running backup may rely
/// on their objects, but only on those that were still in use at the time of the finished backup, whose manifest thus names them.
/// `now` is in microseconds since 1970. Blocks.
pub(super) fn delete_abandoned(store: &BackupStore, now: u64) -> Result<()> {
    let (finished, mut files) = store.finished_and_unfinished()?;
    let is_old = |id: &&String| time_of_id(id).is_some_and(|at| now.saturating_sub(at) > ENDED_AFTER_MICROS);
    let newest_old = finished.iter().rfind(is_old);
    files.retain(|(id, _)| newest_old.is_some_and(|newest| id < newest));
    if files.is_empty() {
        return Ok(());
    }
    // An archived log needs objects that no manifest names. Only retention can tell which of them may go.
    if store.chains()?.is_empty() {
        // The objects go first, because only the states of the groups name them.
        store.objects.delete_all(&unneeded_objects(store, &files, &finished)?)?;
    }
    files.dedup_by(|a, b| a.0 == b.0);
    files.iter().try_for_each(|(id, _)| store.delete_unfinished(id))
}

/// The objects that the files of unfinished backups name, and that no finished backup needs.
fn unneeded_objects(
    store: &BackupStore,
    files: &[(String, String)],
    finished: &[String],
) -> Result<Vec<String>> {
    let mut paths: HashSet<String> = HashSet::new();
    for (id, name) in files {
        let group = name.strip_prefix("group-").and_then(|number| number.parse().ok()).map(GroupId);
        if group.is_some_and(|group| group != GroupId::META) {
            let state = EncodedGroup::from_bytes(&store.backup_file(id, name)?)?;
            paths.extend(objects_of_state(state.state())?.into_iter().map(|object| object.path));
        }
    }
    for id in finished {
        store.backup(id)?.objects.iter().for_each(|object| _ = paths.remove(&object.path));
    }
    Ok(paths.into_iter().collect())
}
