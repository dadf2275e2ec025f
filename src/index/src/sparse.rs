//! The inverted index of one segment's sparse vectors. For each dimension (a *place*), it lists the rows that have a value there.
//! A search accumulates the lists of the query's dimensions, so its results are exact.
//!
//! ```text
//! header 64 bytes | places, u32 | starts, (places + 1) u64 | rows, u32 | values, f32 | squares, f64 a row | sums, f64 a row | presence
//! ```
//! Each section is padded to 64 bytes. `squares` and `sums` are those of a row's values and of their absolute values.

mod file;
mod ranged;
mod score;

use crate::{Mapped, Metric, RowSet, SearchOutcome, Strategy, TopK};
use file::{Header, Section, SparseFile, write};
use quiver_base::{Error, MemoryBudget, Result};
use score::Scorer;
use std::io::Write;
use std::sync::Arc;

pub(crate) use file::is_sparse_file;

/// A sparse vector: places in ascending order, from zero, and the values there.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SparseVector {
    /// The number of dimensions.
    pub dim: u32,
    /// The zero-based indexes of the dimensions that have a value.
    pub places: Vec<u32>,
    /// The value at each of the places.
    pub values: Vec<f32>,
}

impl SparseVector {
    /// Returns the score of two vectors, as [`Metric::score`] defines it.
    pub fn score(&self, metric: Metric, other: &SparseVector) -> f64 {
        let mut scorer = Scorer::new(metric, self);
        let mut at = 0;
        for (place, value) in other.places.iter().zip(&other.values) {
            while at < self.places.len() && self.places[at] < *place {
                at += 1;
            }
            if at < self.places.len() && self.places[at] == *place {
                scorer.meet(self.values[at], *value);
            }
        }
        let (squares, sums) = totals(&other.values);
        scorer.finish(squares, sums)
    }
}

/// The sums of squares and of absolute values.
fn totals(values: &[f32]) -> (f64, f64) {
    let values = values.iter().map(|value| f64::from(*value));
    values.fold((0.0, 0.0), |(squares, sums), value| (squares + value * value, sums + value.abs()))
}

/// Collects a segment's vectors for [`SparseIndex`].
#[derive(Debug)]
pub struct SparseBuilder {
    postings: Vec<(u32, u32, f32)>,
    squares: Vec<f64>,
    sums: Vec<f64>,
    presence: Vec<u64>,
    present: u32,
    memory: quiver_base::Reservation,
}

impl SparseBuilder {
    /// Creates an empty builder.
    pub fn new(budget: &Arc<MemoryBudget>) -> SparseBuilder {
        SparseBuilder {
            postings: Vec::new(),
            squares: Vec::new(),
            sums: Vec::new(),
            presence: Vec::new(),
            present: 0,
            memory: budget.empty(),
        }
    }

    /// Adds the next row, with `None` for NULL. Fails with 53200 if memory cannot be reserved.
    pub fn push(&mut self, vector: Option<(&[u32], &[f32])>) -> Result<()> {
        let row = u32::try_from(self.squares.len())
            .map_err(|_| Error::internal("too many rows for one segment"))?;
        // `write` copies the postings, so each counts twice.
        let postings = 2 * vector.map_or(0, |(places, _)| places.len());
        let bytes = postings * size_of::<(u32, u32, f32)>() + 2 * size_of::<f64>();
        self.memory.try_grow("Building an index of sparse vectors", bytes)?;
        if row.is_multiple_of(64) {
            self.presence.push(0);
        }
        let (squares, sums) = vector.map_or((0.0, 0.0), |(_, values)| totals(values));
        self.squares.push(squares);
        self.sums.push(sums);
        if let Some((places, values)) = vector {
            self.presence[row as usize / 64] |= 1 << (row % 64);
            self.present += 1;
            self.postings.extend(places.iter().zip(values).map(|(place, value)| (*place, row, *value)));
        }
        Ok(())
    }

