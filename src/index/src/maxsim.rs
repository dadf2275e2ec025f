//! MaxSim, the distance between two lists of vectors, and its search in one segment.
//!
//! An ordinary index holds the *items*, which are the vectors of all rows. The nearest items of each query vector name candidate
//! rows, and the most promising of these get their exact distance. If half as many items would have missed one of the best rows,
//! the search is repeated with more: a frequent word has thousands of items that are about equally near.

mod file;
mod ranged;

pub(crate) use file::is_maxsim_file;
pub use file::{ItemRanges, MaxSimIndex};

use crate::{Effort, Metric, Neighbor, RowSet, SearchOutcome, Strategy, TopK, search_segment};
use quiver_base::{Result, check_interrupts};
use std::collections::{HashMap, HashSet};

/// The least number of candidates that get their exact distance, as a multiple of k or of `ef`, whichever is larger.
const RERANKED: usize = 2;
/// About how many items an index compares for each item that it returns.
const COMPARED_PER_ITEM: usize = 20;
/// The depth is judged by at least this many of the best rows.
const JUDGED_ROWS: usize = 10;
/// The factor by which the depth grows.
const DEEPER: usize = 3;
/// The inner products that are computed between two checks for cancellation.
const PRODUCTS_PER_CHECK: usize = 1 << 16;

/// Computes the distances of rows from one query: for each query vector the least negative inner product with an item, summed.
#[derive(Debug)]
pub struct MaxSim<'a> {
    query: Vec<&'a [f32]>,
    least: Vec<f32>,
    unchecked_products: usize,
}

impl<'a> MaxSim<'a> {
    /// All vectors of the query and of the rows must have the same dimensions.
    pub fn new(query: impl IntoIterator<Item = &'a [f32]>) -> MaxSim<'a> {
        let query: Vec<&[f32]> = query.into_iter().collect();
        MaxSim { least: vec![f32::INFINITY; query.len()], query, unchecked_products: 0 }
    }

    /// Adds an item of the current row. Fails if the statement has been cancelled.
    pub fn add(&mut self, item: &[f32]) -> Result<()> {
        for (least, vector) in self.least.iter_mut().zip(&self.query) {
            *least = least.min(Metric::InnerProduct.score(vector, item));
        }
        self.unchecked_products += self.query.len();
        if self.unchecked_products < PRODUCTS_PER_CHECK {
            return Ok(());
        }
        self.unchecked_products = 0;
        check_interrupts()
    }

    /// Returns the distance of the current row, which is infinite if the row has no item, and begins the next row.
    pub fn finish_row(&mut self) -> f32 {
        self.least.iter_mut().fold(0.0, |sum, least| sum + std::mem::replace(least, f32::INFINITY))
    }
}

impl MaxSimIndex {
    /// Finds the k nearest of the allowed rows that are not NULL. `query` holds the query vectors one after another. Without an
    /// `effort`, the search is exact.
    pub fn search(
        &self,
        query: &[f32],
        k: usize,
        effort: Option<Effort>,
        allowed: Option<&RowSet>,
    ) -> Result<SearchOutcome> {
        let query: Vec<&[f32]> = query.chunks_exact(self.items.dim().into()).collect();
        let mut outcome =
            SearchOutcome { neighbors: Vec::new(), visited: 0, strategy: Strategy::Exact, expected: None };
        if let Some(effort) = effort.filter(|_| !query.is_empty())
            && let Some(neighbors) = self.through_index(&query, k, effort, allowed, &mut outcome)?
        {
            return Ok(SearchOutcome { neighbors, ..outcome });
        }
        let neighbors = match allowed {
            Some(allowed) => self.nearest(&query, allowed.iter(), k, &mut outcome)?,
            None => self.nearest(&query, 0..self.rows(), k, &mut outcome)?,
        };
        Ok(SearchOutcome { neighbors, strategy: Strategy::Exact, ..outcome })
    }

