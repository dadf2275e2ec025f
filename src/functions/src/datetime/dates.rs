//! Fields and parts of dates, times and intervals: extract, date_part, age.

use crate::SessionContext;
use crate::recipe::{Recipe, ZoneName};
use crate::{Args, Function};
use arrow::array::*;
use arrow::datatypes::*;
use datafusion::logical_expr::Volatility;
use quiver_base::numeric::{Numeric, NumericBuilder, Rounding};
use quiver_base::{Error, Result, SqlState, SqlType, ZonedTime};
use quiver_types::calendar::Zone;
use quiver_types::calendar::{
    DAY_US, POSTGRES_EPOCH_DAYS, civil_from_days, days_from_civil, days_in_month, is_day, is_instant,
    offset_at_s,
};
use quiver_types::{CastContext, cast_array};
use std::sync::Arc;

/// The number of microseconds in an hour.
pub(crate) const HOUR_US: i64 = 3_600_000_000;

/// A point in time or an interval, split into its fields.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Parts {
    /// The astronomical year, in which 0 is 1 BC. For an interval, its whole years.
    pub(crate) year: i64,
    /// The month, from 1 to 12. For an interval, the months that remain after whole years.
    pub(crate) month: i64,
    day: i64,
    /// Microseconds since midnight. For an interval, its whole time part.
    time_us: i64,
    /// Days since 1970, for a point in time.
    pub(crate) days: Option<i64>,
    /// Microseconds since 1970, for a point in time.
    instant_us: i64,
    /// The offset of a timestamptz, in seconds east of Greenwich.
    offset_s: Option<i32>,
    /// Whether the value is a time of day without a date.
    is_time: bool,
    /// Set for an infinite value: true for `infinity`, false for `-infinity`.
    infinite: Option<bool>,
}

/// Splits a local date and time, given in microseconds since 1970.
pub(crate) fn of_local(local_us: i64) -> Parts {
    let days = local_us.div_euclid(DAY_US);
    let (year, month, day) = civil_from_days(days);
    let infinite = (!is_instant(local_us)).then_some(local_us > 0);
    Parts {
        year,
        month: month.into(),
        day: day.into(),
        time_us: local_us.rem_euclid(DAY_US),
        days: Some(days),
        instant_us: local_us,
        // The zone fields can be requested for infinity, although it has no zone.
        offset_s: infinite.map(|_| 0),
        infinite,
        ..Parts::default()
    }
}

/// Splits a date given in days since 1970, which may be outside the range of microsecond timestamps.
fn of_day(days: i64) -> Parts {
    let (year, month, day) = civil_from_days(days);
    let infinite = (!i32::try_from(days).is_ok_and(is_day)).then_some(days > 0);
    Parts { year, month: month.into(), day: day.into(), days: Some(days), infinite, ..Parts::default() }
}

/// Splits the value of each row. A timestamptz is interpreted in `zone`.
fn parts(args: &Args<'_>, index: usize, zone: Zone) -> Result<Vec<Option<Parts>>> {
    let each = |array: &ArrayRef, part: &dyn Fn(usize) -> Parts| {
        (0..array.len()).map(|row| array.is_valid(row).then(|| part(row))).collect()
    };
    Ok(match args.ty(index) {
        SqlType::Interval(_) => {
            let array = args.array(index);
            let values = array.as_primitive::<IntervalMonthDayNanoType>();
            each(array, &|row| {
                let value = values.value(row);
                Parts {
                    year: i64::from(value.months / 12),
                    month: i64::from(value.months % 12),
                    day: i64::from(value.days),
                    time_us: value.nanoseconds / 1000,
                    ..Parts::default()
                }
            })
        }
        SqlType::Time(_) => {
            let array = args.array(index);
            let values = array.as_primitive::<Time64MicrosecondType>();
            each(array, &|row| Parts { time_us: values.value(row), is_time: true, ..Parts::default() })
        }
        SqlType::Timetz(_) => {
            let array = args.array(index);
            each(array, &|row| {
                let time = ZonedTime::decode(array.as_primitive::<Int64Type>().value(row));
                Parts {
                    time_us: time.time_us,
                    offset_s: Some(time.offset_s()),
                    is_time: true,
                    ..Parts::default()
                }
            })
        }
        SqlType::Timestamptz(_) => {
            let array = args.array(index);
            let values = array.as_primitive::<TimestampMicrosecondType>();
            each(array, &|row| {
                let instant = values.value(row);
                let offset = offset_at_s(zone, instant);
                let shift_us = if is_instant(instant) { i64::from(offset) * 1_000_000 } else { 0 };
                let local = instant.saturating_add(shift_us);
                Parts { offset_s: Some(offset), instant_us: instant, ..of_local(local) }
            })
        }
        SqlType::Date => {
            let array = args.array(index);
            let values = array.as_primitive::<Date32Type>();
            each(array, &|row| of_day(values.value(row).into()))
        }
        SqlType::Timestamp(_) | SqlType::Unknown | SqlType::Text => {
            let array = args.cast(index, &SqlType::Timestamp(None))?;
            let values = array.as_primitive::<TimestampMicrosecondType>();
            each(&array, &|row| of_local(values.value(row)))
        }
        other => {
            let message = format!("function pg_catalog.extract(unknown, {other}) does not exist");
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, message));
        }
    })
}

