//! The text of dates, timestamps and intervals under each value of the settings DateStyle and IntervalStyle.

use super::scalar::*;
use crate::calendar::{DAY_US, Zone, civil_from_days, is_day, is_instant, offset_at_s};
use std::io::Write;

const WEEKDAYS_FROM_EPOCH: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const MINUTE_US: i64 = 60_000_000;
const HOUR_US: i64 = 60 * MINUTE_US;

/// How dates and timestamps print.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // DateStyle's words
pub enum DateStyle {
    Iso,
    SqlMdy,
    SqlDmy,
    PostgresMdy,
    PostgresDmy,
    German,
}

impl DateStyle {
    /// All styles, in the order of their declaration.
    pub const ALL: [Self; 6] =
        [Self::Iso, Self::SqlMdy, Self::SqlDmy, Self::PostgresMdy, Self::PostgresDmy, Self::German];

    pub(super) fn put_date(self, days: i32, out: &mut Vec<u8>) {
        if self == Self::Iso || !is_day(days) {
            return put_date(days, out);
        }
        let date = civil_from_days(days.into());
        self.put_numbers(date, out);
        put_era(date.0 <= 0, out);
    }

    /// Appends a timestamp, or a timestamptz if there is a zone.
    pub(super) fn put_timestamp(self, us: i64, zone: Option<Zone>, out: &mut Vec<u8>) {
        if self == Self::Iso || !is_instant(us) {
            return match zone {
                Some(zone) => put_timestamptz(us, zone, out),
                None => put_timestamp(us, out),
            };
        }
        let local_us = us.saturating_add(zone.map_or(0, |zone| i64::from(offset_at_s(zone, us)) * 1_000_000));
        let days = local_us.div_euclid(DAY_US);
        let date @ (year, month, day) = civil_from_days(days);
        let (weekday, month) = (WEEKDAYS_FROM_EPOCH[days.rem_euclid(7) as usize], MONTHS[month as usize - 1]);
        match self {
            Self::PostgresMdy => write!(out, "{weekday} {month} {day:02}").expect(VEC_WRITES),
            Self::PostgresDmy => write!(out, "{weekday} {day:02} {month}").expect(VEC_WRITES),
            _ => self.put_numbers(date, out),
        }
        out.push(b' ');
        put_time(local_us.rem_euclid(DAY_US), out);
        if matches!(self, Self::PostgresMdy | Self::PostgresDmy) {
            write!(out, " {:04}", year_of_era(year)).expect(VEC_WRITES);
        }
        if let Some(zone) = zone {
            write!(out, " {}", zone.abbreviation_at(us)).expect(VEC_WRITES);
        }
        put_era(year <= 0, out);
    }

    fn put_numbers(self, (year, month, day): (i64, u32, u32), out: &mut Vec<u8>) {
        let (first, second) =
            if matches!(self, Self::SqlMdy | Self::PostgresMdy) { (month, day) } else { (day, month) };
        let separator = match self {
            Self::SqlMdy | Self::SqlDmy => '/',
            Self::German => '.',
            _ => '-',
        };
        write!(out, "{first:02}{separator}{second:02}{separator}{:04}", year_of_era(year)).expect(VEC_WRITES);
    }
}

/// How intervals print.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // IntervalStyle's words
pub enum IntervalStyle {
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

impl IntervalStyle {
    /// All styles, in the order of their declaration.
    pub const ALL: [Self; 4] = [Self::Postgres, Self::PostgresVerbose, Self::SqlStandard, Self::Iso8601];

    pub(super) fn put(self, months: i32, days: i32, time_us: i64, out: &mut Vec<u8>) {
        match self {
            Self::Postgres => put_interval(months, days, time_us, out),
            Self::PostgresVerbose => put_verbose([months.into(), days.into(), time_us], out),
            Self::SqlStandard => put_standard([months.into(), days.into(), time_us], out),
            Self::Iso8601 => put_interval_iso(months, days, time_us, out),
        }
    }
}

/// If the first part that is not zero is negative, all parts are negated and followed by `ago`.
fn put_verbose(parts: [i64; 3], out: &mut Vec<u8>) {
    let Some(sign) = parts.into_iter().map(i64::signum).find(|sign| *sign != 0) else {
        return out.extend(b"@ 0");
    };
    let [months, days, time_us] = parts.map(|part| part * sign);
    out.push(b'@');
    let counts = [months / 12, months % 12, days, time_us / HOUR_US, time_us / MINUTE_US % 60];
    for (count, unit) in counts.into_iter().zip(["year", "mon", "day", "hour", "min"]).filter(|it| it.0 != 0)
    {
        write!(out, " {count} {unit}{}", if count == 1 { "" } else { "s" }).expect(VEC_WRITES);
    }
    let left_us = (time_us % MINUTE_US).abs();
    if left_us != 0 {
        write!(out, " {}{}", if time_us < 0 { "-" } else { "" }, left_us / 1_000_000).expect(VEC_WRITES);
        put_fraction(left_us % 1_000_000, out);
        out.extend(if left_us == 1_000_000 { " sec" } else { " secs" }.bytes());
    }
    if sign < 0 {
        out.extend(b" ago");
    }
}

/// The standard allows one sign, and either months or days and a time. Any other interval gets all three parts, each with its
/// sign.
fn put_standard(parts: [i64; 3], out: &mut Vec<u8>) {
    let [months, days, time_us] = parts.map(i64::abs);
    let is_negative = parts.iter().any(|part| *part < 0);
    let is_mixed =
        is_negative && parts.iter().any(|part| *part > 0) || months != 0 && (days, time_us) != (0, 0);
    let (sign, years) = (if is_negative { "-" } else { "" }, format!("{}-{}", months / 12, months % 12));
    let signs = parts.map(|part| if part < 0 { '-' } else { '+' });
    let before_time = match (months, days, time_us) {
        _ if is_mixed => format!("{}{years} {}{days} {}", signs[0], signs[1], signs[2]),
        (0, 0, 0) => return out.push(b'0'),
        (0, 0, _) => sign.to_owned(),
        (0, ..) => format!("{sign}{days} "),
        _ => return out.extend(sign.bytes().chain(years.bytes())),
    };
    let (minutes, seconds) = (time_us / MINUTE_US % 60, time_us / 1_000_000 % 60);
    write!(out, "{before_time}{}:{minutes:02}:{seconds:02}", time_us / HOUR_US).expect(VEC_WRITES);
    put_fraction(time_us % 1_000_000, out);
}
