//! The dates and times that `.datetime()` yields: their order and their text in JSON.

use quiver_base::{Error, Result, SqlState};
use quiver_types::calendar::{DAY_US, Zone, civil_from_days, instant_of_local_us, offset_at_s};
use quiver_types::encode::scalar::put_time;
use std::cmp::Ordering;
use std::fmt;

/// A date, a time or a timestamp, as on the wall clock. Only a value with a time can have a zone.
#[derive(Clone, Copy)]
pub(super) struct Datetime {
    /// Days since 1970.
    pub(super) day: Option<i32>,
    /// Microseconds since midnight.
    pub(super) time_us: Option<i64>,
    /// The zone's offset east of Greenwich.
    pub(super) offset_s: Option<i32>,
}

/// The zone for values that have none.
#[derive(Clone, Copy)]
pub(super) struct SessionZone {
    pub(super) zone: Zone,
    /// A time without a date takes the zone's offset on the day of this instant.
    pub(super) now_us: i64,
}

impl Datetime {
    /// The result of `.type()`.
    pub(super) fn type_name(self) -> &'static str {
        self.names().0
    }

    /// The long and the short name of the type.
    fn names(self) -> (&'static str, &'static str) {
        match (self.day, self.time_us, self.offset_s) {
            (_, None, _) => ("date", "date"),
            (None, _, None) => ("time without time zone", "time"),
            (None, _, Some(_)) => ("time with time zone", "timetz"),
            (Some(_), _, None) => ("timestamp without time zone", "timestamp"),
            (Some(_), _, Some(_)) => ("timestamp with time zone", "timestamptz"),
        }
    }

    /// `None` if only one of the values has a date. If only one has a zone, the other takes the session's.
    pub(super) fn compare(self, other: Datetime, session: Option<SessionZone>) -> Result<Option<Ordering>> {
        if self.day.is_some() != other.day.is_some() {
            return Ok(None);
        }
        let key = |value: Datetime, against: Datetime| {
            let offset_s = match (value.offset_s, against.offset_s, session) {
                (Some(offset_s), ..) => offset_s,
                (None, None, _) => 0,
                (None, Some(_), Some(session)) => value.offset_in(session),
                (None, Some(_), None) => {
                    let (from, to) = (value.names().1, against.names().1);
                    let message = format!("cannot convert value from {from} to {to} without time zone usage");
                    return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                        .with_hint("Use *_tz() function for time zone support."));
                }
            };
            // Two times of day are equal only if their zones are equal, too.
            let tie_breaker = if value.day.is_none() { -offset_s } else { 0 };
            Ok((value.local_us() - i128::from(offset_s) * 1_000_000, tie_breaker))
        };
        Ok(Some(key(self, other)?.cmp(&key(other, self)?)))
    }

    /// Dates reach further than the microseconds of an `i64`.
    fn local_us(self) -> i128 {
        i128::from(self.day.unwrap_or(0)) * i128::from(DAY_US) + i128::from(self.time_us.unwrap_or(0))
    }

    fn offset_in(self, SessionZone { zone, now_us }: SessionZone) -> i32 {
        let today = (now_us + i64::from(offset_at_s(zone, now_us)) * 1_000_000).div_euclid(DAY_US);
        let local_us = Datetime { day: self.day.or(Some(today as i32)), ..self }.local_us();
        let local_us = local_us.min((i64::MAX - 2 * DAY_US).into()) as i64;
        ((local_us - instant_of_local_us(zone, local_us)) / 1_000_000) as i32
    }
}

/// ISO 8601, as `to_jsonb` writes it.
impl fmt::Display for Datetime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = self.day.map(|day| civil_from_days(day.into()));
        if let Some((year, month, day)) = date {
            let separator = if self.time_us.is_some() { "T" } else { "" };
            write!(f, "{:04}-{month:02}-{day:02}{separator}", if year > 0 { year } else { 1 - year })?;
        }
        if let Some(time_us) = self.time_us {
            let mut time = Vec::new();
            put_time(time_us, &mut time);
            f.write_str(&String::from_utf8_lossy(&time))?;
        }
        if let Some(offset_s) = self.offset_s {
            let (sign, minutes) = (if offset_s < 0 { '-' } else { '+' }, offset_s.abs() / 60);
            write!(f, "{sign}{:02}:{:02}", minutes / 60, minutes % 60)?;
        }
        f.write_str(if date.is_some_and(|(year, ..)| year <= 0) { " BC" } else { "" })
    }
}
