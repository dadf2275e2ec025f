//! Values of settings: checked when set, printed as SHOW prints them.

use super::kind::{Definition, Kind, Special, Unit};
use super::table::MESSAGE_LEVELS;
use quiver_base::Cut;
use quiver_base::{Error, Result, SqlState};
use quiver_types::calendar::Zone;
use quiver_types::calendar::posix_offset_s;
use quiver_types::decode::bool_word;
use quiver_types::encoding::Encoding;

/// Checks a value and brings it to the form that is kept: numbers in base units, words in their usual case.
pub(super) fn canonical(definition: &Definition, value: &str) -> Result<String> {
    let name = definition.name;
    match definition.kind {
        Kind::Bool => match bool_word(value.trim()) {
            Some(on) => Ok(if on { "on" } else { "off" }.to_owned()),
            None => Err(invalid(format!("parameter \"{name}\" requires a Boolean value"))),
        },
        Kind::Int { min, max, unit } => int(name, value, min, max, unit),
        Kind::Real { min, max } => real(name, value, min, max),
        Kind::Delay { max } => {
            let microseconds = (in_base_unit(name, value, Unit::Milliseconds)? * 1_000.0).round();
            real(name, &(microseconds / 1_000.0).to_string(), 0.0, max)
        }
        // PostgreSQL takes two more message levels, which it does not list.
        Kind::Enum(MESSAGE_LEVELS) if value.eq_ignore_ascii_case("debug") => Ok("debug2".to_owned()),
        Kind::Enum(MESSAGE_LEVELS) if value.eq_ignore_ascii_case("info") => Ok("info".to_owned()),
        Kind::Enum(words) => word(name, value, words),
        Kind::Text if name == "application_name" => {
            Ok(value.chars().map(|c| if (' '..='~').contains(&c) { c } else { '?' }).take(63).collect())
        }
        Kind::Text => Ok(value.to_owned()),
        Kind::Special(special) => match special {
            Special::TimeZone => zone(name, value).map(|zone| match zone {
                Zone::Posix(_) => value.trim().to_ascii_uppercase(),
                zone => zone.name(),
            }),
            Special::DateStyle => date_style(value, definition.default, definition.default),
            Special::ClientEncoding => encoding(name, value),
            Special::SessionToken if value.is_empty() || Cut::of_token(value).is_some() => {
                Ok(value.to_owned())
            }
            Special::SessionToken => Err(refused(name, value).with_detail("It is no token of a session.")),
            Special::RelationKinds => relation_kinds(name, value),
            Special::SearchPath => match split_identifiers(value) {
                Some(_) => Ok(value.to_owned()),
                None => Err(refused(name, value).with_detail("List syntax is invalid.")),
            },
        },
    }
}

fn relation_kinds(name: &str, value: &str) -> Result<String> {
    let kinds = split_identifiers(value)
        .ok_or_else(|| refused(name, value).with_detail("List syntax is invalid."))?;
    let is_known = |kind: &str| ["view", "foreign-table"].iter().any(|it| it.eq_ignore_ascii_case(kind));
    match kinds.iter().find(|kind| !is_known(kind)) {
        Some(kind) => Err(refused(name, value).with_detail(format!("Unrecognized key word: \"{kind}\"."))),
        None => Ok(value.to_owned()),
    }
}

/// A kept value as SHOW prints it.
pub(super) fn shown(definition: &Definition, kept: &str) -> String {
    if let (Kind::Delay { .. }, Ok(milliseconds)) = (definition.kind, kept.parse::<f64>())
        && milliseconds > 0.0
    {
        return match milliseconds.fract() == 0.0 {
            true => format!("{milliseconds}ms"),
            false => format!("{}us", (milliseconds * 1_000.0).round()),
        };
    }
    let Kind::Int { unit, .. } = definition.kind else { return kept.to_owned() };
    let Ok(number) = kept.parse::<i64>() else { return kept.to_owned() };
    // Use the largest unit in which the value is a whole number.
    let mut amounts = unit.suffixes().iter().map(|(factor, suffix)| (number as f64 / factor, suffix));
    let whole = amounts.rfind(|(amount, _)| number > 0 && amount.fract() == 0.0);
    whole.map_or_else(|| number.to_string(), |(amount, suffix)| format!("{amount}{suffix}"))
}

