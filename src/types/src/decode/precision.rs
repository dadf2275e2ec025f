//! Times rounded to the digits of their seconds that a type keeps: half away from zero, as PostgreSQL does. Intervals also lose
//! the fields that are smaller than their type's last field.

use crate::calendar::{POSTGRES_EPOCH_US, is_instant};
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::kernels::arity::unary;
use arrow::datatypes::{
    Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, Time64MicrosecondType,
    TimestampMicrosecondType,
};
use quiver_base::{IntervalField, SqlType, ZonedTime};
use std::sync::Arc;

/// Rounds time values to the precision of their type. Values of a type with full precision are returned unchanged.
pub fn rounded(array: ArrayRef, ty: &SqlType) -> ArrayRef {
    if let Some(fields) = ty.interval_fields().filter(|fields| fields.last != IntervalField::Second)
        && let Some(lengths) = array.as_primitive_opt::<IntervalMonthDayNanoType>()
    {
        return Arc::new(unary::<_, _, IntervalMonthDayNanoType>(lengths, |length| {
            truncated_interval(length, fields.last)
        }));
    }
    let Some(step) = ty.precision().and_then(step) else { return array };
    if let Some(times) = array.as_primitive_opt::<Time64MicrosecondType>() {
        return Arc::new(unary::<_, _, Time64MicrosecondType>(times, |us| round(us, step)));
    }
    if let Some(times) = array.as_primitive_opt::<Int64Type>() {
        let shorter = |time: ZonedTime| time.with_time(round(time.time_us, step)).encode();
        return Arc::new(unary::<_, _, Int64Type>(times, |stored| shorter(ZonedTime::decode(stored))));
    }
    if let Some(times) = array.as_primitive_opt::<TimestampMicrosecondType>() {
        // PostgreSQL counts from the year 2000, which decides the direction in which halves are rounded.
        let since_epoch = |us: i64| match us.checked_sub(POSTGRES_EPOCH_US).filter(|_| is_instant(us)) {
            Some(since) => round(since, step).saturating_add(POSTGRES_EPOCH_US),
            None => us,
        };
        let times = unary::<_, _, TimestampMicrosecondType>(times, since_epoch);
        return Arc::new(times.with_data_type(array.data_type().clone()));
    }
    if let Some(lengths) = array.as_primitive_opt::<IntervalMonthDayNanoType>() {
        let shorter = |length: IntervalMonthDayNano| {
            let nanoseconds = round(length.nanoseconds, step * 1_000);
            IntervalMonthDayNano { nanoseconds, ..length }
        };
        return Arc::new(unary::<_, _, IntervalMonthDayNanoType>(lengths, shorter));
    }
    array
}

/// An interval without the fields that are smaller than `last`.
pub fn truncated_interval(length: IntervalMonthDayNano, last: IntervalField) -> IntervalMonthDayNano {
    const MINUTE_NS: i64 = 60_000_000_000;
    let IntervalMonthDayNano { months, days, nanoseconds } = length;
    let whole = |unit: i64| IntervalMonthDayNano::new(months, days, nanoseconds - nanoseconds % unit);
    match last {
        IntervalField::Year => IntervalMonthDayNano::new(months / 12 * 12, 0, 0),
        IntervalField::Month => IntervalMonthDayNano::new(months, 0, 0),
        IntervalField::Day => IntervalMonthDayNano::new(months, days, 0),
        IntervalField::Hour => whole(60 * MINUTE_NS),
        IntervalField::Minute => whole(MINUTE_NS),
        IntervalField::Second => length,
    }
}

/// The resolution of a precision in microseconds, or `None` if it is one microsecond.
fn step(precision: u8) -> Option<i64> {
    6_u32.checked_sub(precision.into()).filter(|digits| *digits > 0).map(|digits| 10_i64.pow(digits))
}

fn round(value: i64, step: i64) -> i64 {
    let half = step / 2;
    let up = if value < 0 { value.saturating_sub(half) } else { value.saturating_add(half) };
    up / step * step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_go_away_from_zero() {
        assert_eq!((step(0), step(6)), (Some(1_000_000), None));
        assert_eq!(round(500_000, 1_000_000), 1_000_000);
        assert_eq!(round(-500_000, 1_000_000), -1_000_000);
        assert_eq!(round(499_999, 1_000_000), 0);
    }
}
