//! Finds the rows of a segment that may have a key. The file holds sorted hashes and positions, and is searched in place. It
//! holds no values, so the caller has to compare those.
//!
//! A frame whose body is: entries u64 | the segment's rows u64 | entries × hash u64, ascending | entries × position u32. Rows
//! with a NULL among the key's values are not in it. Lookup files have the same form, with codes of values in place of hashes.

use super::{Coder, ItemCoder};
use crate::LookupCode;
use crate::frame::Format;
use crate::indexes::scratch::{run_bytes_max, unreadable};
use crate::indexes::sorted_runs::SortedRuns;
use crate::objects::{ObjectMap, ObjectWriter, Objects};
use arrow::array::{Array, ArrayRef};
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

const FORMAT: Format = Format { magic: *b"QVKI", version: 1, name: "key index" };
pub(crate) const HASH_BYTES: usize = 8;
pub(crate) const POSITION_BYTES: usize = 4;
/// The bytes of a file before its hashes, and behind its positions.
const HEAD_BYTES: u64 = 24;
const TAIL_BYTES: u64 = 4;

/// The byte ranges of the hashes and of the positions of some entries in a file. Entries beyond the last are left out.
pub(crate) fn entry_ranges(file_bytes: u64, entries: Range<u64>) -> [Range<u64>; 2] {
    let count = file_bytes.saturating_sub(HEAD_BYTES + TAIL_BYTES) / (HASH_BYTES + POSITION_BYTES) as u64;
    let arrays =
        [(HEAD_BYTES, HASH_BYTES as u64), (HEAD_BYTES + count * HASH_BYTES as u64, POSITION_BYTES as u64)];
    arrays.map(|(start, width)| {
        start + entries.start.min(count) * width..start + entries.end.min(count) * width
    })
}

/// Collects hashes as rows are added.
#[derive(Debug)]
pub(crate) struct KeyIndexBuilder {
    entries: Vec<(u64, u32)>,
    memory: Reservation,
    /// Provides the scratch file, if the builder is for the file of a segment.
    objects: Option<Arc<Objects>>,
    /// The entries that have been spilled. Their hashes are big-endian, so that they sort as bytes.
    runs: Option<SortedRuns>,
}

impl KeyIndexBuilder {
    pub(crate) fn new(memory: &Arc<MemoryBudget>) -> KeyIndexBuilder {
        KeyIndexBuilder { entries: Vec::new(), memory: memory.empty(), objects: None, runs: None }
    }

    /// Bounds the builder's memory with a scratch file. Only [`KeyIndexBuilder::write`] can finish it then.
    pub(super) fn spill_to(&mut self, objects: &Arc<Objects>) {
        self.objects = Some(objects.clone());
    }

    /// Makes room for more entries.
    pub(crate) fn reserve(&mut self, entries: usize) -> Result<()> {
        let bytes = entries * size_of::<(u64, u32)>();
        if self.objects.is_some() {
            let fits = self.memory.bytes() + bytes <= run_bytes_max(self.memory.budget());
            if fits && self.memory.try_grow("a key index", bytes).is_ok() {
                return Ok(());
            }
            self.spill()?;
        }
        self.memory.try_grow("a key index", bytes)
    }

    /// Moves the entries from memory to a run in the scratch file.
    fn spill(&mut self) -> Result<()> {
        let Some(objects) = self.objects.as_ref().filter(|_| !self.entries.is_empty()) else { return Ok(()) };
        let mut runs = self.runs.take().map_or_else(|| SortedRuns::new(objects), Ok)?;
        self.entries.sort_unstable();
        runs.append(self.entries.iter().map(|(hash, position)| (hash.to_be_bytes(), *position)))?;
        (self.entries, self.runs) = (Vec::new(), Some(runs));
        self.memory.resize_unchecked(0);
        Ok(())
    }

    pub(crate) fn add(&mut self, hash: u64, position: u32) {
        self.entries.push((hash, position));
    }

    /// Adds the codes of a column's values, the first of which is at position `first`.
    pub(crate) fn add_codes(&mut self, column: &ArrayRef, code: LookupCode, first: u32) -> Result<()> {
        if code == LookupCode::Items {
            return self.add_items(column, first);
        }
        let Some(coder) = Coder::new(column, code)? else {
            return Err(Error::internal("values of this type have no order"));
        };
        self.reserve(column.len())?;
        for row in 0..column.len() {
            if let Some(code) = coder.at(row) {
                self.add(code, first + row as u32);
            }
        }
        Ok(())
    }

    fn add_items(&mut self, column: &ArrayRef, first: u32) -> Result<()> {
        let Some(coder) = ItemCoder::new(column)? else {
            return Err(Error::internal("values of this type have no items"));
        };
        for row in 0..column.len() {
            let codes = coder.of(row);
            self.reserve(codes.len())?;
            codes.into_iter().for_each(|code| self.add(code, first + row as u32));
        }
        Ok(())
    }

