//! Stores objects in a local directory. To survive a power cut, a file is synced, then renamed, and then its directory is synced.
//! All changes go through [`LocalFs`], so that a test can simulate the loss of unsynced data.

use super::{ObjectInfo, missing};
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{Error, Result};
use std::collections::HashSet;
use std::fmt;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The directory of the store in which objects are written before they get their final name.
const TEMP_DIR: &str = ".tmp";

/// Temporary files older than this are taken to be abandoned. Those that a process still has open are kept, because a clock can
/// be wrong.
const TEMP_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// How often naming a file is attempted if other processes keep removing its parent directories.
const NAMING_ATTEMPTS: usize = 3;

/// The operations that change the file system. Reads bypass this trait.
pub trait LocalFs: Send + Sync + fmt::Debug {
    /// Creates one directory, which must not exist yet.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a file for writing and reading. It must not exist yet.
    fn create(&self, path: &Path) -> io::Result<File>;
    /// Appends bytes to a file.
    fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()>;
    /// Makes a file's content durable.
    fn sync_file(&self, path: &Path, file: &File) -> io::Result<()>;
    /// Renames a file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Creates a hard link to a file. The new name must not be in use.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes a directory's entries durable, including all creations, renames and removals in it.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
}

/// The real file system.
#[derive(Debug)]
pub struct RealFs;

impl LocalFs for RealFs {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::create_dir(path)
    }

    fn create(&self, path: &Path) -> io::Result<File> {
        File::options().read(true).write(true).create_new(true).open(path)
    }

    fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()> {
        file.write_all(bytes)
    }

    fn sync_file(&self, _path: &Path, file: &File) -> io::Result<()> {
        file.sync_all()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        match fs::hard_link(from, to) {
            // A file system without hard links, such as that of a memory card, is not shared by several servers, so it is safe to
            // check and then rename.
            Err(e) if matches!(e.kind(), io::ErrorKind::Unsupported | io::ErrorKind::PermissionDenied) => {
                if to.exists() {
                    Err(io::ErrorKind::AlreadyExists.into())
                } else {
                    fs::rename(from, to)
                }
            }
            done => done,
        }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }
}

/// A file that does not have its object's name yet. It is removed when dropped, unless it has been renamed.
#[derive(Debug)]
pub(super) struct TempFile {
    fs: Arc<dyn LocalFs>,
    pub(super) path: PathBuf,
    pub(super) file: File,
}

impl TempFile {
    pub(super) fn create(fs: Arc<dyn LocalFs>, dir: &Path) -> Result<TempFile> {
        let path = dir.join(uuid::Uuid::new_v4().simple().to_string());
        let file = fs.create(&path).map_err(|e| Error::io(format!("making {}", path.display()), e))?;
        mark_in_use(&file);
        Ok(TempFile { fs, path, file })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.fs.write(&mut self.file, bytes)
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        if self.path.exists() {
            // If this fails, a sweep removes the file once it is a day old.
            let _ = self.fs.remove(&self.path);
        }
    }
}

#[derive(Debug)]
pub(super) struct LocalStore {
    root: PathBuf,
    fs: Arc<dyn LocalFs>,
    /// The directories under the root that are known to survive a power cut. The lock is held while a directory is created or
    /// removed, and while a file is renamed into one.
    durable_dirs: Mutex<HashSet<PathBuf>>,
    is_read_only: bool,
}

impl LocalStore {
    pub(super) fn open(root: &Path, fs: Arc<dyn LocalFs>) -> Result<LocalStore> {
        let store =
            LocalStore { root: root.to_owned(), fs, durable_dirs: Mutex::default(), is_read_only: false };
        match store.make_dir(root).and_then(|()| store.make_dir(&store.temp_dir())) {
            // A read-only file system can still be read. Any later write reports the error.
            Err(e) if e.kind() == io::ErrorKind::ReadOnlyFilesystem && root.is_dir() => {}
            made => made.map_err(|e| Error::io(format!("opening {}", root.display()), e))?,
        }
        sweep(&store.temp_dir());
        Ok(store)
    }

