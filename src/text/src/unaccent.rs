//! Removes accents and spells out ligatures and signs, by the rules of PostgreSQL's extension `unaccent`.

use std::borrow::Cow;
use std::sync::LazyLock;

/// Each character that has a replacement, in the order of the characters. None of them is ASCII.
static RULES: LazyLock<Vec<(char, &'static str)>> = LazyLock::new(|| {
    let rule = |line: &'static str| {
        let mut characters = line.chars();
        Some((characters.next()?, characters.as_str().trim_start_matches('\t')))
    };
    let mut rules: Vec<_> = include_str!("../data/unaccent/rules.tsv").lines().filter_map(rule).collect();
    rules.sort_unstable();
    rules
});

/// The text without accents. The result is borrowed if and only if no rule applied.
pub fn unaccent(text: &str) -> Cow<'_, str> {
    let (mut plain, mut copied) = (String::new(), 0);
    for (at, character) in text.char_indices().filter(|(_, character)| !character.is_ascii()) {
        if let Ok(rule) = RULES.binary_search_by_key(&character, |(from, _)| *from) {
            plain.push_str(&text[copied..at]);
            plain.push_str(RULES[rule].1);
            copied = at + character.len_utf8();
        }
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(plain + &text[copied..]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_letters_and_signs_and_removes_combining_marks() {
        assert_eq!(unaccent("Hôtel Œuvre straße ¼ © e\u{301}!"), "Hotel OEuvre strasse 1/4 (C) e!");
        assert!(matches!(unaccent("plain 日本語"), Cow::Borrowed(_)));
        assert!(matches!(unaccent("\u{301}"), Cow::Owned(text) if text.is_empty()));
    }

    #[test]
    fn no_rule_is_skipped_as_ascii() {
        assert!(RULES.iter().all(|(from, _)| !from.is_ascii()));
    }
}
