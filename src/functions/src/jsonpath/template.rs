//! Reads a string for `.datetime()` by a template. The patterns are those of `to_timestamp`, but the SQL standard's rules are stricter:
//! every separator must match, and the template and the string must end together.

mod fields;
pub(crate) mod lax;

use super::datetime::Datetime;
use fields::{Field, Fields};
use quiver_base::{Error, Result, SqlState};
use std::sync::LazyLock;

/// What a pattern reads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reads {
    /// A number with this many digits.
    Number(Field, usize),
    /// One of these words, in any letter case. The number is the value of the first word.
    Word(Field, &'static [&'static str], i64),
    /// `Y,YYY`.
    YearWithComma,
    /// `FX`, which selects the exact matching that always applies here.
    Nothing,
    /// A pattern that only `to_char` has.
    Unsupported,
}

#[rustfmt::skip]
const MONTHS: &[&str] =
    &["january", "february", "march", "april", "may", "june", "july", "august", "september", "october", "november", "december"];
const SHORT_MONTHS: &[&str] =
    &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const ROMAN_MONTHS: &[&str] = &["i", "ii", "iii", "iv", "v", "vi", "vii", "viii", "ix", "x", "xi", "xii"];
const DAYS: &[&str] = &["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
const SHORT_DAYS: &[&str] = &["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// The patterns. Each comes before any pattern that is a prefix of it.
#[rustfmt::skip]
const PATTERNS: &[(&str, Reads)] = {
    use Field::*;
    use Reads::{Number, Word};
    &[
        ("A.D.", Word(Era, &["a.d.", "b.c."], 0)), ("B.C.", Word(Era, &["a.d.", "b.c."], 0)),
        ("AD", Word(Era, &["ad", "bc"], 0)), ("BC", Word(Era, &["ad", "bc"], 0)),
        ("A.M.", Word(Meridiem, &["a.m.", "p.m."], 0)), ("P.M.", Word(Meridiem, &["a.m.", "p.m."], 0)),
        ("AM", Word(Meridiem, &["am", "pm"], 0)), ("PM", Word(Meridiem, &["am", "pm"], 0)),
        ("CC", Number(Century, 2)),
        ("DAY", Word(Weekday, DAYS, 1)), ("DY", Word(Weekday, SHORT_DAYS, 1)),
        ("DDD", Number(DayOfYear, 3)), ("DD", Number(Day, 2)), ("D", Number(Weekday, 1)),
        ("FF1", Number(Fraction, 1)), ("FF2", Number(Fraction, 2)), ("FF3", Number(Fraction, 3)),
        ("FF4", Number(Fraction, 4)), ("FF5", Number(Fraction, 5)), ("FF6", Number(Fraction, 6)),
        ("FX", Reads::Nothing),
        ("HH24", Number(Hour, 2)), ("HH12", Number(Hour, 2)), ("HH", Number(Hour, 2)),
        ("IDDD", Number(DayOfYear, 3)), ("ID", Number(Weekday, 1)), ("IW", Number(Week, 2)),
        ("IYYY", Number(Year, 4)), ("IYY", Number(Year, 3)), ("IY", Number(Year, 2)), ("I", Number(Year, 1)),
        ("J", Number(JulianDay, 1)),
        ("MI", Number(Minute, 2)), ("MM", Number(Month, 2)), ("MS", Number(Millisecond, 3)),
        ("MONTH", Word(Month, MONTHS, 1)), ("MON", Word(Month, SHORT_MONTHS, 1)), ("RM", Word(Month, ROMAN_MONTHS, 1)),
        ("Q", Number(Quarter, 1)),
        ("SSSSS", Number(SecondOfDay, 5)), ("SSSS", Number(SecondOfDay, 4)), ("SS", Number(Second, 2)),
        ("TZH", Number(ZoneHour, 2)), ("TZM", Number(ZoneMinute, 2)), ("TZ", Reads::Unsupported), ("OF", Reads::Unsupported),
        ("US", Number(Fraction, 6)),
        ("WW", Number(Week, 2)), ("W", Number(WeekOfMonth, 1)),
        ("Y,YYY", Reads::YearWithComma),
        ("YYYY", Number(Year, 4)), ("YYY", Number(Year, 3)), ("YY", Number(Year, 2)), ("Y", Number(Year, 1)),
    ]
};

/// A parsed template.
pub(super) struct Template<'t>(Vec<Part<'t>>);

enum Part<'t> {
    Pattern(Pattern<'t>),
    Separator(char),
    /// A character between double quotes.
    Quoted(char),
}

struct Pattern<'t> {
    name: &'static str,
    written: &'t str,
    reads: Reads,
    /// `FM`: a number can have any width.
    is_unpadded: bool,
    /// `TH`: two letters follow a number.
    is_ordinal: bool,
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

fn skip_blanks(text: &str) -> &str {
    text.trim_start_matches(|c: char| c.is_ascii_whitespace() || c == '\x0b')
}

/// The first characters of a text, or all if it has fewer.
fn beginning(text: &str, count: usize) -> &str {
    text.char_indices().nth(count).map_or(text, |(at, _)| &text[..at])
}

/// Removes a pattern from the beginning of a template. It must be in upper or lower case, and names of days and months may be capitalised.
fn take<'t>(template: &mut &'t str, name: &str) -> Option<&'t str> {
    let (written, rest) = template.split_at_checked(name.len())?;
    let is_written = written == name
        || written.eq_ignore_ascii_case(name) && !written.contains(|c: char| c.is_ascii_uppercase())
        || matches!((name, written), ("DAY", "Day") | ("DY", "Dy") | ("MONTH", "Month") | ("MON", "Mon"));
    is_written.then(|| {
        *template = rest;
        written
    })
}

