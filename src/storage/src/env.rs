//! What all shards of a process share, and the tunables.

use crate::Objects;
use crate::caches::block_lru::SCAN_SHARE;
use crate::caches::column_cache::ColumnCache;
use crate::caches::filter_cache::FilterCaches;
use crate::caches::open_files::OpenFiles;
use crate::io_threads::BackgroundQueue;
use crate::objects::range_cache::RangeCache;
use crate::version::gc::DeletionGuard;
use parking_lot::Mutex;
use quiver_base::{MemoryBudget, ShardId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// What all shards of a process share.
#[derive(Debug)]
pub struct StorageEnv {
    /// Object storage.
    pub objects: Arc<Objects>,
    /// The process's memory limit.
    pub memory: Arc<MemoryBudget>,
    /// Tunables.
    pub options: StorageOptions,
    pub(crate) columns: Arc<ColumnCache>,
    pub(crate) ranges: Arc<RangeCache>,
    pub(crate) filters: Arc<FilterCaches>,
    /// Downloads of hot objects.
    pub(crate) promotions: BackgroundQueue,
    pub(crate) started: Instant,
    pub(crate) open_files: Arc<OpenFiles>,
    pub(crate) deletion_guard: OnceLock<Arc<dyn DeletionGuard>>,
    pub(crate) pins: Arc<crate::version::pins::Pins>,
    /// Shards whose manifests have changed since this node last looked after their objects.
    changed: Mutex<Changed>,
    has_mixed_releases: AtomicBool,
}

#[derive(Debug, Default)]
struct Changed {
    /// Changes so far.
    count: u64,
    /// Which was the last of a shard.
    shards: BTreeMap<ShardId, u64>,
}

impl StorageEnv {
    /// Joins them, and makes the caches of decoded columns and of parts of remote objects.
    pub fn new(objects: Arc<Objects>, memory: Arc<MemoryBudget>, options: StorageOptions) -> Arc<StorageEnv> {
        let columns = ColumnCache::new(options.column_cache_bytes, memory.clone());
        let ranges = RangeCache::new(options.range_cache_bytes, memory.clone(), objects.clone());
        let filters = FilterCaches::new(memory.clone());
        let open_files = OpenFiles::new(options.open_files_max);
        objects.set_open_files(&open_files);
        Arc::new(StorageEnv {
            objects,
            memory,
            options,
            columns,
            ranges,
            filters,
            promotions: BackgroundQueue::default(),
            started: Instant::now(),
            open_files,
            deletion_guard: OnceLock::new(),
            pins: Arc::default(),
            changed: Mutex::default(),
            has_mixed_releases: AtomicBool::new(false),
        })
    }

    /// The most bytes that one reader fetches in a round trip. They fit in the share of the block cache that scans have.
    pub(crate) fn round_bytes(&self) -> u64 {
        (self.options.range_cache_bytes as u64 / SCAN_SHARE / 2).clamp(1 << 20, 32 << 20)
    }

    /// Makes garbage collection ask `guard` before it deletes objects. The first guard stays.
    pub fn guard_deletions(&self, guard: Arc<dyn DeletionGuard>) {
        self.deletion_guard.get_or_init(|| guard);
    }

    /// Says whether a replica may run another release. While one may, new segments get manifest entries that earlier releases can read.
    pub fn set_mixed_releases(&self, are_mixed: bool) {
        self.has_mixed_releases.store(are_mixed, Ordering::Relaxed);
    }

    /// Whether a replica may run another release.
    pub fn has_mixed_releases(&self) -> bool {
        self.has_mixed_releases.load(Ordering::Relaxed)
    }

    /// A shard may name objects that this node lacks, or have let go of some.
    pub fn note_changed(&self, shard: ShardId) {
        let mut changed = self.changed.lock();
        changed.count += 1;
        let count = changed.count;
        changed.shards.insert(shard, count);
    }

    /// Shards whose objects have still to be looked after, with what to say when that is done.
    pub fn changed_shards(&self) -> Vec<(ShardId, u64)> {
        self.changed.lock().shards.iter().map(|(shard, count)| (*shard, *count)).collect()
    }

    /// A shard's objects were looked after as they were when it was listed.
    pub fn forget_changed(&self, shard: ShardId, listed: u64) {
        let shards = &mut self.changed.lock().shards;
        if shards.get(&shard) == Some(&listed) {
            shards.remove(&shard);
        }
    }

    /// How often a block of a column was found decoded, and how often not, so far.
    pub fn column_cache_counts(&self) -> (u64, u64) {
        self.columns.counts()
    }
}

/// Tunables with defaults for production; tests make them small.
#[derive(Clone, Debug)]
pub struct StorageOptions {
    /// Unflushed bytes of one shard past which it is flushed.
    pub memtable_bytes_max: usize,
    /// Rows that come no faster than this are indexed as they come, small segments first; faster ones once memory is full of them, as that takes
    /// less work in all.
    pub trickle_bytes_per_second: usize,
    /// Unflushed bytes of one shard past which it is flushed while rows come so slowly, of rows without a graph: searches look at them one by one.
    pub trickle_bytes_max: usize,
    /// Segments smaller than this are merged before they get a graph; below it rows are searched exactly.
    pub index_rows_min: usize,
    /// So many segments of similar size are merged while rows are loaded; otherwise any two.
    pub compaction_fan_in: usize,
    /// Largest segment that compaction makes, in rows.
    pub segment_rows_max: usize,
    /// Unpublished tombstones of a shard past which delete bitmaps are written.
    pub tombstones_max: usize,
    /// Share of dead rows (0 to 1) past which a segment is rewritten.
    pub dead_share_max: f64,
    /// Rows of a Parquet row group.
    pub row_group_rows: usize,
    /// Bytes of decoded columns kept in memory.
    pub column_cache_bytes: usize,
    /// Bytes of the block cache in memory.
    pub range_cache_bytes: usize,
    /// Files of segments that stay open while nobody reads them. Each is a memory mapping.
    pub open_files_max: usize,
    /// Objects of this many bytes or more are not fetched ahead, and such vectors stay in a remote store however often an `ivfflat`
    /// index searches them.
    pub cold_bytes_min: u64,
    /// How long nothing must have been written before what is there is brought into its final form.
    pub settle_after: Duration,
}

impl Default for StorageOptions {
    fn default() -> Self {
        StorageOptions {
            memtable_bytes_max: 64 << 20,
            trickle_bytes_per_second: 8 << 20,
            trickle_bytes_max: 4 << 20,
            index_rows_min: 1_024,
            compaction_fan_in: 4,
            segment_rows_max: 4 << 20,
            tombstones_max: 10_000,
            dead_share_max: 0.2,
            row_group_rows: 16_384,
            column_cache_bytes: 256 << 20,
            range_cache_bytes: 256 << 20,
            open_files_max: 32_000,
            cold_bytes_min: 2 << 30,
            settle_after: Duration::from_secs(1),
        }
    }
}
