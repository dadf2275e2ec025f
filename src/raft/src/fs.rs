//! The file layer under the log, the checkpoints and the identity file. It is small enough that tests can substitute an
//! implementation that loses unsynced writes. It is independent of file formats.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use quiver_base::DiskSpace;

/// One open file. Offsets are explicit: there is no cursor to share.
pub trait RaftFile: Send + Sync {
    /// Reads up to `buf.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `bytes`.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Truncates or extends the file to this length.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves space for the file up to this length; the file may grow to it.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// The current length.
    fn size(&self) -> io::Result<u64>;
    /// Returns once the content and length survive a power cut.
    fn sync(&self) -> io::Result<()>;
}

/// Files by path. A created, renamed or removed name survives a power cut only after `sync_dir`.
pub trait RaftFs: Send + Sync {
    /// Opens for reading and writing; creates the file if it is missing, keeps its content if it is not.
    fn create(&self, path: &Path) -> io::Result<Box<dyn RaftFile>>;
    /// Opens an existing file.
    fn open(&self, path: &Path, writable: bool) -> io::Result<Box<dyn RaftFile>>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Renames a file, replacing what is at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Creates a directory and its parents, durably.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns once the directory's entries survive a power cut.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
}

/// The operating system's files.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskFs;

struct DiskFile(File);

impl RaftFile for DiskFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.0.read_at(&mut buf[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        fs2::FileExt::allocate(&self.0, len)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

impl RaftFs for DiskFs {
    fn create(&self, path: &Path) -> io::Result<Box<dyn RaftFile>> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        Ok(Box::new(DiskFile(file)))
    }

    fn open(&self, path: &Path, writable: bool) -> io::Result<Box<dyn RaftFile>> {
        Ok(Box::new(DiskFile(OpenOptions::new().read(true).write(writable).open(path)?)))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut missing = Vec::new();
        let mut at = Some(path);
        while let Some(dir) = at.filter(|dir| !dir.as_os_str().is_empty() && !dir.exists()) {
            missing.push(dir);
            at = dir.parent();
        }
        std::fs::create_dir_all(path)?;
        for dir in missing {
            match dir.parent() {
                Some(parent) if !parent.as_os_str().is_empty() => self.sync_dir(parent)?,
                _ => self.sync_dir(Path::new("."))?,
            }
        }
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }
}

/// The operating system's files, for a log that must keep working on a full disk. Its writes first use the reserved space and
/// then wait for space to become free.
#[derive(Clone, Debug)]
pub struct ReservedFs(pub Arc<DiskSpace>);

struct ReservedFile {
    file: Box<dyn RaftFile>,
    disk: Arc<DiskSpace>,
}

impl RaftFile for ReservedFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buf)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.insist(|| self.file.write_at(offset, bytes))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.insist(|| self.file.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

impl RaftFs for ReservedFs {
    fn create(&self, path: &Path) -> io::Result<Box<dyn RaftFile>> {
        let file = self.0.insist(|| DiskFs.create(path))?;
        Ok(Box::new(ReservedFile { file, disk: self.0.clone() }))
    }

    fn open(&self, path: &Path, writable: bool) -> io::Result<Box<dyn RaftFile>> {
        Ok(Box::new(ReservedFile { file: DiskFs.open(path, writable)?, disk: self.0.clone() }))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        DiskFs.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.insist(|| DiskFs.rename(from, to))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.insist(|| DiskFs.create_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        DiskFs.sync_dir(path)
    }
}

/// Reads a whole file.
pub(crate) fn read_all(file: &dyn RaftFile) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.size()? as usize];
    let read = file.read_at(0, &mut bytes)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Replaces a file atomically: after a power cut, it has either the complete old or the complete new content.
pub(crate) fn replace(fs: &dyn RaftFs, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let dir = path.parent().ok_or_else(|| io::Error::other("the file path has no parent directory"))?;
    let temporary = path.with_extension(TEMPORARY);
    let written = (|| {
        let file = fs.create(&temporary)?;
        file.set_len(0)?;
        let mut end = 0;
        for part in parts {
            file.write_at(end, part)?;
            end += part.len() as u64;
        }
        file.sync()
    })();
    if let Err(error) = written {
        // The disk may be full, so free the space. A file that cannot be removed now is removed at the next start.
        let _ = fs.remove(&temporary);
        return Err(error);
    }
    fs.rename(&temporary, path)?;
    fs.sync_dir(dir)
}

/// The extension of a file that is being written; one left by a crash is removed at the next start.
pub(crate) const TEMPORARY: &str = "tmp";
