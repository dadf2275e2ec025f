//! Window functions over frames of RANGE with offsets, by PostgreSQL's arithmetic of every type, and over frames whose offsets are
//! computed. A partition is computed at once: its rows come sorted, with their sort key and the offsets beside the arguments.

use super::collecting::NUMBERS_OF_FRAME;
use crate::datetime::series::later;
use crate::ordering::length;
use crate::relabelled;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, FixedSizeListArray, UInt32Array, UInt64Array, new_empty_array,
};
use arrow::compute::{filter, partition, take};
use arrow::datatypes::{
    DataType, Field, FieldRef, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType,
    Schema, Time64MicrosecondType, TimestampMicrosecondType, UInt64Type,
};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, LimitEffect, PartitionEvaluator, Signature, Volatility,
    WindowFunctionDefinition, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use quiver_base::numeric::{Numeric, Numerics};
use quiver_base::{Error, Result, SqlState, SqlType};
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

/// Which rows a function sees from a row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Frame {
    /// The frame's first row.
    pub start: Edge,
    /// The frame's last row.
    pub end: Edge,
    /// The type of the sort key, of RANGE; `None` of ROWS.
    pub key: Option<SqlType>,
    /// ORDER BY … DESC.
    pub descending: bool,
    /// Where rows without a sort key are.
    pub nulls_first: bool,
    /// Whose calendar intervals are added by.
    pub zone: Zone,
    /// Whether the edges count groups of peers instead of rows, in a frame without `key`.
    pub counts_groups: bool,
    /// EXCLUDE.
    pub exclusion: Option<Exclusion>,
    /// How many of the last arguments are the sort keys that tell peers.
    pub peer_keys: usize,
}

/// A window function over a frame; `None` of one that is the same over any.
pub fn framed(
    function: &WindowFunctionDefinition,
    frame: Frame,
    args: usize,
    has_filter: bool,
) -> Option<WindowFunctionDefinition> {
    let inner = match function {
        WindowFunctionDefinition::AggregateUDF(aggregate) => Inner::Aggregate(aggregate.clone()),
        WindowFunctionDefinition::WindowUDF(function) => match function.name() {
            "first_value" => Inner::First,
            "last_value" => Inner::Last,
            "nth_value" => Inner::Nth,
            _ => return None,
        },
    };
    let signature = Signature::variadic_any(Volatility::Immutable);
    let framed = Framed { inner, frame, args, has_filter, signature };
    Some(WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(framed))))
}

