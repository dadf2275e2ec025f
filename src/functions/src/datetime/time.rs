//! Clocks, time zones, intervals.

use crate::SessionContext;
use crate::{Args, Function};
use arrow::array::{
    Array, ArrayRef, AsArray, Date32Array, IntervalMonthDayNanoBuilder, TimestampMicrosecondArray,
};
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::{CastContext, cast_array};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

fn instants(args: &Args<'_>, us: i64) -> ArrayRef {
    Arc::new(TimestampMicrosecondArray::from(vec![us; args.rows()]).with_timezone("+00:00"))
}

/// Reads the clock for each row. PostgreSQL spends more than a microsecond on a row, and applications order the rows of one INSERT by
/// this default, so a small batch waits for the clock to change.
fn clock_readings(rows: usize) -> ArrayRef {
    const DISTINCT_ROWS_MAX: usize = 1024;
    // The wait is bounded, because a clock may be coarse.
    const ATTEMPTS_MAX: usize = 200;
    let (attempts, mut last) = (if rows <= DISTINCT_ROWS_MAX { ATTEMPTS_MAX } else { 1 }, None);
    let readings = (0..rows).map(|_| {
        let mut readings = std::iter::repeat_with(now_us).take(attempts);
        let now = readings.find(|now| last != Some(*now)).or(last).unwrap_or_default();
        *last.insert(now)
    });
    Arc::new(TimestampMicrosecondArray::from_iter_values(readings).with_timezone("+00:00"))
}

pub(crate) fn functions(context: &Arc<SessionContext>) -> Vec<Function> {
    let mut list = Vec::new();
    for name in ["now", "transaction_timestamp", "current_timestamp"] {
        let session = context.session.clone();
        list.push(Function::new(name, Volatility::Stable, SqlType::Timestamptz(None), move |args| {
            Ok(instants(args, session.transaction_start_us()))
        }));
    }
    let session = context.session.clone();
    list.push(Function::new(
        "statement_timestamp",
        Volatility::Stable,
        SqlType::Timestamptz(None),
        move |args| Ok(instants(args, session.statement_start_us())),
    ));
    list.push(Function::new("clock_timestamp", Volatility::Volatile, SqlType::Timestamptz(None), |args| {
        Ok(clock_readings(args.rows()))
    }));
    let (session, style) = (context.session.clone(), context.style.clone());
    list.push(Function::new("localtimestamp", Volatility::Stable, SqlType::Timestamp(None), move |args| {
        let now = instants(args, session.transaction_start_us());
        cast_array(
            &now,
            &SqlType::Timestamptz(None),
            &SqlType::Timestamp(None),
            CastContext::Explicit,
            &style,
        )
    }));
    let (session, style) = (context.session.clone(), context.style.clone());
    list.push(Function::new("current_date", Volatility::Stable, SqlType::Date, move |args| {
        let now = instants(args, session.transaction_start_us());
        let date =
            cast_array(&now, &SqlType::Timestamptz(None), &SqlType::Date, CastContext::Explicit, &style)?;
        Ok(Arc::new(date.as_primitive::<arrow::datatypes::Date32Type>().clone()) as Arc<Date32Array>
            as ArrayRef)
    }));
    let started = context.started_us;
    list.push(Function::new(
        "pg_postmaster_start_time",
        Volatility::Stable,
        SqlType::Timestamptz(None),
        move |args| Ok(instants(args, started)),
    ));
    list.push(super::to_char::function(context.style.input.time_zone));
    list.extend(super::zones::functions(context));
    list.push(scaled("interval_mul", |part, factor| part * factor));
    list.push(scaled("interval_div", |part, factor| part / factor));
    list
}

/// Multiplies or divides an interval by a number. Fractions of months carry into days, and fractions of days into the time.
fn scaled(name: &str, scale: fn(f64, f64) -> f64) -> Function {
    let by_division = name == "interval_div";
    Function::new(name, Volatility::Immutable, SqlType::Interval(None), move |args| {
        let intervals = args.array(0).as_primitive::<IntervalMonthDayNanoType>();
        let factors = args.float8(1)?;
        let mut out = IntervalMonthDayNanoBuilder::with_capacity(args.rows());
        for row in 0..args.rows() {
            if intervals.is_null(row) || factors.is_null(row) {
                out.append_null();
                continue;
            }
            let (value, factor) = (intervals.value(row), factors.value(row));
            if by_division && factor == 0.0 {
                return Err(Error::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
            }
            out.append_value(scaled_value(
                (value.months, value.days, value.nanoseconds / 1000),
                factor,
                scale,
            )?);
        }
        Ok(Arc::new(out.finish()))
    })
}

/// Multiplies or divides an interval's parts by a number. Fails with 22008 on overflow.
fn scaled_value(
    (months, days, micros): (i32, i32, i64),
    factor: f64,
    scale: fn(f64, f64) -> f64,
) -> Result<IntervalMonthDayNano> {
    // Remainders are rounded to microseconds where they go down a unit, as PostgreSQL does.
    let rounded = |x: f64| (x * 1e6).round_ties_even() / 1e6;
    let (months, days) = (scale(f64::from(months), factor), scale(f64::from(days), factor));
    let (whole_months, mut whole_days) = (months.trunc(), days.trunc());
    let extra_days = rounded((months - whole_months) * 30.0);
    let mut seconds = rounded((days - whole_days + extra_days - extra_days.trunc()) * 86_400.0);
    if seconds.abs() >= 86_400.0 {
        whole_days += (seconds / 86_400.0).trunc();
        seconds -= (seconds / 86_400.0).trunc() * 86_400.0;
    }
    whole_days += extra_days.trunc();
    #[allow(clippy::cast_precision_loss)] // as PostgreSQL computes it
    let micros = scale(micros as f64, factor) + seconds * 1e6;
    let fits = whole_months.abs() <= f64::from(i32::MAX)
        && whole_days.abs() <= f64::from(i32::MAX)
        && micros.abs() < 9.2e15;
    if !fits {
        return Err(out_of_range());
    }
    #[allow(clippy::cast_possible_truncation)] // checked above
    Ok(IntervalMonthDayNano::new(
        whole_months as i32,
        whole_days as i32,
        (micros.round_ties_even() as i64) * 1000,
    ))
}

/// Multiplies an interval by a number. Fails with 22008 on overflow.
pub(crate) fn multiplied(value: IntervalMonthDayNano, factor: f64) -> Result<IntervalMonthDayNano> {
    scaled_value((value.months, value.days, value.nanoseconds / 1000), factor, |part, factor| part * factor)
}

/// Months, days and microseconds divided by a number that is not 0; 22008 if the result is past the range of an interval.
pub(crate) fn divided(parts: (i32, i32, i64), factor: f64) -> Result<IntervalMonthDayNano> {
    scaled_value(parts, factor, |part, factor| part / factor)
}

/// The error for an interval that is out of range (22008).
pub(crate) fn out_of_range() -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range")
}