    /// Opens a directory without changing anything in it, so that the permission to read is enough.
    pub(super) fn read_only(root: &Path) -> LocalStore {
        LocalStore {
            root: root.to_owned(),
            fs: Arc::new(RealFs),
            durable_dirs: Mutex::default(),
            is_read_only: true,
        }
    }

    pub(super) fn below(&self, path: &str) -> Result<LocalStore> {
        let root = self.file_path(path);
        if self.is_read_only {
            Ok(LocalStore::read_only(&root))
        } else {
            LocalStore::open(&root, self.fs.clone())
        }
    }

    pub(super) fn temp_dir(&self) -> PathBuf {
        self.root.join(TEMP_DIR)
    }

    pub(super) fn file_path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    pub(super) fn create_temp(&self) -> Result<TempFile> {
        TempFile::create(self.fs.clone(), &self.temp_dir())
    }

    /// Creates a directory and its missing ancestors, and syncs the parent of each. An existing directory may have been created
    /// by a process that stopped before the sync, so under the root it counts as durable only once this process has synced its
    /// parent.
    fn make_dir(&self, dir: &Path) -> io::Result<()> {
        make_dirs(&*self.fs, &self.root, dir, &mut self.durable_dirs.lock())
    }

    /// Gives a finished file its final name. The order of the syncs makes the object durable.
    pub(super) fn publish(&self, path: &str, temp: &Path, file: &File) -> Result<()> {
        let named = self.name(path, temp, file, |target| self.fs.rename(temp, target));
        named.map_err(|e| Error::io(format!("writing object \"{path}\""), e))
    }

    /// Writes an object unless it already exists. Returns whether it was written.
    pub(super) fn put_new(&self, path: &str, bytes: &[u8]) -> Result<bool> {
        let mut temp = self.create_temp()?;
        let named = temp.write(bytes).and_then(|()| {
            self.name(path, &temp.path, &temp.file, |target| self.fs.link(&temp.path, target))
        });
        match named {
            Ok(()) => Ok(true),
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            Err(e) => Err(Error::io(format!("writing object \"{path}\""), e)),
        }
    }

    fn name(
        &self,
        path: &str,
        temp: &Path,
        file: &File,
        give: impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let target = self.file_path(path);
        let dir = target.parent().unwrap_or(&self.root);
        self.fs.sync_file(temp, file)?;
        {
            let mut durable = self.durable_dirs.lock();
            for attempt in 1.. {
                match make_dirs(&*self.fs, &self.root, dir, &mut durable).and_then(|()| give(&target)) {
                    // Another process has removed the directory, or one of its ancestors, while it was empty.
                    Err(e)
                        if e.kind() == io::ErrorKind::NotFound
                            && !dir.exists()
                            && attempt < NAMING_ATTEMPTS =>
                    {
                        durable.clear();
                    }
                    given => {
                        given?;
                        break;
                    }
                }
            }
        }
        self.fs.sync_dir(dir)
    }

    pub(super) fn size(&self, path: &str) -> Result<u64> {
        fs::metadata(self.file_path(path)).map(|meta| meta.len()).map_err(|e| read_failed(path, e))
    }

    pub(super) fn get(&self, path: &str) -> Result<Bytes> {
        fs::read(self.file_path(path)).map(Bytes::from).map_err(|e| read_failed(path, e))
    }

    pub(super) fn get_range(&self, path: &str, range: Range<u64>) -> Result<Bytes> {
        let file = File::open(self.file_path(path)).map_err(|e| read_failed(path, e))?;
        let bytes_max = file.metadata().map_err(|e| read_failed(path, e))?.len();
        if range.start > range.end || range.end > bytes_max {
            let error = format!("bytes {} to {} of {bytes_max}", range.start, range.end);
            return Err(read_failed(path, io::Error::new(io::ErrorKind::UnexpectedEof, error)));
        }
        let mut bytes = vec![0; (range.end - range.start) as usize];
        file.read_exact_at(&mut bytes, range.start).map_err(|e| read_failed(path, e))?;
        Ok(Bytes::from(bytes))
    }