    /// Writes the file.
    pub fn write(mut self, out: &mut dyn Write) -> Result<u64> {
        self.postings.sort_unstable_by_key(|(place, row, _)| (*place, *row));
        let mut places = Vec::new();
        let mut starts: Vec<u64> = Vec::new();
        for (at, (place, _, _)) in self.postings.iter().enumerate() {
            if places.last() != Some(place) {
                places.push(*place);
                starts.push(at as u64);
            }
        }
        starts.push(self.postings.len() as u64);
        let rows: Vec<u32> = self.postings.iter().map(|(_, row, _)| *row).collect();
        let values: Vec<f32> = self.postings.iter().map(|(_, _, value)| *value).collect();
        let header = Header {
            rows: self.squares.len() as u32,
            present: self.present,
            places: places.len() as u32,
            postings: rows.len() as u64,
        };
        write(&header, (&places, &starts, &rows, &values, &self.squares, &self.sums, &self.presence), out)
    }
}

/// An opened file of inverted lists.
#[derive(Clone, Debug)]
pub struct SparseIndex {
    file: SparseFile,
}

impl SparseIndex {
    /// Opens a file. Reads the header only; see [`verify`](Self::verify).
    pub fn open(bytes: Mapped) -> Result<SparseIndex> {
        Ok(SparseIndex { file: SparseFile::open(bytes)? })
    }

    /// Reads the whole file, verifies its checksums and checks that every listed row exists.
    pub fn verify(&self) -> Result<()> {
        self.file.verify()
    }

    /// Rows of the segment, NULLs included.
    pub fn rows(&self) -> u32 {
        self.file.header.rows
    }

    /// The `k` nearest of the allowed rows, exactly.
    pub fn search(
        &self,
        metric: Metric,
        query: &SparseVector,
        k: usize,
        allowed: Option<&RowSet>,
    ) -> SearchOutcome {
        let totals = RowTotals::section(metric).map_or(&[][..], |section| self.file.numbers(section));
        let rows = RowTotals { count: self.rows(), totals, presence: self.file.presence() };
        let lists = self.file.lists();
        search_lists(|place| lists.get(place), rows, (metric, query), k, allowed)
    }
}

/// The facts about each row that a search needs beside the lists.
#[derive(Clone, Copy)]
struct RowTotals<'a> {
    count: u32,
    /// The content of the metric's [section](RowTotals::section).
    totals: &'a [f64],
    presence: &'a [u64],
}

impl RowTotals<'_> {
    /// The one sum over a row's values that a metric uses, if any.
    fn section(metric: Metric) -> Option<Section> {
        match metric {
            Metric::L2 | Metric::Cosine | Metric::Jaccard => Some(Section::Squares),
            Metric::L1 => Some(Section::Sums),
            Metric::InnerProduct => None,
        }
    }
}

/// Scores all allowed rows. `list` returns the rows that have a value at a place, and the values.
fn search_lists<'a>(
    list: impl Fn(u32) -> Option<(&'a [u32], &'a [f32])>,
    RowTotals { count, totals, presence }: RowTotals<'_>,
    (metric, query): (Metric, &SparseVector),
    k: usize,
    allowed: Option<&RowSet>,
) -> SearchOutcome {
    let mut met = vec![0.0f64; count as usize];
    let mut visited = 0;
    let scorer = Scorer::new(metric, query);
    for (place, own) in query.places.iter().zip(&query.values) {
        let (rows, values) = list(*place).unwrap_or_default();
        visited += rows.len() as u64;
        for (row, value) in rows.iter().zip(values) {
            // Only a damaged file has a row beyond the end.
            if let Some(met) = met.get_mut(*row as usize) {
                *met += scorer.common(*own, *value);
            }
        }
    }
    let mut top = TopK::new(k);
    for (row, met) in met.iter().enumerate() {
        let is_present = presence.get(row / 64).is_some_and(|word| word >> (row % 64) & 1 == 1);
        if is_present && allowed.is_none_or(|allowed| allowed.contains(row as u32)) {
            let total = totals.get(row).copied().unwrap_or(0.0);
            top.push(scorer.after(*met).finish(total, total) as f32, row as u32);
        }
    }
    SearchOutcome { neighbors: top.into_neighbors(), visited, strategy: Strategy::Inverted, expected: None }
}

#[cfg(test)]
mod tests;
