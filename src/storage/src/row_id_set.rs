//! A set of row ids for the rows that a transaction has deleted. It takes less than a byte for each row if most neighbours are
//! members too, and is as quick to create as a hash set, which matters to short transactions.

use hashbrown::HashMap;
use quiver_base::RowId;
use quiver_index::set_bits;

const BLOCK_ROWS: u64 = u64::BITS as u64;
/// The memory of a block in a hash table that is half full, in bytes.
const BLOCK_BYTES: usize = 34;

/// A mask for each block of 64 ids that has a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowIdSet {
    blocks: HashMap<u64, u64>,
    len: usize,
}

/// The first id of a row's block, and the row's bit in a mask.
pub(crate) fn place_of(row: RowId) -> (u64, u64) {
    (row.0 / BLOCK_ROWS * BLOCK_ROWS, 1 << (row.0 % BLOCK_ROWS))
}

/// The rows of a mask for the block that begins with an id, in ascending order.
pub(crate) fn rows_in(first: u64, mask: u64) -> impl Iterator<Item = RowId> {
    set_bits(mask).map(move |offset| RowId(first + u64::from(offset)))
}

impl RowIdSet {
    /// The number of rows.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no row.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// An estimate of its memory in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.blocks.len() * BLOCK_BYTES
    }

    /// Whether it has the row.
    pub fn contains(&self, row: &RowId) -> bool {
        let (first, bit) = place_of(*row);
        self.blocks.get(&first).is_some_and(|mask| mask & bit != 0)
    }

    /// Adds a row, and returns whether it is new.
    pub fn insert(&mut self, row: RowId) -> bool {
        let (first, bit) = place_of(row);
        let mask = self.blocks.entry(first).or_default();
        let is_new = *mask & bit == 0;
        *mask |= bit;
        self.len += usize::from(is_new);
        is_new
    }

    /// Removes a row if it is a member.
    pub fn remove(&mut self, row: &RowId) {
        let (first, bit) = place_of(*row);
        let Some(mask) = self.blocks.get_mut(&first).filter(|mask| **mask & bit != 0) else { return };
        *mask &= !bit;
        self.len -= 1;
        if *mask == 0 {
            self.blocks.remove(&first);
        }
    }

    /// The rows in any order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = RowId> {
        self.blocks.iter().flat_map(|(first, mask)| rows_in(*first, *mask))
    }
}

impl FromIterator<RowId> for RowIdSet {
    fn from_iter<I: IntoIterator<Item = RowId>>(rows: I) -> RowIdSet {
        let mut set = RowIdSet::default();
        for row in rows {
            set.insert(row);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn it_has_the_members_of_an_ordinary_set_in_less_memory() {
        let mut model: BTreeSet<RowId> = (0..640).step_by(3).chain([u64::MAX]).map(RowId).collect();
        let mut set: RowIdSet = model.iter().copied().collect();
        assert!(!set.insert(RowId(63)));
        for row in [0, 1, 63, 63, u64::MAX].map(RowId) {
            assert_eq!(set.contains(&row), model.remove(&row));
            set.remove(&row);
        }
        assert_eq!((set.len(), set.memory_bytes()), (model.len(), 10 * BLOCK_BYTES));
        assert_eq!(set.iter().collect::<BTreeSet<_>>(), model);
    }
}