/// A field's value in units of 10^-scale.
fn field(name: &str, parts: &Parts, ty: &SqlType) -> Result<(i128, u8)> {
    let is_span = parts.days.is_none() && !parts.is_time;
    let whole = |value: i64| Ok((i128::from(value), 0));
    let second_us = parts.time_us % 60_000_000;
    let unit = unit(name);
    let offset_s = || parts.offset_s.map(i64::from).ok_or_else(|| unsupported(name, ty));
    match unit {
        "microseconds" => whole(second_us),
        "milliseconds" => Ok((i128::from(second_us), 3)),
        "second" => Ok((i128::from(second_us), 6)),
        "minute" => whole(parts.time_us / 60_000_000 % 60),
        "hour" => whole(parts.time_us / HOUR_US),
        "epoch" if is_span => {
            // A year has 365.25 days, a month thirty.
            let days = i128::from(parts.year) * 1461 * i128::from(DAY_US) / 4
                + (i128::from(parts.month) * 30 + i128::from(parts.day)) * i128::from(DAY_US);
            Ok((days + i128::from(parts.time_us), 6))
        }
        "epoch" if parts.is_time => {
            Ok((i128::from(parts.time_us - i64::from(parts.offset_s.unwrap_or(0)) * 1_000_000), 6))
        }
        "epoch" => match ty {
            SqlType::Date => whole(parts.days.unwrap_or(0) * (DAY_US / 1_000_000)),
            _ => Ok((i128::from(parts.instant_us), 6)),
        },
        "timezone" => whole(offset_s()?),
        "timezone_hour" => whole(offset_s()? / 3600),
        "timezone_minute" => whole(offset_s()? / 60 % 60),
        _ if parts.is_time => Err(unsupported(name, ty)),
        "day" => whole(parts.day),
        "month" => whole(parts.month),
        "quarter" if is_span => whole(parts.month / 3 + 1),
        "quarter" => whole(parts.month.max(1).saturating_sub(1) / 3 + 1),
        // There is no year 0.
        "year" => whole(if is_span { parts.year } else { in_era(parts.year) }),
        "decade" if is_span => whole(parts.year / 10),
        "decade" => whole(parts.year.div_euclid(10)),
        "century" if is_span => whole(parts.year / 100),
        "millennium" if is_span => whole(parts.year / 1000),
        "century" => whole(era(parts.year, 100)),
        "millennium" => whole(era(parts.year, 1000)),
        _ => match parts.days {
            None => Err(unsupported(name, ty)),
            Some(days) => match unit {
                "dow" => whole((days + 4).rem_euclid(7)),
                "isodow" => whole((days + 3).rem_euclid(7) + 1),
                "doy" => whole(days - days_from_civil(parts.year, 1, 1) + 1),
                "week" => whole(iso_week(days).1),
                "isoyear" => whole(in_era(iso_week(days).0)),
                "julian" if parts.time_us == 0 => whole(days + 2_440_588),
                "julian" => {
                    let part = i128::from(parts.time_us) * 10_i128.pow(20) / i128::from(DAY_US);
                    Ok((i128::from(days + 2_440_588) * 10_i128.pow(20) + part, 20))
                }
                _ => Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("unit \"{}\" not recognized for type {ty}", name.to_ascii_lowercase()),
                )),
            },
        },
    }
}

/// Whether a field grows monotonically with time. For infinity, such fields are infinite and the others are NULL.
fn grows(name: &str) -> bool {
    matches!(unit(name), "year" | "isoyear" | "decade" | "century" | "millennium" | "julian" | "epoch")
}

