//! Calendar arithmetic and time zones. Parsing and formatting of dates are in other modules.

mod days;
mod posix;

pub use days::{civil_from_days, days_from_civil, days_in_month};
pub use posix::{PosixZone, posix_offset_s};

use chrono::{DateTime, MappedLocalTime, NaiveDateTime, Offset, TimeZone};
use chrono_tz::{OffsetName, Tz};
use posix::offset_text;

/// Microseconds of a day.
pub const DAY_US: i64 = 86_400_000_000;
/// Days from 1970-01-01 to 2000-01-01, which PostgreSQL's binary forms count from.
pub const POSTGRES_EPOCH_DAYS: i32 = 10_957;
/// Microseconds from 1970-01-01 to 2000-01-01.
pub const POSTGRES_EPOCH_US: i64 = POSTGRES_EPOCH_DAYS as i64 * DAY_US;
/// 4714-11-24 BC, the first date of PostgreSQL, in days since 1970.
pub const FIRST_DAY: i64 = -2_440_588;
/// 5874897-12-31, the last date of PostgreSQL, in days since 1970.
pub const LAST_DAY: i64 = 2_145_042_905;

/// Whether a day since 1970 is finite. As in PostgreSQL, `infinity` and `-infinity` are the extreme integers.
pub fn is_day(day: i32) -> bool {
    day != i32::MAX && day != i32::MIN
}

/// Whether an instant in microseconds is finite: `infinity` and `-infinity` are the ends of the range of integers.
pub fn is_instant(us: i64) -> bool {
    us != i64::MAX && us != i64::MIN
}

/// A time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Zone {
    /// A zone of the IANA database.
    Named(Tz),
    /// Seconds east of Greenwich.
    Fixed(i32),
    /// With rules in the notation of POSIX.
    Posix(PosixZone),
}

impl Zone {
    /// Coordinated universal time.
    pub const UTC: Zone = Zone::Named(Tz::UTC);

    /// The zone by its IANA name in any case, or in the notation of POSIX.
    pub fn named(name: &str) -> Option<Zone> {
        if let Some((_, west)) = name.strip_prefix('<').and_then(|rest| rest.split_once('>')) {
            return Some(Zone::Fixed(-i32::try_from(posix_offset_s(west)?).ok()?));
        }
        let in_any_case =
            || chrono_tz::TZ_VARIANTS.iter().copied().find(|zone| zone.name().eq_ignore_ascii_case(name));
        name.parse()
            .ok()
            .or_else(in_any_case)
            .map(Zone::Named)
            .or_else(|| PosixZone::parse(name).map(Zone::Posix))
    }

    /// The IANA name, or an offset as POSIX and PostgreSQL write it: `<-01:30>+01:30`.
    pub fn name(self) -> String {
        match self {
            Zone::Named(zone) => zone.name().to_owned(),
            Zone::Posix(zone) => zone.to_string(),
            Zone::Fixed(east_s) => format!("<{}>{}", offset_text(east_s), offset_text(-east_s)),
        }
    }

    /// The zone's abbreviation at an instant, such as `CEST`. For many zones the time zone database uses the offset, as in
    /// `+0545`.
    pub fn abbreviation_at(self, instant_us: i64) -> String {
        match self {
            Zone::Named(zone) => tabulated_offset(zone, instant_us)
                .and_then(|offset| offset.abbreviation().map(str::to_owned))
                .unwrap_or_else(|| offset_text(offset_at_s(self, instant_us)).replace(':', "")),
            Zone::Fixed(east_s) => offset_text(east_s),
            Zone::Posix(zone) => zone.at(instant_us).abbreviation(),
        }
    }
}

/// The tables of zones end with this year.
const LAST_TABULATED_YEAR: i64 = 2099;

