//! Times of day from text and binary, with and without a zone.

use super::{Fields, Special, invalid};
use crate::calendar::{DAY_US, Zone, days_from_civil, instant_of_local_us, offset_at_s};
use crate::decode::InputStyle;
use crate::decode::binary::Reader;
use quiver_base::{Error, Result, SqlState, ZonedTime};

const SECOND_US: i64 = 1_000_000;
const TIME: &str = "time";
const TIMETZ: &str = "time with time zone";

/// Whether the text of a type may be the bare digits of a clock.
pub(super) fn is_time(type_name: &str) -> bool {
    matches!(type_name, TIME | TIMETZ)
}

/// time, as microseconds since midnight.
pub(in crate::decode) fn parse_time(text: &str, style: &InputStyle) -> Result<i64> {
    let (fields, _) = read(text, TIME, style)?;
    match fields.special {
        Some(special) => Ok(special.local_us(style).rem_euclid(DAY_US)),
        None => fields.time_us.ok_or_else(|| invalid(TIME, text)),
    }
}

/// time with time zone. A zone whose offset varies can be named only together with a date.
pub(in crate::decode) fn parse_timetz(text: &str, style: &InputStyle) -> Result<ZonedTime> {
    let (fields, day) = read(text, TIMETZ, style)?;
    match (fields.special, fields.time_us, fields.zone) {
        (Some(Special::Now), ..) => at_instant(style.now_us, style),
        (None, Some(time_us), Some(Zone::Fixed(offset_s))) => ZonedTime::new(time_us, offset_s),
        (None, Some(time_us), zone) if day.is_some() || zone.is_none_or(has_one_offset) => {
            on_day(time_us, day, &InputStyle { time_zone: zone.unwrap_or(style.time_zone), ..*style })
        }
        _ => Err(invalid(TIMETZ, text)),
    }
}

/// Reads the binary form of a time with time zone: the microseconds, and the seconds west of UTC.
pub(in crate::decode) fn read_timetz(bytes: &[u8]) -> Result<ZonedTime> {
    let mut reader = Reader::new(bytes);
    let (time_us, west_s) = (reader.i64()?, reader.i32()?);
    reader.end()?;
    if !(0..=DAY_US).contains(&time_us) {
        return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range"));
    }
    if west_s.unsigned_abs() >= 16 * 3_600 {
        return Err(ZonedTime::offset_out_of_range());
    }
    ZonedTime::new(time_us, -west_s)
}

/// A time of day with the offset that the zone of `style` has at that time of a day since 1970, or else of today.
pub(crate) fn on_day(time_us: i64, day: Option<i64>, style: &InputStyle) -> Result<ZonedTime> {
    let zone = style.time_zone;
    let today = (style.now_us + i64::from(offset_at_s(zone, style.now_us)) * SECOND_US).div_euclid(DAY_US);
    let local_us = day.unwrap_or(today).saturating_mul(DAY_US).saturating_add(time_us);
    ZonedTime::new(time_us, ((local_us - instant_of_local_us(zone, local_us)) / SECOND_US) as i32)
}

/// The time of day and the offset of an instant in the zone of `style`.
pub(crate) fn at_instant(instant_us: i64, style: &InputStyle) -> Result<ZonedTime> {
    let offset_s = offset_at_s(style.time_zone, instant_us);
    ZonedTime::new((instant_us % DAY_US + i64::from(offset_s) * SECOND_US).rem_euclid(DAY_US), offset_s)
}

/// The fields of a text, and the day since 1970 if a date stands beside the time.
fn read(text: &str, type_name: &str, style: &InputStyle) -> Result<(Fields, Option<i64>)> {
    let fields = Fields::read(text, type_name, style)?;
    let day =
        (fields.has_date() && fields.time_us.is_some()).then(|| fields.day(text, type_name)).transpose()?;
    if day.is_none() && (fields.month.is_some() || !fields.numbers.is_empty()) {
        return Err(invalid(type_name, text));
    }
    Ok((fields, day))
}

/// Every zone of a real place began with its local mean time, which differs from its offset of today.
fn has_one_offset(zone: Zone) -> bool {
    let offset_in = |year, month| offset_at_s(zone, days_from_civil(year, month, 1) * DAY_US);
    [offset_in(2020, 1), offset_in(2020, 7)] == [offset_in(1800, 1); 2]
}
