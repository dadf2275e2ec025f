//! Keeps the batches that a cursor has read, in memory up to a size and in a temporary file beyond it.

use arrow::array::RecordBatch;
use quiver_base::{Reservation, Result, RowStore, TemporaryFiles, batch_bytes};
use std::collections::VecDeque;

/// A cursor keeps up to this share of the memory limit in memory. A session can have many cursors, and hold them for long.
const MEMORY_SHARE: usize = 16;
/// A cursor that only goes forward keeps less than this, or two batches, and needs no file.
const MEMORY_BYTES_MIN: usize = 8 << 20;
const WHAT: &str = "the rows of a cursor";

#[derive(Debug)]
struct Batch {
    rows: usize,
    bytes: usize,
    place: Place,
}

#[derive(Debug)]
enum Place {
    InMemory(RecordBatch),
    /// The position in the file.
    InFile(usize),
}

/// The batches in the order of their rows. Rows are counted from 1.
#[derive(Debug)]
pub(super) struct CursorBatches {
    batches: VecDeque<Batch>,
    /// The rows that were added, and those of them that have been forgotten.
    pub(super) rows: usize,
    pub(super) forgotten: usize,
    /// The size of the batches that are kept, and of those of them that are in the file.
    bytes: usize,
    file_bytes: usize,
    memory: Reservation,
    files: TemporaryFiles,
    file: RowStore,
    /// The batch that was last read from the file, with its position. A client may fetch its rows one by one.
    last_read: Option<(usize, RecordBatch)>,
}

fn new_file(memory: &Reservation, files: &TemporaryFiles) -> RowStore {
    RowStore::new(memory.budget(), WHAT, Some(files.clone())).keeping(0)
}

impl CursorBatches {
    /// Begins with some batches, for which `memory` is reserved.
    pub(super) fn new(first: Vec<RecordBatch>, memory: Reservation, files: TemporaryFiles) -> CursorBatches {
        let uncounted =
            |batch: RecordBatch| Batch { rows: batch.num_rows(), bytes: 0, place: Place::InMemory(batch) };
        CursorBatches {
            rows: first.iter().map(RecordBatch::num_rows).sum(),
            batches: first.into_iter().map(uncounted).collect(),
            forgotten: 0,
            bytes: 0,
            file_bytes: 0,
            file: new_file(&memory, &files),
            files,
            memory,
            last_read: None,
        }
    }

    pub(super) fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let (rows, bytes) = (batch.num_rows(), batch.get_array_memory_size());
        let bytes_max = (self.memory.budget().spill_limit_bytes() / MEMORY_SHARE).max(MEMORY_BYTES_MIN);
        let is_small = self.bytes - self.file_bytes + bytes <= bytes_max || self.batches.len() < 2;
        let place = if is_small && self.memory.try_grow(WHAT, bytes).is_ok() {
            Place::InMemory(batch)
        } else {
            self.file.push(batch)?;
            self.file_bytes += bytes;
            Place::InFile(self.file.len() - 1)
        };
        self.batches.push_back(Batch { rows, bytes, place });
        (self.rows, self.bytes) = (self.rows + rows, self.bytes + bytes);
        Ok(())
    }

    /// Forgets batches that end before a row, as long as more than `kept_bytes` are kept.
    pub(super) fn forget_before(&mut self, row: usize, kept_bytes: usize) {
        while self.bytes > kept_bytes
            && let Some(first) = self.batches.pop_front_if(|first| self.forgotten + first.rows < row)
        {
            (self.forgotten, self.bytes) = (self.forgotten + first.rows, self.bytes - first.bytes);
            match first.place {
                Place::InMemory(_) => self.memory.shrink(first.bytes),
                Place::InFile(at) => {
                    self.file_bytes -= first.bytes;
                    if at + 1 == self.file.len() {
                        (self.file, self.last_read) = (new_file(&self.memory, &self.files), None);
                    }
                }
            }
        }
    }

    /// The rows from `first` to `last`, both included. Fails with 53200 if those in the file do not fit in memory together.
    pub(super) fn slice(&mut self, first: usize, last: usize) -> Result<Vec<RecordBatch>> {
        let (mut slices, mut before) = (Vec::new(), self.forgotten);
        let mut reading = self.memory.budget().empty();
        for batch in &self.batches {
            let (from, to) = (first.max(before + 1), last.min(before + batch.rows));
            if from <= to {
                let whole = match (&batch.place, &self.last_read) {
                    (Place::InMemory(whole), _) => whole,
                    (Place::InFile(at), Some((known, whole))) if at == known => whole,
                    (Place::InFile(at), _) => {
                        let whole = self.file.get(*at)?;
                        reading.try_grow(WHAT, batch_bytes(&whole))?;
                        &self.last_read.insert((*at, whole)).1
                    }
                };
                slices.push(whole.slice(from - before - 1, to - from + 1));
            }
            before += batch.rows;
        }
        Ok(slices)
    }
}
