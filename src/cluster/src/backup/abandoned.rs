//! Deletes the files that a crash during a backup has left in the destination.
//!
//! A destination does not show whether the writer of an unfinished backup is alive, and a deposed leader may still be copying.
//! Every backup therefore has a deadline, and its files are deleted only well after that.

use super::place::{Backup, BackupStore, time_of_id};
use crate::data::objects_of_state;
use quiver_base::{Error, GroupId, Result, SqlState};
use quiver_raft::EncodedGroup;
use std::collections::{BTreeSet, HashSet};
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

/// Fails if the states of a backup that is about to finish are gone. A clock that is far ahead makes a running backup look
/// abandoned, and its objects are deleted only after its states. Blocks.
pub(super) fn check_states(store: &BackupStore, backup: &Backup) -> Result<()> {
    let paths = store.paths_of_backup(&backup.id)?;
    if backup.groups.iter().all(|(.., file)| paths.contains(&file.path)) {
        return Ok(());
    }
    let message = format!("the files of backup \"{}\" were deleted while it was running", backup.id);
    Err(Error::new(SqlState::UNDEFINED_FILE, message)
        .with_hint("Check the clocks of the nodes, and start the backup again."))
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
    let ids: BTreeSet<&String> = files.iter().map(|(id, _)| id).collect();
    for id in &ids {
        // A listing may have missed the manifest.
        if store.has(id)? {
            return Ok(());
        }
    }
    // An archived log needs objects that no manifest names. Only retention can tell which of them may go.
    let mut paths = if store.chains()?.is_empty() { named_objects(store, &files)? } else { HashSet::new() };
    // The states go first, so that a writer which is alive after all fails before it writes a manifest.
    ids.iter().try_for_each(|id| store.delete_unfinished(id))?;
    if paths.is_empty() {
        return Ok(());
    }
    let (finished_since, unfinished) = store.finished_and_unfinished()?;
    for id in finished.iter().chain(&finished_since).collect::<BTreeSet<_>>() {
        store.backup(id)?.objects.iter().for_each(|object| _ = paths.remove(&object.path));
    }
    let in_use = named_objects(store, &unfinished)?;
    store.objects.delete_all(&paths.difference(&in_use).cloned().collect::<Vec<_>>())
}

/// The objects that the files of unfinished backups name.
fn named_objects(store: &BackupStore, files: &[(String, String)]) -> Result<HashSet<String>> {
    let mut paths = HashSet::new();
    for (id, name) in files {
        let group = name.strip_prefix("group-").and_then(|number| number.parse().ok()).map(GroupId);
        if group.is_some_and(|group| group != GroupId::META) {
            let state = EncodedGroup::from_bytes(&store.backup_file(id, name)?)?;
            paths.extend(objects_of_state(state.state())?.into_iter().map(|object| object.path));
        }
    }
    Ok(paths)
}
