//! Takes a backup of the running cluster on the leader.

use super::Backups;
use super::abandoned::{check_deadline, check_states, delete_abandoned};
use super::destination::{check_destination, url_of};
use super::entry_checksum::EntryChecksum;
use super::place::{Backup, BackupStore, time_of_id};
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::meta::{Version, encode_content};
use crate::proposer::Stamp;
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{Error, GroupId, LogIndex, NodeId, Result, SqlState, TxnId, yield_to_others};
use quiver_raft::{FrozenGroup, boot_time};
use quiver_storage::objects::{has_credentials, until_cancelled};
use quiver_storage::{ObjectRef, Objects};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The progress of a backup, and its cancellation flag.
#[derive(Debug, Default)]
pub struct BackupProgress {
    /// The number of the session that waits for the backup, or 0.
    pub session: i32,
    /// The bytes to copy, or 0 until that is known.
    pub total: AtomicU64,
    /// The bytes copied so far.
    pub done: AtomicU64,
    is_cancelled: Arc<AtomicBool>,
}

/// The result of a finished backup.
#[derive(Clone, Debug)]
pub struct TakenBackup {
    /// The backup's name.
    pub id: String,
    /// The time of the backup, in microseconds since 1970.
    pub at: u64,
    /// The number of objects that the backup needs, and how many of them were new to the destination.
    pub objects: (u64, u64),
    /// The bytes that the backup needs, and how many of them were new.
    pub bytes: (u64, u64),
    /// Whether the destination is a file system in memory, which a restart of the machine empties.
    pub is_in_memory: bool,
    /// The last entry of each group that the backup includes.
    pub(crate) positions: Vec<(GroupId, LogIndex)>,
}

/// Marks a backup as running until it is dropped. Only one backup runs at a time.
struct Running<'a>(&'a Mutex<Option<Arc<BackupProgress>>>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

/// Cancels the work when its caller stops waiting.
struct CancelOnDrop<'a>(&'a BackupProgress);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_cancelled.store(true, Ordering::Release);
    }
}

impl BackupProgress {
    /// Creates the progress of a backup that a session waits for.
    pub fn of_session(session: i32) -> Arc<BackupProgress> {
        Arc::new(BackupProgress { session, ..BackupProgress::default() })
    }

    fn note(&self, bytes: u64) -> Result<()> {
        self.done.fetch_add(bytes, Ordering::Relaxed);
        if self.is_cancelled.load(Ordering::Acquire) {
            return Err(Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"));
        }
        Ok(())
    }
}

impl Backups {
    /// The progress of the running backup, if there is one.
    pub fn running(&self) -> Option<Arc<BackupProgress>> {
        self.running.lock().clone()
    }

    /// The destinations to which backups of this cluster have been written.
    pub fn destinations(&self) -> Vec<String> {
        let unrecorded = self.unrecorded_destinations.lock().clone();
        let mut places = self.replica.meta.view().backup_places.to_vec();
        for place in unrecorded {
            if !places.contains(&place) {
                places.push(place);
            }
        }
        places
    }

    /// The directory for temporary files of transfers to and from a backup destination.
    pub fn scratch_dir(&self) -> std::path::PathBuf {
        self.replica.config.data_dir.join("backup")
    }

    /// Takes a backup into a directory or a bucket, without blocking writes. Dropping the future cancels the backup.
    pub async fn back_up(&self, place: &str, progress: Arc<BackupProgress>) -> Result<TakenBackup> {
        let begun = boot_time();
        let result = self.take_backup(place, progress, move || boot_time().saturating_sub(begun)).await;
        self.record.note(place, &result);
        result
    }

