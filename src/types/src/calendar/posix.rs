//! Time zones in the notation of POSIX, such as `UTC+3` and `CET-1CEST,M3.5.0,M10.5.0/3`. Their offsets count to the west.

use super::days::{civil_from_days, days_from_civil, days_in_month};
use std::fmt;

const DAY_S: i64 = 86_400;
/// The rules of the United States, which apply if a zone with summer time gives none.
const DEFAULT_RULES: &str = "M3.2.0,M11.1.0";

/// A standard time, and optionally a summer time with its beginning and its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PosixZone {
    standard: Period,
    summer: Option<(Period, [Transition; 2])>,
}

/// Standard time or summer time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Period {
    /// The abbreviation, padded with blanks, so that a zone needs no allocation.
    letters: [u8; 8],
    pub(super) east_s: i32,
}

/// A local time on a weekday of a month. Week 5 is the last one, and weekday 0 is Sunday.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Transition {
    month: u8,
    week: u8,
    weekday: u8,
    time_s: i32,
}

impl PosixZone {
    pub(super) fn parse(text: &str) -> Option<PosixZone> {
        let (periods, rules) = text.split_once(',').unwrap_or((text, DEFAULT_RULES));
        let (standard, rest) = Period::parse(periods, None)?;
        if rest.is_empty() {
            return (periods == text).then_some(PosixZone { standard, summer: None });
        }
        let (summer, "") = Period::parse(rest, Some(standard.east_s + 3_600))? else { return None };
        let (begin, end) = rules.split_once(',')?;
        Some(PosixZone {
            standard,
            summer: Some((summer, [Transition::parse(begin)?, Transition::parse(end)?])),
        })
    }

    pub(super) fn at(self, instant_us: i64) -> Period {
        let Some((summer, [begin, end])) = self.summer else { return self.standard };
        let now_s = instant_us.div_euclid(1_000_000);
        let (year, ..) = civil_from_days((now_s + i64::from(self.standard.east_s)).div_euclid(DAY_S));
        let (begin, end) = (begin.instant_s(year, self.standard), end.instant_s(year, summer));
        let is_summer =
            if begin < end { (begin..end).contains(&now_s) } else { !(end..begin).contains(&now_s) };
        if is_summer { summer } else { self.standard }
    }

    /// The offset of a wall-clock time. A time that is skipped or repeated gets the smaller of the two offsets.
    pub(super) fn local_offset_s(self, local_us: i64) -> i32 {
        let offset_if =
            |period: Period| self.at(local_us.saturating_sub(i64::from(period.east_s) * 1_000_000)).east_s;
        self.summer
            .map_or(self.standard.east_s, |(summer, _)| offset_if(summer).min(offset_if(self.standard)))
    }
}

impl fmt::Display for PosixZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for period in [self.standard].into_iter().chain(self.summer.map(|it| it.0)) {
            write!(f, "{}{}", period.abbreviation(), offset_text(-period.east_s))?;
        }
        for Transition { month, week, weekday, time_s } in self.summer.into_iter().flat_map(|it| it.1) {
            write!(f, ",M{month}.{week}.{weekday}/{}", offset_text(time_s))?;
        }
        Ok(())
    }
}

impl Period {
    /// Reads an abbreviation and an offset, and returns the rest of the text.
    fn parse(text: &str, default_east_s: Option<i32>) -> Option<(Period, &str)> {
        let (name, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_alphabetic).count());
        let (offset, rest) =
            rest.split_at(rest.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(rest.len()));
        let east_s = if offset.is_empty() { default_east_s? } else { -posix_offset_s(offset)? as i32 };
        let letters = format!("{name:8}").to_ascii_uppercase().as_bytes().try_into().ok()?;
        (name.len() > 1).then_some((Period { letters, east_s }, rest))
    }

    pub(super) fn abbreviation(self) -> String {
        String::from_utf8_lossy(self.letters.trim_ascii_end()).into_owned()
    }
}

impl Transition {
    fn parse(text: &str) -> Option<Transition> {
        let (day, time) = text.split_once('/').unwrap_or((text, "2"));
        let numbers: Vec<u8> =
            day.strip_prefix(['M', 'm'])?.split('.').map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let [month @ 1..=12, week @ 1..=5, weekday @ 0..=6] = numbers[..] else { return None };
        Some(Transition { month, week, weekday, time_s: posix_offset_s(time)? as i32 })
    }

    /// When the clocks change in a year, in seconds since 1970.
    fn instant_s(self, year: i64, before: Period) -> i64 {
        const WEEKDAY_OF_EPOCH: i64 = 4;
        let first = days_from_civil(year, self.month.into(), 1);
        let day =
            (i64::from(self.weekday) - WEEKDAY_OF_EPOCH - first).rem_euclid(7) + 7 * i64::from(self.week - 1);
        let day = if day < i64::from(days_in_month(year, self.month.into())) { day } else { day - 7 };
        (first + day) * DAY_S + i64::from(self.time_s - before.east_s)
    }
}

pub(super) fn offset_text(offset_s: i32) -> String {
    let (sign, seconds) = (if offset_s < 0 { '-' } else { '+' }, offset_s.abs());
    let text = format!("{sign}{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60);
    text.trim_end_matches(":00").to_owned()
}

/// The seconds west of Greenwich of a zone that is named as POSIX has it: `+05:30`, `-8`, `UTC+3`.
pub fn posix_offset_s(name: &str) -> Option<i64> {
    let digits = name.trim_start_matches(|c: char| c.is_ascii_alphabetic());
    if name.len() - digits.len() == 1 || name.contains('/') {
        return None;
    }
    let (sign, digits) = match (digits.strip_prefix('-'), digits.strip_prefix('+')) {
        (Some(digits), _) => (-1, digits),
        (_, Some(digits)) => (1, digits),
        _ => (1, digits),
    };
    let parts = digits.split(':').map(|part| part.parse::<u8>().ok().map(i64::from));
    let parts = parts.collect::<Option<Vec<i64>>>()?;
    let seconds = match parts.as_slice() {
        [hours] => hours * 3_600,
        [hours, minutes] => hours * 3_600 + minutes * 60,
        [hours, minutes, seconds] => hours * 3_600 + minutes * 60 + seconds,
        _ => return None,
    };
    (seconds <= 167 * 3_600).then_some(sign * seconds)
}
