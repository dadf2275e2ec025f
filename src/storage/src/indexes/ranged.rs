//! Reads ranges of an index file that stays in a remote store. A small object beside the file, its *outline*, has the checksums
//! of its blocks and a *directory*, which tells the index where to look.
//!
//! An outline is a frame whose body is: the file's crc32c u32 | bytes of a block u32 | a block of checksums, u32 each | the
//! directory.

mod sorted;

pub(crate) use sorted::{SortedArrays, SortedPages};

use crate::StorageEnv;
use crate::frame::{Format, put_block};
use crate::objects::{ObjectMap, ObjectRef};
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, Reservation, Result, SqlState};
use quiver_index::Mapped;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The column under which a manifest lists outlines among the files of indexes. No stored or computed column has this id.
pub(crate) const OUTLINE_COLUMN: ColumnId = ColumnId(u16::MAX);
/// The path of an outline is that of its file with this suffix.
pub(crate) const OUTLINE_SUFFIX: &str = ".outline";

const FORMAT: Format = Format { magic: *b"QVOL", version: 1, name: "index outline" };
/// Blocks grow within these bounds as far as is needed for a file to have at most `BLOCKS` of them.
const BLOCK_BYTES_MIN: usize = 8 << 10;
const BLOCK_BYTES_MAX: usize = 64 << 10;
const BLOCKS: usize = 4096;
/// A reader that needs more than this share of the memory limit maps a whole copy instead.
const MEMORY_SHARE: usize = 16;
/// After this many round trips, a reader doubles the size of its requests with each further one.
const EXACT_ROUND_TRIPS: u32 = 2;
const WHAT: &str = "Reading parts of an index";

/// The outline of a file with this content.
pub(crate) fn encode_outline(file: &ObjectRef, content: &[u8], directory: &[u8]) -> Vec<u8> {
    let block_bytes = (content.len() / BLOCKS).next_power_of_two().clamp(BLOCK_BYTES_MIN, BLOCK_BYTES_MAX);
    let checksums: Vec<u8> =
        content.chunks(block_bytes).map(crc32c::crc32c).flat_map(u32::to_le_bytes).collect();
    let mut frame = FORMAT.start();
    frame.extend([file.crc32c, block_bytes as u32].into_iter().flat_map(u32::to_le_bytes));
    put_block(&mut frame, &checksums);
    frame.extend_from_slice(directory);
    FORMAT.finish(frame)
}

/// A range of an object with its checksum.
pub(crate) type Block = (Range<u64>, u32);

/// An object behind the block cache.
pub(crate) trait BlockSource: Debug + Send + Sync {
    /// Returns verified blocks, and whether that took a round trip. `is_scan` says that they are unlikely to be needed again.
    fn blocks(&self, blocks: &[Block], is_scan: bool) -> Result<(Vec<Mapped>, bool)>;

    /// Whether a block is in memory.
    fn has(&self, block: &Block) -> bool;
}

/// An index file, opened for one reader. The bytes that it returns count against the memory limit until it is dropped.
#[derive(Debug)]
pub(crate) struct RangedFile {
    env: Arc<StorageEnv>,
    object: ObjectRef,
    source: Arc<dyn BlockSource>,
    block_bytes: u64,
    checksums: Bytes,
    directory: Bytes,
    usage: Mutex<Usage>,
    whole: OnceLock<Arc<ObjectMap>>,
}

#[derive(Debug)]
struct Usage {
    memory: Reservation,
    round_trips: u32,
}

impl RangedFile {
    pub(crate) fn open(
        env: &Arc<StorageEnv>,
        object: &ObjectRef,
        source: Arc<dyn BlockSource>,
        outline: &[u8],
    ) -> Result<RangedFile> {
        let memory = env.memory.try_reserve(WHAT, outline.len())?;
        let mut reader = FORMAT.open(outline)?;
        let (crc32c, block_bytes, checksums) = (reader.u32()?, u64::from(reader.u32()?), reader.block()?);
        if crc32c != object.crc32c
            || block_bytes == 0
            || object.bytes.div_ceil(block_bytes) * 4 != checksums.len() as u64
        {
            return Err(Error::corrupt("index outline: it describes another file"));
        }
        Ok(RangedFile {
            env: env.clone(),
            object: object.clone(),
            source,
            block_bytes,
            checksums: Bytes::copy_from_slice(checksums),
            directory: Bytes::copy_from_slice(reader.rest()),
            usage: Mutex::new(Usage { memory, round_trips: 0 }),
            whole: OnceLock::new(),
        })
    }

    pub(crate) fn directory(&self) -> &Bytes {
        &self.directory
    }