/// Reads a date, a time or a timestamp in one of the forms of ISO 8601.
pub(super) fn read_iso(text: &str) -> Result<Datetime> {
    static TEXTS: LazyLock<Vec<String>> = LazyLock::new(|| {
        let endings = [".USTZH:TZM", ".USTZH", "TZH:TZM", "TZH", ".US", ""];
        let times = ["", "yyyy-mm-dd ", "yyyy-mm-dd\"T\""]
            .into_iter()
            .flat_map(|date| endings.map(|ending| format!("{date}HH24:MI:SS{ending}")));
        times.chain(["yyyy-mm-dd".to_owned()]).collect()
    });
    static TEMPLATES: LazyLock<Vec<Template<'static>>> = LazyLock::new(|| {
        TEXTS.iter().map(|text| Template::parse(text).expect("the templates are valid")).collect()
    });
    // Most templates cannot match, and their separators show that without an attempt.
    let counts = [':', '.', 'T'].map(|separator| (separator, text.matches(separator).count()));
    let mut fitting = TEMPLATES.iter().filter(|it| counts.iter().all(|(c, count)| it.count(*c) == *count));
    fitting.find_map(|template| template.read(text).ok()).ok_or_else(|| {
        let message = format!("datetime format is not recognized: \"{text}\"");
        Error::new(SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION, message)
            .with_hint("Use a datetime template argument to specify the input data format.")
    })
}

