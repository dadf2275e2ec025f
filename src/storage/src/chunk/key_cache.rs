//! Hash indexes of a memtable chunk's keys, made when first asked for. Derived from the rows, so never replicated.

use crate::KeyDef;
use arrow::array::ArrayRef;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use quiver_base::key::{KeyEncoder, key_hash};
use quiver_base::{MemoryBudget, Reservation, Result};
use std::sync::{Arc, OnceLock};

/// One index per key, in a list that only grows: who looks a key up takes no lock and counts no reference.
#[derive(Debug, Default)]
pub(crate) struct KeyCache(OnceLock<Box<Hashed>>);

#[derive(Debug)]
struct Hashed {
    key: KeyDef,
    index: HashedKeys,
    next: KeyCache,
}

impl KeyCache {
    /// The index of a key; `columns` reads the key's columns if there is none yet. They are kept if they are the chunk's own.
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
                    // Another reader may have put one there first, of this key or of another.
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

/// No row.
const NONE: u32 = u32::MAX;

/// Row positions by the hash of their key; rows with a NULL in it are left out. A row that is updated again and again has as many versions, of
/// which whoever asks wants a late one.
#[derive(Debug)]
pub(crate) struct HashedKeys {
    /// The keys themselves, an array a column; none if they are computed, as they would take memory of their own.
    pub(crate) columns: Option<Vec<ArrayRef>>,
    /// The last row with each hash.
    last: HashTable<(u64, u32)>,
    /// By position: the row before it with the same hash. Empty if all are different.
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