    /// The content of the file of a segment of `rows` rows.
    pub(crate) fn frame(&mut self, rows: u32) -> Vec<u8> {
        self.entries.sort_unstable();
        let mut frame = FORMAT.start();
        frame.reserve_exact(self.entries.len() * (HASH_BYTES + POSITION_BYTES) + 24);
        frame.extend((self.entries.len() as u64).to_le_bytes());
        frame.extend(u64::from(rows).to_le_bytes());
        self.entries.iter().for_each(|(hash, _)| frame.extend(hash.to_le_bytes()));
        self.entries.iter().for_each(|(_, position)| frame.extend(position.to_le_bytes()));
        self.entries = Vec::new();
        FORMAT.finish(frame)
    }

    /// Writes the file of a segment of `rows` rows.
    pub(crate) fn write(mut self, rows: u32, out: &mut ObjectWriter) -> Result<()> {
        if self.runs.is_some() {
            self.spill()?;
        }
        let Some(runs) = &mut self.runs else { return out.append(&self.frame(rows)) };
        let mut frame = FORMAT.writer(out);
        frame.put(&(runs.entries as u64).to_le_bytes())?;
        frame.put(&u64::from(rows).to_le_bytes())?;
        runs.merge(|(hash, _)| {
            frame.put(&u64::from_be_bytes(hash.try_into().map_err(|_| unreadable())?).to_le_bytes())
        })?;
        runs.merge(|(_, position)| frame.put(&position.to_le_bytes()))?;
        frame.finish()
    }

    /// An index that lives in memory only, of a segment of `rows` rows.
    pub(crate) fn build(mut self, rows: u32) -> Result<KeyIndex> {
        let frame = Bytes::from(self.frame(rows));
        self.memory.shrink(self.memory.bytes().saturating_sub(frame.len()));
        KeyIndex::decode(frame, rows, self.memory)
    }
}

/// An opened index.
#[derive(Debug)]
pub(crate) struct KeyIndex {
    hashes: Bytes,
    positions: Bytes,
    map: Option<Arc<ObjectMap>>,
    /// The number of rows in the segment.
    rows: u32,
    /// Rows without an entry.
    absent: OnceLock<Arc<[u32]>>,
    memory: Mutex<Reservation>,
}

impl KeyIndex {
    /// Opens the file of a segment of `rows` rows.
    pub(crate) fn open(map: &Arc<ObjectMap>, rows: u32, memory: &Arc<MemoryBudget>) -> Result<KeyIndex> {
        let index =
            KeyIndex { map: Some(map.clone()), ..KeyIndex::decode(map.bytes(), rows, memory.empty())? };
        index.intact().map(|()| index)
    }

    /// Fails with XX001 if the file is damaged. Call it after a search, before its result is used.
    pub(crate) fn intact(&self) -> Result<()> {
        self.map.as_ref().map_or(Ok(()), |map| map.intact())
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.map.as_ref().is_none_or(|map| map.is_whole())
    }

    fn decode(frame: Bytes, rows: u32, memory: Reservation) -> Result<KeyIndex> {
        let mut reader = FORMAT.open(&frame)?;
        let (entries, stored_rows) = (reader.u64()?, reader.u64()?);
        let bytes = |size: usize| usize::try_from(entries).unwrap_or(usize::MAX).saturating_mul(size);
        let hashes = frame.slice_ref(reader.bytes(bytes(HASH_BYTES))?);
        let positions = frame.slice_ref(reader.bytes(bytes(POSITION_BYTES))?);
        reader.end()?;
        let (absent, memory) = (OnceLock::new(), Mutex::new(memory));
        let index = KeyIndex { hashes, positions, map: None, rows, absent, memory };
        if stored_rows != u64::from(rows) || (0..index.len()).any(|at| index.position(at) >= rows) {
            return Err(Error::corrupt("key index: its row count does not match the segment"));
        }
        Ok(index)
    }

    /// The number of entries.
    fn len(&self) -> usize {
        self.hashes.len() / HASH_BYTES
    }

    fn hash(&self, at: usize) -> u64 {
        self.hashes.as_chunks().0.get(at).map_or(u64::MAX, |bytes| u64::from_le_bytes(*bytes))
    }

    /// The position of an entry.
    pub(crate) fn position(&self, at: usize) -> u32 {
        self.positions.as_chunks().0.get(at).map_or(u32::MAX, |bytes| u32::from_le_bytes(*bytes))
    }

