//! Inverts texts in memory and writes them as a BM25 file. Larger inputs are built in several runs, which are
//! [merged](super::merge()).

use super::encoding::{Input, put_posting};
use super::postings::Posting;
use super::score::Tokenizer;
use super::writer::{BUILD, FileWriter, NO_TEXT};
use hashbrown::HashMap;
use quiver_base::{MemoryBudget, Reservation, Result};
use std::io::Write;
use std::sync::Arc;

/// A term's share of a hash table that is half empty, and the overhead of its two allocations.
const TERM_BYTES: usize = 2 * size_of::<(Box<str>, TermPostings)>() + 32;
/// Memory is reserved in steps of this size.
const RESERVED_STEP: usize = 64 << 10;

/// The postings of a term so far. The last one is not encoded yet, because its frequency may still rise.
#[derive(Debug)]
struct TermPostings {
    encoded: Vec<u8>,
    /// The row after the last encoded one.
    next_row: u32,
    last: Posting,
}

impl TermPostings {
    /// Counts an occurrence, and returns the bytes that this has allocated.
    fn add(&mut self, row: u32) -> usize {
        let (last_row, frequency) = self.last;
        if last_row == row {
            self.last.1 = frequency.saturating_add(1);
            return 0;
        }
        let capacity = self.encoded.capacity();
        put_posting(&mut self.encoded, last_row - self.next_row, frequency);
        (self.next_row, self.last) = (last_row + 1, (row, 1));
        self.encoded.capacity() - capacity
    }

    fn decode(&self, out: &mut Vec<Posting>) -> Result<()> {
        let (mut input, mut next_row) = (Input(&self.encoded), 0);
        out.clear();
        while !input.0.is_empty() {
            let (skipped, frequency) = input.posting()?;
            out.push((next_row + skipped, frequency));
            next_row += skipped + 1;
        }
        out.push(self.last);
        Ok(())
    }
}

/// The inverted texts of consecutive rows, numbered from zero. After an error, the builder must be dropped.
#[derive(Debug)]
pub struct Bm25Builder {
    terms: HashMap<Box<str>, TermPostings>,
    lengths: Vec<u32>,
    bytes: usize,
    memory: Reservation,
}

impl Bm25Builder {
    /// A builder without rows, which reserves its memory from a budget.
    pub fn new(memory: &Arc<MemoryBudget>) -> Bm25Builder {
        Bm25Builder { terms: HashMap::new(), lengths: Vec::new(), bytes: 0, memory: memory.empty() }
    }

    /// The memory in use, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a row whose text is NULL.
    pub fn push_null(&mut self) -> Result<()> {
        self.push_length(NO_TEXT)
    }

    /// Adds a row with one text, or with the items of an array.
    pub fn push<'a>(
        &mut self,
        tokenizer: &dyn Tokenizer,
        texts: impl IntoIterator<Item = &'a str>,
    ) -> Result<()> {
        let (row, mut length, mut added) = (self.lengths.len() as u32, 0u32, Ok(()));
        for text in texts {
            tokenizer.terms(text, &mut |term| {
                length = length.saturating_add(1);
                if added.is_ok() {
                    added = self.add(term, row);
                }
            })?;
        }
        added.and_then(|()| self.push_length(length.min(NO_TEXT - 1)))
    }

    fn add(&mut self, term: &str, row: u32) -> Result<()> {
        let allocated = match self.terms.get_mut(term) {
            Some(postings) => postings.add(row),
            None => {
                self.terms
                    .insert(term.into(), TermPostings { encoded: Vec::new(), next_row: 0, last: (row, 1) });
                TERM_BYTES + term.len()
            }
        };
        self.account(allocated)
    }

    fn push_length(&mut self, length: u32) -> Result<()> {
        self.lengths.push(length);
        self.account(2 * size_of::<u32>())
    }

    fn account(&mut self, allocated: usize) -> Result<()> {
        self.bytes += allocated;
        match self.bytes.saturating_sub(self.memory.bytes()) {
            0 => Ok(()),
            missing => self.memory.try_grow(BUILD, missing.next_multiple_of(RESERVED_STEP)),
        }
    }

    /// Writes the file.
    pub fn write(mut self, out: &mut dyn Write) -> Result<()> {
        self.memory.try_grow(BUILD, self.terms.len() * size_of::<(&str, &TermPostings)>())?;
        let mut terms: Vec<(&str, &TermPostings)> =
            self.terms.iter().map(|(term, own)| (&**term, own)).collect();
        terms.sort_unstable_by_key(|(term, _)| *term);
        let (mut writer, mut postings) =
            (FileWriter::new(&self.lengths, self.memory.budget(), out)?, Vec::new());
        for (term, own) in terms {
            own.decode(&mut postings)?;
            writer.add(term.as_bytes(), &postings)?;
        }
        writer.finish()
    }
}
