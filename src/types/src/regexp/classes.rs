//! Sets of characters: named classes as PostgreSQL has them in the C.UTF-8 locale, bracket expressions, and letters in either
//! case.

use super::syntax::{BRACKETS, CLASS, COLLATING, ESCAPE, RANGE, invalid};
use quiver_base::Result;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};
use std::collections::HashMap;
use std::sync::LazyLock;

const NAMES: [&str; 13] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "xdigit",
];

const BEFORE_SURROGATES: char = '\u{D7FF}';
const AFTER_SURROGATES: char = '\u{E000}';

/// How the C library's classes are written in terms of Unicode's. Digits of other scripts are letters to it.
fn written(name: &str) -> &'static str {
    match name {
        "alpha" => r"[\p{Alphabetic}\p{Nd}--0-9]",
        "alnum" => r"[\p{Alphabetic}\p{Nd}]",
        "ascii" => r"[\x00-\x7F]",
        "blank" => r"[ \t]",
        "cntrl" => r"\p{Cc}",
        "digit" => "[0-9]",
        "print" => r"[^\p{Cc}\p{Cn}\p{Zl}\p{Zp}]",
        "lower" => r"[\p{Lowercase}\u{1C5}\u{1C8}\u{1CB}\u{1F2}]",
        "upper" => r"[\p{Uppercase}\p{Lt}]",
        "space" => r"[\t-\r \u{1680}\u{2000}-\u{2006}\u{2008}-\u{200A}\u{2028}\u{2029}\u{205F}\u{3000}]",
        _ => "[0-9A-Fa-f]",
    }
}

/// A named class.
pub(super) fn named(name: &str) -> Option<&'static ClassUnicode> {
    static ALL: LazyLock<HashMap<&str, ClassUnicode>> = LazyLock::new(|| {
        let read = |name| match regex_syntax::parse(written(name)).map(|hir| hir.into_kind()) {
            Ok(HirKind::Class(Class::Unicode(class))) => class,
            _ => ClassUnicode::empty(),
        };
        let mut all: HashMap<&str, ClassUnicode> = NAMES.into_iter().map(|name| (name, read(name))).collect();
        let mut graph = all["print"].clone();
        graph.difference(&all["space"]);
        let mut punct = graph.clone();
        punct.difference(&all["alnum"]);
        let mut word = all["alnum"].clone();
        word.push(ClassUnicodeRange::new('_', '_'));
        all.extend([("graph", graph), ("punct", punct), ("word", word)]);
        all
    });
    ALL.get(name)
}

/// `\w`, `\d`, `\s` and their complements by their letter.
pub(super) fn shorthand(letter: char) -> Option<ClassUnicode> {
    let name = match letter.to_ascii_lowercase() {
        'w' => "word",
        'd' => "digit",
        's' => "space",
        _ => return None,
    };
    let mut class = named(name)?.clone();
    if letter.is_ascii_uppercase() {
        class.negate();
    }
    Some(class)
}

/// Whether a character is a letter, a digit or an underscore.
pub fn is_word(c: char) -> bool {
    if c.is_ascii() {
        return c.is_ascii_alphanumeric() || c == '_';
    }
    named("word").is_some_and(|word| contains(word, c))
}

/// Whether a class has a character.
pub fn contains(class: &ClassUnicode, c: char) -> bool {
    let ranges = class.ranges();
    let at = ranges.partition_point(|range| range.end() < c);
    ranges.get(at).is_some_and(|range| range.start() <= c)
}

pub(super) fn single(c: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(c, c)])
}

/// Adds the characters with the codes from `low` to `high`. No text has surrogates or codes beyond Unicode, so they are left out.
fn push_codes(class: &mut ClassUnicode, low: u32, high: u32) {
    let high = high.min(char::MAX.into());
    let first = char::from_u32(low).unwrap_or(AFTER_SURROGATES);
    let last = char::from_u32(high).unwrap_or(BEFORE_SURROGATES);
    if low <= high && first <= last {
        class.push(ClassUnicodeRange::new(first, last));
    }
}

/// Adds the lower-case and upper-case form of each letter to a class.
pub(super) fn in_either_case(class: &mut ClassUnicode) {
    const MAX: u32 = 10_000;
    let count: u32 =
        class.ranges().iter().map(|range| u32::from(range.end()) - u32::from(range.start())).sum();
    if count > MAX {
        // A class this large already has both cases of nearly every letter.
        return class.case_fold_simple();
    }
    let mut others = Vec::new();
    for range in class.ranges() {
        for c in range.start()..=range.end() {
            let one = |mut mapped: Box<dyn Iterator<Item = char>>| match (mapped.next(), mapped.next()) {
                (Some(other), None) if other != c => Some(ClassUnicodeRange::new(other, other)),
                _ => None,
            };
            others.extend(one(Box::new(c.to_lowercase())));
            others.extend(one(Box::new(c.to_uppercase())));
        }
    }
    class.union(&ClassUnicode::new(others));
}

