//! Computes window functions that need a whole partition, such as `count(*) OVER ()`. DataFusion's operator holds its entire input
//! outside of the memory limit. This one holds one partition at a time, and of that only the columns that the functions read. Plain
//! aggregates [need none](super::window_totals). The rows themselves wait in a [`RowStore`].

use super::stand_in::{Batches, Partition, window_functions};
use super::window_inputs::{Runs, WindowInputs};
use super::window_totals::Total;
use crate::context::{row_store, running_statement};
use crate::memory::budget_of;
use crate::plan_nodes::Plan;
use arrow::array::{Array, ArrayRef, UInt32Array};
use arrow::compute::{concat, concat_batches, take};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::metrics::SpillMetrics;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{Reservation, RowStore, array_bytes, batch_bytes};
use quiver_types::to_datafusion;
use std::sync::Arc;

const WHAT: &str = "a partition of a window";
/// A total is copied for each row of its partition. The copies in one batch take up to about this size.
const COPIED_BYTES_MAX: usize = 4 << 20;

/// The rows of a `WindowAggExec`.
pub(super) fn rows(Partition { planned, input, task, spills }: Partition) -> Result<Batches> {
    let totals: Vec<_> = window_functions(&planned).iter().map(Total::of).collect();
    let others = window_functions(&planned).iter().zip(&totals).filter(|(_, total)| total.is_none());
    let others: Vec<_> = others.map(|(function, _)| function.clone()).collect();
    let execution = Execution {
        inputs: WindowInputs::new(&others, &input.schema()),
        totals,
        totals_memory: budget_of(task.memory_pool()).empty(),
        partitions: Runs::default(),
        waiting: Waiting::new(&task),
        window: planned,
        spills,
        input,
        task,
    };
    Ok(stream::try_unfold(Some(execution), Execution::next).try_flatten().boxed())
}

/// The rows whose results are not known yet.
struct Waiting {
    rows: RowStore,
    /// What the functions read of them.
    inputs: Vec<RecordBatch>,
    count: usize,
    /// The positions at which partitions end.
    ends: Vec<usize>,
    memory: Reservation,
}

impl Waiting {
    fn new(task: &TaskContext) -> Waiting {
        let memory = budget_of(task.memory_pool()).empty();
        Waiting { rows: row_store(task, WHAT), inputs: Vec::new(), count: 0, ends: Vec::new(), memory }
    }

    fn push(&mut self, rows: RecordBatch, inputs: RecordBatch) -> Result<()> {
        if rows.num_rows() > 0 {
            self.count += rows.num_rows();
            self.reserve(batch_bytes(&inputs))?;
            self.inputs.push(inputs);
            self.rows.push(rows).map_err(to_datafusion)?;
        }
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) -> Result<()> {
        self.memory.try_grow(WHAT, bytes).map_err(to_datafusion)
    }

    /// The result of each function for all rows, which must end with a partition.
    fn results(
        &mut self,
        functions: &[Arc<dyn WindowExpr>],
        totals: &mut [Option<Total>],
    ) -> Result<Results> {
        let (pieces, input_bytes) = (std::mem::take(&mut self.inputs), self.memory.bytes());
        self.reserve(input_bytes)?;
        let inputs = concat_batches(pieces[0].schema_ref(), &pieces)?;
        drop(pieces);
        self.memory.shrink(input_bytes);
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        let ranges = starts.zip(self.ends.iter().copied().chain([self.count]));
        let ranges: Vec<_> = ranges.filter(|(start, end)| start < end).collect();
        let longest = ranges.iter().map(|(start, end)| end - start).max().unwrap_or(0);
        let mut columns = Vec::with_capacity(functions.len());
        for (function, total) in functions.iter().zip(totals) {
            if let Some(total) = total {
                let result = total.take_results()?;
                self.reserve(array_bytes(&result))?;
                columns.push(Column::OfPartitions(result));
                continue;
            }
            let scratch_bytes =
                if goes_row_by_row(function)? { longest * size_of::<ScalarValue>() } else { 0 };
            self.reserve(scratch_bytes)?;
            let parts =
                ranges.iter().map(|(start, end)| function.evaluate(&inputs.slice(*start, end - start)));
            let parts = parts.collect::<Result<Vec<_>>>()?;
            let result = concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?;
            self.memory.shrink(scratch_bytes);
            self.reserve(array_bytes(&result))?;
            columns.push(Column::OfRows(result));
        }
        self.memory.shrink(input_bytes);
        Ok(Results { columns, ends: ranges.into_iter().map(|(_, end)| end).collect() })
    }
}

/// The results of one function.
enum Column {
    OfRows(ArrayRef),
    OfPartitions(ArrayRef),
}

/// The results of all functions for some whole partitions.
struct Results {
    columns: Vec<Column>,
    /// The positions at which the partitions end.
    ends: Vec<usize>,
}

