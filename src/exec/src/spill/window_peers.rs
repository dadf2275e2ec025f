//! Computes window functions whose frames end with the peers of a row, such as a running total by day. DataFusion's operator holds all
//! peers outside of the memory limit, with all their columns. Here it gets only the columns that it reads, and the rows themselves wait
//! in a [`RowStore`].

use super::stand_in::{Batches, Partition, window_functions};
use super::window_inputs::filter_columns;
use crate::context::row_store;
use crate::operators::found_rows::of_stream;
use crate::plan_nodes::{Expression, Plan};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::WindowFrameUnits;
use datafusion::physical_expr::expressions::{Column, lit};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::metrics::SpillMetrics;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, InputOrderMode};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quiver_base::RowStore;
use quiver_types::to_datafusion;
use std::collections::HashSet;
use std::sync::Arc;

/// Whether an operator holds peers, and can do without some of their columns.
pub(super) fn applies(plan: &Plan) -> bool {
    let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() else { return false };
    let holds_peers = |function: &Arc<dyn WindowExpr>| {
        let reads_frame = |it: &StandardWindowExpr| {
            it.get_standard_func_expr().create_evaluator().is_ok_and(|it| it.uses_window_frame())
        };
        function.get_window_frame().units != WindowFrameUnits::Rows
            && function.as_any().downcast_ref().is_none_or(reads_frame)
    };
    // The results of the other modes may come in another order than the rows.
    window.input_order_mode == InputOrderMode::Sorted
        && window.window_expr().iter().any(holds_peers)
        && read_columns(plan).len() < window.input().schema().fields().len()
        && over_read_columns(plan, window.input().clone()).is_ok_and(|it| it.partition_by_sort_keys().is_ok())
}

/// The positions of the columns that the functions read, and of those by which the input is sorted.
fn read_columns(window: &Plan) -> HashSet<usize> {
    let (input, mut read) = (window.children()[0], HashSet::new());
    let order = input.output_ordering().into_iter().flat_map(|keys| keys.iter());
    let mut values: Vec<Expression> = order.map(|key| key.expr.clone()).collect();
    for function in window_functions(window) {
        values.extend(function.expressions());
        values.extend(function.partition_by().iter().cloned());
        values.extend(function.order_by().iter().map(|key| key.expr.clone()));
        read.extend(filter_columns(function, input.schema().fields().len()));
    }
    read.extend(values.iter().flat_map(collect_columns).map(|column| column.index()));
    read
}

/// The window over `rows`, with NULLs of no size in place of the columns that it does not read.
fn over_read_columns(window: &Plan, rows: Plan) -> Result<BoundedWindowAggExec> {
    let (read, schema) = (read_columns(window), rows.schema());
    let columns = schema.fields().iter().enumerate().map(|(at, field)| {
        let value: Expression =
            if read.contains(&at) { Arc::new(Column::new(field.name(), at)) } else { lit(ScalarValue::Null) };
        (value, field.name().clone())
    });
    let rows = Arc::new(ProjectionExec::try_new(columns.collect::<Vec<_>>(), rows)?);
    BoundedWindowAggExec::try_new(window_functions(window).to_vec(), rows, InputOrderMode::Sorted, false)
}

/// The rows of a window that [applies].
pub(super) fn rows(Partition { planned, input, task, spills }: Partition) -> Result<Batches> {
    let waiting = Arc::new(Mutex::new(row_store(&task, "the peers of a window")));
    let store = waiting.clone();
    let input = input.try_filter(|rows| std::future::ready(rows.num_rows() > 0)).map(move |rows| {
        let rows = rows?;
        store.lock().push(rows.clone()).map_err(to_datafusion)?;
        Ok(rows)
    });
    let window = over_read_columns(&planned, of_stream(input.boxed(), planned.children()[0]))?;
    let execution = Execution {
        schema: planned.schema(),
        results: window.execute(0, task)?,
        unused_results: None,
        waiting,
        taken: 0,
        unused_rows: None,
        spills,
    };
    Ok(stream::try_unfold(execution, Execution::next).boxed())
}

/// Puts the results beside their rows. Both come in the same order, but in batches of different sizes.
struct Execution {
    schema: SchemaRef,
    results: SendableRecordBatchStream,
    unused_results: Option<RecordBatch>,
    waiting: Arc<Mutex<RowStore>>,
    /// The number of batches that have been taken from `waiting`.
    taken: usize,
    unused_rows: Option<RecordBatch>,
    spills: SpillMetrics,
}

impl Execution {
    async fn next(mut self) -> Result<Option<(RecordBatch, Execution)>> {
        let results = loop {
            if let Some(results) = self.unused_results.take().filter(|it| it.num_rows() > 0) {
                break results;
            }
            self.unused_results = self.results.try_next().await?;
            if self.unused_results.is_none() {
                let waiting = self.waiting.lock();
                if waiting.has_spilled() {
                    self.spills.spill_file_count.add(1);
                    self.spills.spilled_bytes.add(waiting.bytes());
                }
                return Ok(None);
            }
        };
        let rows = match self.unused_rows.take().filter(|it| it.num_rows() > 0) {
            Some(rows) => rows,
            None => {
                self.taken += 1;
                self.waiting.lock().take(self.taken - 1).map_err(to_datafusion)?
            }
        };
        let count = rows.num_rows().min(results.num_rows());
        let columns = rows.columns().iter().chain(&results.columns()[rows.num_columns()..]);
        let joined =
            RecordBatch::try_new(self.schema.clone(), columns.map(|it| it.slice(0, count)).collect())?;
        self.unused_rows = Some(rows.slice(count, rows.num_rows() - count));
        self.unused_results = Some(results.slice(count, results.num_rows() - count));
        Ok(Some((joined, self)))
    }
}