fn unsupported(name: &str, ty: &SqlType) -> Error {
    let unit = unit(name);
    let name = name.to_ascii_lowercase();
    match unit {
        "" => {
            let message = format!("unit \"{name}\" not recognized for type {ty}");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        }
        _ => {
            let message = format!("unit \"{name}\" not supported for type {ty}");
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        }
    }
}

/// Whether a unit is smaller than a day, so that a date does not have it.
fn is_within_day(name: &str) -> bool {
    matches!(unit(name), "microseconds" | "milliseconds" | "second" | "minute" | "hour")
}

/// Converts an astronomical year to a calendar year, in which the year before 1 is -1.
fn in_era(year: i64) -> i64 {
    if year <= 0 { year - 1 } else { year }
}

/// The century or millennium of a year: the first begins with year 1.
fn era(year: i64, length: i64) -> i64 {
    if year > 0 { (year + length - 1) / length } else { -((-(year - 1) + length - 1) / length) }
}

/// Returns the canonical spelling of a unit.
pub(crate) fn unit(name: &str) -> &'static str {
    let name = name.to_ascii_lowercase();
    const UNITS: [(&str, &[&str]); 21] = [
        ("microseconds", &["microseconds", "microsecond", "us", "usec", "usecs", "usecond", "useconds"]),
        ("milliseconds", &["milliseconds", "millisecond", "ms", "msec", "msecs", "msecond", "mseconds"]),
        ("second", &["second", "seconds", "s", "sec", "secs"]),
        ("minute", &["minute", "minutes", "m", "min", "mins"]),
        ("hour", &["hour", "hours", "h", "hr", "hrs"]),
        ("day", &["day", "days", "d"]),
        ("week", &["week", "weeks", "w"]),
        ("month", &["month", "months", "mon", "mons"]),
        ("quarter", &["quarter", "qtr"]),
        ("year", &["year", "years", "y", "yr", "yrs"]),
        ("decade", &["decade", "decades", "dec", "decs"]),
        ("century", &["century", "centuries", "c", "cent"]),
        ("millennium", &["millennium", "millennia", "mil", "mils"]),
        ("epoch", &["epoch"]),
        ("dow", &["dow"]),
        ("isodow", &["isodow"]),
        ("doy", &["doy"]),
        ("isoyear", &["isoyear"]),
        ("julian", &["julian", "j", "jd"]),
        ("timezone", &["timezone"]),
        ("timezone_hour", &["timezone_hour", "timezone_h"]),
    ];
    if name == "timezone_minute" || name == "timezone_m" {
        return "timezone_minute";
    }
    UNITS.iter().find(|(_, names)| names.contains(&name.as_str())).map_or("", |(unit, _)| unit)
}

/// The ISO year and week of a day.
pub(crate) fn iso_week(days: i64) -> (i64, i64) {
    // Thursday of the same week decides the year.
    let thursday = days - (days + 3).rem_euclid(7) + 3;
    let (year, _, _) = civil_from_days(thursday);
    (year, (thursday - days_from_civil(year, 1, 1)) / 7 + 1)
}

/// `extract(field FROM source)` for a constant field, which determines the scale of the result.
pub fn extract(name: &str, zone: Zone) -> Function {
    let (field_name, unit) = (name.to_owned(), unit(name));
    let returns = move |types: &[SqlType]| {
        Ok(SqlType::Numeric(match unit {
            // The fraction of a day is a quotient, whose scale varies.
            "julian" => None,
            "second" | "epoch" if types.first() != Some(&SqlType::Date) => Some((38, 6)),
            "milliseconds" => Some((38, 3)),
            _ => Some((38, 0)),
        }))
    };
    let body = move |args: &Args<'_>| {
        let (rows, ty) = (parts(args, 0, zone)?, args.ty(0));
        NumericBuilder::collect(&returns(args.types)?, rows.len(), |row| {
            let Some(row) = &rows[row] else { return Ok(None) };
            if *ty == SqlType::Date && is_within_day(&field_name) {
                return Err(unsupported(&field_name, ty));
            }
            let (digits, scale) = field(&field_name, row, ty)?;
            let value = Numeric::Small(digits, scale.into());
            Ok(match row.infinite {
                Some(is_late) => grows(&field_name).then(|| Numeric::infinity(!is_late)),
                None if unit == "julian" && *ty != SqlType::Date => {
                    let fraction = Numeric::from(row.time_us).divided(&DAY_US.into())?;
                    Some(value.rounded(0, Rounding::Floor).plus(&fraction))
                }
                None => Some(value),
            })
        })
    };
    Function::typed(&format!("extract_{}", name.to_ascii_lowercase()), Volatility::Stable, returns, body)
        .made_by(Recipe::Extract(name.to_owned(), ZoneName(zone)))
}

