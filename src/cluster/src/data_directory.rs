//! Creates, locks and lays out the data directory. A directory belongs to one node, has one format version, and is used by one
//! process at a time. Other modules interpret the contents of its subdirectories.
//!
//! `VERSION` is a text file: a title line, then `format`, `node` and `groups` with a number each, then the crc32c of the
//! preceding lines. `groups 0` means that the first start did not finish, so the directory's contents were never used. A node
//! that has joined another node's cluster also has the lines `cluster` and `replica`, and format 2.
//!
//! `outdated` holds the log and the checkpoints of a directory that turned out to be an older copy of itself. Nothing reads it.

mod rehearsal;
pub(crate) mod stamp;

use fs2::FileExt;
use quiver_base::{Error, NodeId, ReplicaId, Result, SqlState};
use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The file that says which history record this directory's node last wrote to the object store.
pub(crate) const HISTORY_FILE: &str = "HISTORY";

/// The format of a node that has joined another node's cluster. All other nodes have format 1.
const FORMAT: u64 = 2;
const TITLE: &str = "Quiver data folder";
/// The file that marks a directory whose restore has not finished.
pub(crate) const RESTORING: &str = "RESTORING";
/// The subdirectory to which an outdated log and its checkpoints are moved.
const ASIDE: &str = "outdated";
const PARTS: [&str; 2] = ["raft", "checkpoints"];

/// A locked data directory.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    dir: PathBuf,
    pub(crate) node: NodeId,
    /// The number of groups, including the meta group. It is 0 until the first start is complete.
    pub(crate) groups: u64,
    /// The cluster that this node has joined, unless the node founded its cluster.
    pub(crate) joined: Option<Joined>,
    lock: File,
}

/// A cluster that another node founded, and this node's replica id in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Joined {
    /// The id of the node that founded the cluster.
    pub(crate) cluster: u64,
    pub(crate) replica: ReplicaId,
}

impl DataDirectory {
    /// Opens or creates the directory, and locks it against a second process.
    pub(crate) fn open(dir: &Path) -> Result<DataDirectory> {
        std::fs::create_dir_all(dir).map_err(|cause| cannot("create data directory", dir, cause))?;
        let lock = lock(dir)?;
        let path = dir.join("VERSION");
        let (node, groups, joined) = match std::fs::read_to_string(&path) {
            Ok(text) => {
                let found = parse(&text, &path)?;
                if found.1 > 0 {
                    put_back(dir)?;
                }
                found
            }
            Err(cause) if cause.kind() == ErrorKind::NotFound => {
                refuse_foreign(dir)?;
                let node = new_node();
                write(dir, node, 0, None)?;
                (node, 0, None)
            }
            Err(cause) => return Err(cannot("read", &path, cause)),
        };
        Ok(DataDirectory { dir: dir.to_owned(), node, groups, joined, lock })
    }

    /// Creates a new directory for a node that already has an id. It can be opened once [`DataDirectory::set_groups`] has been called.
    pub(crate) fn make(dir: &Path, node: NodeId) -> Result<DataDirectory> {
        std::fs::create_dir_all(dir).map_err(|cause| cannot("create data directory", dir, cause))?;
        let lock = lock(dir)?;
        Ok(DataDirectory { dir: dir.to_owned(), node, groups: 0, joined: None, lock })
    }

    /// Frees the disk space that is reserved for the log.
    pub(crate) fn give_up_reserve(&self) -> Result<()> {
        let path = self.dir.join("RESERVE");
        std::fs::remove_file(&path).map_err(|cause| cannot("remove", &path, cause))
    }

    /// Records the number of groups, which marks the first start as complete.
    pub(crate) fn set_groups(&mut self, groups: u64) -> Result<()> {
        write(&self.dir, self.node, groups, self.joined)?;
        self.groups = groups;
        Ok(())
    }

    /// Assigns another node's id to a directory that was never used.
    pub(crate) fn set_node(&mut self, node: NodeId) -> Result<()> {
        write(&self.dir, node, self.groups, self.joined)?;
        self.node = node;
        Ok(())
    }

    /// Records that this node joins another node's cluster.
    pub(crate) fn set_joined(&mut self, joined: Joined) -> Result<()> {
        write(&self.dir, self.node, self.groups, Some(joined))?;
        self.joined = Some(joined);
        Ok(())
    }

    /// Turns the directory into that of a new node, which joins the old node's cluster. The objects stay, because they are
    /// immutable.
    pub(crate) fn begin_anew(&mut self, node: NodeId, joined: Joined) -> Result<()> {
        let aside = self.dir.join(ASIDE);
        let set_aside = || {
            if aside.exists() {
                std::fs::remove_dir_all(&aside)?;
            }
            std::fs::create_dir(&aside)?;
            for part in PARTS.iter().filter(|part| self.dir.join(part).exists()) {
                std::fs::rename(self.dir.join(part), aside.join(part))?;
            }
            File::open(&aside)?.sync_all()
        };
        set_aside().map_err(|cause| cannot("move aside the contents of", &self.dir, cause))?;
        write(&self.dir, node, 0, Some(joined))?;
        (self.node, self.groups, self.joined) = (node, 0, Some(joined));
        Ok(())
    }