impl Results {
    /// The most rows that get their results at once.
    fn batch_rows(&self) -> usize {
        let bytes = |column: &Column| match column {
            Column::OfRows(_) => 0,
            Column::OfPartitions(totals) => array_bytes(totals) / totals.len().max(1),
        };
        (COPIED_BYTES_MAX / self.columns.iter().map(bytes).sum::<usize>().max(1)).max(1)
    }

    /// Appends the results to rows, of which the first has the position `start`.
    fn beside(&self, rows: &RecordBatch, start: usize, schema: &SchemaRef) -> Result<RecordBatch> {
        let mut partition = self.ends.partition_point(|end| *end <= start);
        let partitions = UInt32Array::from_iter_values((start..start + rows.num_rows()).map(|row| {
            partition += usize::from(self.ends[partition] <= row);
            partition as u32
        }));
        let own = self.columns.iter().map(|column| match column {
            Column::OfRows(results) => Ok(results.slice(start, rows.num_rows())),
            Column::OfPartitions(totals) => take(totals, &partitions, None),
        });
        let columns = rows.columns().iter().cloned().map(Ok).chain(own).collect::<Result<_, _>>()?;
        Ok(RecordBatch::try_new(schema.clone(), columns)?)
    }
}

/// Whether DataFusion collects the results of a function as single values before it makes an array of them.
fn goes_row_by_row(function: &Arc<dyn WindowExpr>) -> Result<bool> {
    let frame = function.get_window_frame();
    Ok(match function.as_any().downcast_ref::<StandardWindowExpr>() {
        Some(standard) => standard.get_standard_func_expr().create_evaluator()?.uses_window_frame(),
        None => !(frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded()),
    })
}

/// One task of an execution. Its input is sorted by the partition keys.
struct Execution {
    window: Plan,
    task: Arc<TaskContext>,
    input: SendableRecordBatchStream,
    inputs: WindowInputs,
    /// The state of each function that is a total.
    totals: Vec<Option<Total>>,
    totals_memory: Reservation,
    partitions: Runs,
    waiting: Waiting,
    spills: SpillMetrics,
}

impl Execution {
    /// Reads until a partition is complete, and returns the rows of all that are.
    async fn next(execution: Option<Execution>) -> Result<Option<(Batches, Option<Execution>)>> {
        let Some(mut this) = execution else { return Ok(None) };
        let statement = running_statement(&this.task)?;
        while let Some(rows) = this.input.try_next().await? {
            statement.check_cancel().map_err(to_datafusion)?;
            let count = rows.num_rows();
            if count == 0 {
                continue;
            }
            let keys = window_functions(&this.window)[0].partition_by().iter();
            let keys = keys.map(|key| key.evaluate(&rows)?.into_array(count)).collect::<Result<Vec<_>>>()?;
            let (starts, inputs) = (this.partitions.starts(&keys)?, this.inputs.of(&rows)?);
            this.add_to_totals(&rows, &starts)?;
            let Some(&last) = starts.last() else {
                this.waiting.push(rows, inputs)?;
                continue;
            };
            let before = this.waiting.count;
            this.waiting.ends.extend(starts.iter().map(|start| before + start));
            this.waiting.push(rows.slice(0, last), inputs.slice(0, last))?;
            let complete = this.complete()?;
            this.waiting.push(rows.slice(last, count - last), inputs.slice(last, count - last))?;
            return Ok(Some((complete, Some(this))));
        }
        this.totals.iter_mut().flatten().try_for_each(Total::end_partition)?;
        Ok(Some((this.complete()?, None)))
    }

    fn add_to_totals(&mut self, rows: &RecordBatch, starts: &[usize]) -> Result<()> {
        self.totals.iter_mut().flatten().try_for_each(|total| total.add(rows, starts))?;
        self.totals_memory.resize_unchecked(0);
        let bytes = self.totals.iter().flatten().map(Total::bytes).sum();
        self.totals_memory.try_grow(WHAT, bytes).map_err(to_datafusion)
    }

    /// Takes the waiting rows, and returns them with their results.
    fn complete(&mut self) -> Result<Batches> {
        let mut waiting = std::mem::replace(&mut self.waiting, Waiting::new(&self.task));
        if waiting.count == 0 {
            return Ok(stream::empty().boxed());
        }
        if waiting.rows.has_spilled() {
            self.spills.spill_file_count.add(1);
            self.spills.spilled_bytes.add(waiting.rows.bytes());
            self.spills.spilled_rows.add(waiting.count);
        }
        let results = Arc::new(waiting.results(window_functions(&self.window), &mut self.totals)?);
        let (Waiting { rows, memory, .. }, schema, mut end) = (waiting, self.window.schema(), 0);
        let step = results.batch_rows();
        let joined = stream::iter(rows.into_batches()).map_err(to_datafusion).map_ok(move |rows| {
            let (results, schema, start, _reserved) = (results.clone(), schema.clone(), end, &memory);
            end += rows.num_rows();
            stream::iter((0..rows.num_rows()).step_by(step).map(move |at| {
                results.beside(&rows.slice(at, step.min(rows.num_rows() - at)), start + at, &schema)
            }))
        });
        Ok(joined.try_flatten().boxed())
    }
}
