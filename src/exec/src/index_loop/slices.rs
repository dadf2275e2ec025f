//! Runs an index loop for one slice of outer rows after another. It remembers the results for equal outer values, and pauses after
//! the loop has given up.

use super::IndexLoop;
use super::rows::{Outer, Run, encoded, too_much};
use crate::context::query_context;
use crate::operators::apply::InnerRows;
use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::compute::{interleave, take_arrays};
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use hashbrown::{HashMap, HashSet};
use quiver_base::batch_bytes;
use std::ops::Range;
use std::sync::Arc;

/// The most outer rows of one run.
pub(crate) const SLICE_ROWS: usize = 256;
/// With more inner rows for each outer row, the fixed costs of the operators matter less than the faster scan for a single outer row.
const INNER_ROWS: usize = 128;
/// A run may have the inner rows of this many outer rows, even if it has fewer.
const OUTER_ROWS_MIN: usize = 16;
/// The remembered results are dropped when they exceed this size.
const KNOWN_BYTES_MAX: usize = 2 << 20;
/// The memory of a remembered result, apart from its rows and its key.
const ENTRY_BYTES: usize = 64;
/// The most slices that are skipped after a run has failed. The number doubles with each failure in a row.
const SKIPS_MAX: u32 = 64;

/// The state of an index loop during one execution of its statement.
#[derive(Default)]
pub(crate) struct Slices {
    /// The rows for each known combination of outer values: a position in `results`, and the rows there.
    known: HashMap<Box<[u8]>, (usize, Range<usize>)>,
    results: Vec<RecordBatch>,
    bytes: usize,
    /// The slices that were to be skipped after the last failure, and those of them that are left.
    pause: u32,
    skips: u32,
}

impl Slices {
    /// Returns the inner rows of the outer rows with these values, or `None` if the query has to run for each of them.
    pub(crate) fn next(
        &mut self,
        index_loop: &IndexLoop,
        values: &[ArrayRef],
        task: &Arc<TaskContext>,
    ) -> Option<InnerRows> {
        if self.skips > 0 {
            self.skips -= 1;
            return None;
        }
        let found = self.run(index_loop, values, task).ok();
        self.pause = if found.is_some() { 0 } else { (self.pause * 2).clamp(1, SKIPS_MAX) };
        self.skips = self.pause / 2;
        found
    }

    fn run(
        &mut self,
        index_loop: &IndexLoop,
        values: &[ArrayRef],
        task: &Arc<TaskContext>,
    ) -> Result<InnerRows> {
        let statement = query_context(task)?;
        if !statement.methods.inline_execution || values.is_empty() {
            return Err(too_much());
        }
        if self.bytes > KNOWN_BYTES_MAX {
            (self.known, self.results, self.bytes) = Default::default();
        }
        let (keys, mut seen) = (encoded(values)?, HashSet::new());
        let is_new = |at: &u32| {
            let key = keys.row(*at as usize).data();
            !self.known.contains_key(key) && seen.insert(key)
        };
        let missing: Vec<u32> = (0..keys.num_rows() as u32).filter(is_new).collect();
        let run = |rows: usize| Run {
            statement: statement.clone(),
            task,
            rows_max: rows.max(OUTER_ROWS_MIN) * INNER_ROWS,
        };
        if !missing.is_empty() {
            let columns = take_arrays(values, &UInt32Array::from(missing.clone()), None)?;
            let rows = index_loop.0.rows(&Outer { columns, rows: missing.len() }, &run(missing.len()))?;
            let mut start = 0;
            for (row, at) in (0..).zip(&missing) {
                let end = start + rows.of[start..].partition_point(|of| *of == row);
                let key = keys.row(*at as usize).data();
                self.known.insert(key.into(), (self.results.len(), start..end));
                (self.bytes, start) = (self.bytes + key.len() + ENTRY_BYTES, end);
            }
            self.bytes += rows.batch.get_array_memory_size();
            self.results.push(rows.batch.clone());
            if missing.len() == keys.num_rows() {
                return Ok(InnerRows { of: rows.of, columns: rows.batch.columns().to_vec() });
            }
        }
        self.remembered(&keys, &run(keys.num_rows()))
    }

    /// The results for outer values that are all known.
    fn remembered(&self, keys: &arrow::row::Rows, run: &Run<'_>) -> Result<InnerRows> {
        let (mut of, mut places, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut sizes = HashMap::new();
        for (row, key) in (0..).zip(keys) {
            let (result, rows) = self.known.get(key.data()).ok_or_else(too_much)?;
            places.extend(rows.clone().map(|at| (*result, at)));
            of.resize(places.len(), row);
            let size = || batch_bytes(&self.results[*result].slice(rows.start, rows.len()));
            bytes += *sizes.entry((*result, rows.clone())).or_insert_with(size);
            run.check(places.len(), bytes)?;
        }
        let column = |at: usize| {
            let parts: Vec<&dyn Array> = self.results.iter().map(|rows| rows.column(at).as_ref()).collect();
            Ok(interleave(&parts, &places)?)
        };
        let width = self.results.first().map_or(0, RecordBatch::num_columns);
        Ok(InnerRows { of, columns: (0..width).map(column).collect::<Result<_>>()? })
    }
}
