//! The binary form of `time with time zone`, and its casts.

use crate::calendar::{DAY_US, instant_of_local_us, is_instant, offset_at_s};
use crate::decode::InputStyle;
use crate::decode::binary::Reader;
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::datatypes::{Int64Type, Time64MicrosecondType, TimestampMicrosecondType};
use quiver_base::{Error, Result, SqlState, ZonedTime};
use std::sync::Arc;

const SECOND_US: i64 = 1_000_000;

/// Reads the binary form: the microseconds, and the seconds west of UTC.
pub(crate) fn receive(bytes: &[u8]) -> Result<ZonedTime> {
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

/// Appends the binary form.
pub(crate) fn send(value: ZonedTime, out: &mut Vec<u8>) {
    out.extend(value.time_us.to_be_bytes());
    out.extend((-value.offset_s()).to_be_bytes());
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

/// The cast from `time`.
pub(crate) fn from_times(times: &ArrayRef, style: &InputStyle) -> Result<ArrayRef> {
    let zoned = |time_us| on_day(time_us, None, style).map(ZonedTime::encode);
    Ok(Arc::new(times.as_primitive::<Time64MicrosecondType>().try_unary::<_, Int64Type, Error>(zoned)?))
}

/// The cast from `timestamptz`. Infinity has no time of day.
pub(crate) fn from_instants(instants: &ArrayRef, style: &InputStyle) -> Result<ArrayRef> {
    let zoned = |instant_us| at_instant(instant_us, style).map(ZonedTime::encode);
    let instants = instants.as_primitive::<TimestampMicrosecondType>().iter();
    let times = instants.map(|us| us.filter(|us| is_instant(*us)).map(zoned).transpose());
    Ok(Arc::new(times.collect::<Result<Int64Array>>()?))
}

/// The cast to `time`.
pub(crate) fn to_times(values: &ArrayRef) -> ArrayRef {
    let time = |stored| ZonedTime::decode(stored).time_us;
    Arc::new(values.as_primitive::<Int64Type>().unary::<_, Time64MicrosecondType>(time))
}
