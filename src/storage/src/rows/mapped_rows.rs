//! Moves rows that cannot be stored in a segment out of the server's memory: they are written to an unnamed file, which is then
//! mapped.
//!
//! The result is an ordinary batch whose buffers lie in the operating system's page cache, so its readers need no change. The
//! file is removed when the last slice of its rows is dropped.

use super::joined_array::JoinedArray;
use arrow::array::{Array, ArrayData, ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::buffer::Buffer;
use arrow::datatypes::DataType;
use arrow::ipc::reader::StreamDecoder;
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{
    DiskSpace, Error, MemoryBudget, Result, RowStore, SqlState, TemporaryBytes, TemporaryFile,
    TemporaryFiles, check_interrupts,
};
use quiver_index::Mapped;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// Arrow copies buffers that are not aligned.
const ALIGNMENT: usize = 64;
/// Linux allows a process 65,530 mappings by default, and segments need the others.
const MAPPINGS_MAX: usize = 16_384;

static MAPPINGS: AtomicUsize = AtomicUsize::new(0);

/// The mapped files of one session.
#[derive(Debug, Default)]
pub struct MappedRows {
    by_address: Mutex<BTreeMap<usize, Weak<Mapping>>>,
    /// Whether a file that has since been dropped had a read fault. The zeros read from it may have been copied anywhere.
    has_failed: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Mapping {
    bytes: Mapped,
    _counted: TemporaryBytes,
    has_failed: Arc<AtomicBool>,
}

impl Drop for Mapping {
    fn drop(&mut self) {
        MAPPINGS.fetch_sub(1, Ordering::Relaxed);
        self.has_failed.fetch_or(!self.bytes.is_whole(), Ordering::SeqCst);
    }
}

struct Owner(Arc<Mapping>);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl MappedRows {
    /// The size in bytes from which rows are worth a file of their own.
    pub fn threshold_bytes(memory: &MemoryBudget) -> usize {
        (memory.spill_limit_bytes() / 32).clamp(1 << 20, 32 << 20)
    }

    /// Returns the same batches in one mapped file. Fails with 53100 at the disk's reserve.
    pub fn map(
        &self,
        disk: &Arc<DiskSpace>,
        batches: impl IntoIterator<Item = Result<RecordBatch>>,
    ) -> Result<Vec<RecordBatch>> {
        let (file, mut places) = (new_file(disk)?, Vec::new());
        for batch in batches {
            let batch = batch?;
            let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
            writer.write(&batch)?;
            let mut encoded = writer.into_inner()?;
            encoded.resize(encoded.len().next_multiple_of(ALIGNMENT), 0);
            places.push((batch.schema(), file.append(&encoded)?));
        }
        if places.is_empty() {
            return Ok(Vec::new());
        }
        let whole = self.mapped(file)?;
        let decoded = places.into_iter().map(|(schema, place)| {
            // Each batch gets a buffer of its own size, because a sort counts the whole buffer of every batch that it holds.
            let mut part = Buffer::from(whole.slice(place.start as usize..place.end as usize));
            let rows = StreamDecoder::new().decode(&mut part)?.ok_or_else(unreadable)?;
            let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
            Ok(RecordBatch::try_new_with_options(schema, rows.columns().to_vec(), &options)?)
        });
        decoded.collect()
    }

    /// Returns the values of a store, whose batches have one column of type `ty`, as a single array in a mapped file.
    pub fn join(&self, disk: &Arc<DiskSpace>, ty: &DataType, values: &RowStore) -> Result<ArrayRef> {
        let (file, mut array) = (new_file(disk)?, JoinedArray::new(ty));
        for batch in values.batches() {
            check_interrupts()?;
            array.append(batch?.column(0), None)?;
        }
        array.place_in(&file)?;
        for batch in values.batches() {
            check_interrupts()?;
            array.append(batch?.column(0), Some(&file))?;
        }
        array.finish(&self.mapped(file)?)
    }

    fn mapped(&self, file: TemporaryFile) -> Result<Bytes> {
        let (file, counted) = file.into_parts();
        let bytes =
            Mapped::from_open_file(&file).map_err(|it| Error::io("could not map a temporary file", it))?;
        MAPPINGS.fetch_add(1, Ordering::Relaxed);
        let mapping = Arc::new(Mapping { bytes, _counted: counted, has_failed: self.has_failed.clone() });
        let mut all = self.by_address.lock();
        all.retain(|_, it| it.strong_count() > 0);
        all.insert(mapping.bytes.as_ptr() as usize, Arc::downgrade(&mapping));
        drop(all);
        Ok(Bytes::from_owner(Owner(mapping)))
    }

    /// Whether all values of a batch lie in these files.
    pub fn contains(&self, batch: &RecordBatch) -> bool {
        let all = self.by_address.lock();
        !all.is_empty() && batch.columns().iter().all(|column| lies_in(&all, &column.to_data()))
    }

    /// Fails with XX001 if the disk could not read a page of one of the files. Its readers have seen zeros.
    pub fn check(&self) -> Result<()> {
        let is_whole =
            self.by_address.lock().values().filter_map(Weak::upgrade).all(|it| it.bytes.is_whole());
        if is_whole && !self.has_failed.load(Ordering::SeqCst) { Ok(()) } else { Err(unreadable()) }
    }
}

fn new_file(disk: &Arc<DiskSpace>) -> Result<TemporaryFile> {
    if MAPPINGS.load(Ordering::Relaxed) >= MAPPINGS_MAX {
        let message = format!("the server cannot map more than {MAPPINGS_MAX} temporary files");
        return Err(Error::new(SqlState::OUT_OF_MEMORY, message));
    }
    // As in PostgreSQL, `temp_file_limit` does not apply to the rows of tables.
    TemporaryFiles { disk: disk.clone(), session_bytes: Arc::default(), limit_bytes: None }.create()
}

fn lies_in(all: &BTreeMap<usize, Weak<Mapping>>, data: &ArrayData) -> bool {
    let is_mapped = |buffer: &Buffer| {
        let below = all.range(..=buffer.as_ptr() as usize).next_back().and_then(|(_, it)| it.upgrade());
        buffer.is_empty() || below.is_some_and(|it| it.bytes.as_ptr_range().contains(&buffer.as_ptr()))
    };
    data.buffers().iter().all(is_mapped) && data.child_data().iter().all(|child| lies_in(all, child))
}

fn unreadable() -> Error {
    Error::new(SqlState::DATA_CORRUPTED, "could not read the rows of this session from a temporary file")
        .with_hint("Check the disk of the data directory, and start a new session.")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, FixedSizeListArray, StringArray};
    use arrow::datatypes::Float32Type;

    #[test]
    fn rows_are_read_in_place_until_their_last_slice_is_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let (disk, mapped) =
            (DiskSpace::open(directory.path(), None, Some(0)).unwrap(), MappedRows::default());
        let texts: ArrayRef = Arc::new(StringArray::from(vec![Some("one"), None, Some("three")]));
        let vectors = [Some([Some(1.0), Some(2.0)]), None, Some([Some(3.0), Some(4.0)])];
        let vectors: ArrayRef =
            Arc::new(FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(vectors, 2));
        let batch = RecordBatch::try_from_iter([("t", texts), ("v", vectors)]).unwrap();
        let given = [batch.clone(), batch.slice(1, 2)];
        let found = mapped.map(&disk, given.clone().map(Ok)).unwrap();
        assert_eq!(found, given);
        assert!(found.iter().all(|it| mapped.contains(it)) && !mapped.contains(&batch));
        let slice = found[1].slice(1, 1);
        drop(found);
        let mapping = mapped.by_address.lock().values().find_map(Weak::upgrade).unwrap();
        mapping.bytes.mark_damaged();
        assert_eq!(mapped.check().unwrap_err().state(), SqlState::DATA_CORRUPTED);
        drop((slice, mapping));
        assert!(mapped.by_address.lock().values().all(|it| it.strong_count() == 0));
        assert!(mapped.check().is_err());
    }

    #[test]
    fn the_slices_of_any_array_are_joined_in_a_file() {
        use arrow::array::*;
        use arrow::datatypes::{Field, Int32Type};
        let directory = tempfile::tempdir().unwrap();
        let (disk, mapped) =
            (DiskSpace::open(directory.path(), None, Some(0)).unwrap(), MappedRows::default());
        let rows = || (0..100_i32).map(|row| (row % 7 != 3).then_some(row));
        let texts = || rows().map(|row| row.map(|row| "é".repeat(row as usize % 5)));
        let lists = rows().map(|row| row.map(|row| (0..row % 4).map(move |at| (at != 1).then_some(row))));
        let vectors = rows().map(|row| row.map(|row| [Some(row as f32), Some(0.5)]));
        let uuids = rows().map(|row| row.map(|row| [row as u8; 16]));
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Int32Array::from_iter(rows())),
            Arc::new(BooleanArray::from_iter(rows().map(|row| row.map(|row| row % 3 == 0)))),
            Arc::new(StringArray::from_iter(texts())),
            Arc::new(LargeBinaryArray::from_iter(texts())),
            Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists)),
            Arc::new(FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(vectors, 2)),
            Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(uuids, 16).unwrap()),
            Arc::new(StringArray::new_null(100)),
        ];
        let fields = columns.iter().map(|it| Field::new("field", it.data_type().clone(), true)).collect();
        let nulls = Some((0..100).map(|row| row % 10 != 0).collect());
        let records: ArrayRef = Arc::new(StructArray::new(fields, columns.clone(), nulls));
        for array in columns.into_iter().chain([records]) {
            let mut store = RowStore::new(&MemoryBudget::unlimited(), "values", None);
            for (start, len) in [(1, 0), (1, 12), (13, 1), (14, 86)] {
                store
                    .push(RecordBatch::try_from_iter([("value", array.slice(start, len))]).unwrap())
                    .unwrap();
            }
            assert_eq!(&mapped.join(&disk, array.data_type(), &store).unwrap(), &array.slice(1, 99));
        }
    }

    #[test]
    fn a_batch_does_not_count_as_large_as_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let (disk, mapped) =
            (DiskSpace::open(directory.path(), None, Some(0)).unwrap(), MappedRows::default());
        let texts: ArrayRef = Arc::new(StringArray::from(vec!["x".repeat(10_000)]));
        let batch = RecordBatch::try_from_iter([("t", texts)]).unwrap();
        let found = mapped.map(&disk, vec![batch; 100].into_iter().map(Ok)).unwrap();
        assert!(found.iter().all(|it| it.get_array_memory_size() < 50_000));
    }
}
