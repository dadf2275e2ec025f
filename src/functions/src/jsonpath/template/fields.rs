//! Combines the fields that a template has read into a date or a time.

use super::invalid;
use crate::jsonpath::datetime::Datetime;
use quiver_base::{Error, Result, SqlState};
use quiver_types::calendar::{DAY_US, FIRST_DAY, LAST_DAY, civil_from_days, days_from_civil, days_in_month};

/// The first year after the last timestamp.
const TIMESTAMP_YEARS_END: i64 = 294_277;

/// The fields of dates come first, then those of times, then those of zones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Field {
    Era,
    Century,
    Year,
    Quarter,
    Month,
    Week,
    WeekOfMonth,
    JulianDay,
    DayOfYear,
    Weekday,
    Day,
    Meridiem,
    Hour,
    Minute,
    Second,
    SecondOfDay,
    Millisecond,
    /// In microseconds.
    Fraction,
    ZoneHour,
    ZoneMinute,
}

/// As in PostgreSQL, a field that is 0 counts as not given.
#[derive(Default)]
pub(super) struct Fields {
    values: [i64; Field::ZoneMinute as usize + 1],
    pub(super) is_dated: bool,
    pub(super) is_timed: bool,
    is_zoned: bool,
    /// Whether the date is an ISO 8601 week date, once a pattern has decided that.
    is_iso: Option<bool>,
    has_12_hours: bool,
    pub(super) is_west: bool,
    /// The width of the year's pattern.
    pub(super) year_digits: usize,
    /// The number of digits to which seconds are rounded.
    pub(super) precision: Option<u32>,
}

impl Fields {
    /// Records the clock and the calendar that a pattern implies.
    pub(super) fn note_pattern(&mut self, name: &str) -> Result<()> {
        self.has_12_hours |= matches!(name, "HH" | "HH12" | "AM" | "PM" | "A.M." | "P.M.");
        let is_iso = name.starts_with('I');
        let is_gregorian = name.starts_with(['Y', 'W'])
            || matches!(name, "D" | "DD" | "DDD" | "MM" | "MON" | "MONTH" | "RM");
        if (is_iso || is_gregorian) && *self.is_iso.get_or_insert(is_iso) != is_iso {
            return Err(invalid("invalid combination of date conventions")
                .with_hint("Do not mix Gregorian and ISO week date conventions in a formatting template."));
        }
        Ok(())
    }

    /// Returns false if the field has another value already.
    pub(super) fn set(&mut self, field: Field, value: i64) -> bool {
        self.is_dated |= field < Field::Meridiem;
        self.is_timed |= (Field::Meridiem..Field::ZoneHour).contains(&field);
        self.is_zoned |= field >= Field::ZoneHour;
        let before = std::mem::replace(&mut self.values[field as usize], value);
        before == 0 || before == value || field == Field::Quarter
    }

    fn get(&self, field: Field) -> Option<i64> {
        Some(self.values[field as usize]).filter(|value| *value != 0)
    }