pub(crate) fn functions(context: &Arc<SessionContext>) -> Vec<Function> {
    let zone = context.style.input.time_zone;
    let style = context.style.clone();
    let local_style = style.clone();
    let local_session = context.session.clone();
    vec![
        Function::new("date_part", Volatility::Stable, SqlType::Float8, move |args| {
            let names = args.text(0)?;
            let mut out = Float64Builder::with_capacity(args.rows());
            for (row, parts) in parts(args, 1, zone)?.iter().enumerate() {
                match parts {
                    Some(parts) if names.is_valid(row) => {
                        let (value, scale) = field(names.value(row), parts, args.ty(1))?;
                        if let Some(late) = parts.infinite {
                            let infinite = if late { f64::INFINITY } else { f64::NEG_INFINITY };
                            out.append_option(grows(names.value(row)).then_some(infinite));
                            continue;
                        }
                        #[allow(clippy::cast_precision_loss)] // a double is what is asked for
                        out.append_value(value as f64 / 10_f64.powi(scale.into()));
                    }
                    _ => out.append_null(),
                }
            }
            Ok(Arc::new(out.finish()))
        }),
        Function::typed(
            "date_trunc",
            Volatility::Stable,
            |types| {
                Ok(match types.get(1) {
                    Some(SqlType::Interval(_)) => SqlType::Interval(None),
                    Some(SqlType::Timestamp(_)) => SqlType::Timestamp(None),
                    _ => SqlType::Timestamptz(None),
                })
            },
            move |args| super::date_trunc::truncated(args, &style),
        ),
        Function::typed(
            "date_bin",
            Volatility::Immutable,
            |types| {
                let is_local = types.iter().skip(1).all(|ty| *ty == SqlType::Timestamp(None));
                Ok(if is_local { SqlType::Timestamp(None) } else { SqlType::Timestamptz(None) })
            },
            super::date_trunc::binned,
        ),
        Function::new("age", Volatility::Stable, SqlType::Interval(None), move |args| {
            let at = |index: usize| -> Result<TimestampMicrosecondArray> {
                let ty = match args.ty(index) {
                    SqlType::Unknown | SqlType::Text => &SqlType::Text,
                    ty => ty,
                };
                let local = cast_array(
                    args.array(index),
                    ty,
                    &SqlType::Timestamp(None),
                    CastContext::Explicit,
                    &local_style.at_run(),
                )?;
                Ok(local.as_primitive::<TimestampMicrosecondType>().clone())
            };
            let (later, earlier) = (at(0)?, at(1)?);
            let ages = later.iter().zip(&earlier).map(|pair| match pair {
                (Some(later), Some(earlier)) => Ok(Some(age(aged(later)?, aged(earlier)?))),
                _ => Ok(None),
            });
            Ok(Arc::new(ages.collect::<Result<IntervalMonthDayNanoArray>>()?))
        }),
        Function::new("isfinite", Volatility::Immutable, SqlType::Bool, |args| {
            let array = args.array(0);
            let is_finite = |row: usize| match args.ty(0) {
                SqlType::Date => is_day(array.as_primitive::<Date32Type>().value(row)),
                SqlType::Timestamp(_) | SqlType::Timestamptz(_) => {
                    is_instant(array.as_primitive::<TimestampMicrosecondType>().value(row))
                }
                _ => true,
            };
            let finite = (0..args.rows()).map(|row| array.is_valid(row).then(|| is_finite(row)));
            Ok(Arc::new(finite.collect::<BooleanArray>()))
        }),
        Function::new("localtime", Volatility::Stable, SqlType::Time(None), move |args| {
            let now = local_session.transaction_start_us();
            let local = now + i64::from(offset_at_s(zone, now)) * 1_000_000;
            Ok(Arc::new(Time64MicrosecondArray::from(vec![local.rem_euclid(DAY_US); args.rows()])))
        }),
        Function::new("time_shift", Volatility::Immutable, SqlType::Time(None), time_shift),
        Function::new("date_add_time", Volatility::Immutable, SqlType::Timestamp(None), |args| {
            let days = args.cast(0, &SqlType::Timestamp(None))?;
            let times = args.array(1).as_primitive::<Time64MicrosecondType>();
            let days = days.as_primitive::<TimestampMicrosecondType>();
            let sums = days.iter().zip(times.iter()).map(|(day, time)| {
                let (day, time) = (day?, time?);
                Some(if is_instant(day) { day + time } else { day })
            });
            Ok(Arc::new(sums.collect::<TimestampMicrosecondArray>()))
        }),
        Function::new("time_mi", Volatility::Immutable, SqlType::Interval(None), |args| {
            let (left, right) = (args.cast(0, &SqlType::Time(None))?, args.cast(1, &SqlType::Time(None))?);
            let left = left.as_primitive::<Time64MicrosecondType>().iter();
            let between = left
                .zip(right.as_primitive::<Time64MicrosecondType>())
                .map(|(left, right)| Some(IntervalMonthDayNano::new(0, 0, (left? - right?) * 1_000)));
            Ok(Arc::new(between.collect::<IntervalMonthDayNanoArray>()))
        }),
    ]
}

