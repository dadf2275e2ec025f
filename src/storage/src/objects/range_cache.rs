//! The block cache: verified ranges of remote objects, in memory and on disk. It also records the fetches in progress, so that
//! concurrent readers share them. A block is any range that has a checksum of its own.

use super::is_cancelled;
use crate::Objects;
use crate::caches::block_lru::{Access, BlockId, BlockLru};
use crate::caches::disk_blocks::DiskBlocks;
use crate::io_threads::BackgroundQueue;
use hashbrown::HashMap;
use parking_lot::{Condvar, Mutex};
use quiver_base::{Error, MemoryBudget, MemoryCache, Reservation, Result, SqlState};
use quiver_index::Mapped;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The memory overhead of a block's entry, in addition to its content.
const ENTRY_BYTES: usize = 320;
/// At most this many bytes wait to be written to disk. Further blocks are not written.
const UNWRITTEN_BYTES_MAX: usize = 64 << 20;
/// How often a reader that waits for another one checks for cancellation.
const CANCEL_CHECK: Duration = Duration::from_millis(50);

/// The result of a fetch in progress, which is `None` if the fetch has failed.
pub(crate) type Fetch = Arc<OnceLock<Option<Mapped>>>;

#[derive(Default)]
struct State {
    blocks: BlockLru<(Mapped, Arc<Reservation>)>,
    fetches: HashMap<BlockId, Fetch>,
}

/// The block cache of a process.
pub(crate) struct RangeCache {
    state: Mutex<State>,
    fetched: Condvar,
    bytes_max: u64,
    memory: Arc<MemoryBudget>,
    objects: Arc<Objects>,
    disk: Option<Arc<DiskBlocks>>,
    disk_jobs: BackgroundQueue,
    unwritten: Arc<MemoryBudget>,
    numbers: AtomicU64,
}

quiver_base::opaque_debug!(RangeCache);

/// Where a reader gets a block.
pub(crate) enum Lookup<'a> {
    Cached(Mapped),
    /// Another reader is fetching it.
    Pending(Fetch),
    /// This reader has to fetch it.
    Claimed(Claim<'a>),
}

/// The obligation to fetch a block. If the claim is dropped unfulfilled, a waiting reader takes it over.
pub(crate) struct Claim<'a> {
    cache: &'a RangeCache,
    id: BlockId,
    access: Access,
    block: Option<Mapped>,
}

impl RangeCache {
    /// Keeps at most `bytes_max` in memory, and reserves each block from `memory` while it is there.
    pub(crate) fn new(bytes_max: usize, memory: Arc<MemoryBudget>, objects: Arc<Objects>) -> Arc<RangeCache> {
        let (disk, disk_jobs) = (objects.disk_blocks(), BackgroundQueue::default());
        if let Some(disk) = disk.clone() {
            disk_jobs.push(move || disk.remove_stale());
        }
        let cache = Arc::new(RangeCache {
            state: Mutex::default(),
            fetched: Condvar::new(),
            bytes_max: bytes_max as u64,
            memory,
            objects,
            disk,
            disk_jobs,
            unwritten: MemoryBudget::new(UNWRITTEN_BYTES_MAX),
            numbers: AtomicU64::new(0),
        });
        cache.memory.add_cache(&cache);
        cache
    }

    /// The size of the blocks in memory and their limit, in bytes.
    pub(crate) fn size(&self) -> (u64, u64) {
        (self.state.lock().blocks.bytes(), self.bytes_max)
    }

    /// How many bytes of an object are in memory or on disk. Bytes in overlapping blocks count once.
    pub(crate) fn cached_bytes(&self, object: u64) -> u64 {
        let mut blocks = self.state.lock().blocks.blocks_of(object);
        blocks.extend(self.disk.iter().flat_map(|disk| disk.blocks_of(object)));
        blocks.sort_unstable();
        let (mut bytes, mut counted_to) = (0, 0);
        for (_, start, end) in blocks {
            bytes += end.saturating_sub(start.max(counted_to));
            counted_to = counted_to.max(end);
        }
        bytes
    }

