//! Caches which rows of a segment pass each of the most recently used predicates. If a predicate's rows are scanned repeatedly,
//! the cache also keeps a copy of their quantized codes.

use crate::FilterMethod;
use parking_lot::Mutex;
use quiver_base::{MemoryBudget, MemoryCache, Reservation};
use quiver_index::{GatheredCodes, HnswGraph, RowSet};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64;

const ENTRIES_MAX: usize = 32;
/// The number of predicates without a bitmap whose cost is remembered.
const CHARGES_MAX: usize = 128;
/// The number of searches that are remembered for each method of applying a filter.
const SEARCHES_MAX: usize = 1_024;
/// The codes of a predicate's rows are gathered after this many scans. Gathering them takes as long as a few scans.
const GATHERED_AT_SCAN: u32 = 8;
/// Codes are gathered while the caches of all segments stay within this share of the memory limit. They displace no other codes,
/// because predicates that take turns would then gather their codes again and again.
const GATHERED_SHARE: usize = 8;
/// Codes that have not been scanned for this long do make room for others of their segment.
const GATHERED_IDLE_MAX: Duration = Duration::from_secs(60);

/// The caches of all segments. They grow with the stored rows, so they give their memory back when other work needs it.
#[derive(Debug)]
pub(crate) struct FilterCaches {
    memory: Arc<MemoryBudget>,
    /// The caches that have entries, in the order in which they got their first one.
    filled: Mutex<VecDeque<Weak<FilterCache>>>,
    bytes: AtomicUsize,
}

impl FilterCaches {
    pub(crate) fn new(memory: Arc<MemoryBudget>) -> Arc<FilterCaches> {
        let caches = Arc::new(FilterCaches { memory, filled: Mutex::default(), bytes: AtomicUsize::new(0) });
        caches.memory.add_cache(&caches);
        caches
    }

    fn list(&self, cache: Weak<FilterCache>) {
        let mut filled = self.filled.lock();
        if filled.len() == filled.capacity() {
            filled.retain(|cache| cache.strong_count() > 0);
        }
        filled.push_back(cache);
    }
}

impl MemoryCache for FilterCaches {
    fn reserved_bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn evict(&self, bytes: usize) {
        let rest = self.reserved_bytes().saturating_sub(bytes);
        while self.reserved_bytes() > rest {
            let Some(oldest) = self.filled.lock().pop_front() else { return };
            if let Some(cache) = oldest.upgrade() {
                cache.is_listed.store(false, Ordering::SeqCst);
                cache.entries.lock().clear();
            }
        }
    }
}

/// The cached results of the most recent predicates on one segment or chunk.
#[derive(Debug)]
pub(crate) struct FilterCache {
    memory: Arc<MemoryBudget>,
    /// For a segment: the group of caches that this cache is evicted with, and a weak reference to this cache.
    group: Option<(Arc<FilterCaches>, Weak<FilterCache>)>,
    is_listed: AtomicBool,
    /// Least recently used first.
    entries: Mutex<Vec<Entry>>,
    /// The hash of each predicate that searches have tested row by row, and what that has cost. Least recently used first.
    charges: Mutex<Vec<(u64, u64)>>,
    /// The hashes of recent searches by their method, the oldest first. The many searches with a bitmap do not displace the
    /// others.
    methods: Mutex<[VecDeque<u64>; 2]>,
}

#[derive(Debug)]
struct Entry {
    key: String,
    rows: Arc<RowSet>,
    _memory: Counted,
    /// The scans of these rows that had no gathered codes.
    scans: u32,
    scanned_at: Instant,
    /// At most one copy for each index.
    gathered: Vec<(Arc<GatheredCodes>, Counted)>,
}

/// A reservation that counts towards the size of a group of caches.
#[derive(Debug)]
struct Counted {
    memory: Reservation,
    group: Option<Arc<FilterCaches>>,
}

impl Drop for Counted {
    fn drop(&mut self) {
        if let Some(group) = &self.group {
            group.bytes.fetch_sub(self.memory.bytes(), Ordering::Relaxed);
        }
    }
}

impl FilterCache {
    /// A cache for rows in memory, whose entries stay until the rows are flushed.
    pub(crate) fn new(memory: &Arc<MemoryBudget>) -> Arc<FilterCache> {
        Arc::new(FilterCache::of(memory, None))
    }

    /// A cache for a segment.
    pub(crate) fn evictable(group: &Arc<FilterCaches>) -> Arc<FilterCache> {
        Arc::new_cyclic(|own| FilterCache::of(&group.memory, Some((group.clone(), own.clone()))))
    }

    fn of(memory: &Arc<MemoryBudget>, group: Option<(Arc<FilterCaches>, Weak<FilterCache>)>) -> FilterCache {
        let (is_listed, entries, charges, methods) = Default::default();
        FilterCache { memory: memory.clone(), group, is_listed, entries, charges, methods }
    }

    /// The rows that pass a predicate, if they are cached.
    pub(crate) fn get(&self, key: &str) -> Option<Arc<RowSet>> {
        let mut entries = self.entries.lock();
        let at = entries.iter().position(|entry| entry.key == key)?;
        let entry = entries.remove(at);
        let rows = entry.rows.clone();
        entries.push(entry);
        Some(rows)
    }