/// An item of a bracket expression, or the meaning of an escape.
pub(super) enum Item {
    /// A code, which need not be that of a character.
    One(u32),
    /// A class.
    Many(ClassUnicode),
}

/// A bracket expression after its `[`: the class, and how many characters it was written with. `escape` reads what stands after a
/// backslash, where that means anything.
pub(super) fn bracket(
    text: &[char],
    has_escapes: bool,
    escape: impl Fn(&[char]) -> Result<(Item, usize)>,
) -> Result<(ClassUnicode, bool, usize)> {
    let mut at = 0;
    let negated = text.first() == Some(&'^');
    at += usize::from(negated);
    let mut class = ClassUnicode::empty();
    let first = at;
    loop {
        let c = *text.get(at).ok_or_else(|| invalid(BRACKETS))?;
        if c == ']' && at > first {
            // Unless these two share a range, `negate` takes them for the bounds of a gap and keeps both.
            if contains(&class, BEFORE_SURROGATES) && contains(&class, AFTER_SURROGATES) {
                class.push(ClassUnicodeRange::new(BEFORE_SURROGATES, AFTER_SURROGATES));
            }
            return Ok((class, negated, at + 1));
        }
        // A hyphen is literal only at either end.
        if c == '-' && at > first && text.get(at + 1) != Some(&']') {
            return Err(invalid(RANGE));
        }
        let (item, length) = item(&text[at..], has_escapes, &escape)?;
        at += length;
        let is_range = text.get(at) == Some(&'-') && text.get(at + 1).is_some_and(|next| *next != ']');
        match item {
            Item::Many(_) if is_range => return Err(invalid(RANGE)),
            Item::Many(many) => class.union(&many),
            Item::One(low) if is_range => {
                let (high, length) = self::item(&text[at + 1..], has_escapes, &escape)?;
                at += 1 + length;
                match high {
                    Item::One(high) if low <= high => push_codes(&mut class, low, high),
                    _ => return Err(invalid(RANGE)),
                }
            }
            Item::One(code) => push_codes(&mut class, code, code),
        }
    }
}

fn item(
    text: &[char],
    has_escapes: bool,
    escape: &impl Fn(&[char]) -> Result<(Item, usize)>,
) -> Result<(Item, usize)> {
    match text {
        ['[', kind @ ('.' | '=' | ':'), rest @ ..] => {
            let end =
                rest.windows(2).position(|pair| pair == [*kind, ']']).ok_or_else(|| invalid(BRACKETS))?;
            let name: String = rest[..end].iter().collect();
            let item = match kind {
                ':' => Item::Many(named(&name).ok_or_else(|| invalid(CLASS))?.clone()),
                _ => Item::One(collating(&name).ok_or_else(|| invalid(COLLATING))?.into()),
            };
            Ok((item, end + 4))
        }
        ['\\', rest @ ..] if has_escapes => {
            if rest.is_empty() {
                return Err(invalid(ESCAPE));
            }
            let (item, length) = escape(rest)?;
            Ok((item, length + 1))
        }
        [c, ..] => Ok((Item::One(u32::from(*c)), 1)),
        [] => Err(invalid(BRACKETS)),
    }
}

/// A character by itself or by its POSIX name.
fn collating(name: &str) -> Option<char> {
    let mut characters = name.chars();
    if let (Some(only), None) = (characters.next(), characters.next()) {
        return Some(only);
    }
    const NAMES: [(&str, char); 36] = [
        ("NUL", '\0'),
        ("tab", '\t'),
        ("newline", '\n'),
        ("carriage-return", '\r'),
        ("space", ' '),
        ("exclamation-mark", '!'),
        ("quotation-mark", '"'),
        ("number-sign", '#'),
        ("dollar-sign", '$'),
        ("percent-sign", '%'),
        ("ampersand", '&'),
        ("apostrophe", '\''),
        ("left-parenthesis", '('),
        ("right-parenthesis", ')'),
        ("asterisk", '*'),
        ("plus-sign", '+'),
        ("comma", ','),
        ("hyphen", '-'),
        ("hyphen-minus", '-'),
        ("period", '.'),
        ("full-stop", '.'),
        ("slash", '/'),
        ("colon", ':'),
        ("semicolon", ';'),
        ("less-than-sign", '<'),
        ("equals-sign", '='),
        ("greater-than-sign", '>'),
        ("question-mark", '?'),
        ("commercial-at", '@'),
        ("left-square-bracket", '['),
        ("backslash", '\\'),
        ("right-square-bracket", ']'),
        ("circumflex", '^'),
        ("underscore", '_'),
        ("vertical-line", '|'),
        ("tilde", '~'),
    ];
    NAMES.iter().find(|(known, _)| *known == name).map(|(_, c)| *c)
}
