//! Columnar storage for the rows that an aggregate collects for all its groups, independent of the result built from them. Small
//! batches are concatenated, so that neither memory nor time depends on the size of the input batches.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt32Array};
use arrow::compute::{concat, filter, interleave, take};
use datafusion::error::Result;
use quiver_base::{InterruptPace, check_interrupts};
use quiver_types::to_datafusion;

/// A batch with at least this many rows or bytes is stored without being concatenated.
const LARGE_ROWS: usize = 4 * 1024;
const LARGE_BYTES: usize = 1 << 20;
/// The number of rows in the first sorted runs. Cancellation is checked before each run.
const SORTED_AT_ONCE: usize = 1 << 16;

/// Rows that arrived together.
#[derive(Debug)]
pub(super) struct Piece {
    pub(super) columns: Vec<ArrayRef>,
    /// The group of each row. Empty if all rows belong to the first group.
    groups: Vec<u32>,
}

impl Piece {
    fn rows(&self) -> usize {
        self.columns.first().map_or(0, |column| column.len())
    }

    fn group(&self, row: usize) -> usize {
        self.groups.get(row).map_or(0, |group| *group as usize)
    }

    fn bytes(&self) -> usize {
        self.columns.iter().map(slice_bytes).sum::<usize>() + size_of_val(self.groups.as_slice())
    }
}

fn slice_bytes(array: &ArrayRef) -> usize {
    array.to_data().get_slice_memory_size().unwrap_or_default()
}

/// Copies an array if it would otherwise keep a much larger buffer in memory.
fn compact(array: ArrayRef) -> Result<ArrayRef> {
    if array.get_buffer_memory_size() <= 2 * slice_bytes(&array) + 1024 {
        return Ok(array);
    }
    let all = UInt32Array::from_iter_values(0..array.len() as u32);
    Ok(take(&array, &all, None)?)
}

/// The location of a row: the index of its piece and its position in that piece.
pub(super) type Entry = (u32, u32);

/// The locations of rows, ordered by group.
#[derive(Debug, Default)]
pub(super) struct Grouped {
    entries: Vec<Entry>,
    /// Where each group ends.
    ends: Vec<usize>,
    /// For a single group in arrival order, the number of rows in each piece. `entries` is empty in that case.
    arrived: Vec<u32>,
}

impl Grouped {
    /// The rows of each group.
    pub(super) fn groups(&self) -> impl Iterator<Item = impl Iterator<Item = Entry>> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| {
            let arrived = self.arrived.iter().enumerate();
            let arrived = arrived.flat_map(|(piece, rows)| (0..*rows).map(move |row| (piece as u32, row)));
            self.entries[start..*end].iter().copied().chain(arrived)
        })
    }

    /// How many rows each group has.
    pub(super) fn lengths(&self) -> impl Iterator<Item = usize> {
        let arrived: usize = self.arrived.iter().map(|rows| *rows as usize).sum();
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(move |(start, end)| end - start + arrived)
    }

    /// A column's values, group by group; `None` if there are no rows.
    pub(super) fn column(&self, pieces: &[Piece], column: usize) -> Result<Option<ArrayRef>> {
        let parts: Vec<&dyn Array> = pieces.iter().map(|piece| piece.columns[column].as_ref()).collect();
        if !self.arrived.is_empty() {
            return Ok(Some(concat(&parts)?));
        }
        let places: Vec<(usize, usize)> =
            self.entries.iter().map(|(piece, row)| (*piece as usize, *row as usize)).collect();
        Ok(if places.is_empty() { None } else { Some(interleave(&parts, &places)?) })
    }
}

/// The rows collected so far.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pieces: Vec<Piece>,
    /// Small pieces that have not been concatenated yet.
    recent: Vec<Piece>,
    recent_rows: usize,
    recent_bytes: usize,
    bytes: usize,
    count: usize,
}

impl Rows {
    /// The memory that the rows use, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Adds rows. `groups` holds the group of each row, or is empty if all belong to the first group.
    pub(super) fn push(&mut self, columns: Vec<ArrayRef>, groups: Vec<u32>) -> Result<()> {
        let columns = columns.into_iter().map(compact).collect::<Result<Vec<_>>>()?;
        let piece = Piece { columns, groups };
        let (rows, bytes) = (piece.rows(), piece.bytes());
        if rows == 0 {
            return Ok(());
        }
        check_interrupts().map_err(to_datafusion)?;
        self.bytes += bytes;
        self.count += rows;
        if rows >= LARGE_ROWS || bytes >= LARGE_BYTES {
            self.join_recent()?;
            self.pieces.push(piece);
            return Ok(());
        }
        self.recent.push(piece);
        self.recent_rows += rows;
        self.recent_bytes += bytes;
        if self.recent_rows >= LARGE_ROWS || self.recent_bytes >= LARGE_BYTES {
            self.join_recent()?;
        }
        Ok(())
    }

    fn join_recent(&mut self) -> Result<()> {
        let mut recent = std::mem::take(&mut self.recent);
        (self.recent_rows, self.recent_bytes) = (0, 0);
        // A window requests a result after each row, which would otherwise leave one piece per row.
        let is_small = |last: &mut Piece| last.rows() < LARGE_ROWS && last.bytes() < LARGE_BYTES;
        if !recent.is_empty()
            && let Some(last) = self.pieces.pop_if(is_small)
        {
            recent.insert(0, last);
        }
        let Some(first) = recent.first() else { return Ok(()) };
        let column = |at: usize| {
            let parts: Vec<&dyn Array> = recent.iter().map(|piece| piece.columns[at].as_ref()).collect();
            Ok(concat(&parts)?)
        };
        let columns = (0..first.columns.len()).map(column).collect::<Result<Vec<_>>>()?;
        let is_grouped = recent.iter().any(|piece| !piece.groups.is_empty());
        let group = |piece: &Piece| (0..piece.rows()).map(|row| piece.group(row) as u32).collect::<Vec<_>>();
        let groups = if is_grouped { recent.iter().flat_map(group).collect() } else { Vec::new() };
        self.pieces.push(Piece { columns, groups });
        Ok(())
    }

