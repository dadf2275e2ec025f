//! Builds an [inverted file](mod@super::term_index). If the postings of a segment are too many for memory, they go to a scratch
//! file in runs. Each run is an inverted file of some rows, and the runs are merged term by term.

use super::term_index::{BLOCK_POSTINGS, COUNT_BITS, COUNT_FOLLOWS, END, FORMAT, Positions, TermIndex};
use crate::indexes::scratch::{RUN_BYTES_MIN, Scratch, run_bytes_max};
use crate::objects::{ObjectWriter, Objects};
use bytes::Bytes;
use hashbrown::HashMap;
use hashbrown::hash_map::EntryRef;
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState};
use quiver_index::Mapped;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

const WHAT: &str = "a gin index";

/// Collects the postings of ascending rows, already in their stored form.
#[derive(Debug)]
pub(crate) struct TermIndexBuilder {
    lists: HashMap<Box<[u8]>, GrowingList>,
    count_bits: u32,
    /// Bytes that have been allocated since the last call of `reserve`.
    unreserved: usize,
    memory: Reservation,
    /// Provides the scratch files, if the builder is for the file of a segment.
    objects: Option<Arc<Objects>>,
    /// The spilled postings, and the byte range of each run.
    runs: Option<(Scratch, Vec<Range<usize>>)>,
}

#[derive(Debug, Default)]
struct GrowingList {
    postings: Vec<u8>,
    skips: Vec<[u32; 2]>,
    len: u32,
    /// The least row that can come next.
    next: u32,
}

impl GrowingList {
    fn push(&mut self, row: u32, positions: Positions<'_>, count_bits: u32) -> Result<()> {
        if self.len > 0 && self.len.is_multiple_of(BLOCK_POSTINGS) {
            let too_long = |_| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a posting list exceeds 4 GiB");
            self.skips.push([self.next, u32::try_from(self.postings.len()).map_err(too_long)?]);
        }
        let gap = row.checked_sub(self.next).ok_or_else(|| Error::internal("postings do not ascend"))?;
        let count = positions.len() as u64;
        put_varint(&mut self.postings, u64::from(gap) << count_bits | count.min(COUNT_FOLLOWS));
        if count >= COUNT_FOLLOWS {
            put_varint(&mut self.postings, count);
        }
        self.postings.extend_from_slice(positions.as_flattened());
        (self.len, self.next) = (self.len + 1, row + 1);
        Ok(())
    }

    fn allocated_bytes(&self) -> usize {
        self.postings.capacity() + self.skips.capacity() * size_of::<[u32; 2]>()
    }

    /// Appends the part of a record that precedes its postings.
    fn put_head(&self, term: &[u8], out: &mut Vec<u8>) {
        put_varint(out, term.len() as u64);
        out.extend_from_slice(term);
        put_varint(out, self.len.into());
        out.extend(self.skips.iter().flatten().flat_map(|number| number.to_le_bytes()));
    }
}

impl TermIndexBuilder {
    pub(super) fn new(memory: &Arc<MemoryBudget>, has_positions: bool) -> TermIndexBuilder {
        let count_bits = if has_positions { COUNT_BITS } else { 0 };
        let (lists, memory) = (HashMap::new(), memory.empty());
        TermIndexBuilder { lists, count_bits, unreserved: 0, memory, objects: None, runs: None }
    }

    /// Bounds the builder's memory with scratch files. Only [`TermIndexBuilder::write`] can finish it then.
    pub(super) fn spill_to(&mut self, objects: &Arc<Objects>) {
        self.objects = Some(objects.clone());
    }

    /// Adds a term of a row. Rows must ascend, and a row has each term once.
    pub(super) fn add(&mut self, term: &[u8], row: u32, positions: Positions<'_>) -> Result<()> {
        let list = match self.lists.entry_ref(term) {
            EntryRef::Occupied(entry) => entry.into_mut(),
            EntryRef::Vacant(entry) => entry.insert_with_key(term.into(), GrowingList::default()),
        };
        if list.len == 0 {
            // The hash table is about half full.
            self.unreserved += term.len() + 2 * size_of::<(Box<[u8]>, GrowingList)>();
        }
        let before = list.allocated_bytes();
        list.push(row, positions, self.count_bits)?;
        self.unreserved += list.allocated_bytes() - before;
        Ok(())
    }

