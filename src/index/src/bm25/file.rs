//! An opened BM25 file: its footer, the lengths of its texts and the look-up of terms.
//!
//! ```text
//! file:    magic | (postings of up to 32 terms | their dictionary page)… | tables | footer
//! tables:  lengths | long lengths | directory of pages | first terms of pages | checksum
//! ```

use super::dictionary::{Entry, PageReader};
use super::encoding::{CHECKSUM_BYTES, Input, check_seal, damaged, seal};
use super::live::LiveCounts;
use crate::Mapped;
use parking_lot::Mutex;
use quiver_base::{Error, Result};
use std::cmp::Ordering;
use std::ops::Range;

pub(super) const MAGIC: [u8; 8] = *b"QVBM25IX";
const VERSION: u32 = 1;
pub(super) const FOOTER_BYTES: usize = 52;
/// In the table of lengths: the text is NULL, or the row is not in a partial index.
pub(super) const NULL_LENGTH: u16 = u16::MAX;
/// In the table of lengths: the length is at least this, and is listed among the long ones.
pub(super) const LONG_LENGTH: u16 = u16::MAX - 1;
/// A row and its length.
pub(super) const LONG_BYTES: usize = 8;
/// The offset of a page, its size, and the end of its first term among the first terms.
pub(super) const DIRECTORY_BYTES: usize = 16;

/// The end of a file, which says where everything else is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Footer {
    pub(super) rows: u32,
    /// Rows whose text is not NULL.
    pub(super) documents: u32,
    pub(super) total_length: u64,
    pub(super) tables_offset: u64,
    pub(super) long_lengths: u32,
    pub(super) pages: u32,
    pub(super) first_terms_bytes: u32,
}

impl Footer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(FOOTER_BYTES);
        bytes.extend([self.total_length, self.tables_offset].into_iter().flat_map(u64::to_le_bytes));
        let counts =
            [self.rows, self.documents, self.long_lengths, self.pages, self.first_terms_bytes, VERSION];
        bytes.extend(counts.into_iter().flat_map(u32::to_le_bytes));
        bytes.extend(MAGIC);
        seal(&mut bytes);
        bytes
    }

    pub(super) fn decode(file: &[u8]) -> Result<Footer> {
        let bytes = file.last_chunk::<FOOTER_BYTES>().filter(|_| file.starts_with(&MAGIC));
        let bytes = bytes.ok_or_else(|| damaged("unrecognized file format"))?;
        check_seal(bytes, "the footer")?;
        let mut input = Input(bytes);
        let footer = Footer {
            total_length: input.u64()?,
            tables_offset: input.u64()?,
            rows: input.u32()?,
            documents: input.u32()?,
            long_lengths: input.u32()?,
            pages: input.u32()?,
            first_terms_bytes: input.u32()?,
        };
        match (input.u32()?, input.array()?) {
            (VERSION, MAGIC) => Ok(footer),
            (version, MAGIC) => Err(Error::unsupported(format!("BM25 index format {version}"))),
            _ => Err(damaged("unrecognized file format")),
        }
    }
}

/// The BM25 index of a segment, or of rows in memory. It is searched in place.
#[derive(Debug)]
pub struct Bm25Index {
    bytes: Mapped,
    pub(super) footer: Footer,
    lengths: Range<usize>,
    long_lengths: Range<usize>,
    directory: Range<usize>,
    first_terms: Range<usize>,
    pub(super) live: Mutex<LiveCounts>,
}

impl Bm25Index {
    /// Opens a file, and checks its footer and its tables. [`Bm25Index::verify`] checks the rest.
    pub fn open(bytes: Mapped) -> Result<Bm25Index> {
        let footer = Footer::decode(&bytes)?;
        let mut end = footer.tables_offset as usize;
        let mut table = |count: u32, width: usize| {
            let start = end;
            end = end.saturating_add(count as usize * width);
            start..end
        };
        let (lengths, long_lengths) = (table(footer.rows, 2), table(footer.long_lengths, LONG_BYTES));
        let (directory, first_terms) =
            (table(footer.pages, DIRECTORY_BYTES), table(footer.first_terms_bytes, 1));
        if end.saturating_add(CHECKSUM_BYTES + FOOTER_BYTES) != bytes.len() {
            return Err(damaged("the size of the file does not fit its footer"));
        }
        check_seal(&bytes[lengths.start..end + CHECKSUM_BYTES], "the tables")?;
        Ok(Bm25Index { bytes, footer, lengths, long_lengths, directory, first_terms, live: Mutex::default() })
    }

    /// The number of rows, including those without a text.
    pub fn rows(&self) -> u32 {
        self.footer.rows
    }

