//! The arithmetic of `time with time zone`.

use super::values::binary;
use crate::Function;
use arrow::datatypes::IntervalMonthDayNano;
use quiver_base::SqlType::{Date, Interval, Timestamptz, Timetz};
use quiver_base::{Error, Result, SqlState, ZonedTime};
use quiver_types::calendar::{DAY_US, is_day};

pub(super) fn functions() -> Vec<Function> {
    let (time, interval, instant) = (&Timetz(None), &Interval(None), &Timestamptz(None));
    vec![
        binary("+", [time, interval, time], |time, step| Ok(shifted(time, step, 1))),
        binary("+", [interval, time, time], |step, time| Ok(shifted(time, step, 1))),
        binary("-", [time, interval, time], |time, step| Ok(shifted(time, step, -1))),
        binary("+", [&Date, time, instant], on_day),
        binary("+", [time, &Date, instant], |time, day| on_day(day, time)),
        binary("timestamptz", [&Date, time, instant], on_day),
    ]
}

/// Goes around the clock. The months and days of the interval do not count.
fn shifted(time: &ZonedTime, step: &IntervalMonthDayNano, sign: i64) -> ZonedTime {
    time.with_time((time.time_us + step.nanoseconds / 1_000 * sign).rem_euclid(DAY_US))
}

fn on_day(day: &i64, time: &ZonedTime) -> Result<i64> {
    if !i32::try_from(*day).is_ok_and(is_day) {
        return Ok(if *day > 0 { i64::MAX } else { i64::MIN });
    }
    let instant = day.checked_mul(DAY_US).and_then(|midnight| midnight.checked_add(time.utc_us()));
    instant.ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp"))
}