    pub(super) fn delete(&self, path: &str) -> Result<()> {
        let file = self.file_path(path);
        match self.fs.remove(&file) {
            Ok(()) => {}
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(e) => return Err(Error::io(format!("deleting object \"{path}\""), e)),
        }
        let mut durable = self.durable_dirs.lock();
        for dir in file.ancestors().skip(1).take_while(|dir| *dir != self.root) {
            // Removal fails if the directory is not empty.
            if fs::remove_dir(dir).is_err() {
                break;
            }
            durable.remove(dir);
        }
        Ok(())
    }

    pub(super) fn list(&self, prefix: &str) -> Result<Vec<ObjectInfo>> {
        let mut found = Vec::new();
        list_files(&self.root.join(prefix), prefix.trim_end_matches('/'), &mut found)
            .map_err(|e| Error::io(format!("listing objects under \"{prefix}\""), e))?;
        Ok(found)
    }

    pub(super) fn list_directories(&self, prefix: &str) -> Result<Vec<String>> {
        let failed = |e| Error::io(format!("listing objects under \"{prefix}\""), e);
        let entries = match fs::read_dir(self.root.join(prefix)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(failed)?,
        };
        let directories = entries.iter().filter(|entry| entry.path().is_dir());
        let names = directories.filter_map(|entry| entry.file_name().into_string().ok());
        Ok(names.filter(|name| !name.starts_with('.')).collect())
    }
}

fn make_dirs(fs: &dyn LocalFs, root: &Path, dir: &Path, durable: &mut HashSet<PathBuf>) -> io::Result<()> {
    if durable.contains(dir) {
        return Ok(());
    }
    let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) else { return Ok(()) };
    let outside = !dir.starts_with(root);
    if outside && dir.is_dir() {
        return Ok(());
    }
    make_dirs(fs, root, parent, durable)?;
    match fs.create_dir(dir) {
        Ok(()) => fs.sync_dir(parent)?,
        // If the root already exists, its parent is not synced, because this process may not be allowed to read it.
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
            if dir != root {
                fs.sync_dir(parent)?;
            }
        }
        Err(_) if dir == root && dir.is_dir() => {}
        Err(e) => return Err(e),
    }
    durable.insert(dir.to_owned());
    Ok(())
}

fn read_failed(path: &str, error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::NotFound => missing(path),
        _ => Error::io(format!("reading object \"{path}\""), error),
    }
}

/// Lists the files under a directory, skipping all names that begin with a dot. A missing directory counts as empty.
pub(super) fn list_files(dir: &Path, prefix: &str, found: &mut Vec<ObjectInfo>) -> io::Result<()> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(e),
    };
    for entry in entries {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        if name.starts_with('.') {
            continue;
        }
        let path = if prefix.is_empty() { name } else { format!("{prefix}/{name}") };
        match entry.metadata() {
            Ok(meta) if meta.is_dir() => list_files(&entry.path(), &path, found)?,
            Ok(meta) => found.push(ObjectInfo { path, bytes: meta.len() }),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Locks a temporary file for as long as it is open, because other nodes may sweep the same directory. On a file system without
/// locks, only the file's age protects it.
pub(super) fn mark_in_use(file: &File) {
    let _ = file.try_lock_shared();
}

/// Whether a name is that of a [`TempFile`] or a scratch file. A backup destination may have a `.tmp` directory that belongs to
/// another program.
fn is_temp_name(name: &str) -> bool {
    name.starts_with(".tmp") && name.len() == 10
        || name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Removes the temporary files that earlier processes left. Errors are ignored, because they only delay the removal.
pub(super) fn sweep(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let age = entry.metadata().and_then(|meta| meta.modified()).ok().and_then(|at| at.elapsed().ok());
        let is_in_use = || {
            File::open(entry.path())
                .is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
        };
        let is_ours = entry.file_name().to_str().is_some_and(is_temp_name);
        if is_ours && age.is_some_and(|age| age > TEMP_AGE_MAX) && !is_in_use() {
            let _ = fs::remove_file(entry.path());
        }
    }
}
