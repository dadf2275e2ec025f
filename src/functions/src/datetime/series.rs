//! generate_series as a list: of integers, numerics and points in time.

use super::zones::zone_named;
use crate::SessionContext;
use crate::{Args, Function};
use arrow::array::*;
use arrow::datatypes::{Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::logical_expr::Volatility;
use quiver_base::numeric::{Numeric, NumericBuilder};
use quiver_base::{Error, InterruptPace, Result, SqlState, SqlType};
use quiver_types::calendar::Zone;
use quiver_types::calendar::{
    DAY_US, FIRST_DAY, civil_from_days, days_from_civil, days_in_month, instant_of_local_us, is_instant,
    offset_at_s,
};
use quiver_types::{CastContext, CastStyle, cast_array};
use std::sync::Arc;

/// The maximum number of 8-byte items that one call generates for all its rows. In FROM, integer series are streamed instead.
const LIMIT: usize = 50_000_000;

pub(crate) fn functions(context: &Arc<SessionContext>) -> Vec<Function> {
    let style = context.style.clone();
    vec![Function::typed(
        "generate_series_list",
        Volatility::Stable,
        |types| Ok(SqlType::Array(Box::new(item_type(types)))),
        move |args| match item_type(args.types) {
            SqlType::Numeric(_) => numerics(args),
            ty @ (SqlType::Timestamp(_) | SqlType::Timestamptz(_)) => times(args, &ty, &style),
            ty => integers(args, &ty),
        },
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

/// Collects the series of each row, from `start` until `next` returns no item.
struct Items<T> {
    values: Vec<T>,
    counts: Vec<usize>,
}

impl<T: Clone + PartialOrd> Items<T> {
    fn new(rows: usize) -> Self {
        Items { values: Vec::new(), counts: Vec::with_capacity(rows) }
    }

    fn push_row(&mut self, start: T, stop: T, up: bool, next: impl Fn(T) -> Result<Option<T>>) -> Result<()> {
        let before = self.values.len();
        let mut at = start;
        let mut pace = InterruptPace::default();
        while if up { at <= stop } else { at >= stop } {
            pace.step()?;
            self.values.push(at.clone());
            // Wider items reach the memory limit sooner.
            if self.values.len() * size_of::<T>() > LIMIT * size_of::<i64>() {
                return Err(too_long());
            }
            match next(at.clone())? {
                // A step from infinity gives infinity, so the series would never end.
                Some(following) if following == at => return Err(too_long()),
                Some(following) => at = following,
                None => break,
            }
        }
        self.counts.push(self.values.len() - before);
        Ok(())
    }
}

fn list(item: &SqlType, items: ArrayRef, counts: Vec<usize>) -> Result<ArrayRef> {
    let offsets = arrow::buffer::OffsetBuffer::from_lengths(counts);
    Ok(Arc::new(ListArray::try_new(Arc::new(item.field("item", true)), offsets, items, None)?))
}

fn integers(args: &Args<'_>, item: &SqlType) -> Result<ArrayRef> {
    let (start, stop) = (args.int8(0)?, args.int8(1)?);
    let step = if args.count() > 2 { Some(args.int8(2)?) } else { None };
    let mut items = Items::<i64>::new(args.rows());
    for row in 0..args.rows() {
        if start.is_null(row) || stop.is_null(row) || step.as_ref().is_some_and(|step| step.is_null(row)) {
            items.counts.push(0);
            continue;
        }
        let step = step.as_ref().map_or(1, |step| step.value(row));
        if step == 0 {
            return Err(no_step());
        }
        // The length is known without generating any item.
        let (first, last) = (i128::from(start.value(row)), i128::from(stop.value(row)));
        if (last - first) / i128::from(step) >= LIMIT as i128 {
            return Err(too_long());
        }
        items.push_row(start.value(row), stop.value(row), step > 0, |at| Ok(at.checked_add(step)))?;
    }
    let values = PrimitiveArray::<Int64Type>::from(items.values);
    list(item, arrow::compute::cast(&values, &item.arrow_type())?, items.counts)
}

fn numerics(args: &Args<'_>) -> Result<ArrayRef> {
    let item = SqlType::Numeric(None);
    let column = |index| crate::numeric::numerics(args, index);
    let (start, stop, step) = (column(0)?, column(1)?, (args.count() > 2).then(|| column(2)).transpose()?);
    let mut items = Items::<Numeric>::new(args.rows());
    for row in 0..args.rows() {
        let step = step.as_ref().map_or(Some(Numeric::ONE), |step| step.get(row));
        let (Some(start), Some(stop), Some(step)) = (start.get(row), stop.get(row), step) else {
            items.counts.push(0);
            continue;
        };
        let named = [("start value", &start), ("stop value", &stop), ("step size", &step)];
        if let Some((name, value)) = named.into_iter().find(|(_, value)| !value.is_finite()) {
            let message = format!("{name} cannot be {}", if value.is_nan() { "NaN" } else { "infinity" });
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        if step.is_zero() {
            return Err(no_step());
        }
        // The length is known without making any item. Long numbers reach the limit sooner.
        let words =
            (size_of::<Numeric>() + start.plus(&step).heap_bytes() + stop.heap_bytes()) / size_of::<i64>();
        if stop.minus(&start).whole_quotient(&step)? >= Numeric::from((LIMIT / words) as i64) {
            return Err(too_long());
        }
        items.push_row(start, stop, !step.is_negative(), |at| Ok(Some(at.plus(&step))))?;
    }
    let mut values = items.values.into_iter();
    list(&item, NumericBuilder::collect(&item, values.len(), |_| Ok(values.next()))?, items.counts)
}

fn times(args: &Args<'_>, item: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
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
    let mut items = Items::<i64>::new(args.rows());
    for row in 0..args.rows() {
        let no_zone = names.as_ref().is_some_and(|names| names.is_null(row));
        if start.is_null(row) || stop.is_null(row) || step.is_null(row) || no_zone {
            items.counts.push(0);
            continue;
        }
        let zone = names.as_ref().map_or(Ok(own), |names| zone_named(names.value(row)))?;
        let step = step.value(row);
        let length = i128::from(step.months) * 30 * i128::from(DAY_US)
            + i128::from(step.days) * i128::from(DAY_US)
            + i128::from(step.nanoseconds / 1000);
        if length == 0 {
            return Err(no_step());
        }
        items.push_row(start.value(row), stop.value(row), length > 0, |at| {
            let out_of_range = || Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range");
            later(at, step, zone).map(Some).ok_or_else(out_of_range)
        })?;
    }
    let values = PrimitiveArray::<TimestampMicrosecondType>::from(items.values);
    list(item, arrow::compute::cast(&values, &item.arrow_type())?, items.counts)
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