    /// The creation time of the directory's lock file in nanoseconds since 1970, or 0 if the file system does not report it. A
    /// copy of the directory cannot have the same creation time.
    pub(crate) fn made(&self) -> u64 {
        let made = self.lock.metadata().and_then(|metadata| metadata.created());
        let since = made.ok().and_then(|made| made.duration_since(UNIX_EPOCH).ok());
        since.map_or(0, |since| since.as_nanos() as u64)
    }

    /// The id of this node's cluster, which is the id of the node that founded it.
    pub(crate) fn cluster(&self) -> u64 {
        self.joined.map_or(self.node.0, |joined| joined.cluster)
    }

    pub(crate) fn raft(&self) -> PathBuf {
        self.dir.join("raft")
    }

    pub(crate) fn checkpoints(&self) -> PathBuf {
        self.dir.join("checkpoints")
    }

    pub(crate) fn objects(&self) -> PathBuf {
        self.dir.join("objects")
    }

    pub(crate) fn cache(&self) -> PathBuf {
        self.dir.join("cache")
    }

    /// Unlocks the directory, so that another process can open it.
    pub(crate) fn unlock(&self) {
        if let Err(error) = FileExt::unlock(&self.lock) {
            tracing::warn!(
                %error,
                "shutdown: could not unlock the data directory; the lock is released when the process exits"
            );
        }
    }
}

/// Generates a unique node id.
pub(crate) fn new_node() -> NodeId {
    NodeId(uuid::Uuid::new_v4().as_u64_pair().0.max(1))
}

/// Moves the log and the checkpoints back if a crash interrupted `begin_anew` before the directory got its new identity.
fn put_back(dir: &Path) -> Result<()> {
    for part in PARTS {
        let (aside, place) = (dir.join(ASIDE).join(part), dir.join(part));
        if aside.exists() && !place.exists() {
            std::fs::rename(&aside, &place).map_err(|cause| cannot("put back", &place, cause))?;
        }
    }
    Ok(())
}

fn cannot(verb: &str, path: &Path, cause: std::io::Error) -> Error {
    let read_only = matches!(cause.kind(), ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied);
    let error = Error::io(format!("could not {verb} \"{}\"", path.display()), cause);
    if read_only {
        error.with_hint("The data directory must be writable by the user that runs the server.")
    } else {
        error
    }
}

/// Creates and locks the directory of a stateless node, which holds only a cache. Returns the lock and the cache's path.
pub(crate) fn open_cache_only(dir: &Path) -> Result<(File, PathBuf)> {
    std::fs::create_dir_all(dir).map_err(|cause| cannot("create data directory", dir, cause))?;
    if dir.join("VERSION").exists() {
        let message = format!("data directory \"{}\" belongs to a replica", dir.display());
        return Err(Error::new(SqlState::CONFIG_FILE_ERROR, message)
            .with_hint("Give each query node or data node its own --data-dir."));
    }
    Ok((lock(dir)?, dir.join("cache")))
}

fn lock(dir: &Path) -> Result<File> {
    let path = dir.join("LOCK");
    let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|cause| cannot("open lock file", &path, cause))?;
    match file.try_lock_exclusive() {
        Ok(()) => Ok(file),
        Err(cause) if cause.raw_os_error() == fs2::lock_contended_error().raw_os_error() => Err(Error::new(
            SqlState::OBJECT_IN_USE,
            format!("data directory \"{}\" is in use by another process", dir.display()),
        )),
        Err(cause) => Err(cannot("lock", &path, cause)),
    }
}

/// Refuses a directory that has files but no VERSION. It belongs to something else, or is damaged.
fn refuse_foreign(dir: &Path) -> Result<()> {
    let entries = std::fs::read_dir(dir).map_err(|cause| cannot("read", dir, cause))?;
    for entry in entries {
        let name = entry.map_err(|cause| cannot("read", dir, cause))?.file_name();
        if name != "LOCK" && name != "VERSION.tmp" && name != "lost+found" {
            return Err(Error::new(
                SqlState::CONFIG_FILE_ERROR,
                format!("directory \"{}\" is not empty and has no VERSION file", dir.display()),
            )
            .with_detail(format!("It contains \"{}\".", name.to_string_lossy()))
            .with_hint("Set --data-dir to an empty directory or to an existing Quiver data directory."));
        }
    }
    Ok(())
}