/// The position of the argument that is the condition of FILTER, if a function is the result of [`framed`] and has one.
pub fn filter_of_framed(function: &WindowFunctionDefinition) -> Option<usize> {
    let WindowFunctionDefinition::WindowUDF(function) = function else { return None };
    function.inner().downcast_ref::<Framed>().filter(|it| it.has_filter).map(|it| it.args)
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Inner {
    Aggregate(Arc<AggregateUDF>),
    First,
    Last,
    Nth,
    /// The frames themselves, for a function that [collects](super::collecting).
    Frames,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Framed {
    pub inner: Inner,
    pub frame: Frame,
    /// How many arguments are the function's own.
    pub args: usize,
    /// Whether the one after them says which rows count.
    pub has_filter: bool,
    pub signature: Signature,
}

impl Framed {
    fn result_field(&self, fields: &[FieldRef]) -> DfResult<FieldRef> {
        match &self.inner {
            Inner::Aggregate(aggregate) => aggregate.return_field(&fields[..self.args]),
            Inner::Frames => {
                let numbers = DataType::new_fixed_size_list(DataType::UInt64, NUMBERS_OF_FRAME, false);
                Ok(Arc::new(Field::new("frames", numbers, true)))
            }
            _ => Ok(Arc::new(fields[0].as_ref().clone().with_nullable(true))),
        }
    }
}

impl WindowUDFImpl for Framed {
    fn name(&self) -> &str {
        match &self.inner {
            Inner::Aggregate(aggregate) => aggregate.name(),
            Inner::First => "first_value",
            Inner::Last => "last_value",
            Inner::Nth => "nth_value",
            Inner::Frames => "frames",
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
        let own = self.function.args + usize::from(self.function.has_filter);
        let frame = &self.function.frame;
        let (args, keys) = values[own..].split_at(values.len() - own - frame.peer_keys);
        let groups =
            if keys.is_empty() { std::iter::once(0..rows).collect() } else { partition(keys)?.ranges() };
        let ranges = if frame.counts_groups {
            by_groups(frame, args, &groups, rows)
        } else {
            ranges(frame, args, rows)
        };
        let ranges = ranges.map_err(to_datafusion)?;
        let peers = groups.iter().flat_map(|group| group.clone().map(move |row| (row, group)));
        let frames = peers.map(|(row, peers)| pieces(&ranges[row], frame.exclusion, row, peers));
        let made = match &self.function.inner {
            Inner::Aggregate(aggregate) => self.aggregated(aggregate, values, frames)?,
            Inner::Frames => {
                let first = values[0].as_primitive::<UInt64Type>().value(0);
                let numbers =
                    frames.flat_map(|[a, b, c]| [0, a.start, a.end, b.start, b.end, c.start, c.end]);
                let numbers = Arc::new(UInt64Array::from_iter_values(numbers.map(|it| first + it as u64)));
                let item = Arc::new(Field::new_list_field(DataType::UInt64, false));
                Arc::new(FixedSizeListArray::try_new(item, NUMBERS_OF_FRAME, numbers, None)?)
            }
            inner => {
                let places = frames
                    .enumerate()
                    .map(|(row, pieces)| place(inner, values, row, pieces))
                    .collect::<Result<Vec<_>>>();
                take(&values[0], &UInt32Array::from(places.map_err(to_datafusion)?), None)?
            }
        };
        relabelled(made, self.result.data_type())
    }
}

/// A frame as three ranges of rows, in order. Without EXCLUDE, only the first has rows.
pub(super) type Pieces = [Range<usize>; 3];

fn pieces(frame: &Range<usize>, exclusion: Option<Exclusion>, row: usize, peers: &Range<usize>) -> Pieces {
    let within = |at: usize| at.max(frame.start).min(frame.end);
    let (gap, kept) = match exclusion {
        None => return [frame.clone(), 0..0, 0..0],
        Some(Exclusion::CurrentRow) => (row..row + 1, 0..0),
        Some(Exclusion::Group) => (peers.clone(), 0..0),
        Some(Exclusion::Ties) => (peers.clone(), within(row)..within(row + 1)),
    };
    [frame.start..within(gap.start), kept, within(gap.end)..frame.end]
}

/// The row of a frame whose value is the result.
fn place(
    inner: &Inner,
    values: &[ArrayRef],
    row: usize,
    [before, own, after]: Pieces,
) -> Result<Option<u32>> {
    let mut rows = before.chain(own).chain(after);
    let at = match inner {
        Inner::First => rows.next(),
        Inner::Last => rows.next_back(),
        _ => {
            let nth = arrow::compute::cast(&values[1].slice(row, 1), &SqlType::Int8.arrow_type())?;
            let Some(nth) = nth.as_primitive::<Int64Type>().iter().next().flatten() else { return Ok(None) };
            if nth <= 0 {
                let message = "argument of nth_value must be greater than zero";
                return Err(Error::new(SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE, message));
            }
            usize::try_from(nth).ok().and_then(|nth| rows.nth(nth - 1))
        }
    };
    Ok(at.and_then(|at| u32::try_from(at).ok()))
}

impl Evaluator {
    fn aggregated(
        &self,
        aggregate: &Arc<AggregateUDF>,
        values: &[ArrayRef],
        frames: impl Iterator<Item = Pieces>,
    ) -> DfResult<ArrayRef> {
        let count = self.function.args;
        let fields = &self.fields[..count];
        let schema = Schema::new(fields.to_vec());
        let columns = fields.iter().enumerate();
        let exprs: Vec<Arc<dyn PhysicalExpr>> = columns
            .map(|(at, field)| Arc::new(Column::new(field.name(), at)) as Arc<dyn PhysicalExpr>)
            .collect();
        let accumulator = || {
            aggregate.create_sliding_accumulator(AccumulatorArgs {
                return_field: self.result.clone(),
                schema: &schema,
                ignore_nulls: false,
                order_bys: &[],
                is_reversed: false,
                name: aggregate.name(),
                is_distinct: false,
                exprs: &exprs,
                expr_fields: fields,
            })
        };
        let counts = if self.function.has_filter { Some(values[count].as_boolean()) } else { None };
        let part = |range: Range<usize>| -> DfResult<Vec<ArrayRef>> {
            let slices = values[..count].iter().map(|array| array.slice(range.start, range.len()));
            let Some(counts) = counts else { return Ok(slices.collect()) };
            let counts: BooleanArray = counts.slice(range.start, range.len());
            slices.map(|slice| Ok(filter(&slice, &counts)?)).collect()
        };
        let mut results = Vec::new();
        let mut running: Box<dyn Accumulator> = accumulator()?;
        let mut seen = 0..0;
        for pieces in frames {
            if self.function.frame.exclusion.is_some() {
                // An accumulator can retract only its oldest rows, so a frame with a gap is computed from the start.
                quiver_base::check_interrupts().map_err(to_datafusion)?;
                running = accumulator()?;
                for piece in pieces.into_iter().filter(|piece| !piece.is_empty()) {
                    running.update_batch(&part(piece)?)?;
                }
                results.push(running.evaluate()?);
                continue;
            }
            let range = &pieces[0];
            let goes_on = range.start >= seen.start && range.end >= seen.end && range.start <= seen.end;
            if range.is_empty() {
                results.push(accumulator()?.evaluate()?);
                continue;
            }
            if !goes_on || seen.is_empty() {
                running = accumulator()?;
                seen = range.start..range.start;
            }
            if range.end > seen.end {
                running.update_batch(&part(seen.end..range.end)?)?;
            }
            if range.start > seen.start {
                running.retract_batch(&part(seen.start..range.start)?)?;
            }
            seen = range.clone();
            results.push(running.evaluate()?);
        }
        ScalarValue::iter_to_array(results)
    }
}

/// The rows that each row's frame has.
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
                // Infinity less infinity is as far as there is.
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
    match ty {
        SqlType::Interval(_) => {
            let keys =
                key.as_primitive::<IntervalMonthDayNanoType>().iter().map(|key| key.map(length)).collect();
            by_keys(frame, keys, |key: i128, at, up, _| Ok(key + signed(up, length(offset(at)))))
        }
        SqlType::Time(_) => {
            let keys =
                key.as_primitive::<Time64MicrosecondType>().iter().map(|key| key.map(i128::from)).collect();
            // Months and days are of no time of day.
            by_keys(frame, keys, |key: i128, at, up, _| {
                Ok(key + signed(up, offset(at).nanoseconds.into()) / 1_000)
            })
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

/// Frames of RANGE: `moved` gives a key with the offset of that number added or taken away; the last argument says whether what
/// cannot be computed is the least of all or the greatest.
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
    // In the order of the rows.
    let order = |a: &Option<T>, b: &T| {
        let order = a.as_ref().cmp(&Some(b));
        if frame.descending { order.reverse() } else { order }
    };
    let first_from =
        |key: T| known.start + sorted.partition_point(|other| order(other, &key) == Ordering::Less);
    let first_after =
        |key: T| known.start + sorted.partition_point(|other| order(other, &key) != Ordering::Greater);
    let end_at = usize::from(is_offset(frame.start));
    let mut out = Vec::with_capacity(rows);
    for key in &keys {
        let Some(key) = key else {
            // Rows without a key are near each other only.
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
        out.push(start..end.max(start));
    }
    Ok(out)
}

/// A double in PostgreSQL's order: NaN after all others, one zero.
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
