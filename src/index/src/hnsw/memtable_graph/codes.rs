//! The one-byte codes of a memtable's rows, which can be read while more are added. Each row has its own scale, so no ranges have
//! to be learned from other rows first.

use crate::Metric;
use crate::distance::{self, prefetch};
use crate::hnsw::codes::prepare;
use crate::hnsw::format::scalar_stride;
use crate::hnsw::grow::Distances;
use crate::hnsw::scorers::Scorer;
use crate::row_codes::{MIDDLE, round_row};
use quiver_base::{MemoryBudget, Reservation, Result};
use std::sync::{Arc, OnceLock};

/// The number of bytes that follow each code.
const BEHIND: usize = 8;

/// Codes by row.
#[derive(Debug)]
pub(super) struct Codes {
    metric: Metric,
    dim: usize,
    /// The length of a code, and the bytes from one code to the next.
    len: usize,
    stride: usize,
    /// The base-2 logarithm of the rows in a block.
    block_bits: u32,
    blocks: Box<[OnceLock<Block>]>,
    /// The offset that is subtracted from each vector if the metric depends only on differences, which may be small compared with
    /// it. It is the median of the first block in each dimension.
    origin: OnceLock<Vec<f32>>,
    memory: Arc<MemoryBudget>,
}

#[derive(Debug)]
struct Block {
    /// Each row's code, followed by its scale and its squared length, because every comparison reads these together.
    codes: Box<[u8]>,
    /// The same codes as signed bytes, for using a row as the query.
    queries: Box<[i8]>,
    measures: Box<[Measures]>,
    _memory: Reservation,
}

/// The measurements of a row's code.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Measures {
    is_known: bool,
    /// The value of one step of the code.
    scale: f32,
    /// The squared length of the prepared vector.
    square: f32,
    /// The length of the rounding error.
    lost: f32,
    /// The sum of the steps of the row's code.
    sum: i32,
}

impl Codes {
    pub(super) fn new(
        metric: Metric,
        dim: u16,
        rows_max: u32,
        block_rows: u32,
        memory: &Arc<MemoryBudget>,
    ) -> Codes {
        let block_bits = block_rows.trailing_zeros();
        let blocks = (0..rows_max >> block_bits).map(|_| OnceLock::new()).collect();
        let len = scalar_stride(dim);
        Codes {
            metric,
            dim: dim.into(),
            len,
            stride: len + BEHIND,
            block_bits,
            blocks,
            origin: OnceLock::new(),
            memory: memory.clone(),
        }
    }

    pub(super) fn dim(&self) -> u16 {
        self.dim as u16
    }

    pub(super) fn rows_max(&self) -> u32 {
        (self.blocks.len() as u32) << self.block_bits
    }

    /// The number of rows that are added together.
    pub(super) fn block_rows(&self) -> u32 {
        1 << self.block_bits
    }

    /// The row's position in its block.
    #[inline(always)]
    fn place(&self, row: u32) -> usize {
        (row & (self.block_rows() - 1)) as usize
    }

    /// Adds a block of rows from `first` on, unless it was added before.
    pub(super) fn add(&self, first: u32, vectors: &[Option<&[f32]>]) -> Result<()> {
        let Some(place) = self.blocks.get((first >> self.block_bits) as usize) else { return Ok(()) };
        if place.get().is_some() {
            return Ok(());
        }
        let rows = vectors.len();
        let bytes = rows * (self.stride + self.len + size_of::<Measures>());
        let memory = self.memory.try_reserve("Codes of rows in memory", bytes)?;
        self.origin.get_or_init(|| self.middle(vectors));
        let mut codes = vec![MIDDLE; rows * self.stride];
        let mut measures = vec![Measures::default(); rows];
        let mut prepared = Vec::new();
        let all = codes.chunks_exact_mut(self.stride).zip(&mut measures).zip(vectors);
        let mut queries = Vec::with_capacity(rows * self.len);
        for ((row, measures), vector) in all {
            let (code, behind) = row.split_at_mut(self.len);
            if let Some(vector) = vector.filter(|vector| vector.len() == self.dim) {
                self.prepare(vector, &mut prepared);
                *measures = self.round(&prepared, code).unwrap_or_default();
            }
            behind[..4].copy_from_slice(&measures.scale.to_le_bytes());
            behind[4..8].copy_from_slice(&measures.square.to_le_bytes());
            queries.extend(code.iter().map(|code| code.wrapping_sub(MIDDLE) as i8));
        }
        // Only one thread adds blocks.
        place.get_or_init(|| Block {
            codes: codes.into(),
            queries: queries.into(),
            measures: measures.into(),
            _memory: memory,
        });
        Ok(())
    }

    /// Returns the median in each dimension. A single outlier would pull the mean away from all other rows.
    fn middle(&self, vectors: &[Option<&[f32]>]) -> Vec<f32> {
        let mut middle = vec![0.0; self.dim];
        if self.metric == Metric::InnerProduct {
            return middle;
        }
        let (mut all, mut prepared) = (Vec::new(), Vec::new());
        for vector in vectors.iter().flatten() {
            prepare(self.metric, vector, &mut prepared);
            if prepared.len() == self.dim && distance::dot(&prepared, &prepared).is_finite() {
                all.push(std::mem::take(&mut prepared));
            }
        }
        let mut numbers = vec![0.0; all.len()];
        for (at, middle) in middle.iter_mut().enumerate().filter(|_| !all.is_empty()) {
            numbers.iter_mut().zip(&all).for_each(|(number, row)| *number = row[at]);
            *middle = *numbers.select_nth_unstable_by(all.len() / 2, f32::total_cmp).1;
        }
        middle
    }

