//! Writes a BM25 file in one pass, from the lengths of the texts and the terms in byte order.

use super::dictionary::{INLINE_BYTES_MAX, PAGE_TERMS, PageWriter};
use super::encoding::seal;
use super::file::{Footer, LONG_LENGTH, MAGIC, NULL_LENGTH};
use super::postings::{self, Posting};
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState};
use std::io::Write;
use std::sync::Arc;

/// Marks a NULL text in the lengths that a writer is given.
pub(super) const NO_TEXT: u32 = u32::MAX;
/// The label of a build's memory reservations.
pub(super) const BUILD: &str = "building a BM25 index";
/// The most bytes for a row while a file is written: its posting of the current term, that posting's encoding, and its stored
/// length.
const ROW_BYTES: usize = 8 + 8 + 2;

/// A file that is being written.
pub(super) struct FileWriter<'a> {
    out: &'a mut dyn Write,
    written: u64,
    lengths: &'a [u32],
    documents: u32,
    total_length: u64,
    page: PageWriter,
    pages: u32,
    directory: Vec<u8>,
    first_terms: Vec<u8>,
    encoded: Vec<u8>,
    memory: Reservation,
}

impl<'a> FileWriter<'a> {
    /// Begins a file over rows with these lengths. The reservation also covers the caller's list of one term's postings.
    pub(super) fn new(
        lengths: &'a [u32],
        memory: &Arc<MemoryBudget>,
        out: &'a mut dyn Write,
    ) -> Result<FileWriter<'a>> {
        let memory = memory.try_reserve(BUILD, lengths.len() * ROW_BYTES)?;
        let present = || lengths.iter().filter(|length| **length != NO_TEXT);
        let written = write(out, &MAGIC)?;
        Ok(FileWriter {
            out,
            written,
            lengths,
            documents: present().count() as u32,
            total_length: present().map(|length| u64::from(*length)).sum(),
            page: PageWriter::default(),
            pages: 0,
            directory: Vec::new(),
            first_terms: Vec::new(),
            encoded: Vec::new(),
            memory,
        })
    }

    /// Adds a term that sorts after all earlier ones. Its postings ascend by row, and there is at least one.
    pub(super) fn add(&mut self, term: &[u8], postings: &[Posting]) -> Result<()> {
        let average_length = self.total_length as f64 / f64::from(self.documents.max(1));
        postings::encode(postings, self.lengths, average_length, &mut self.encoded)?;
        let offset = self.written;
        if self.encoded.len() > INLINE_BYTES_MAX {
            seal(&mut self.encoded);
            self.written += write(self.out, &self.encoded)?;
        }
        if self.page.terms == 0 {
            // The tables are copied once more at the end, and vectors grow by doubling.
            self.memory.try_grow(BUILD, 3 * (term.len() + 16))?;
            self.first_terms.extend_from_slice(term);
        }
        self.page.add(term, postings.len() as u32, &self.encoded, offset);
        if self.page.terms == PAGE_TERMS { self.end_page() } else { Ok(()) }
    }

    fn end_page(&mut self) -> Result<()> {
        let size = write(self.out, self.page.finish())?;
        self.directory.extend_from_slice(&self.written.to_le_bytes());
        self.directory.extend_from_slice(&narrow(size)?.to_le_bytes());
        self.directory.extend_from_slice(&narrow(self.first_terms.len() as u64)?.to_le_bytes());
        self.written += size;
        self.pages += 1;
        Ok(())
    }

    /// Writes the tables and the footer.
    pub(super) fn finish(mut self) -> Result<()> {
        if self.page.terms > 0 {
            self.end_page()?;
        }
        let short = |length: &u32| match *length {
            NO_TEXT => NULL_LENGTH,
            length => length.min(LONG_LENGTH.into()) as u16,
        };
        let mut tables: Vec<u8> = self.lengths.iter().map(short).flat_map(u16::to_le_bytes).collect();
        let mut long_lengths = 0;
        for (row, length) in (0u32..).zip(self.lengths).filter(|(_, length)| short(length) == LONG_LENGTH) {
            tables.extend([row, *length].into_iter().flat_map(u32::to_le_bytes));
            long_lengths += 1;
        }
        tables.extend_from_slice(&self.directory);
        tables.extend_from_slice(&self.first_terms);
        seal(&mut tables);
        write(self.out, &tables)?;
        let footer = Footer {
            rows: self.lengths.len() as u32,
            documents: self.documents,
            total_length: self.total_length,
            tables_offset: self.written,
            long_lengths,
            pages: self.pages,
            first_terms_bytes: self.first_terms.len() as u32,
        };
        write(self.out, &footer.encode()).map(drop)
    }
}

fn write(out: &mut dyn Write, bytes: &[u8]) -> Result<u64> {
    out.write_all(bytes).map_err(|cause| Error::io("writing a BM25 index", cause))?;
    Ok(bytes.len() as u64)
}

fn narrow(size: u64) -> Result<u32> {
    u32::try_from(size)
        .map_err(|_| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many terms for one segment"))
}