impl Unit {
    /// Factors of the base unit, ascending.
    fn suffixes(self) -> &'static [(f64, &'static str)] {
        match self {
            Unit::None => &[],
            Unit::Milliseconds => &[
                (0.001, "us"),
                (1.0, "ms"),
                (1_000.0, "s"),
                (60_000.0, "min"),
                (3_600_000.0, "h"),
                (86_400_000.0, "d"),
            ],
            Unit::Seconds => &[
                (0.000_001, "us"),
                (0.001, "ms"),
                (1.0, "s"),
                (60.0, "min"),
                (3_600.0, "h"),
                (86_400.0, "d"),
            ],
            Unit::Blocks => &[
                (1.0 / 8_192.0, "B"),
                (0.125, "kB"),
                (128.0, "MB"),
                (131_072.0, "GB"),
                (134_217_728.0, "TB"),
            ],
            Unit::Kilobytes => &[
                (1.0 / 1_024.0, "B"),
                (1.0, "kB"),
                (1_024.0, "MB"),
                (1_048_576.0, "GB"),
                (1_073_741_824.0, "TB"),
            ],
        }
    }

    fn hint(self) -> Option<&'static str> {
        match self {
            Unit::None => None,
            Unit::Milliseconds | Unit::Seconds => {
                Some("Valid units for this parameter are \"us\", \"ms\", \"s\", \"min\", \"h\", and \"d\".")
            }
            Unit::Kilobytes | Unit::Blocks => {
                Some("Valid units for this parameter are \"B\", \"kB\", \"MB\", \"GB\", and \"TB\".")
            }
        }
    }

    /// The base unit as pg_settings shows it.
    pub fn base(self) -> Option<&'static str> {
        match self {
            Unit::None => None,
            Unit::Milliseconds => Some("ms"),
            Unit::Seconds => Some("s"),
            Unit::Kilobytes => Some("kB"),
            Unit::Blocks => Some("8kB"),
        }
    }
}

/// Reads a number with an optional unit.
fn in_base_unit(name: &str, value: &str, unit: Unit) -> Result<f64> {
    let trimmed = value.trim();
    // The unit is found from the end, because an exponent has a letter too.
    let (number, suffix) = trimmed.split_at(trimmed.trim_end_matches(char::is_alphabetic).len());
    let number = number.trim_end().parse::<f64>().map_err(|_| refused(name, value))?;
    let factor = match suffix {
        "" => 1.0,
        _ => match unit.suffixes().iter().find(|(_, known)| *known == suffix) {
            Some((factor, _)) => *factor,
            None => {
                let error = refused(name, value);
                return Err(match unit.hint() {
                    Some(hint) => error.with_hint(hint),
                    None => error,
                });
            }
        },
    };
    Ok(number * factor)
}

fn int(name: &str, value: &str, min: i64, max: i64, unit: Unit) -> Result<String> {
    let scaled = in_base_unit(name, value, unit)?.round();
    if !(min as f64..=max as f64).contains(&scaled) {
        let base = unit.base().map(|base| format!(" {base}")).unwrap_or_default();
        return Err(invalid(format!(
            "{scaled}{base} is outside the valid range for parameter \"{name}\" ({min} .. {max})"
        )));
    }
    Ok((scaled as i64).to_string())
}

fn real(name: &str, value: &str, min: f64, max: f64) -> Result<String> {
    let number: f64 = value.trim().parse().map_err(|_| refused(name, value))?;
    if !(min..=max).contains(&number) {
        return Err(invalid(format!(
            "{number} is outside the valid range for parameter \"{name}\" ({min} .. {max})"
        )));
    }
    Ok(number.to_string())
}

fn word(name: &str, value: &str, words: &[&str]) -> Result<String> {
    let trimmed = value.trim();
    if let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(trimmed)) {
        return Ok((*word).to_owned());
    }
    // An enum that includes on and off accepts every spelling of a boolean.
    let flag = bool_word(trimmed).map(|on| if on { "on" } else { "off" });
    match flag.filter(|flag| words.contains(flag)) {
        Some(flag) => Ok(flag.to_owned()),
        None => Err(refused(name, value).with_hint(format!("Available values: {}.", words.join(", ")))),
    }
}

