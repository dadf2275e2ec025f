//! Holds the rows of one step of a recursive query for the next step: in memory, or in a temporary file if they are many.

use crate::context::row_store;
use crate::memory::budget_of;
use crate::operators::work_table::StepRows;
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use quiver_base::{RowStore, batch_bytes};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The rows of a step go to a temporary file beyond this share of the memory limit.
const STEP_SHARE: usize = 32;
const STEP: &str = "a step of a recursive query";

/// The current step's rows so far, which the next step reads.
pub(super) struct KeptRows {
    in_memory: Vec<RecordBatch>,
    /// Takes the place of `in_memory` once the rows are many.
    stored: Option<RowStore>,
    /// The stored rows that the current step reads.
    previous: Option<Arc<RowStore>>,
    pub(super) count: usize,
    bytes: usize,
    bytes_max: usize,
    /// The memory of these rows and of the previous step's.
    memory: MemoryReservation,
}

impl KeptRows {
    pub(super) fn new(task: &TaskContext) -> KeptRows {
        let memory = MemoryConsumer::new(STEP).register(task.memory_pool());
        let bytes_max = budget_of(task.memory_pool()).spill_limit_bytes() / STEP_SHARE;
        KeptRows {
            in_memory: Vec::new(),
            stored: None,
            previous: None,
            count: 0,
            bytes: 0,
            bytes_max,
            memory,
        }
    }

    pub(super) fn push(&mut self, batch: RecordBatch, task: &TaskContext) -> Result<()> {
        let bytes = batch_bytes(&batch);
        self.count += batch.num_rows();
        self.in_memory.push(batch);
        if self.stored.is_none()
            && self.bytes + bytes <= self.bytes_max
            && self.memory.try_grow(bytes).is_ok()
        {
            self.bytes += bytes;
            return Ok(());
        }
        self.memory.shrink(std::mem::take(&mut self.bytes));
        let store = self.stored.get_or_insert_with(|| row_store(task, STEP).keeping(0));
        self.in_memory.drain(..).try_for_each(|batch| store.push(batch)).map_err(to_datafusion)
    }

    /// Hands the rows to the next step.
    pub(super) fn pass_to(&mut self, next: &StepRows) -> Result<()> {
        self.memory.try_resize(std::mem::take(&mut self.bytes))?;
        self.previous = self.stored.take().map(Arc::new);
        match (&self.previous, std::mem::take(&mut self.count)) {
            (Some(store), count) => next.set_stored(store, count),
            (None, _) => next.set(std::mem::take(&mut self.in_memory))?,
        }
        Ok(())
    }
}
