//! Divides rows into temporary files by the hashes of their keys, so that a join or an aggregate can take one file at a time.

use super::stand_in::Batches;
use crate::context::{row_store, running_statement};
use crate::plan_nodes::Expression;
use arrow::array::UInt32Array;
use arrow::compute::{concat_batches, take_record_batch};
use arrow::record_batch::RecordBatch;
use datafusion::common::hash_utils::{QualityRandomState, create_hashes};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::SpillMetrics;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{RowStore, batch_bytes, with_compact_views};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The bytes of a row in a hash table besides its values.
const HASH_ENTRY_BYTES: usize = 32;
/// The number of parts into which an input is divided. A part that is still too large is divided again.
const PARTS: usize = 32;
/// A part is written in pieces of this size, unless the buffers of all parts would then take too much of the operator's memory.
const PIECE_BYTES: usize = 512 << 10;
/// Small batches are gathered until they have so many rows or the size of a piece, because each division makes a batch for every part.
const DIVIDED_ROWS_MIN: usize = 2_048;

/// Divides the inputs of one execution of an operator.
#[derive(Clone)]
pub(super) struct Divider {
    /// The rows as an error names them.
    pub(super) what: &'static str,
    /// The largest part that the operator takes into memory.
    pub(super) bytes_max: usize,
    pub(super) task: Arc<TaskContext>,
    pub(super) metrics: SpillMetrics,
}

/// The rows of one input whose keys have similar hashes.
pub(super) struct Part {
    written: RowStore,
    pub(super) rows: usize,
    unwritten: Vec<RecordBatch>,
    unwritten_bytes: usize,
}

impl Part {
    fn write(&mut self) -> Result<()> {
        let Some(first) = self.unwritten.first() else { return Ok(()) };
        let piece = concat_batches(first.schema_ref(), &self.unwritten)?;
        (self.unwritten, self.unwritten_bytes, self.rows) = (Vec::new(), 0, self.rows + piece.num_rows());
        self.written.push(piece).map_err(to_datafusion)
    }

    /// The memory that it takes in a hash table.
    pub(super) fn table_bytes(&self) -> usize {
        self.written.bytes() + self.rows * HASH_ENTRY_BYTES
    }

    pub(super) fn into_batches(self) -> Batches {
        stream::iter(self.written.into_batches()).map_err(to_datafusion).boxed()
    }
}

/// Rows that wait to be divided, with the hashes of their keys.
#[derive(Default)]
struct Gathered {
    batches: Vec<RecordBatch>,
    hashes: Vec<u64>,
    bytes: usize,
}

impl Gathered {
    /// Adds each row to its part, and writes the parts that then have a whole piece.
    fn add_to(self, parts: &mut [Part], piece_bytes: usize) -> Result<()> {
        let Some(first) = self.batches.first() else { return Ok(()) };
        let batch = concat_batches(first.schema_ref(), &self.batches)?;
        let mut positions = vec![Vec::new(); PARTS];
        self.hashes.iter().zip(0u32..).for_each(|(hash, row)| positions[*hash as usize % PARTS].push(row));
        for (part, positions) in parts.iter_mut().zip(positions).filter(|(_, it)| !it.is_empty()) {
            let rows = take_record_batch(&batch, &UInt32Array::from(positions))?;
            let rows = with_compact_views(&rows).map_err(to_datafusion)?;
            part.unwritten_bytes += rows.get_array_memory_size().max(batch_bytes(&rows));
            part.unwritten.push(rows);
            if part.unwritten_bytes >= piece_bytes {
                part.write()?;
            }
        }
        Ok(())
    }
}

impl Divider {
    /// Reads an input until it has ended or is too large. Returns all its rows, and whether they fit in memory.
    pub(super) async fn measured(&self, mut input: Batches) -> Result<(Batches, bool)> {
        let (mut head, mut rows) = (row_store(&self.task, self.what).keeping(self.bytes_max), 0);
        let mut fits = true;
        while fits && let Some(batch) = input.try_next().await? {
            rows += batch.num_rows();
            head.push(batch).map_err(to_datafusion)?;
            fits = !head.has_spilled() && head.bytes() + rows * HASH_ENTRY_BYTES <= self.bytes_max;
        }
        let head = stream::iter(head.into_batches()).map_err(to_datafusion);
        Ok((if fits { head.boxed() } else { head.chain(input).boxed() }, fits))
    }

    /// Divides rows by their keys. Each `depth` has a hash function of its own.
    pub(super) async fn divided(
        &self,
        mut input: Batches,
        keys: &[Expression],
        depth: u64,
    ) -> Result<Vec<Part>> {
        let (statement, hasher) = (running_statement(&self.task)?, QualityRandomState::with_seed(depth + 1));
        let new_part = |_| {
            let written = row_store(&self.task, self.what).keeping(0);
            Part { written, rows: 0, unwritten: Vec::new(), unwritten_bytes: 0 }
        };
        let mut parts: Vec<Part> = (0..PARTS).map(new_part).collect();
        let (piece_bytes, mut gathered) = (PIECE_BYTES.min(self.bytes_max / PARTS), Gathered::default());
        while let Some(batch) = input.try_next().await? {
            statement.check_cancel().map_err(to_datafusion)?;
            // The keys are computed before the rows are gathered, because a batch may have been cut for their sake.
            let values = keys.iter().map(|key| key.evaluate(&batch)?.into_array(batch.num_rows()));
            let first = gathered.hashes.len();
            gathered.hashes.resize(first + batch.num_rows(), 0);
            create_hashes(&values.collect::<Result<Vec<_>>>()?, &hasher, &mut gathered.hashes[first..])?;
            // A few rows may keep the buffers of many alive.
            gathered.bytes += batch.get_array_memory_size().max(batch_bytes(&batch));
            gathered.batches.push(batch);
            if gathered.hashes.len() >= DIVIDED_ROWS_MIN || gathered.bytes >= piece_bytes {
                std::mem::take(&mut gathered).add_to(&mut parts, piece_bytes)?;
            }
            // Files are always ready, so nothing else would let other tasks run.
            tokio::task::coop::consume_budget().await;
        }
        gathered.add_to(&mut parts, piece_bytes)?;
        for part in &mut parts {
            part.write()?;
            self.metrics.spill_file_count.add(part.written.has_spilled().into());
            self.metrics.spilled_bytes.add(part.written.bytes());
            self.metrics.spilled_rows.add(part.rows);
        }
        Ok(parts)
    }
}
