//! The external sort of an index whose keys are too many for memory. Sorted runs of its entries wait in a scratch file, and are
//! merged into the index's file.

use super::scratch::{Scratch, unreadable};
use crate::objects::Objects;
use quiver_base::Result;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;

/// A key, and the position of its row.
pub(super) type Entry<'a> = (&'a [u8], u32);

/// In the file, an entry is the length of its key (u16), its position (u32) and its key.
#[derive(Debug)]
pub(super) struct SortedRuns {
    file: Scratch,
    runs: Vec<Range<usize>>,
    pub(super) entries: usize,
    /// The lengths of the shortest and of the longest key.
    widths: (usize, usize),
}

impl SortedRuns {
    pub(super) fn new(objects: &Arc<Objects>) -> Result<SortedRuns> {
        Ok(SortedRuns { file: Scratch::new(objects)?, runs: Vec::new(), entries: 0, widths: (usize::MAX, 0) })
    }

    /// Adds a run of entries that are in order.
    pub(super) fn append(&mut self, entries: impl Iterator<Item = (impl AsRef<[u8]>, u32)>) -> Result<()> {
        let start = self.file.len();
        for (key, position) in entries {
            let key = key.as_ref();
            self.entries += 1;
            self.widths = (self.widths.0.min(key.len()), self.widths.1.max(key.len()));
            self.file.put(&(key.len() as u16).to_le_bytes())?;
            self.file.put(&position.to_le_bytes())?;
            self.file.put(key)?;
        }
        self.runs.push(start..self.file.len());
        Ok(())
    }

    /// The length of the keys, if all have the same.
    pub(super) fn width(&self) -> Option<usize> {
        (self.widths.0 == self.widths.1).then_some(self.widths.0)
    }

    /// Visits all entries in the order of their keys, and then of their positions.
    pub(super) fn merge(&mut self, mut visit: impl FnMut(Entry<'_>) -> Result<()>) -> Result<()> {
        self.file.read(|bytes| {
            let firsts = self.runs.iter().filter_map(|run| split_entry(bytes.get(run.clone())?));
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
            if visited == self.entries { Ok(()) } else { Err(unreadable()) }
        })
    }
}

/// The first entry of a run, and the rest of the run.
fn split_entry(run: &[u8]) -> Option<(Entry<'_>, &[u8])> {
    let (length, rest) = run.split_first_chunk()?;
    let (position, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u16::from_le_bytes(*length).into())?;
    Some(((key, u32::from_le_bytes(*position)), rest))
}
