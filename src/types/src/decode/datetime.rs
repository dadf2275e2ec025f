//! Dates, times and timestamps from text: the ISO forms, and the others that PostgreSQL reads.

mod abbreviations;
mod clock;

pub use abbreviations::zone_by_name;
pub(crate) use clock::{at_instant, on_day};
pub(super) use clock::{parse_time, parse_timetz, read_timetz};

use super::builder::{DateOrder, InputStyle};
use super::number::trim;
use crate::calendar::Zone;
use crate::calendar::{
    DAY_US, FIRST_DAY, LAST_DAY, days_from_civil, days_in_month, instant_of_local_us, offset_at_s,
    posix_offset_s,
};
use quiver_base::{Error, Result, SqlState};

/// date, as days since 1970.
pub(super) fn parse_date(text: &str, style: &InputStyle) -> Result<i32> {
    if let Some(late) = infinity(text) {
        return Ok(if late { i32::MAX } else { i32::MIN });
    }
    let fields = Fields::read(text, "date", style)?;
    let days = match fields.special {
        Some(special) => special.local_us(style).div_euclid(DAY_US),
        None => fields.day(text, "date")?,
    };
    if !(FIRST_DAY..=LAST_DAY).contains(&days) {
        return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date out of range: \"{text}\"")));
    }
    i32::try_from(days).map_err(|_| out_of_range(text))
}

/// timestamp, as microseconds since 1970; a zone in the text is ignored.
pub(super) fn parse_timestamp(text: &str, style: &InputStyle) -> Result<i64> {
    const NAME: &str = "timestamp";
    if let Some(late) = infinity(text) {
        return Ok(if late { i64::MAX } else { i64::MIN });
    }
    let fields = Fields::read(text, NAME, style)?;
    match fields.special {
        Some(special) => Ok(special.local_us(style)),
        None => within_range(fields.local_us(text, NAME)?, text),
    }
}

/// timestamptz, as microseconds since 1970.
pub(super) fn parse_timestamptz(text: &str, style: &InputStyle) -> Result<i64> {
    const NAME: &str = "timestamp with time zone";
    if let Some(late) = infinity(text) {
        return Ok(if late { i64::MAX } else { i64::MIN });
    }
    let fields = Fields::read(text, NAME, style)?;
    if let Some(special) = fields.special {
        return Ok(special.instant_us(style));
    }
    let local_us = fields.local_us(text, NAME)?;
    within_range(instant_of_local_us(fields.zone.unwrap_or(style.time_zone), local_us), text)
}

fn within_range(us: i64, text: &str) -> Result<i64> {
    if (FIRST_DAY * DAY_US..i64::MAX).contains(&us) { Ok(us) } else { Err(overflow(text)) }
}

/// Whether a character is skipped between fields. PostgreSQL skips all punctuation that cannot begin a number, and so reads
/// `now()`.
pub(super) fn is_separator(character: char) -> bool {
    matches!(character, ' ' | '\t'..='\r')
        || character.is_ascii_punctuation() && !matches!(character, '+' | '-' | '.')
}

/// Returns true for `infinity`, false for `-infinity`, and `None` for any other text.
fn infinity(text: &str) -> Option<bool> {
    let text = text.trim_matches(is_separator);
    let word = text.strip_prefix(['-', '+']).unwrap_or(text);
    word.eq_ignore_ascii_case("infinity").then(|| !text.starts_with('-'))
}

/// `invalid input syntax for type …`, 22007.
pub(super) fn invalid(type_name: &str, text: &str) -> Error {
    Error::new(
        SqlState::INVALID_DATETIME_FORMAT,
        format!("invalid input syntax for type {type_name}: \"{text}\""),
    )
}

fn out_of_range(text: &str) -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{text}\""))
}

fn overflow(text: &str) -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("timestamp out of range: \"{text}\""))
}

/// A word that stands for a moment.
#[derive(Clone, Copy, Debug)]
enum Special {
    Epoch,
    Now,
}

