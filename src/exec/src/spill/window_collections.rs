//! Computes window functions that collect the values of their frames, such as `string_agg` over a row and its neighbours. DataFusion
//! would make the results for a whole batch at once, one by one and outside of the memory limit. Here it only finds the frames. The values wait
//! for as long as a frame may need them, and the results are returned in batches of a bounded size.

use super::stand_in::{Batches, Partition, window_functions};
use super::window_inputs::has_filter;
use crate::memory::budget_of;
use crate::operators::found_rows::with_more_columns;
use crate::plan_nodes::{Expression, Plan};
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array, UInt64Array};
use arrow::compute::{concat_batches, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::window::{
    PlainAggregateWindowExpr, SlidingAggregateWindowExpr, StandardWindowExpr, WindowExpr,
};
use datafusion::physical_plan::InputOrderMode;
use datafusion::physical_plan::windows::{
    BoundedWindowAggExec, WindowAggExec, WindowUDFExpr, create_udwf_window_expr,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quiver_base::{Reservation, array_bytes, batch_bytes, check_interrupts, with_compact_views};
use quiver_functions::{Collecting, FoundFrame};
use quiver_types::to_datafusion;
use std::ops::Range;
use std::sync::Arc;

const WHAT: &str = "the frame of a window";
/// The results of one batch take about this size, together with the memory in which they are computed.
const BATCH_BYTES: usize = 2 << 20;
/// The memory that a row of a frame needs besides its values.
const COLLECTED_ROW_BYTES: usize = 40;

fn collecting(function: &Arc<dyn WindowExpr>) -> Option<Collecting> {
    let any = function.as_any();
    if let Some(standard) = any.downcast_ref::<StandardWindowExpr>() {
        let own = standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
        return Collecting::of_function(own.fun());
    }
    let plain = any.downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
    let call = plain.or_else(|| any.downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr))?;
    Collecting::of_aggregate(call.fun(), call.expressions().len(), call.is_distinct())
        .filter(|_| !call.ignore_nulls() && !has_filter(function))
}

/// Whether an operator has such a function, and gets the rows of each partition together.
pub(super) fn applies(plan: &Plan) -> bool {
    let bounded = plan.downcast_ref::<BoundedWindowAggExec>();
    window_functions(plan).iter().any(|function| collecting(function).is_some())
        && bounded.is_none_or(|window| window.input_order_mode == InputOrderMode::Sorted)
}

/// Whether the results of a function for one partition are too large to be computed at once.
pub(crate) fn may_collect_much(function: &Arc<dyn WindowExpr>, partition: &RecordBatch) -> bool {
    /// The most rows of all frames together, and the most bytes.
    const ROWS_MAX: usize = 1 << 14;
    const BYTES_MAX: usize = 1 << 20;
    let rows = partition.num_rows();
    rows > 1
        && (rows * rows > ROWS_MAX || rows * batch_bytes(partition) > BYTES_MAX)
        && collecting(function).is_some()
}

/// The rows of a window that [applies]. `fitted` gives the operator that takes the place of one that finds the frames.
pub(super) fn rows(partition: Partition, fitted: impl Fn(Plan) -> Plan) -> Result<Batches> {
    let Partition { planned, input, task, .. } = partition;
    let (schema, width) = (input.schema(), input.schema().fields().len());
    let number = Arc::new(Field::new("row", DataType::UInt64, false));
    let numbered = Arc::new(Schema::new([schema.fields().as_ref(), &[number]].concat()));
    let (mut functions, mut collections) = (window_functions(&planned).to_vec(), Vec::new());
    for (at, function) in functions.iter_mut().enumerate() {
        let Some(collecting) = collecting(function) else { continue };
        let mut args = function.expressions();
        let values: Vec<Expression> =
            args.splice(..collecting.values, [Arc::new(Column::new("row", width)) as Expression]).collect();
        let frames =
            create_udwf_window_expr(&collecting.frames, &args, &numbered, function.name().to_owned(), false)?;
        let frame = function.get_window_frame().clone();
        *function =
            Arc::new(StandardWindowExpr::new(frames, function.partition_by(), function.order_by(), frame));
        let fields = values.iter().map(|value| nullable(value, &schema)).collect::<Result<Vec<_>>>()?;
        collections.push(Collection {
            column: width + at,
            collecting,
            values,
            held: RecordBatch::new_empty(Arc::new(Schema::new(fields))),
            first: 0,
            arrived: Vec::new(),
            memory: budget_of(task.memory_pool()).empty(),
        });
    }
    let collections = Arc::new(Mutex::new(collections));
    let (receivers, output, mut count) = (collections.clone(), numbered.clone(), 0);
    let input = input.map(move |rows| {
        let (rows, first) = (rows?, count);
        receivers.lock().iter_mut().try_for_each(|it| it.receive(&rows))?;
        count += rows.num_rows() as u64;
        let numbers = Arc::new(UInt64Array::from_iter_values(first..count));
        Ok(RecordBatch::try_new(output.clone(), [rows.columns(), &[numbers]].concat())?)
    });
    let input = with_more_columns(input.boxed(), planned.children()[0], numbered)?;
    let window: Plan = match planned.is::<WindowAggExec>() {
        true => Arc::new(WindowAggExec::try_new(functions, input, false)?),
        false => Arc::new(BoundedWindowAggExec::try_new(functions, input, InputOrderMode::Sorted, false)?),
    };
    let frames = fitted(window).execute(0, task)?;
    let execution = Execution { schema: planned.schema(), width, frames, rest: None, collections };
    Ok(stream::try_unfold(execution, Execution::next).boxed())
}

fn nullable(value: &Expression, schema: &Schema) -> Result<Field> {
    Ok(value.return_field(schema)?.as_ref().clone().with_nullable(true))
}

/// One function in one task.
struct Collection {
    /// The position of its result.
    column: usize,
    collecting: Collecting,
    values: Vec<Expression>,
    /// The values of the rows from the number `first` on, and those of later rows that have not been appended yet.
    held: RecordBatch,
    first: usize,
    arrived: Vec<RecordBatch>,
    memory: Reservation,
}

impl Collection {
    fn receive(&mut self, rows: &RecordBatch) -> Result<()> {
        if rows.num_rows() > 0 {
            let values = self.values.iter().map(|value| value.evaluate(rows)?.into_array(rows.num_rows()));
            let values = RecordBatch::try_new(self.held.schema(), values.collect::<Result<_>>()?)?;
            self.memory.try_grow(WHAT, batch_bytes(&values)).map_err(to_datafusion)?;
            self.arrived.push(values);
        }
        Ok(())
    }

    /// Forgets the rows before `earliest`, and appends those that have arrived.
    fn advance(&mut self, earliest: usize) -> Result<()> {
        if self.arrived.is_empty() {
            return Ok(());
        }
        let forgotten = earliest.saturating_sub(self.first).min(self.held.num_rows());
        self.arrived.insert(0, self.held.slice(forgotten, self.held.num_rows() - forgotten));
        self.memory.try_grow(WHAT, self.arrived.iter().map(batch_bytes).sum()).map_err(to_datafusion)?;
        self.held =
            with_compact_views(&concat_batches(&self.held.schema(), &std::mem::take(&mut self.arrived))?)
                .map_err(to_datafusion)?;
        self.first += forgotten;
        self.memory.resize_unchecked(batch_bytes(&self.held));
        Ok(())
    }

    /// The positions in `held` of the rows of a frame.
    fn pieces(&self, frames: &dyn Array, row: usize) -> [Range<usize>; 3] {
        let moved =
            |it: Range<usize>| if it.is_empty() { 0..0 } else { it.start - self.first..it.end - self.first };
        FoundFrame::of(frames, row).pieces.map(moved)
    }

    /// The number of frames whose results fit in a batch, which is at least one.
    fn fitting(&self, frames: &dyn Array) -> usize {
        let sizes: Vec<_> = self.held.columns().iter().map(bytes_of_rows).collect();
        let (mut bytes, mut last) = (0, None);
        let exceeds = |row: &usize| {
            let pieces = self.pieces(frames, *row);
            let overhead = if last.as_ref() == Some(&pieces) { 0 } else { COLLECTED_ROW_BYTES };
            let size = |piece: &Range<usize>| {
                sizes.iter().map(|of| of(piece)).sum::<usize>() + piece.len() * overhead
            };
            bytes += pieces.iter().map(size).sum::<usize>();
            last = Some(pieces);
            bytes > BATCH_BYTES && *row > 0
        };
        (0..frames.len()).find(exceeds).unwrap_or(frames.len())
    }

    /// Peers have the same frame, whose result is computed once.
    fn results(&self, frames: &dyn Array, result: &FieldRef) -> Result<ArrayRef> {
        let mut distinct = Vec::new();
        let positions = UInt32Array::from_iter_values((0..frames.len()).map(|row| {
            let pieces = self.pieces(frames, row);
            if distinct.last() != Some(&pieces) {
                distinct.push(pieces);
            }
            distinct.len() as u32 - 1
        }));
        let (values, fields) = (self.held.columns(), self.held.schema_ref().fields());
        let results = self.collecting.results(values, fields, result, &distinct)?;
        Ok(if results.len() == frames.len() { results } else { take(&results, &positions, None)? })
    }
}

/// Estimates the size of some rows of an array.
fn bytes_of_rows(values: &ArrayRef) -> impl Fn(&Range<usize>) -> usize + '_ {
    let mean = |values: &dyn Array| array_bytes(values) / values.len().max(1);
    let (offsets, unit) = match values.data_type() {
        DataType::Utf8 => (Some(values.as_string::<i32>().value_offsets()), 1),
        DataType::Binary => (Some(values.as_binary::<i32>().value_offsets()), 1),
        DataType::List(_) => {
            (Some(values.as_list::<i32>().value_offsets()), mean(values.as_list::<i32>().values()))
        }
        _ => (None, mean(values)),
    };
    move |rows| rows.len() + unit * offsets.map_or(rows.len(), |it| (it[rows.end] - it[rows.start]) as usize)
}

