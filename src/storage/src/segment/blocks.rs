//! Reads rows of one column of a data file through the cache of decoded blocks.

use super::data_file::DataFile;
use crate::caches::column_cache::{BlockKey, ColumnCache};
use arrow::array::{Array, ArrayRef, BooleanArray, BooleanBufferBuilder, UInt32Array, new_empty_array};
use arrow::compute::{concat, filter, interleave};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use quiver_base::{Error, Result};
use std::cell::Cell;
use std::ops::Range;

/// One read of scattered rows adds at most this many blocks to a full cache. Rows that are read repeatedly still end up cached.
const ADMITTED_BLOCKS_MAX: u32 = 8;
/// A read of fewer positions than this looks them up one by one, however close together they are.
const DENSE_ROWS_MIN: usize = 256;

/// The location of a block in a column.
struct Block {
    group: usize,
    /// The block's number within its row group.
    number: u32,
    /// The positions of the block's rows in the segment.
    rows: Range<u32>,
}

/// One column and the cache that its blocks are in.
pub(super) struct Blocks<'a> {
    pub(super) file: &'a DataFile,
    pub(super) cache: &'a ColumnCache,
    /// The number that identifies the open segment in the cache.
    pub(super) segment: u64,
    /// The column's position in the file.
    pub(super) column: usize,
    /// The number of blocks that were decoded one at a time.
    pub(super) decoded: Cell<u32>,
}

