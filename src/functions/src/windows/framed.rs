//! Window functions over RANGE frames with offsets, using PostgreSQL's arithmetic for each type, and over frames with computed
//! offsets. A whole partition is evaluated in one call. Its rows arrive sorted, with the sort key and offsets as extra arguments.

use super::aggregation::{Aggregation, Movement, Pieces, RowFrame};
use super::held_values::HeldValues;
use super::sliding::AggregateCall;
use crate::datetime::series::later;
use crate::ordering::length;
use crate::relabelled;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, UInt64Array, new_empty_array};
use arrow::compute::{cast, concat, partition, take};
use arrow::datatypes::{
    DataType, FieldRef, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, Schema,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    AggregateUDF, LimitEffect, PartitionEvaluator, Signature, Volatility, WindowFunctionDefinition,
    WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use quiver_base::numeric::{Numeric, Numerics};
use quiver_base::{Error, Result, SqlState, SqlType, ZonedTime};
use quiver_types::calendar::Zone;
use quiver_types::to_datafusion;
use quiver_types::{CastContext, CastStyle, cast_array};
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// Where a frame begins or ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs)] // the words of SQL
pub enum Edge {
    Unbounded,
    Current,
    /// An offset PRECEDING.
    Before,
    /// An offset FOLLOWING.
    After,
}

/// The rows that EXCLUDE removes from a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs)] // the words of SQL
pub enum Exclusion {
    CurrentRow,
    Group,
    Ties,
}

/// The definition of a window frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Frame {
    /// The frame's first row.
    pub start: Edge,
    /// The frame's last row.
    pub end: Edge,
    /// The type of the sort key for a RANGE frame, or `None` for ROWS.
    pub key: Option<SqlType>,
    /// Whether the window's order is descending.
    pub descending: bool,
    /// Whether rows with a NULL sort key come first.
    pub nulls_first: bool,
    /// The time zone whose calendar is used to add intervals.
    pub zone: Zone,
    /// Whether the edges count groups of peers instead of rows, in a frame without `key`.
    pub counts_groups: bool,
    /// The frame's EXCLUDE clause.
    pub exclusion: Option<Exclusion>,
    /// The number of trailing arguments that are the sort keys by which peers are identified.
    pub peer_keys: usize,
}

/// Wraps a window function to run over `frame`. Returns `None` if its result does not depend on the frame.
pub fn framed(
    function: &WindowFunctionDefinition,
    frame: Frame,
    args: usize,
    has_filter: bool,
) -> Option<WindowFunctionDefinition> {
    let inner = match function {
        WindowFunctionDefinition::AggregateUDF(aggregate) => OfFrame::Aggregate(aggregate.clone()),
        WindowFunctionDefinition::WindowUDF(function) => match function.name() {
            "first_value" => OfFrame::First,
            "last_value" => OfFrame::Last,
            "nth_value" => OfFrame::Nth,
            _ => return None,
        },
    };
    let signature = Signature::variadic_any(Volatility::Immutable);
    let framed = Framed { inner, frame, args, has_filter, signature };
    Some(WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(framed))))
}

/// What a function computes of a frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs)] // the names of the functions
pub enum OfFrame {
    Aggregate(Arc<AggregateUDF>),
    First,
    Last,
    Nth,
}

/// A result of [`framed`]. Its arguments are its own, the condition of FILTER if it has one, and then those of the frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Framed {
    /// The function that is evaluated over each frame.
    pub inner: OfFrame,
    /// Its frame.
    pub frame: Frame,
    /// How many arguments are the function's own.
    pub args: usize,
    /// Whether the next argument after those is the FILTER condition.
    pub has_filter: bool,
    signature: Signature,
}

impl Framed {
    /// Recognises a result of [`framed`].
    pub fn of(function: &WindowUDF) -> Option<&Framed> {
        function.inner().downcast_ref()
    }

    fn result_field(&self, fields: &[FieldRef]) -> DfResult<FieldRef> {
        match &self.inner {
            OfFrame::Aggregate(aggregate) => aggregate.return_field(&fields[..self.args]),
            _ => Ok(Arc::new(fields[0].as_ref().clone().with_nullable(true))),
        }
    }
}

