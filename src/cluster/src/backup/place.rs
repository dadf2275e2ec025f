//! A place with backups: a folder or a bucket's prefix, which several clusters may share. docs/formats.md has the bytes.
//!
//! ```text
//! <cluster>/objects/shards/…            objects, under the paths that manifests give them
//! <cluster>/backups/<id>/backup         what is in a backup; written last
//! <cluster>/backups/<id>/group-<n>      the state of a Raft group
//! <cluster>/log/<id>/<term>-<number>-<until>   the log that follows a backup
//! ```

use crate::state_bytes;
use chrono::{NaiveDateTime, TimeDelta};
use quiver_base::{DiskSpace, Error, GroupId, LogIndex, NodeId, ReplicaId, Result, SqlState};
use quiver_storage::objects::ObjectsOptions;
use quiver_storage::{ObjectRef, Objects};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

const MAGIC: &[u8; 4] = b"QVB1";
/// How the time of a backup is written in its id.
const ID_FORMAT: &str = "%Y%m%dT%H%M%S%3fZ";
/// The object of a backup that makes it one.
const HEAD: &str = "backup";

/// What is in a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Backup {
    /// The backup's name.
    pub(crate) id: String,
    /// The release that made it.
    pub(crate) release: String,
    /// Everything that took effect before this time is in it, and nothing else; in microseconds since 1970.
    pub(crate) at: u64,
    /// The node that made it, and its replica of every group.
    pub(crate) node: NodeId,
    pub(crate) replica: ReplicaId,
    /// The state of each group, as of one of its entries.
    pub(crate) groups: Vec<(GroupId, LogIndex, ObjectRef)>,
    /// What the groups' manifests name.
    pub(crate) objects: Vec<ObjectRef>,
    /// Bytes of objects that were new.
    pub(crate) new_bytes: u64,
}

/// A backup as it is listed.
#[derive(Clone, Debug)]
pub struct BackupInfo {
    /// Where it lies.
    pub place: String,
    /// The backup's name, unique in its place.
    pub id: String,
    /// The cluster that was backed up.
    pub cluster: String,
    /// The moment that it is of, in microseconds since 1970.
    pub at: u64,
    /// The last moment up to which the log is archived behind it.
    pub archived_until: Option<u64>,
    /// Bytes of all that it needs.
    pub bytes: u64,
    /// Bytes that it added to the place.
    pub new_bytes: u64,
    /// The release that made it.
    pub release: String,
}

/// A piece of the archived log, by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogPiece {
    /// The meta group's term in which it was written: a later leader goes on where the archive ends.
    pub(crate) term: u64,
    pub(crate) number: u64,
    /// Everything up to this time is archived with it; 0: the next piece belongs to the same moment.
    pub(crate) until: u64,
}

impl LogPiece {
    fn name(&self) -> String {
        format!("{:016x}-{:016x}-{:016x}", self.term, self.number, self.until)
    }

    fn parse(name: &str) -> Option<LogPiece> {
        let mut numbers = name.split('-').map(|hex| u64::from_str_radix(hex, 16).ok());
        Some(LogPiece { term: numbers.next()??, number: numbers.next()??, until: numbers.next()?? })
    }
}

/// One cluster's part of a place.
#[derive(Clone, Debug)]
pub(crate) struct BackupStore {
    url: String,
    cluster: String,
    root: Arc<Objects>,
    /// The cluster's backed-up objects, under the paths that manifests give them.
    pub(crate) objects: Arc<Objects>,
}

/// `/folder` is short for `file:///folder`.
pub(crate) fn url_of(place: &str) -> Result<String> {
    if place.starts_with('/') {
        return Ok(format!("file://{}", place.trim_end_matches('/')));
    }
    if place.contains("://") {
        return Ok(place.trim_end_matches('/').to_owned());
    }
    let message = format!("\"{place}\" is no place for backups");
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_hint("Use an absolute path, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix."))
}

/// Options of a store that nothing is read from twice: no cache.
fn options(scratch: &Path) -> ObjectsOptions {
    ObjectsOptions { cache_bytes_max: 0, ..ObjectsOptions::new(scratch) }
}

