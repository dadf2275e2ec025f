//! Which rows of a segment pass a predicate, kept for the predicates asked for last.

use parking_lot::Mutex;
use quiver_base::{MemoryBudget, Reservation};
use quiver_index::RowSet;
use std::collections::VecDeque;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

const ENTRIES_MAX: usize = 32;
/// Predicates without a bitmap whose cost is remembered.
const CHARGES_MAX: usize = 128;
/// Searches that are remembered to have tested their filter on candidates.
const TESTED_MAX: usize = 1_024;

/// The last few predicates of one segment.
#[derive(Debug)]
pub(crate) struct FilterCache {
    memory: Arc<MemoryBudget>,
    /// Least recently used first.
    entries: Mutex<Vec<Entry>>,
    /// The hash of each predicate that searches have tested row by row, and what that has cost. Least recently used first.
    charges: Mutex<Vec<(u64, u64)>>,
    /// The hashes of those searches, the oldest first.
    tested: Mutex<VecDeque<u64>>,
}

#[derive(Debug)]
struct Entry {
    key: String,
    rows: Arc<RowSet>,
    _memory: Reservation,
}

impl FilterCache {
    /// Keeps what fits `memory`.
    pub(crate) fn new(memory: &Arc<MemoryBudget>) -> Arc<FilterCache> {
        let (entries, charges, tested) = Default::default();
        Arc::new(FilterCache { memory: memory.clone(), entries, charges, tested })
    }

    /// The rows that pass, if known.
    pub(crate) fn get(&self, key: &str) -> Option<Arc<RowSet>> {
        let mut entries = self.entries.lock();
        let at = entries.iter().position(|entry| entry.key == key)?;
        let entry = entries.remove(at);
        let rows = entry.rows.clone();
        entries.push(entry);
        Some(rows)
    }

    /// Keeps them, in place of the one unused for longest; not if memory is short.
    pub(crate) fn put(&self, key: &str, rows: Arc<RowSet>) {
        let bytes = rows.rows() as usize / 8 + key.len();
        let Ok(memory) = self.memory.try_reserve("filter bitmap", bytes) else { return };
        let mut entries = self.entries.lock();
        entries.retain(|entry| entry.key != key);
        if entries.len() == ENTRIES_MAX {
            entries.remove(0);
        }
        entries.push(Entry { key: key.to_owned(), rows, _memory: memory });
    }

    pub(crate) fn has_tested(&self, search: u64) -> bool {
        self.tested.lock().contains(&search)
    }

    pub(crate) fn note_tested(&self, search: u64) {
        let mut tested = self.tested.lock();
        if tested.len() == TESTED_MAX {
            tested.pop_front();
        }
        tested.push_back(search);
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
