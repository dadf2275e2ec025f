//! A bounded cache of the decoded columns of segments. Concurrent readers of a block share one decoding. Blocks are identified by
//! number, and the caller reads the files.

use arrow::array::{Array, ArrayRef};
use quick_cache::Weighter;
use quick_cache::sync::{Cache, GuardResult};
use quiver_base::{MemoryBudget, MemoryCache, Reservation, Result};
use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Blocks are about this large, for sizing the cache's tables.
const BLOCK_BYTES_GUESS: usize = 32 * 1024;
/// An eviction visits every block, so it frees at least the cache's size divided by this.
const EVICTED_SHARE: usize = 8;

thread_local! {
    static CROWDED_VALUES: Cell<usize> = const { Cell::new(0) };
}

/// The values that this thread has decoded so far, in whole blocks, to read a few rows while the cache was full. Such a block is
/// likely to be evicted before it is used again, so a reader of many scattered rows is better off with a scan.
pub fn values_decoded_without_room() -> usize {
    CROWDED_VALUES.get()
}

/// A run of rows of one column. For a field of documents, `row_group` is the first row and `block` is the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BlockKey {
    /// The number that this process has given to the open segment.
    pub(crate) segment: u64,
    /// The column's position in the file.
    pub(crate) column: u32,
    pub(crate) row_group: u32,
    /// The number of the run within the row group.
    pub(crate) block: u32,
}

#[derive(Clone)]
struct Block {
    array: ArrayRef,
    bytes: usize,
    _memory: Arc<Reservation>,
}

#[derive(Clone)]
struct Bytes;

impl Weighter<BlockKey, Block> for Bytes {
    fn weight(&self, _key: &BlockKey, block: &Block) -> u64 {
        block.bytes as u64
    }
}

/// A process's cache of decoded columns.
pub(crate) struct ColumnCache {
    blocks: Cache<BlockKey, Block, Bytes>,
    memory: Arc<MemoryBudget>,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl ColumnCache {
    /// Keeps at most `bytes_max`, each block reserved from `memory` while it is kept.
    pub(crate) fn new(bytes_max: usize, memory: Arc<MemoryBudget>) -> Arc<ColumnCache> {
        let blocks = Cache::with_weighter(bytes_max / BLOCK_BYTES_GUESS + 1, bytes_max as u64, Bytes);
        let cache =
            Arc::new(ColumnCache { blocks, memory, hits: AtomicU64::new(0), misses: AtomicU64::new(0) });
        cache.memory.add_cache(&cache);
        cache
    }

    /// Returns a block if it is cached.
    pub(crate) fn get(&self, key: &BlockKey) -> Option<ArrayRef> {
        let found = self.blocks.get(key).map(|block| block.array);
        self.count(found.is_some());
        found
    }

    /// Whether a block is cached. This does not count as a use.
    pub(crate) fn contains(&self, key: &BlockKey) -> bool {
        self.blocks.peek(key).is_some()
    }

    /// Returns a block, and calls `decode` if it is not cached. Concurrent callers share one call.
    pub(crate) fn get_or_decode(
        &self,
        key: &BlockKey,
        decode: impl FnOnce() -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        match self.blocks.get_value_or_guard(key, None) {
            GuardResult::Value(block) => {
                self.count(true);
                Ok(block.array)
            }
            GuardResult::Guard(guard) => {
                self.count(false);
                let array = decode()?;
                if let Some(block) = self.charge(&array) {
                    // Refused only if somebody removed the placeholder meanwhile.
                    let _ = guard.insert(block);
                    self.memory.evict_excess();
                }
                Ok(array)
            }
            GuardResult::Timeout => decode(),
        }
    }

    /// Adds a block that was decoded as a by-product of another read.
    pub(crate) fn insert(&self, key: BlockKey, array: &ArrayRef) {
        if let Some(block) = self.charge(array) {
            self.blocks.insert(key, block);
            self.memory.evict_excess();
        }
    }

    /// Whether this many more bytes fit without evicting other blocks.
    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        self.blocks.weight().saturating_add(bytes) <= self.blocks.capacity()
    }

    /// Whether the cache or the memory is so full that new blocks will soon replace others.
    pub(crate) fn is_nearly_full(&self) -> bool {
        let is_near = |used: u64, limit: u64| used >= limit - limit / EVICTED_SHARE as u64;
        is_near(self.blocks.weight(), self.blocks.capacity())
            || is_near(self.memory.used_bytes() as u64, self.memory.limit_bytes() as u64)
    }

    /// Counts the values that were decoded to read a few rows, if the cache is nearly full.
    pub(crate) fn note_single_decode(&self, values: usize) {
        if self.is_nearly_full() {
            CROWDED_VALUES.set(CROWDED_VALUES.get().wrapping_add(values));
        }
    }

    /// Drops the blocks of a segment that is no longer read.
    pub(crate) fn forget(&self, segment: u64) {
        self.blocks.retain(|key, _| key.segment != segment);
    }

    /// The bytes that the cache holds, and those that it may hold.
    pub(crate) fn size(&self) -> (u64, u64) {
        (self.blocks.weight(), self.blocks.capacity())
    }

    /// Hits and misses so far.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.hits.load(Ordering::Relaxed), self.misses.load(Ordering::Relaxed))
    }

    /// Reserves memory for a block. Returns `None` if memory is short, so that the cache stops growing.
    fn charge(&self, array: &ArrayRef) -> Option<Block> {
        let bytes = array.get_array_memory_size() + size_of::<(BlockKey, Block)>();
        let memory = Arc::new(self.memory.reserve_spare(bytes)?);
        Some(Block { array: array.clone(), bytes, _memory: memory })
    }

    fn count(&self, hit: bool) {
        let counter = if hit { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

impl MemoryCache for ColumnCache {
    fn reserved_bytes(&self) -> usize {
        self.blocks.weight() as usize
    }

    fn evict(&self, bytes: usize) {
        let reserved = self.reserved_bytes();
        if reserved == 0 {
            return;
        }
        let left = Cell::new(bytes.max(reserved / EVICTED_SHARE));
        self.blocks.retain(|_, block| left.replace(left.get().saturating_sub(block.bytes)) == 0);
    }
}

impl fmt::Debug for ColumnCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ColumnCache({} blocks, {} bytes)", self.blocks.len(), self.blocks.weight())
    }
}
