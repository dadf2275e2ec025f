//! Sorted entries of a remote file, read in pages. The directory has the first key of each page, so a search reads one page.
//!
//! ```text
//! directory:  pages | width | offsets of the positions, the ends and the keys | (pages + 1) × start | first keys
//! start:      first entry | offset of its key | its position | offset among the first keys
//! ```
//! All numbers are u64.

use super::RangedFile;
use bytes::Bytes;
use quiver_base::{Error, Result};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::OnceLock;

const HEAD_BYTES: usize = 40;
const START_BYTES: usize = 32;
const END_BYTES: usize = 8;
const POSITION_BYTES: usize = 4;
const PAGE_BYTES_MIN: usize = 4 << 10;
/// A range of up to this many pages is read together with its two ends.
const SHORT_RANGE_PAGES: usize = 8;

/// Where the arrays of a file's entries begin. The offset of an array that the file lacks is 0.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SortedArrays {
    /// The bytes of each key, or 0 if the file has `ends`.
    pub(crate) width: usize,
    /// The row of each entry, as u32.
    pub(crate) positions: usize,
    /// The end of each key among the keys, as u64.
    pub(crate) ends: usize,
    pub(crate) keys: usize,
}

/// The beginning of a page, or the end of the last one.
struct Start {
    entry: usize,
    key: usize,
    position: u32,
    first_key: usize,
}

fn word(bytes: &[u8], at: usize) -> usize {
    bytes.as_chunks().0.get(at).map_or(0, |word| u64::from_le_bytes(*word) as usize)
}

fn position(bytes: &[u8], at: usize) -> u32 {
    bytes.as_chunks().0.get(at).map_or(0, |word| u32::from_le_bytes(*word))
}

/// The first number of a range for which `is_before` is false.
fn bisect(Range { mut start, mut end }: Range<usize>, is_before: impl Fn(usize) -> bool) -> usize {
    while start < end {
        let middle = start.midpoint(end);
        if is_before(middle) { start = middle + 1 } else { end = middle }
    }
    start
}

impl SortedArrays {
    /// The directory of a file. `compared` returns the beginning of a key by which it is sorted.
    pub(crate) fn directory(self, file: &[u8], entries: usize, compared: fn(&[u8]) -> &[u8]) -> Vec<u8> {
        let offset = |entry: usize| match self.width {
            0 => entry.checked_sub(1).map_or(0, |before| word(&file[self.ends..], before)),
            width => entry * width,
        };
        let fixed_bytes =
            usize::from(self.ends > 0) * END_BYTES + usize::from(self.positions > 0) * POSITION_BYTES;
        let bytes_before = |entry: usize| offset(entry) + entry * fixed_bytes;
        let (mut starts, mut first_keys, mut entry) = (Vec::new(), Vec::new(), 0);
        while entry < entries {
            let key = compared(file[self.keys..].get(offset(entry)..offset(entry + 1)).unwrap_or_default());
            let row = if self.positions > 0 { position(&file[self.positions..], entry) } else { 0 };
            starts.push([entry, offset(entry), row as usize, first_keys.len()]);
            first_keys.extend_from_slice(key);
            // A page and the directory are then about equally large, which minimizes their sum.
            let limit =
                bytes_before(entry) + (file.len() * (START_BYTES + key.len())).isqrt().max(PAGE_BYTES_MIN);
            entry = bisect(entry + 1..entries, |next| bytes_before(next + 1) <= limit);
        }
        let head = [starts.len(), self.width, self.positions, self.ends, self.keys];
        starts.push([entries, offset(entries), 0, first_keys.len()]);
        let words = head.iter().chain(starts.as_flattened());
        words.flat_map(|word| (*word as u64).to_le_bytes()).chain(first_keys).collect()
    }
}

/// The arrays of a page.
#[derive(Clone, Copy)]
enum Array {
    Positions,
    Ends,
    Keys,
}