impl Frame {
    /// The frame of each row of a partition before any exclusion, given the arguments of the frame.
    pub fn ranges(&self, args: &[ArrayRef], rows: usize) -> DfResult<Vec<Range<usize>>> {
        let offsets = &args[..args.len() - self.peer_keys];
        match self.counts_groups {
            true => by_groups(self, offsets, &self.peer_groups(args, rows)?, rows),
            false => ranges(self, offsets, rows),
        }
        .map_err(to_datafusion)
    }

    fn peer_groups(&self, args: &[ArrayRef], rows: usize) -> DfResult<Vec<Range<usize>>> {
        Ok(match &args[args.len() - self.peer_keys..] {
            [] => std::iter::once(0..rows).collect(),
            keys => partition(keys)?.ranges(),
        })
    }

    /// The rows that EXCLUDE leaves of the frame of a row.
    pub fn pieces(&self, frame: Range<usize>, row: usize, peers: &Range<usize>) -> Pieces {
        let within = |at: usize| at.max(frame.start).min(frame.end);
        let (gap, kept) = match self.exclusion {
            None => return [frame, 0..0, 0..0],
            Some(Exclusion::CurrentRow) => (row..row + 1, 0..0),
            Some(Exclusion::Group) => (peers.clone(), 0..0),
            Some(Exclusion::Ties) => (peers.clone(), within(row)..within(row + 1)),
        };
        [frame.start..within(gap.start), kept, within(gap.end)..frame.end]
    }

    /// How the frames of a partition are related.
    pub fn movement(&self) -> Movement {
        match (self.exclusion, self.start) {
            (Some(_), _) => Movement::Excluding,
            (None, Edge::Unbounded) => Movement::Growing,
            (None, _) => Movement::Sliding,
        }
    }
}

/// The row at a position in a frame. The first has 1, and the last -1.
pub fn nth_row(frame: Pieces, nth: i64) -> Option<usize> {
    let [before, own, after] = frame;
    let (mut rows, skipped) = (before.chain(own).chain(after), nth.unsigned_abs().checked_sub(1)? as usize);
    if nth > 0 { rows.nth(skipped) } else { rows.nth_back(skipped) }
}

/// The positions that the second argument of `nth_value` gives. They must be positive.
pub fn nth_positions(argument: &ArrayRef) -> DfResult<Int64Array> {
    let positions = cast(argument, &DataType::Int64)?.as_primitive::<Int64Type>().clone();
    if positions.iter().flatten().any(|nth| nth <= 0) {
        let message = "argument of nth_value must be greater than zero";
        return Err(to_datafusion(Error::new(SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE, message)));
    }
    Ok(positions)
}

impl WindowUDFImpl for Framed {
    fn name(&self) -> &str {
        match &self.inner {
            OfFrame::Aggregate(aggregate) => aggregate.name(),
            OfFrame::First => "first_value",
            OfFrame::Last => "last_value",
            OfFrame::Nth => "nth_value",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(self.result_field(args.input_fields())?.as_ref().clone().with_name(args.name())))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs<'_>) -> DfResult<Box<dyn PartitionEvaluator>> {
        let result = self.result_field(args.input_fields())?;
        Ok(Box::new(Evaluator { function: self.clone(), fields: args.input_fields().to_vec(), result }))
    }

    fn limit_effect(&self, _: &[Arc<dyn PhysicalExpr>]) -> LimitEffect {
        LimitEffect::Unknown
    }
}

/// Computes a partition for DataFusion's own operator, which runs in the few plans that are not fitted to the memory limit.
#[derive(Debug)]
struct Evaluator {
    function: Framed,
    fields: Vec<FieldRef>,
    result: FieldRef,
}

impl PartitionEvaluator for Evaluator {
    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        if rows == 0 {
            return Ok(new_empty_array(self.result.data_type()));
        }
        let Framed { inner, frame, args, has_filter, .. } = &self.function;
        let of_frame = &values[args + usize::from(*has_filter)..];
        let (ranges, groups) = (frame.ranges(of_frame, rows)?, frame.peer_groups(of_frame, rows)?);
        let peers = groups.iter().flat_map(|group| group.clone().map(move |row| (row, group)));
        let frames = peers.map(|(row, peers)| frame.pieces(ranges[row].clone(), row, peers));
        let positions = match inner {
            OfFrame::Aggregate(aggregate) => return self.aggregated(aggregate, values, frames.collect()),
            OfFrame::First => Int64Array::from_value(1, rows),
            OfFrame::Last => Int64Array::from_value(-1, rows),
            OfFrame::Nth => nth_positions(&values[1])?,
        };
        let picked = frames.zip(&positions).map(|(frame, nth)| Some(nth_row(frame, nth?)? as u64));
        relabelled(take(&values[0], &picked.collect::<UInt64Array>(), None)?, self.result.data_type())
    }
}

