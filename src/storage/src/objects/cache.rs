//! Manages the copies of remote objects in the cache directory: fetches them, and evicts them to respect the cache's size limit
//! and the disk's reserve.
//!
//! A mapped copy cannot be evicted. Segments keep their files mapped between statements, so idle files are closed when evicting
//! the unmapped copies does not free enough room.

use super::remote::RemoteStore;
use super::{ObjectRef, Objects, Store};
use crate::caches::block_lru::Access;
use crate::caches::disk_blocks::DiskBlocks;
use crate::caches::open_files::{IdleMin, OpenFiles};
use parking_lot::Mutex;
use quiver_base::Result;
use quiver_index::Mapped;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// A file that was read within this time is not closed, unless disk space is short. Statements that read more than the cache
/// holds would otherwise fetch everything again after each flush. Small files are protected only for about one statement, because
/// many small tables would otherwise exceed the limit permanently.
const HOT: IdleMin = IdleMin { large: Duration::from_secs(10), small: Duration::from_millis(100) };
/// Promotions and blocks, which no statement waits for, displace an open file only if it has been idle for this long.
const STALE: IdleMin = IdleMin { large: Duration::from_secs(60), small: Duration::from_secs(60) };
/// The minimum interval between attempts to bring the cache back within its limit.
const TRIM_EVERY: Duration = Duration::from_secs(1);

/// The state that is needed to bring the cache back within its limit.
#[derive(Debug, Default)]
pub(super) struct Trim {
    open_files: OnceLock<Arc<OpenFiles>>,
    begun_at: Mutex<Option<Instant>>,
    blocks: OnceLock<Arc<DiskBlocks>>,
    made_room_for_blocks_at: Mutex<Option<Instant>>,
}

impl Objects {
    /// The size of the cache and its limit, in bytes.
    pub(crate) fn cache_size(&self) -> (u64, u64) {
        let (copies, bytes_max) = self.maps.cache_size();
        (copies + self.trim.blocks.get().map_or(0, |blocks| blocks.bytes()), bytes_max)
    }

    /// Lets the cache close these files to make room.
    pub(crate) fn set_open_files(&self, files: &Arc<OpenFiles>) {
        self.trim.open_files.get_or_init(|| files.clone());
    }

    /// Whether [`Self::trim_cache`] is due, because files that were in use have kept the cache above its limit. Does not block.
    pub fn is_trim_due(&self) -> bool {
        let mut begun_at = self.trim.begun_at.lock();
        let is_due = !self.maps.has_room(0) && begun_at.is_none_or(|at| at.elapsed() >= TRIM_EVERY);
        if is_due {
            *begun_at = Some(Instant::now());
        }
        is_due
    }

    /// Evicts copies until the cache is within its limit, or until all remaining copies are in use.
    pub fn trim_cache(&self) {
        self.make_room(0);
    }

    /// Removes copies so that `bytes` more fit.
    pub(super) fn make_room(&self, bytes: u64) {
        let shortage = self.disk.get().map_or(0, |disk| disk.shortage(bytes));
        self.make_room_closing(bytes, shortage, if shortage > 0 { IdleMin::default() } else { HOT });
    }

    pub(super) fn make_room_closing(&self, bytes: u64, shortage: u64, idle_min: IdleMin) {
        let (chosen, is_enough) = self.choose_evicted(bytes, shortage, idle_min);
        self.drop_cached(&chosen);
        self.shrink_blocks(bytes, if is_enough { 0 } else { shortage });
    }

    /// Closes idle files until enough copies can be evicted. Returns those copies, and whether they are enough.
    fn choose_evicted(&self, bytes: u64, shortage: u64, idle_min: IdleMin) -> (Vec<String>, bool) {
        let (mut chosen, mut is_enough) = self.maps.make_room(bytes, shortage);
        if let Some(files) = self.trim.open_files.get() {
            // The first round of the clock algorithm may only clear the reference bits, so two rounds are allowed. The steps
            // double, because each choice sorts all copies.
            let (mut left, mut step) = (2 * files.count(), 1);
            while !is_enough && left > 0 {
                step = step.min(left);
                if files.close_idle(step, idle_min) {
                    (chosen, is_enough) = self.maps.make_room(bytes, shortage);
                }
                (left, step) = (left - step, step * 2);
            }
        }
        (chosen, is_enough)
    }