    /// Prepares a vector for rounding.
    pub(super) fn prepare(&self, vector: &[f32], out: &mut Vec<f32>) {
        prepare(self.metric, vector, out);
        out.iter_mut().zip(self.origin.get().into_iter().flatten()).for_each(|(x, origin)| *x -= origin);
    }

    fn round(&self, prepared: &[f32], code: &mut [u8]) -> Option<Measures> {
        let square = distance::dot(prepared, prepared);
        // A row may lie exactly at the origin.
        let (scale, lost) = if square == 0.0 { (0.0, 0.0) } else { round_row(prepared, code)? };
        let sum = code.iter().map(|code| i32::from(*code) - i32::from(MIDDLE)).sum();
        Some(Measures { scale, square, lost, sum, is_known: true })
    }

    /// Whether a row has a usable code.
    pub(super) fn is_known(&self, row: u32) -> bool {
        self.measures(row).is_known
    }

    /// The square of a row's length.
    pub(super) fn square(&self, row: u32) -> f32 {
        self.measures(row).square
    }

    pub(super) fn are_equal(&self, a: u32, b: u32) -> bool {
        self.coded(a) == self.coded(b)
    }

    #[inline(always)]
    fn block(&self, row: u32) -> Option<&Block> {
        self.blocks.get((row >> self.block_bits) as usize)?.get()
    }

    /// A row's code with the bytes that follow it.
    #[inline(always)]
    fn coded(&self, row: u32) -> &[u8] {
        let start = self.place(row) * self.stride;
        self.block(row).and_then(|block| block.codes.get(start..start + self.stride)).unwrap_or_default()
    }

    #[inline(always)]
    fn measures(&self, row: u32) -> Measures {
        self.block(row).map_or(Measures::default(), |block| block.measures[self.place(row)])
    }

    /// Returns a row as a query.
    #[inline(always)]
    pub(super) fn asked_by(&self, row: u32) -> QueryScorer<'_> {
        let start = self.place(row) * self.len;
        let query = self.block(row).and_then(|block| block.queries.get(start..start + self.len));
        QueryScorer { codes: self, query: query.unwrap_or_default(), measures: self.measures(row) }
    }

    /// Rounds a prepared query into `room`. Returns `None` if the codes cannot estimate its scores.
    pub(super) fn ask<'a>(&'a self, prepared: &[f32], room: &'a mut Vec<i8>) -> Option<QueryScorer<'a>> {
        if prepared.len() != self.dim {
            return None;
        }
        let mut codes = vec![MIDDLE; self.len];
        // A zero query has the same inner product with every row.
        let says = |measures: &Measures| measures.scale > 0.0 || self.metric != Metric::InnerProduct;
        let measures = self.round(prepared, &mut codes).filter(says)?;
        room.clear();
        room.extend(codes.iter().map(|code| code.wrapping_sub(MIDDLE) as i8));
        Some(QueryScorer { codes: self, query: room, measures })
    }
}

/// A rounded query or row, against which rows are scored.
pub(super) struct QueryScorer<'a> {
    codes: &'a Codes,
    query: &'a [i8],
    measures: Measures,
}

impl QueryScorer<'_> {
    #[inline(always)]
    fn score_of(&self, coded: &[u8], product: i32) -> f32 {
        let (own, behind) = (&self.measures, coded.last_chunk::<BEHIND>().unwrap_or(&[0; BEHIND]));
        let [scale, square] =
            [0, 4].map(|at| f32::from_le_bytes([behind[at], behind[at + 1], behind[at + 2], behind[at + 3]]));
        let product = own.scale * scale * (product - i32::from(MIDDLE) * own.sum) as f32;
        match self.codes.metric {
            Metric::L2 => own.square + square - 2.0 * product,
            // For unit vectors, the cosine distance is half of the squared Euclidean distance.
            Metric::Cosine => (own.square + square) / 2.0 - product,
            _ => -product,
        }
    }

    /// Returns the standard deviation of a row's score, assuming that rounding errors have no preferred direction.
    pub(super) fn error(&self, row: u32) -> f32 {
        let (own, other) = (&self.measures, self.codes.measures(row));
        let lost = own.lost * other.square.sqrt() + other.lost * own.square.sqrt();
        let factor = if self.codes.metric == Metric::L2 { 2.0 } else { 1.0 };
        factor * lost / (self.codes.dim as f32).sqrt()
    }
}

impl Scorer for QueryScorer<'_> {
    #[inline(always)]
    fn score(&self, row: u32) -> f32 {
        let coded = self.codes.coded(row);
        self.score_of(coded, distance::dot_u8_i8(coded, self.query))
    }

    #[inline(always)]
    fn scores(&self, rows: [u32; 4]) -> [f32; 4] {
        let coded = rows.map(|row| self.codes.coded(row));
        let products = distance::dot4_u8_i8(coded, self.query);
        std::array::from_fn(|at| self.score_of(coded[at], products[at]))
    }

    #[inline(always)]
    fn prefetch(&self, row: u32) {
        prefetch(self.codes.coded(row));
    }
}

impl Distances for Codes {
    #[inline(always)]
    fn between(&self, row: u32, from: u32) -> f32 {
        self.asked_by(from).score(row)
    }

    #[inline(always)]
    fn four(&self, rows: [u32; 4], from: u32) -> [f32; 4] {
        self.asked_by(from).scores(rows)
    }

    #[inline(always)]
    fn prefetch(&self, row: u32) {
        prefetch(self.coded(row));
    }
}