    /// Charges the memory of the postings that have been added, or moves all postings to the scratch file.
    pub(super) fn reserve(&mut self) -> Result<()> {
        let bytes = std::mem::take(&mut self.unreserved);
        if self.objects.is_none() {
            return self.memory.try_grow(WHAT, bytes);
        }
        if self.memory.bytes() + bytes <= RUN_BYTES_MIN {
            self.memory.grow_unchecked(bytes);
            return Ok(());
        }
        let fits = self.memory.bytes() + bytes <= run_bytes_max(self.memory.budget());
        if fits && self.memory.try_grow(WHAT, bytes).is_ok() { Ok(()) } else { self.spill() }
    }

    fn spill(&mut self) -> Result<()> {
        let Some(objects) = self.objects.as_ref().filter(|_| !self.lists.is_empty()) else { return Ok(()) };
        let (mut file, mut places) = match self.runs.take() {
            Some(runs) => runs,
            None => (Scratch::new(objects)?, Vec::new()),
        };
        // The number of the segment's rows is not known yet.
        let start = file.len();
        file.put(&self.frame(END))?;
        places.push(start..file.len());
        self.runs = Some((file, places));
        self.memory.resize_unchecked(0);
        Ok(())
    }

    /// Takes the postings that are in memory, as the file of a segment of `rows` rows.
    fn frame(&mut self, rows: u32) -> Vec<u8> {
        /// The most that a record's offset and its two lengths take.
        const RECORD_BYTES: usize = 16;
        let mut lists: Vec<_> = std::mem::take(&mut self.lists).into_iter().collect();
        lists.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let sizes = lists.iter().map(|(term, list)| term.len() + list.skips.len() * 8 + list.postings.len());
        let mut frame = FORMAT.start();
        frame.reserve_exact(sizes.sum::<usize>() + (lists.len() + 2) * RECORD_BYTES);
        frame.extend(self.header(rows, lists.len()));
        let (offsets, records) = (frame.len(), frame.len() + (lists.len() + 1) * 8);
        frame.resize(records, 0);
        for (at, (term, list)) in lists.into_iter().enumerate() {
            list.put_head(&term, &mut frame);
            frame.extend(list.postings);
            let end = (frame.len() - records) as u64;
            frame[offsets + (at + 1) * 8..][..8].copy_from_slice(&end.to_le_bytes());
        }
        FORMAT.finish(frame)
    }

    fn header(&self, rows: u32, terms: usize) -> Vec<u8> {
        [&rows.to_le_bytes()[..], &self.count_bits.to_le_bytes(), &(terms as u64).to_le_bytes()].concat()
    }

    /// Writes the file of a segment of `rows` rows.
    pub(super) fn write(mut self, rows: u32, out: &mut ObjectWriter) -> Result<()> {
        if self.runs.is_some() {
            self.spill()?;
        }
        let Some((objects, (mut file, places))) = self.objects.take().zip(self.runs.take()) else {
            return out.append(&self.frame(rows));
        };
        // The offsets precede the records, so both are completed before either is written.
        let (mut offsets, mut records, mut head) =
            (Scratch::new(&objects)?, Scratch::new(&objects)?, Vec::new());
        offsets.put(&0_u64.to_le_bytes())?;
        file.read(|bytes| {
            self.merge(bytes, &places, |term, list| {
                head.clear();
                list.put_head(term, &mut head);
                records.put(&head)?;
                records.put(&list.postings)?;
                offsets.put(&(records.len() as u64).to_le_bytes())
            })
        })?;
        drop(file);
        let mut frame = FORMAT.writer(out);
        frame.put(&self.header(rows, offsets.len() / size_of::<u64>() - 1))?;
        offsets.read(|bytes| frame.put(bytes))?;
        records.read(|bytes| frame.put(bytes))?;
        frame.finish()
    }

