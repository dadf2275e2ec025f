//! A sorted run: the keys of a segment's or a chunk's rows with their positions, searched in place.
//!
//! A frame whose body is: entries u64 | bytes of each key u64, or 0 if they differ | entries × position u32 | if they differ,
//! entries × end of the key u64 | the keys.

use super::OrderDef;
use super::key::{KEY_BYTES_MAX, encode};
use super::reach::UpperBounds;
use crate::LookupCode;
use crate::frame::Format;
use crate::indexes::ranged::{RangedFile, SortedArrays, SortedPages};
use crate::indexes::scratch::run_bytes_max;
use crate::indexes::sorted_runs::SortedRuns;
use crate::lazy::Lazy;
use crate::objects::{ObjectMap, ObjectWriter, Objects};
use arrow::array::ArrayRef;
use bytes::Bytes;
use quiver_base::{ColumnId, Error, IndexId, MemoryBudget, Reservation, Result};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

const FORMAT: Format = Format { magic: *b"QVOI", version: 2, name: "ordered index" };
/// The bytes of a file before its positions.
const FILE_HEAD_BYTES: usize = 24;
const END_BYTES: usize = 8;
const POSITION_BYTES: usize = 4;
/// This many bytes of a key are packed with the entry's number into one integer for sorting.
const HEAD_BYTES: usize = 12;

/// The column and code under which manifests list these files. Releases without ordered indexes keep such files, treating them as
/// files of an index whose kind has no others of this code.
pub(crate) const ORDERED: (ColumnId, LookupCode) = (ColumnId(0), LookupCode::Order);

/// Indexes that were made in memory.
pub(crate) type Orders = Lazy<IndexId, Arc<OrderIndex>>;

/// Collects keys as rows are added.
#[derive(Debug)]
pub(crate) struct OrderBuilder {
    keys: Vec<u8>,
    /// Where each key begins, and where the last one ends.
    offsets: Vec<usize>,
    positions: Vec<u32>,
    /// Rows so far, those without an entry included.
    rows: u32,
    memory: Reservation,
    /// Provides the scratch file, if the builder is for the file of a segment.
    objects: Option<Arc<Objects>>,
    /// The entries that have been spilled.
    runs: Option<SortedRuns>,
}

impl OrderBuilder {
    /// A builder for [`OrderBuilder::write`], whose memory is bounded.
    pub(crate) fn for_file(memory: &Arc<MemoryBudget>, objects: &Arc<Objects>) -> OrderBuilder {
        OrderBuilder { objects: Some(objects.clone()), ..OrderBuilder::new(memory) }
    }

    pub(crate) fn new(memory: &Arc<MemoryBudget>) -> OrderBuilder {
        OrderBuilder {
            keys: Vec::new(),
            offsets: vec![0],
            positions: Vec::new(),
            rows: 0,
            memory: memory.empty(),
            objects: None,
            runs: None,
        }
    }

    /// Adds rows by their values of [`OrderDef::columns`].
    pub(crate) fn add(&mut self, def: &OrderDef, columns: &[ArrayRef]) -> Result<()> {
        let rows = columns.first().map_or(0, |column| column.len());
        let condition = columns.get(def.keys.len());
        for row in (0..rows).filter(|row| condition.is_none_or(|condition| condition.is_valid(*row))) {
            let start = self.keys.len();
            for (key, values) in def.keys.iter().zip(columns) {
                encode(key, values.as_ref(), row, &mut self.keys)?;
            }
            self.keys.truncate(start + KEY_BYTES_MAX);
            self.offsets.push(self.keys.len());
            self.positions.push(self.rows + row as u32);
        }
        self.rows += rows as u32;
        // Count the collected entries, the integers that are sorted, and the frame.
        let entry_bytes = END_BYTES + 2 * POSITION_BYTES + size_of::<u128>();
        let bytes = 2 * self.keys.len() + self.positions.len() * entry_bytes;
        if self.objects.is_some() && bytes > run_bytes_max(self.memory.budget()) {
            return self.spill();
        }
        match self.memory.try_grow("an ordered index", bytes - self.memory.bytes()) {
            Err(_) if self.objects.is_some() => self.spill(),
            reserved => reserved,
        }
    }

