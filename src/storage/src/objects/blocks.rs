//! A mapped object that is verified block by block, as each block is first read.

use super::{ObjectMap, ObjectRef, damaged};
use bytes::Bytes;
use quiver_base::{Error, Result};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The size of a checksummed block. It is large enough to keep the list of checksums short, and small enough to read a whole
/// block for one page.
pub(super) const BLOCK_BYTES: usize = 1 << 20;

/// A remote object has smaller blocks, because each is fetched whole. They are enlarged if there would be more than
/// `REMOTE_BLOCKS_MAX`.
const REMOTE_BLOCK_BYTES_MIN: u64 = 16 << 10;
const REMOTE_BLOCKS_MAX: u64 = 4096;

/// The size of the blocks of a new remote object.
pub(super) fn remote_block_bytes(bytes: u64) -> u64 {
    bytes.div_ceil(REMOTE_BLOCKS_MAX).next_power_of_two().clamp(REMOTE_BLOCK_BYTES_MIN, BLOCK_BYTES as u64)
}

/// The number of blocks of `BLOCK_BYTES` in an object of this size.
pub(super) fn count(bytes: u64) -> usize {
    bytes.div_ceil(BLOCK_BYTES as u64) as usize
}

/// A mapped object whose bytes are verified before a reader sees them.
#[derive(Debug)]
pub struct BlockMap {
    object: ObjectRef,
    map: Arc<ObjectMap>,
    bytes: Bytes,
    /// The checksum of each block, and whether the block has been verified. Empty if the whole object has been verified.
    blocks: Vec<(u32, AtomicBool)>,
    damage: OnceLock<Error>,
}

impl BlockMap {
    /// The size of the blocks of an object that has `count` checksums.
    pub(crate) fn block_bytes(object_bytes: u64, count: usize) -> Option<u64> {
        let mut sizes = (REMOTE_BLOCK_BYTES_MIN.ilog2()..=BLOCK_BYTES.ilog2()).map(|power| 1u64 << power);
        sizes.find(|size| object_bytes.div_ceil(*size) == count as u64)
    }

    pub(super) fn checked(object: &ObjectRef, map: Arc<ObjectMap>) -> BlockMap {
        BlockMap::new(object, map, Vec::new())
    }

    pub(super) fn unchecked(object: &ObjectRef, map: Arc<ObjectMap>, blocks: &[u32]) -> BlockMap {
        let blocks = blocks.iter().map(|crc| (*crc, AtomicBool::new(false))).collect();
        BlockMap::new(object, map, blocks)
    }

    fn new(object: &ObjectRef, map: Arc<ObjectMap>, blocks: Vec<(u32, AtomicBool)>) -> BlockMap {
        BlockMap { object: object.clone(), bytes: map.bytes(), map, blocks, damage: OnceLock::new() }
    }

    /// The mapped object's length in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the object is empty.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The first damage that was found. This serves readers that cannot pass errors on unchanged.
    pub fn damage(&self) -> Option<Error> {
        self.intact().err().or_else(|| self.damage.get().cloned())
    }

    /// Fails with XX001 if the file is damaged. Call this after reading, because a verified block is not verified again.
    pub(crate) fn intact(&self) -> Result<()> {
        self.map.intact()
    }

    /// See [`ObjectMap::suspect`].
    pub(crate) fn suspect(&self) {
        self.map.suspect();
    }

    /// False if the next reader has to open the file again.
    pub(crate) fn is_current(&self) -> bool {
        self.map.is_current()
    }

    /// Reads a range of the object. Damage in any block that the range touches causes error XX001, which names the object.
    pub fn read(&self, range: Range<usize>) -> Result<Bytes> {
        if range.start > range.end || range.end > self.bytes.len() {
            return Err(Error::internal(format!(
                "object \"{}\": read past the end of the object",
                self.object.path
            )));
        }
        if !self.blocks.is_empty() {
            for block in range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES) {
                self.check(block)?;
            }
        }
        Ok(self.bytes.slice(range))
    }

    /// Verifies a block, unless that has been done. Two threads may both verify it, which is cheaper than making one wait.
    fn check(&self, block: usize) -> Result<()> {
        let (crc, checked) = &self.blocks[block];
        if checked.load(Ordering::Relaxed) {
            return Ok(());
        }
        let start = block * BLOCK_BYTES;
        let end = self.bytes.len().min(start + BLOCK_BYTES);
        if crc32c::crc32c(&self.bytes[start..end]) != *crc {
            let damage =
                || damaged(&self.object, &format!("the checksum of bytes {start} to {end} is wrong"));
            return Err(self.damage.get_or_init(damage).clone());
        }
        checked.store(true, Ordering::Relaxed);
        Ok(())
    }
}
