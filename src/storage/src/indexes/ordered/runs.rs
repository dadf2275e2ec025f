//! The external sort of an ordered index that is too large for memory. Sorted runs of its entries wait in a scratch file, and are merged
//! into the index's file.

use crate::objects::Objects;
use quiver_base::{Error, Result, SqlState};
use quiver_index::Mapped;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io::{BufWriter, Write};
use std::ops::Range;
use tempfile::NamedTempFile;

/// A key, and the position of its row.
pub(super) type Entry<'a> = (&'a [u8], u32);

/// In the file, an entry is the length of its key (u16), its position (u32) and its key.
#[derive(Debug)]
pub(super) struct SortedRuns {
    file: NamedTempFile,
    runs: Vec<Range<usize>>,
    pub(super) entries: usize,
    /// The lengths of the shortest and of the longest key.
    widths: (usize, usize),
}

impl SortedRuns {
    pub(super) fn new(objects: &Objects) -> Result<SortedRuns> {
        Ok(SortedRuns {
            file: objects.scratch_file()?,
            runs: Vec::new(),
            entries: 0,
            widths: (usize::MAX, 0),
        })
    }

    /// Adds a run of entries that are in order.
    pub(super) fn append<'a>(&mut self, mut entries: impl Iterator<Item = Entry<'a>>) -> Result<()> {
        let start = self.runs.last().map_or(0, |run| run.end);
        let (mut out, mut end) = (BufWriter::with_capacity(256 << 10, self.file.as_file()), start);
        let written = entries.try_for_each(|(key, position)| {
            self.entries += 1;
            self.widths = (self.widths.0.min(key.len()), self.widths.1.max(key.len()));
            end += size_of::<u16>() + size_of::<u32>() + key.len();
            out.write_all(&(key.len() as u16).to_le_bytes())?;
            out.write_all(&position.to_le_bytes())?;
            out.write_all(key)
        });
        written
            .and_then(|()| out.flush())
            .map_err(|e| Error::io("writing index keys to a scratch file", e))?;
        self.runs.push(start..end);
        Ok(())
    }

    /// The length of the keys, if all have the same.
    pub(super) fn width(&self) -> Option<usize> {
        (self.widths.0 == self.widths.1).then_some(self.widths.0)
    }

    /// Visits all entries in the order of their keys, and then of their positions.
    pub(super) fn merge(&self, mut visit: impl FnMut(Entry<'_>) -> Result<()>) -> Result<()> {
        let mapped = Mapped::from_file(self.file.path())?;
        let firsts = self.runs.iter().filter_map(|run| split_entry(mapped.get(run.clone())?));
        let (mut heads, mut visited): (BinaryHeap<_>, _) = (firsts.map(Reverse).collect(), 0);
        while let Some(mut head) = heads.peek_mut() {
            let Reverse((entry, rest)) = *head;
            visit(entry)?;
            visited += 1;
            match split_entry(rest) {
                Some(next) => *head = Reverse(next),
                None => drop(PeekMut::pop(head)),
            }
        }
        if visited != self.entries || !mapped.is_whole() {
            return Err(Error::new(
                SqlState::IO_ERROR,
                "index keys in a scratch file could not be read back",
            ));
        }
        Ok(())
    }
}

/// The first entry of a run, and the rest of the run.
fn split_entry(run: &[u8]) -> Option<(Entry<'_>, &[u8])> {
    let (length, rest) = run.split_first_chunk()?;
    let (position, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
    Some(((key, u32::from_le_bytes(*position)), rest))
}
