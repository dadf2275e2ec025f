//! Computes window functions that collect the values of their frames, such as `string_agg` over a row and its neighbours. DataFusion
//! would make the results for a whole batch at once, one by one and outside of the memory limit. Here it only finds the frames. The values wait
//! for as long as a frame may need them, and the results are returned in batches of a bounded size.

use super::stand_in::{Batches, Partition, window_functions};
use super::widths::{bytes_of_rows, has_large_copies};
use crate::memory::budget_of;
use crate::operators::found_rows::with_more_columns;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array, UInt64Array};
use arrow::compute::{concat_batches, filter_record_batch, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef, UInt64Type};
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
use quiver_base::{Reservation, batch_bytes, check_interrupts, with_compact_views};
use quiver_functions::{Collecting, FoundFrame};
use quiver_types::to_datafusion;
use std::ops::Range;
use std::sync::Arc;

const WHAT: &str = "the frame of a window";
/// The results of one batch take about this size, together with the memory in which they are computed.
const BATCH_BYTES: usize = 2 << 20;
/// The memory that a row of a frame needs besides its values.
const COLLECTED_ROW_BYTES: usize = 40;

/// Whether a function is an aggregate that collects its frame.
pub(super) fn collects(function: &Arc<dyn WindowExpr>) -> bool {
    collecting(function).is_some()
}

/// Recognises a function of a window whose results are computed here. DataFusion would copy the first or last value of a whole partition
/// for all its rows at once, so these functions count too if the value may be long.
fn divided(function: &Arc<dyn WindowExpr>, window: &Plan) -> Option<Collecting> {
    collecting(function).or_else(|| {
        let own = own_function(function).filter(|_| window.is::<WindowAggExec>())?;
        let ty = own.args().first()?.data_type(&window.children()[0].schema()).ok()?;
        let may_be_long = fixed_width(&ty).is_none_or(|bytes| bytes > VARYING_BYTES);
        // DataFusion shows IGNORE NULLS in its debug output only.
        Collecting::of_one_row(own.fun())
            .filter(|_| may_be_long && format!("{own:?}").ends_with("ignore_nulls: false }"))
    })
}

fn own_function(function: &Arc<dyn WindowExpr>) -> Option<&WindowUDFExpr> {
    function.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref()
}

fn collecting(function: &Arc<dyn WindowExpr>) -> Option<Collecting> {
    if let Some(own) = own_function(function) {
        return Collecting::of_function(own.fun());
    }
    let any = function.as_any();
    let plain = any.downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
    let call = plain.or_else(|| any.downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr))?;
    Collecting::of_aggregate(call)
}

/// Whether an operator has such a function, and gets the rows of each partition together.
pub(super) fn applies(plan: &Plan) -> bool {
    let bounded = plan.downcast_ref::<BoundedWindowAggExec>();
    window_functions(plan).iter().any(|function| divided(function, plan).is_some())
        && bounded.is_none_or(|window| window.input_order_mode == InputOrderMode::Sorted)
}

/// Whether the results of a function for one partition may be too large to be computed at once.
pub(crate) fn may_exceed_a_batch(function: &Arc<dyn WindowExpr>, partition: &RecordBatch) -> bool {
    /// The most bytes of all frames together, if each has the whole partition.
    const BYTES_MAX: usize = 16 << 20;
    let rows = partition.num_rows();
    rows > 1
        && (rows * batch_bytes(partition) > BYTES_MAX && collects(function)
            || has_large_copies(std::slice::from_ref(partition), rows))
}

