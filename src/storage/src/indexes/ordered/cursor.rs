//! Merges the sorted runs of a snapshot's parts into one order, in either direction. The caller applies filters and limits.

use super::key::{NULL_LAST, VALUE};
use super::{IndexScan, OrderIndex};
use crate::Locator;
use crate::visibility::Alive;
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;

/// The sorted run of one part of a snapshot.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    pub(crate) part: u32,
    pub(crate) index: Arc<OrderIndex>,
    pub(crate) alive: &'a Alive,
}

/// The entries of a part's run that a cursor has still to pass.
pub(crate) type Rest = (u32, Arc<OrderIndex>, Range<usize>);

/// The parts of an entry's key that determine its position in the wanted order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank<'a> {
    /// `None` if all rows are one group.
    pub(crate) group: Option<&'a [u8]>,
    /// Stands in for the first marker of `row` if NULLs are wanted at the other end.
    marker: u8,
    row: &'a [u8],
}

/// The unread entries of one range of a run. The greatest head in the heap is read next.
struct Head<'a> {
    run: &'a Run<'a>,
    entries: Range<usize>,
    /// The rank of the next entry.
    rank: Rank<'a>,
    backwards: bool,
}

impl Head<'_> {
    fn entry(&self) -> usize {
        if self.backwards { self.entries.end - 1 } else { self.entries.start }
    }

    fn step(&mut self) {
        if self.backwards { self.entries.end -= 1 } else { self.entries.start += 1 }
    }
}

impl Ord for Head<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let place = |head: &Self| (head.rank, head.run.part, head.entries.start);
        let order = place(self).cmp(&place(other));
        if self.backwards { order } else { order.reverse() }
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head<'_> {}

/// Entries of rows that are alive, in the wanted order.
pub(crate) struct Cursor<'a> {
    scan: &'a IndexScan<'a>,
    heads: BinaryHeap<Head<'a>>,
    /// Set if a key was truncated before the end of the sort keys, so that the order is unknown.
    pub(crate) is_lost: bool,
    /// The number of entries that were skipped together with their groups.
    pub(crate) skipped: usize,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(scan: &'a IndexScan<'a>, runs: &'a [Run<'a>]) -> Cursor<'a> {
        let mut cursor = Cursor { scan, heads: BinaryHeap::new(), is_lost: false, skipped: 0 };
        for run in runs {
            for keys in &scan.ranges.ranges {
                let mut entries = run.index.between(keys);
                if scan.fit.moves_nulls && !entries.is_empty() {
                    let marker = scan.skip(&keys.start, 0, 0..scan.ranges.equal).unwrap_or(0);
                    let has_value = |key: &[u8]| key.get(marker) == Some(&VALUE);
                    let first = has_value(run.index.key(entries.start));
                    let border = run.index.partition_point(entries.clone(), |key| has_value(key) == first);
                    cursor.add(run, entries.start..border);
                    entries.start = border;
                }
                cursor.add(run, entries);
            }
        }
        cursor
    }

    /// Continues where an earlier cursor has stopped. `runs` has the run of each of its `rests`.
    pub(crate) fn resume(scan: &'a IndexScan<'a>, runs: &'a [Run<'a>], rests: &[Rest]) -> Cursor<'a> {
        let mut cursor = Cursor { scan, heads: BinaryHeap::new(), is_lost: false, skipped: 0 };
        runs.iter().zip(rests).for_each(|(run, (.., entries))| cursor.add(run, entries.clone()));
        cursor
    }

    /// The entries that remain to be read.
    pub(crate) fn rests(&self) -> Vec<Rest> {
        self.heads.iter().map(|head| (head.run.part, head.run.index.clone(), head.entries.clone())).collect()
    }

    fn add(&mut self, run: &'a Run<'a>, entries: Range<usize>) {
        let rank = Rank { group: None, marker: 0, row: &[] };
        let mut head = Head { run, entries, rank, backwards: self.scan.fit.backwards };
        if self.scan.settle(&mut head, &mut self.is_lost) {
            self.heads.push(head);
        }
    }

    /// The rank of the next entry.
    pub(crate) fn peek(&self) -> Option<Rank<'a>> {
        self.heads.peek().map(|head| head.rank)
    }

    /// The next entry, if it is wanted.
    pub(crate) fn next_if(&mut self, is_wanted: impl Fn(&Rank<'a>) -> bool) -> Option<(Rank<'a>, Locator)> {
        let mut head = self.heads.peek_mut().filter(|head| is_wanted(&head.rank))?;
        let found = (head.rank, Locator { part: head.run.part, row: head.run.index.position(head.entry()) });
        head.step();
        if !self.scan.settle(&mut head, &mut self.is_lost) {
            PeekMut::pop(head);
        }
        Some(found)
    }

    /// Skips the rest of a group, by a search in each run that has entries of it.
    pub(crate) fn skip_group(&mut self, group: Option<&[u8]>) {
        // A range holds several groups only if the group keys extend beyond the keys with a single value.
        let has_others = self.scan.fit.places[1] > self.scan.ranges.equal;
        while let Some(mut head) = self.heads.peek_mut().filter(|head| head.rank.group == group) {
            self.skipped += head.entries.len();
            if has_others {
                let (index, entries) = (&head.run.index, head.entries.clone());
                let key = index.key(head.entry());
                let prefix = &key[..self.scan.skip(key, 0, 0..self.scan.fit.places[1]).unwrap_or(0)];
                match head.backwards {
                    true => {
                        head.entries.end = index
                            .partition_point(entries.start..entries.end - 1, |key| !key.starts_with(prefix))
                    }
                    false => {
                        head.entries.start = index
                            .partition_point(entries.start + 1..entries.end, |key| key.starts_with(prefix))
                    }
                }
                self.skipped -= head.entries.len();
            }
            if !has_others || !self.scan.settle(&mut head, &mut self.is_lost) {
                PeekMut::pop(head);
            }
        }
    }
}

impl IndexScan<'_> {
    /// The ranges of keys that the scan reads.
    pub(crate) fn key_ranges(&self) -> &[Range<Vec<u8>>] {
        &self.ranges.ranges
    }

    /// Advances a head to the next entry of a live row. Returns false if there is none, or if its key was truncated too early.
    fn settle(&self, head: &mut Head<'_>, is_lost: &mut bool) -> bool {
        let Run { index, alive, .. } = head.run;
        while !head.entries.is_empty() {
            if alive.contains(index.position(head.entry())) {
                let rank = self.rank(index.key(head.entry()));
                *is_lost |= rank.is_none();
                head.rank = rank.unwrap_or(head.rank);
                return rank.is_some();
            }
            head.step();
        }
        false
    }

    /// The rank of a key. Returns `None` if the key was truncated too early.
    fn rank<'k>(&self, key: &'k [u8]) -> Option<Rank<'k>> {
        let [groups, rows, end] = self.fit.places;
        let group = self.skip(key, 0, 0..groups)?;
        let row = self.skip(key, group, groups..rows)?;
        let end = self.skip(key, row, rows..end)?;
        let marker = if self.fit.moves_nulls { NULL_LAST.wrapping_sub(*key.get(row)?) } else { 0 };
        Some(Rank { group: (groups < rows).then(|| &key[group..row]), marker, row: &key[row..end] })
    }

    /// The offset in `key` at which the values at the positions `places` end, given that the first of them begins at `start`.
    #[inline]
    fn skip(&self, key: &[u8], start: usize, mut places: Range<usize>) -> Option<usize> {
        places.try_fold(start, |start, at| {
            Some(start + self.widths[at].len(&key[start..], self.order.keys[at].descending)?)
        })
    }
}
