//! Reads and writes a backup destination: a directory or a bucket's prefix, which several clusters may share.
//! docs/internals/formats.md describes the formats.
//!
//! ```text
//! <cluster>/objects/shards/…            objects, under the paths that manifests give them
//! <cluster>/backups/<id>/backup         what is in a backup; written last
//! <cluster>/backups/<id>/group-<n>      the state of a Raft group
//! <cluster>/backups/<id>/obsolete       objects that no moment from this backup on needs; only with a retention period
//! <cluster>/log/<id>/<term>-<number>-<until>   the log that follows a backup
//! ```

use super::destination::url_of;
use super::entry_checksum::EntryChecksum;
use super::piece::{LogPiece, LogTail};
use crate::state_bytes;
use bytes::Bytes;
use chrono::{NaiveDateTime, TimeDelta};
use quiver_base::{DiskSpace, Error, GroupId, LogIndex, NodeId, ReplicaId, Result, SqlState};
use quiver_storage::objects::{ObjectsOptions, redact_url};
use quiver_storage::{ObjectRef, Objects};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const MAGIC: &[u8; 4] = b"QVB1";
/// How the time of a backup is written in its id.
const ID_FORMAT: &str = "%Y%m%dT%H%M%S%3fZ";
/// The name of a backup's manifest. A backup exists only once this object does.
const HEAD: &str = "backup";
const OBSOLETE: &str = "obsolete";
const OBSOLETE_MAGIC: &[u8; 4] = b"QVX1";
/// How long the archiver retries one request. It then reports the failure, and retries in its own loop.
const ARCHIVE_PATIENCE: Duration = Duration::from_secs(5);

/// The backup id and the file name of each file.
type BackupFiles = Vec<(String, String)>;

/// The manifest of a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Backup {
    /// The backup's name.
    pub(crate) id: String,
    /// The release that made it.
    pub(crate) release: String,
    /// The time of the backup, in microseconds since 1970. It contains exactly the changes that took effect before then.
    pub(crate) at: u64,
    /// The node that took the backup. `replica` is its replica id in every group.
    pub(crate) node: NodeId,
    pub(crate) replica: ReplicaId,
    /// The state of each group, as of one of its entries.
    pub(crate) groups: Vec<(GroupId, LogIndex, ObjectRef)>,
    /// The objects that the groups' manifests refer to.
    pub(crate) objects: Vec<ObjectRef>,
    /// The bytes that this backup added to the destination.
    pub(crate) new_bytes: u64,
    /// The last piece of the archived log before the backup, if the leader knew one. Earlier pieces need not be listed.
    #[serde(default)]
    pub(crate) log_start: Option<LogStart>,
    /// The last entry of each group's state, if the log still had it. Backups of earlier releases have none.
    #[serde(default)]
    pub(super) last_entries: Vec<EntryChecksum>,
}

/// A piece of the archived log that completes a point in time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LogStart {
    /// The backup with which its log began.
    pub(crate) chain: String,
    /// The name of the piece.
    pub(crate) piece: String,
}

/// A backup as it is listed.
#[derive(Clone, Debug)]
pub struct BackupInfo {
    /// The destination that holds the backup.
    pub place: String,
    /// The backup's name, which is unique in its destination.
    pub id: String,
    /// The cluster that was backed up.
    pub cluster: String,
    /// The time of the backup, in microseconds since 1970.
    pub at: u64,
    /// The time up to which the log after the backup is archived.
    pub archived_until: Option<u64>,
    /// The size of all files that the backup needs.
    pub bytes: u64,
    /// The bytes that the backup added to the destination.
    pub new_bytes: u64,
    /// The release that made it.
    pub release: String,
}

/// One cluster's part of a backup destination.
#[derive(Clone, Debug)]
pub(crate) struct BackupStore {
    /// The URL with its credentials hidden, for messages.
    url: String,
    cluster: String,
    root: Arc<Objects>,
    /// The cluster's backed-up objects, under the paths that manifests give them.
    pub(crate) objects: Arc<Objects>,
}

