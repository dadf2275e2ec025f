//! Restores a backup into a new data directory. A marker file keeps servers from starting on the directory until it is complete
//! and checked.

use super::recover::recover_as_single_node;
use crate::backup::{OpenedBackup, Wanted};
use crate::cluster::open::local_url;
use crate::cluster::ownership::owner_of;
use crate::config::ClusterConfig;
use crate::data_directory::{DataDirectory, Joined, RESTORING};
use quiver_base::{Error, Result, SqlState};
use quiver_raft::{DiskFs, FileCheckpoints, RaftConfig, RaftFs, write_node};
use quiver_storage::{ObjectRef, Objects};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The result of a restore.
#[derive(Clone, Debug)]
pub struct RestoreReport {
    /// The id of the backup.
    pub backup: String,
    /// The time of the restored data, in microseconds since 1970.
    pub at: u64,
    /// The time up to which the log after the backup is archived. It is later than `at` if later changes were left out.
    pub archived_until: u64,
    /// The next backup in the destination.
    pub next_backup: Option<String>,
    /// A warning for the user, if the destination has changes before the target time that are not restored.
    pub gap_warning: Option<String>,
    /// The number of restored objects, and their bytes.
    pub objects: (u64, u64),
    /// The number of tables whose rows were expiring.
    pub expiring_tables: usize,
}

/// Creates the data directory of a new single-node cluster from a backup destination. `note` is called with the bytes copied so
/// far and the total. The directory must be empty or not exist. A separate object store, if one is configured, must be empty too.
pub async fn restore(
    place: &str,
    wanted: Wanted,
    config: ClusterConfig,
    note: impl Fn(u64, u64) + Send + Sync + 'static,
) -> Result<RestoreReport> {
    let target = config.data_dir.clone();
    let was_there = target.exists();
    begin(&target)?;
    let restored = fill(place.to_owned(), wanted, config, note).await;
    let ended = match &restored {
        Ok(_) => std::fs::remove_file(target.join(RESTORING)).and_then(|()| File::open(&target)?.sync_all()),
        // A partial restore is useless.
        Err(_) => clear(&target).and_then(|()| if was_there { Ok(()) } else { std::fs::remove_dir(&target) }),
    };
    let report = restored?;
    ended.map_err(|cause| Error::io(target.display(), cause))?;
    Ok(report)
}

async fn fill(
    place: String,
    wanted: Wanted,
    config: ClusterConfig,
    note: impl Fn(u64, u64) + Send + Sync + 'static,
) -> Result<RestoreReport> {
    if let Some(url) = &config.object_store
        && owner_of(url, &config.data_dir.join("cache")).await? != 0
    {
        let message =
            format!("object store \"{}\" already belongs to a cluster", quiver_base::redact_url(url));
        return Err(
            Error::new(SqlState::OBJECT_IN_USE, message).with_hint("Set --object-store to an empty prefix.")
        );
    }
    let written = {
        let config = config.clone();
        tokio::task::spawn_blocking(move || write(&place, &wanted, &config, &note)).await
    };
    let report = written.map_err(|panic| Error::internal(format!("the restore failed: {panic}")))??;
    let missing = recover_as_single_node(config).await?;
    match missing.first() {
        Some(path) => Err(Error::corrupt(format!("object \"{path}\" is missing"))),
        None => Ok(report),
    }
}

/// Writes the objects and the state of all groups into a new data directory.
fn write(
    place: &str,
    wanted: &Wanted,
    config: &ClusterConfig,
    note: &(dyn Fn(u64, u64) + Sync),
) -> Result<RestoreReport> {
    let scratch = config.data_dir.join("backup");
    let mut opened = OpenedBackup::open(place, wanted, &scratch, 0, config.memory.clone())?;
    let expiring_tables = opened.settle_expiry(wanted.suspends_expiry)?;
    let mut directory = DataDirectory::make(&config.data_dir, opened.backup.node)?;
    let url = match &config.object_store {
        Some(url) => url.clone(),
        None => local_url(&directory)?,
    };
    let named: BTreeMap<String, ObjectRef> =
        opened.objects().into_iter().map(|object| (object.path.clone(), object)).collect();
    let total = named.values().map(|object| object.bytes).sum();
    let done = AtomicU64::new(0);
    let count = |bytes: u64| {
        note(done.fetch_add(bytes, Ordering::Relaxed) + bytes, total);
        Ok(())
    };
    let objects = Objects::open_with(&url, quiver_storage::objects::ObjectsOptions::new(directory.cache()))?;
    let listed: Vec<ObjectRef> = named.values().cloned().collect();
    opened
        .place
        .objects
        .copy_to(&listed, &objects, &count, &|_, error| Err(error))
        .map_err(|error| error.context(format!("backup {}", opened.backup.id)))?;
    let fs: Arc<dyn RaftFs> = Arc::new(DiskFs);
    let checkpoints = FileCheckpoints::open(directory.checkpoints(), fs.clone())?;
    let report = RestoreReport {
        backup: opened.backup.id.clone(),
        at: opened.at,
        archived_until: opened.archived_until,
        next_backup: opened.next_backup.clone(),
        gap_warning: opened.gap_warning.clone(),
        objects: (named.len() as u64, total),
        expiring_tables,
    };
    let (replica, groups) = (opened.backup.replica, opened.groups.len() as u64);
    let raft = RaftConfig::new(directory.node, directory.raft());
    write_node(&raft, &fs, &checkpoints, replica, opened.groups.into_values().collect())?;
    if scratch.exists() {
        std::fs::remove_dir_all(&scratch).map_err(|cause| Error::io(scratch.display(), cause))?;
    }
    directory.joined = Some(Joined { cluster: directory.node.0, replica });
    directory.set_groups(groups)?;
    directory.unlock();
    Ok(report)
}

/// Prepares the target directory, which must be empty or left by an unfinished restore.
fn begin(target: &Path) -> Result<()> {
    let begun = std::fs::create_dir_all(target).and_then(|()| {
        if !target.join(RESTORING).exists() && entries(target)?.next().is_some() {
            return Ok(false);
        }
        clear(target)?;
        File::create(target.join(RESTORING))?.sync_all()?;
        Ok(true)
    });
    match begun.map_err(|cause| Error::io(target.display(), cause))? {
        true => Ok(()),
        false => {
            let message = format!("directory \"{}\" is not empty", target.display());
            let hint = "A restore creates a new data directory. Set --data-dir to an empty or new directory.";
            Err(Error::new(SqlState::OBJECT_IN_USE, message).with_hint(hint))
        }
    }
}

/// The entries of a directory, except for the `lost+found` of a mount point.
fn entries(dir: &Path) -> std::io::Result<impl Iterator<Item = PathBuf>> {
    let found: Vec<PathBuf> =
        std::fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<_>>()?;
    Ok(found.into_iter().filter(|path| path.file_name().is_none_or(|name| name != "lost+found")))
}

/// Empties a directory, and removes the marker file last.
fn clear(dir: &Path) -> std::io::Result<()> {
    let (mark, rest): (Vec<PathBuf>, Vec<PathBuf>) =
        entries(dir)?.partition(|path| path.ends_with(RESTORING));
    rest.iter().chain(&mark).try_for_each(|path| match path.is_dir() {
        true => std::fs::remove_dir_all(path),
        false => std::fs::remove_file(path),
    })
}
