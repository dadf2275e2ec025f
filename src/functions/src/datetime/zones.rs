//! Times in zones other than the session's: AT TIME ZONE, date_add and date_subtract.

use super::series::later;
use super::time::out_of_range;
use crate::SessionContext;
use crate::recipe::{Recipe, Symbol, Type, ZoneName};
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, TimestampMicrosecondArray};
use arrow::datatypes::{Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType, ZonedTime};
use quiver_types::calendar::Zone;
use quiver_types::calendar::{DAY_US, instant_of_local_us, is_instant, offset_at_s, posix_offset_s};
use quiver_types::decode::zone_by_name;
use quiver_types::{CastContext, cast_array};
use std::sync::Arc;

pub(crate) fn functions(context: &Arc<SessionContext>) -> Vec<Function> {
    vec![at_time_zone(context), moved("date_add", 1, context), moved("date_subtract", -1, context)]
}

/// Looks up a zone by abbreviation, by name or by POSIX offset, which is positive to the west. Fails with 22023 if none matches.
pub(crate) fn zone_named(name: &str) -> Result<Zone> {
    let posix = || Some(Zone::Fixed(-i32::try_from(posix_offset_s(name)?).ok()?));
    posix().or_else(|| zone_by_name(name)).ok_or_else(|| {
        Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized"))
    })
}

/// Converts a wall-clock time to an instant. Infinity is unchanged.
pub(crate) fn instant_in(zone: Zone, local_us: i64) -> Option<i64> {
    match zone {
        _ if !is_instant(local_us) => Some(local_us),
        Zone::Fixed(east_s) => local_us.checked_sub(i64::from(east_s) * 1_000_000),
        _ => Some(instant_of_local_us(zone, local_us)),
    }
}

/// Converts an instant to a wall-clock time. Infinity is unchanged.
pub(crate) fn local_in(zone: Zone, instant_us: i64) -> Option<i64> {
    match is_instant(instant_us) {
        true => instant_us.checked_add(i64::from(offset_at_s(zone, instant_us)) * 1_000_000),
        false => Some(instant_us),
    }
}

/// The zone that is ahead of UTC by this interval.
fn by_interval(offset: IntervalMonthDayNano) -> Result<Zone> {
    if offset.months != 0 || offset.days != 0 {
        let message = "interval time zone must not include months or days";
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    i32::try_from(offset.nanoseconds / 1_000_000_000).map(Zone::Fixed).map_err(|_| out_of_range())
}

/// Resolves the zone of each row for which `is_wanted` is true.
fn zones(args: &Args<'_>, index: usize, is_wanted: impl Fn(usize) -> bool) -> Result<Vec<Option<Zone>>> {
    if *args.ty(index) == SqlType::Interval(None) {
        let offsets = args.cast(index, &SqlType::Interval(None))?;
        let offsets = offsets.as_primitive::<IntervalMonthDayNanoType>().iter().enumerate();
        let wanted = offsets.map(|(row, offset)| offset.filter(|_| is_wanted(row)));
        return wanted.map(|offset| offset.map(by_interval).transpose()).collect();
    }
    let names = args.text(index)?;
    // All rows usually have the same zone.
    let mut last: Option<(String, Zone)> = None;
    let mut zone = |name: &str| match &last {
        Some((known, zone)) if known == name => Ok(*zone),
        _ => {
            let zone = zone_named(name)?;
            last = Some((name.to_owned(), zone));
            Ok(zone)
        }
    };
    let wanted = names.iter().enumerate().map(|(row, name)| name.filter(|_| is_wanted(row)));
    wanted.map(|name| name.map(&mut zone).transpose()).collect()
}

/// `timezone(zone, t)`, which implements AT TIME ZONE. It converts a timestamp in that zone to an instant, or the reverse.
fn at_time_zone(context: &Arc<SessionContext>) -> Function {
    let style = context.style.clone();
    let returns = |types: &[SqlType]| {
        Ok(match types.get(1) {
            Some(SqlType::Timestamp(_)) => SqlType::Timestamptz(None),
            Some(SqlType::Timetz(_)) => SqlType::Timetz(None),
            _ => SqlType::Timestamp(None),
        })
    };
    Function::typed("timezone", Volatility::Stable, returns, move |args| {
        if *args.ty(1) == SqlType::Timetz(None) {
            return times_in_zones(args, style.at_run().input.now_us);
        }
        let is_local = *args.ty(1) == SqlType::Timestamp(None);
        let (from, to) = match args.ty(1) {
            SqlType::Timestamp(_) => (SqlType::Timestamp(None), SqlType::Timestamp(None)),
            SqlType::Unknown => (SqlType::Text, SqlType::Timestamptz(None)),
            ty => (ty.clone(), SqlType::Timestamptz(None)),
        };
        let times = cast_array(args.array(1), &from, &to, CastContext::Explicit, &style)?;
        let times = times.as_primitive::<TimestampMicrosecondType>();
        // NULL and infinity are unchanged in every zone, so their zone is not looked up and need not exist.
        let named = args.array(0);
        let zones = zones(args, 0, |row| times.is_valid(row) && is_instant(times.value(row)))?;
        let moved = times.iter().zip(zones).enumerate().map(|(row, pair)| match pair {
            (Some(time), Some(zone)) => {
                let moved = if is_local { instant_in(zone, time) } else { local_in(zone, time) };
                moved.map(Some).ok_or_else(timestamp_out_of_range)
            }
            (Some(time), None) if named.is_valid(row) => Ok(Some(time)),
            _ => Ok(None),
        });
        let moved = moved.collect::<Result<TimestampMicrosecondArray>>()?;
        Ok(if is_local { Arc::new(moved.with_timezone("+00:00")) as ArrayRef } else { Arc::new(moved) })
    })
}

/// The same times of day with the offsets that other zones have at `now_us`.
fn times_in_zones(args: &Args<'_>, now_us: i64) -> Result<ArrayRef> {
    let times = args.array(1).as_primitive::<Int64Type>();
    let moved = |(time, zone): (i64, Zone)| {
        let offset_s = offset_at_s(zone, now_us);
        let time_us = ZonedTime::decode(time).utc_us() + i64::from(offset_s) * 1_000_000;
        ZonedTime::new(time_us.rem_euclid(DAY_US), offset_s).map(ZonedTime::encode)
    };
    let rows = times.iter().zip(zones(args, 0, |row| times.is_valid(row))?);
    Ok(Arc::new(
        rows.map(|(time, zone)| time.zip(zone).map(moved).transpose()).collect::<Result<Int64Array>>()?,
    ))
}

pub(crate) fn timestamp_out_of_range() -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range")
}

