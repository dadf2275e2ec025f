//! Runs a [`Window`] within the memory limit. The rows that wait for their results, such as all those of `count(*) OVER ()`, go to a
//! [`RowStore`]. The arguments that the functions hold are reserved.

use super::stand_in::{Batches, Partition, StandInExec, window_functions};
use crate::context::row_store;
use crate::memory::budget_of;
use crate::plan_nodes::Plan;
use crate::windows::{Call, KeyChanges, Window, calls_of};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::metrics::SpillMetrics;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{Reservation, RowStore, batch_bytes, check_interrupts};
use quiver_types::to_datafusion;
use std::collections::VecDeque;
use std::sync::Arc;

const WHAT: &str = "a partition of a window";
/// So many batches wait without a reservation, which suffices if frames end near their rows.
const NEAR_BATCHES: usize = 2;
/// A state of this size needs no reservation either.
const UNRESERVED_BYTES: usize = 256 << 10;

/// The operator that takes the place of a planned window, unless DataFusion's stays.
pub(super) fn in_place_of(planned: &Plan) -> Result<Option<Plan>> {
    let stand_in =
        |calls: Vec<_>| StandInExec::over(planned.clone(), move |partition| Ok(rows(&calls, partition)));
    Ok(calls_of(planned)?.map(stand_in))
}

fn rows(calls: &[Arc<Call>], Partition { planned, input, task, spills }: Partition) -> Batches {
    let first = &window_functions(&planned)[0];
    let execution = Execution {
        window: Window::new(calls, first.order_by()),
        partitions: KeyChanges::of(first.partition_by().to_vec()),
        memory: budget_of(task.memory_pool()).empty(),
        waiting: Waiting { near: VecDeque::new(), far: None, task, spills },
        schema: planned.schema(),
        input: Some(input),
    };
    stream::try_unfold(execution, Execution::next).boxed()
}

/// The rows that have no results yet, in order.
struct Waiting {
    near: VecDeque<RecordBatch>,
    /// The later batches, and the number of those that have been taken.
    far: Option<(RowStore, usize)>,
    task: Arc<TaskContext>,
    spills: SpillMetrics,
}

impl Waiting {
    fn push(&mut self, rows: RecordBatch) -> Result<()> {
        if self.far.is_none() && self.near.len() < NEAR_BATCHES {
            self.near.push_back(rows);
            return Ok(());
        }
        let (store, _) = self.far.get_or_insert_with(|| (row_store(&self.task, WHAT), 0));
        let had_spilled = store.has_spilled();
        store.push(rows.clone()).map_err(to_datafusion)?;
        if store.has_spilled() {
            self.spills.spill_file_count.add(usize::from(!had_spilled));
            self.spills.spilled_bytes.add(batch_bytes(&rows));
            self.spills.spilled_rows.add(rows.num_rows());
        }
        Ok(())
    }

    fn pop(&mut self) -> Result<Option<RecordBatch>> {
        let Some((store, taken)) = self.far.as_mut().filter(|_| self.near.is_empty()) else {
            return Ok(self.near.pop_front());
        };
        let rows = store.take(*taken).map_err(to_datafusion)?;
        *taken += 1;
        self.far.take_if(|(store, taken)| *taken == store.len());
        Ok(Some(rows))
    }
}

/// One task of an execution.
struct Execution {
    /// It is `None` once it has ended.
    input: Option<SendableRecordBatchStream>,
    partitions: KeyChanges,
    window: Window,
    waiting: Waiting,
    memory: Reservation,
    schema: SchemaRef,
}

impl Execution {
    async fn next(mut self) -> Result<Option<(RecordBatch, Execution)>> {
        loop {
            check_interrupts().map_err(to_datafusion)?;
            if let ready @ 1.. = self.window.ready()
                && let Some(rows) = self.waiting.pop()?
            {
                let results = self.window.results(&rows.slice(0, ready.min(rows.num_rows())))?;
                let count = results[0].len();
                if count < rows.num_rows() {
                    self.waiting.near.push_front(rows.slice(count, rows.num_rows() - count));
                }
                let columns = rows.columns().iter().map(|it| it.slice(0, count)).chain(results);
                return Ok(Some((RecordBatch::try_new(self.schema.clone(), columns.collect())?, self)));
            }
            let Some(input) = &mut self.input else { return Ok(None) };
            let bytes = self.window.forget()?.saturating_sub(UNRESERVED_BYTES);
            match bytes.checked_sub(self.memory.bytes()) {
                Some(more @ 1..) => self.memory.try_grow(WHAT, more).map_err(to_datafusion)?,
                _ => self.memory.resize_unchecked(bytes),
            }
            match input.try_next().await? {
                Some(rows) if rows.num_rows() == 0 => {}
                Some(rows) => {
                    self.window.receive(&rows, &self.partitions.starts(&rows)?)?;
                    self.waiting.push(rows)?;
                }
                None => {
                    self.input = None;
                    self.window.end();
                }
            }
        }
    }
}
