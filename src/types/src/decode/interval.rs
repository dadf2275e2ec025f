//! Parses intervals in PostgreSQL's format, as ISO 8601 durations, and in the SQL standard's `1-2` and clock forms.

use super::datetime::{fraction_us, invalid, is_separator};
use super::number::trim;
use arrow::datatypes::IntervalMonthDayNano;
use quiver_base::{Error, IntervalFields, Result, SqlState};

/// Reads an interval of a type with these fields. With `spreads_sign`, a leading minus applies to all fields unless another has a
/// sign.
pub(super) fn parse_interval(
    text: &str,
    fields: Option<IntervalFields>,
    spreads_sign: bool,
) -> Result<IntervalMonthDayNano> {
    let plain = without_punctuation(text);
    let completed = fields.map(|fields| with_units(&plain, fields.first.name(), fields.last.name()));
    let trimmed = trim(completed.as_deref().unwrap_or(&plain));
    let mut sum = Sum::default();
    let understood = match trim(text).strip_prefix(['P', 'p']) {
        Some(iso) => sum.iso(iso),
        None if spreads_sign
            && let Some(rest) = trimmed.strip_prefix('-')
            && !has_sign(rest) =>
        {
            sum.words(rest).map(|()| sum.negate())
        }
        None => sum.words(trimmed),
    };
    match understood {
        Some(()) => sum.finish(text),
        None if sum.is_clock_out_of_range => Err(out_of_range(text)),
        None => Err(invalid("interval", text)),
    }
}

/// Replaces the separators between fields with spaces, such as the comma of Python's `1 day, 2:03:04`.
fn without_punctuation(text: &str) -> String {
    let previous = std::iter::once(' ').chain(text.chars());
    let blanked = |(previous, character): (char, char)| match character {
        ':' if previous.is_ascii_digit() || matches!(previous, ':' | '.') => character,
        '/' if previous.is_ascii_alphanumeric() => character,
        _ if is_separator(character) => ' ',
        _ => character,
    };
    previous.zip(text.chars()).map(blanked).collect()
}

/// Adds the units that the fields `first` to `last` give to the bare numbers of a text: `1 2` becomes `1 day 2 hour` for
/// `day to hour`.
pub fn with_units(text: &str, first: &str, last: &str) -> String {
    let mut words: Vec<String> = without_punctuation(text).split_whitespace().map(str::to_owned).collect();
    let is_number = |word: &String| word.parse::<f64>().is_ok();
    match words.as_mut_slice() {
        [.., days, hours] if last == "hour" && is_number(days) && is_number(hours) => {
            days.push_str(" day");
            hours.push_str(" hour");
        }
        [.., number] if is_number(number) => *number = format!("{number} {last}"),
        [.., clock] if first == "minute" && last == "second" && clock.matches(':').count() == 1 => {
            clock.insert_str(usize::from(clock.starts_with(['-', '+'])), "0:");
        }
        _ => return text.to_owned(),
    }
    words.join(" ")
}

fn out_of_range(text: &str) -> Error {
    Error::new(SqlState::INTERVAL_FIELD_OVERFLOW, format!("interval field value out of range: \"{text}\""))
}

/// An interval of months, days and microseconds as Arrow carries it.
pub(super) fn interval_value(months: i64, days: i64, micros: i64) -> Option<IntervalMonthDayNano> {
    Some(IntervalMonthDayNano::new(
        i32::try_from(months).ok()?,
        i32::try_from(days).ok()?,
        micros.checked_mul(1_000)?,
    ))
}

#[derive(Debug, Default)]
struct Sum {
    months: f64,
    /// The part of `months` that was given in whole years or larger units, counted in years.
    years: f64,
    days: f64,
    /// Whole microseconds, apart from fractions of larger units.
    micros: f64,
    any: bool,
    /// A bit set of the units seen so far. Each unit may appear only once.
    seen: u16,
    /// Whether parsing stopped at a time field that is out of range, as opposed to a syntax error.
    is_clock_out_of_range: bool,
}

impl Sum {
    /// Adds `count` units; the fraction of a month spills into days, that of a day into time, as in PostgreSQL.
    fn add(&mut self, count: f64, unit: Unit) {
        self.any = true;
        match unit {
            Unit::Months(each) => {
                let months = count * each;
                // A fraction of years is rounded to months; one of months becomes days.
                if each > 1.0 {
                    self.years += count.trunc() * each / 12.0;
                    self.months += months.round_ties_even();
                } else {
                    self.months += months.trunc();
                    self.add_days(months.fract() * 30.0);
                }
            }
            Unit::Days(each) => self.add_days(count * each),
            Unit::Micros(each) => self.micros += (count * each).round(),
        }
    }

    fn negate(&mut self) {
        (self.years, self.months, self.days, self.micros) =
            (-self.years, -self.months, -self.days, -self.micros);
    }

    fn add_days(&mut self, days: f64) {
        self.days += days.trunc();
        self.micros += (days.fract() * 86_400_000_000.0).round();
    }

