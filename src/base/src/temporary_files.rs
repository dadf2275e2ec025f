//! Files for the rows that a statement cannot keep in memory. They have no names, so neither a cancel nor a crash leaves
//! one behind.

use crate::{DiskSpace, Error, Result, SqlState};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Creates the temporary files of one session.
#[derive(Clone, Debug)]
pub struct TemporaryFiles {
    /// The disk of the data directory.
    pub disk: Arc<DiskSpace>,
    /// The bytes of the session's files that still exist.
    pub session_bytes: Arc<AtomicU64>,
    /// The value of `temp_file_limit`, in bytes.
    pub limit_bytes: Option<u64>,
}

/// A file that grows at its end. It is removed when it is dropped.
#[derive(Debug)]
pub struct TemporaryFile {
    file: File,
    bytes: TemporaryBytes,
}

/// The size of a temporary file, which counts towards the limits and the metrics until this is dropped.
#[derive(Debug)]
pub struct TemporaryBytes {
    size: AtomicU64,
    owner: TemporaryFiles,
}

impl TemporaryFiles {
    /// Creates an empty file.
    pub fn create(&self) -> Result<TemporaryFile> {
        let file = tempfile::tempfile_in(self.disk.data_dir())
            .map_err(|cause| Error::io("could not create a temporary file", cause))?;
        self.disk.temporary.files.fetch_add(1, Ordering::Relaxed);
        Ok(TemporaryFile { file, bytes: TemporaryBytes { size: AtomicU64::new(0), owner: self.clone() } })
    }
}

impl TemporaryFile {
    /// Appends bytes, and returns where they are. Fails as [`TemporaryFile::extend`] does.
    pub fn append(&self, bytes: &[u8]) -> Result<Range<u64>> {
        let place = self.extend(bytes.len() as u64)?;
        self.write_at(place.start, bytes).map(|()| place)
    }

    /// Counts more bytes at the end of the file, which the caller then writes. Fails with 53400 beyond the session's limit,
    /// and with 53100 at the disk's reserve.
    pub fn extend(&self, count: u64) -> Result<Range<u64>> {
        let TemporaryFiles { disk, session_bytes, limit_bytes } = &self.bytes.owner;
        if let Some(limit) = limit_bytes.filter(|it| session_bytes.load(Ordering::Relaxed) + count > *it) {
            let message = format!("temporary file size exceeds temp_file_limit ({}kB)", limit >> 10);
            return Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message));
        }
        disk.admit(count)?;
        let start = self.bytes.size.fetch_add(count, Ordering::Relaxed);
        for counter in [session_bytes, &disk.temporary.written_bytes, &disk.temporary.present_bytes] {
            counter.fetch_add(count, Ordering::Relaxed);
        }
        Ok(start..start + count)
    }

    /// Writes bytes within a range that [`TemporaryFile::extend`] has returned.
    pub fn write_at(&self, start: u64, bytes: &[u8]) -> Result<()> {
        self.file
            .write_all_at(bytes, start)
            .map_err(|cause| Error::io("could not write to a temporary file", cause))
    }

    /// Reads bytes that have been appended.
    pub fn read(&self, range: Range<u64>) -> Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.file
            .read_exact_at(&mut bytes, range.start)
            .map_err(|cause| Error::io("could not read from a temporary file", cause))?;
        Ok(bytes)
    }

    /// The size in bytes.
    pub fn size(&self) -> u64 {
        self.bytes.size.load(Ordering::Relaxed)
    }

    /// Separates the descriptor from the size, for a caller that maps the file and then closes it.
    pub fn into_parts(self) -> (File, TemporaryBytes) {
        (self.file, self.bytes)
    }
}

impl Drop for TemporaryBytes {
    fn drop(&mut self) {
        for counter in [&self.owner.session_bytes, &self.owner.disk.temporary.present_bytes] {
            counter.fetch_sub(self.size.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }
}