    /// Moves the entries from memory to a run in the scratch file.
    fn spill(&mut self) -> Result<()> {
        let Some(objects) = self.objects.as_ref().filter(|_| !self.positions.is_empty()) else {
            return Ok(());
        };
        let mut runs = self.runs.take().map_or_else(|| SortedRuns::new(objects), Ok)?;
        runs.append(
            self.sorted().into_iter().map(|entry| (self.key(entry), self.positions[entry as usize])),
        )?;
        (self.keys, self.offsets, self.positions, self.runs) = (Vec::new(), vec![0], Vec::new(), Some(runs));
        self.memory.resize_unchecked(0);
        Ok(())
    }

    fn key(&self, entry: u32) -> &[u8] {
        &self.keys[self.offsets[entry as usize]..self.offsets[entry as usize + 1]]
    }

    /// The numbers of the entries in the order of their keys.
    fn sorted(&self) -> Vec<u32> {
        let mut entries: Vec<u32> = (0..self.positions.len() as u32).collect();
        if entries.is_sorted_by_key(|entry| self.key(*entry)) {
            return entries;
        }
        let first = self.key(0);
        let shared = entries.iter().fold(first.len(), |shared, entry| {
            first[..shared].iter().zip(self.key(*entry)).take_while(|(a, b)| a == b).count()
        });
        let mut has_tails = false;
        let head = |entry: u32| {
            let (key, mut head) = (&self.key(entry)[shared..], [0; size_of::<u128>()]);
            has_tails |= key.len() > HEAD_BYTES;
            let len = key.len().min(HEAD_BYTES);
            head[..len].copy_from_slice(&key[..len]);
            u128::from_be_bytes(head) | u128::from(entry)
        };
        let mut heads: Vec<u128> = entries.drain(..).map(head).collect();
        heads.sort_unstable();
        if has_tails {
            for ties in heads.chunk_by_mut(|a, b| a >> u32::BITS == b >> u32::BITS) {
                ties.sort_unstable_by_key(|head| (self.key(*head as u32), *head));
            }
        }
        entries.extend(heads.into_iter().map(|head| head as u32));
        entries
    }

    fn frame(&self) -> Vec<u8> {
        let entries = self.sorted();
        let width = entries.first().map_or(0, |entry| self.key(*entry).len());
        let is_fixed = self.offsets.windows(2).all(|key| key[1] - key[0] == width);
        let (width, end_bytes) = if is_fixed { (width, 0) } else { (0, END_BYTES) };
        let mut frame = FORMAT.start();
        frame.reserve_exact(self.keys.len() + entries.len() * (POSITION_BYTES + end_bytes) + 24);
        frame.extend((entries.len() as u64).to_le_bytes());
        frame.extend((width as u64).to_le_bytes());
        entries.iter().for_each(|entry| frame.extend(self.positions[*entry as usize].to_le_bytes()));
        if !is_fixed {
            let mut end = 0;
            for entry in &entries {
                end += self.key(*entry).len() as u64;
                frame.extend(end.to_le_bytes());
            }
        }
        entries.iter().for_each(|entry| frame.extend_from_slice(self.key(*entry)));
        FORMAT.finish(frame)
    }

    /// Writes the file of a segment.
    pub(crate) fn write(mut self, out: &mut ObjectWriter) -> Result<()> {
        if self.runs.is_some() {
            self.spill()?;
        }
        match &mut self.runs {
            Some(runs) => write_merged(runs, out),
            None => out.append(&self.frame()),
        }
    }

    /// An index that lives in memory only.
    pub(crate) fn build(mut self) -> Result<OrderIndex> {
        let frame = Bytes::from(self.frame());
        self.memory.shrink(self.memory.bytes().saturating_sub(frame.len()));
        OrderIndex::decode(frame, self.rows, Source::Memory(self.memory))
    }
}