impl Evaluator {
    fn aggregated(
        &self,
        aggregate: &AggregateUDF,
        values: &[ArrayRef],
        frames: Vec<Pieces>,
    ) -> DfResult<ArrayRef> {
        let Framed { frame, args, has_filter, .. } = &self.function;
        let column = |at: usize| Arc::new(Column::new(self.fields[at].name(), at)) as Arc<dyn PhysicalExpr>;
        let (columns, schema) =
            ((0..*args).map(column).collect::<Vec<_>>(), Schema::new(self.fields.clone()));
        let call = AggregateCall::new(aggregate, &columns, &Arc::new(schema), self.result.clone())?;
        let (mut aggregation, mut held) = (Aggregation::new(call, frame.movement()), HeldValues::default());
        held.push(0..frames.len(), values[..*args].to_vec(), has_filter.then(|| values[*args].as_boolean()))?;
        let (mut results, mut done) = (Vec::new(), 0);
        while done < frames.len() {
            let frame =
                |pieces: &Pieces| RowFrame { pieces: pieces.clone(), partition_rows: Some(frames.len()) };
            let next = aggregation.results(&held, frames[done..].iter().map(frame))?;
            done += next.len();
            results.push(next);
        }
        Ok(concat(&results.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
    }
}

/// Computes the range of rows in each row's frame.
fn ranges(frame: &Frame, args: &[ArrayRef], rows: usize) -> Result<Vec<Range<usize>>> {
    let Some(ty) = &frame.key else { return by_rows(frame, args, rows) };
    let (key, offsets) = args.split_first().ok_or_else(|| Error::internal("a frame has its sort key"))?;
    let cast =
        |array: &ArrayRef, to: &SqlType| cast_array(array, ty, to, CastContext::Explicit, &CastStyle::utc());
    let offset = |at: usize| offsets.get(at).map(|array| array.slice(0, 1));
    let edges = [(frame.start, "starting"), (frame.end, "ending")];
    for (at, (_, which)) in edges.into_iter().filter(|(edge, _)| is_offset(*edge)).enumerate() {
        if offset(at).is_none_or(|offset| offset.is_null(0)) {
            return Err(null_offset(which));
        }
    }
    let invalid = || {
        let message = "invalid preceding or following size in window function";
        Error::new(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message)
    };
    match ty {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => {
            let keys = cast(key, &SqlType::Int8)?;
            let keys = keys.as_primitive::<Int64Type>().iter().map(|key| key.map(i128::from)).collect();
            let offset = |at| offset(at).map(|it| i128::from(it.as_primitive::<Int64Type>().value(0)));
            if [offset(0), offset(1)].into_iter().flatten().any(|offset| offset < 0) {
                return Err(invalid());
            }
            by_keys(frame, keys, |key: i128, at, up, _| {
                let offset = offset(at).unwrap_or(0);
                Ok(if up { key + offset } else { key - offset })
            })
        }
        SqlType::Numeric(_) => {
            let first = |offset: &ArrayRef| Ok(Numerics::new(offset)?.get(0).unwrap_or_default());
            let offsets = offsets.iter().map(first).collect::<Result<Vec<Numeric>>>()?;
            if offsets.iter().any(|offset| offset.is_negative() || offset.is_nan()) {
                return Err(invalid());
            }
            let keys = Numerics::new(key)?;
            by_keys(frame, (0..rows).map(|row| keys.get(row)).collect(), |key: Numeric, at, up, to_low| {
                let moved = if up { key.plus(&offsets[at]) } else { key.minus(&offsets[at]) };
                // An infinite offset from the opposite infinity reaches all numbers.
                Ok(if moved.is_nan() && !key.is_nan() { Numeric::infinity(to_low) } else { moved })
            })
        }
        SqlType::Float4 | SqlType::Float8 => {
            let keys = cast(key, &SqlType::Float8)?;
            let keys = keys.as_primitive::<Float64Type>().iter().map(|key| key.map(Float)).collect();
            let offset = |at| offset(at).map(|it| it.as_primitive::<Float64Type>().value(0));
            if [offset(0), offset(1)].into_iter().flatten().any(|offset| offset < 0.0 || offset.is_nan()) {
                return Err(invalid());
            }
            by_keys(frame, keys, |Float(key), at, up, to_low| {
                let offset = offset(at).unwrap_or(0.0);
                let moved = if up { key + offset } else { key - offset };
                // An infinite offset from the opposite infinity reaches all numbers.
                Ok(Float(match moved.is_nan() && !key.is_nan() {
                    true if to_low => f64::NEG_INFINITY,
                    true => f64::INFINITY,
                    false => moved,
                }))
            })
        }
        _ => {
            let offset = |at| offset(at).map(|it| it.as_primitive::<IntervalMonthDayNanoType>().value(0));
            if [offset(0), offset(1)].into_iter().flatten().any(|offset| length(offset) < 0) {
                return Err(invalid());
            }
            by_intervals(frame, key, ty, |at| offset(at).unwrap_or(IntervalMonthDayNano::ZERO))
        }
    }
}

fn by_intervals(
    frame: &Frame,
    key: &ArrayRef,
    ty: &SqlType,
    offset: impl Fn(usize) -> IntervalMonthDayNano,
) -> Result<Vec<Range<usize>>> {
    let signed = |up: bool, size: i128| if up { size } else { -size };
    // Months and days do not affect a time of day, and it does not wrap around at midnight.
    let step_us = |at: usize, up: bool| signed(up, offset(at).nanoseconds.into()) / 1_000;
    match ty {
        SqlType::Interval(_) => {
            let keys =
                key.as_primitive::<IntervalMonthDayNanoType>().iter().map(|key| key.map(length)).collect();
            by_keys(frame, keys, |key: i128, at, up, _| Ok(key + signed(up, length(offset(at)))))
        }
        SqlType::Time(_) => {
            let keys =
                key.as_primitive::<Time64MicrosecondType>().iter().map(|key| key.map(i128::from)).collect();
            by_keys(frame, keys, |key: i128, at, up, _| Ok(key + step_us(at, up)))
        }
        SqlType::Timetz(_) => {
            // Equal times in UTC are ordered by their zones from east to west, and an edge keeps the zone of its row.
            let sort_key = |time: ZonedTime| (i128::from(time.utc_us()), -time.offset_s());
            let times = key.as_primitive::<Int64Type>().iter();
            let keys = times.map(|key| key.map(ZonedTime::decode).map(sort_key)).collect();
            by_keys(frame, keys, |(us, zone): (i128, i32), at, up, _| Ok((us + step_us(at, up), zone)))
        }
        ty => {
            let to = if *ty == SqlType::Timestamptz(None) { ty.clone() } else { SqlType::Timestamp(None) };
            let zone = if *ty == SqlType::Timestamptz(None) { frame.zone } else { Zone::UTC };
            let keys = cast_array(key, ty, &to, CastContext::Explicit, &CastStyle::utc())?;
            let keys = keys.as_primitive::<TimestampMicrosecondType>().iter().collect();
            by_keys(frame, keys, |key: i64, at, up, _| {
                let step = offset(at);
                let step = if up {
                    step
                } else {
                    IntervalMonthDayNano::new(-step.months, -step.days, -step.nanoseconds)
                };
                later(key, step, zone)
                    .ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))
            })
        }
    }
}