impl Blocks<'_> {
    /// Reads the rows at a range of positions.
    pub(super) fn read(&self, rows: Range<u32>) -> Result<ArrayRef> {
        let mut pieces = Vec::new();
        let mut at = rows.start;
        while at < rows.end {
            let group = self.file.group_of(at);
            let bounds = self.file.group(group);
            let end = rows.end.min(bounds.end);
            self.read_group(group, at - bounds.start..end - bounds.start, &mut pieces)?;
            at = end;
        }
        match pieces.len() {
            0 => Ok(self.empty()),
            1 => Ok(pieces.remove(0)),
            _ => Ok(concat(&pieces.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?),
        }
    }

    /// Puts a range of rows into the cache. They must lie in one row group.
    pub(super) fn load(&self, rows: Range<u32>) -> Result<()> {
        let group = self.file.group_of(rows.start);
        let first = self.file.group(group).start;
        self.read_group(group, rows.start - first..rows.end - first, &mut Vec::new())
    }

    /// Appends rows of one row group to `pieces`. `rows` is relative to the start of the group.
    fn read_group(&self, group: usize, rows: Range<u32>, pieces: &mut Vec<ArrayRef>) -> Result<()> {
        let block_rows = self.file.block_rows(self.column);
        let blocks = rows.start / block_rows..rows.end.div_ceil(block_rows);
        let mut found: Vec<Option<ArrayRef>> =
            blocks.clone().map(|block| self.cache.get(&self.key(group, block))).collect();
        let mut at = 0;
        while at < found.len() {
            let missing = found[at..].iter().take_while(|block| block.is_none()).count();
            if missing == 0 {
                at += 1;
                continue;
            }
            let first = blocks.start + at as u32;
            for (block, array) in (first..).zip(self.decode(group, first..first + missing as u32)?) {
                self.cache.insert(self.key(group, block), &array);
                found[(block - blocks.start) as usize] = Some(array);
            }
            at += missing;
        }
        for (block, array) in blocks.zip(found) {
            let array = array.ok_or_else(|| Error::internal("a block was not decoded"))?;
            let start = block * block_rows;
            let (from, to) = (rows.start.max(start), rows.end.min(start + array.len() as u32));
            pieces.push(array.slice((from - start) as usize, (to - from) as usize));
        }
        Ok(())
    }

    /// Reads the rows at arbitrary positions, in the given order.
    pub(super) fn take(&self, positions: &[u32]) -> Result<ArrayRef> {
        match positions {
            [] => Ok(self.empty()),
            [position] => {
                let block = self.block_of(*position);
                let row = UInt32Array::from_value(position - block.rows.start, 1);
                crate::take_values(&self.block(block.group, block.number)?, &row)
            }
            [first, .., last] if self.file.has_short_values(self.column) && are_dense(positions) => {
                let mut wanted = BooleanBufferBuilder::new(0);
                wanted.append_n((last - first + 1) as usize, false);
                positions.iter().for_each(|position| wanted.set_bit((position - first) as usize, true));
                Ok(filter(&self.read(*first..last + 1)?, &BooleanArray::new(wanted.finish(), None))?)
            }
            _ => self.take_scattered(positions),
        }
    }

    fn take_scattered(&self, positions: &[u32]) -> Result<ArrayRef> {
        let (mut arrays, mut places) = (Vec::new(), HashMap::new());
        // For each position, an array and a row of it. `uncached` lists the entries that are still to be filled in.
        let (mut sources, mut uncached) = (Vec::with_capacity(positions.len()), Vec::new());
        while let rest @ [first, ..] = &positions[sources.len()..] {
            let block = self.block_of(*first);
            let run = &rest[..rest.iter().take_while(|position| block.rows.contains(*position)).count()];
            let place = match places.entry(block.rows.start) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) if self.bypasses_cache(&block) => *new.insert(None),
                Entry::Vacant(new) => {
                    arrays.push(self.block(block.group, block.number)?);
                    *new.insert(Some(arrays.len() - 1))
                }
            };
            if place.is_none() {
                uncached.extend(sources.len()..sources.len() + run.len());
            }
            sources.extend(run.iter().map(|row| (place.unwrap_or(0), (row - block.rows.start) as usize)));
        }
        if !uncached.is_empty() {
            let skipped = places.values().filter(|place| place.is_none()).count();
            // The pages of these blocks are still decompressed, so they count as decoded blocks.
            self.cache.note_single_decode(skipped * self.file.block_rows(self.column) as usize);
            uncached.sort_unstable_by_key(|at| positions[*at]);
        }
        let mut uncached = uncached.as_slice();
        while let [first, ..] = uncached {
            let group = self.file.group_of(positions[*first]);
            let (bounds, mut rows) = (self.file.group(group), Vec::new());
            let (own, later) = uncached.split_at(uncached.partition_point(|at| positions[*at] < bounds.end));
            for same in own.chunk_by(|one, next| positions[*one] == positions[*next]) {
                same.iter().for_each(|at| sources[*at] = (arrays.len(), rows.len()));
                rows.push(positions[same[0]] - bounds.start);
            }
            arrays.push(self.file.decode_rows(self.column, group, &rows)?);
            uncached = later;
        }
        Ok(interleave(&arrays.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>(), &sources)?)
    }

    fn block_of(&self, position: u32) -> Block {
        let (group, block_rows) = (self.file.group_of(position), self.file.block_rows(self.column));
        let bounds = self.file.group(group);
        let number = (position - bounds.start) / block_rows;
        let start = bounds.start + number * block_rows;
        Block { group, number, rows: start..bounds.end.min(start.saturating_add(block_rows)) }
    }

    /// Whether to decode only the requested rows of a block, without caching it. A read of many blocks would otherwise evict the
    /// content of a full cache for rows that nobody needs. Long values gain nothing, because decompression dominates their cost,
    /// and the blocks of a remote object would have to be fetched again.
    fn bypasses_cache(&self, block: &Block) -> bool {
        self.decoded.get() >= ADMITTED_BLOCKS_MAX
            && self.file.has_short_values(self.column)
            && self.file.cold().is_none()
            && !self.cache.contains(&self.key(block.group, block.number))
            && self.cache.is_nearly_full()
    }

    fn block(&self, group: usize, block: u32) -> Result<ArrayRef> {
        self.cache.get_or_decode(&self.key(group, block), || {
            self.decoded.set(self.decoded.get() + 1);
            let decoded = self.decode(group, block..block + 1)?;
            self.cache.note_single_decode(decoded.iter().map(|array| array.len()).sum());
            decoded.into_iter().next().ok_or_else(|| Error::internal("a block was not decoded"))
        })
    }

    fn decode(&self, group: usize, blocks: Range<u32>) -> Result<Vec<ArrayRef>> {
        let block_rows = self.file.block_rows(self.column);
        let end = (blocks.end * block_rows).min(self.file.group(group).len() as u32);
        self.file.decode(self.column, group, blocks.start * block_rows..end)
    }

    fn key(&self, group: usize, block: u32) -> BlockKey {
        BlockKey { segment: self.segment, column: self.column as u32, row_group: group as u32, block }
    }

    fn empty(&self) -> ArrayRef {
        new_empty_array(self.file.schema().field(self.column).data_type())
    }
}

/// Whether the positions are numerous, ascend, and cover at least half of their range. It is then faster to read the whole range
/// and filter it.
fn are_dense(positions: &[u32]) -> bool {
    let [first, .., last] = positions else { return false };
    positions.len() >= DENSE_ROWS_MIN
        && last.wrapping_sub(*first) as usize <= 2 * positions.len()
        && positions.is_sorted_by(|one, next| one < next)
}
