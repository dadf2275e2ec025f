//! Finds where the rows of each partition key lie in a segment that is grouped by that key. The directory is built in memory from
//! the key column when it is first needed.

use super::Segment;
use crate::TableLayout;
use arrow::array::ArrayRef;
use hashbrown::HashMap;
use quiver_base::key::KeyEncoder;
use quiver_base::{ColumnId, Error, Reservation, Result, SqlState};
use std::ops::Range;
use std::sync::Arc;

/// The key column is read in batches of this many rows.
const BATCH_ROWS: u32 = 16 * 1024;
/// The memory of a directory entry without its key.
const ENTRY_BYTES: usize = 48;

/// The positions of the rows of each key. Rows whose key is NULL are in no group.
#[derive(Debug)]
pub(crate) struct KeyGroups {
    ranges: HashMap<Box<[u8]>, Range<u32>>,
    _memory: Reservation,
}

impl KeyGroups {
    /// The groups of some keys, in ascending order and without repetitions.
    pub(crate) fn of_keys(&self, keys: &ArrayRef) -> Result<Vec<Range<u32>>> {
        let (encoder, mut key) = (KeyEncoder::new(std::slice::from_ref(keys))?, Vec::new());
        let group = |row| {
            key.clear();
            encoder.encode(row, &mut key).then(|| self.ranges.get(key.as_slice()).cloned()).flatten()
        };
        let mut groups: Vec<Range<u32>> = (0..keys.len()).filter_map(group).collect();
        groups.sort_unstable_by_key(|group| group.start);
        groups.dedup();
        Ok(groups)
    }

    /// The groups with at least `rows_min` rows, in ascending order.
    pub(super) fn large(&self, rows_min: usize) -> Vec<Range<u32>> {
        let mut groups: Vec<_> =
            self.ranges.values().filter(|group| group.len() >= rows_min).cloned().collect();
        groups.sort_unstable_by_key(|group| group.start);
        groups
    }
}

impl Segment {
    /// The directory of the segment's groups. Returns `None` if the segment is not grouped by the table's current partition key,
    /// or if there is no memory for the directory.
    pub(crate) fn key_groups(&self, layout: &TableLayout) -> Result<Option<Arc<KeyGroups>>> {
        let Some(column) = layout.partition_key.filter(|key| self.meta.grouped_by == Some(*key)) else {
            return Ok(None);
        };
        match self.parts.key_groups.get((), || self.read_key_groups(layout, column).map(Arc::new)) {
            Err(error) if error.state() == SqlState::OUT_OF_MEMORY => Ok(None),
            groups => groups.map(Some),
        }
    }

    fn read_key_groups(&self, layout: &TableLayout, column: ColumnId) -> Result<KeyGroups> {
        let mut memory = self.parts.env.memory.empty();
        let mut groups: Vec<(Box<[u8]>, Range<u32>)> = Vec::new();
        let mut key = Vec::new();
        self.prefetch_rows(&[column], std::slice::from_ref(&(0..self.meta.rows)))?;
        for start in (0..self.meta.rows).step_by(BATCH_ROWS as usize) {
            let rows = start..self.meta.rows.min(start.saturating_add(BATCH_ROWS));
            let values = self.read_arrays(layout, &[column], rows.clone())?;
            let encoder = KeyEncoder::new(&values)?;
            for (at, row) in rows.enumerate() {
                key.clear();
                if !encoder.encode(at, &mut key) {
                    continue;
                }
                match groups.last_mut() {
                    Some((last, group)) if **last == *key && group.end == row => group.end += 1,
                    Some((last, _)) if **last >= *key => {
                        let path = &self.meta.data.path;
                        return Err(Error::corrupt(format!(
                            "object \"{path}\": rows are not grouped by their key"
                        )));
                    }
                    _ => {
                        memory.try_grow("a segment's partition keys", ENTRY_BYTES + key.len())?;
                        groups.push((key.as_slice().into(), row..row + 1));
                    }
                }
            }
        }
        Ok(KeyGroups { ranges: groups.into_iter().collect(), _memory: memory })
    }
}