    /// Positions of the rows with this hash, ascending.
    pub(crate) fn candidates(&self, hash: u64) -> impl Iterator<Item = u32> + '_ {
        let start = self.first_at_least(hash);
        (start..self.len()).take_while(move |at| self.hash(*at) == hash).map(|at| self.position(at))
    }

    /// Whether a row is among entries of one code.
    pub(crate) fn has(&self, entries: &Range<usize>, row: u32) -> bool {
        let (mut low, mut high) = (entries.start, entries.end);
        while low < high {
            let middle = low.midpoint(high);
            if self.position(middle) < row { low = middle + 1 } else { high = middle }
        }
        low < entries.end && self.position(low) == row
    }

    /// The rows without an entry, in ascending order, or `None` if there are more than `most`. The index must have at most one
    /// entry for each row.
    pub(crate) fn absent(&self, most: usize) -> Result<Option<Arc<[u32]>>> {
        let count = (self.rows as usize).saturating_sub(self.len());
        if count > most {
            return Ok(None);
        }
        let mut memory = self.memory.lock();
        if let Some(absent) = self.absent.get() {
            return Ok(Some(absent.clone()));
        }
        memory.try_grow("a list of NULLs", count * size_of::<u32>())?;
        let mut is_absent = vec![true; self.rows as usize];
        for at in 0..self.len() {
            if let Some(is_absent) = is_absent.get_mut(self.position(at) as usize) {
                *is_absent = false;
            }
        }
        let absent = (0..self.rows).zip(is_absent).filter_map(|(row, is_absent)| is_absent.then_some(row));
        Ok(Some(self.absent.get_or_init(|| absent.collect()).clone()))
    }

    /// The entries whose codes are in a range, its ends included.
    pub(crate) fn between(&self, low: u64, high: u64) -> Range<usize> {
        let end = high.checked_add(1).map_or(self.len(), |above| self.first_at_least(above));
        self.first_at_least(low).min(end)..end
    }

    /// Finds the first entry whose hash is at least `hash`. Hashes are spread evenly, so it guesses the position, widens the
    /// range until it contains the entry, and then does a binary search.
    fn first_at_least(&self, hash: u64) -> usize {
        let guess = ((u128::from(hash) * self.len() as u128) >> 64) as usize;
        let (mut low, mut high, mut step) = (guess, guess, 8);
        while low > 0 && self.hash(low - 1) >= hash {
            low = low.saturating_sub(step);
            step *= 2;
        }
        step = 8;
        while high < self.len() && self.hash(high) < hash {
            high = self.len().min(high + step);
            step *= 2;
        }
        while low < high {
            let middle = low.midpoint(high);
            if self.hash(middle) < hash { low = middle + 1 } else { high = middle }
        }
        low
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::objects::{Objects, RealFs};
    use proptest::prelude::*;

    fn index(hashes: &[u64]) -> KeyIndexBuilder {
        let mut builder = KeyIndexBuilder::new(&MemoryBudget::unlimited());
        builder.reserve(hashes.len()).unwrap();
        hashes.iter().enumerate().for_each(|(row, hash)| builder.add(*hash, row as u32));
        builder
    }

    fn scan(hashes: &[u64], wanted: u64) -> Vec<u32> {
        (0..hashes.len()).filter(|row| hashes[*row] == wanted).map(|row| row as u32).collect()
    }

    proptest! {
        #[test]
        fn finds_what_a_scan_finds(
            hashes in proptest::collection::vec(prop_oneof![any::<u64>(), 0u64..5, Just(u64::MAX)], 0..300),
            absent in any::<u64>(),
        ) {
            let dir = tempfile::tempdir().unwrap();
            let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
            let budget = MemoryBudget::unlimited();
            let mut out = objects.create("x.key").unwrap();
            index(&hashes).write(hashes.len() as u32, &mut out).unwrap();
            let object = out.finish().unwrap();
            let opened = KeyIndex::open(&objects.map(&object).unwrap(), hashes.len() as u32, &budget).unwrap();
            let built = index(&hashes).build(hashes.len() as u32).unwrap();
            prop_assert_eq!(opened.len(), hashes.len());
            for wanted in hashes.iter().copied().chain([absent, 0, u64::MAX]) {
                prop_assert_eq!(opened.candidates(wanted).collect::<Vec<_>>(), scan(&hashes, wanted));
                prop_assert_eq!(built.candidates(wanted).collect::<Vec<_>>(), scan(&hashes, wanted));
            }
            prop_assert!(KeyIndex::open(&objects.map(&object).unwrap(), hashes.len() as u32 + 1, &budget).is_err());
        }
    }

    #[test]
    fn an_index_in_memory_is_charged_until_it_is_dropped() {
        let memory = MemoryBudget::new(100_000);
        let mut builder = KeyIndexBuilder::new(&memory);
        builder.reserve(1000).unwrap();
        (0..1000).for_each(|row| builder.add(u64::from(row), row));
        let built = builder.build(1000).unwrap();
        assert_eq!(memory.used_bytes(), 12_028);
        drop(built);
        assert_eq!(memory.used_bytes(), 0);
        assert!(KeyIndexBuilder::new(&memory).reserve(10_000).is_err());
    }
}