/// Options without a cache, for a store from which nothing is read twice.
fn options(scratch: &Path) -> ObjectsOptions {
    ObjectsOptions { cache_bytes_max: 0, ..ObjectsOptions::new(scratch) }
}

impl BackupStore {
    /// Opens a cluster's part of a destination for writing. `scratch` is a directory for temporary files on this node's `disk`.
    /// Blocks.
    pub(crate) fn open(
        place: &str,
        cluster: u64,
        scratch: &Path,
        disk: &Arc<DiskSpace>,
    ) -> Result<BackupStore> {
        BackupStore::open_with(place, cluster, disk, |name| options(&scratch.join(name)))
    }

    /// Like [`BackupStore::open`], but with the archiver's short limit on retries.
    pub(super) fn open_archive(
        place: &str,
        cluster: u64,
        scratch: &Path,
        disk: &Arc<DiskSpace>,
    ) -> Result<BackupStore> {
        BackupStore::open_with(place, cluster, disk, |name| ObjectsOptions {
            read_patience: ARCHIVE_PATIENCE,
            write_patience: ARCHIVE_PATIENCE,
            ..options(&scratch.join(name))
        })
    }

    fn open_with(
        place: &str,
        cluster: u64,
        disk: &Arc<DiskSpace>,
        options: impl Fn(&str) -> ObjectsOptions,
    ) -> Result<BackupStore> {
        let (url, cluster) = (url_of(place)?, format!("{cluster:016x}"));
        let root = Objects::open_to_append(&url, options("root"))?;
        let objects = root.below(&format!("{cluster}/objects"), options("objects"))?;
        if url.strip_prefix("file://").is_some_and(|directory| disk.has(Path::new(directory))) {
            [&root, &objects].into_iter().for_each(|store| store.set_disk(disk.clone()));
        }
        Ok(BackupStore { url: redact_url(&url).into_owned(), cluster, root, objects })
    }