impl BackupStore {
    /// Opens a cluster's part of a place to write to it. `scratch` is a folder for what is on its way, on the `disk` of this node. Blocks.
    pub(crate) fn open(
        place: &str,
        cluster: u64,
        scratch: &Path,
        disk: &Arc<DiskSpace>,
    ) -> Result<BackupStore> {
        let (url, cluster) = (url_of(place)?, format!("{cluster:016x}"));
        let root = Objects::open_with(&url, options(&scratch.join("root")))?;
        let objects =
            Objects::open_with(&format!("{url}/{cluster}/objects"), options(&scratch.join("objects")))?;
        if url.strip_prefix("file://").is_none_or(|folder| disk.has(Path::new(folder))) {
            [&root, &objects].into_iter().for_each(|store| store.set_disk(disk.clone()));
        }
        Ok(BackupStore { url, cluster, root, objects })
    }

    /// The parts of a place, to be read. `cache_bytes` are what may be kept of its objects on this machine. Blocks.
    pub(crate) fn all(place: &str, scratch: &Path, cache_bytes: u64) -> Result<Vec<BackupStore>> {
        let url = url_of(place)?;
        let root = Objects::open_to_read(&url, options(&scratch.join("root")))?;
        let listed = root.list("")?;
        let mut clusters: Vec<&str> = listed
            .iter()
            .filter_map(|object| object.path.split_once('/'))
            .filter(|(_, rest)| rest.starts_with("backups/"))
            .map(|(cluster, _)| cluster)
            .collect();
        clusters.dedup();
        let open = |cluster: &str| {
            let options = ObjectsOptions {
                cache_bytes_max: cache_bytes,
                ..ObjectsOptions::new(scratch.join("objects").join(cluster))
            };
            let objects = Objects::open_to_read(&format!("{url}/{cluster}/objects"), options)?;
            Ok(BackupStore { url: url.clone(), cluster: cluster.to_owned(), root: root.clone(), objects })
        };
        clusters.into_iter().map(open).collect()
    }

    /// Whose part it is.
    pub(crate) fn cluster(&self) -> &str {
        &self.cluster
    }

    pub(crate) fn put(&self, path: &str, bytes: &[u8]) -> Result<ObjectRef> {
        self.root.put(&format!("{}/{path}", self.cluster), bytes)
    }

    /// Reads what [`BackupStore::put`] wrote, and checks it.
    pub(crate) fn read(&self, object: &ObjectRef) -> Result<bytes::Bytes> {
        self.root.read(object)
    }

    /// Makes a backup of what has been written for it.
    pub(crate) fn finish(&self, backup: &Backup) -> Result<()> {
        let part = rmp_serde::to_vec_named(backup)
            .map_err(|cause| Error::internal("cannot encode a backup's list").with_source(cause))?;
        let bytes = state_bytes::encode(MAGIC, std::iter::once(part));
        self.put(&format!("backups/{}/{HEAD}", backup.id), &bytes).map(drop)
    }

    /// The names of all backups. They rise with time.
    pub(crate) fn ids(&self) -> Result<Vec<String>> {
        let prefix = format!("{}/backups", self.cluster);
        let id = |path: &str| {
            let (id, name) = path.strip_prefix(&prefix)?.strip_prefix('/')?.split_once('/')?;
            (name == HEAD).then(|| id.to_owned())
        };
        Ok(self.root.list(&prefix)?.iter().filter_map(|object| id(&object.path)).collect())
    }

    /// A name for a backup of this moment. It is the time for who reads it, and rises from backup to backup, whatever clocks do.
    pub(crate) fn new_id(&self, at: u64) -> Result<String> {
        let id = time_of(at).format(ID_FORMAT).to_string();
        let last = self.ids()?.pop().filter(|last| *last >= id);
        let last = last.and_then(|last| NaiveDateTime::parse_from_str(&last, ID_FORMAT).ok());
        Ok(last.map_or(id, |last| (last + TimeDelta::milliseconds(1)).format(ID_FORMAT).to_string()))
    }

    /// Whether a backup is still there.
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
    pub(crate) fn put_log(&self, chain: &str, piece: &LogPiece, bytes: &[u8]) -> Result<()> {
        self.put(&format!("log/{chain}/{}", piece.name()), bytes).map(drop)
    }

    pub(crate) fn read_log(&self, chain: &str, piece: &LogPiece) -> Result<bytes::Bytes> {
        self.root.get(&format!("{}/log/{chain}/{}", self.cluster, piece.name()))
    }

