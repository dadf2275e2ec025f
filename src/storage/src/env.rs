//! The caches and other state that all shards of a process share, and the storage options.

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

/// The state that all shards of a process share.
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
    /// The shards whose manifests have changed since this node last fetched and collected their objects.
    changed: Mutex<Changed>,
    has_mixed_releases: AtomicBool,
}

#[derive(Debug, Default)]
struct Changed {
    /// The number of changes so far.
    count: u64,
    /// The number of each shard's latest change.
    shards: BTreeMap<ShardId, u64>,
}

impl StorageEnv {
    /// Creates the environment, including the caches of decoded columns and of parts of remote objects.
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

    /// Makes garbage collection consult `guard` before it deletes objects. Only the first call has an effect.
    pub fn guard_deletions(&self, guard: Arc<dyn DeletionGuard>) {
        self.deletion_guard.get_or_init(|| guard);
    }

    /// Says whether a replica may run another release. While one may, new segments get manifest entries that earlier releases can
    /// read.
    pub fn set_mixed_releases(&self, are_mixed: bool) {
        self.has_mixed_releases.store(are_mixed, Ordering::Relaxed);
    }

    /// Whether a replica may run another release.
    pub fn has_mixed_releases(&self) -> bool {
        self.has_mixed_releases.load(Ordering::Relaxed)
    }

    /// Records that a shard may refer to objects that this node lacks, or may have stopped referring to some.
    pub fn note_changed(&self, shard: ShardId) {
        let mut changed = self.changed.lock();
        changed.count += 1;
        let count = changed.count;
        changed.shards.insert(shard, count);
    }

    /// The shards whose objects still need maintenance, each with the change number to pass to `forget_changed` afterwards.
    pub fn changed_shards(&self) -> Vec<(ShardId, u64)> {
        self.changed.lock().shards.iter().map(|(shard, count)| (*shard, *count)).collect()
    }

    /// Records that the maintenance of a shard's objects is done. The shard stays listed if it has changed since `listed`.
    pub fn forget_changed(&self, shard: ShardId, listed: u64) {
        let shards = &mut self.changed.lock().shards;
        if shards.get(&shard) == Some(&listed) {
            shards.remove(&shard);
        }
    }

    /// The hits and misses of the cache of decoded columns so far.
    pub fn column_cache_counts(&self) -> (u64, u64) {
        self.columns.counts()
    }
}

/// Tunables with defaults for production; tests make them small.
#[derive(Clone, Debug)]
pub struct StorageOptions {
    /// A shard is flushed when its unflushed rows exceed this many bytes.
    pub memtable_bytes_max: usize,
    /// Rows that arrive no faster than this are indexed as they arrive, starting with small segments. Faster writes are indexed
    /// once the memtable is full, which takes less work overall.
    pub trickle_bytes_per_second: usize,
    /// While rows arrive that slowly, a shard is flushed when its unflushed rows without a graph exceed this many bytes, because
    /// searches have to scan those rows.
    pub trickle_bytes_max: usize,
    /// Segments with fewer rows are searched exactly, and are merged before they get a graph.
    pub index_rows_min: usize,
    /// The number of segments of similar size that are merged during a bulk load. At other times two are enough.
    pub compaction_fan_in: usize,
    /// Largest segment that compaction makes, in rows.
    pub segment_rows_max: usize,
    /// Delete bitmaps are written when a shard has more unpublished tombstones than this.
    pub tombstones_max: usize,
    /// A segment is rewritten when its share of dead rows (0 to 1) exceeds this.
    pub dead_share_max: f64,
    /// Rows of a Parquet row group.
    pub row_group_rows: usize,
    /// Bytes of decoded columns kept in memory.
    pub column_cache_bytes: usize,
    /// Bytes of the block cache in memory.
    pub range_cache_bytes: usize,
    /// The number of segment files that stay open while they are not being read. Each is a memory mapping.
    pub open_files_max: usize,
    /// Objects of this many bytes or more are not fetched ahead, and such vectors stay in a remote store however often an
    /// `ivfflat` index searches them.
    pub cold_bytes_min: u64,
    /// How long a shard must go without writes before background maintenance brings its data into its final form.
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