/// The rows of a window that [applies]. `fitted` gives the operator that takes the place of one that finds the frames.
pub(super) fn rows(partition: Partition, fitted: impl Fn(Plan) -> Plan) -> Result<Batches> {
    let Partition { planned, input, task, .. } = partition;
    let (schema, width) = (input.schema(), input.schema().fields().len());
    let number = Arc::new(Field::new("row", DataType::UInt64, false));
    let numbered = Arc::new(Schema::new([schema.fields().as_ref(), std::slice::from_ref(&number)].concat()));
    let (mut functions, mut collections) = (window_functions(&planned).to_vec(), Vec::new());
    for (at, function) in functions.iter_mut().enumerate() {
        let Some(collecting) = divided(function, &planned) else { continue };
        let mut args = function.expressions();
        let values: Vec<Expression> =
            args.splice(..collecting.values, [Arc::new(Column::new("row", width)) as Expression]).collect();
        let frames =
            create_udwf_window_expr(&collecting.frames, &args, &numbered, function.name().to_owned(), false)?;
        let frame = function.get_window_frame().clone();
        *function =
            Arc::new(StandardWindowExpr::new(frames, function.partition_by(), function.order_by(), frame));
        let field =
            |it: &Expression| Ok(Arc::new(it.return_field(&schema)?.as_ref().clone().with_nullable(true)));
        let own = &values[..values.len() - usize::from(collecting.has_filter)];
        let fields = own.iter().map(field).chain([Ok(number.clone())]).collect::<Result<Vec<_>>>()?;
        collections.push(Collection {
            column: width + at,
            collecting,
            values,
            held: RecordBatch::new_empty(Arc::new(Schema::new(fields))),
            arrived: Vec::new(),
            repeated: None,
            memory: budget_of(task.memory_pool()).empty(),
        });
    }
    let collections = Arc::new(Mutex::new(collections));
    let (receivers, output, mut count) = (collections.clone(), numbered.clone(), 0);
    let input = input.map(move |rows| {
        let (rows, first) = (rows?, count);
        count += rows.num_rows() as u64;
        let numbers: ArrayRef = Arc::new(UInt64Array::from_iter_values(first..count));
        receivers.lock().iter_mut().try_for_each(|it| it.receive(&rows, &numbers))?;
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

/// One function in one task.
struct Collection {
    /// The position of its result.
    column: usize,
    collecting: Collecting,
    values: Vec<Expression>,
    /// The values of the rows that count, followed by their numbers, and the same for later rows that have not been appended yet.
    held: RecordBatch,
    arrived: Vec<RecordBatch>,
    /// The frame and the result of the last batch, if all its rows had the same.
    repeated: Option<([Range<usize>; 3], ArrayRef)>,
    memory: Reservation,
}

impl Collection {
    fn receive(&mut self, rows: &RecordBatch, numbers: &ArrayRef) -> Result<()> {
        if rows.num_rows() == 0 {
            return Ok(());
        }
        let values = self.values.iter().map(|value| value.evaluate(rows)?.into_array(rows.num_rows()));
        let mut values = values.collect::<Result<Vec<_>>>()?;
        let counted = self.collecting.counted_rows(&mut values)?;
        values.push(numbers.clone());
        let mut values = RecordBatch::try_new(self.held.schema(), values)?;
        if let Some(counted) = counted {
            values = filter_record_batch(&values, &counted)?;
        }
        self.memory.try_grow(WHAT, batch_bytes(&values)).map_err(to_datafusion)?;
        self.arrived.push(values);
        Ok(())
    }

    fn values(&self) -> &[ArrayRef] {
        &self.held.columns()[..self.held.num_columns() - 1]
    }

    /// The position in `held` of the first row with at least this number.
    fn position(&self, number: usize) -> usize {
        let numbers = self.held.column(self.held.num_columns() - 1).as_primitive::<UInt64Type>().values();
        match (numbers.first(), numbers.last()) {
            (Some(first), Some(last)) if (last - first) as usize + 1 == numbers.len() => {
                number.saturating_sub(*first as usize).min(numbers.len())
            }
            _ => numbers.partition_point(|held| *held < number as u64),
        }
    }

    /// Forgets the rows before `earliest`, and appends those that have arrived.
    fn advance(&mut self, earliest: usize) -> Result<()> {
        if self.arrived.is_empty() {
            return Ok(());
        }
        let forgotten = self.position(earliest);
        self.arrived.insert(0, self.held.slice(forgotten, self.held.num_rows() - forgotten));
        self.memory.try_grow(WHAT, self.arrived.iter().map(batch_bytes).sum()).map_err(to_datafusion)?;
        let all = concat_batches(&self.held.schema(), &std::mem::take(&mut self.arrived))?;
        self.held = with_compact_views(&all).map_err(to_datafusion)?;
        self.repeated = None;
        self.memory.resize_unchecked(batch_bytes(&self.held));
        Ok(())
    }

    /// The positions in `held` of the rows that the result for a frame needs.
    fn pieces(&self, frames: &dyn Array, row: usize) -> [Range<usize>; 3] {
        let held = |it: Range<usize>| {
            if it.is_empty() { 0..0 } else { self.position(it.start)..self.position(it.end) }
        };
        self.collecting.rows_read(FoundFrame::of(frames, row).pieces).map(held)
    }

    /// The number of frames whose results fit in a batch, which is at least one.
    fn fitting(&self, frames: &dyn Array) -> usize {
        let sizes: Vec<_> = self.values().iter().map(bytes_of_rows).collect();
        let (mut bytes, mut last) = (0, self.repeated.as_ref().map(|(pieces, _)| pieces.clone()));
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
    fn results(&mut self, frames: &dyn Array, result: &FieldRef) -> Result<ArrayRef> {
        let mut distinct = Vec::new();
        let positions = UInt32Array::from_iter_values((0..frames.len()).map(|row| {
            let pieces = self.pieces(frames, row);
            if distinct.last() != Some(&pieces) {
                distinct.push(pieces);
            }
            distinct.len() as u32 - 1
        }));
        let results = match self.repeated.take() {
            Some((pieces, known)) if distinct == std::slice::from_ref(&pieces) => known,
            _ => {
                self.collecting.results(self.values(), self.held.schema_ref().fields(), result, &distinct)?
            }
        };
        self.repeated =
            distinct.pop().filter(|_| distinct.is_empty()).map(|pieces| (pieces, results.clone()));
        Ok(if results.len() == frames.len() { results } else { take(&results, &positions, None)? })
    }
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
        for it in collections.iter_mut() {
            columns[it.column] = it.results(&columns[it.column], &self.schema.fields()[it.column])?;
        }
        Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
    }
}