    /// What is archived, by the backup that it follows without a gap; pieces in the order in which they are read.
    pub(crate) fn logs(&self) -> Result<BTreeMap<String, Vec<LogPiece>>> {
        let prefix = format!("{}/log", self.cluster);
        let mut found: BTreeMap<String, Vec<LogPiece>> = BTreeMap::new();
        for object in self.root.list(&prefix)? {
            let Some((chain, name)) =
                object.path.strip_prefix(&prefix).and_then(|rest| rest.strip_prefix('/')?.split_once('/'))
            else {
                continue;
            };
            found.entry(chain.to_owned()).or_default().extend(LogPiece::parse(name));
        }
        found.values_mut().for_each(|pieces| pieces.sort_unstable());
        Ok(found)
    }

    /// The log that goes on after a backup: the newest that began with it or with an earlier one.
    pub(crate) fn log_after(
        &self,
        id: &str,
        logs: &BTreeMap<String, Vec<LogPiece>>,
    ) -> Option<(String, Vec<LogPiece>)> {
        let (chain, pieces) = logs.range(..=id.to_owned()).next_back()?;
        Some((chain.clone(), pieces.clone()))
    }

    pub(crate) fn infos(&self) -> Result<Vec<BackupInfo>> {
        let logs = self.logs()?;
        let info = |id: String| {
            let backup = match self.backup(&id) {
                Err(error) if error.state() == SqlState::DATA_CORRUPTED => return Ok(self.damaged(id)),
                backup => backup?,
            };
            let until = self.log_after(&id, &logs).and_then(|(_, pieces)| archived_until(&pieces));
            let groups = backup.groups.iter().map(|(_, _, file)| file.bytes);
            Ok(BackupInfo {
                place: self.url.clone(),
                cluster: self.cluster.clone(),
                at: backup.at,
                archived_until: until.filter(|until| *until > backup.at),
                bytes: groups.chain(backup.objects.iter().map(|object| object.bytes)).sum(),
                new_bytes: backup.new_bytes,
                release: backup.release,
                id,
            })
        };
        self.ids()?.into_iter().map(info).collect()
    }
}

impl BackupStore {
    /// What is known of a backup whose list cannot be read.
    fn damaged(&self, id: String) -> BackupInfo {
        let at =
            NaiveDateTime::parse_from_str(&id, ID_FORMAT).map_or(0, |at| at.and_utc().timestamp_micros());
        BackupInfo {
            place: self.url.clone(),
            cluster: self.cluster.clone(),
            at: at as u64,
            archived_until: None,
            bytes: 0,
            new_bytes: 0,
            release: "damaged".to_owned(),
            id,
        }
    }
}

/// Microseconds since 1970 as a time.
fn time_of(micros: u64) -> NaiveDateTime {
    chrono::DateTime::from_timestamp_micros(micros as i64).unwrap_or_default().naive_utc()
}

/// Microseconds since 1970 as PostgreSQL shows a time in UTC.
pub fn show_moment(micros: u64) -> String {
    time_of(micros).format("%Y-%m-%d %H:%M:%S%.6f+00").to_string()
}

/// Whether a piece is missing among these: each has the number behind the one before, or one that a leader wrote which did not know of its successor.
pub(crate) fn has_gap(pieces: &[LogPiece]) -> bool {
    gapless(pieces).len() < pieces.len()
}

fn gapless(pieces: &[LogPiece]) -> &[LogPiece] {
    let numbers = std::iter::once(0).chain(pieces.iter().map(|piece| piece.number));
    let end = numbers.zip(pieces).position(|(last, piece)| piece.number > last + 1);
    &pieces[..end.unwrap_or(pieces.len())]
}

/// Pieces up to the last moment that is archived as a whole.
pub(crate) fn complete(pieces: &[LogPiece]) -> &[LogPiece] {
    let pieces = gapless(pieces);
    let end = pieces.iter().rposition(|piece| piece.until > 0).map_or(0, |last| last + 1);
    &pieces[..end]
}

/// Up to when everything is archived.
pub(crate) fn archived_until(pieces: &[LogPiece]) -> Option<u64> {
    complete(pieces).last().map(|piece| piece.until)
}

/// All backups in a place, the oldest first. `scratch` is a folder for what is on its way. Blocks.
pub fn list_backups(place: &str, scratch: &Path) -> Result<Vec<BackupInfo>> {
    let mut found = Vec::new();
    for place in BackupStore::all(place, scratch, 0)? {
        found.extend(place.infos()?);
    }
    found.sort_by(|a, b| (a.at, &a.id).cmp(&(b.at, &b.id)));
    Ok(found)
}
