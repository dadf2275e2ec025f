//! Functions from an interval to an interval: `justify_days`, `justify_hours`, `justify_interval`, and truncation to the fields
//! of an interval type.

use crate::Function;
use arrow::array::{AsArray, IntervalMonthDayNanoArray};
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, IntervalField, SqlState, SqlType};
use quiver_types::calendar::DAY_US;
use quiver_types::decode::truncated_interval;
use std::sync::Arc;

const DAY_NS: i64 = DAY_US * 1000;

/// Months, days and nanoseconds, with room for carries.
type Wide = [i64; 3];

/// `interval_to_year` and similar functions drop everything finer than the last field of a type such as `interval day to hour`.
pub(crate) fn functions() -> Vec<Function> {
    vec![
        each("justify_days", |it| justify_days(it, 0)),
        each("justify_hours", justify_hours),
        each("justify_interval", justify_interval),
        truncating(IntervalField::Year),
        truncating(IntervalField::Month),
        truncating(IntervalField::Day),
        truncating(IntervalField::Hour),
        truncating(IntervalField::Minute),
    ]
}

fn truncating(last: IntervalField) -> Function {
    let name = format!("interval_to_{}", last.name());
    Function::new(&name, Volatility::Immutable, SqlType::Interval(None), move |args| {
        let values = args.cast(0, &SqlType::Interval(None))?;
        let values = values.as_primitive::<IntervalMonthDayNanoType>();
        Ok(Arc::new(values.unary::<_, IntervalMonthDayNanoType>(|it| truncated_interval(it, last))))
    })
}

fn each(name: &str, change: fn(Wide) -> Wide) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Interval(None), move |args| {
        let values = args.cast(0, &SqlType::Interval(None))?;
        let changed: IntervalMonthDayNanoArray =
            values.as_primitive::<IntervalMonthDayNanoType>().try_unary(|it| {
                let [months, days, ns] = change([it.months.into(), it.days.into(), it.nanoseconds]);
                match (i32::try_from(months), i32::try_from(days)) {
                    (Ok(months), Ok(days)) => Ok(IntervalMonthDayNano::new(months, days, ns)),
                    _ => Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range")),
                }
            })?;
        Ok(Arc::new(changed))
    })
}

fn justify_hours([months, days, ns]: Wide) -> Wide {
    same_sign_time([months, days + ns / DAY_NS, ns % DAY_NS])
}

fn justify_interval(parts: Wide) -> Wide {
    let [months, days, ns] = justify_hours(parts);
    same_sign_time(justify_days([months, days, ns], ns.signum()))
}

/// Converts each 30 days to a month, and gives months and days the same sign. If no days remain, they count as having `zero_sign`.
fn justify_days([months, days, ns]: Wide, zero_sign: i64) -> Wide {
    let (months, days) = (months + days / 30, days % 30);
    match (months.signum(), if days == 0 { zero_sign } else { days.signum() }) {
        (1, -1) => [months - 1, days + 30, ns],
        (-1, 1) => [months + 1, days - 30, ns],
        _ => [months, days, ns],
    }
}

/// Gives the days and the time the same sign.
fn same_sign_time([months, days, ns]: Wide) -> Wide {
    match (days.signum(), ns.signum()) {
        (1, -1) => [months, days - 1, ns + DAY_NS],
        (-1, 1) => [months, days + 1, ns - DAY_NS],
        _ => [months, days, ns],
    }
}
