//! Makes a backup of the running cluster, on the node that leads it.

use super::place::{Backup, BackupStore, url_of};
use crate::Cluster;
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::meta::{Version, encode_content};
use crate::proposer::Stamp;
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{Error, GroupId, LogIndex, NodeId, Result, SqlState, TxnId, yield_to_others};
use quiver_raft::FrozenGroup;
use quiver_storage::objects::until_cancelled;
use quiver_storage::{ObjectRef, Objects};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Objects that are copied at once from or to a remote store, which takes longer to answer than to receive. Between folders one after the other is
/// quick enough, and leaves disk and processors to searches.
const COPIES_AT_ONCE: usize = 4;

/// How far a backup is, and how to stop it.
#[derive(Debug, Default)]
pub struct BackupProgress {
    /// Who waits for it: a session's number, or 0.
    pub session: i32,
    /// Bytes that are to be copied; 0 until that is known.
    pub total: AtomicU64,
    /// Bytes that are.
    pub done: AtomicU64,
    is_cancelled: Arc<AtomicBool>,
}

/// What a backup has become.
#[derive(Clone, Debug)]
pub struct TakenBackup {
    /// The backup's name.
    pub id: String,
    /// The moment that it is of, in microseconds since 1970.
    pub at: u64,
    /// Objects that it needs, and how many of them were new to the place.
    pub objects: (u64, u64),
    /// Bytes that it needs, and how many of them were new.
    pub bytes: (u64, u64),
    /// The last entry of each group that is in it.
    pub(crate) positions: Vec<(GroupId, LogIndex)>,
}

/// One backup at a time.
struct Running<'a>(&'a Mutex<Option<Arc<BackupProgress>>>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        *self.0.lock() = None;
    }
}

/// Stops work that nobody waits for any more.
struct CancelOnDrop<'a>(&'a BackupProgress);

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_cancelled.store(true, Ordering::Release);
    }
}

impl BackupProgress {
    /// Of a backup that a session waits for.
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

impl Cluster {
    /// The backup that is being made.
    pub fn running_backup(&self) -> Option<Arc<BackupProgress>> {
        self.backup.lock().clone()
    }

    /// Places that backups of this cluster were made in.
    pub fn backup_places(&self) -> Vec<String> {
        self.meta.view().backup_places.iter().cloned().collect()
    }

    /// A folder for what is on its way to a place with backups, or comes from one.
    pub fn backup_scratch(&self) -> std::path::PathBuf {
        self.config.data_dir.join("backup")
    }