    /// Allocates a unique number that identifies an object in the cache.
    pub(crate) fn number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn is_in_memory(&self, id: BlockId) -> bool {
        self.state.lock().blocks.contains(id)
    }

    /// Looks up all blocks in one step, so that two readers of a range do not split it into many small requests.
    pub(crate) fn look_up(&self, ids: impl Iterator<Item = BlockId>, access: Access) -> Vec<Lookup<'_>> {
        let mut state = self.state.lock();
        let look_up = |id: BlockId| {
            let found = state.blocks.get(id, access);
            crate::counters::RANGE_LOOKUPS.count(found.is_some());
            if let Some((block, _)) = found {
                return Lookup::Cached(block);
            }
            if let Some(fetch) = state.fetches.get(&id) {
                return Lookup::Pending(fetch.clone());
            }
            state.fetches.insert(id, Fetch::default());
            Lookup::Claimed(Claim { cache: self, id, access, block: None })
        };
        ids.map(look_up).collect()
    }

    /// Waits for another reader, whose requests have deadlines. The caller must hold no claim.
    pub(crate) fn wait(&self, fetch: &Fetch) -> Result<Option<Mapped>> {
        let mut state = self.state.lock();
        loop {
            if let Some(block) = fetch.get() {
                return Ok(block.clone());
            }
            if is_cancelled() {
                return Err(Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"));
            }
            self.fetched.wait_for(&mut state, CANCEL_CHECK);
        }
    }

    /// Writes blocks to disk in the background, unless the disk has fallen behind or memory is short.
    pub(crate) fn write_behind(&self, blocks: Vec<(BlockId, Mapped)>, access: Access) {
        let bytes: usize = blocks.iter().map(|(_, block)| block.len()).sum();
        let reserved = [&self.unwritten, &self.memory].map(|budget| budget.reserve_spare(bytes));
        let Some(disk) = self.disk.clone().filter(|_| reserved.iter().all(Option::is_some)) else { return };
        let objects = self.objects.clone();
        self.disk_jobs.push(move || {
            if access == Access::Point {
                objects.make_room_for_blocks(disk.bytes() + bytes as u64);
            }
            if objects.has_room_beside_reserve(bytes as u64) {
                blocks
                    .iter()
                    .for_each(|(id, block)| disk.write(*id, block, access, objects.spare_cache_bytes()));
            }
            drop(reserved);
        });
    }

    /// Drops all blocks of an object. Does no I/O.
    pub(crate) fn forget(&self, object: u64) {
        self.state.lock().blocks.forget(object);
        if let Some(disk) = self.disk.clone() {
            self.disk_jobs.push(move || disk.forget(object));
        }
    }
}

impl MemoryCache for RangeCache {
    fn reserved_bytes(&self) -> usize {
        self.state.lock().blocks.bytes() as usize
    }

    fn evict(&self, bytes: usize) {
        let blocks = &mut self.state.lock().blocks;
        blocks.shrink(blocks.bytes().saturating_sub(bytes as u64), usize::MAX);
    }
}

impl Claim<'_> {
    /// The unverified block, if it is on disk.
    pub(crate) fn read_disk(&self) -> Option<Mapped> {
        self.cache.disk.as_ref()?.read(self.id, self.access).map(Mapped::from_bytes)
    }

    /// Hands the verified block to the cache and to the waiting readers.
    pub(crate) fn fulfil(mut self, block: &Mapped) {
        self.block = Some(block.clone());
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let cache = self.cache;
        let reserve = |block: &Mapped| cache.memory.reserve_spare(block.len() + ENTRY_BYTES);
        let memory = self.block.as_ref().and_then(reserve);
        let mut state = cache.state.lock();
        if let Some((block, memory)) = self.block.clone().zip(memory) {
            let bytes = memory.bytes() as u64;
            state.blocks.insert(self.id, (block, Arc::new(memory)), bytes, self.access);
            state.blocks.shrink(cache.bytes_max, usize::MAX);
        }
        if let Some(fetch) = state.fetches.remove(&self.id) {
            fetch.get_or_init(|| self.block.take());
        }
        cache.fetched.notify_all();
        drop(state);
        cache.memory.evict_excess();
    }
}
