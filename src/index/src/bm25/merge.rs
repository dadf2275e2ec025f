//! Merges BM25 files into one, so that a text is tokenized only once however often its row moves.

use super::dictionary::{Entry, PageReader};
use super::encoding::damaged;
use super::file::Bm25Index;
use super::postings::{BLOCK, Block, Posting};
use super::writer::{BUILD, FileWriter, NO_TEXT};
use quiver_base::{MemoryBudget, Result};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io::Write;
use std::sync::Arc;

/// The position of a row that a merge leaves out.
pub const NO_ROW: u32 = u32::MAX;
/// A merge checks for cancellation after this many terms and postings.
const STEPS_PER_CHECK: usize = 1 << 16;

/// A file whose rows go into a new one.
#[derive(Clone, Copy, Debug)]
pub struct MergeInput<'a> {
    /// The file.
    pub index: &'a Bm25Index,
    /// For each of its rows, the position in the new file, or [`NO_ROW`]. No two rows of any inputs have the same position.
    pub positions: &'a [u32],
}

/// Writes the file of `rows` rows, in which those that no input has are NULL. An error of `check` stops the merge.
pub fn merge(
    inputs: &[MergeInput<'_>],
    rows: u32,
    memory: &Arc<MemoryBudget>,
    check: &dyn Fn() -> Result<()>,
    out: &mut dyn Write,
) -> Result<()> {
    // The lengths, and the space that sorting a term's postings needs.
    let _memory = memory.try_reserve(BUILD, rows as usize * (size_of::<u32>() + size_of::<Posting>()))?;
    let lengths = merged_lengths(inputs, rows);
    let mut writer = FileWriter::new(&lengths, memory, out)?;
    let mut readers: Vec<Terms<'_>> = inputs.iter().map(|input| Terms::new(input.index)).collect();
    let mut heap = BinaryHeap::with_capacity(inputs.len());
    for (at, reader) in readers.iter_mut().enumerate() {
        let mut term = Vec::new();
        if reader.advance(&mut term)? {
            heap.push(Reverse((term, at)));
        }
    }
    let (mut term, mut postings, mut block, mut steps) = (Vec::new(), Vec::new(), Block::new(), 0);
    while let Some(Reverse((least, _))) = heap.peek() {
        term.clone_from(least);
        postings.clear();
        while let Some(mut first) = heap.peek_mut().filter(|first| first.0.0 == term) {
            let Reverse((next, at)) = &mut *first;
            readers[*at].append_postings(inputs[*at].positions, &mut block, &mut postings)?;
            if !readers[*at].advance(next)? {
                PeekMut::pop(first);
            }
        }
        // The stable sort merges ascending runs, which is what the inputs usually are.
        postings.sort_by_key(|(row, _)| *row);
        if postings.last().is_some_and(|(row, _)| *row >= rows) || !postings.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(damaged("a merge has met a row twice, or one that does not exist"));
        }
        if !postings.is_empty() {
            writer.add(&term, &postings)?;
        }
        steps += postings.len() + 1;
        if steps >= STEPS_PER_CHECK {
            steps = 0;
            check()?;
        }
    }
    writer.finish()
}

fn merged_lengths(inputs: &[MergeInput<'_>], rows: u32) -> Vec<u32> {
    let mut lengths = vec![NO_TEXT; rows as usize];
    for input in inputs {
        let own = input.index.lengths();
        for (row, position) in (0..).zip(input.positions) {
            if let Some(length) = lengths.get_mut(*position as usize) {
                *length = own.get(row).unwrap_or(NO_TEXT);
            }
        }
    }
    lengths
}

/// Reads all terms of a file in order.
struct Terms<'a> {
    index: &'a Bm25Index,
    next_page: usize,
    page: Option<PageReader<'a>>,
    entry: Option<Entry<'a>>,
}

impl<'a> Terms<'a> {
    fn new(index: &'a Bm25Index) -> Terms<'a> {
        Terms { index, next_page: 0, page: None, entry: None }
    }

    /// Moves to the next term and copies it to `term`. Returns false at the end.
    fn advance(&mut self, term: &mut Vec<u8>) -> Result<bool> {
        loop {
            if let Some(page) = &mut self.page {
                self.entry = page.advance()?;
                if self.entry.is_some() {
                    term.clone_from(&page.term);
                    return Ok(true);
                }
            }
            if self.next_page == self.index.footer.pages as usize {
                return Ok(false);
            }
            self.page = Some(self.index.read_page(self.next_page)?);
            self.next_page += 1;
        }
    }

    /// Appends the postings of the current term, with the rows at their new positions.
    fn append_postings(
        &self,
        positions: &[u32],
        block: &mut Block<'a>,
        out: &mut Vec<Posting>,
    ) -> Result<()> {
        let Some(entry) = self.entry else { return Ok(()) };
        let postings = entry.postings()?;
        block.clear();
        for number in 0..postings.blocks() {
            block.load(&postings, number)?;
            let moved = |(row, frequency): Posting| Some((*positions.get(row as usize)?, frequency));
            out.extend(block.postings(0, BLOCK).filter_map(moved).filter(|(row, _)| *row != NO_ROW));
        }
        Ok(())
    }
}