impl Special {
    /// As wall-clock time in the session's zone.
    fn local_us(self, style: &InputStyle) -> i64 {
        match self {
            Special::Epoch => 0,
            Special::Now => style.now_us + i64::from(offset_at_s(style.time_zone, style.now_us)) * 1_000_000,
        }
    }

    fn instant_us(self, style: &InputStyle) -> i64 {
        match self {
            Special::Epoch => 0,
            Special::Now => style.now_us,
        }
    }
}

/// The date and time fields found in a text.
#[derive(Debug, Default)]
struct Fields {
    special: Option<Special>,
    /// The day since 1970 that `today`, `tomorrow` or `yesterday` names.
    named_day: Option<i64>,
    /// The numeric parts of a date in input order. A month given by name is stored separately.
    numbers: Vec<(i64, usize)>,
    month: Option<u32>,
    before_christ: bool,
    time_us: Option<i64>,
    afternoon: Option<bool>,
    zone: Option<Zone>,
    order: DateOrder,
}

impl Fields {
    fn read(text: &str, type_name: &str, style: &InputStyle) -> Result<Fields> {
        let mut fields = Fields { order: style.date_order, ..Fields::default() };
        let mut rest = trim(text);
        if rest.is_empty() {
            return Err(invalid(type_name, text));
        }
        while let Some(first) = rest.chars().next() {
            rest = match first {
                c if is_separator(c) => &rest[1..],
                c if c.is_ascii_alphabetic() => {
                    // Before the date is whole, such a word is taken for the date: `Feb-29-2024`.
                    let zone = zone_like(rest).filter(|_| {
                        fields.has_date() || clock::is_time(type_name) && fields.numbers.is_empty()
                    });
                    let error = || zone.map_or_else(|| invalid(type_name, text), unknown_zone);
                    let after = fields.word(rest, style).ok_or_else(error)?;
                    // The word that was recognised may be just the start of a longer token, as in `now-ish`.
                    let unread = zone.and_then(|zone| zone.get(rest.len() - after.len()..));
                    if unread.is_some_and(|it| it.bytes().any(|byte| byte.is_ascii_alphabetic()))
                        && !fields.has_date()
                    {
                        return Err(error());
                    }
                    after
                }
                c if c.is_ascii_digit() => fields.digits(rest, text, type_name)?,
                '+' | '-' if fields.time_us.is_some() || fields.has_date() => {
                    fields.offset(rest, text).ok_or_else(|| invalid(type_name, text))??
                }
                _ => return Err(invalid(type_name, text)),
            };
        }
        let has_numbers = !fields.numbers.is_empty() || fields.month.is_some();
        if fields.named_day.is_some() && (has_numbers || fields.special.is_some()) {
            return Err(invalid(type_name, text));
        }
        fields.apply_meridian(text)?;
        Ok(fields)
    }

    fn has_date(&self) -> bool {
        self.named_day.is_some() || self.numbers.len() + usize::from(self.month.is_some()) >= 3
    }

    /// Records a day since 1970 as the parts of its date.
    fn set_day(&mut self, days: i64) {
        let (year, month, day) = crate::calendar::civil_from_days(days);
        self.before_christ |= year < 1;
        self.numbers.extend([
            (if year < 1 { 1 - year } else { year }, 4),
            (month.into(), 2),
            (day.into(), 2),
        ]);
    }

