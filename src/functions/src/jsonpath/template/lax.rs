//! Reads a string by the rules of `to_date` and `to_timestamp`: separators need not match, and the string may end early.

use super::fields::{Field, Fields};
use super::{Part, Reads, Template, beginning, skip_blanks};
use quiver_base::{Error, Result, SqlState};
use quiver_types::calendar::DAY_US;

/// Returns the local time in microseconds since 1970, and the offset of its zone in seconds if the template has one.
pub(crate) fn read(text: &str, template: &str) -> Result<(i64, Option<i32>)> {
    let template = Template::parse_with(template, true)?;
    let (mut fields, mut rest, mut is_exact) = (Fields::default(), text, false);
    // The number of skipped characters for which the template has had no separator.
    let mut surplus = 0;
    let blanks = |rest: &mut &str| {
        let before = rest.len();
        *rest = skip_blanks(rest);
        (before - rest.len()).cast_signed()
    };
    for (at, part) in template.0.iter().enumerate() {
        if rest.is_empty() {
            break;
        }
        is_exact |= matches!(part, Part::Pattern(pattern) if pattern.reads == Reads::Nothing);
        if !is_exact && (at == 0 || matches!(part, Part::Pattern(_))) {
            surplus += blanks(&mut rest);
        }
        match part {
            Part::Pattern(pattern) => {
                // A separator may have taken the sign of a zone.
                let has_lost_sign = matches!(pattern.reads, Reads::Number(Field::ZoneHour, _))
                    && surplus > 0
                    && !rest.starts_with('+')
                    && text[..text.len() - rest.len()].ends_with('-');
                rest = pattern.read(rest, template.is_before_digits(at), &mut fields)?;
                fields.is_west |= has_lost_sign;
                surplus = if is_exact { 0 } else { blanks(&mut rest) };
            }
            Part::Separator(_) if !is_exact => {
                match rest.strip_prefix(|c: char| c.is_ascii_punctuation() || c.is_ascii_whitespace()) {
                    Some(after) => rest = after,
                    None => surplus -= 1,
                }
            }
            Part::Quoted(_) if surplus > 0 => surplus -= 1,
            _ => rest = &rest[beginning(rest, 1).len()..],
        }
    }
    (fields.is_dated, fields.is_timed) = (true, true);
    let found = fields.datetime(text)?;
    let local_us =
        i64::from(found.day.unwrap_or(0)).checked_mul(DAY_US).filter(|us| *us < i64::MAX - 2 * DAY_US);
    let local_us =
        local_us.ok_or_else(|| Error::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range"))?;
    Ok((local_us + found.time_us.unwrap_or(0), found.offset_s))
}