    /// `elapsed` returns the time since the backup began.
    async fn take_backup(
        &self,
        place: &str,
        progress: Arc<BackupProgress>,
        elapsed: impl FnOnce() -> Duration + Send + 'static,
    ) -> Result<TakenBackup> {
        let url = url_of(place)?;
        let running = {
            let mut running = self.running.lock();
            if running.is_some() {
                let error = Error::new(SqlState::OBJECT_IN_USE, "another backup is already in progress");
                return Err(error.with_hint("pg_stat_progress_basebackup shows its progress."));
            }
            *running = Some(progress.clone());
            Running(&self.running)
        };
        let (at_place, cluster, scratch, disk) =
            (url.clone(), self.replica.cluster_id(), self.scratch_dir(), self.replica.disk.clone());
        let data_dir = self.replica.config.data_dir.clone();
        let opened = gently(&progress, move |_| {
            let is_in_memory = check_destination(&at_place, &data_dir)?;
            let place = BackupStore::open(&at_place, cluster, &scratch, &disk)?;
            let listed = place.objects.list("shards")?.into_iter();
            let there: HashMap<String, u64> = listed.map(|object| (object.path, object.bytes)).collect();
            Ok((place, there, is_in_memory))
        });
        // The objects are listed before the groups are frozen. One that the groups do not name then has left the manifests for
        // good.
        let (place, there, is_in_memory) = opened.await?;
        let is_archive = self
            .replica
            .config
            .archive
            .as_deref()
            .is_some_and(|archive| url_of(archive).is_ok_and(|archive| archive == url));
        let has_retention = is_archive && self.replica.config.archive_retention.is_some();
        let log_start = self.archiver.log_start();
        // The hold is taken first, so that no object that the frozen groups refer to can be deleted.
        let hold = self.replica.objects().hold();
        let (at, frozen) = self.replica.proposer.raft()?.freeze().await?;
        // Confirms that this node was the only leader until the freeze, so the backup has every commit acknowledged before it.
        for group in self.replica.data.values() {
            self.leadership.wait_readable(group).await?;
        }
        self.replica.meta.check()?;
        let node = self.replica.proposer.raft()?.node();
        let status = self.replica.proposer.raft()?.status(GroupId::META);
        let replica = status.map(|status| status.replica).unwrap_or_default();
        let (objects, raft) = (self.replica.objects(), self.replica.proposer.raft()?);
        let data: Vec<Arc<DataGroup>> = self.replica.data.values().cloned().collect();
        let (at_place, scratch, disk) =
            (url.clone(), self.scratch_dir().join("unfinished"), self.replica.disk.clone());
        // The destination may be the cause of the failure, so these requests are not retried for long.
        let delete_unfinished = move |id: &str| {
            BackupStore::open_archive(&at_place, cluster, &scratch, &disk)?.delete_unfinished(id)
        };
        let taken = gently(&progress, move |progress| {
            let last_entry =
                |it: &FrozenGroup| EntryChecksum::read(&raft, it.group(), it.index()).transpose();
            let last_entries = frozen.iter().filter_map(last_entry).collect::<Result<_>>()?;
            drop(raft);
            let id = place.new_id(at)?;
            // Nothing is deleted after a failure of `finish`, because the manifest may arrive all the same.
            let clean_up = |_: &Error| {
                // An id that does not show this backup's time may also be that of the next attempt.
                if time_of_id(&id) == Some(at - at % 1_000)
                    && let Err(error) = until_cancelled(None, || delete_unfinished(&id))
                {
                    tracing::debug!(%error, "the files of a failed backup stay in its destination");
                }
            };
            let groups = put_groups(&place, &id, frozen).inspect_err(clean_up)?;
            let named: Vec<ObjectRef> = groups.iter().flat_map(|group| group.objects.clone()).collect();
            hold.narrow(named.iter().map(|object| object.path.clone()));
            let new_bytes =
                copy_new(&objects, &place, &named, &there, progress, &data).inspect_err(clean_up)?;
            if has_retention {
                let live: HashSet<&String> = named.iter().map(|object| &object.path).collect();
                let obsolete = there.into_keys().filter(|path| !live.contains(path)).collect();
                place.put_obsolete_objects(&id, obsolete).inspect_err(clean_up)?;
            }
            let backup = Backup {
                id: id.clone(),
                release: env!("CARGO_PKG_VERSION").to_owned(),
                at,
                node,
                replica,
                new_bytes: new_bytes.1 + groups.iter().map(|group| group.file.bytes).sum::<u64>(),
                groups: groups.iter().map(|it| (it.group, it.index, it.file.clone())).collect(),
                objects: named,
                log_start,
                last_entries,
            };
            check_states(&place, &backup).inspect_err(clean_up)?;
            check_deadline(elapsed()).inspect_err(clean_up)?;
            place.finish(&backup)?;
            if let Err(error) = delete_abandoned(&place, at) {
                tracing::warn!(
                    %error,
                    "backup: could not delete the files of an earlier, unfinished backup; they take up \
                     space but do not affect other backups"
                );
            }
            let all = backup.objects.iter().chain(backup.groups.iter().map(|(_, _, file)| file));
            Ok(TakenBackup {
                id: backup.id.clone(),
                at,
                objects: (backup.objects.len() as u64, new_bytes.0),
                bytes: (all.map(|object| object.bytes).sum(), backup.new_bytes),
                is_in_memory,
                positions: groups.iter().map(|group| (group.group, group.index)).collect(),
            })
        });
        let taken = taken.await?;
        drop(running);
        self.note_destination(url).await?;
        Ok(taken)
    }

