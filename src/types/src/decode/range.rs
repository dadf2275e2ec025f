//! Ranges and multiranges from their text and binary forms.

use super::binary::{Reader, too_short};
use super::builder::{ColumnBuilder, InputStyle};
use crate::encode::range::{EMPTY, INCLUSIVE, UNBOUNDED};
use quiver_base::ranges::{Element, Range, RangeKind};
use quiver_base::{Error, Multirange, Result, SqlState};

/// Reads `[1,5)` or `empty`.
pub(super) fn parse(kind: &RangeKind, text: &str, style: &InputStyle) -> Result<Range> {
    let malformed = |detail: &str| {
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("malformed range literal: \"{text}\""))
            .with_detail(detail)
    };
    let trimmed = text.trim_ascii();
    if trimmed.eq_ignore_ascii_case("empty") {
        return Ok(Range(None));
    }
    let inside = trimmed.strip_prefix(['[', '(']);
    let mut rest = inside.ok_or_else(|| malformed("Missing left parenthesis or bracket."))?.chars();
    let mut next = || bound(&mut rest).ok_or_else(|| malformed("Unexpected end of input."));
    let (lower, ',') = next()? else { return Err(malformed("Missing comma after lower bound.")) };
    let (upper, end @ (']' | ')')) = next()? else { return Err(malformed("Too many commas.")) };
    if rest.next().is_some() {
        return Err(malformed("Junk after right parenthesis or bracket."));
    }
    let mut bounds = ColumnBuilder::new(&kind.element(), 2);
    for text in [lower, upper] {
        match text {
            Some(text) => bounds.append_text(&text, style)?,
            None => bounds.append_null(),
        }
    }
    finish(kind, bounds, [trimmed.starts_with('['), end == ']'])
}

/// Reads `{[1,5), [7,9)}`.
pub(super) fn parse_several(kind: &RangeKind, text: &str, style: &InputStyle) -> Result<Multirange> {
    let malformed = |detail: &str| {
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("malformed multirange literal: \"{text}\""))
            .with_detail(detail)
    };
    let inside = text.trim_ascii().strip_prefix('{').ok_or_else(|| malformed("Missing left brace."))?;
    let (mut rest, mut ranges) = (inside.trim_ascii_start(), Vec::new());
    while !(ranges.is_empty() && rest.starts_with('}')) {
        let mut after = rest.chars();
        match after.next() {
            Some('[' | '(') => {
                while bound(&mut after).ok_or_else(|| malformed("Unexpected end of input."))?.1 == ',' {}
            }
            _ if rest.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("empty")) => {
                after = rest[5..].chars()
            }
            _ => return Err(malformed("Expected range start.")),
        }
        ranges.push(parse(kind, &rest[..rest.len() - after.as_str().len()], style)?);
        rest = after.as_str().trim_ascii_start();
        let Some(next) = rest.strip_prefix(',') else { break };
        rest = next.trim_ascii_start();
    }
    match rest {
        "}" => Ok(ranges.into_iter().collect()),
        _ if rest.starts_with('}') => Err(malformed("Junk after closing right brace.")),
        _ => Err(malformed("Expected comma or end of multirange.")),
    }
}

/// Reads a count, and each range with its length.
pub(super) fn receive_several(kind: &RangeKind, bytes: &[u8]) -> Result<Multirange> {
    let mut reader = Reader::new(bytes);
    let ranges = (0..reader.i32()?.cast_unsigned()).map(|_| {
        let length = usize::try_from(reader.i32()?).map_err(|_| too_short())?;
        receive(kind, reader.take(length)?)
    });
    let all = ranges.collect::<Result<_>>()?;
    reader.end().map(|()| all)
}

/// The text of a bound unless it is left out, and the character that ends it.
fn bound(rest: &mut std::str::Chars<'_>) -> Option<(Option<String>, char)> {
    let (mut text, mut is_quoted) = (None::<String>, false);
    loop {
        let literal = match rest.next()? {
            end @ (',' | ']' | ')') if !is_quoted => return Some((text, end)),
            '\\' => rest.next(),
            '"' if is_quoted && rest.as_str().starts_with('"') => rest.next(),
            '"' => {
                is_quoted = !is_quoted;
                None
            }
            other => Some(other),
        };
        text.get_or_insert_default().extend(literal);
    }
}

/// Reads a byte of flags, and each finite bound with its length.
pub(super) fn receive(kind: &RangeKind, bytes: &[u8]) -> Result<Range> {
    let mut reader = Reader::new(bytes);
    let flags = reader.take(1)?[0];
    if flags & EMPTY != 0 {
        return reader.end().map(|()| Range(None));
    }
    let mut bounds = ColumnBuilder::new(&kind.element(), 2);
    for unbounded in UNBOUNDED {
        if flags & unbounded != 0 {
            bounds.append_null();
            continue;
        }
        let length = usize::try_from(reader.i32()?).map_err(|_| too_short())?;
        bounds.append_binary(reader.take(length)?)?;
    }
    reader.end()?;
    finish(kind, bounds, INCLUSIVE.map(|flag| flags & flag != 0))
}

fn finish(kind: &RangeKind, mut bounds: ColumnBuilder, is_inclusive: [bool; 2]) -> Result<Range> {
    let mut bounds = Element::from_array(&bounds.finish(), &kind.element())?;
    Range::new(kind, [bounds[0].take(), bounds[1].take()], is_inclusive)
}