impl<'t> Template<'t> {
    pub(super) fn parse(template: &'t str) -> Result<Template<'t>> {
        Template::parse_with(template, false)
    }

    /// A lax template may have any character between its patterns.
    fn parse_with(mut template: &'t str, is_lax: bool) -> Result<Template<'t>> {
        let mut parts = Vec::new();
        while !template.is_empty() {
            let is_unpadded = take(&mut template, "FM").is_some();
            if !is_unpadded {
                // Names are English with and without this prefix.
                take(&mut template, "TM");
            }
            let found =
                PATTERNS.iter().find_map(|(name, reads)| Some((*name, take(&mut template, name)?, *reads)));
            if let Some((name, written, reads)) = found {
                let is_ordinal = take(&mut template, "TH").is_some();
                if !is_ordinal {
                    template = template.strip_prefix("SP").unwrap_or(template);
                }
                parts.push(Part::Pattern(Pattern { name, written, reads, is_unpadded, is_ordinal }));
                continue;
            }
            let mut characters = template.chars();
            match characters.next() {
                Some('"') => {
                    while let Some(c) = characters.next().filter(|c| *c != '"') {
                        parts.push(Part::Quoted(if c == '\\' { characters.next().unwrap_or(c) } else { c }));
                    }
                }
                Some(c) if "-./,':; ".contains(c) => parts.push(Part::Separator(c)),
                Some('\\') if is_lax && characters.as_str().starts_with('"') => {
                    parts.extend(characters.next().map(Part::Separator))
                }
                Some(c) if is_lax && (c.is_ascii_punctuation() || c.is_ascii_whitespace()) => {
                    parts.push(Part::Separator(c))
                }
                Some(c) if is_lax => parts.push(Part::Quoted(c)),
                Some(c) => return Err(invalid(format!("invalid datetime format separator: \"{c}\""))),
                None => {}
            }
            template = characters.as_str();
        }
        Ok(Template(parts))
    }

    /// How often the template demands a character.
    fn count(&self, wanted: char) -> usize {
        self.0.iter().filter(|it| matches!(it, Part::Separator(c) | Part::Quoted(c) if *c == wanted)).count()
    }

    /// Whether a number directly follows the part at a position.
    fn is_before_digits(&self, at: usize) -> bool {
        match self.0.get(at + 1) {
            // The hours of a zone begin with a sign.
            Some(Part::Pattern(Pattern { reads: Reads::Number(Field::ZoneHour, _), .. })) => false,
            Some(Part::Pattern(next)) => {
                matches!(next.reads, Reads::Number(..) | Reads::YearWithComma)
            }
            Some(Part::Quoted(c)) => c.is_ascii_digit(),
            Some(Part::Separator(_)) | None => false,
        }
    }

    /// Parses a text. The patterns determine the type of the result.
    pub(super) fn read(&self, text: &str) -> Result<Datetime> {
        let (mut fields, mut rest) = (Fields::default(), text);
        for (at, part) in self.0.iter().enumerate() {
            if rest.is_empty() {
                return Err(invalid("input string is too short for datetime format"));
            }
            let unmatched = |kind: &str, c: &char| invalid(format!("unmatched format {kind} \"{c}\""));
            rest = match part {
                Part::Separator(c) => rest.strip_prefix(*c).ok_or_else(|| unmatched("separator", c))?,
                Part::Quoted(c) => rest.strip_prefix(*c).ok_or_else(|| unmatched("character", c))?,
                Part::Pattern(pattern) => pattern.read(rest, self.is_before_digits(at), &mut fields)?,
            };
        }
        if !skip_blanks(rest).is_empty() {
            return Err(invalid("trailing characters remain in input string after datetime format"));
        }
        fields.datetime(text)
    }
}

impl Pattern<'_> {
    /// Reads one field, and returns the rest of the text.
    fn read<'s>(&self, text: &'s str, is_before_digits: bool, fields: &mut Fields) -> Result<&'s str> {
        fields.note_pattern(self.name)?;
        let (field, value, rest) = match self.reads {
            Reads::Number(field, width) => self.number(text, field, width, is_before_digits, fields)?,
            Reads::Word(field, words, first) => {
                let begins =
                    |word: &str| text.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
                let found = words.iter().zip(first..).filter(|(word, _)| begins(word));
                let (word, value) = found.max_by_key(|(word, _)| word.len()).ok_or_else(|| {
                    self.invalid_value(text.split(|c: char| c.is_ascii_whitespace()).next().unwrap_or(text))
                        .with_detail(
                            "The given value did not match any of the allowed values for this field.",
                        )
                })?;
                (field, value, &text[word.len()..])
            }
            Reads::YearWithComma => {
                let year = leading_integer(skip_blanks(text)).and_then(|(thousands, rest)| {
                    let rest = skip_blanks(rest.strip_prefix(',')?);
                    let digits = beginning(rest, 3);
                    let (units, unread) = leading_integer(digits)?;
                    Some((
                        thousands.saturating_mul(1000).saturating_add(units),
                        &rest[digits.len() - unread.len()..],
                    ))
                });
                let (year, rest) = year.ok_or_else(|| invalid("invalid input string for \"Y,YYY\""))?;
                fields.year_digits = 4;
                (Field::Year, self.in_range(year)?, rest)
            }
            Reads::Nothing => return Ok(text),
            Reads::Unsupported => {
                let message = format!("formatting field \"{}\" is only supported in to_char", self.written);
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
        };
        if !fields.set(field, value) {
            return Err(invalid(format!(
                "conflicting values for \"{}\" field in formatting string",
                self.written
            ))
            .with_detail("This value contradicts a previous setting for the same field type."));
        }
        let has_suffix = self.is_ordinal && !matches!(self.reads, Reads::Word(..));
        Ok(if has_suffix { &rest[beginning(rest, 2).len()..] } else { rest })
    }

