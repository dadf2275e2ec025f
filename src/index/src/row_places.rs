//! The offsets of f32 vectors in a file of another format, where they are stored in runs of adjacent rows.

use crate::RowSet;
use quiver_base::{Error, Result};

/// The rows that share an entry of the table of offsets.
const GROUP_ROWS: u32 = 64;
/// Marks an entry whose rows are not all in one run. Its other bits are the first run that may hold one of them.
const SPLIT: u64 = 1 << 63;

/// Adjacent rows whose vectors follow each other without a gap.
#[derive(Clone, Copy, Debug)]
pub struct RowRun {
    /// The position of the first row.
    pub first: u32,
    /// The position behind the last row.
    pub end: u32,
    /// The offset of the first vector in the file.
    pub offset: u64,
}

/// Finds the vector of a row in constant time. A row that is in no run is NULL.
#[derive(Debug)]
pub struct RowPlaces {
    pub(crate) rows: u32,
    pub(crate) dim: u16,
    pub(crate) file_bytes: u64,
    /// Stands in for the vector of a NULL row.
    pub(crate) zeros: Vec<f32>,
    runs: Vec<RowRun>,
    /// The offset of the first vector of each group of rows.
    groups: Vec<u64>,
}

impl RowPlaces {
    /// Fails with XX001 unless the runs ascend, are aligned, and lie within the rows and the file.
    pub fn new(rows: u32, dim: u16, runs: Vec<RowRun>, file_bytes: u64) -> Result<RowPlaces> {
        let offset_in = |run: &RowRun, row: u32| {
            run.offset.saturating_add(u64::from(row - run.first) * u64::from(dim) * 4)
        };
        let is_sound = |run: &RowRun| {
            run.first < run.end
                && run.end <= rows
                && run.offset.is_multiple_of(4)
                && offset_in(run, run.end) <= file_bytes
        };
        if !runs.iter().all(is_sound) || !runs.is_sorted_by(|a, b| a.end <= b.first) {
            return Err(Error::corrupt("vector positions: a run of rows is out of bounds"));
        }
        let entry = |first: u32| {
            let at = runs.partition_point(|run| run.end <= first);
            let end = rows.min(first.saturating_add(GROUP_ROWS));
            let whole = runs.get(at).filter(|run| run.first <= first && end <= run.end);
            whole.map_or(SPLIT | at as u64, |run| offset_in(run, first))
        };
        let groups = (0..rows).step_by(GROUP_ROWS as usize).map(entry).collect();
        Ok(RowPlaces { rows, dim, file_bytes, zeros: vec![0.0; dim.into()], runs, groups })
    }

    /// The dimensions of the vectors.
    pub fn dim(&self) -> u16 {
        self.dim
    }

    /// The memory that it takes, in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.runs[..]) + size_of_val(&self.groups[..]) + size_of_val(&self.zeros[..])
    }

    /// The offset of the vector of a row that exists, or `None` if the row is NULL.
    #[inline(always)]
    pub fn offset(&self, row: u32) -> Option<u64> {
        let entry = *self.groups.get((row / GROUP_ROWS) as usize)?;
        if entry & SPLIT == 0 {
            return Some(entry + u64::from(row % GROUP_ROWS) * u64::from(self.dim) * 4);
        }
        self.offset_from((entry & !SPLIT) as usize, row)
    }

    #[inline(never)]
    fn offset_from(&self, first_run: usize, row: u32) -> Option<u64> {
        let run = self.runs[first_run..].iter().find(|run| row < run.end)?;
        Some(run.offset + u64::from(row.checked_sub(run.first)?) * u64::from(self.dim) * 4)
    }

    /// The number of vectors that follow each other in the file from that of a row on.
    pub(crate) fn adjacent_rows(&self, row: u32) -> u32 {
        let run = self.runs.get(self.runs.partition_point(|run| run.end <= row));
        run.filter(|run| run.first <= row).map_or(0, |run| run.end - row)
    }

    /// The rows that are not NULL.
    pub(crate) fn present(&self) -> RowSet {
        RowSet::from_fn(self.rows, |row| self.offset(row).is_some())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    fn places(runs: &[(u32, u32, u64)]) -> Result<RowPlaces> {
        let runs = runs.iter().map(|&(first, end, offset)| RowRun { first, end, offset });
        RowPlaces::new(400, 2, runs.collect(), 10_000)
    }

    #[test]
    fn each_row_is_found_in_its_run() {
        let runs = [(1, 3, 64), (4, 130, 80), (130, 131, 2048), (256, 320, 4096)];
        let places = places(&runs).unwrap();
        for row in 0..400 {
            let run = runs.iter().find(|(first, end, _)| (*first..*end).contains(&row));
            assert_eq!(places.offset(row), run.map(|(first, _, offset)| offset + u64::from(row - first) * 8));
        }
    }

    #[test]
    fn impossible_runs_are_refused() {
        for run in [(9, 8, 0), (4, 9, 0), (9, 401, 0), (8, 9, 2), (8, 9, 9996), (8, 9, u64::MAX - 3)] {
            assert!(places(&[(0, 5, 0), run]).is_err(), "{run:?}");
        }
    }
}