    /// Whether all nodes are known to run a release that can apply log entries about backups. An older release stops at such an
    /// entry. The newer releases are recognized by reporting their disk reserve.
    fn all_know_backups(&self) -> bool {
        let Some(nodes) = &self.replica.nodes else { return true };
        let reports = nodes.reports.lock();
        let knows = |node: NodeId| {
            node == nodes.node || reports.get(&node).is_some_and(|(_, report)| report.disk_reserve.is_some())
        };
        self.replica.meta.view().members.present().all(|(node, _)| knows(node))
    }

    /// Remembers a destination for `SHOW BACKUPS`, and records it in the log if that is possible now.
    async fn note_destination(&self, url: String) -> Result<()> {
        if has_credentials(&url) || self.replica.meta.view().backup_places.contains(&url) {
            return Ok(());
        }
        self.unrecorded_destinations.lock().insert(url);
        self.record_destinations().await
    }

    /// Records the remembered destinations once every node can apply the entry. The leader calls this regularly, because a node
    /// may not have reported yet when a backup ends, or may be upgraded later.
    pub(crate) async fn record_destinations(&self) -> Result<()> {
        let places = self.unrecorded_destinations.lock().clone();
        if places.is_empty() || !self.all_know_backups() {
            return Ok(());
        }
        for place in places {
            let blobs = vec![(0, Bytes::from(encode_content(&place, Version::Fourth)?))];
            let command = Command { blobs, ..Command::new(Kind::NoteBackupPlace, TxnId(0)) };
            self.log.propose_meta(&command, Stamp::any_term()).await?.into_result()?;
            self.unrecorded_destinations.lock().remove(&place);
        }
        Ok(())
    }
}

/// A group's state, as stored in the destination.
struct StoredGroup {
    group: GroupId,
    index: LogIndex,
    file: ObjectRef,
    objects: Vec<ObjectRef>,
}

/// Encodes and writes the groups one at a time, because all of them together may need a lot of memory.
fn put_groups(place: &BackupStore, id: &str, frozen: Vec<FrozenGroup>) -> Result<Vec<StoredGroup>> {
    let put = |frozen: FrozenGroup| {
        let (group, index) = (frozen.group(), frozen.index());
        let encoded = frozen.encode();
        let objects = match group {
            GroupId::META => Vec::new(),
            _ => crate::data::objects_of_state(encoded.state())?,
        };
        let file = place.put(&format!("backups/{id}/group-{group}"), encoded.into_bytes()?)?;
        Ok(StoredGroup { group, index, file, objects })
    };
    frozen.into_iter().map(put).collect()
}

/// Copies the objects that the destination lacks. Returns their number and their bytes.
fn copy_new(
    objects: &Objects,
    place: &BackupStore,
    named: &[ObjectRef],
    there: &HashMap<String, u64>,
    progress: &BackupProgress,
    groups: &[Arc<DataGroup>],
) -> Result<(u64, u64)> {
    let is_new = |object: &&ObjectRef| there.get(&object.path) != Some(&object.bytes);
    let new: Vec<ObjectRef> = named.iter().filter(is_new).cloned().collect();
    let bytes = new.iter().map(|object| object.bytes).sum();
    progress.total.store(bytes, Ordering::Relaxed);
    let pace = Pace::new(objects.is_local() && place.objects.is_local(), groups);
    let note = |bytes| {
        pace.rest();
        progress.note(bytes)
    };
    objects.copy_to(&new, &place.objects, &note, &|_, error| Err(error))?;
    Ok((new.len() as u64, bytes))
}

/// Throttles a copy between local directories while statements run, by pausing much longer than it works. The kernel writes the
/// copied data on its own threads, which do not yield and would delay searches.
struct Pace<'a> {
    rests: bool,
    groups: &'a [Arc<DataGroup>],
    last: Mutex<(Instant, u64)>,
}