    /// A word at the front; returns what follows it.
    fn word<'a>(&mut self, rest: &'a str, style: &InputStyle) -> Option<&'a str> {
        let inside = |c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '/');
        let end = rest.find(|c| !inside(c)).unwrap_or(rest.len());
        let (word, after) = rest.split_at(end);
        let lower = word.to_ascii_lowercase();
        if lower == "t" && after.starts_with(|c: char| c.is_ascii_digit()) {
            return Some(after);
        }
        if lower == "j" && !self.has_date() {
            let (digits, after) = after.split_at(after.bytes().take_while(u8::is_ascii_digit).count());
            self.set_day(FIRST_DAY + i64::from(digits.parse::<i32>().ok()?));
            let Some(digits) = after.strip_prefix('.') else { return Some(after) };
            let (fraction, after) = after.split_at(1 + digits.bytes().take_while(u8::is_ascii_digit).count());
            self.time_us = Some((fraction.parse::<f64>().ok()? * DAY_US as f64) as i64);
            return Some(after);
        }
        if let Some(month) = month_by_name(&lower) {
            self.month = Some(month);
            return Some(after.strip_prefix(['-', '.']).unwrap_or(after));
        }
        let today = || Special::Now.local_us(style).div_euclid(DAY_US);
        match lower.as_str() {
            "epoch" => self.special = Some(Special::Epoch),
            "now" => self.special = Some(Special::Now),
            "today" => self.named_day = Some(today()),
            "tomorrow" => self.named_day = Some(today() + 1),
            "yesterday" => self.named_day = Some(today() - 1),
            "allballs" => (self.time_us, self.zone) = (Some(0), Some(Zone::UTC)),
            "am" => self.afternoon = Some(false),
            "pm" => self.afternoon = Some(true),
            "bc" => self.before_christ = true,
            "ad" | "at" | "on" => {}
            _ if is_weekday(&lower) => {}
            _ => return self.zone_name(rest, end),
        }
        Some(after)
    }

    /// A zone whose name begins with the first `letters` of `rest`; returns what follows it.
    fn zone_name<'a>(&mut self, rest: &'a str, letters: usize) -> Option<&'a str> {
        let inside = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '/' | '+' | '-' | ':');
        let (whole, after) = rest.split_at(rest.find(|c| !inside(c)).unwrap_or(rest.len()));
        // `GMT-4` is four hours east of Greenwich, as POSIX has it. JavaScript's `GMT+0200` is no such name.
        let is_posix = whole[letters..].split(':').next().is_some_and(|hours| hours.len() <= 3);
        let posix = || Some(Zone::Fixed(-i32::try_from(posix_offset_s(whole).filter(|_| is_posix)?).ok()?));
        let named = || Zone::named(whole).filter(|_| posix_offset_s(whole).is_none());
        let (zone, after) = match (whole.len() > letters).then(|| posix().or_else(named)) {
            Some(Some(zone)) => (zone, after),
            _ => (zone_by_name(&rest[..letters])?, &rest[letters..]),
        };
        // A name after an offset only describes it, and may be ambiguous, as in Go's `+0800 CST`.
        self.zone.get_or_insert(zone);
        Some(after)
    }

    /// Digits at the front: a time if a colon follows, a date or a part of one otherwise.
    fn digits<'a>(&mut self, rest: &'a str, text: &str, type_name: &str) -> Result<&'a str> {
        let run = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
        match rest.as_bytes().get(run) {
            Some(b':') => self.clock(rest, text, type_name),
            Some(b'-' | b'/') if self.numbers.is_empty() && self.month.is_none() => {
                self.joined_date(rest, text, type_name)
            }
            Some(b'.') if !self.has_date() && self.numbers.is_empty() && run <= 2 => {
                self.joined_date(rest, text, type_name)
            }
            Some(b'.')
                if run == 4
                    && !clock::is_time(type_name)
                    && !self.has_date()
                    && let Some(day) = ordinal_day(rest) =>
            {
                self.set_day(day);
                Ok(&rest[8..])
            }
            _ if (self.has_date() || clock::is_time(type_name))
                && self.time_us.is_none()
                && matches!(run, 4 | 6) =>
            {
                self.packed_clock(rest, run, text)
            }
            _ => {
                self.plain_number(&rest[..run]).ok_or_else(|| match run {
                    10.. if !clock::is_time(type_name) => out_of_range(text),
                    _ => invalid(type_name, text),
                })?;
                Ok(rest[run..].trim_start_matches(['-', '/', '.']))
            }
        }
    }

    fn plain_number(&mut self, digits: &str) -> Option<()> {
        // The year takes the digits that the month and the day leave.
        if matches!(digits.len(), 6..=10)
            && self.numbers.is_empty()
            && self.month.is_none()
            && !self.has_date()
        {
            self.order = DateOrder::Ymd;
            let (year, rest) = digits.split_at(digits.len() - 4);
            for part in [year, &rest[..2], &rest[2..]] {
                self.numbers.push((part.parse().ok()?, part.len()));
            }
            return Some(());
        }
        if digits.len() > 9 || self.has_date() {
            return None;
        }
        self.numbers.push((digits.parse().ok()?, digits.len()));
        Some(())
    }

    /// `2024-01-31`, `1/31/2024`, `31.1.2024`, `31-Jan-2024`.
    fn joined_date<'a>(&mut self, rest: &'a str, text: &str, type_name: &str) -> Result<&'a str> {
        let error = || invalid(type_name, text);
        let separator = rest.chars().find(|c| !c.is_ascii_digit()).ok_or_else(error)?;
        let mut rest = rest;
        for part in 0..3 {
            if part > 0 {
                rest = rest.strip_prefix(separator).ok_or_else(error)?;
            }
            let inside = |c: char| if part == 1 { c.is_ascii_alphanumeric() } else { c.is_ascii_digit() };
            let end = rest.find(|c| !inside(c)).unwrap_or(rest.len());
            let field = &rest[..end];
            let is_word = field.starts_with(|c: char| c.is_ascii_alphabetic());
            match is_word.then(|| month_by_name(&field.to_ascii_lowercase())).flatten() {
                Some(month) => self.month = Some(month),
                None if field.is_empty() || field.len() > 9 => return Err(error()),
                None => self.numbers.push((field.parse().map_err(|_| error())?, field.len())),
            }
            rest = &rest[end..];
        }
        Ok(rest)
    }

    /// `HH:MM[:SS[.fraction]]` or `MM:SS.fraction`.
    fn clock<'a>(&mut self, rest: &'a str, text: &str, type_name: &str) -> Result<&'a str> {
        let error = || invalid(type_name, text);
        if self.time_us.is_some() {
            return Err(error());
        }
        let end = rest.find(|c: char| !c.is_ascii_digit() && !matches!(c, ':' | '.')).unwrap_or(rest.len());
        let mut parts = rest[..end].split(':');
        let number = |part: &str| part.parse::<i64>().map_err(|_| error());
        let (first, second) = (parts.next().ok_or_else(error)?, parts.next().ok_or_else(error)?);
        let (hours, minutes, last) = match parts.next() {
            Some(third) => (number(first)?, number(second)?, third),
            None if second.contains('.') => (0, number(first)?, second),
            None => (number(first)?, number(second)?, "0"),
        };
        let (whole, fraction) = last.split_once('.').unwrap_or((last, ""));
        let (seconds, micros) = (number(whole)?, fraction_us(fraction).ok_or_else(error)?);
        if parts.next().is_some() {
            return Err(error());
        }
        self.set_time(hours, minutes, seconds, micros, text)?;
        Ok(&rest[end..])
    }

    /// `HHMM` and `HHMMSS[.fraction]` after a date.
    fn packed_clock<'a>(&mut self, rest: &'a str, run: usize, text: &str) -> Result<&'a str> {
        let two = |at: usize| rest.get(at..at + 2).and_then(|part| part.parse::<i64>().ok()).unwrap_or(0);
        let seconds = if run == 6 { two(4) } else { 0 };
        let mut end = run;
        let mut micros = 0;
        if let Some(fraction) = rest[run..].strip_prefix('.') {
            let length = fraction.find(|c: char| !c.is_ascii_digit()).unwrap_or(fraction.len());
            micros = fraction_us(&fraction[..length]).unwrap_or(0);
            end += 1 + length;
        }
        self.set_time(two(0), two(2), seconds, micros, text)?;
        Ok(&rest[end..])
    }

    fn set_time(&mut self, hours: i64, minutes: i64, seconds: i64, micros: i64, text: &str) -> Result<()> {
        if hours > 24 || minutes >= 60 || seconds > 60 {
            return Err(out_of_range(text));
        }
        let time_us = ((hours * 60 + minutes) * 60 + seconds) * 1_000_000 + micros;
        if time_us > DAY_US {
            return Err(out_of_range(text));
        }
        self.time_us = Some(time_us);
        Ok(())
    }

    /// `+02`, `-0330`, `+05:30:15`.
    fn offset<'a>(&mut self, rest: &'a str, text: &str) -> Option<Result<&'a str>> {
        let east = rest.starts_with('+');
        let body = &rest[1..];
        let end = body.find(|c: char| !c.is_ascii_digit() && c != ':').unwrap_or(body.len());
        let written = &body[..end];
        let parts: Vec<&str> = if written.contains(':') {
            written.split(':').collect()
        } else {
            match written.len() {
                1 | 2 => vec![written],
                3 => vec![&written[..1], &written[1..]],
                4 => vec![&written[..2], &written[2..]],
                6 => vec![&written[..2], &written[2..4], &written[4..]],
                _ => return None,
            }
        };
        let mut offset_s = 0_i64;
        for (part, weight) in parts.iter().zip([3_600, 60, 1]) {
            let value: i64 = part.parse().ok()?;
            if value >= 60 {
                return Some(Err(zone_out_of_range(text)));
            }
            offset_s += value * weight;
        }
        if parts.len() > 3 || offset_s >= 16 * 3_600 {
            return Some(Err(zone_out_of_range(text)));
        }
        let offset_s = if east { offset_s } else { -offset_s } as i32;
        self.zone = Some(Zone::Fixed(offset_s));
        Some(Ok(&body[end..]))
    }

    fn apply_meridian(&mut self, text: &str) -> Result<()> {
        let (Some(afternoon), Some(time_us)) = (self.afternoon, self.time_us) else { return Ok(()) };
        let hour = time_us / 3_600_000_000;
        if hour > 12 {
            return Err(out_of_range(text));
        }
        let shift = match (afternoon, hour) {
            (true, 12) | (false, 0..12) => 0,
            (true, _) => 12,
            (false, _) => -12,
        };
        self.time_us = Some(time_us + shift * 3_600_000_000);
        Ok(())
    }

    /// The date as a day since 1970.
    fn day(&self, text: &str, type_name: &str) -> Result<i64> {
        if let Some(day) = self.named_day {
            return Ok(day);
        }
        let (year, month, day) = self.parts().ok_or_else(|| match self.begins_out_of_range() {
            true => out_of_range(text).with_hint("Perhaps you need a different \"datestyle\" setting."),
            false => invalid(type_name, text),
        })?;
        let (year, digits) = year;
        let year = match (digits, self.before_christ) {
            (_, true) if year > 0 => 1 - year,
            (..=2, false) if year < 70 => year + 2_000,
            (..=2, false) if year < 100 => year + 1_900,
            (_, false) if year > 0 => year,
            _ => return Err(out_of_range(text)),
        };
        if !(1..=12).contains(&month) {
            return Err(out_of_range(text).with_hint("Perhaps you need a different \"datestyle\" setting."));
        }
        let month = month as u32;
        if day < 1 || day > i64::from(days_in_month(year, month)) || year > 5_874_897 {
            return Err(out_of_range(text));
        }
        Ok(days_from_civil(year, month, day as u32))
    }

    /// Whether an incomplete date has a month or a day out of range. That error takes precedence.
    fn begins_out_of_range(&self) -> bool {
        const MONTH: i64 = 12;
        const DAY: i64 = 31;
        let (numbers, limits) = match (&self.numbers[..], self.order) {
            _ if self.month.is_some() => return false,
            // Three digits after a year are a day of that year.
            ([(_, 3..), (_, 3)], _) => return false,
            ([(_, 3..), rest @ ..], _) | ([_, rest @ ..], DateOrder::Ymd) => (rest, [MONTH, DAY]),
            (all, DateOrder::Dmy) => (all, [DAY, MONTH]),
            (all, _) => (all, [MONTH, DAY]),
        };
        numbers.iter().zip(limits).any(|((number, _), limit)| !(1..=limit).contains(number))
    }

    /// ((year, its digits), month, day).
    fn parts(&self) -> Option<((i64, usize), i64, i64)> {
        if let Some(month) = self.month {
            let [first, second] = self.numbers[..] else { return None };
            let year_first = first.1 > 2 || self.order == DateOrder::Ymd && second.1 <= 2;
            let (year, day) = if year_first { (first, second) } else { (second, first) };
            return Some((year, i64::from(month), day.0));
        }
        let [first, second, third] = self.numbers[..] else { return None };
        if first.1 > 2 || self.order == DateOrder::Ymd {
            return Some((first, second.0, third.0));
        }
        match self.order {
            DateOrder::Dmy => Some((third, second.0, first.0)),
            _ => Some((third, first.0, second.0)),
        }
    }

    fn local_us(&self, text: &str, type_name: &str) -> Result<i64> {
        let day = self.day(text, type_name)?;
        day.checked_mul(DAY_US)
            .and_then(|us| us.checked_add(self.time_us.unwrap_or(0)))
            .ok_or_else(|| overflow(text))
    }
}