/// Writes the frame of [`OrderBuilder::frame`] in pieces, with one merge of the runs for each of its arrays.
fn write_merged(runs: &mut SortedRuns, out: &mut ObjectWriter) -> Result<()> {
    let mut frame = FORMAT.writer(out);
    frame.put(&(runs.entries as u64).to_le_bytes())?;
    frame.put(&(runs.width().unwrap_or(0) as u64).to_le_bytes())?;
    runs.merge(|(_, position)| frame.put(&position.to_le_bytes()))?;
    if runs.width().is_none() {
        let mut end = 0;
        runs.merge(|(key, _)| {
            end += key.len() as u64;
            frame.put(&end.to_le_bytes())
        })?;
    }
    runs.merge(|(key, _)| frame.put(key))?;
    frame.finish()
}

/// Owns the memory or the file that an index reads.
#[derive(Debug)]
enum Source {
    Memory(#[allow(dead_code, reason = "counts as long as it lives")] Reservation),
    File(Arc<ObjectMap>),
    /// The arrays of the index are empty, and their failed bounds checks lead here. Other sources thus need no further branch.
    Ranged(Box<SortedPages>),
}

/// An opened run.
#[derive(Debug)]
pub(crate) struct OrderIndex {
    /// The length of each key in bytes, or 0 if the lengths differ and `ends` has them.
    width: usize,
    ends: Bytes,
    keys: Bytes,
    positions: Bytes,
    source: Source,
    pub(super) upper_bounds: OnceLock<UpperBounds>,
}

impl OrderIndex {
    /// Opens the file of a segment of `rows` rows.
    pub(crate) fn open(map: &Arc<ObjectMap>, rows: u32) -> Result<OrderIndex> {
        let index = OrderIndex::decode(map.bytes(), rows, Source::File(map.clone()))?;
        index.intact().map(|()| index)
    }

    /// Opens a file that a single reader reads by range.
    pub(crate) fn ranged(file: RangedFile) -> Result<OrderIndex> {
        let (ends, keys, positions) = Default::default();
        Ok(OrderIndex {
            width: 1,
            ends,
            keys,
            positions,
            source: Source::Ranged(Box::new(SortedPages::open(file)?)),
            upper_bounds: OnceLock::new(),
        })
    }

    /// The directory for the outline of a file.
    pub(crate) fn directory(file: &[u8]) -> Result<Vec<u8>> {
        let mut reader = FORMAT.open(file)?;
        let (entries, width) = (reader.u64()? as usize, reader.u64()? as usize);
        let after = FILE_HEAD_BYTES + entries * POSITION_BYTES;
        let (ends, keys) = if width == 0 { (after, after + entries * END_BYTES) } else { (0, after) };
        Ok(SortedArrays { width, positions: FILE_HEAD_BYTES, ends, keys }.directory(file, entries, |key| key))
    }

    #[inline]
    fn pages(&self) -> Option<&SortedPages> {
        if let Source::Ranged(pages) = &self.source { Some(pages) } else { None }
    }

    /// Reads the pages for searches of several ranges in one round trip, if the file is read by range.
    pub(crate) fn prefetch(&self, ranges: &[Range<Vec<u8>>]) -> Result<()> {
        let Some(pages) = self.pages() else { return Ok(()) };
        pages.prefetch_ends(ranges.iter().map(|keys| around(pages, keys)));
        pages.intact()
    }

    /// Reads the rows of ranges of entries in one round trip, if the file is read by range.
    pub(crate) fn prefetch_positions(&self, entries: &[Range<usize>]) {
        if let Some(pages) = self.pages() {
            pages.prefetch_positions(entries.iter().cloned());
        }
    }

