//! generate_series of integers, numerics and points in time. A plan calls it as a function that returns a list, and the executor takes
//! the items of that list in pieces.

use super::zones::zone_named;
use crate::recipe::Recipe;
use crate::{Args, Function, SessionContext};
use arrow::array::*;
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{ScalarUDF, Volatility};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_base::numeric::{Numeric, NumericBuilder};
use quiver_base::{Error, InterruptPace, Result, SqlState, SqlType};
use quiver_types::calendar::Zone;
use quiver_types::calendar::{
    DAY_US, FIRST_DAY, civil_from_days, days_from_civil, days_in_month, instant_of_local_us, is_instant,
    offset_at_s,
};
use quiver_types::{CastContext, CastStyle, cast_array, to_datafusion};
use std::sync::Arc;

const NAME: &str = "generate_series_list";
/// The most bytes of items for a call whose lists are made whole.
const WHOLE_BYTES_MAX: usize = 400_000_000;

pub(crate) fn functions(context: &Arc<SessionContext>) -> Vec<Function> {
    let style = context.style.clone();
    vec![Function::typed(
        NAME,
        Volatility::Stable,
        |types| Ok(SqlType::Array(Box::new(item_type(types)))),
        move |args| Series::new(args, &style)?.into_lists(args.rows()),
    )]
}

fn item_type(types: &[SqlType]) -> SqlType {
    let has = |wanted: fn(&SqlType) -> bool| types.iter().any(wanted);
    if has(|ty| matches!(ty, SqlType::Timestamptz(_) | SqlType::Date)) {
        return SqlType::Timestamptz(None);
    }
    if has(|ty| matches!(ty, SqlType::Timestamp(_))) {
        return SqlType::Timestamp(None);
    }
    if has(|ty| matches!(ty, SqlType::Numeric(_))) {
        return SqlType::Numeric(None);
    }
    if types.contains(&SqlType::Int8) { SqlType::Int8 } else { SqlType::Int4 }
}

fn too_long() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "generate_series is too long here")
}

fn no_step() -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, "step size cannot equal zero")
}

/// The series of a call for the rows of a batch. Items are generated only on request.
pub struct Series {
    item: SqlType,
    item_bytes: usize,
    rows: Rows,
}

enum Rows {
    Integers(Progress<i64, i64>),
    Numerics(Progress<Numeric, Numeric>),
    Times(Progress<i64, (IntervalMonthDayNano, Zone)>),
}

impl Series {
    /// Series of up to this many bytes may be made at once, as a constant or for a statement that runs inline.
    pub const SHORT_BYTES: usize = 2 << 20;

    /// Whether a function is `generate_series`.
    pub fn is_function(function: &ScalarUDF) -> bool {
        style_of(function).is_some()
    }