/// A time zone as SET takes it: a name or an offset.
pub(super) fn zone(name: &str, value: &str) -> Result<Zone> {
    let trimmed = value.trim();
    if let Some(zone) = Zone::named(trimmed) {
        return Ok(zone);
    }
    // A plain number is hours east of UTC. An offset with minutes follows POSIX, where positive is west.
    let east_s = match trimmed.parse::<f64>() {
        Ok(hours) if hours.abs() < 168.0 => (hours * 3_600.0) as i32,
        _ => -posix_offset_s(trimmed)
            .and_then(|west_s| i32::try_from(west_s).ok())
            .ok_or_else(|| refused(name, value))?,
    };
    // The names of the Etc/GMT zones have the opposite sign.
    let whole = || Zone::named(&format!("Etc/GMT{:+}", -east_s / 3_600)).filter(|_| east_s % 3_600 == 0);
    Ok(if east_s == 0 { Zone::UTC } else { whole().unwrap_or(Zone::Fixed(east_s)) })
}

/// A format or an order that the value leaves out stays as in `current`, or after the word `default` as in `initial`.
pub(super) fn date_style(value: &str, current: &str, initial: &str) -> Result<String> {
    let (mut format, mut order, mut others) = (None, None, current);
    for part in value.split(',').map(str::trim) {
        let earlier_format = format;
        match part.to_ascii_lowercase().as_str() {
            "default" => others = initial,
            "iso" => format = Some("ISO"),
            "sql" => format = Some("SQL"),
            "postgres" | "postgresql" => format = Some("Postgres"),
            "german" => (format, order) = (Some("German"), order.or(Some("DMY"))),
            "mdy" | "us" | "noneuro" | "noneuropean" => order = Some("MDY"),
            "dmy" | "euro" | "european" => order = Some("DMY"),
            "ymd" => order = Some("YMD"),
            _ => {
                return Err(
                    refused("DateStyle", value).with_detail(format!("Unrecognized key word: \"{part}\"."))
                );
            }
        }
        // PostgreSQL also refuses two orders, but released versions take the last of them.
        if earlier_format.is_some_and(|earlier| Some(earlier) != format) {
            return Err(refused("DateStyle", value).with_detail("Conflicting \"datestyle\" specifications."));
        }
    }
    let others = others.split_once(", ").unwrap_or_default();
    Ok(format!("{}, {}", format.unwrap_or(others.0), order.unwrap_or(others.1)))
}

fn encoding(name: &str, value: &str) -> Result<String> {
    match Encoding::named(value) {
        Some(encoding) if encoding.is_known() => Ok(encoding.name.to_owned()),
        Some(encoding) => {
            let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
            Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_detail(format!("Conversion between {} and UTF8 is not supported.", encoding.name)))
        }
        None => Err(refused(name, value)),
    }
}

/// Identifiers between commas: folded to lower case unless quoted. `None`: malformed.
pub(super) fn split_identifiers(list: &str) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut rest = list.trim();
    while !rest.is_empty() {
        let name;
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut text = String::new();
            let mut characters = quoted.char_indices().peekable();
            let end = loop {
                match characters.next()? {
                    (_, '"') if characters.peek().is_some_and(|(_, c)| *c == '"') => {
                        characters.next();
                        text.push('"');
                    }
                    (at, '"') => break at,
                    (_, c) => text.push(c),
                }
            };
            name = text;
            rest = quoted[end + 1..].trim_start();
        } else {
            let end = rest.find(',').unwrap_or(rest.len());
            name = rest[..end].trim_end().to_ascii_lowercase();
            if name.is_empty() || name.contains(char::is_whitespace) {
                return None;
            }
            rest = &rest[end..];
        }
        names.push(name);
        match rest.strip_prefix(',') {
            Some(after) if after.trim().is_empty() => return None,
            Some(after) => rest = after.trim_start(),
            None if rest.is_empty() => {}
            None => return None,
        }
    }
    Some(names)
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn refused(name: &str, value: &str) -> Error {
    invalid(format!("invalid value for parameter \"{name}\": \"{value}\""))
}
