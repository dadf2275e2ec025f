//! An inverted file: the rows of a segment that have each term, with the term's positions in them. It is searched in place, and
//! treats terms as opaque bytes.
//!
//! The file is a frame whose body is: rows u32 | count bits u32 | terms u64 | (terms + 1) × record offset u64 | records, in the
//! order of their terms. A record is: term length | term | number of postings | skips | postings. Lengths and counts are varints.
//! A skip is the least row of a block of 64 postings (u32) and the block's offset (u32), and the first block has none. A posting
//! is a varint with the gap to the previous row above the count bits, which hold the number of positions up to 3. From 3 on, the
//! number follows as a varint. Then come the positions, two bytes each.

use crate::frame::Format;
use crate::indexes::ranged::{SortedArrays, SortedPages};
use crate::objects::ObjectMap;
use bytes::Bytes;
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use std::ops::Range;
use std::sync::Arc;

pub(super) const FORMAT: Format = Format { magic: *b"QVTI", version: 1, name: "term index" };
/// The bytes of a file before its offsets.
const HEAD_BYTES: usize = 24;
pub(super) const BLOCK_POSTINGS: u32 = 64;
/// The count bits of a file with positions, and the count that says that the real one follows.
pub(super) const COUNT_BITS: u32 = 2;
pub(super) const COUNT_FOLLOWS: u64 = 3;
/// The row of a cursor that has passed its last posting.
pub(super) const END: u32 = u32::MAX;

/// The positions of a term in one row.
pub(super) type Positions<'a> = &'a [[u8; 2]];

#[inline]
fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let (mut value, mut shift) = (0, 0);
    loop {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(value);
        }
        shift += 7;
    }
}

/// Takes the term off the front of a record.
#[inline]
fn take_term<'a>(record: &mut &'a [u8]) -> Option<&'a [u8]> {
    let bytes = usize::try_from(take_varint(record)?).ok()?;
    record.split_off(..bytes)
}

/// The records that may have a term or a prefix, as far as the directory tells.
fn around(pages: &SortedPages, term: &[u8], is_prefix: bool) -> Range<usize> {
    let is_not_after = |own: &[u8]| own <= term || is_prefix && own.starts_with(term);
    let first = pages.around(|mut record| take_term(&mut record) < Some(term));
    first.start..pages.around(|mut record| take_term(&mut record).is_some_and(is_not_after)).end
}

/// An opened file.
#[derive(Debug)]
pub(crate) struct TermIndex {
    offsets: Bytes,
    records: Bytes,
    rows: u32,
    count_bits: u32,
    map: Option<Arc<ObjectMap>>,
    /// Stands in for the offsets and the records of a file that is read by range.
    pages: Option<Box<SortedPages>>,
    _memory: Option<Reservation>,
}

impl TermIndex {
    /// Opens the file of a segment of `rows` rows.
    pub(super) fn open(map: &Arc<ObjectMap>, rows: u32, memory: &Arc<MemoryBudget>) -> Result<TermIndex> {
        let index = TermIndex::decode(&map.bytes(), rows, memory.empty())?;
        map.intact().map(|()| TermIndex { map: Some(map.clone()), ..index })
    }

    /// Opens a file that a single reader reads by range.
    pub(super) fn ranged(pages: SortedPages, rows: u32, has_positions: bool) -> TermIndex {
        let (offsets, records, map, _memory) = Default::default();
        let count_bits = if has_positions { COUNT_BITS } else { 0 };
        TermIndex { offsets, records, rows, count_bits, map, pages: Some(Box::new(pages)), _memory }
    }

    /// The directory for the outline of a file. Its entries are the records.
    pub(super) fn directory(file: &[u8]) -> Result<Vec<u8>> {
        let mut reader = FORMAT.open(file)?;
        let (_rows, _count_bits, terms) = (reader.u32()?, reader.u32()?, reader.u64()? as usize);
        let arrays =
            SortedArrays { width: 0, positions: 0, ends: HEAD_BYTES + 8, keys: HEAD_BYTES + (terms + 1) * 8 };
        Ok(arrays.directory(file, terms, |record| {
            let mut rest = record;
            take_term(&mut rest);
            &record[..record.len() - rest.len()]
        }))
    }