    /// Whether an expression is a call of `generate_series`.
    pub fn is_call(expr: &Arc<dyn PhysicalExpr>) -> bool {
        expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| Series::is_function(call.fun()))
    }

    /// Evaluates and checks the arguments of such a call. Returns `None` for any other expression.
    pub fn of(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> DfResult<Option<Series>> {
        let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() else { return Ok(None) };
        let Some(style) = style_of(call.fun()) else { return Ok(None) };
        let (mut arrays, mut fields, rows) = (Vec::new(), Vec::new(), batch.num_rows());
        for arg in call.args() {
            arrays.push(arg.evaluate(batch)?.into_array(rows)?);
            fields.push(arg.return_field(batch.schema_ref())?);
        }
        let types = crate::types(&fields);
        Series::new(&Args { arrays: &arrays, types: &types, rows }, style).map(Some).map_err(to_datafusion)
    }

    fn new(args: &Args<'_>, style: &CastStyle) -> Result<Series> {
        let item = item_type(args.types);
        let (rows, item_bytes) = match item {
            SqlType::Numeric(_) => {
                let numerics = numerics(args)?;
                let digits =
                    |it: &Rest<Numeric, Numeric>| it.next.plus(&it.step).heap_bytes() + it.stop.heap_bytes();
                let longest = numerics.rests.iter().flatten().map(digits).max().unwrap_or(0);
                (Rows::Numerics(numerics), size_of::<Numeric>() + longest)
            }
            SqlType::Timestamp(_) | SqlType::Timestamptz(_) => {
                (Rows::Times(times(args, &item, style)?), size_of::<i64>())
            }
            _ => (Rows::Integers(integers(args)?), size_of::<i64>()),
        };
        Ok(Series { item, item_bytes, rows })
    }

    /// About the bytes of the longest item.
    pub fn item_bytes(&self) -> usize {
        self.item_bytes
    }

    /// Generates up to `count_max` further items of a row, and returns their number.
    pub fn advance(&mut self, row: usize, count_max: usize) -> Result<usize> {
        match &mut self.rows {
            Rows::Integers(it) => it.advance(row, count_max, |at, step| Ok(at.checked_add(*step))),
            Rows::Numerics(it) => it.advance(row, count_max, |at, step| Ok(Some(at.plus(step)))),
            // A step from infinity gives infinity, so such a series never ends, as in PostgreSQL.
            Rows::Times(it) => it.advance(row, count_max, |at, (step, zone)| {
                let out_of_range = || Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range");
                later(*at, *step, *zone).map(Some).ok_or_else(out_of_range)
            }),
        }
    }

    /// Generates the remaining items of a row, and returns their number. Returns `None` if there are more than `count_max`.
    pub fn finish(&mut self, row: usize, count_max: usize) -> Result<Option<usize>> {
        // Steps by the calendar vary, so only the length of a series of numbers is known without generating it.
        let is_longer = match &self.rows {
            Rows::Integers(it) if let Some(rest) = &it.rests[row] => {
                (i128::from(rest.stop) - i128::from(rest.next)) / i128::from(rest.step) >= count_max as i128
            }
            Rows::Numerics(it) if let Some(rest) = &it.rests[row] => {
                rest.stop.minus(&rest.next).whole_quotient(&rest.step)? >= Numeric::from(count_max as i64)
            }
            _ => false,
        };
        if is_longer {
            return Ok(None);
        }
        let count = self.advance(row, count_max)?;
        Ok((!self.has_more(row)).then_some(count))
    }

    /// Whether a row has items that have not been generated.
    pub fn has_more(&self, row: usize) -> bool {
        match &self.rows {
            Rows::Integers(it) => it.rests[row].is_some(),
            Rows::Numerics(it) => it.rests[row].is_some(),
            Rows::Times(it) => it.rests[row].is_some(),
        }
    }

    /// Removes the items that have been generated, and returns them in that order.
    pub fn take_items(&mut self) -> Result<ArrayRef> {
        let items: ArrayRef = match &mut self.rows {
            Rows::Integers(it) => Arc::new(Int64Array::from(std::mem::take(&mut it.items))),
            Rows::Times(it) => {
                // Arrow's cast to a type with a zone would make NULLs of infinite and very late times.
                let items = TimestampMicrosecondArray::from(std::mem::take(&mut it.items));
                return Ok(Arc::new(items.with_data_type(self.item.arrow_type())));
            }
            Rows::Numerics(it) => {
                let mut items = std::mem::take(&mut it.items).into_iter();
                return NumericBuilder::collect(&self.item, items.len(), |_| Ok(items.next()));
            }
        };
        Ok(arrow::compute::cast(&items, &self.item.arrow_type())?)
    }

    /// All items, as a list for each row.
    fn into_lists(mut self, rows: usize) -> Result<ArrayRef> {
        let (mut counts, mut room) = (Vec::with_capacity(rows), WHOLE_BYTES_MAX / self.item_bytes);
        for row in 0..rows {
            let count = self.finish(row, room)?.ok_or_else(too_long)?;
            counts.push(count);
            room -= count;
        }
        let (offsets, items) = (arrow::buffer::OffsetBuffer::from_lengths(counts), self.take_items()?);
        Ok(Arc::new(ListArray::try_new(Arc::new(self.item.field("item", true)), offsets, items, None)?))
    }
}

/// The settings of the session for which a function was made, if it is `generate_series`.
fn style_of(function: &ScalarUDF) -> Option<&CastStyle> {
    let function = function.inner().downcast_ref::<Function>()?;
    match &function.recipe {
        Some(Recipe::Session(style, _)) if function.name == NAME => Some(style.0.as_ref()),
        _ => None,
    }
}

/// The part of a series that has not been generated.
struct Rest<T, S> {
    next: T,
    stop: T,
    step: S,
    ascends: bool,
}

impl<T: PartialOrd, S> Rest<T, S> {
    fn has_item(&self) -> bool {
        if self.ascends { self.next <= self.stop } else { self.next >= self.stop }
    }
}

/// The series of all rows, with items of type `T` and steps of type `S`.
struct Progress<T, S> {
    /// A row without further items has `None`.
    rests: Vec<Option<Rest<T, S>>>,
    items: Vec<T>,
}

impl<T: Clone + PartialOrd, S> Progress<T, S> {
    fn new(rows: usize, series: impl Fn(usize) -> Result<Option<Rest<T, S>>>) -> Result<Self> {
        let rests = (0..rows).map(|row| series(row).map(|rest| rest.filter(Rest::has_item)));
        Ok(Progress { rests: rests.collect::<Result<_>>()?, items: Vec::new() })
    }

    /// As [`Series::advance`]. `after` returns `None` at the end of the type's range.
    fn advance(
        &mut self,
        row: usize,
        count_max: usize,
        after: impl Fn(&T, &S) -> Result<Option<T>>,
    ) -> Result<usize> {
        let Some(rest) = &mut self.rests[row] else { return Ok(0) };
        let mut pace = InterruptPace::default();
        for count in 1..=count_max {
            pace.step()?;
            self.items.push(rest.next.clone());
            let following = after(&rest.next, &rest.step)?;
            let goes_on = following.is_some_and(|following| {
                rest.next = following;
                rest.has_item()
            });
            if !goes_on {
                self.rests[row] = None;
                return Ok(count);
            }
        }
        Ok(count_max)
    }
}

