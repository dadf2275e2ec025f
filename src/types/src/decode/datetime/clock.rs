//! Times of day from text, with and without a zone.

use super::{Fields, Special, invalid};
use crate::calendar::{DAY_US, Zone, days_from_civil, offset_at_s};
use crate::decode::InputStyle;
use crate::zoned_time::{at_instant, on_day};
use quiver_base::{Result, ZonedTime};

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