fn write(dir: &Path, node: NodeId, groups: u64, joined: Option<Joined>) -> Result<()> {
    let (format, joined) = match joined {
        None => (1, String::new()),
        Some(Joined { cluster, replica }) => (FORMAT, format!("cluster {cluster}\nreplica {replica}\n")),
    };
    let body = format!("{TITLE}\nformat {format}\nnode {node}\ngroups {groups}\n{joined}");
    let text = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()));
    let (path, temporary) = (dir.join("VERSION"), dir.join("VERSION.tmp"));
    let replace = || {
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&temporary, &path)?;
        File::open(dir)?.sync_all()
    };
    replace().map_err(|cause| cannot("write", &path, cause))
}

fn parse(text: &str, path: &Path) -> Result<(NodeId, u64, Option<Joined>)> {
    let damaged = || Error::corrupt(format!("\"{}\" is not a Quiver VERSION file", path.display()));
    let number = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.and_then(|value| value.parse::<u64>().ok()).ok_or_else(damaged)
    };
    if text.lines().next() != Some(TITLE) {
        return Err(damaged());
    }
    // The format is checked before the checksum, because a newer version may compute the checksum differently.
    let format = number("format")?;
    if format > FORMAT {
        return Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!(
                "\"{}\" has format {format}, but this binary reads only up to format {FORMAT}",
                path.display()
            ),
        )
        .with_hint("Run the version of Quiver that wrote it, or a newer one."));
    }
    let (body, crc) = text.rsplit_once("crc32c ").ok_or_else(damaged)?;
    if crc.trim_end() != format!("{:08x}", crc32c::crc32c(body.as_bytes())) {
        return Err(damaged());
    }
    let joined = match format {
        1 => None,
        _ => Some(Joined { cluster: number("cluster")?, replica: ReplicaId(number("replica")?) }),
    };
    Ok((NodeId(number("node")?), number("groups")?, joined))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;

    #[test]
    fn a_second_process_a_newer_format_and_damage_are_refused_by_name() {
        let dir = tempfile::tempdir().unwrap();
        let mut directory = DataDirectory::open(dir.path()).unwrap();
        assert_eq!(DataDirectory::open(dir.path()).unwrap_err().state(), SqlState::OBJECT_IN_USE);
        directory.set_groups(3).unwrap();
        let node = directory.node;
        drop(directory);
        let directory = DataDirectory::open(dir.path()).unwrap();
        assert_eq!((directory.node, directory.groups), (node, 3));
        drop(directory);
        let path = dir.path().join("VERSION");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace("groups 3", "groups 4")).unwrap();
        assert_eq!(DataDirectory::open(dir.path()).unwrap_err().state(), SqlState::DATA_CORRUPTED);
        std::fs::write(&path, text.replace("format 1", "format 3")).unwrap();
        let error = DataDirectory::open(dir.path()).unwrap_err();
        assert!(error.message().contains("has format 3"), "{error}");
    }

    #[test]
    fn a_node_that_has_joined_remembers_where() {
        let dir = tempfile::tempdir().unwrap();
        let mut directory = DataDirectory::open(dir.path()).unwrap();
        assert_eq!(directory.cluster(), directory.node.0);
        let joined = Joined { cluster: 77, replica: ReplicaId(3) };
        directory.set_joined(joined).unwrap();
        directory.set_groups(3).unwrap();
        drop(directory);
        let directory = DataDirectory::open(dir.path()).unwrap();
        assert_eq!((directory.cluster(), directory.joined, directory.groups), (77, Some(joined), 3));
    }

    #[test]
    fn a_folder_that_begins_anew_is_the_old_one_until_it_is_done() {
        let dir = tempfile::tempdir().unwrap();
        let mut directory = DataDirectory::open(dir.path()).unwrap();
        directory.set_groups(3).unwrap();
        std::fs::create_dir_all(directory.raft()).unwrap();
        std::fs::create_dir_all(directory.objects()).unwrap();
        let (old, new, joined) = (directory.node, new_node(), Joined { cluster: 7, replica: ReplicaId(4) });
        directory.begin_anew(new, joined).unwrap();
        assert!(!directory.raft().exists() && directory.objects().exists());
        drop(directory);
        let directory = DataDirectory::open(dir.path()).unwrap();
        assert_eq!((directory.node, directory.groups, directory.joined), (new, 0, Some(joined)));
        assert!(!directory.raft().exists());
        // Simulates a power failure before the last step.
        write(dir.path(), old, 3, None).unwrap();
        drop(directory);
        assert!(DataDirectory::open(dir.path()).unwrap().raft().exists());
    }

    #[test]
    fn a_folder_of_something_else_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("thesis.tex"), "x").unwrap();
        assert!(DataDirectory::open(dir.path()).unwrap_err().detail().unwrap().contains("thesis.tex"));
    }
}