/// Moves a later time into the last tabulated year with the same calendar, in which summer time begins and ends on the same days.
fn tabulated_us(us: i64) -> i64 {
    if us < days_from_civil(LAST_TABULATED_YEAR + 1, 1, 1) * DAY_US || !is_instant(us) {
        return us;
    }
    let first_day = |year| days_from_civil(year, 1, 1);
    let calendar = |year| (first_day(year).rem_euclid(7), days_in_month(year, 2));
    let (year, ..) = civil_from_days(us.div_euclid(DAY_US));
    // All fourteen calendars occur within 28 years.
    let alike =
        (LAST_TABULATED_YEAR - 27..=LAST_TABULATED_YEAR).find(|other| calendar(*other) == calendar(year));
    alike.map_or(us, |alike| us - (first_day(year) - first_day(alike)) * DAY_US)
}

/// The zone's offset east of Greenwich, in seconds, at an instant. Instants that chrono cannot hold count as UTC.
pub fn offset_at_s(zone: Zone, instant_us: i64) -> i32 {
    match zone {
        Zone::Named(zone) => tabulated_offset(zone, instant_us).map_or(0, |it| it.fix().local_minus_utc()),
        Zone::Fixed(east_s) => east_s,
        Zone::Posix(zone) => zone.at(instant_us).east_s,
    }
}

fn tabulated_offset(zone: Tz, instant_us: i64) -> Option<<Tz as TimeZone>::Offset> {
    Some(
        zone.offset_from_utc_datetime(
            &DateTime::from_timestamp_micros(tabulated_us(instant_us))?.naive_utc(),
        ),
    )
}

/// The instant of a wall-clock time in a zone. A time that a clock change skips is read with the offset before it, one that
/// comes twice with standard time, as in PostgreSQL.
pub fn instant_of_local_us(zone: Zone, local_us: i64) -> i64 {
    let with_offset = |east_s: i32| local_us.saturating_sub(i64::from(east_s) * 1_000_000);
    let zone = match zone {
        Zone::Named(zone) => zone,
        _ if !is_instant(local_us) => return local_us,
        Zone::Fixed(east_s) => return with_offset(east_s),
        Zone::Posix(zone) => return with_offset(zone.local_offset_s(local_us)),
    };
    let Some(local) = DateTime::from_timestamp_micros(tabulated_us(local_us)).map(|local| local.naive_utc())
    else {
        return local_us;
    };
    let offset_s = match zone.offset_from_local_datetime(&local) {
        MappedLocalTime::Single(offset) => offset.fix().local_minus_utc(),
        MappedLocalTime::Ambiguous(one, other) => {
            one.fix().local_minus_utc().min(other.fix().local_minus_utc())
        }
        MappedLocalTime::None => offset_before(zone, local),
    };
    with_offset(offset_s)
}

fn offset_before(zone: Tz, local: NaiveDateTime) -> i32 {
    let day_earlier = local - chrono::TimeDelta::days(1);
    zone.offset_from_utc_datetime(&day_earlier).fix().local_minus_utc()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_and_dates_agree() {
        assert_eq!(civil_from_days(0), (1970, 1, 1));
        assert_eq!(civil_from_days(i64::from(POSTGRES_EPOCH_DAYS)), (2000, 1, 1));
        assert_eq!(civil_from_days(FIRST_DAY), (-4713, 11, 24));
        assert_eq!(civil_from_days(LAST_DAY), (5_874_897, 12, 31));
        for days in (FIRST_DAY..3_000_000).step_by(97) {
            let (year, month, day) = civil_from_days(days);
            assert_eq!(days_from_civil(year, month, day), days);
            assert!(day <= days_in_month(year, month));
        }
    }

    #[test]
    fn skipped_and_doubled_times_are_read_as_postgresql_reads_them() {
        let berlin = Zone::named("Europe/Berlin").expect("a zone");
        let at = |text: &str| {
            NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M")
                .expect("a time")
                .and_utc()
                .timestamp_micros()
        };
        assert_eq!(instant_of_local_us(berlin, at("2024-03-31 02:30")), at("2024-03-31 01:30"));
        assert_eq!(instant_of_local_us(berlin, at("2024-10-27 02:30")), at("2024-10-27 01:30"));
        assert_eq!(instant_of_local_us(berlin, at("2024-07-01 12:00")), at("2024-07-01 10:00"));
    }
}