    /// All pieces.
    pub(super) fn pieces(&mut self) -> Result<&[Piece]> {
        self.join_recent()?;
        Ok(&self.pieces)
    }

    /// Returns the rows of the first `groups` groups, sorted by the binary column `key` if given, or else in arrival order.
    pub(super) fn grouped(&mut self, groups: usize, key: Option<usize>) -> Result<Grouped> {
        let pieces = self.pieces()?;
        if groups == 1 && key.is_none() && pieces.iter().all(|piece| piece.groups.is_empty()) {
            let arrived = pieces.iter().map(|piece| piece.rows() as u32).collect();
            return Ok(Grouped { ends: vec![0], arrived, ..Grouped::default() });
        }
        let mut pace = InterruptPace::default();
        let mut counts = vec![0_usize; groups + 1];
        for piece in pieces {
            for row in 0..piece.rows() {
                pace.step().map_err(to_datafusion)?;
                counts[piece.group(row).min(groups)] += 1;
            }
        }
        counts.pop();
        let mut next = 0;
        let mut places: Vec<usize> = Vec::with_capacity(groups);
        for count in counts {
            places.push(next);
            next += count;
        }
        let mut entries: Vec<Entry> = vec![(0, 0); next];
        for (at, piece) in pieces.iter().enumerate() {
            for row in 0..piece.rows() {
                pace.step().map_err(to_datafusion)?;
                if let Some(place) = places.get_mut(piece.group(row)) {
                    entries[*place] = (at as u32, row as u32);
                    *place += 1;
                }
            }
        }
        // Each group's next write position is now its end.
        let mut grouped = Grouped { entries, ends: places, ..Grouped::default() };
        if let Some(key) = key {
            let keys: Vec<_> = pieces.iter().map(|piece| piece.columns[key].as_binary::<i32>()).collect();
            let key = |(piece, row): &Entry| keys[*piece as usize].value(*row as usize);
            let mut start = 0;
            for end in &grouped.ends {
                sort(&mut grouped.entries[start..*end], |a, b| key(a).cmp(key(b)))?;
                start = *end;
            }
        }
        Ok(grouped)
    }

    /// Drops the first `groups` groups and renumbers the others from zero.
    pub(super) fn forget(&mut self, groups: usize) -> Result<()> {
        self.join_recent()?;
        let mut left = Rows::default();
        for piece in std::mem::take(&mut self.pieces) {
            let stays: BooleanArray = (0..piece.rows()).map(|row| Some(piece.group(row) >= groups)).collect();
            if stays.true_count() == 0 {
                continue;
            }
            let of = piece.groups.iter().filter_map(|group| group.checked_sub(groups as u32)).collect();
            let columns = piece.columns.iter().map(|column| Ok(filter(column, &stays)?));
            left.push(columns.collect::<Result<_>>()?, of)?;
        }
        *self = left;
        Ok(())
    }
}

/// A stable sort that can be cancelled. It sorts runs of doubling width, which is fast because both halves of a run are already
/// sorted.
fn sort(entries: &mut [Entry], compare: impl Fn(&Entry, &Entry) -> std::cmp::Ordering) -> Result<()> {
    let mut width = SORTED_AT_ONCE;
    loop {
        for run in entries.chunks_mut(width) {
            check_interrupts().map_err(to_datafusion)?;
            run.sort_by(&compare);
        }
        if width >= entries.len() {
            return Ok(());
        }
        width *= 2;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::{BinaryArray, Int32Array};
    use std::sync::Arc;

    fn values(rows: &mut Rows, groups: usize, key: Option<usize>) -> Vec<Vec<i32>> {
        let grouped = rows.grouped(groups, key).unwrap();
        let pieces = rows.pieces().unwrap();
        let value = |(piece, row): Entry| {
            let column = pieces[piece as usize].columns[0].as_any().downcast_ref::<Int32Array>();
            column.unwrap().value(row as usize)
        };
        assert_eq!(grouped.column(pieces, 0).unwrap().unwrap().len(), grouped.lengths().sum::<usize>());
        grouped.groups().map(|entries| entries.map(value).collect()).collect()
    }

    #[test]
    fn rows_are_found_by_their_groups_however_they_arrived() {
        for batch in [1, 7, 100_000] {
            let mut rows = Rows::default();
            let all: Vec<i32> = (0..50_000).collect();
            for some in all.chunks(batch) {
                let keys: Vec<[u8; 4]> = some.iter().map(|value| (-value ^ i32::MIN).to_be_bytes()).collect();
                let keys = BinaryArray::from_iter_values(keys);
                let groups = some.iter().map(|value| *value as u32 % 5).collect();
                rows.push(vec![Arc::new(Int32Array::from(some.to_vec())), Arc::new(keys)], groups).unwrap();
            }
            let found = values(&mut rows, 5, None);
            assert!(found.iter().enumerate().all(|(group, found)| {
                found.len() == 10_000 && found[0] == group as i32 && found.is_sorted()
            }));
            let reversed = values(&mut rows, 2, Some(1));
            assert!(reversed.len() == 2 && reversed[1].iter().rev().eq(&found[1]));
            rows.forget(4).unwrap();
            assert_eq!(values(&mut rows, 1, None)[0], found[4]);
        }
    }
}
