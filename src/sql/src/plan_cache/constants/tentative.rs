//! Recognises the constants that are taken out of a statement tentatively. If one of them cannot be a parameter, the statement is
//! tried again with its other constants alone.

use super::clauses::{Clause, SelectList};
use super::{Constant, integer_at, is_operator, is_vector, string_at, value_at};

/// The analyser turns `ANY` or `ALL` over this many written items into an `IN` list, which partial indexes and joins handle better
/// than an array.
const WRITTEN_MAX: usize = 20;

/// A shorter constructor with a cast is planned quickly enough.
const CAST_BYTES_MIN: usize = 256;

/// A shorter string in brackets may well be JSON or a range.
const VECTOR_BYTES_MIN: usize = 64;

/// A string that starts at `at` and looks like an embedding, such as the argument of a search function, and where it ends.
pub(super) fn long_vector_at(query: &str, at: usize) -> Option<(Constant<'_>, usize)> {
    let (inner, end) = string_at(query, at)?;
    let has_prefix = query.get(..at)?.ends_with(|it: char| it.is_alphanumeric() || matches!(it, '_' | '&'));
    (inner.len() >= VECTOR_BYTES_MIN && !has_prefix && is_vector(inner))
        .then_some((Constant::Vector(inner), end))
}

/// The constant with which an item of a select list begins at `at`, and where it ends.
pub(super) fn selected_at(query: &str, at: usize, list: SelectList) -> Option<(Constant<'_>, usize)> {
    // The 1 of `1 - distance` stays, because the planner has to know it to use an index.
    let is_item =
        |(_, end): &(_, usize)| !query[*end..].trim_ascii_start().bytes().next().is_some_and(is_operator);
    integer_at(query, at).filter(is_item).or_else(|| match (value_at(query, at)?, list) {
        (found, SelectList::Inserted) => Some(found),
        ((Constant::Value(text), end), SelectList::Inner) => {
            let is_cast = query.get(end..)?.trim_ascii_start().starts_with("::");
            Some((if is_cast { Constant::Value(text) } else { Constant::String(text) }, end))
        }
        _ => None,
    })
}

/// An array of `unnest` or the words of a text search that start at `at`, and where they end.
pub(super) fn argument_at(query: &str, at: usize, clause: Clause) -> Option<(Constant<'_>, usize)> {
    let Some((inner, end)) = string_at(query, at) else { return constructor_at(query, at, 0) };
    // The configuration of a text search comes first, and stays as written so that it matches an index.
    let next = if clause == Clause::SearchWords { ")" } else { "::" };
    query.get(end..)?.trim_ascii_start().starts_with(next).then_some((Constant::Text(inner), end))
}

/// A number with a fraction or an exponent that starts at `at`, and where it ends.
pub(super) fn fraction_at(query: &str, at: usize) -> Option<(Constant<'_>, usize)> {
    let rest = query.get(at..)?;
    let is_part = |(place, byte): &(usize, u8)| match byte {
        b'+' | b'-' => *place == 0 || rest.as_bytes()[place - 1].eq_ignore_ascii_case(&b'e'),
        byte => byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_'),
    };
    let (number, next) = rest.split_at(rest.bytes().enumerate().take_while(is_part).count());
    // A numeric has no negative zero.
    let is_plain = number.contains(['.', 'e', 'E'])
        && number.parse().is_ok_and(|value: f64| value != 0.0 || !value.is_sign_negative());
    (is_plain && is_whole_operand(next)).then_some((Constant::Fraction(number), at + number.len()))
}

/// A compared `ARRAY[…]` that starts at `at`, and where it ends.
pub(super) fn array_at(query: &str, at: usize) -> Option<(Constant<'_>, usize)> {
    let is_quantified = query.get(..at)?.trim_ascii_end().ends_with('(');
    constructor_at(query, at, if is_quantified { WRITTEN_MAX + 1 } else { 0 })
}

/// An `ARRAY[…]` of at least `items_min` integers or quoted strings that starts at `at`, and where it ends.
fn constructor_at(query: &str, at: usize, items_min: usize) -> Option<(Constant<'_>, usize)> {
    let (word, rest) = query.get(at..)?.split_at_checked("array".len())?;
    let rest = rest.trim_ascii_start().strip_prefix('[').filter(|_| word.eq_ignore_ascii_case("array"))?;
    if let Some((items, count, next)) = cast_strings(rest).filter(|(items, ..)| items.len() >= CAST_BYTES_MIN)
    {
        return (count >= items_min).then_some((Constant::CastStrings(items), query.len() - next.len()));
    }
    let (items, next) = rest.split_once(']').filter(|(_, next)| is_whole_operand(next))?;
    if items.split(',').count() < items_min {
        return None;
    }
    let all = |test: fn(&str) -> bool| items.split(',').map(str::trim_ascii).all(test);
    let constant = match () {
        () if all(|item| item.parse::<i32>().is_ok()) => Constant::Integers(items),
        () if all(|item| item.parse::<i64>().is_ok()) => Constant::Bigints(items),
        () if all(is_plain_string) => Constant::Strings(items),
        () => return None,
    };
    Some((constant, query.len() - next.len()))
}

/// The items of a constructor that has only plain strings and is followed by a cast, their number, and the text behind its bracket.
/// Drivers that interpolate parameters write a batch of vectors in this way.
fn cast_strings(text: &str) -> Option<(&str, usize, &str)> {
    let (mut rest, mut count) = (text, 0);
    loop {
        let (inner, after) = rest.trim_ascii_start().strip_prefix('\'')?.split_once('\'')?;
        if inner.contains(['"', '\\']) {
            return None;
        }
        (rest, count) = (after.trim_ascii_start(), count + 1);
        if let Some(next) = rest.strip_prefix(']') {
            let items = &text[..text.len() - rest.len()];
            return next.trim_ascii_start().starts_with("::").then_some((items, count, next));
        }
        rest = rest.strip_prefix(',')?;
    }
}

/// The text of an array with the items of a constructor.
pub(super) fn array_text(items: &str) -> String {
    format!("{{{}}}", items.replace('\'', "\""))
}

/// Whether a literal means the same between double quotes in the text of an array.
fn is_plain_string(item: &str) -> bool {
    let inner = item.strip_prefix('\'').and_then(|item| item.strip_suffix('\''));
    inner.is_some_and(|inner| !inner.contains(['\'', '"', '\\']))
}

/// Whether what follows a constant leaves it as it is. An operator, a cast or a subscript could treat a parameter differently.
fn is_whole_operand(next: &str) -> bool {
    let next = next.trim_ascii_start().bytes().next();
    next.is_none_or(|byte| !is_operator(byte) && !matches!(byte, b':' | b'['))
}