/// The entries of a file, for one reader. After a failed read, entries appear empty and [`SortedPages::intact`] returns the
/// error, as with a damaged mapping.
#[derive(Debug)]
pub(crate) struct SortedPages {
    file: RangedFile,
    arrays: SortedArrays,
    starts: Bytes,
    first_keys: Bytes,
    pages: Vec<OnceLock<Box<[OnceLock<Bytes>; 3]>>>,
    failure: OnceLock<Error>,
}

impl SortedPages {
    pub(crate) fn open(file: RangedFile) -> Result<SortedPages> {
        let directory = file.directory();
        let [pages, width, positions, ends, keys] = std::array::from_fn(|at| word(directory, at));
        if pages >= directory.len().saturating_sub(HEAD_BYTES) / START_BYTES {
            return Err(Error::corrupt("index outline: its directory is truncated"));
        }
        let end = HEAD_BYTES + (pages + 1) * START_BYTES;
        Ok(SortedPages {
            arrays: SortedArrays { width, positions, ends, keys },
            starts: directory.slice(HEAD_BYTES..end),
            first_keys: directory.slice(end..),
            pages: vec![OnceLock::new(); pages],
            failure: OnceLock::new(),
            file,
        })
    }

    /// Fails if a read has failed. Call it before a result is used.
    pub(crate) fn intact(&self) -> Result<()> {
        self.failure.get().map_or_else(|| self.file.intact(), |error| Err(error.clone()))
    }

    /// The number of entries.
    pub(crate) fn len(&self) -> usize {
        self.start(self.pages.len()).entry
    }

    /// The row of an entry.
    #[cold]
    pub(crate) fn position(&self, entry: usize) -> u32 {
        let page = self.page_of(entry);
        position(self.array(page, Array::Positions), entry - self.start(page).entry)
    }

    /// The key of an entry.
    #[cold]
    pub(crate) fn key(&self, entry: usize) -> &[u8] {
        let page = self.page_of(entry);
        let start = self.start(page);
        let at = entry - start.entry;
        let end = |at: usize| word(self.array(page, Array::Ends), at).wrapping_sub(start.key);
        let bytes = match self.arrays.width {
            0 => at.checked_sub(1).map_or(0, end)..end(at),
            width => at * width..(at + 1) * width,
        };
        self.array(page, Array::Keys).get(bytes).unwrap_or_default()
    }

    /// The first of `entries` for whose key `is_before` is false.
    pub(crate) fn partition_point(&self, entries: Range<usize>, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let entries = self.narrow(entries, |page| is_before(self.first_key(page)));
        bisect(entries, |entry| is_before(self.key(entry)))
    }

    /// The entries that a search of the whole file for the partition point of `is_before` has to examine. Reads nothing.
    pub(crate) fn around(&self, is_before: impl Fn(&[u8]) -> bool) -> Range<usize> {
        self.narrow(0..self.len(), |page| is_before(self.first_key(page)))
    }

    /// The entries that may have a row, among some whose positions ascend. Reads nothing.
    pub(crate) fn around_row(&self, entries: &Range<usize>, row: u32) -> Range<usize> {
        let after = self.narrow(entries.clone(), |page| self.start(page).position <= row);
        after.start.saturating_sub(1).max(entries.start)..after.end
    }

    /// Whether a row is among some entries whose positions ascend.
    pub(crate) fn has_row(&self, entries: &Range<usize>, row: u32) -> bool {
        let around = self.around_row(entries, row);
        let at = bisect(around.clone(), |entry| self.position(entry) < row);
        at < around.end && self.position(at) == row
    }

    /// Reads ranges of entries in one round trip.
    pub(crate) fn prefetch(&self, entries: impl IntoIterator<Item = Range<usize>>) {
        self.load(
            entries.into_iter().flat_map(|it| self.pages_of(it)).collect(),
            &[Array::Positions, Array::Ends, Array::Keys],
        );
    }