    fn decode(frame: Bytes, rows: u32, source: Source) -> Result<OrderIndex> {
        let mut reader = FORMAT.open(&frame)?;
        let (entries, width) = (reader.u64()?, reader.u64()?);
        if entries > u64::from(rows) || width > KEY_BYTES_MAX as u64 {
            return Err(Error::corrupt("ordered index: its row count does not match the segment"));
        }
        let (entries, width) = (entries as usize, width as usize);
        let positions = frame.slice_ref(reader.bytes(entries * POSITION_BYTES)?);
        let ends = frame.slice_ref(reader.bytes(if width == 0 { entries * END_BYTES } else { 0 })?);
        let bytes = ends.last_chunk().map_or(entries * width, |end| u64::from_le_bytes(*end) as usize);
        let keys = frame.slice_ref(reader.bytes(bytes)?);
        reader.end()?;
        let index = OrderIndex { width, ends, keys, positions, source, upper_bounds: OnceLock::new() };
        match (0..index.len()).any(|at| index.position(at) >= rows) {
            true => Err(Error::corrupt("ordered index: reference to a row that is not in the segment")),
            false => Ok(index),
        }
    }

    /// Fails with XX001 if the file is damaged. Call it after a search, before its result is used.
    pub(crate) fn intact(&self) -> Result<()> {
        match &self.source {
            Source::Memory(_) => Ok(()),
            Source::File(map) => map.intact(),
            Source::Ranged(pages) => pages.intact(),
        }
    }

    pub(crate) fn is_whole(&self) -> bool {
        match &self.source {
            Source::Memory(_) => true,
            Source::File(map) => map.is_whole(),
            Source::Ranged(_) => false,
        }
    }

    /// The number of entries.
    pub(crate) fn len(&self) -> usize {
        self.pages().map_or(self.positions.len() / POSITION_BYTES, SortedPages::len)
    }

    /// The row of an entry.
    #[inline]
    pub(crate) fn position(&self, at: usize) -> u32 {
        match self.positions.as_chunks().0.get(at) {
            Some(bytes) => u32::from_le_bytes(*bytes),
            None => self.pages().map_or(u32::MAX, |pages| pages.position(at)),
        }
    }

    /// The key of an entry.
    #[inline]
    pub(super) fn key(&self, at: usize) -> &[u8] {
        let end =
            |at: usize| self.ends.as_chunks().0.get(at).map_or(0, |end| u64::from_le_bytes(*end) as usize);
        let bytes = match self.width {
            0 => at.checked_sub(1).map_or(0, end)..end(at),
            width => at * width..(at + 1) * width,
        };
        self.keys.get(bytes).unwrap_or_else(|| self.pages().map_or(&[], |pages| pages.key(at)))
    }

    /// The entries whose keys are in a range.
    pub(super) fn between(&self, keys: &Range<Vec<u8>>) -> Range<usize> {
        if let Some(pages) = self.pages() {
            pages.prefetch_ends(Some(around(pages, keys)));
            let end = pages.partition_point(0..pages.len(), |key| *key < *keys.end);
            return pages.partition_point(0..end, |key| *key < *keys.start)..end;
        }
        let Range { mut start, mut end } = 0..self.len();
        // The searches for both ends share their steps until they reach an entry within the range.
        while start < end {
            let middle = start.midpoint(end);
            match self.key(middle) {
                key if *key < *keys.start => start = middle + 1,
                key if *key >= *keys.end => end = middle,
                _ => {
                    let first = self.partition_point(start..middle, |key| *key < *keys.start);
                    return first..self.partition_point(middle + 1..end, |key| *key < *keys.end);
                }
            }
        }
        start..start
    }

    /// The first of `entries` for whose key `is_before` is false.
    pub(super) fn partition_point(&self, entries: Range<usize>, is_before: impl Fn(&[u8]) -> bool) -> usize {
        if let Some(pages) = self.pages() {
            return pages.partition_point(entries, is_before);
        }
        let Range { mut start, mut end } = entries;
        while start < end {
            let middle = start.midpoint(end);
            if is_before(self.key(middle)) { start = middle + 1 } else { end = middle }
        }
        start
    }
}

/// The entries that may have a key in a range, as far as the directory tells.
fn around(pages: &SortedPages, keys: &Range<Vec<u8>>) -> Range<usize> {
    pages.around(|key| *key < *keys.start).start..pages.around(|key| *key < *keys.end).end
}