fn integers(args: &Args<'_>) -> Result<Progress<i64, i64>> {
    let (start, stop) = (args.int8(0)?, args.int8(1)?);
    let step = if args.count() > 2 { Some(args.int8(2)?) } else { None };
    Progress::new(args.rows(), |row| {
        if start.is_null(row) || stop.is_null(row) || step.as_ref().is_some_and(|step| step.is_null(row)) {
            return Ok(None);
        }
        let step = step.as_ref().map_or(1, |step| step.value(row));
        if step == 0 {
            return Err(no_step());
        }
        Ok(Some(Rest { next: start.value(row), stop: stop.value(row), step, ascends: step > 0 }))
    })
}

fn numerics(args: &Args<'_>) -> Result<Progress<Numeric, Numeric>> {
    let column = |index| crate::numeric::numerics(args, index);
    let (start, stop, step) = (column(0)?, column(1)?, (args.count() > 2).then(|| column(2)).transpose()?);
    Progress::new(args.rows(), |row| {
        let step = step.as_ref().map_or(Some(Numeric::ONE), |step| step.get(row));
        let (Some(start), Some(stop), Some(step)) = (start.get(row), stop.get(row), step) else {
            return Ok(None);
        };
        let named = [("start value", &start), ("stop value", &stop), ("step size", &step)];
        if let Some((name, value)) = named.into_iter().find(|(_, value)| !value.is_finite()) {
            let message = format!("{name} cannot be {}", if value.is_nan() { "NaN" } else { "infinity" });
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if step.is_zero() {
            return Err(no_step());
        }
        Ok(Some(Rest { next: start, stop, ascends: !step.is_negative(), step }))
    })
}

fn times(
    args: &Args<'_>,
    item: &SqlType,
    style: &CastStyle,
) -> Result<Progress<i64, (IntervalMonthDayNano, Zone)>> {
    if args.count() < 3 {
        return Err(Error::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function generate_series({}, {}) does not exist", args.ty(0), args.ty(1)),
        ));
    }
    let cast = |index: usize, to: &SqlType| {
        cast_array(args.array(index), args.ty(index), to, CastContext::Explicit, style)
    };
    let (start, stop, step) = (cast(0, item)?, cast(1, item)?, cast(2, &SqlType::Interval(None))?);
    let (start, stop) =
        (start.as_primitive::<TimestampMicrosecondType>(), stop.as_primitive::<TimestampMicrosecondType>());
    let step = step.as_primitive::<IntervalMonthDayNanoType>();
    let own = if *item == SqlType::Timestamptz(None) { style.input.time_zone } else { Zone::UTC };
    let names = if args.count() > 3 { Some(args.text(3)?) } else { None };
    Progress::new(args.rows(), |row| {
        let no_zone = names.as_ref().is_some_and(|names| names.is_null(row));
        if start.is_null(row) || stop.is_null(row) || step.is_null(row) || no_zone {
            return Ok(None);
        }
        let zone = names.as_ref().map_or(Ok(own), |names| zone_named(names.value(row)))?;
        let step = step.value(row);
        let length = i128::from(step.months) * 30 * i128::from(DAY_US)
            + i128::from(step.days) * i128::from(DAY_US)
            + i128::from(step.nanoseconds / 1000);
        if length == 0 {
            return Err(no_step());
        }
        Ok(Some(Rest {
            next: start.value(row),
            stop: stop.value(row),
            step: (step, zone),
            ascends: length > 0,
        }))
    })
}

/// Adds an interval to an instant: months and days by the zone's calendar, and the rest as elapsed time.
pub(crate) fn later(at_us: i64, step: IntervalMonthDayNano, zone: Zone) -> Option<i64> {
    if !is_instant(at_us) {
        return Some(at_us);
    }
    let mut at = at_us;
    // These are two steps, because the months alone may lead to a time that a clock change skips.
    for (months, days) in [(step.months, 0), (0, step.days)] {
        if months == 0 && days == 0 {
            continue;
        }
        let local = at.checked_add(i64::from(offset_at_s(zone, at)) * 1_000_000)?;
        let (year, month, day) = civil_from_days(local.div_euclid(DAY_US));
        let months = year * 12 + i64::from(month) - 1 + i64::from(months);
        let (year, month) = (months.div_euclid(12), u32::try_from(months.rem_euclid(12)).ok()? + 1);
        let day = day.min(days_in_month(year, month));
        let days = days_from_civil(year, month, day).checked_add(i64::from(days))?;
        let local = days.checked_mul(DAY_US)?.checked_add(local.rem_euclid(DAY_US))?;
        at = instant_of_local_us(zone, local);
    }
    at.checked_add(step.nanoseconds / 1000).filter(|at| is_instant(*at) && *at >= FIRST_DAY * DAY_US)
}
