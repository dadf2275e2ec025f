//! A list of batches that stay in memory up to a size, and go to temporary files beyond it.

use crate::{Error, MemoryBudget, Reservation, Result, TemporaryFile, TemporaryFiles, batch_bytes};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use std::ops::Range;
use std::sync::Arc;

/// By default, a store keeps this share of the memory limit in memory. A statement can have several stores, and copies
/// their rows.
const MEMORY_SHARE: usize = 8;
/// A file is full at this size, or at this share of all rows if that is more. It is removed once its batches have been
/// taken, so a statement that moves them into a table does not need their disk space twice.
const FILE_BYTES_MIN: usize = if cfg!(test) { 4_096 } else { 64 << 20 };
const FILE_SHARE: usize = 8;

/// The batches, in the order in which they were added.
#[derive(Debug)]
pub struct RowStore {
    entries: Vec<Entry>,
    memory: Reservation,
    what: &'static str,
    memory_bytes_max: usize,
    bytes: usize,
    rows: usize,
    files: Option<TemporaryFiles>,
    /// The file to which batches are appended.
    file: Option<Arc<TemporaryFile>>,
    has_spilled: bool,
}

#[derive(Debug)]
enum Entry {
    /// A batch with the bytes that are reserved for it.
    InMemory(RecordBatch, usize),
    InFile(Arc<TemporaryFile>, Range<u64>),
    Taken,
}

impl RowStore {
    /// Creates an empty store. Without `files`, it fails with 53200 when memory runs out. `what` names the rows in that error.
    pub fn new(memory: &Arc<MemoryBudget>, what: &'static str, files: Option<TemporaryFiles>) -> RowStore {
        let memory_bytes_max = memory.spill_limit_bytes() / MEMORY_SHARE;
        RowStore {
            entries: Vec::new(),
            memory: memory.empty(),
            what,
            memory_bytes_max,
            bytes: 0,
            rows: 0,
            files,
            file: None,
            has_spilled: false,
        }
    }

    /// Sets the size beyond which batches go to the file.
    pub fn keeping(self, memory_bytes_max: usize) -> RowStore {
        RowStore { memory_bytes_max, ..self }
    }

    /// Adds a batch.
    pub fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let bytes = batch_bytes(&batch);
        self.bytes += bytes;
        self.rows += batch.num_rows();
        let is_small = self.memory.bytes() + bytes <= self.memory_bytes_max;
        match &self.files {
            None => self.memory.try_grow(self.what, bytes)?,
            Some(_) if is_small && self.memory.try_grow(self.what, bytes).is_ok() => {}
            Some(files) => {
                let files = files.clone();
                let Err(refusal) = self.write(&files, &batch) else { return Ok(()) };
                // A full disk must not stop a statement for which there is enough memory, especially not a DELETE.
                self.memory.try_grow(self.what, bytes).map_err(|_| refusal)?;
            }
        }
        self.entries.push(Entry::InMemory(batch, bytes));
        Ok(())
    }

    fn write(&mut self, files: &TemporaryFiles, batch: &RecordBatch) -> Result<()> {
        self.file.take_if(|file| file.size() as usize >= FILE_BYTES_MIN.max(self.bytes / FILE_SHARE));
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(Arc::new(files.create()?)),
        };
        let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
        writer.write(&crate::with_compact_views(batch)?)?;
        self.entries.push(Entry::InFile(file.clone(), file.append(&writer.into_inner()?)?));
        self.has_spilled = true;
        // The batch was spilled to relieve memory pressure, so this small reservation must not fail.
        self.memory.grow_unchecked(size_of::<Entry>());
        Ok(())
    }

    /// The number of batches.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether no batch has been added.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The number of rows in all batches that have been added.
    pub fn row_count(&self) -> usize {
        self.rows
    }

    /// The bytes that all batches would take in memory.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether some batches went to a file.
    pub fn has_spilled(&self) -> bool {
        self.has_spilled
    }

    /// Reserves memory for a copy of all rows.
    pub fn reserve_copy(&self) -> Result<Reservation> {
        self.memory.budget().try_reserve(self.what, self.bytes)
    }

    /// The batch at a position.
    pub fn get(&self, position: usize) -> Result<RecordBatch> {
        let batch = match self.entries.get(position) {
            Some(Entry::InMemory(batch, _)) => Some(batch.clone()),
            Some(Entry::InFile(file, place)) => {
                StreamReader::try_new(file.read(place.clone())?.as_slice(), None)?.next().transpose()?
            }
            _ => None,
        };
        batch.ok_or_else(|| Error::internal(format!("{} lack batch {position}", self.what)))
    }

    /// Removes the batch at a position, and releases its memory. The other batches keep their positions.
    pub fn take(&mut self, position: usize) -> Result<RecordBatch> {
        let batch = self.get(position)?;
        if let Entry::InMemory(_, bytes) = std::mem::replace(&mut self.entries[position], Entry::Taken) {
            self.memory.shrink(bytes);
        }
        Ok(batch)
    }

    /// All batches, each read when it is reached.
    pub fn batches(&self) -> impl Iterator<Item = Result<RecordBatch>> + '_ {
        (0..self.len()).map(|position| self.get(position))
    }

    /// Consumes the store and returns all batches. The memory of each batch is released when it is reached.
    pub fn into_batches(mut self) -> impl Iterator<Item = Result<RecordBatch>> + Send {
        (0..self.len()).map(move |position| self.take(position))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::{DiskSpace, SqlState};
    use arrow::array::{ArrayRef, Int64Array};
    use std::sync::atomic::Ordering;

    fn batch(first: i64) -> RecordBatch {
        let values: ArrayRef = Arc::new(Int64Array::from_iter_values(first..first + 100));
        RecordBatch::try_from_iter([("n", values)]).unwrap()
    }

    #[test]
    fn batches_beyond_the_memory_go_to_a_file_that_has_no_name_and_a_limit() {
        let (directory, memory) = (tempfile::tempdir().unwrap(), MemoryBudget::new(16_000));
        let disk = DiskSpace::open(directory.path(), None, Some(0)).unwrap();
        let files = TemporaryFiles { disk, session_bytes: Arc::default(), limit_bytes: Some(50_000) };
        let mut store = RowStore::new(&memory, "rows", Some(files.clone()));
        (0..20).for_each(|at| store.push(batch(at)).unwrap());
        assert!(store.has_spilled() && memory.used_bytes() < 4_000);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        assert!(store.batches().zip(0..).all(|(found, at)| found.unwrap() == batch(at)));
        let refused = (0..100).find_map(|at| store.push(batch(at)).err()).unwrap();
        assert_eq!(refused.state(), SqlState::CONFIGURATION_LIMIT_EXCEEDED);
        (0..store.len()).for_each(|at| drop(store.take(at).unwrap()));
        assert!(files.session_bytes.load(Ordering::Relaxed) < 10_000, "only the last file is left");
        drop(store);
        assert_eq!((memory.used_bytes(), files.session_bytes.load(Ordering::Relaxed)), (0, 0));
    }
}
