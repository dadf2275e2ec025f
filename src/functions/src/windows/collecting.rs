//! Window functions that collect the values of their frames, such as `array_agg` and `string_agg`. All results together can be
//! quadratic in the number of rows, so the executor divides such a function into two steps. A window function finds the rows of each frame,
//! and the results are then computed for a few frames at a time. The same serves `first_value` and `last_value`, which may repeat a long value.

use super::framed::{Framed, Inner, Pieces};
use crate::{is_collected, relabelled};
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::compute::{take, take_arrays};
use arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Schema, UInt64Type};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::window_state::WindowAggState;
use datafusion::logical_expr::{
    AggregateUDF, EmitTo, LimitEffect, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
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
    has_filter: bool,
    /// So many of the first arguments are those of the aggregate, followed by the condition of its FILTER if it has one.
    pub values: usize,
    /// The function that finds the [frames](FoundFrame). It takes the number of the row in place of those arguments.
    pub frames: Arc<WindowUDF>,
}

impl Collecting {
    /// Recognises an aggregate with so many arguments over one of DataFusion's frames.
    pub fn of_aggregate(aggregate: &AggregateUDF, values: usize, is_distinct: bool) -> Option<Collecting> {
        let inner = || Inner::Aggregate(Arc::new(aggregate.clone()));
        is_collected(aggregate.name())
            .then(|| Collecting { is_distinct, ..Self::over_plain_frames(inner(), values) })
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

    /// The result for each of some frames, given the positions in `values` of the [rows that it reads](Self::rows_read).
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
        let (mut rows, mut groups) = (Vec::new(), Vec::new());
        for (group, pieces) in frames.iter().enumerate() {
            pieces.iter().for_each(|piece| rows.extend(piece.start as u32..piece.end as u32));
            groups.resize(rows.len(), group);
        }
        let mut values = take_arrays(values, &UInt32Array::from(rows), None)?;
        let filter = values.pop_if(|_| self.has_filter);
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
        collected.update_batch(&values, &groups, filter.as_ref().map(AsArray::as_boolean), frames.len())?;
        relabelled(collected.evaluate(EmitTo::All)?, result.data_type())
    }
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