    /// Opens every cluster's part of a destination for reading. Up to `cache_bytes` of a part's objects are cached locally.
    /// Blocks.
    pub(crate) fn all(place: &str, scratch: &Path, cache_bytes: u64) -> Result<Vec<BackupStore>> {
        let url = url_of(place)?;
        let root = Objects::open_to_read(&url, options(&scratch.join("root")))?;
        let mut clusters = root.list_directories("")?;
        // Other directories are not entered: they may be large, or unreadable as `lost+found` is.
        clusters.retain(|name| name.len() == 16 && name.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let open = |cluster: String| {
            let options = ObjectsOptions {
                cache_bytes_max: cache_bytes,
                ..ObjectsOptions::new(scratch.join("objects").join(&cluster))
            };
            let objects = root.below(&format!("{cluster}/objects"), options)?;
            Ok(BackupStore { url: redact_url(&url).into_owned(), cluster, root: root.clone(), objects })
        };
        clusters.into_iter().map(open).collect()
    }

    /// The id of the cluster that this part belongs to, in hexadecimal.
    pub(crate) fn cluster(&self) -> &str {
        &self.cluster
    }

    pub(crate) fn put(&self, path: &str, bytes: impl Into<Bytes>) -> Result<ObjectRef> {
        self.root.send(&format!("{}/{path}", self.cluster), bytes.into())
    }

    /// Reads what [`BackupStore::put`] wrote, and checks it.
    pub(crate) fn read(&self, object: &ObjectRef) -> Result<Bytes> {
        self.root.read(object)
    }

    /// Completes a backup by writing its manifest.
    pub(crate) fn finish(&self, backup: &Backup) -> Result<()> {
        let part = rmp_serde::to_vec_named(backup)
            .map_err(|cause| Error::internal("cannot encode the backup manifest").with_source(cause))?;
        let bytes = state_bytes::encode(MAGIC, std::iter::once(part));
        self.put(&format!("backups/{}/{HEAD}", backup.id), bytes).map(drop)
    }

    /// The ids of all backups, the oldest first.
    pub(crate) fn ids(&self) -> Result<Vec<String>> {
        let files = self.backup_files()?.into_iter();
        Ok(files.filter(|(_, name)| name == HEAD).map(|(id, _)| id).collect())
    }

    /// The ids of the finished backups, the oldest first, and the files of all others, from one listing.
    pub(super) fn finished_and_unfinished(&self) -> Result<(Vec<String>, BackupFiles)> {
        let mut files = self.backup_files()?;
        let heads = files.iter().filter(|(_, name)| name == HEAD);
        let finished: BTreeSet<String> = heads.map(|(id, _)| id.clone()).collect();
        files.retain(|(id, _)| !finished.contains(id));
        Ok((finished.into_iter().collect(), files))
    }

    /// Reads a file of a backup that has no manifest to check it against.
    pub(super) fn backup_file(&self, id: &str, name: &str) -> Result<Bytes> {
        self.root.get(&format!("{}/backups/{id}/{name}", self.cluster))
    }

    /// Every file of every backup, including unfinished ones.
    fn backup_files(&self) -> Result<BackupFiles> {
        let prefix = format!("{}/backups", self.cluster);
        let split = |path: &str| {
            let (id, name) = path.strip_prefix(&prefix)?.strip_prefix('/')?.split_once('/')?;
            time_of_id(id).map(|_| (id.to_owned(), name.to_owned()))
        };
        Ok(self.root.list(&prefix)?.iter().filter_map(|object| split(&object.path)).collect())
    }

    /// Deletes the files of all backups before `oldest_kept`. The manifests go first, so that no listed backup lacks a file.
    pub(super) fn delete_backups_before(&self, oldest_kept: &str) -> Result<()> {
        let expired = self.backup_files()?.into_iter().filter(|(id, _)| id.as_str() < oldest_kept);
        let paths = expired.map(|(id, name)| format!("{}/backups/{id}/{name}", self.cluster));
        let (heads, others): (Vec<_>, Vec<_>) = paths.partition(|path| path.rsplit('/').next() == Some(HEAD));
        self.root.delete_all(&heads)?;
        self.root.delete_all(&others)
    }

    /// The paths of one backup's files.
    pub(super) fn paths_of_backup(&self, id: &str) -> Result<Vec<String>> {
        let directory = format!("{}/backups/{id}/", self.cluster);
        let listed = self.root.list(directory.trim_end_matches('/'))?.into_iter().map(|object| object.path);
        Ok(listed.filter(|path| path.starts_with(&directory)).collect())
    }

    /// Deletes the files of a backup that has no manifest and will get none. Its objects stay for the next backup.
    pub(super) fn delete_unfinished(&self, id: &str) -> Result<()> {
        let paths = self.paths_of_backup(id)?;
        match paths.contains(&format!("{}/backups/{id}/{HEAD}", self.cluster)) {
            true => Ok(()),
            false => self.root.delete_all(&paths),
        }
    }

    /// Records the objects that are not needed to restore this backup or any later point in time.
    pub(super) fn put_obsolete_objects(&self, id: &str, paths: Vec<String>) -> Result<()> {
        let bytes = state_bytes::encode(OBSOLETE_MAGIC, paths.into_iter().map(String::into_bytes));
        self.put(&format!("backups/{id}/{OBSOLETE}"), bytes).map(drop)
    }

    /// Reads what [`BackupStore::put_obsolete_objects`] wrote. A backup that was made without a retention period has none.
    pub(super) fn obsolete_objects(&self, id: &str) -> Result<Vec<String>> {
        let bytes = match self.root.get(&format!("{}/backups/{id}/{OBSOLETE}", self.cluster)) {
            Err(error) if error.state() == SqlState::UNDEFINED_FILE => return Ok(Vec::new()),
            bytes => bytes?,
        };
        let paths = state_bytes::decode(OBSOLETE_MAGIC, &bytes)?.into_iter();
        Ok(paths.map(|path| String::from_utf8_lossy(path).into_owned()).collect())
    }

    /// Returns an id for a backup taken at `at`. The id shows that time, but always sorts after the existing ids, even if the
    /// clock has been set back.
    pub(crate) fn new_id(&self, at: u64) -> Result<String> {
        let id = time_of(at).format(ID_FORMAT).to_string();
        let last = self.ids()?.pop().filter(|last| *last >= id);
        let last = last.and_then(|last| NaiveDateTime::parse_from_str(&last, ID_FORMAT).ok());
        Ok(last.map_or(id, |last| (last + TimeDelta::milliseconds(1)).format(ID_FORMAT).to_string()))
    }

    /// Whether a backup still exists.
    pub(crate) fn has(&self, id: &str) -> Result<bool> {
        match self.root.get_range(&format!("{}/backups/{id}/{HEAD}", self.cluster), 0..4) {
            Err(error) if error.state() == SqlState::UNDEFINED_FILE => Ok(false),
            found => found.map(|_| true),
        }
    }

    pub(crate) fn backup(&self, id: &str) -> Result<Backup> {
        let path = format!("{}/backups/{id}/{HEAD}", self.cluster);
        let bytes = self.root.get(&path)?;
        let damaged = || Error::corrupt(format!("\"{}/{path}\" is not a backup", self.url));
        let [part] = state_bytes::decode(MAGIC, &bytes).map_err(|_| damaged())?[..] else {
            return Err(damaged());
        };
        rmp_serde::from_slice(part).map_err(|cause| damaged().with_source(cause))
    }

    /// Writes a piece of the log that follows a backup.
    pub(super) fn put_log(&self, chain: &str, piece: &LogPiece, bytes: Bytes) -> Result<()> {
        self.put(&format!("log/{chain}/{}", piece.name()), bytes).map(drop)
    }

    fn log_path(&self, chain: &str, name: &str) -> String {
        format!("{}/log/{chain}/{name}", self.cluster)
    }

    pub(super) fn read_log(&self, chain: &str, piece: &LogPiece) -> Result<Bytes> {
        self.root.get_range(&self.log_path(chain, &piece.name()), 0..piece.bytes)
    }

    /// The ids of the backups with which a gapless log began, the oldest first.
    pub(super) fn chains(&self) -> Result<Vec<String>> {
        let mut chains = self.root.list_directories(&format!("{}/log", self.cluster))?;
        chains.retain(|chain| time_of_id(chain).is_some());
        Ok(chains)
    }

    /// The pieces of a log in the order in which they are read, from `first` on.
    fn pieces(&self, chain: &str, first: Option<&LogPiece>) -> Result<Vec<LogPiece>> {
        let directory = self.log_path(chain, "");
        // The name without its time sorts right before the piece itself.
        let after =
            first.map(|first| self.log_path(chain, &format!("{:016x}-{:016x}", first.term, first.number)));
        let listed = self.root.list_after(directory.trim_end_matches('/'), after.as_deref())?;
        Ok(listed
            .iter()
            .filter_map(|it| LogPiece::parse(it.path.strip_prefix(&directory)?, it.bytes))
            .collect())
    }

    pub(super) fn delete_log(&self, chain: &str, is_expired: &dyn Fn(&LogPiece) -> bool) -> Result<()> {
        let expired = self.pieces(chain, None)?.into_iter().filter(is_expired);
        self.root.delete_all(&expired.map(|piece| self.log_path(chain, &piece.name())).collect::<Vec<_>>())
    }

    /// The log that follows a backup: the newest log that began with this backup or an earlier one.
    pub(super) fn log_after(&self, backup: &Backup) -> Result<Option<LogTail>> {
        let chain = self.chains()?.into_iter().rfind(|chain| *chain <= backup.id);
        chain.map(|chain| self.tail(chain, backup)).transpose()
    }

    fn tail(&self, chain: String, backup: &Backup) -> Result<LogTail> {
        let start = backup.log_start.as_ref().filter(|start| start.chain == chain);
        let start = start.and_then(|start| LogPiece::parse(&start.piece, 0));
        let pieces = self.pieces(&chain, start.as_ref())?;
        // A backup that names no start may follow pieces that retention has deleted.
        let is_older = |piece: &&LogPiece| (1..=backup.at).contains(&piece.until);
        let after = start.as_ref().or(pieces.first().filter(is_older)).map_or(0, |piece| piece.number);
        Ok(LogTail { chain, after, pieces })
    }

    /// The backups, the newest first.
    pub(crate) fn infos(&self) -> Result<Vec<BackupInfo>> {
        let (chains, mut infos) = (self.chains()?, Vec::new());
        // Each log is listed only from its newest backup on.
        let mut ends: BTreeMap<&String, Option<u64>> = BTreeMap::new();
        for id in self.ids()?.into_iter().rev() {
            let backup = match self.backup(&id) {
                Err(error) if error.state() == SqlState::DATA_CORRUPTED => {
                    infos.push(self.damaged(id));
                    continue;
                }
                // Retention has deleted it since it was listed.
                Err(error) if error.state() == SqlState::UNDEFINED_FILE => continue,
                backup => backup?,
            };
            let chain = chains.iter().rfind(|chain| **chain <= id);
            if let Some(chain) = chain.filter(|chain| !ends.contains_key(chain)) {
                ends.insert(chain, self.tail(chain.clone(), &backup)?.archived_until());
            }
            let groups = backup.groups.iter().map(|(_, _, file)| file.bytes);
            infos.push(BackupInfo {
                place: self.url.clone(),
                cluster: self.cluster.clone(),
                at: backup.at,
                archived_until: chain.and_then(|chain| ends[chain]).filter(|until| *until > backup.at),
                bytes: groups.chain(backup.objects.iter().map(|object| object.bytes)).sum(),
                new_bytes: backup.new_bytes,
                release: backup.release,
                id,
            });
        }
        Ok(infos)
    }
}

impl BackupStore {
    /// Describes a backup whose manifest cannot be read.
    fn damaged(&self, id: String) -> BackupInfo {
        BackupInfo {
            place: self.url.clone(),
            cluster: self.cluster.clone(),
            at: time_of_id(&id).unwrap_or(0),
            archived_until: None,
            bytes: 0,
            new_bytes: 0,
            release: "damaged".to_owned(),
            id,
        }
    }
}

/// The time in a backup's id, in microseconds since 1970; `None` for any other name.
pub(super) fn time_of_id(id: &str) -> Option<u64> {
    NaiveDateTime::parse_from_str(id, ID_FORMAT).ok().map(|at| at.and_utc().timestamp_micros() as u64)
}

/// Converts microseconds since 1970 to a date and time.
fn time_of(micros: u64) -> NaiveDateTime {
    chrono::DateTime::from_timestamp_micros(micros as i64).unwrap_or_default().naive_utc()
}

/// Formats microseconds since 1970 as PostgreSQL shows a timestamp in UTC.
pub fn show_moment(micros: u64) -> String {
    time_of(micros).format("%Y-%m-%d %H:%M:%S%.6f+00").to_string()
}

/// Lists all backups in a destination, the oldest first. `scratch` is a directory for temporary files. Blocks.
pub fn list_backups(place: &str, scratch: &Path) -> Result<Vec<BackupInfo>> {
    let mut found = Vec::new();
    for place in BackupStore::all(place, scratch, 0)? {
        found.extend(place.infos()?);
    }
    found.sort_by(|a, b| (a.at, &a.id).cmp(&(b.at, &b.id)));
    Ok(found)
}
