//! The lists that stand in for a graph while it is in a remote store: their shape, and how much of them a search reads to find
//! about as many of the nearest rows as the graph would.

use super::build::{Plan, build};
use super::codes::bits_for;
use crate::{BuildControl, BuildStats, Metric, RowSet, VectorColumn};
use quiver_base::Result;
use std::io::Write;

/// Training is short, because the lists serve few searches.
const SAMPLE_PER_LIST: usize = 48;
const SEEDS_PER_LIST: usize = 3;
const ROUNDS: usize = 4;
const BATCH_ROWS: usize = 2048;
/// The error of a code falls with the root of the dimensions. From here on, two bits are enough to choose the rows to rerank.
const TWO_BITS_DIM_MIN: u16 = 256;
/// A search reads the codes of this many times `sqrt(rows * ef)` rows. On WordNet, at an `ef` of 40, they include 97 % of the ten
/// nearest.
const ROWS_FACTOR: f64 = 9.0;
/// The nearest rows that pass a filter are farther away. On WordNet, the same recall needs more rows by the inverse of the
/// filter's selectivity to this power. The factor has a bound, because lists without an allowed row are skipped.
const FILTER_EXPONENT: f64 = 0.22;
const FILTER_FACTOR_MAX: f64 = 3.1;
/// A segment with a part of the rows has fewer of the nearest ones, and is searched less by that part to this power.
const PART_EXPONENT: f64 = 0.25;

/// The shape of the lists beside the graph of a segment.
#[derive(Clone, Copy, Debug)]
pub struct ColdLayout {
    rows: u32,
    dim: u16,
}

impl ColdLayout {
    /// Returns the layout for a segment with this number of rows, including NULLs.
    pub fn new(rows: u32, dim: u16) -> ColdLayout {
        ColdLayout { rows, dim }
    }

    /// The most lists that the file has.
    pub fn lists(self) -> u32 {
        self.rows.isqrt().max(1)
    }

    /// Whether there are codes for this metric. Lists without them would need one request for each vector.
    pub fn serves(self, metric: Metric) -> bool {
        bits_for(metric, self.dim) > 0
    }

    /// The most memory that a build reserves.
    pub fn build_bytes(self) -> usize {
        self.plan().memory_bytes(self.rows as usize, self.dim.into())
    }

    /// Writes the lists over the rows of a column, or over those in `only`.
    pub fn build(
        self,
        vectors: &VectorColumn,
        metric: Metric,
        only: Option<&RowSet>,
        control: &BuildControl,
        out: &mut dyn Write,
    ) -> Result<BuildStats> {
        build(vectors, metric, self.plan(), only, control, out)
    }

    fn plan(self) -> Plan {
        let lists = self.lists() as usize;
        let bits_max = if self.dim >= TWO_BITS_DIM_MIN { 2 } else { u8::MAX };
        Plan {
            lists,
            sample: lists * SAMPLE_PER_LIST,
            rounds: ROUNDS,
            seeds: lists * SEEDS_PER_LIST,
            is_cold: true,
            batch_rows: BATCH_ROWS,
            bits_max,
        }
    }
}

/// How much of a file of lists a search reads.
#[derive(Clone, Copy, Debug)]
pub struct Breadth {
    /// The share of the rows whose lists are read, from 0 to 1.
    pub share: f64,
    /// The most full vectors that are read.
    pub(super) reranked: usize,
}

impl Breadth {
    /// Returns the breadth that matches the recall of a graph search with `ef` candidates for `k` of the `allowed` rows.
    /// The segment has `rows` of the `all_rows` that are searched.
    pub fn like_graph(allowed: u32, rows: u32, all_rows: u64, k: usize, ef: usize) -> Breadth {
        let (ef, rows) = (ef.max(k), f64::from(rows.max(1)));
        let for_filter = (rows / f64::from(allowed.max(1))).powf(FILTER_EXPONENT).min(FILTER_FACTOR_MAX);
        let for_part = (rows / rows.max(all_rows as f64)).powf(PART_EXPONENT);
        let share = ROWS_FACTOR * (ef as f64 / rows).sqrt() * for_filter * for_part;
        Breadth { share: share.min(1.0), reranked: k.saturating_mul(4).saturating_add(ef) }
    }

    /// Returns the breadth that reads the codes of all allowed rows.
    pub fn all(k: usize) -> Breadth {
        Breadth { share: 1.0, reranked: super::search::candidates_max(k) }
    }
}