    fn finish(self, text: &str) -> Result<IntervalMonthDayNano> {
        let error = || out_of_range(text);
        let fits = |value: f64| i32::try_from(value as i64).is_ok();
        if !fits(self.months) && fits(self.years) && fits(self.months - self.years * 12.0) {
            return Err(Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"));
        }
        let limited = |value: f64| (value.abs() < 9.2e18).then_some(value as i64);
        let parts = limited(self.months).zip(limited(self.days)).zip(limited(self.micros));
        let ((months, days), micros) = parts.ok_or_else(error)?;
        interval_value(months, days, micros).ok_or_else(error)
    }

    /// Takes note of units; `None` if one has been given before.
    fn once(&mut self, bits: u16) -> Option<()> {
        let again = self.seen & bits != 0;
        self.seen |= bits;
        (!again).then_some(())
    }

    /// `1 year 2 mons -3 days 04:05:06.7 ago`.
    fn words(&mut self, text: &str) -> Option<()> {
        let (mut rest, mut ago) = (text, false);
        while !rest.is_empty() {
            let (negative, number, after) = signed_number(rest)?;
            let sign = if negative { -1.0 } else { 1.0 };
            if after.starts_with(':') {
                self.once(Unit::CLOCK)?;
                rest = self.clock(rest, negative)?.trim_start();
            } else if let Some(months) = after.strip_prefix('-') {
                let end = months.find(|c: char| !c.is_ascii_digit()).unwrap_or(months.len());
                let months_value: f64 = months[..end].parse().ok()?;
                if !(months[end..].is_empty() || months[end..].starts_with(char::is_whitespace)) {
                    return None;
                }
                self.once(Unit::Months(1.0).bit())?;
                self.add(sign * (number.parse::<f64>().ok()? * 12.0 + months_value), Unit::Months(1.0));
                rest = months[end..].trim_start();
            } else {
                // The fraction is parsed apart, because that of the double 2.3 is less than 0.3, which is nine days of a month.
                let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
                let whole: f64 = format!("0{whole}").parse().ok()?;
                let fraction: f64 = format!("0.{fraction}").parse().ok()?;
                let after = after.trim_start();
                let end = after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len());
                let unit = match &after[..end] {
                    // A number alone counts seconds, before a clock it counts days.
                    "" if after.is_empty() => Unit::Micros(1e6),
                    "" if is_clock(after) => Unit::Days(1.0),
                    "" => return None,
                    word => Unit::named(&word.to_ascii_lowercase())?,
                };
                self.once(unit.bit())?;
                self.add(sign * whole, unit);
                self.add(sign * fraction, unit);
                rest = after[end..].trim_start();
            }
            // A unit without a number has no effect, as in `2 day(s)`.
            while let (word, after) = rest.split_once(' ').unwrap_or((rest, ""))
                && Unit::named(&word.to_ascii_lowercase()).is_some()
            {
                rest = after.trim_start();
            }
            if rest.eq_ignore_ascii_case("ago") {
                ago = true;
                rest = "";
            }
        }
        if ago {
            self.negate();
        }
        self.any.then_some(())
    }