    /// The k nearest of some rows by their exact distances.
    fn nearest(
        &self,
        query: &[&[f32]],
        rows: impl Iterator<Item = u32>,
        k: usize,
        outcome: &mut SearchOutcome,
    ) -> Result<Vec<Neighbor>> {
        let (mut distance, mut top, mut buffer) =
            (MaxSim::new(query.iter().copied()), TopK::new(k), Vec::new());
        for row in rows {
            let Some(items) = self.ranges.of_row(row) else { continue };
            outcome.visited += (items.len() * query.len()) as u64;
            for item in items {
                distance.add(self.items.widened(item, &mut buffer))?;
            }
            top.push(distance.finish_row(), row);
        }
        Ok(top.into_neighbors())
    }

    /// The k nearest of the promising rows, or `None` if comparing all allowed rows is no more work.
    fn through_index(
        &self,
        query: &[&[f32]],
        k: usize,
        effort: Effort,
        allowed: Option<&RowSet>,
        outcome: &mut SearchOutcome,
    ) -> Result<Option<Vec<Neighbor>>> {
        let mut depth = k.max(effort.ef);
        if allowed.map_or(self.rows(), RowSet::len) as usize <= depth.saturating_mul(RERANKED) {
            return Ok(None);
        }
        let allowed = allowed.map(|rows| self.ranges.of_rows(rows));
        let items = allowed.as_ref().map_or(self.items.rows(), RowSet::len) as usize;
        let items_per_row = self.items.rows().div_ceil(self.rows()) as usize;
        while depth.saturating_mul(COMPARED_PER_ITEM) < items {
            let gains = self.gains(query, Effort::new(depth, effort.probes), allowed.as_ref(), outcome)?;
            // The nearest items may all belong to a few rows.
            if gains.len() >= k.saturating_mul(RERANKED) {
                // Rows with few items are cheap, so their distances get as much work as the index did.
                let reranked = (depth * RERANKED).max(depth * COMPARED_PER_ITEM / items_per_row);
                let mut promising = TopK::new(reranked);
                for (row, gain) in &gains {
                    promising.push(-gain.sum, *row);
                }
                let rows: Vec<u32> = promising.into_sorted().into_iter().map(|(_, row)| row).collect();
                let is_early = |row: &u32| gains[row].is_early;
                let by_half: HashSet<u32> =
                    rows.iter().copied().take(reranked / 2).filter(is_early).collect();
                let mut best = self.nearest(query, rows.into_iter(), k.max(JUDGED_ROWS), outcome)?;
                if best.iter().all(|it| by_half.contains(&it.row)) {
                    best.truncate(k);
                    return Ok(Some(best));
                }
            }
            depth *= DEEPER;
        }
        Ok(None)
    }

    /// The rows that own one of the `effort.ef` nearest items of a query vector.
    fn gains(
        &self,
        query: &[&[f32]],
        effort: Effort,
        allowed: Option<&RowSet>,
        outcome: &mut SearchOutcome,
    ) -> Result<HashMap<u32, Gain>> {
        let mut gains: HashMap<u32, Gain> = HashMap::new();
        let (index, metric) = (self.index.as_deref(), Metric::InnerProduct);
        for (at, vector) in query.iter().enumerate() {
            check_interrupts()?;
            let found = search_segment(&self.items, index, metric, vector, effort.ef, effort, allowed, false);
            (outcome.visited, outcome.strategy) = (outcome.visited + found.visited, found.strategy);
            let farthest = found.neighbors.last().map_or(0.0, |item| item.score);
            for (rank, item) in found.neighbors.iter().enumerate() {
                let gain = gains.entry(self.ranges.owner(item.row)).or_default();
                gain.is_early |= rank < effort.ef / 2;
                if gain.last_vector.replace(at) != Some(at) {
                    gain.sum += farthest - item.score;
                }
            }
        }
        Ok(gains)
    }
}

/// How much nearer a row is estimated to be than the rows that no query vector found. For a query vector that did not find the
/// row, the estimate takes the distance of the farthest item that it found.
#[derive(Default)]
struct Gain {
    sum: f32,
    /// Whether an item of the row is in the first half of a query vector's nearest items.
    is_early: bool,
    /// The last query vector that found the row. Only its nearest item counts.
    last_vector: Option<usize>,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