    /// A number has exactly its pattern's width if another number follows at once.
    fn number<'s>(
        &self,
        mut text: &'s str,
        field: Field,
        width: usize,
        is_before_digits: bool,
        fields: &mut Fields,
    ) -> Result<(Field, i64, &'s str)> {
        if field == Field::ZoneHour {
            fields.is_west = text.starts_with('-');
            text = text.strip_prefix(['+', '-', ' ']).unwrap_or(text);
        }
        let start = skip_blanks(text);
        let is_fixed = is_before_digits && !self.is_unpadded && !self.is_ordinal;
        let shown = beginning(start, width);
        if is_fixed && start.len() < width {
            return Err(invalid(format!(
                "source string too short for \"{}\" formatting field",
                self.written
            )));
        }
        let digits = if is_fixed { shown } else { start };
        let (value, unread) = leading_integer(digits)
            .filter(|(_, unread)| !is_fixed || unread.is_empty())
            .ok_or_else(|| self.invalid_value(shown))?;
        let (value, rest) = (self.in_range(value)?, &start[digits.len() - unread.len()..]);
        let length = text.len() - rest.len();
        let scaled = |digits: usize| value * 10_i64.pow(digits.saturating_sub(length) as u32);
        let value = match field {
            Field::Millisecond => scaled(3),
            Field::Fraction => scaled(6),
            // A short year is the one nearest to 2020.
            Field::Year if width < 4 && length < 4 => match value {
                ..70 | 100..520 => value + 2000,
                70..100 => value + 1900,
                520..1000 => value + 1000,
                _ => value,
            },
            // Weekdays are counted from Sunday.
            Field::Weekday if self.name == "ID" => {
                if value >= 7 {
                    1
                } else {
                    value + 1
                }
            }
            _ => value,
        };
        match field {
            Field::Year => fields.year_digits = width,
            Field::Fraction if self.name != "US" => fields.precision = Some(width as u32),
            _ => {}
        }
        Ok((field, value, rest))
    }

    fn in_range(&self, value: i64) -> Result<i64> {
        i32::try_from(value).map(i64::from).map_err(|_| {
            let message = format!("value for \"{}\" in source string is out of range", self.written);
            Error::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
        })
    }

    fn invalid_value(&self, shown: &str) -> Error {
        invalid(format!("invalid value \"{shown}\" for \"{}\"", self.written))
    }
}

/// Splits a text into its leading integer and the rest. An integer with too many digits becomes `i64::MAX`.
fn leading_integer(text: &str) -> Option<(i64, &str)> {
    let sign = usize::from(text.starts_with(['+', '-']));
    let digits = text.bytes().skip(sign).take_while(u8::is_ascii_digit).count();
    let (number, rest) = text.split_at(sign + digits);
    (digits > 0).then(|| (number.parse().unwrap_or(i64::MAX), rest))
}