    /// `[+-]HH:MM[:SS[.f]]`.
    fn clock<'a>(&mut self, text: &'a str, negative: bool) -> Option<&'a str> {
        let is_signed = text.starts_with(['+', '-']);
        let text = text[usize::from(is_signed)..].trim_start();
        let end = text.find(|c: char| !c.is_ascii_digit() && !matches!(c, ':' | '.')).unwrap_or(text.len());
        let parts: Vec<&str> = text[..end].split(':').collect();
        let (hours, minutes, seconds) = match parts[..] {
            // Two fields with a fraction are minutes and seconds.
            [minutes, seconds] if seconds.contains('.') => ("0", minutes, seconds),
            [hours, minutes] => (hours, minutes, "0"),
            [hours, minutes, seconds] => (hours, minutes, seconds),
            _ => return None,
        };
        let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
        let parts = [hours, minutes, seconds];
        if parts.iter().any(|part| part.is_empty() || part.contains('.')) {
            return None;
        }
        let numbers = parts.map(|part| part.parse::<i64>().ok());
        let [Some(hours), Some(minutes @ ..60), Some(seconds @ ..=60)] = numbers else {
            // PostgreSQL next tries to read a signed field as a number, and reports that failure instead.
            self.is_clock_out_of_range = !is_signed;
            return None;
        };
        let whole = hours as f64 * 3.6e9 + (minutes * 60_000_000 + seconds * 1_000_000) as f64;
        let micros = whole + fraction_us(fraction)? as f64;
        self.add(if negative { -micros } else { micros }, Unit::Micros(1.0));
        Some(&text[end..])
    }

    /// After the P: `1Y2M3DT4H5M6.7S` or `1W`, or the alternative forms `0001-02-03T04:05:06` and `00010203T040506`.
    fn iso(&mut self, text: &str) -> Option<()> {
        let (date, time) = text.split_once(['T', 't']).unwrap_or((text, ""));
        for (part, in_time) in [(date, false), (time, true)].into_iter().filter(|(part, _)| !part.is_empty())
        {
            match part.ends_with(|last: char| last.is_ascii_alphabetic()) {
                true => self.iso_units(part, in_time)?,
                false => self.iso_fields(part, in_time)?,
            }
        }
        self.any.then_some(())
    }

    /// The date or the time of an alternative form.
    fn iso_fields(&mut self, text: &str, in_time: bool) -> Option<()> {
        let (units, separator, width) = match in_time {
            true => ([Unit::Micros(3.6e9), Unit::Micros(6e7), Unit::Micros(1e6)], ':', 6),
            false => ([Unit::Months(12.0), Unit::Months(1.0), Unit::Days(1.0)], '-', 8),
        };
        let (negative, digits, after) = signed_number(text)?;
        if after.is_empty() && digits.find('.').unwrap_or(digits.len()) == width {
            // PostgreSQL drops the fraction of such a time.
            if in_time && digits.len() > width {
                return None;
            }
            let fields = [&digits[..width - 4], &digits[width - 4..width - 2], &digits[width - 2..]];
            for (field, unit) in fields.into_iter().zip(units) {
                self.add(field.parse::<f64>().ok()? * if negative { -1.0 } else { 1.0 }, unit);
            }
            return Some(());
        }
        let mut rest = text;
        for unit in units {
            let (negative, number, after) = signed_number(rest)?;
            self.add(number.parse::<f64>().ok()? * if negative { -1.0 } else { 1.0 }, unit);
            if after.is_empty() {
                return Some(());
            }
            rest = after.strip_prefix(separator)?;
        }
        None
    }

    fn iso_units(&mut self, mut rest: &str, in_time: bool) -> Option<()> {
        while !rest.is_empty() {
            let (negative, number, after) = signed_number(rest)?;
            let value = number.parse::<f64>().ok()? * if negative { -1.0 } else { 1.0 };
            let letter = after.chars().next()?.to_ascii_uppercase();
            let unit = match (letter, in_time) {
                ('Y', false) => Unit::Months(12.0),
                ('M', false) => Unit::Months(1.0),
                ('W', false) => Unit::Days(7.0),
                ('D', false) => Unit::Days(1.0),
                ('H', true) => Unit::Micros(3.6e9),
                ('M', true) => Unit::Micros(6e7),
                ('S', true) => Unit::Micros(1e6),
                _ => return None,
            };
            self.add(value, unit);
            rest = &after[1..];
        }
        Some(())
    }
}

#[derive(Clone, Copy, Debug)]
enum Unit {
    Months(f64),
    Days(f64),
    Micros(f64),
}

impl Unit {
    /// Hours, minutes and seconds.
    const CLOCK: u16 = 0b1_1111;

    /// A bit for each unit.
    fn bit(self) -> u16 {
        let each = |units: &[f64], unit: f64| units.iter().position(|it| *it == unit).unwrap_or(0);
        1 << match self {
            Unit::Micros(unit) => each(&[1.0, 1e3, 1e6, 6e7, 3.6e9], unit),
            Unit::Days(unit) => 5 + each(&[1.0, 7.0], unit),
            Unit::Months(unit) => 7 + each(&[1.0, 12.0, 120.0, 1_200.0, 12_000.0], unit),
        }
    }

    fn named(lower: &str) -> Option<Unit> {
        Some(match lower {
            "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecond" | "microseconds"
            | "microsec" => Unit::Micros(1.0),
            "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecond" | "milliseconds"
            | "millisec" => Unit::Micros(1e3),
            "s" | "sec" | "secs" | "second" | "seconds" => Unit::Micros(1e6),
            "m" | "min" | "mins" | "minute" | "minutes" => Unit::Micros(6e7),
            "h" | "hr" | "hrs" | "hour" | "hours" => Unit::Micros(3.6e9),
            "d" | "day" | "days" => Unit::Days(1.0),
            "w" | "week" | "weeks" => Unit::Days(7.0),
            "mon" | "mons" | "month" | "months" => Unit::Months(1.0),
            "y" | "yr" | "yrs" | "year" | "years" => Unit::Months(12.0),
            "dec" | "decs" | "decade" | "decades" => Unit::Months(120.0),
            "c" | "cent" | "century" | "centuries" => Unit::Months(1_200.0),
            "mil" | "mils" | "millennium" | "millenniums" | "millennia" => Unit::Months(12_000.0),
            _ => return None,
        })
    }
}

/// Whether any field has a sign. A hyphen after a digit separates years and months.
fn has_sign(text: &str) -> bool {
    text.match_indices(['+', '-']).any(|(at, _)| !text[..at].ends_with(|c: char| c.is_ascii_digit()))
}

/// Whether hours and minutes come next.
fn is_clock(text: &str) -> bool {
    signed_number(text).is_some_and(|(_, _, after)| after.starts_with(':'))
}

/// A sign, the digits with at most one point, and what follows.
fn signed_number(text: &str) -> Option<(bool, &str, &str)> {
    let negative = text.starts_with('-');
    let body = text.strip_prefix(['+', '-']).map_or(text, str::trim_start);
    let end = body.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(body.len());
    let number = &body[..end];
    let has_digit = number.bytes().any(|byte| byte.is_ascii_digit());
    (has_digit && number.len() < 40).then_some((negative, number, &body[end..]))
}
