//! A scratch file for the entries of an index that is too large to be built in memory. It is written once and then mapped.

use crate::objects::Objects;
use quiver_base::{Error, MemoryBudget, Result, SqlState};
use quiver_index::Mapped;
use std::io::Write;
use std::sync::Arc;
use tempfile::NamedTempFile;

/// The file is written in pieces of this size.
const PIECE_BYTES: usize = 256 << 10;
/// The entries that one build keeps in memory take up to this share of the memory limit.
const RUN_SHARE: usize = 16;
/// Smaller runs would only make the merge slow.
pub(super) const RUN_BYTES_MIN: usize = 64 << 10;

/// The size at which a build moves its entries to a scratch file.
pub(super) fn run_bytes_max(memory: &MemoryBudget) -> usize {
    (memory.spill_limit_bytes() / RUN_SHARE).max(RUN_BYTES_MIN)
}

/// The file. It is removed when it is dropped.
#[derive(Debug)]
pub(super) struct Scratch {
    objects: Arc<Objects>,
    file: NamedTempFile,
    written: usize,
    piece: Vec<u8>,
}

impl Scratch {
    pub(super) fn new(objects: &Arc<Objects>) -> Result<Scratch> {
        Ok(Scratch { objects: objects.clone(), file: objects.scratch_file()?, written: 0, piece: Vec::new() })
    }

    /// The number of bytes so far.
    pub(super) fn len(&self) -> usize {
        self.written + self.piece.len()
    }

    /// Appends bytes. Fails with 53100 before the file takes the disk space that the log needs.
    pub(super) fn put(&mut self, bytes: &[u8]) -> Result<()> {
        for part in bytes.chunks(PIECE_BYTES) {
            self.piece.extend_from_slice(part);
            if self.piece.len() >= PIECE_BYTES {
                self.write_piece()?;
            }
        }
        Ok(())
    }

    fn write_piece(&mut self) -> Result<()> {
        let room = self.objects.check_room(self.written as u64, self.piece.len());
        room.and_then(|()| self.file.write_all(&self.piece))
            .map_err(|cause| Error::io("writing index entries to a scratch file", cause))?;
        self.written += self.piece.len();
        self.piece.clear();
        Ok(())
    }

    /// Passes all bytes to `read`, and fails afterwards if the disk could not deliver them.
    pub(super) fn read(&mut self, read: impl FnOnce(&Mapped) -> Result<()>) -> Result<()> {
        self.write_piece()?;
        let mapped = Mapped::from_file(self.file.path())?;
        let outcome = read(&mapped);
        if mapped.len() == self.written && mapped.is_whole() { outcome } else { Err(unreadable()) }
    }
}

/// The error for a scratch file that does not hold what was written.
pub(super) fn unreadable() -> Error {
    Error::new(SqlState::IO_ERROR, "index entries in a scratch file could not be read back")
}