    /// The disk tier of the block cache, if the store is remote.
    pub(crate) fn disk_blocks(&self) -> Option<Arc<DiskBlocks>> {
        let Store::Remote(store) = &self.store else { return None };
        Some(self.trim.blocks.get_or_init(|| Arc::new(DiskBlocks::new(&store.cache_path(".blocks")))).clone())
    }

    pub(crate) fn cache_bytes_max(&self) -> u64 {
        self.maps.bytes_max()
    }

    /// The room that whole copies leave in the cache. Blocks use it until a copy needs it.
    pub(crate) fn spare_cache_bytes(&self) -> u64 {
        self.maps.spare_bytes()
    }

    /// Evicts blocks so that a copy of `bytes` fits, and so that the disk regains `shortage`.
    fn shrink_blocks(&self, bytes: u64, shortage: u64) {
        if let Some(blocks) = self.trim.blocks.get() {
            blocks.shrink(
                self.maps.spare_bytes().saturating_sub(bytes).min(blocks.bytes().saturating_sub(shortage)),
            );
        }
    }

    /// Evicts stale copies so that blocks with a total size of `bytes` fit. Blocks can claim at most half of the cache this way.
    pub(crate) fn make_room_for_blocks(&self, bytes: u64) {
        let (bytes, mut last) =
            (bytes.min(self.maps.bytes_max() / 2), self.trim.made_room_for_blocks_at.lock());
        if !self.maps.has_room(bytes) && last.is_none_or(|at| at.elapsed() >= TRIM_EVERY) {
            *last = Some(Instant::now());
            self.drop_cached(&self.choose_evicted(bytes, 0, STALE).0);
        }
    }

    /// Downloads objects that are useful only together, provided that all of them fit. A scan evicts neither copies nor blocks.
    pub(crate) fn promote(&self, objects: &[ObjectRef], access: Access) -> Result<()> {
        let missing =
            || objects.iter().filter(|it| !self.is_at_hand(&it.path)).map(|it| it.bytes).sum::<u64>();
        if missing() == 0 || objects.iter().map(|object| object.bytes).sum::<u64>() > self.maps.bytes_max() {
            return Ok(());
        }
        let mut kept = 0;
        if access == Access::Scan {
            kept = self.trim.blocks.get().map_or(0, |blocks| blocks.bytes());
        } else if let (chosen, true) = self.choose_evicted(missing(), 0, STALE) {
            self.drop_cached(&chosen);
        }
        if self.maps.has_room(missing() + kept) && self.has_room_beside_reserve(missing()) {
            // Mapping verifies the copy, so that no statement has to.
            objects.iter().try_for_each(|object| self.map(object).map(drop))?;
        }
        Ok(())
    }

    /// Maps the copy of an object in the cache directory, and downloads it first if necessary.
    pub(super) fn map_cached(&self, object: &ObjectRef, store: &RemoteStore) -> Result<Mapped> {
        let file = store.cache_path(&object.path);
        if crate::counters::OBJECT_LOOKUPS.count(self.maps.is_cached(&object.path)) {
            match self.map_checked(object, &file) {
                Ok(mapped) => return Ok(mapped),
                // The copy was left damaged by an earlier process, or has been damaged since. The store has an intact one.
                Err(error) => {
                    crate::counters::count_damaged_copy();
                    tracing::warn!(
                        object = %object.path, %error,
                        "object cache: a cached object is damaged or unreadable; downloading it again from \
                         the object store"
                    );
                }
            }
            self.drop_cached(std::slice::from_ref(&object.path));
        }
        self.make_room(object.bytes);
        store.download(object, &self.maps)?;
        self.shrink_blocks(0, 0);
        self.map_checked(object, &file)
    }

    /// Fetches an object of a remote store into the cache, if it fits without evicting another copy.
    pub(crate) fn prefetch(&self, object: &ObjectRef) -> Result<()> {
        let Store::Remote(store) = &self.store else { return Ok(()) };
        let _flight = self.maps.enter(&object.path);
        let is_short = self.disk.get().is_some_and(|disk| disk.shortage(object.bytes) > 0);
        if is_short || self.maps.is_cached(&object.path) || !self.maps.has_room(object.bytes) {
            return Ok(());
        }
        self.shrink_blocks(object.bytes, 0);
        store.download(object, &self.maps).inspect(|()| self.shrink_blocks(0, 0))
    }

    /// Removes objects from the cache, not from the store.
    pub fn drop_cached(&self, paths: &[String]) {
        for path in paths {
            self.maps.forget(path);
            if let Store::Remote(store) = &self.store {
                store.remove_cached(path);
            }
        }
    }
}
