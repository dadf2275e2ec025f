//! The hash indexes of a memtable chunk's keys, built on first use. They are derived from the rows, so they are never replicated.

use crate::KeyDef;
use arrow::array::ArrayRef;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use quiver_base::key::{KeyEncoder, key_hash};
use quiver_base::{MemoryBudget, Reservation, Result};
use std::sync::{Arc, OnceLock};

/// One index per key, in an append-only list, so that a lookup takes no lock and changes no reference count.
#[derive(Debug, Default)]
pub(crate) struct KeyCache(OnceLock<Box<Hashed>>);

#[derive(Debug)]
struct Hashed {
    key: KeyDef,
    index: HashedKeys,
    next: KeyCache,
}

impl KeyCache {
    /// Returns the index of a key, and builds it from `columns` if necessary. The index keeps the columns only if they
    /// `are_stored`.
    pub(crate) fn get(
        &self,
        key: &KeyDef,
        are_stored: bool,
        memory: &Arc<MemoryBudget>,
        columns: impl Fn() -> Result<Vec<ArrayRef>>,
    ) -> Result<&HashedKeys> {
        let mut place = self;
        loop {
            let entry = match place.0.get() {
                Some(entry) => entry,
                None => {
                    let mut index = HashedKeys::new(columns()?, are_stored)?;
                    index.memory = Some(memory.reserve_unchecked(index.bytes()));
                    // Another reader may have filled this slot first, with the index of this key or of another key.
                    place.0.get_or_init(|| {
                        Box::new(Hashed { key: key.clone(), index, next: KeyCache::default() })
                    })
                }
            };
            if entry.key == *key {
                return Ok(&entry.index);
            }
            place = &entry.next;
        }
    }
}

/// Marks the end of a chain of rows.
const NONE: u32 = u32::MAX;

/// Row positions by the hash of their key. Rows with a NULL in the key are left out. A frequently updated row has many versions,
/// and a lookup usually wants a recent one, so each chain begins with the newest.
#[derive(Debug)]
pub(crate) struct HashedKeys {
    /// The key values, one array per column. `None` for computed keys, which would take additional memory.
    pub(crate) columns: Option<Vec<ArrayRef>>,
    /// The last row with each hash.
    last: HashTable<(u64, u32)>,
    /// For each position, the previous row with the same hash. Empty if all hashes differ.
    before: Vec<u32>,
    memory: Option<Reservation>,
}

impl HashedKeys {
    fn new(columns: Vec<ArrayRef>, are_stored: bool) -> Result<HashedKeys> {
        let rows = columns.first().map_or(0, |column| column.len());
        let last = HashTable::with_capacity(rows);
        let mut keys = HashedKeys { columns: None, last, before: Vec::new(), memory: None };
        let encoder = KeyEncoder::new(&columns)?;
        let mut key = Vec::new();
        for row in 0..rows {
            key.clear();
            if encoder.encode(row, &mut key) {
                keys.add(key_hash(&key), row as u32, rows);
            }
        }
        drop(encoder);
        keys.columns = are_stored.then_some(columns);
        Ok(keys)
    }

    fn add(&mut self, hash: u64, row: u32, rows: usize) {
        match self.last.entry(hash, |(found, _)| *found == hash, |(hash, _)| *hash) {
            Entry::Vacant(place) => drop(place.insert((hash, row))),
            Entry::Occupied(mut last) => {
                self.before.resize(rows, NONE);
                self.before[row as usize] = std::mem::replace(&mut last.get_mut().1, row);
            }
        }
    }

    fn bytes(&self) -> usize {
        self.last.allocation_size() + size_of_val(self.before.as_slice())
    }

    /// Positions of rows with this hash, the last one first.
    pub(crate) fn positions(&self, hash: u64) -> impl Iterator<Item = u32> + '_ {
        let last = self.last.find(hash, |(found, _)| *found == hash).map(|(_, row)| *row);
        let before = |row: &u32| self.before.get(*row as usize).copied().filter(|row| *row != NONE);
        std::iter::successors(last, before)
    }
}
