//! Recognises the constants that are taken out of a statement tentatively. If one of them cannot be a parameter, the statement is
//! tried again with its other constants alone.

use super::{Constant, is_operator};

/// The analyser turns `ANY` or `ALL` over this many written items into an `IN` list, which partial indexes and joins handle better
/// than an array.
const WRITTEN_MAX: usize = 20;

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

/// An `ARRAY[…]` of integers or of quoted strings that starts at `at`, and where it ends.
pub(super) fn array_at(query: &str, at: usize) -> Option<(Constant<'_>, usize)> {
    let (word, rest) = query.get(at..)?.split_at_checked("array".len())?;
    let rest = rest.trim_ascii_start().strip_prefix('[').filter(|_| word.eq_ignore_ascii_case("array"))?;
    let (items, next) = rest.split_once(']').filter(|(_, next)| is_whole_operand(next))?;
    let is_quantified = query.get(..at)?.trim_ascii_end().ends_with('(');
    if is_quantified && items.split(',').count() <= WRITTEN_MAX {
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