fn is_offset(edge: Edge) -> bool {
    matches!(edge, Edge::Before | Edge::After)
}

fn null_offset(which: &str) -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("frame {which} offset must not be null"))
}

/// Frames of GROUPS, and of RANGE without offsets.
fn by_groups(
    frame: &Frame,
    args: &[ArrayRef],
    groups: &[Range<usize>],
    rows: usize,
) -> Result<Vec<Range<usize>>> {
    let first_row = |group: usize| groups.get(group).map_or(rows, |it| it.start);
    let frames = by_rows(frame, args, groups.len())?.into_iter().zip(groups);
    Ok(frames
        .flat_map(|(it, group)| std::iter::repeat_n(first_row(it.start)..first_row(it.end), group.len()))
        .collect())
}

/// Frames of ROWS.
fn by_rows(frame: &Frame, args: &[ArrayRef], rows: usize) -> Result<Vec<Range<usize>>> {
    let mut offsets = args.iter();
    let mut size = |edge: Edge, which: &str| -> Result<usize> {
        let Some(offset) = is_offset(edge).then(|| offsets.next()).flatten() else { return Ok(0) };
        if offset.is_null(0) {
            return Err(null_offset(which));
        }
        usize::try_from(offset.as_primitive::<Int64Type>().value(0)).map_err(|_| {
            let message = format!("frame {which} offset must not be negative");
            Error::new(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message)
        })
    };
    let (before, after) = (size(frame.start, "starting")?, size(frame.end, "ending")?);
    let range = |row: usize| {
        let start = match frame.start {
            Edge::Unbounded => 0,
            Edge::Current => row,
            Edge::Before => row.saturating_sub(before),
            Edge::After => row.saturating_add(before).min(rows),
        };
        let end = match frame.end {
            Edge::Unbounded => rows,
            Edge::Current => row + 1,
            Edge::Before => (row + 1).saturating_sub(after),
            Edge::After => row.saturating_add(after).saturating_add(1).min(rows),
        };
        start..end.max(start)
    };
    Ok((0..rows).map(range).collect())
}