    /// Whether a row has a text that is not NULL.
    pub fn has_text(&self, row: u32) -> bool {
        self.lengths().get(row).is_some()
    }

    /// Whether all reads so far have returned the file's true bytes; see [`Mapped::is_whole`].
    pub fn is_whole(&self) -> bool {
        self.bytes.is_whole()
    }

    /// Compares the dictionary and all postings with their checksums.
    pub fn verify(&self) -> Result<()> {
        for page in 0..self.footer.pages as usize {
            check_seal(self.page(page)?, "a dictionary page")?;
            let mut reader = self.read_page(page)?;
            while let Some(entry) = reader.advance()? {
                if entry.offset.is_some() {
                    check_seal(entry.bytes, "a term's postings")?;
                }
            }
        }
        Ok(())
    }

    /// The directory from which an [`Excerpt`](super::Excerpt) knows the ranges of terms: the file without its postings, pages
    /// and lengths.
    pub fn range_directory(&self) -> Vec<u8> {
        [&MAGIC[..], &self.bytes[self.directory.start..]].concat()
    }

    pub(super) fn lengths(&self) -> Lengths<'_> {
        Lengths {
            short: self.bytes[self.lengths.clone()].as_chunks().0,
            long: self.bytes[self.long_lengths.clone()].as_chunks().0,
        }
    }

    /// Looks up a term.
    pub(super) fn entry(&self, term: &str) -> Result<Option<Entry<'_>>> {
        let Some(page) = self.pages().find(term.as_bytes())? else { return Ok(None) };
        let mut reader = self.read_page(page)?;
        while let Some(entry) = reader.advance()? {
            match reader.term.as_slice().cmp(term.as_bytes()) {
                Ordering::Less => {}
                Ordering::Equal => return Ok(Some(entry)),
                Ordering::Greater => break,
            }
        }
        Ok(None)
    }

    pub(super) fn read_page(&self, page: usize) -> Result<PageReader<'_>> {
        PageReader::new(&self.bytes, 0, self.page(page)?)
    }

    fn page(&self, page: usize) -> Result<&[u8]> {
        let bytes = self.bytes.get(self.pages().range(page)?);
        bytes.ok_or_else(|| damaged("a dictionary page lies outside the file"))
    }

    fn pages(&self) -> PageDirectory<'_> {
        PageDirectory {
            entries: &self.bytes[self.directory.clone()],
            first_terms: &self.bytes[self.first_terms.clone()],
        }
    }
}

/// The offsets and the first terms of the dictionary pages.
pub(super) struct PageDirectory<'a> {
    pub(super) entries: &'a [u8],
    pub(super) first_terms: &'a [u8],
}

impl PageDirectory<'_> {
    /// The only page that may have a term.
    pub(super) fn find(&self, term: &[u8]) -> Result<Option<usize>> {
        let (mut low, mut high) = (0, self.entries.len() / DIRECTORY_BYTES);
        while low < high {
            let middle = low.midpoint(high);
            if self.first_term(middle)? <= term {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low.checked_sub(1))
    }

    /// Where a page is in the file.
    pub(super) fn range(&self, page: usize) -> Result<Range<usize>> {
        let (offset, size, _) = self.entry(page)?;
        Ok(offset..offset.saturating_add(size))
    }

    fn first_term(&self, page: usize) -> Result<&[u8]> {
        let start = if page == 0 { 0 } else { self.entry(page - 1)?.2 };
        let term = self.first_terms.get(start..self.entry(page)?.2);
        term.ok_or_else(|| damaged("a first term lies outside its table"))
    }

    fn entry(&self, page: usize) -> Result<(usize, usize, usize)> {
        let mut input = Input(self.entries);
        input.bytes(page * DIRECTORY_BYTES)?;
        Ok((input.u64()? as usize, input.u32()? as usize, input.u32()? as usize))
    }
}

/// The exact number of terms in each row's text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lengths<'a> {
    short: &'a [[u8; 2]],
    long: &'a [[u8; LONG_BYTES]],
}

impl Lengths<'_> {
    /// The length of a row's text; `None` if it is NULL.
    #[inline]
    pub(super) fn get(&self, row: u32) -> Option<u32> {
        match u16::from_le_bytes(*self.short.get(row as usize)?) {
            length if length < LONG_LENGTH => Some(length.into()),
            _ => self.long(row),
        }
    }

    #[cold]
    fn long(&self, row: u32) -> Option<u32> {
        let at = self.long.binary_search_by_key(&row, |entry| u64::from_le_bytes(*entry) as u32).ok()?;
        Some((u64::from_le_bytes(self.long[at]) >> 32) as u32)
    }
}
