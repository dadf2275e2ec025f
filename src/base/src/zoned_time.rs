//! Values of `time with time zone`. Each is stored as one integer that compares and sorts as the value does: first by the time in
//! UTC, and then by the offset from east to west.

use crate::{Error, Result, SqlState};
use std::fmt;

const SECOND_US: i64 = 1_000_000;

/// How many of the lowest bits hold the offset.
const OFFSET_BITS: u32 = 20;

/// Offsets are smaller than this in both directions.
const OFFSET_S_LIMIT: i64 = 1 << (OFFSET_BITS - 1);

/// A time of day with an offset from UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZonedTime {
    /// Microseconds since midnight, at most one day.
    pub time_us: i64,
    offset_s: i64,
}

impl ZonedTime {
    /// A time of day in a zone that is `offset_s` seconds east of UTC. Fails with 22009 if the offset exceeds about six days.
    pub fn new(time_us: i64, offset_s: i32) -> Result<ZonedTime> {
        let offset_s = i64::from(offset_s);
        if offset_s.abs() >= OFFSET_S_LIMIT {
            return Err(ZonedTime::offset_out_of_range());
        }
        Ok(ZonedTime { time_us, offset_s })
    }

    /// The error 22009 for an offset that is out of range.
    pub fn offset_out_of_range() -> Error {
        Error::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, "time zone displacement out of range")
    }

    /// Reads the stored integer.
    pub fn decode(stored: i64) -> ZonedTime {
        let offset_s = OFFSET_S_LIMIT - (stored & ((1 << OFFSET_BITS) - 1));
        ZonedTime { time_us: (stored >> OFFSET_BITS) + offset_s * SECOND_US, offset_s }
    }

    /// The stored integer.
    pub fn encode(self) -> i64 {
        (self.utc_us() << OFFSET_BITS) | (OFFSET_S_LIMIT - self.offset_s)
    }

    /// Seconds east of UTC.
    pub fn offset_s(self) -> i32 {
        self.offset_s as i32
    }

    /// Microseconds since midnight at UTC. The number is negative or exceeds a day if that time lies in another day.
    pub fn utc_us(self) -> i64 {
        self.time_us - self.offset_s * SECOND_US
    }

    /// Another time of day in the same zone.
    pub fn with_time(self, time_us: i64) -> ZonedTime {
        ZonedTime { time_us, ..self }
    }
}

impl fmt::Display for ZonedTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, offset_s) = (self.time_us / SECOND_US, self.offset_s.abs());
        write!(f, "{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)?;
        if self.time_us % SECOND_US != 0 {
            f.write_str(format!(".{:06}", self.time_us % SECOND_US).trim_end_matches('0'))?;
        }
        write!(f, "{}{:02}", if self.offset_s < 0 { '-' } else { '+' }, offset_s / 3_600)?;
        if offset_s % 3_600 != 0 {
            write!(f, ":{:02}", offset_s / 60 % 60)?;
        }
        if offset_s % 60 != 0 {
            write!(f, ":{:02}", offset_s % 60)?;
        }
        Ok(())
    }
}