    /// Fails if a whole copy that was read has become unreadable. Call it before a result is used.
    fn intact(&self) -> Result<()> {
        self.whole.get().map_or(Ok(()), |map| map.intact())
    }

    /// Reads ranges together, from a whole copy if they do not fit in memory.
    fn read(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.check_bounds(ranges)?;
        if self.whole.get().is_none()
            && let Some(pieces) = self.read_into_memory(ranges)?
        {
            return Ok(pieces.into_iter().map(Bytes::from).collect());
        }
        let map = self.env.objects.map(&self.object)?;
        let bytes = self.whole.get_or_init(|| map).bytes();
        Ok(ranges.iter().map(|range| bytes.slice(range.start as usize..range.end as usize)).collect())
    }

    /// Reads ranges together. Returns `None` if they do not fit in memory.
    pub(crate) fn read_into_memory(&self, ranges: &[Range<u64>]) -> Result<Option<Vec<Vec<u8>>>> {
        self.check_bounds(ranges)?;
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        let mut usage = self.usage.lock();
        if usage.memory.bytes() + bytes as usize > self.env.memory.limit_bytes() / MEMORY_SHARE {
            return Ok(None);
        }
        if_memory_allows(
            usage
                .memory
                .try_grow(WHAT, bytes as usize)
                .and_then(|()| self.fetch(ranges, &mut usage.round_trips)),
        )
    }

    fn check_bounds(&self, ranges: &[Range<u64>]) -> Result<()> {
        if ranges.iter().all(|range| range.start <= range.end && range.end <= self.object.bytes) {
            return Ok(());
        }
        Err(Error::corrupt(format!(
            "object \"{}\": its index outline points past the end of the object",
            self.object.path
        )))
    }

    fn fetch(&self, ranges: &[Range<u64>], round_trips: &mut u32) -> Result<Vec<Vec<u8>>> {
        let blocks_of =
            |range: &Range<u64>| range.start / self.block_bytes..range.end.div_ceil(self.block_bytes);
        let mut numbers: BTreeSet<u64> =
            ranges.iter().filter(|range| !range.is_empty()).flat_map(blocks_of).collect();
        let round_blocks = self.env.round_bytes().div_ceil(self.block_bytes);
        let ahead = self.neighbours(&numbers, *round_trips, round_blocks);
        let is_scan = !ahead.is_empty() || numbers.len() as u64 > round_blocks;
        numbers.extend(ahead);
        let blocks: Vec<Block> = numbers.into_iter().map(|number| self.block(number)).collect();
        let mut pieces: Vec<Vec<u8>> =
            ranges.iter().map(|range| Vec::with_capacity((range.end - range.start) as usize)).collect();
        for round in blocks.chunks(round_blocks as usize) {
            let (contents, has_waited) = self.source.blocks(round, is_scan)?;
            *round_trips += u32::from(has_waited);
            for (range, piece) in ranges.iter().zip(&mut pieces) {
                let first = round.partition_point(|(block, _)| block.end <= range.start);
                let end = round.partition_point(|(block, _)| block.start < range.end);
                for at in first..end {
                    let (block, _) = &round[at];
                    let inside = |offset: u64| (offset.clamp(block.start, block.end) - block.start) as usize;
                    piece.extend_from_slice(&contents[at][inside(range.start)..inside(range.end)]);
                }
            }
        }
        Ok(pieces)
    }

    /// The blocks to read ahead around those that are missing. A long scan or a join would otherwise wait for each page.
    fn neighbours(&self, wanted: &BTreeSet<u64>, round_trips: u32, round_blocks: u64) -> Vec<u64> {
        let room = round_blocks / wanted.len().max(1) as u64;
        let width = 1 << round_trips.saturating_sub(EXACT_ROUND_TRIPS).min(room.max(1).ilog2());
        let count = self.object.bytes.div_ceil(self.block_bytes);
        let missing = wanted.iter().filter(|number| width > 1 && !self.source.has(&self.block(**number)));
        missing.flat_map(|number| number / width * width..count.min((number / width + 1) * width)).collect()
    }

    fn block(&self, number: u64) -> Block {
        let range = number * self.block_bytes..self.object.bytes.min((number + 1) * self.block_bytes);
        (range, u32::from_le_bytes(self.checksums.as_chunks().0[number as usize]))
    }
}

/// Turns a lack of memory into `None`, for callers that can map the whole file instead.
pub(crate) fn if_memory_allows<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.state() == SqlState::OUT_OF_MEMORY => Ok(None),
        result => result.map(Some),
    }
}