pub(crate) fn out_of_range(what: &str) -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{what} out of range"))
}

/// The date and time that `age` computes with. As in PostgreSQL, `infinity` is the largest number of microseconds since 2000, and
/// `-infinity` is out of range.
fn aged(local_us: i64) -> Result<Parts> {
    if local_us == i64::MIN {
        return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range"));
    }
    let at = of_local(local_us);
    let Some(days) = at.days.filter(|_| at.infinite.is_some()) else { return Ok(at) };
    Ok(Parts { time_us: at.time_us, ..of_day(days + i64::from(POSTGRES_EPOCH_DAYS)) })
}

/// The calendar difference between two times, in years, months and days.
fn age(a: Parts, b: Parts) -> IntervalMonthDayNano {
    if (a.days, a.time_us) < (b.days, b.time_us) {
        let it = age(b, a);
        return IntervalMonthDayNano::new(-it.months, -it.days, -it.nanoseconds);
    }
    let mut months = (a.year - b.year) * 12 + a.month - b.month;
    let mut days = a.day - b.day;
    let mut time = a.time_us - b.time_us;
    if time < 0 {
        time += DAY_US;
        days -= 1;
    }
    if days < 0 {
        months -= 1;
        days += i64::from(days_in_month(b.year, u32::try_from(b.month).unwrap_or(1)));
    }
    IntervalMonthDayNano::new(
        i32::try_from(months).unwrap_or(i32::MAX),
        i32::try_from(days).unwrap_or(i32::MAX),
        time * 1000,
    )
}

/// `time + interval * sign`, wrapping around at midnight. The interval's months and days are ignored.
fn time_shift(args: &Args<'_>) -> Result<ArrayRef> {
    let (times, intervals) = (args.cast(0, &SqlType::Time(None))?, args.cast(1, &SqlType::Interval(None))?);
    let times = times.as_primitive::<Time64MicrosecondType>();
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    let signs = args.int8(2)?;
    let shifted = times.iter().zip(intervals).zip(&signs).map(|((time, interval), sign)| {
        let us = interval?.nanoseconds / 1_000 % DAY_US * sign?;
        Some((time? + us).rem_euclid(DAY_US))
    });
    Ok(Arc::new(shifted.collect::<Time64MicrosecondArray>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(year: i64, month: u32, day: u32, hour: i64) -> Parts {
        of_local(days_from_civil(year, month, day) * DAY_US + hour * HOUR_US)
    }

    #[test]
    fn ages_count_as_a_calendar() {
        let it = age(at(2024, 2, 29, 0), at(2020, 1, 1, 0));
        assert_eq!((it.months, it.days, it.nanoseconds), (49, 28, 0));
        let it = age(at(2024, 3, 1, 0), at(2024, 2, 28, 12));
        assert_eq!((it.months, it.days, it.nanoseconds / 1000), (0, 1, 12 * HOUR_US));
    }

    #[test]
    fn weeks_are_iso_weeks() {
        assert_eq!(iso_week(days_from_civil(2024, 12, 31)), (2025, 1));
        assert_eq!(iso_week(days_from_civil(2021, 1, 3)), (2020, 53));
        assert_eq!((era(2000, 100), era(2001, 100), era(0, 100), era(-99, 100)), (20, 21, -1, -1));
    }
}