/// Computes RANGE frames. `moved` takes a key, the index of an offset, and whether to add or subtract that offset. Its last
/// argument says whether an undefined result counts as the lowest value or the highest.
fn by_keys<T: Clone + Ord>(
    frame: &Frame,
    keys: Vec<Option<T>>,
    moved: impl Fn(T, usize, bool, bool) -> Result<T>,
) -> Result<Vec<Range<usize>>> {
    let rows = keys.len();
    let nulls = keys.iter().filter(|key| key.is_none()).count();
    let (known, unknown) = match frame.nulls_first {
        true => (nulls..rows, 0..nulls),
        false => (0..rows - nulls, rows - nulls..rows),
    };
    let sorted = &keys[known.clone()];
    // Compare in the window's sort direction.
    let order = |a: &Option<T>, b: &T| {
        let order = a.as_ref().cmp(&Some(b));
        if frame.descending { order.reverse() } else { order }
    };
    let first_from =
        |key: T| known.start + sorted.partition_point(|other| order(other, &key) == Ordering::Less);
    let first_after =
        |key: T| known.start + sorted.partition_point(|other| order(other, &key) != Ordering::Greater);
    let end_at = usize::from(is_offset(frame.start));
    let mut out: Vec<Range<usize>> = Vec::with_capacity(rows);
    for key in &keys {
        let Some(key) = key else {
            // A row with a NULL key is in range only of other such rows.
            let start = if frame.start == Edge::Unbounded { 0 } else { unknown.start };
            out.push(start..if frame.end == Edge::Unbounded { rows } else { unknown.end });
            continue;
        };
        let up = |edge: Edge| (edge == Edge::After) != frame.descending;
        let start = match frame.start {
            Edge::Unbounded => 0,
            Edge::Current => first_from(key.clone()),
            edge => first_from(moved(key.clone(), 0, up(edge), !frame.descending)?),
        };
        let end = match frame.end {
            Edge::Unbounded => rows,
            Edge::Current => first_after(key.clone()),
            edge => first_after(moved(key.clone(), end_at, up(edge), frame.descending)?),
        };
        // A month before March 29 at noon is later than a month before March 30 at dawn. As in PostgreSQL, an edge never moves back,
        // which also lets the executor forget the rows before a frame.
        let (start, end) = out.last().map_or((start, end), |last| (start.max(last.start), end.max(last.end)));
        out.push(start..end.max(start));
    }
    Ok(out)
}

/// A double with PostgreSQL's ordering: NaN sorts last, and both zeros are equal.
#[derive(Clone, Copy)]
struct Float(f64);

impl Ord for Float {
    fn cmp(&self, other: &Float) -> Ordering {
        self.0.partial_cmp(&other.0).unwrap_or_else(|| self.0.is_nan().cmp(&other.0.is_nan()))
    }
}

impl PartialOrd for Float {
    fn partial_cmp(&self, other: &Float) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Float {
    fn eq(&self, other: &Float) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Float {}
