//! Writes a new object to a temporary file, and tracks its length and its checksums.

use super::blocks::{BLOCK_BYTES, remote_block_bytes};
use super::local::TempFile;
use super::{ObjectRef, Objects};
use quiver_base::{Error, Result};
use std::cell::RefCell;
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// Files are written in aligned pieces of this size. Linux keeps such a piece in one huge page and maps it as one, if the file
/// system supports that (XFS, and ext4 since Linux 6.16). This helps graph traversals, which touch hundreds of pages.
pub(super) const PIECE_BYTES: usize = 2 << 20;
/// Writeback of a local object starts after every step of this size, so that the final fsync has little to wait for.
const WRITEBACK_BYTES: u64 = 8 << 20;

thread_local! {
    /// The paths that this thread has written, while [`listing_written`] runs.
    static WRITTEN: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Runs `work`, and lists the objects that it has written on this thread or has failed to finish.
pub(crate) fn listing_written<T>(work: impl FnOnce() -> T) -> (T, Vec<String>) {
    WRITTEN.set(Some(Vec::new()));
    let result = work();
    (result, WRITTEN.take().unwrap_or_default())
}

/// Records that an object may exist from now on.
pub(super) fn note_written(path: &str) {
    WRITTEN.with_borrow_mut(|written| written.iter_mut().for_each(|paths| paths.push(path.to_owned())));
}

/// Writes one object. If the writer is dropped before [`ObjectWriter::finish`], it leaves nothing behind.
#[derive(Debug)]
pub struct ObjectWriter {
    objects: Arc<Objects>,
    written: ObjectRef,
    temp: TempFile,
    buffer: Vec<u8>,
    /// The checksums of the completed blocks. The next two fields describe the block that is being filled.
    blocks: Vec<u32>,
    block_crc32c: u32,
    block_bytes: usize,
}

impl ObjectWriter {
    pub(super) fn new(objects: Arc<Objects>, path: &str, temp: TempFile) -> ObjectWriter {
        let written = ObjectRef { path: path.to_owned(), bytes: 0, crc32c: 0 };
        ObjectWriter {
            objects,
            written,
            temp,
            buffer: Vec::new(),
            blocks: Vec::new(),
            block_crc32c: 0,
            block_bytes: 0,
        }
    }

    /// The object's path.
    pub fn path(&self) -> &str {
        &self.written.path
    }

    /// The number of bytes written so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.written.bytes
    }

    /// Appends bytes. An error names the object.
    pub fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.write_all(bytes).map_err(|e| self.failed(e))
    }

    /// Makes the object durable and visible.
    pub fn finish(self) -> Result<ObjectRef> {
        Ok(self.finish_with_blocks()?.0)
    }

    /// Like [`ObjectWriter::finish`], but also returns the block checksums that [`Objects::map_blocks`] needs.
    pub fn finish_with_blocks(mut self) -> Result<(ObjectRef, Vec<u32>)> {
        self.flush().map_err(|e| self.failed(e))?;
        self.end_block();
        self.objects.finish(&self.written, &self.temp.path, &self.temp.file)?;
        Ok((self.written.clone(), std::mem::take(&mut self.blocks)))
    }

    /// [`ObjectWriter::finish_with_blocks`] with smaller blocks in a remote store, unless the object is small enough to be
    /// fetched whole.
    pub(crate) fn finish_for_range_reads(mut self) -> Result<(ObjectRef, Vec<u32>)> {
        let bytes = self.written.bytes;
        if !self.is_read_by_range() {
            return self.finish_with_blocks();
        }
        // The block size depends on the final size of the object, so the object is read back to compute the checksums.
        let (mut piece, mut checksums) = (Vec::new(), Vec::new());
        for start in (0..bytes).step_by(BLOCK_BYTES) {
            self.read_back(start..bytes.min(start + BLOCK_BYTES as u64), &mut piece)?;
            checksums.extend(piece.chunks(remote_block_bytes(bytes) as usize).map(crc32c::crc32c));
        }
        Ok((self.finish()?, checksums))
    }

    /// Whether the store is remote and the object is too large to be fetched whole.
    pub(crate) fn is_read_by_range(&self) -> bool {
        !self.objects.is_local() && self.written.bytes > BLOCK_BYTES as u64
    }

    /// Replaces the content of `out` with bytes that have been written.
    pub(crate) fn read_back(&mut self, range: Range<u64>, out: &mut Vec<u8>) -> Result<()> {
        if !self.buffer.is_empty() {
            self.flush().map_err(|e| self.failed(e))?;
        }
        out.resize((range.end - range.start) as usize, 0);
        self.temp.file.read_exact_at(out, range.start).map_err(|e| self.failed(e))
    }

    fn add_checksum(&mut self, mut bytes: &[u8]) {
        self.written.bytes += bytes.len() as u64;
        while !bytes.is_empty() {
            let (now, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.block_bytes));
            self.block_crc32c = crc32c::crc32c_append(self.block_crc32c, now);
            self.block_bytes += now.len();
            if self.block_bytes == BLOCK_BYTES {
                self.end_block();
            }
            bytes = rest;
        }
    }

    fn end_block(&mut self) {
        if self.block_bytes > 0 {
            self.blocks.push(self.block_crc32c);
            self.written.crc32c =
                crc32c::crc32c_combine(self.written.crc32c, self.block_crc32c, self.block_bytes);
            (self.block_crc32c, self.block_bytes) = (0, 0);
        }
    }

    fn failed(&self, error: io::Error) -> Error {
        Error::io(format!("writing object \"{}\"", self.written.path), error)
    }
}

/// Asks the kernel to start writing the file to disk. This is only a hint, and the final fsync reports any failure.
fn start_writeback(file: &std::fs::File) {
    #[cfg(target_os = "linux")]
    // SAFETY: the descriptor is open, and the call touches no memory.
    unsafe {
        libc::sync_file_range(std::os::fd::AsRawFd::as_raw_fd(file), 0, 0, libc::SYNC_FILE_RANGE_WRITE);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

impl Write for ObjectWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = bytes;
        while !rest.is_empty() {
            if self.buffer.is_empty() && rest.len() >= PIECE_BYTES {
                let (whole, later) = rest.split_at(rest.len() - rest.len() % PIECE_BYTES);
                self.objects.check_room(self.written.bytes, whole.len())?;
                self.temp.write(whole)?;
                rest = later;
                continue;
            }
            let (now, later) = rest.split_at(rest.len().min(PIECE_BYTES - self.buffer.len()));
            self.buffer.extend_from_slice(now);
            rest = later;
            if self.buffer.len() == PIECE_BYTES {
                self.flush()?;
            }
        }
        let before = self.written.bytes / WRITEBACK_BYTES;
        self.add_checksum(bytes);
        if self.written.bytes / WRITEBACK_BYTES > before && self.objects.is_local() {
            start_writeback(&self.temp.file);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let written = self.written.bytes.saturating_sub(self.buffer.len() as u64);
        self.objects.check_room(written, self.buffer.len())?;
        let buffer = std::mem::take(&mut self.buffer);
        let done = self.temp.write(&buffer);
        self.buffer = buffer;
        self.buffer.clear();
        done
    }
}
