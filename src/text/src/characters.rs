//! Classes and lower-case forms of characters, as PostgreSQL sees them in the locale C.UTF-8.
//!
//! They come from a table of our own, because stored lexemes must not change when Rust adopts another version of Unicode.

use std::sync::LazyLock;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Other,
    Letter,
    Mark,
    Space,
}

/// The first code point above the basic multilingual plane.
const PLANE_END: usize = 0x1_0000;

struct Table {
    /// The class and the lower-case form of each code point below `PLANE_END`.
    plane: Vec<(Class, u16)>,
    /// Sorted inclusive ranges of the code points above it.
    classes: Vec<(u32, u32, Class)>,
    /// Likewise, with the distance to the lower-case form.
    shifts: Vec<(u32, u32, i32)>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let plane = (0..=u16::MAX).map(|point| (Class::Other, point)).collect();
    let mut table = Table { plane, classes: Vec::new(), shifts: Vec::new() };
    for line in include_str!("../data/characters.txt").lines() {
        let (first, last, property) = range(line).expect("a line has two code points and a property");
        let in_plane = table.plane.get_mut(first as usize..=last as usize);
        let class = match property {
            "letter" => Class::Letter,
            "mark" => Class::Mark,
            "space" => Class::Space,
            shift => {
                let shift: i32 = shift.parse().expect("any other property is a number");
                match in_plane {
                    Some(points) => points.iter_mut().for_each(|it| it.1 = (i32::from(it.1) + shift) as u16),
                    None => table.shifts.push((first, last, shift)),
                }
                continue;
            }
        };
        match in_plane {
            Some(points) => points.iter_mut().for_each(|it| it.0 = class),
            None => table.classes.push((first, last, class)),
        }
    }
    table
});

fn range(line: &str) -> Option<(u32, u32, &str)> {
    let mut fields = line.split(' ');
    let mut point = || u32::from_str_radix(fields.next()?, 16).ok();
    Some((point()?, point()?, fields.next()?))
}

fn look_up<T: Copy>(ranges: &[(u32, u32, T)], c: char) -> Option<T> {
    let (first, _, value) = ranges.get(ranges.partition_point(|range| range.1 < c as u32))?;
    (*first <= c as u32).then_some(*value)
}

fn class(c: char) -> Class {
    match (c as usize) < PLANE_END {
        true => TABLE.plane[c as usize].0,
        false => look_up(&TABLE.classes, c).unwrap_or(Class::Other),
    }
}

/// Whether a character is a letter. The digits of scripts other than ASCII count as letters.
#[inline]
pub(crate) fn is_alphabetic(c: char) -> bool {
    if c.is_ascii() { c.is_ascii_alphabetic() } else { class(c) == Class::Letter }
}

/// Whether a character is a letter or a digit.
#[inline]
pub(crate) fn is_alphanumeric(c: char) -> bool {
    c.is_ascii_digit() || is_alphabetic(c)
}

/// Whether a character continues a word although it is not a letter, as a combining accent does.
#[inline]
pub(crate) fn is_mark(c: char) -> bool {
    !c.is_ascii() && class(c) == Class::Mark
}

/// Whether a character is white space. A no-break space is not.
#[inline]
pub(crate) fn is_space(c: char) -> bool {
    if c.is_ascii() { matches!(c, ' ' | '\t'..='\r') } else { class(c) == Class::Space }
}

/// The lower-case form of a character, which never depends on its neighbours.
#[inline]
pub(crate) fn lowercase(c: char) -> char {
    if c.is_ascii() {
        return c.to_ascii_lowercase();
    }
    let point = match (c as usize) < PLANE_END {
        true => u32::from(TABLE.plane[c as usize].1),
        false => (c as u32).wrapping_add_signed(look_up(&TABLE.shifts, c).unwrap_or(0)),
    };
    char::from_u32(point).unwrap_or(c)
}

/// Appends a text in lower case.
pub(crate) fn push_lowercase(text: &str, out: &mut String) {
    if text.is_ascii() {
        let start = out.len();
        out.push_str(text);
        out[start..].make_ascii_lowercase();
    } else {
        out.extend(text.chars().map(lowercase));
    }
}

/// Whether a letter belongs to one of the scripts of Chinese, Japanese and Korean.
pub(crate) fn is_cjk(c: char) -> bool {
    matches!(c as u32,
        0x1100..=0x11ff | 0x3130..=0x318f | 0xa960..=0xa97f | 0xac00..=0xd7ff | 0xffa0..=0xffdc // Hangul
        | 0x3041..=0x30ff | 0x31f0..=0x31ff | 0xff66..=0xff9f | 0x1b000..=0x1b16f // Kana
        | 0x3100..=0x312f | 0x31a0..=0x31bf // Bopomofo
        | 0x3005..=0x3007 | 0x3400..=0x4dbf | 0x4e00..=0x9fff | 0xf900..=0xfaff | 0x20000..=0x3ffff) // Han
}

/// Whether a letter belongs to the Thai, Lao, Myanmar or Khmer script.
pub(crate) fn is_southeast_asian(c: char) -> bool {
    matches!(c as u32, 0x0e00..=0x0eff | 0x1000..=0x109f | 0x1780..=0x17ff)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_those_of_the_c_library() {
        assert!("aÉж語٣𐐀".chars().all(is_alphabetic));
        assert!(!"1_€’😀\u{301}".chars().any(is_alphabetic));
        assert!(is_mark('\u{301}') && is_mark('\u{e0100}') && !is_mark('é'));
        assert!(is_space('\u{b}') && is_space('\u{2003}') && !is_space('\u{a0}'));
    }

    #[test]
    fn each_character_has_one_lower_case_form() {
        let mut lower = String::new();
        push_lowercase("İSTANBUL ΟΔΟΣ ẞ 𐐀", &mut lower);
        assert_eq!(lower, "istanbul οδοσ ß 𐐨");
    }
}