    /// Makes a backup in a folder or a bucket. Writers go on meanwhile. Dropping the future stops it.
    pub async fn back_up(
        self: &Arc<Self>,
        place: &str,
        progress: Arc<BackupProgress>,
    ) -> Result<TakenBackup> {
        let url = url_of(place)?;
        let own =
            std::path::absolute(&self.config.data_dir).map_err(|cause| Error::io("data folder", cause))?;
        if url.strip_prefix("file://").is_some_and(|path| std::path::Path::new(path).starts_with(&own)) {
            let message = "a backup inside the data folder would be lost with it";
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let running = {
            let mut running = self.backup.lock();
            if running.is_some() {
                let error = Error::new(SqlState::OBJECT_IN_USE, "a backup is being made already");
                return Err(error.with_hint("pg_stat_progress_basebackup shows how far it is."));
            }
            *running = Some(progress.clone());
            Running(&self.backup)
        };
        let (at_place, cluster, scratch, disk) =
            (url.clone(), self.id(), self.backup_scratch(), self.disk.clone());
        let place =
            gently(&progress, move |_| BackupStore::open(&at_place, cluster, &scratch, &disk)).await?;
        // What the groups name when they are frozen cannot have been deleted since.
        let hold = self.objects().hold();
        let (at, frozen) = self.proposer.raft()?.freeze().await?;
        // Whoever led until then led alone: all that was acknowledged anywhere before is in it.
        for group in self.data.values() {
            self.wait_readable(group).await?;
        }
        self.meta.check()?;
        let node = self.proposer.raft()?.node();
        let status = self.proposer.raft()?.status(GroupId::META);
        let replica = status.map(|status| status.replica).unwrap_or_default();
        let objects = self.objects();
        let data: Vec<Arc<DataGroup>> = self.data.values().cloned().collect();
        let taken = gently(&progress, move |progress| {
            let id = place.new_id(at)?;
            let groups = put_groups(&place, &id, frozen)?;
            let named: Vec<ObjectRef> = groups.iter().flat_map(|group| group.objects.clone()).collect();
            hold.narrow(named.iter().map(|object| object.path.clone()));
            let new_bytes = copy_new(&objects, &place, &named, progress, &data)?;
            let backup = Backup {
                id,
                release: env!("CARGO_PKG_VERSION").to_owned(),
                at,
                node,
                replica,
                new_bytes: new_bytes.1 + groups.iter().map(|group| group.file.bytes).sum::<u64>(),
                groups: groups.iter().map(|it| (it.group, it.index, it.file.clone())).collect(),
                objects: named,
            };
            place.finish(&backup)?;
            let all = backup.objects.iter().chain(backup.groups.iter().map(|(_, _, file)| file));
            Ok(TakenBackup {
                id: backup.id.clone(),
                at,
                objects: (backup.objects.len() as u64, new_bytes.0),
                bytes: (all.map(|object| object.bytes).sum(), backup.new_bytes),
                positions: groups.iter().map(|group| (group.group, group.index)).collect(),
            })
        });
        let taken = taken.await?;
        drop(running);
        self.note_backup_place(url).await?;
        Ok(taken)
    }

    /// Whether no node may be of a release that stops at what is said of backups. Those since then report their reserve.
    fn all_know_backups(&self) -> bool {
        let Some(nodes) = &self.nodes else { return true };
        let reports = nodes.reports.lock();
        let knows = |node: NodeId| {
            node == nodes.node || reports.get(&node).is_some_and(|(_, report)| report.disk_reserve.is_some())
        };
        self.meta.view().members.present().all(|(node, _)| knows(node))
    }

    /// All nodes know the place from now on.
    async fn note_backup_place(&self, url: String) -> Result<()> {
        if self.meta.view().backup_places.contains(&url) {
            return Ok(());
        }
        if !self.all_know_backups() {
            tracing::warn!(
                place = url,
                "SHOW BACKUPS needs the place until a backup is made after all nodes run this release"
            );
            return Ok(());
        }
        let blobs = vec![(0, Bytes::from(encode_content(&url, Version::Fourth)?))];
        let command = Command { blobs, ..Command::new(Kind::NoteBackupPlace, TxnId(0)) };
        self.propose_meta(&command, Stamp::any_term()).await?.into_result()
    }
}

/// A group's state in its place.
struct StoredGroup {
    group: GroupId,
    index: LogIndex,
    file: ObjectRef,
    objects: Vec<ObjectRef>,
}

/// Encodes one group after the other: all of them may be much.
fn put_groups(place: &BackupStore, id: &str, frozen: Vec<FrozenGroup>) -> Result<Vec<StoredGroup>> {
    let put = |frozen: FrozenGroup| {
        let (group, index) = (frozen.group(), frozen.index());
        let encoded = frozen.encode();
        let objects = match group {
            GroupId::META => Vec::new(),
            _ => crate::data::objects_of_state(encoded.state())?,
        };
        let file = place.put(&format!("backups/{id}/group-{group}"), &encoded.into_bytes()?)?;
        Ok(StoredGroup { group, index, file, objects })
    };
    frozen.into_iter().map(put).collect()
}

/// Copies objects that the place has not got. Returns how many there were, and their bytes.
fn copy_new(
    objects: &Objects,
    place: &BackupStore,
    named: &[ObjectRef],
    progress: &BackupProgress,
    groups: &[Arc<DataGroup>],
) -> Result<(u64, u64)> {
    let there: HashMap<String, u64> =
        place.objects.list("shards")?.into_iter().map(|object| (object.path, object.bytes)).collect();
    let is_new = |object: &&ObjectRef| there.get(&object.path) != Some(&object.bytes);
    let new: Vec<&ObjectRef> = named.iter().filter(is_new).collect();
    let bytes = new.iter().map(|object| object.bytes).sum();
    progress.total.store(bytes, Ordering::Relaxed);
    let pace = Pace::new(objects.is_local() && place.objects.is_local(), groups);
    let note = |bytes| {
        pace.rest();
        progress.note(bytes)
    };
    copy_all(objects, &place.objects, &new, &note, &progress.is_cancelled)?;
    Ok((new.len() as u64, bytes))
}

/// Lets a copy between folders rest while statements run, for much longer than it works: the system writes what is copied on threads that do not
/// yield, and searches would wait for these.
struct Pace<'a> {
    rests: bool,
    groups: &'a [Arc<DataGroup>],
    last: Mutex<(Instant, u64)>,
}

/// Rests for each step that a copy works.
const RESTS: u32 = 4;

/// Longer steps waited for a disk.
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

/// Copies objects from one store to another, some at a time, on threads that yield.
pub(crate) fn copy_all(
    from: &Objects,
    to: &Arc<Objects>,
    objects: &[&ObjectRef],
    note: &(dyn Fn(u64) -> Result<()> + Sync),
    is_cancelled: &Arc<AtomicBool>,
) -> Result<()> {
    let next = Mutex::new(objects.iter());
    let work = || -> Result<()> {
        loop {
            let Some(object) = next.lock().next() else { return Ok(()) };
            from.copy_to(object, to, &|bytes| note(bytes))?;
        }
    };
    std::thread::scope(|scope| {
        let at_once = if from.is_local() && to.is_local() { 1 } else { COPIES_AT_ONCE };
        let threads: Vec<_> = (0..at_once.min(objects.len()))
            .map(|_| {
                scope.spawn(|| {
                    yield_to_others();
                    let copied = until_cancelled(Some(is_cancelled.clone()), work);
                    if copied.is_err() {
                        // The others need not go on.
                        *next.lock() = [].iter();
                    }
                    copied
                })
            })
            .collect();
        let panicked = || Err(Error::internal("a thread that copies objects panicked"));
        let results: Vec<Result<()>> =
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| panicked())).collect();
        results.into_iter().collect()
    })
}

/// Runs work on a thread of its own that yields the processors to searches. Cancelling it ends what it waits for.
pub(super) async fn gently<T: Send + 'static>(
    progress: &Arc<BackupProgress>,
    work: impl FnOnce(&BackupProgress) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (done, result) = tokio::sync::oneshot::channel();
    let own = progress.clone();
    let run = move || {
        yield_to_others();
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
