//! MaxSim, the distance between two lists of vectors, and its search in one segment.
//!
//! An ordinary index holds the *items*, which are the vectors of all rows. The nearest items of each query vector name candidate
//! rows, and the most promising of these get their exact distance.

mod file;

pub(crate) use file::is_maxsim_file;
pub use file::{ItemRanges, MaxSimIndex};

use crate::{Effort, Metric, RowSet, SearchOutcome, Strategy, TopK, search_segment};
use quiver_base::{Result, check_interrupts};
use std::collections::HashMap;

/// The least number of candidates that get their exact distance, as a multiple of k or of `ef`, whichever is larger.
const RERANKED: usize = 2;
/// About how many items an index compares for each item that it returns.
const COMPARED_PER_ITEM: usize = 20;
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
        let candidates = match effort.filter(|_| !query.is_empty()) {
            Some(effort) => self.candidates(&query, k, effort, allowed, &mut outcome)?,
            None => None,
        };
        let rows = candidates.unwrap_or_else(|| match allowed {
            Some(allowed) => allowed.iter().collect(),
            None => (0..self.rows()).collect(),
        });
        let (mut distance, mut top, mut buffer) = (MaxSim::new(query), TopK::new(k), Vec::new());
        for row in rows {
            let Some(items) = self.ranges.of_row(row) else { continue };
            outcome.visited += (items.len() * distance.query.len()) as u64;
            for item in items {
                distance.add(self.items.widened(item, &mut buffer))?;
            }
            top.push(distance.finish_row(), row);
        }
        Ok(SearchOutcome { neighbors: top.into_neighbors(), ..outcome })
    }

    /// At least k promising rows, or `None` if comparing all allowed rows is no more work.
    fn candidates(
        &self,
        query: &[&[f32]],
        k: usize,
        effort: Effort,
        allowed: Option<&RowSet>,
        outcome: &mut SearchOutcome,
    ) -> Result<Option<Vec<u32>>> {
        let mut depth = k.max(effort.ef);
        let reranked = depth.saturating_mul(RERANKED);
        if allowed.map_or(self.rows(), RowSet::len) as usize <= reranked {
            return Ok(None);
        }
        let allowed = allowed.map(|rows| self.ranges.of_rows(rows));
        let items = allowed.as_ref().map_or(self.items.rows(), RowSet::len) as usize;
        while depth.saturating_mul(COMPARED_PER_ITEM) < items {
            let gains = self.gains(query, Effort::new(depth, effort.probes), allowed.as_ref(), outcome)?;
            // The nearest items may all belong to a few rows.
            if gains.len() >= k.saturating_mul(RERANKED) {
                // Rows with few items are cheap, so their distances get as much work as the index did.
                let items_per_row = self.items.rows().div_ceil(self.rows()) as usize;
                let mut best = TopK::new(reranked.max(depth * COMPARED_PER_ITEM / items_per_row));
                for (row, gain) in gains {
                    best.push(-gain.sum, row);
                }
                return Ok(Some(best.into_sorted().into_iter().map(|(_, row)| row).collect()));
            }
            depth *= 4;
        }
        outcome.strategy = Strategy::Exact;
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
            for item in &found.neighbors {
                let gain = gains.entry(self.ranges.owner(item.row)).or_default();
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
    /// The last query vector that found the row. Only its nearest item counts.
    last_vector: Option<usize>,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
