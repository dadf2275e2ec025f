//! The casts of `time with time zone`.

use crate::calendar::is_instant;
use crate::decode::{InputStyle, at_instant, on_day};
use arrow::array::{ArrayRef, AsArray, Int64Array};
use arrow::datatypes::{Int64Type, Time64MicrosecondType, TimestampMicrosecondType};
use quiver_base::{Error, Result, ZonedTime};
use std::sync::Arc;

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