/// The length of a pause, as a multiple of the preceding work.
const RESTS: u32 = 4;

/// The longest pause. A step that would call for a longer one has been waiting for a disk.
const REST_MAX: Duration = Duration::from_millis(100);

impl Pace<'_> {
    fn new(rests: bool, groups: &[Arc<DataGroup>]) -> Pace<'_> {
        Pace { rests, groups, last: Mutex::new((Instant::now(), 0)) }
    }

    fn rest(&self) {
        if !self.rests {
            return;
        }
        let mut last = self.last.lock();
        let (rested, reads) = *last;
        let begun = self.groups.iter().map(|group| group.leases.mark()).sum();
        if begun != reads {
            std::thread::sleep((rested.elapsed() * RESTS).min(REST_MAX));
        }
        *last = (Instant::now(), begun);
    }
}

/// Runs work on its own low-priority thread, which yields the CPUs to searches. Cancelling the work interrupts its waits.
pub(super) async fn gently<T: Send + 'static>(
    progress: &Arc<BackupProgress>,
    work: impl FnOnce(&BackupProgress) -> Result<T> + Send + 'static,
) -> Result<T> {
    // A second thread would make the simulation depend on the system's scheduler.
    #[cfg(test)]
    if crate::pause::is_simulated() {
        return work(progress);
    }
    on_thread(progress, |progress| {
        yield_to_others();
        work(progress)
    })
    .await
}

/// Like [`gently`], but at normal priority, because the archive has to keep up with the sessions that write.
pub(super) async fn on_thread<T: Send + 'static>(
    progress: &Arc<BackupProgress>,
    work: impl FnOnce(&BackupProgress) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (done, result) = tokio::sync::oneshot::channel();
    let own = progress.clone();
    let run = move || {
        let cancel = own.is_cancelled.clone();
        let _nobody_waits = done.send(until_cancelled(Some(cancel), || work(&own)));
    };
    let spawned = std::thread::Builder::new().name("quiver-backup".to_owned()).spawn(run);
    spawned.map_err(|cause| Error::io("could not start a thread", cause))?;
    let guard = CancelOnDrop(progress);
    let done = result.await;
    std::mem::forget(guard);
    done.unwrap_or_else(|_| Err(Error::internal("the backup failed")))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::tests::Node;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_backup_that_takes_more_than_seven_days_writes_no_manifest() {
        let (node, destination) = (Node::new().await, tempfile::tempdir().unwrap());
        let table = node.table("t").await;
        node.insert(&table, &[(1, "one")]).await.unwrap();
        let (backups, place) = (&node.cluster.backups, destination.path().to_str().unwrap());
        let take = |elapsed: Duration| Box::pin(backups.take_backup(place, Arc::default(), move || elapsed));
        let stored = || {
            let (url, replica) = (url_of(place).unwrap(), &backups.replica);
            let store = BackupStore::open(&url, replica.cluster_id(), &backups.scratch_dir(), &replica.disk);
            store.unwrap().finished_and_unfinished().unwrap()
        };
        let week = Duration::from_hours(7 * 24);

        let error = take(week + Duration::from_secs(1)).await.unwrap_err();
        assert_eq!(error.state(), SqlState::PROGRAM_LIMIT_EXCEEDED, "{error}");
        assert_eq!(stored(), (Vec::new(), Vec::new()));

        let taken = take(week).await.unwrap();
        assert_eq!(stored(), (vec![taken.id], Vec::new()));
    }
}