    /// Reads only the positions of ranges of entries, in one round trip.
    pub(crate) fn prefetch_positions(&self, entries: impl IntoIterator<Item = Range<usize>>) {
        let mut pages = BTreeSet::new();
        // Unlike `collect`, this does not first list a page once for each range.
        pages.extend(entries.into_iter().flat_map(|it| self.pages_of(it)));
        self.load(pages, &[Array::Positions]);
    }

    /// Reads the first and the last page of ranges of entries in one round trip, and all pages of short ranges.
    pub(crate) fn prefetch_ends(&self, entries: impl IntoIterator<Item = Range<usize>>) {
        self.prefetch(entries.into_iter().flat_map(|it| match self.pages_of(it.clone()).len() {
            ..=SHORT_RANGE_PAGES => [it, 0..0],
            _ => [it.start..it.start + 1, it.end - 1..it.end],
        }));
    }

    /// Narrows `entries` to those between the start of the last page for which `is_before` holds and the start of the next page.
    /// `is_before` is called only for pages that begin within `entries`.
    fn narrow(&self, entries: Range<usize>, is_before: impl Fn(usize) -> bool) -> Range<usize> {
        let pages = self.pages_before(entries.start)..self.pages_before(entries.end);
        let next = bisect(pages.clone(), is_before);
        let start = if next > pages.start { self.start(next - 1).entry + 1 } else { entries.start };
        start..if next < pages.end { self.start(next).entry } else { entries.end }
    }

    fn start(&self, page: usize) -> Start {
        let field = |at: usize| word(&self.starts, page * 4 + at);
        Start { entry: field(0), key: field(1), position: field(2) as u32, first_key: field(3) }
    }

    fn first_key(&self, page: usize) -> &[u8] {
        self.first_keys.get(self.start(page).first_key..self.start(page + 1).first_key).unwrap_or_default()
    }

    /// The number of pages that begin before an entry.
    fn pages_before(&self, entry: usize) -> usize {
        bisect(0..self.pages.len(), |page| self.start(page).entry < entry)
    }

    fn page_of(&self, entry: usize) -> usize {
        self.pages_before(entry + 1).saturating_sub(1)
    }

    fn pages_of(&self, entries: Range<usize>) -> Range<usize> {
        if entries.is_empty() { 0..0 } else { self.page_of(entries.start)..self.pages_before(entries.end) }
    }

    fn slot(&self, page: usize, array: Array) -> &OnceLock<Bytes> {
        &self.pages[page].get_or_init(Box::default)[array as usize]
    }

    fn array(&self, page: usize, array: Array) -> &[u8] {
        let slot = self.slot(page, array);
        if slot.get().is_none() {
            self.prefetch(Some(self.start(page).entry..self.start(page + 1).entry));
        }
        slot.get().map_or(&[], |bytes| bytes)
    }

    fn load(&self, pages: BTreeSet<usize>, arrays: &[Array]) {
        let wanted = pages.into_iter().flat_map(|page| arrays.iter().map(move |array| (page, *array)));
        let wanted = wanted.map(|(page, array)| (self.slot(page, array), self.range(page, array)));
        let (slots, ranges): (Vec<_>, Vec<_>) = wanted.filter(|(slot, _)| slot.get().is_none()).unzip();
        if slots.is_empty() || self.failure.get().is_some() {
            return;
        }
        match self.file.read(&ranges) {
            Ok(pieces) => slots.into_iter().zip(pieces).for_each(|(slot, piece)| _ = slot.set(piece)),
            Err(error) => _ = self.failure.set(error),
        }
    }

    fn range(&self, page: usize, array: Array) -> Range<u64> {
        let offset = |start: Start| {
            let (array, within) = match array {
                Array::Positions => (self.arrays.positions, start.entry * POSITION_BYTES),
                Array::Ends => (self.arrays.ends, start.entry * END_BYTES),
                Array::Keys => (self.arrays.keys, start.key),
            };
            if array == 0 { 0 } else { (array + within) as u64 }
        };
        offset(self.start(page))..offset(self.start(page + 1))
    }
}
