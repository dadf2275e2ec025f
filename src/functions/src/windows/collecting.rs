//! Window functions that collect the values of their frames, such as `array_agg` and `string_agg`. All results together can be
//! quadratic in the number of rows, so the executor divides such a function into two steps. A window function finds the rows of each frame,
//! and the results are then computed for a few frames at a time. The same serves `first_value` and `last_value`, which may repeat a long value.

use super::framed::{Framed, Inner, Pieces};
use super::sliding::collected_arguments;
use crate::{is_collected, relabelled};
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, ListArray, MutableArrayData, UInt32Array, make_array,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{and, is_not_null, take};
use arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Schema, UInt64Type};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::window_state::WindowAggState;
use datafusion::logical_expr::{
    EmitTo, LimitEffect, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use std::ops::Range;
use std::sync::Arc;

/// The numbers by which a [`Framed`] function reports a frame: the first row of its partition, and the bounds of its pieces.
pub(super) const NUMBERS_OF_FRAME: i32 = 7;

/// A window function that collects.
#[derive(Clone, Debug)]
pub struct Collecting {
    /// An aggregate, or the choice of the first or the last row.
    inner: Inner,
    is_distinct: bool,
    /// Whether the call has a FILTER.
    pub has_filter: bool,
    /// So many of the first arguments are those of the aggregate, followed by the condition of its FILTER if it has one.
    pub values: usize,
    /// The function that finds the [frames](FoundFrame). It takes the number of the row in place of those arguments.
    pub frames: Arc<WindowUDF>,
}

impl Collecting {
    /// Recognises a call of an aggregate over one of DataFusion's frames.
    pub fn of_aggregate(call: &AggregateFunctionExpr) -> Option<Collecting> {
        let own = collected_arguments(call.fun()).filter(|_| !call.ignore_nulls())?;
        let (inner, values) = (Inner::Aggregate(Arc::new(call.fun().clone())), call.expressions().len());
        let plain = Self::over_plain_frames(inner, values);
        Some(Collecting { is_distinct: call.is_distinct(), has_filter: values > own, ..plain })
    }

    /// Recognises an aggregate over one of Quiver's own frames.
    pub fn of_function(function: &WindowUDF) -> Option<Collecting> {
        let framed = function.inner().downcast_ref::<Framed>()?;
        matches!(&framed.inner, Inner::Aggregate(it) if is_collected(it.name()))
            .then(|| Self::over_own_frames(framed))
    }

    /// Recognises `first_value` and `last_value` over any frame.
    pub fn of_one_row(function: &WindowUDF) -> Option<Collecting> {
        match (function.inner().downcast_ref::<Framed>(), function.name()) {
            (Some(framed), _) => {
                matches!(framed.inner, Inner::First | Inner::Last).then(|| Self::over_own_frames(framed))
            }
            (None, "first_value") => Some(Self::over_plain_frames(Inner::First, 1)),
            (None, "last_value") => Some(Self::over_plain_frames(Inner::Last, 1)),
            (None, _) => None,
        }
    }

    fn over_plain_frames(inner: Inner, values: usize) -> Collecting {
        let frames =
            Arc::new(WindowUDF::new_from_impl(PlainFrames(Signature::any(1, Volatility::Immutable))));
        Collecting { inner, is_distinct: false, has_filter: false, values, frames }
    }

    fn over_own_frames(framed: &Framed) -> Collecting {
        let frames = Framed { inner: Inner::Frames, args: 1, has_filter: false, ..framed.clone() };
        Collecting {
            inner: framed.inner.clone(),
            is_distinct: false,
            has_filter: framed.has_filter,
            values: framed.args + usize::from(framed.has_filter),
            frames: Arc::new(WindowUDF::new_from_impl(frames)),
        }
    }

    /// Removes the condition of FILTER from the values of some rows. Returns which rows are part of any result, unless all are.
    pub fn counted_rows(&self, values: &mut Vec<ArrayRef>) -> Result<Option<BooleanArray>> {
        let filter = values.pop_if(|_| self.has_filter).map(|it| it.as_boolean().clone());
        let skips_nulls = matches!(&self.inner, Inner::Aggregate(it) if it.name() == "string_agg");
        if !skips_nulls || values[0].logical_null_count() == 0 {
            return Ok(filter);
        }
        let has_value = is_not_null(&values[0])?;
        Ok(Some(filter.map_or(Ok(has_value.clone()), |filter| and(&filter, &has_value))?))
    }

    /// The rows of a frame on which its result depends.
    pub fn rows_read(&self, frame: Pieces) -> Pieces {
        let mut rows = frame.clone().into_iter().flatten();
        let only = match self.inner {
            Inner::First => rows.next(),
            Inner::Last => rows.next_back(),
            _ => return frame,
        };
        [only.map_or(0..0, |row| row..row + 1), 0..0, 0..0]
    }

    /// The result for each of some frames, given the positions in `values` of the [counted rows](Self::counted_rows) that it
    /// [reads](Self::rows_read).
    pub fn results(
        &self,
        values: &[ArrayRef],
        fields: &[FieldRef],
        result: &FieldRef,
        frames: &[Pieces],
    ) -> Result<ArrayRef> {
        let Inner::Aggregate(aggregate) = &self.inner else {
            let rows: UInt32Array =
                frames.iter().map(|[only, ..]| only.clone().next().map(|it| it as u32)).collect();
            return relabelled(take(&values[0], &rows, None)?, result.data_type());
        };
        let lengths = || frames.iter().map(|pieces| pieces.iter().map(Range::len).sum::<usize>());
        let values =
            values.iter().map(|it| gathered(it, frames, lengths().sum())).collect::<Result<Vec<_>>>()?;
        // An array of arrays needs the checks of its aggregate.
        if aggregate.name() == "array_agg" && !self.is_distinct && !values[0].data_type().is_nested() {
            let item = Arc::new(Field::new_list_field(values[0].data_type().clone(), true));
            let (offsets, nulls) =
                (OffsetBuffer::from_lengths(lengths()), lengths().map(|it| it > 0).collect());
            let arrays = ListArray::try_new(item, offsets, values[0].clone(), Some(nulls))?;
            return relabelled(Arc::new(arrays), result.data_type());
        }
        let mut groups = Vec::with_capacity(values[0].len());
        lengths().enumerate().for_each(|(group, length)| groups.resize(groups.len() + length, group));
        let fields = &fields[..values.len()];
        let column = |(at, field): (usize, &FieldRef)| Arc::new(Column::new(field.name(), at)) as _;
        let mut collected = aggregate.create_groups_accumulator(AccumulatorArgs {
            return_field: result.clone(),
            schema: &Schema::new(fields.to_vec()),
            ignore_nulls: false,
            order_bys: &[],
            is_reversed: false,
            name: aggregate.name(),
            is_distinct: self.is_distinct,
            exprs: &fields.iter().enumerate().map(column).collect::<Vec<_>>(),
            expr_fields: fields,
        })?;
        collected.update_batch(&values, &groups, None, frames.len())?;
        relabelled(collected.evaluate(EmitTo::All)?, result.data_type())
    }
}

/// The values of one frame after another, which are so many.
fn gathered(values: &ArrayRef, frames: &[Pieces], count: usize) -> Result<ArrayRef> {
    let values = values.to_data();
    let mut all = MutableArrayData::new(vec![&values], false, count);
    for piece in frames.iter().flatten().filter(|piece| !piece.is_empty()) {
        all.try_extend(0, piece.start, piece.end)?;
    }
    Ok(make_array(all.freeze()))
}

/// The rows of a frame, by their numbers.
#[derive(Clone, Debug)]
pub struct FoundFrame {
    /// Neither this frame nor a later one has an earlier row.
    pub earliest: usize,
    /// The rows, in order.
    pub pieces: Pieces,
}

impl FoundFrame {
    /// Reads one result of [`Collecting::frames`].
    pub fn of(results: &dyn Array, row: usize) -> FoundFrame {
        if let Some(bounds) = results.as_primitive_opt::<Decimal128Type>() {
            let (start, end) = ((bounds.value(row) >> 64) as usize, bounds.value(row) as u64 as usize);
            return FoundFrame { earliest: start, pieces: [start..end, 0..0, 0..0] };
        }
        let lists = results.as_fixed_size_list();
        let numbers =
            &lists.values().as_primitive::<UInt64Type>().values()[lists.value_offset(row) as usize..];
        let piece = |at: usize| numbers[at] as usize..numbers[at + 1] as usize;
        FoundFrame { earliest: numbers[0] as usize, pieces: [1, 3, 5].map(piece) }
    }
}

/// Finds the first row and the end of one of DataFusion's frames. A decimal holds both, because the engine makes a value for each row, and
/// one of a list or a struct would be slow.
#[derive(Debug, PartialEq, Eq, Hash)]
struct PlainFrames(Signature);

impl WindowUDFImpl for PlainFrames {
    fn name(&self) -> &str {
        "frames"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(args.name(), DataType::Decimal128(38, 0), true)))
    }

    fn partition_evaluator(&self, _: PartitionEvaluatorArgs<'_>) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Bounds::default()))
    }

    fn limit_effect(&self, _: &[Arc<dyn PhysicalExpr>]) -> LimitEffect {
        LimitEffect::Unknown
    }
}

#[derive(Debug, Default)]
struct Bounds {
    /// The first row of the last frame.
    start: Option<u64>,
    /// Whether all frames begin there, and the engine has been told to forget that row.
    is_start_fixed: bool,
}

impl PartitionEvaluator for Bounds {
    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        // The rows of a partition have consecutive numbers.
        let first = values[0].as_primitive::<UInt64Type>().value(0);
        let start = self.start.filter(|_| self.is_start_fixed).unwrap_or(first + frame.start as u64);
        let end = start.max(first + frame.end as u64);
        self.start = Some(start);
        Ok(ScalarValue::Decimal128(Some(i128::from(start) << 64 | i128::from(end)), 38, 0))
    }

    /// The engine calls this for frames that begin with their partition.
    fn memoize(&mut self, state: &mut WindowAggState) -> Result<()> {
        if self.start.is_some() {
            self.is_start_fixed = true;
            state.window_frame_range.start = state.window_frame_range.end.saturating_sub(1);
        }
        Ok(())
    }

    fn supports_bounded_execution(&self) -> bool {
        true
    }

    fn uses_window_frame(&self) -> bool {
        true
    }
}