/// Puts the results in the place of the frames.
struct Execution {
    schema: SchemaRef,
    /// The number of columns of the input.
    width: usize,
    frames: SendableRecordBatchStream,
    /// The rows of the last batch that have no results yet.
    rest: Option<RecordBatch>,
    collections: Arc<Mutex<Vec<Collection>>>,
}

impl Execution {
    async fn next(mut self) -> Result<Option<(RecordBatch, Execution)>> {
        loop {
            if let Some(rows) = self.rest.take().filter(|rows| rows.num_rows() > 0) {
                check_interrupts().map_err(to_datafusion)?;
                let first = self.first_with_results(&rows)?;
                self.rest = Some(rows.slice(first.num_rows(), rows.num_rows() - first.num_rows()));
                return Ok(Some((first, self)));
            }
            let Some(mut rows) = self.frames.try_next().await? else { return Ok(None) };
            rows.remove_column(self.width);
            self.rest = Some(rows);
        }
    }

    fn first_with_results(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let (mut collections, mut count) = (self.collections.lock(), rows.num_rows());
        for it in collections.iter_mut() {
            it.advance(FoundFrame::of(rows.column(it.column), 0).earliest)?;
            count = it.fitting(&rows.column(it.column).slice(0, count));
        }
        let mut columns = rows.slice(0, count).columns().to_vec();
        for it in collections.iter() {
            columns[it.column] = it.results(&columns[it.column], &self.schema.fields()[it.column])?;
        }
        Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
    }
}