/// The word at the front, if it has the form of a zone's full name or of a POSIX rule: letters that punctuation or digits follow.
fn zone_like(rest: &str) -> Option<&str> {
    let letters = rest.find(|c: char| !c.is_ascii_alphabetic())?;
    let goes_on = match rest.as_bytes()[letters] {
        b'-' | b'/' | b'.' => true,
        // The T of ISO 8601 stands before a time.
        b'+' | b'0'..=b'9' => !rest[..letters].eq_ignore_ascii_case("t"),
        _ => false,
    };
    let inside = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '/' | '_' | '.' | ':');
    goes_on.then(|| &rest[..rest.find(|c| !inside(c)).unwrap_or(rest.len())])
}

/// The day since 1970 of a year and a day of that year at the front, as in `2024.060`.
fn ordinal_day(rest: &str) -> Option<i64> {
    let digits = rest[5..].split(|c: char| !c.is_ascii_digit()).next().filter(|it| it.len() == 3)?;
    let (year, day): (i64, i64) = (rest[..4].parse().ok()?, digits.parse().ok()?);
    (year > 0 && (1..=366).contains(&day)).then(|| days_from_civil(year, 1, 1) + day - 1)
}

fn unknown_zone(name: &str) -> Error {
    let message = format!("time zone \"{}\" not recognized", name.to_ascii_lowercase());
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn zone_out_of_range(text: &str) -> Error {
    Error::new(
        SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
        format!("time zone displacement out of range: \"{text}\""),
    )
}

/// A fraction's digits as microseconds, rounded.
pub(super) fn fraction_us(digits: &str) -> Option<i64> {
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    if digits.len() <= 6 {
        return format!("{digits:0<6}").parse().ok();
    }
    // PostgreSQL rounds the product of two doubles, so most halves go to the even neighbour.
    let fraction: f64 = format!("0.{digits}").parse().ok()?;
    Some((fraction * 1e6).round_ties_even() as i64)
}

fn month_by_name(lower: &str) -> Option<u32> {
    const MONTHS: [&str; 12] = [
        "january",
        "february",
        "march",
        "april",
        "may",
        "june",
        "july",
        "august",
        "september",
        "october",
        "november",
        "december",
    ];
    if lower == "sept" {
        return Some(9);
    }
    (1..).zip(MONTHS).find_map(|(number, name)| (lower == name || lower == &name[..3]).then_some(number))
}

fn is_weekday(lower: &str) -> bool {
    const DAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
    DAYS.iter().any(|day| lower == *day || lower == &day[..3])
        || matches!(lower, "tues" | "wednes" | "thurs" | "thur")
}