    /// Reads the lists of several terms or prefixes in one round trip. `terms` is called only for a file that is read by range.
    pub(super) fn prefetch<'t>(&self, terms: impl FnOnce() -> Vec<(&'t [u8], bool)>) {
        if let Some(pages) = &self.pages {
            pages.prefetch(terms().into_iter().map(|(term, is_prefix)| around(pages, term, is_prefix)));
        }
    }

    pub(super) fn decode(frame: &Bytes, rows: u32, memory: Reservation) -> Result<TermIndex> {
        let mut reader = FORMAT.open(frame)?;
        let (stored_rows, count_bits, terms) = (reader.u32()?, reader.u32()?, reader.u64()?);
        if stored_rows != rows || count_bits > COUNT_BITS {
            return Err(Error::corrupt("term index: its header does not match the segment"));
        }
        let length = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let offsets = reader.bytes(length(terms.saturating_add(1).saturating_mul(8)))?;
        let end = offsets.last_chunk().map_or(0, |end| u64::from_le_bytes(*end));
        let (offsets, records) = (frame.slice_ref(offsets), frame.slice_ref(reader.bytes(length(end))?));
        reader.end()?;
        Ok(TermIndex { offsets, records, rows, count_bits, map: None, pages: None, _memory: Some(memory) })
    }

    /// Fails with XX001 if the file is damaged. Call it after a search, before its result is used.
    pub(super) fn intact(&self) -> Result<()> {
        self.pages.as_ref().map_or(Ok(()), |pages| pages.intact())?;
        self.map.as_ref().map_or(Ok(()), |map| map.intact())
    }

    pub(super) fn is_whole(&self) -> bool {
        self.map.as_ref().is_none_or(|map| map.is_whole())
    }

    /// The number of rows in the segment.
    pub(super) fn rows(&self) -> u32 {
        self.rows
    }

    /// The list of a term, or those of all terms that begin with it, in the order of the terms.
    pub(super) fn lists<'a>(&'a self, term: &[u8], is_prefix: bool) -> impl Iterator<Item = List<'a>> {
        let records = match &self.pages {
            Some(pages) => around(pages, term, is_prefix),
            None => 0..self.offsets.len() / 8 - 1,
        };
        let (mut low, mut high) = (records.start, records.end);
        while low < high {
            let middle = low.midpoint(high);
            if self.list(middle).is_some_and(|list| list.term < term) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let is_wanted =
            move |list: &List<'_>| if is_prefix { list.term.starts_with(term) } else { list.term == term };
        (low..records.end).map_while(move |at| self.list(at).filter(is_wanted))
    }

    fn list(&self, at: usize) -> Option<List<'_>> {
        let offset =
            |at: usize| usize::try_from(u64::from_le_bytes(*self.offsets.as_chunks().0.get(at)?)).ok();
        let mut record = match &self.pages {
            Some(pages) => pages.key(at),
            None => self.records.get(offset(at)?..offset(at + 1)?)?,
        };
        let term = take_term(&mut record)?;
        let len = u32::try_from(take_varint(&mut record)?).ok()?;
        let skips = record.split_off(..(len.saturating_sub(1) / BLOCK_POSTINGS) as usize * 8)?.as_chunks().0;
        Some(List { term, len, skips, postings: record, rows: self.rows, count_bits: self.count_bits })
    }
}

/// The postings of one term.
#[derive(Clone, Copy, Debug)]
pub(super) struct List<'a> {
    pub(super) term: &'a [u8],
    /// The number of rows.
    pub(super) len: u32,
    skips: &'a [[u8; 8]],
    postings: &'a [u8],
    rows: u32,
    count_bits: u32,
}

impl<'a> List<'a> {
    /// A cursor at the first posting.
    pub(super) fn cursor(self) -> Cursor<'a> {
        let mut cursor = Cursor { list: self, rest: self.postings, row: 0, positions: &[] };
        cursor.read(0);
        cursor
    }
}

/// A position in a posting list. As an iterator it returns the remaining rows.
#[derive(Debug)]
pub(super) struct Cursor<'a> {
    /// The list, without the skips that have been used.
    list: List<'a>,
    /// The postings after the current one.
    rest: &'a [u8],
    row: u32,
    positions: Positions<'a>,
}

impl<'a> Cursor<'a> {
    pub(super) fn term(&self) -> &'a [u8] {
        self.list.term
    }

    /// Takes the current row with its positions.
    pub(super) fn next_posting(&mut self) -> Option<(u32, Positions<'a>)> {
        let positions = self.positions;
        self.next().map(|row| (row, positions))
    }

    /// Calls `found` for each of the ascending `rows` that the list contains, with its index in `rows`. Each side skips ahead to
    /// the other.
    pub(super) fn intersect(&mut self, rows: &[u32], mut found: impl FnMut(usize, Positions<'a>)) {
        /// This many rows are tried one by one before a binary search.
        const NEAR: usize = 8;
        let mut at = 0;
        while let Some(&row) = rows.get(at) {
            self.seek(row);
            if self.row == row {
                found(at, self.positions);
                at += 1;
            } else {
                let near = rows[at..].iter().take(NEAR).position(|row| *row >= self.row);
                at += near.unwrap_or_else(|| rows[at..].partition_point(|row| *row < self.row));
            }
        }
    }

    /// Moves to the first posting whose row is at least `target`.
    #[inline]
    fn seek(&mut self, target: u32) {
        if self.row >= target {
            return;
        }
        let least_row = |skip: &[u8; 8]| u64::from_le_bytes(*skip) as u32;
        if self.list.skips.first().is_some_and(|skip| least_row(skip) <= target) {
            let passed = self.list.skips.partition_point(|skip| least_row(skip) <= target).max(1);
            let skip = self.list.skips[passed - 1];
            self.list.skips = &self.list.skips[passed..];
            if least_row(&skip) > self.row {
                let offset = (u64::from_le_bytes(skip) >> 32) as usize;
                self.rest = self.list.postings.get(offset..).unwrap_or_default();
                self.read(least_row(&skip));
            }
        }
        while self.row < target {
            self.read(self.row + 1);
        }
    }

    /// Reads the next posting, whose gap counts from `least_row`.
    #[inline]
    fn read(&mut self, least_row: u32) {
        let mut posting = || {
            let head = take_varint(&mut self.rest)?;
            let count = match head & ((1 << self.list.count_bits) - 1) {
                COUNT_FOLLOWS => take_varint(&mut self.rest)?,
                count => count,
            };
            let positions = self.rest.split_off(..usize::from(count as u16) * 2)?.as_chunks().0;
            let row = (head >> self.list.count_bits).saturating_add(least_row.into());
            (row < u64::from(self.list.rows)).then_some((row as u32, positions))
        };
        (self.row, self.positions) = posting().unwrap_or((END, &[]));
    }
}

impl Iterator for Cursor<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        let row = Some(self.row).filter(|row| *row != END)?;
        self.read(row + 1);
        Some(row)
    }
}