    /// The value that the fields describe. `text` is the string for error messages.
    pub(super) fn datetime(&self, text: &str) -> Result<Datetime> {
        let overflow = |what: &str| {
            Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{what} out of range: \"{text}\""))
        };
        let (time_us, day) = (self.time_us()?, self.day()?);
        let (time_us, day) = time_us.zip(day).ok_or_else(|| overflow("date/time field value"))?;
        let [hours, minutes] = [Field::ZoneHour, Field::ZoneMinute].map(|field| self.values[field as usize]);
        if !(0..=15).contains(&hours) || !(0..60).contains(&minutes) {
            let message = format!("time zone displacement out of range: \"{text}\"");
            return Err(Error::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, message));
        }
        let offset_s = (hours * 60 + minutes) * if self.is_west { -60 } else { 60 };
        let unit_us = 10_i64.pow(6 - self.precision.unwrap_or(6));
        let time_us = (time_us + unit_us / 2) / unit_us * unit_us;
        let (day, time_us) = match (self.is_dated, self.is_timed) {
            (true, true) => {
                let utc_day = day + (time_us - offset_s * 1_000_000).div_euclid(DAY_US);
                if !(FIRST_DAY..days_from_civil(TIMESTAMP_YEARS_END, 1, 1)).contains(&utc_day) {
                    return Err(overflow("timestamp"));
                }
                (Some(day + time_us / DAY_US), Some(time_us % DAY_US))
            }
            (true, false) if self.is_zoned => return Err(invalid("datetime format is zoned but not timed")),
            (true, false) if !(FIRST_DAY..=LAST_DAY).contains(&day) => return Err(overflow("date")),
            (true, false) => (Some(day), None),
            (false, true) => (None, Some(time_us)),
            (false, false) => return Err(invalid("datetime format is not dated and not timed")),
        };
        Ok(Datetime {
            day: day.map(|day| day as i32),
            time_us,
            offset_s: self.is_zoned.then_some(offset_s as i32),
        })
    }

    /// `None` if a field is out of range.
    fn time_us(&self) -> Result<Option<i64>> {
        let seconds = self.get(Field::SecondOfDay).unwrap_or(0);
        let mut hour = self.get(Field::Hour).unwrap_or(seconds / 3600);
        let minute = self.get(Field::Minute).unwrap_or(seconds / 60 % 60);
        let second = self.get(Field::Second).unwrap_or(seconds % 60);
        let micros =
            self.get(Field::Millisecond).unwrap_or(0) * 1000 + self.get(Field::Fraction).unwrap_or(0);
        if self.has_12_hours {
            if !(1..=12).contains(&hour) {
                return Err(invalid(format!("hour \"{hour}\" is invalid for the 12-hour clock"))
                    .with_hint("Use the 24-hour clock, or give an hour between 1 and 12."));
            }
            hour = hour % 12 + 12 * self.get(Field::Meridiem).unwrap_or(0);
        }
        let parts = [(hour, 24), (minute, 60), (second, 60), (micros, 1_000_000)];
        let fits = parts.iter().all(|(value, end)| (0..*end).contains(value));
        Ok(fits.then(|| parts.iter().fold(0, |sum, (value, end)| sum * end + value)))
    }

    /// The astronomical year, in which 1 BC is 0.
    fn year(&self) -> Option<i64> {
        let sign = if self.get(Field::Era).is_some() { -1 } else { 1 };
        let year = match (self.get(Field::Year), self.get(Field::Century).map(|century| sign * century)) {
            (Some(year), Some(century)) if self.year_digits <= 2 => match year % 100 {
                0 => century * 100,
                year => century.signum() * ((century.abs() - 1) * 100 + year),
            },
            (Some(year), _) => sign * year,
            (None, Some(century)) if century > 0 => (century - 1) * 100 + 1,
            (None, century) => century? * 100,
        };
        Some(if year < 0 { year + 1 } else { year })
    }

    /// Days since 1970, or `None` if a field is out of range.
    fn day(&self) -> Result<Option<i64>> {
        let civil = |days: i64| {
            let (year, month, day) = civil_from_days(days);
            (year, i64::from(month), i64::from(day))
        };
        let is_iso = self.is_iso == Some(true);
        let (mut year, mut month, mut day) = (self.year().unwrap_or(0), 1, 1);
        if let Some(julian) = self.get(Field::JulianDay) {
            (year, month, day) = civil(FIRST_DAY + julian);
        }
        let mut day_of_year = self.get(Field::DayOfYear);
        match self.get(Field::Week) {
            Some(week) if is_iso => {
                let after_monday =
                    self.get(Field::Weekday).map_or(0, |day| if day > 1 { day - 2 } else { 6 });
                (year, month, day) = civil(first_iso_day(year) + (week - 1) * 7 + after_monday);
            }
            Some(week) => day_of_year = Some((week - 1) * 7 + 1),
            None => {}
        }
        day = self
            .get(Field::Day)
            .or(self.get(Field::WeekOfMonth).map(|week| (week - 1) * 7 + 1))
            .unwrap_or(day);
        month = self.get(Field::Month).unwrap_or(month);
        if let Some(ordinal) = day_of_year.filter(|_| month <= 1 || day <= 1) {
            if year == 0 && self.get(Field::Era).is_none() {
                return Err(invalid("cannot calculate day of year without year information"));
            }
            let found =
                civil(if is_iso { first_iso_day(year) } else { days_from_civil(year, 1, 1) } + ordinal - 1);
            if is_iso {
                (year, month, day) = found;
            } else if found.0 == year {
                (month, day) =
                    (if month <= 1 { found.1 } else { month }, if day <= 1 { found.2 } else { day });
            } else {
                return Ok(None);
            }
        }
        if !(1..=12).contains(&month) || !(1..=i64::from(days_in_month(year, month as u32))).contains(&day) {
            return Ok(None);
        }
        Ok(Some(days_from_civil(year, month as u32, day as u32)))
    }
}

/// The Monday of the week that has the 4th of January.
fn first_iso_day(year: i64) -> i64 {
    // The first day of 1970 was a Thursday.
    let fourth = days_from_civil(year, 1, 4);
    fourth - (fourth + 3).rem_euclid(7)
}