    /// Caches the rows that pass a predicate, and evicts the least recently used entry if necessary. Does nothing if memory is
    /// short.
    pub(crate) fn put(&self, key: &str, rows: Arc<RowSet>) {
        let bytes = rows.rows() as usize / 8 + key.len();
        let Some(memory) = self.reserve(bytes) else { return };
        let mut entries = self.entries.lock();
        entries.retain(|entry| entry.key != key);
        if entries.len() == ENTRIES_MAX {
            entries.remove(0);
        }
        entries.push(Entry {
            key: key.to_owned(),
            rows,
            _memory: memory,
            scans: 0,
            scanned_at: Instant::now(),
            gathered: Vec::new(),
        });
        if let Some((group, own)) = &self.group
            && !self.is_listed.swap(true, Ordering::SeqCst)
        {
            group.list(own.clone());
        }
    }

    fn reserve(&self, bytes: usize) -> Option<Counted> {
        let memory = self.memory.try_reserve("filter cache", bytes).ok()?;
        let group = self.group.as_ref().map(|(group, _)| group.clone());
        if let Some(group) = &group {
            group.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        Some(Counted { memory, group })
    }

    /// Counts a scan of a predicate's rows, and returns their codes if such scans are frequent and there is memory for them.
    pub(crate) fn gathered(&self, key: &str, graph: &HnswGraph) -> Option<Arc<GatheredCodes>> {
        let rows = {
            let mut entries = self.entries.lock();
            let entry = entries.iter_mut().find(|entry| entry.key == key)?;
            entry.scanned_at = Instant::now();
            if let Some((codes, _)) = entry.gathered.iter().find(|(codes, _)| codes.is_of(graph)) {
                return Some(codes.clone());
            }
            entry.gathered.retain(|(codes, _)| codes.is_current());
            entry.scans = (entry.scans + 1) % GATHERED_AT_SCAN;
            let rows = (entry.scans == 0).then(|| entry.rows.clone())?;
            for idle in entries.iter_mut().filter(|entry| entry.scanned_at.elapsed() > GATHERED_IDLE_MAX) {
                idle.gathered.clear();
            }
            rows
        };
        let (bytes, (group, _)) = (GatheredCodes::bytes(graph, rows.len()), self.group.as_ref()?);
        if group.reserved_bytes() + bytes > self.memory.limit_bytes() / GATHERED_SHARE
            || self.memory.is_tight_with(bytes)
        {
            return None;
        }
        let memory = self.reserve(bytes)?;
        let codes = Arc::new(GatheredCodes::new(graph, &rows)?);
        let mut entries = self.entries.lock();
        let entry = entries.iter_mut().find(|entry| entry.key == key)?;
        entry.gathered.retain(|(other, _)| !other.is_of(graph));
        entry.gathered.push((codes.clone(), memory));
        Some(codes)
    }

    pub(crate) fn method(&self, search: u64) -> Option<FilterMethod> {
        let methods = self.methods.lock();
        [FilterMethod::Candidates, FilterMethod::Bitmap]
            .into_iter()
            .find(|method| methods[*method as usize].contains(&search))
    }

    pub(crate) fn note_method(&self, search: u64, method: FilterMethod) {
        let searches = &mut self.methods.lock()[method as usize];
        if searches.len() == SEARCHES_MAX {
            searches.pop_front();
        }
        searches.push_back(search);
    }

    /// Adds to the cost of a predicate, and returns whether the sum is within `limit`. A larger sum is forgotten.
    pub(crate) fn charge(&self, key: &str, cost: u64, limit: u64) -> bool {
        let hash = xxh3_64(key.as_bytes());
        let mut charges = self.charges.lock();
        let before = charges.iter().position(|(other, _)| *other == hash).map(|at| charges.remove(at).1);
        let sum = cost.saturating_add(before.unwrap_or(0));
        if sum > limit {
            return false;
        }
        if charges.len() == CHARGES_MAX {
            charges.remove(0);
        }
        charges.push((hash, sum));
        true
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn the_one_unused_for_longest_makes_room() {
        let cache = FilterCache::new(&MemoryBudget::unlimited());
        for number in 0..ENTRIES_MAX {
            cache.put(&number.to_string(), Arc::new(RowSet::new(1)));
        }
        assert!(cache.get("0").is_some());
        cache.put("new", Arc::new(RowSet::full(1)));
        assert!(cache.get("0").is_some() && cache.get("1").is_none());
        assert_eq!(cache.get("new").unwrap().len(), 1);
    }

    #[test]
    fn the_bitmaps_of_segments_give_way_to_other_work() {
        let memory = MemoryBudget::new(1_000);
        let group = FilterCaches::new(memory.clone());
        let caches = [FilterCache::evictable(&group), FilterCache::evictable(&group)];
        caches.iter().for_each(|cache| cache.put("a", Arc::new(RowSet::new(3_200))));
        let _work = memory.try_reserve("test", 500).unwrap();
        assert!(caches[0].get("a").is_none() && caches[1].get("a").is_some());
        drop(caches);
        assert_eq!((group.reserved_bytes(), memory.used_bytes()), (0, 500));
    }

    #[test]
    fn the_costs_of_a_predicate_add_up_to_the_limit_and_then_start_again() {
        let cache = FilterCache::new(&MemoryBudget::unlimited());
        assert!(cache.charge("a", 4, 10) && cache.charge("b", 9, 10) && cache.charge("a", 6, 10));
        assert!(!cache.charge("a", 1, 10));
        assert!(cache.charge("a", 10, 10));
        for number in 0..CHARGES_MAX {
            assert!(cache.charge(&number.to_string(), 1, 10));
        }
        assert!(cache.charge("b", 9, 10), "the oldest predicate has been forgotten");
    }
}
