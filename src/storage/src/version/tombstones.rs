//! The times at which stored rows were deleted, by row id. A statement usually deletes neighbouring rows, so they are kept in runs.

use imbl::OrdMap;
use quiver_base::{RowId, Timestamp};
use serde::de::{SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// The memory of one run in bytes, including its counterpart among the [deletes](crate::visibility::Deletes) of a chunk or a segment.
const RUN_BYTES: usize = 72;

/// A persistent map, so a clone is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tombstones {
    /// For the first id of each run, the id after its last one and the time.
    runs: OrdMap<u64, (u64, Timestamp)>,
    rows: usize,
}

impl Tombstones {
    /// The number of rows.
    pub(crate) fn len(&self) -> usize {
        self.rows
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.runs.len() * RUN_BYTES
    }

    pub(crate) fn get(&self, row: RowId) -> Option<Timestamp> {
        self.runs.get_prev(&row.0).filter(|(_, (end, _))| row.0 < *end).map(|(_, (_, ts))| *ts)
    }

    pub(crate) fn contains(&self, row: RowId) -> bool {
        self.get(row).is_some()
    }

    /// Adds a row that has no tombstone yet.
    pub(crate) fn insert(&mut self, row: RowId, ts: Timestamp) {
        let extended = self.runs.get_prev(&row.0).filter(|(_, run)| **run == (row.0, ts));
        self.runs.insert(extended.map_or(row.0, |(first, _)| *first), (row.0 + 1, ts));
        self.rows += 1;
    }

    pub(crate) fn remove(&mut self, row: RowId) {
        let Some((&first, &(end, ts))) = self.runs.get_prev(&row.0).filter(|(_, (end, _))| row.0 < *end)
        else {
            return;
        };
        match first < row.0 {
            true => self.runs.insert(first, (row.0, ts)),
            false => self.runs.remove(&first),
        };
        if row.0 + 1 < end {
            self.runs.insert(row.0 + 1, (end, ts));
        }
        self.rows -= 1;
    }

    /// All rows in the order in which they were deleted.
    pub(crate) fn in_commit_order(&self) -> impl Iterator<Item = (RowId, Timestamp)> + use<> {
        let mut runs: Vec<_> = self.runs.iter().map(|(first, (end, ts))| (*ts, *first, *end)).collect();
        runs.sort_unstable();
        runs.into_iter().flat_map(|(ts, first, end)| (first..end).map(move |row| (RowId(row), ts)))
    }
}

/// The stored form is a list with a pair for each row, in the order of the ids.
impl Serialize for Tombstones {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.rows))?;
        for (first, (end, ts)) in &self.runs {
            (*first..*end).try_for_each(|row| list.serialize_element(&(RowId(row), ts)))?;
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
        while let Some((row, ts)) = list.next_element()? {
            self.insert(row, ts);
        }
        Ok(self)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn runs_hold_what_a_list_of_rows_would() {
        let mut tombstones = Tombstones::default();
        let mut rows: Vec<_> = (0..1_000).map(|row| (RowId(row), Timestamp(9 - row / 500))).collect();
        rows.iter().for_each(|(row, ts)| tombstones.insert(*row, *ts));
        assert_eq!(tombstones.memory_bytes(), 2 * RUN_BYTES);
        let removed = [0, 7, 7, 499, 500, 999, 1_000].map(RowId);
        removed.iter().for_each(|row| tombstones.remove(*row));
        rows.retain(|(row, _)| !removed.contains(row));
        assert!(removed.iter().all(|row| !tombstones.contains(*row)));
        assert!(rows.iter().all(|(row, ts)| tombstones.get(*row) == Some(*ts)));
        let stored = rmp_serde::to_vec(&tombstones).unwrap();
        assert_eq!(stored, rmp_serde::to_vec(&rows).unwrap());
        rows.sort_by_key(|(row, ts)| (*ts, *row));
        assert!(rmp_serde::from_slice::<Tombstones>(&stored).unwrap().in_commit_order().eq(rows));
    }
}