    /// Visits the terms of all runs in their order. Only the list of the current term is in memory.
    fn merge(
        &mut self,
        file: &Mapped,
        places: &[Range<usize>],
        mut visit: impl FnMut(&[u8], &GrowingList) -> Result<()>,
    ) -> Result<()> {
        let file = Bytes::from_owner(WholeFile(file.clone()));
        let open = |place: &Range<usize>| {
            TermIndex::decode(&file.slice(place.clone()), END, self.memory.budget().empty())
        };
        let runs = places.iter().map(open).collect::<Result<Vec<_>>>()?;
        let mut lists: Vec<_> = runs.iter().map(|run| run.lists(&[], true).peekable()).collect();
        // Among equal terms the earlier run comes first, so that the rows ascend.
        let firsts = lists.iter_mut().enumerate().filter_map(|(at, it)| Some(Reverse((it.peek()?.term, at))));
        let (mut heads, mut merged): (BinaryHeap<_>, _) = (firsts.collect(), GrowingList::default());
        while let Some(Reverse((term, at))) = heads.pop() {
            if let Some(mut cursor) = lists[at].next().map(|list| list.cursor()) {
                while let Some((row, positions)) = cursor.next_posting() {
                    merged.push(row, positions, self.count_bits)?;
                }
            }
            self.memory.resize_unchecked(merged.allocated_bytes());
            heads.extend(lists[at].peek().map(|next| Reverse((next.term, at))));
            if heads.peek().is_none_or(|Reverse((next, _))| *next != term) {
                visit(term, &std::mem::take(&mut merged))?;
            }
        }
        Ok(())
    }

    /// An index that lives in memory only.
    pub(super) fn build(mut self, rows: u32) -> Result<TermIndex> {
        let frame = Bytes::from(self.frame(rows));
        self.memory.shrink(self.memory.bytes().saturating_sub(frame.len()));
        TermIndex::decode(&frame, rows, self.memory)
    }
}

/// Lets [`Bytes`] own a mapping.
struct WholeFile(Mapped);

impl AsRef<[u8]> for WholeFile {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    fn positions(row: u32) -> Vec<[u8; 2]> {
        (0..row % 5).map(|at| [at as u8, row as u8]).collect()
    }

    proptest! {
        #[test]
        fn a_list_returns_its_rows_and_positions(
            rows in btree_set(0u32..3000, 1..600),
            wanted in btree_set(0u32..3000, 0..300),
        ) {
            let mut builder = TermIndexBuilder::new(&MemoryBudget::unlimited(), true);
            for row in &rows {
                builder.add(b"ab", *row, &positions(*row)).unwrap();
            }
            for term in [&b"a"[..], b"abc", b"b"] {
                builder.add(term, 7, &[]).unwrap();
            }
            let index = builder.build(3000).unwrap();
            prop_assert_eq!(index.lists(b"ab", true).count(), 2);
            prop_assert_eq!(index.lists(b"aa", false).count(), 0);
            let list = index.lists(b"ab", false).next().unwrap();
            prop_assert!(list.cursor().eq(rows.iter().copied()));
            let expected: Vec<_> = rows.intersection(&wanted).map(|row| (*row, positions(*row))).collect();
            let (wanted, mut found, mut cursor) = (Vec::from_iter(wanted), Vec::new(), list.cursor());
            for wanted in wanted.chunks(50) {
                cursor.intersect(wanted, |at, positions| found.push((wanted[at], positions.to_vec())));
            }
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let memory = MemoryBudget::unlimited();
        let mut builder = TermIndexBuilder::new(&memory, false);
        builder.add(b"abc", 3, &[]).unwrap();
        let frame = builder.frame(10);
        let open = |frame: Vec<u8>, rows| TermIndex::decode(&frame.into(), rows, memory.empty());
        assert!(open(frame.clone(), 10).is_ok() && open(frame.clone(), 11).is_err());
        for at in 0..frame.len() {
            let mut damaged = frame.clone();
            damaged[at] ^= 1;
            assert!(open(damaged, 10).is_err(), "byte {at}");
        }
    }
}