/// `date_add(t, interval, zone)`, which uses the calendar of `zone`, or by default of the session's time zone.
fn moved(name: &str, sign: i32, context: &Arc<SessionContext>) -> Function {
    let own = context.style.input.time_zone;
    let style = context.style.clone();
    Function::new(name, Volatility::Stable, SqlType::Timestamptz(None), move |args| {
        let times = cast_array(
            args.array(0),
            args.ty(0),
            &SqlType::Timestamptz(None),
            CastContext::Explicit,
            &style.at_run(),
        )?;
        let times = times.as_primitive::<TimestampMicrosecondType>();
        let steps = args.cast(1, &SqlType::Interval(None))?;
        let steps = steps.as_primitive::<IntervalMonthDayNanoType>();
        let names = if args.count() > 2 { Some(args.text(2)?) } else { None };
        let moved = (0..args.rows()).map(|row| {
            let known = names.as_ref().is_none_or(|names| names.is_valid(row));
            if times.is_null(row) || steps.is_null(row) || !known {
                return Ok(None);
            }
            let zone = names.as_ref().map_or(Ok(own), |names| zone_named(names.value(row)))?;
            let step = negated(steps.value(row), sign).ok_or_else(out_of_range)?;
            later(times.value(row), step, zone).map(Some).ok_or_else(timestamp_out_of_range)
        });
        let moved = moved.collect::<Result<TimestampMicrosecondArray>>()?;
        Ok(Arc::new(moved.with_timezone("+00:00")))
    })
}

/// Adds or subtracts an interval to or from a timestamp, months and days by the calendar of `zone`. Fails with 22008 on overflow.
pub fn interval_math(operator: &'static str, ty: &SqlType, zone: Zone) -> Function {
    let is_local = *ty == SqlType::Timestamp(None);
    // Calls are resolved by name, so these are PostgreSQL's function names for these types.
    let (name, sign) = match (is_local, operator) {
        (true, "+") => ("timestamp_pl_interval", 1),
        (true, _) => ("timestamp_mi_interval", -1),
        (false, "+") => ("timestamptz_pl_interval", 1),
        (false, _) => ("timestamptz_mi_interval", -1),
    };
    let zone = if is_local { Zone::UTC } else { zone };
    let volatility = if is_local { Volatility::Immutable } else { Volatility::Stable };
    let own = ty.clone();
    Function::new(name, volatility, ty.clone(), move |args| {
        let times = args.cast(0, &own)?;
        let steps = args.cast(1, &SqlType::Interval(None))?;
        let steps = steps.as_primitive::<IntervalMonthDayNanoType>();
        let pairs = times.as_primitive::<TimestampMicrosecondType>().iter().zip(steps);
        let moved = pairs.map(|(time, step)| match (time, step) {
            (Some(time), Some(step)) => {
                let step = negated(step, sign).ok_or_else(out_of_range)?;
                later(time, step, zone).map(Some).ok_or_else(timestamp_out_of_range)
            }
            _ => Ok(None),
        });
        let moved = moved.collect::<Result<TimestampMicrosecondArray>>()?;
        Ok(if is_local { Arc::new(moved) as ArrayRef } else { Arc::new(moved.with_timezone("+00:00")) })
    })
    .operator(operator)
    .made_by(Recipe::IntervalMath(Symbol(operator), Type::of(ty), ZoneName(zone)))
}

fn negated(step: IntervalMonthDayNano, sign: i32) -> Option<IntervalMonthDayNano> {
    let (months, days) = (step.months.checked_mul(sign)?, step.days.checked_mul(sign)?);
    Some(IntervalMonthDayNano::new(months, days, step.nanoseconds.checked_mul(sign.into())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_to_the_west() {
        assert_eq!(posix_offset_s("+05:30"), Some(19_800));
        assert_eq!(posix_offset_s("UTC-3"), Some(-10_800));
        assert_eq!(posix_offset_s("8"), Some(28_800));
        for name in ["", "Europe/Berlin", "x", "1:2:3:4"] {
            assert_eq!(posix_offset_s(name), None, "{name}");
        }
    }
}
