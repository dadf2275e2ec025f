//! The replacement policy of the block cache, in memory and on disk: two LRU queues, so that a scan cannot displace the blocks of
//! searches and lookups. The capacity is an argument of each eviction, because on disk it is whatever whole files leave free.

use std::collections::BTreeMap;

/// A block: the number of its object in this process, its first byte and its end.
pub(crate) type BlockId = (u64, u64, u64);

/// Why a block is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    /// By a scan, which reads many blocks once each.
    Scan,
    /// By a search or a lookup.
    Point,
}

/// Scans can take a quarter of the capacity from other blocks, and any room that is free.
pub(crate) const SCAN_SHARE: u64 = 4;

#[derive(Debug)]
struct Entry<V> {
    value: V,
    bytes: u64,
    access: Access,
    used: u64,
}

#[derive(Debug, Default)]
struct Queue {
    by_use: BTreeMap<u64, BlockId>,
    bytes: u64,
}

/// Blocks in the order of their last use.
#[derive(Debug)]
pub(crate) struct BlockLru<V> {
    entries: BTreeMap<BlockId, Entry<V>>,
    /// One for each kind of access.
    queues: [Queue; 2],
    clock: u64,
}

impl<V> Default for BlockLru<V> {
    fn default() -> Self {
        BlockLru { entries: BTreeMap::new(), queues: Default::default(), clock: 0 }
    }
}

impl<V: Clone> BlockLru<V> {
    pub(crate) fn bytes(&self) -> u64 {
        self.queues.iter().map(|queue| queue.bytes).sum()
    }

    pub(crate) fn contains(&self, id: BlockId) -> bool {
        self.entries.contains_key(&id)
    }

    /// Returns a block and records the use. A scan does not take away the protection of an earlier lookup.
    pub(crate) fn get(&mut self, id: BlockId, access: Access) -> Option<V> {
        let entry = self.remove(id)?;
        self.insert(id, entry.value.clone(), entry.bytes, entry.access.max(access));
        Some(entry.value)
    }

    pub(crate) fn insert(&mut self, id: BlockId, value: V, bytes: u64, access: Access) {
        self.remove(id);
        self.clock += 1;
        let queue = &mut self.queues[access as usize];
        queue.by_use.insert(self.clock, id);
        queue.bytes += bytes;
        self.entries.insert(id, Entry { value, bytes, access, used: self.clock });
    }

    /// Evicts blocks until the rest fits, and returns the evicted ones.
    pub(crate) fn shrink(&mut self, bytes_max: u64, count_max: usize) -> Vec<BlockId> {
        let mut evicted = Vec::new();
        while self.bytes() > bytes_max || self.entries.len() > count_max {
            let [scanned, others] = &self.queues;
            let scans_exceed_share = scanned.bytes > bytes_max / SCAN_SHARE
                || scanned.by_use.len() > count_max / SCAN_SHARE as usize;
            let queue = if scans_exceed_share { scanned } else { others };
            let Some((_, &id)) = queue.by_use.first_key_value() else { break };
            self.remove(id);
            evicted.push(id);
        }
        evicted
    }

    /// The blocks of an object, in ascending order.
    pub(crate) fn blocks_of(&self, object: u64) -> Vec<BlockId> {
        self.entries.range((object, 0, 0)..(object + 1, 0, 0)).map(|(id, _)| *id).collect()
    }

    /// Removes the blocks of an object, and returns them.
    pub(crate) fn forget(&mut self, object: u64) -> Vec<BlockId> {
        let ids = self.blocks_of(object);
        for id in &ids {
            self.remove(*id);
        }
        ids
    }

    fn remove(&mut self, id: BlockId) -> Option<Entry<V>> {
        let entry = self.entries.remove(&id)?;
        let queue = &mut self.queues[entry.access as usize];
        queue.by_use.remove(&entry.used);
        queue.bytes -= entry.bytes;
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_displaces_only_its_share() {
        for (bytes_max, count_max) in [(100, usize::MAX), (u64::MAX, 100)] {
            let mut blocks = BlockLru::default();
            (0..100).for_each(|at| blocks.insert((1, at, at + 1), at, 1, Access::Point));
            assert_eq!(blocks.get((1, 0, 1), Access::Scan), Some(0));
            for at in 0..10_000 {
                blocks.insert((2, at, at + 1), at, 1, Access::Scan);
                blocks.shrink(bytes_max, count_max);
                assert_eq!((blocks.get((2, at, at + 1), Access::Scan), blocks.bytes()), (Some(at), 100));
            }
            assert!(blocks.contains((1, 0, 1)) && !blocks.contains((1, 1, 2)));
            assert_eq!((blocks.forget(1).len(), blocks.bytes()), (75, 25));
            assert_eq!(blocks.shrink(0, 0).len(), 25);
        }
    }
}
