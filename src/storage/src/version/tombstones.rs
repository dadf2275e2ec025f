//! The times at which stored rows were deleted, by row id. A large statement deletes rows that are near each other, though often
//! not adjacent, so each block of 64 ids has a mask for each commit.

use crate::row_id_set::{place_of, rows_in};
use imbl::OrdMap;
use quiver_base::{RowId, Timestamp};
use serde::de::{SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;
use std::{fmt, slice};

/// The memory of one mask in bytes, including its counterpart among the [deletes](crate::visibility::Deletes) of a chunk or a
/// segment.
const MASK_BYTES: usize = 88;
/// Up to this many deletes are stored one by one, which earlier releases can read during a rolling upgrade. More are stored as
/// masks, because a checkpoint is built in memory.
pub(super) const LISTED_ROWS_MAX: usize = if cfg!(test) { 8 } else { 1 << 20 };

/// A persistent map, so a clone is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tombstones {
    /// The key is the first id of the block.
    blocks: OrdMap<u64, Block>,
    masks: usize,
    rows: usize,
}

/// The rows of a block that one commit has deleted.
#[derive(Clone, Copy, Debug)]
struct Mask {
    ts: Timestamp,
    rows: u64,
}

#[derive(Clone, Debug)]
enum Block {
    One(Mask),
    Several(Arc<Vec<Mask>>),
}

impl Block {
    fn masks(&self) -> &[Mask] {
        match self {
            Block::One(mask) => slice::from_ref(mask),
            Block::Several(masks) => masks,
        }
    }

    fn masks_mut(&mut self) -> &mut [Mask] {
        match self {
            Block::One(mask) => slice::from_mut(mask),
            Block::Several(masks) => Arc::make_mut(masks).as_mut_slice(),
        }
    }
}

fn rows_of(first: u64, mask: Mask) -> impl Iterator<Item = (RowId, Timestamp)> {
    rows_in(first, mask.rows).map(move |row| (row, mask.ts))
}

impl Tombstones {
    /// The number of rows.
    pub(crate) fn len(&self) -> usize {
        self.rows
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.masks * MASK_BYTES
    }

    pub(crate) fn get(&self, row: RowId) -> Option<Timestamp> {
        let (first, bit) = place_of(row);
        self.blocks.get(&first)?.masks().iter().find(|mask| mask.rows & bit != 0).map(|mask| mask.ts)
    }

    pub(crate) fn contains(&self, row: RowId) -> bool {
        self.get(row).is_some()
    }

    /// Adds a row that has no tombstone yet.
    pub(crate) fn insert(&mut self, row: RowId, ts: Timestamp) {
        let (first, bit) = place_of(row);
        let new = Mask { ts, rows: bit };
        self.rows += 1;
        if let Some(block) = self.blocks.get_mut(&first) {
            if let Some(at) = block.masks().iter().rposition(|mask| mask.ts == ts) {
                block.masks_mut()[at].rows |= bit;
                return;
            }
            match block {
                Block::One(old) => *block = Block::Several(Arc::new(vec![*old, new])),
                Block::Several(masks) => Arc::make_mut(masks).push(new),
            }
        } else {
            self.blocks.insert(first, Block::One(new));
        }
        self.masks += 1;
    }

    pub(crate) fn remove(&mut self, row: RowId) {
        let (first, bit) = place_of(row);
        let Some(block) = self.blocks.get_mut(&first) else { return };
        let Some(mask) = block.masks_mut().iter_mut().find(|mask| mask.rows & bit != 0) else { return };
        mask.rows &= !bit;
        self.rows -= 1;
        if mask.rows == 0 {
            self.masks -= 1;
            match block {
                Block::Several(masks) if masks.len() > 1 => Arc::make_mut(masks).retain(|it| it.rows != 0),
                _ => drop(self.blocks.remove(&first)),
            }
        }
    }

    /// All rows in the order in which they were deleted.
    pub(crate) fn in_commit_order(&self) -> impl Iterator<Item = (RowId, Timestamp)> + use<> {
        let mut masks = Vec::with_capacity(self.masks);
        for (first, block) in &self.blocks {
            masks.extend(block.masks().iter().map(|mask| (*first, *mask)));
        }
        masks.sort_unstable_by_key(|(first, mask)| (mask.ts, *first));
        masks.into_iter().flat_map(|(first, mask)| rows_of(first, mask))
    }
}

