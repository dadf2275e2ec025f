//! A page of the term dictionary: a few terms in byte order, each with the number and the place of its postings.
//!
//! ```text
//! page:   offset of the first postings outside the page | entries | checksum
//! entry:  bytes shared with the previous term | length of the rest | rest | postings | their bytes | the postings, if they are short
//! ```

use super::encoding::{CHECKSUM_BYTES, Input, damaged, put_varint, seal};
use super::postings::Postings;
use quiver_base::Result;

/// The terms of a full page.
pub(super) const PAGE_TERMS: usize = 32;
/// Postings of up to this size are stored in the page. Most terms are rare, and this saves them a checksum and a second read.
pub(super) const INLINE_BYTES_MAX: usize = 16;

/// A page that is being filled.
#[derive(Debug, Default)]
pub(super) struct PageWriter {
    bytes: Vec<u8>,
    previous: Vec<u8>,
    /// The number of terms in the page.
    pub(super) terms: usize,
}

impl PageWriter {
    /// Adds a term. Unless its postings are short, they are written at `offset` in the file, directly after those of the previous
    /// term.
    pub(super) fn add(&mut self, term: &[u8], count: u32, postings: &[u8], offset: u64) {
        if self.terms == 0 {
            self.bytes.clear();
            self.previous.clear();
            put_varint(&mut self.bytes, offset);
        }
        let shared = term.iter().zip(&self.previous).take_while(|(a, b)| a == b).count();
        put_varint(&mut self.bytes, shared as u64);
        put_varint(&mut self.bytes, (term.len() - shared) as u64);
        self.bytes.extend_from_slice(&term[shared..]);
        put_varint(&mut self.bytes, count.into());
        put_varint(&mut self.bytes, postings.len() as u64);
        if postings.len() <= INLINE_BYTES_MAX {
            self.bytes.extend_from_slice(postings);
        }
        term.clone_into(&mut self.previous);
        self.terms += 1;
    }

    /// Returns the page's bytes. The next term begins a new page.
    pub(super) fn finish(&mut self) -> &[u8] {
        self.terms = 0;
        seal(&mut self.bytes);
        &self.bytes
    }
}

/// The dictionary entry of a term.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry<'a> {
    /// How many rows contain the term, dead ones included.
    pub(super) count: u32,
    /// The postings. They end with a checksum if they have an offset.
    pub(super) bytes: &'a [u8],
    /// Where the postings are in the file, if they are outside the page.
    pub(super) offset: Option<u64>,
}

impl<'a> Entry<'a> {
    pub(super) fn postings(&self) -> Result<Postings<'a>> {
        Postings::new(self.count, self.bytes)
    }
}

/// Reads the entries of a page in order.
#[derive(Debug)]
pub(super) struct PageReader<'a> {
    entries: Input<'a>,
    /// The file from the next postings on, and their offset.
    outside: Input<'a>,
    offset: u64,
    /// The term of the entry that was read last.
    pub(super) term: Vec<u8>,
}

impl<'a> PageReader<'a> {
    /// `file` has the file's bytes from the offset `start` on, at least up to the page.
    pub(super) fn new(file: &'a [u8], start: usize, page: &'a [u8]) -> Result<PageReader<'a>> {
        let mut entries = Input(&page[..page.len().saturating_sub(CHECKSUM_BYTES)]);
        let (offset, mut outside) = (entries.varint()?, Input(file));
        outside.bytes((offset as usize).wrapping_sub(start))?;
        Ok(PageReader { entries, outside, offset, term: Vec::new() })
    }

    /// Reads the next entry, if the page has one.
    pub(super) fn advance(&mut self) -> Result<Option<Entry<'a>>> {
        if self.entries.0.is_empty() {
            return Ok(None);
        }
        let (shared, rest) = (self.entries.varint()? as usize, self.entries.varint()? as usize);
        if shared > self.term.len() {
            return Err(damaged("a term shares more bytes than the previous one has"));
        }
        self.term.truncate(shared);
        self.term.extend_from_slice(self.entries.bytes(rest)?);
        let (count, size) = (self.entries.varint()? as u32, self.entries.varint()? as usize);
        if size <= INLINE_BYTES_MAX {
            return Ok(Some(Entry { count, bytes: self.entries.bytes(size)?, offset: None }));
        }
        let entry = Entry { count, bytes: self.outside.bytes(size)?, offset: Some(self.offset) };
        self.offset += size as u64;
        Ok(Some(entry))
    }
}