/// An item of the stored list: a row and its time, or the first id of a block with a time and a mask.
#[derive(Deserialize)]
struct StoredItem(u64, Timestamp, #[serde(default)] Option<u64>);

/// The stored form is a list of [`StoredItem`] in the order of the ids and times.
impl Serialize for Tombstones {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.rows > LISTED_ROWS_MAX {
            let (mut list, mut masks) = (serializer.serialize_seq(Some(self.masks))?, Vec::new());
            for (first, block) in &self.blocks {
                masks.extend(block.masks().iter().map(|mask| (*first, mask.ts, mask.rows)));
                masks.sort_unstable();
                masks.drain(..).try_for_each(|mask| list.serialize_element(&mask))?;
            }
            return list.end();
        }
        let (mut list, mut rows) = (serializer.serialize_seq(Some(self.rows))?, Vec::new());
        for (first, block) in &self.blocks {
            rows.extend(block.masks().iter().flat_map(|mask| rows_of(*first, *mask)));
            rows.sort_unstable();
            rows.drain(..).try_for_each(|row| list.serialize_element(&row))?;
        }
        list.end()
    }
}

impl<'de> Deserialize<'de> for Tombstones {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Tombstones, D::Error> {
        deserializer.deserialize_seq(Tombstones::default())
    }
}

impl<'de> Visitor<'de> for Tombstones {
    type Value = Tombstones;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of rows with timestamps")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Tombstones, A::Error> {
        while let Some(StoredItem(first, ts, mask)) = list.next_element()? {
            rows_in(first, mask.unwrap_or(1)).for_each(|row| self.insert(row, ts));
        }
        Ok(self)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn a_clone_keeps_its_rows_while_a_shared_block_changes() {
        let mut tombstones = Tombstones::default();
        let times = |it: &Tombstones| [0, 1, 2, 3].map(|row| it.get(RowId(row)).map(|ts| ts.0));
        tombstones.insert(RowId(0), Timestamp(5));
        tombstones.insert(RowId(1), Timestamp(6));
        let earlier = tombstones.clone();
        tombstones.insert(RowId(2), Timestamp(6));
        assert_eq!(times(&tombstones), [Some(5), Some(6), Some(6), None]);
        tombstones.remove(RowId(1));
        assert_eq!(times(&tombstones), [Some(5), None, Some(6), None]);
        tombstones.remove(RowId(0));
        tombstones.remove(RowId(2));
        assert_eq!((tombstones.len(), tombstones.memory_bytes(), tombstones.blocks.len()), (0, 0, 0));
        assert_eq!(times(&earlier), [Some(5), Some(6), None, None]);
    }

    #[test]
    fn a_few_rows_are_stored_as_earlier_releases_store_them() {
        let rows = [(1, 7), (2, 5), (3, 7), (u64::MAX, 6)].map(|(row, ts)| (RowId(row), Timestamp(ts)));
        let stored = rmp_serde::to_vec(&rows).unwrap();
        let tombstones: Tombstones = rmp_serde::from_slice(&stored).unwrap();
        assert!(rows.iter().all(|(row, ts)| tombstones.get(*row) == Some(*ts)));
        assert_eq!(rmp_serde::to_vec(&tombstones).unwrap(), stored);
    }

    #[test]
    fn masks_hold_what_a_list_of_rows_would() {
        let mut tombstones = Tombstones::default();
        let mut rows: Vec<_> = (0..1_000).map(|row| (RowId(row), Timestamp(9 - row % 3))).collect();
        rows.iter().for_each(|(row, ts)| tombstones.insert(*row, *ts));
        assert_eq!(tombstones.memory_bytes(), 3 * 16 * MASK_BYTES);
        let removed = [0, 7, 7, 499, 500, 999, 1_000].map(RowId);
        removed.iter().for_each(|row| tombstones.remove(*row));
        rows.retain(|(row, _)| !removed.contains(row));
        assert!(removed.iter().all(|row| !tombstones.contains(*row)));
        assert!(rows.iter().all(|(row, ts)| tombstones.get(*row) == Some(*ts)));
        let stored = rmp_serde::to_vec(&tombstones).unwrap();
        assert!(stored.len() < rows.len());
        assert!(
            rmp_serde::from_slice::<Vec<(RowId, Timestamp)>>(&stored).is_err(),
            "an earlier release refuses masks"
        );
        rows.sort_by_key(|(row, ts)| (*ts, *row));
        assert!(rmp_serde::from_slice::<Tombstones>(&stored).unwrap().in_commit_order().eq(rows));
    }
}
