//! Prepares the text of errors and notices for leaving the process: limits its size and removes Rust's `Debug` output.

use std::borrow::Cow;

/// The maximum size of one field of an error or a notice.
const FIELD_BYTES_MAX: usize = 8_000;
/// The bytes that are kept from the end of a longer field. Many messages give their reason after a quoted value.
const TAIL_BYTES: usize = 500;
/// Marks the place where text was left out.
const OMISSION: &str = "...";

/// Returns the text, shortened in the middle if it is too long for a field of an error or a notice.
pub fn bounded_field(text: &str) -> Cow<'_, str> {
    if text.len() <= FIELD_BYTES_MAX {
        return Cow::Borrowed(text);
    }
    let head = &text[..text.floor_char_boundary(FIELD_BYTES_MAX - TAIL_BYTES - OMISSION.len())];
    let tail = &text[text.ceil_char_boundary(text.len() - TAIL_BYTES)..];
    Cow::Owned([head, OMISSION, tail].concat())
}

/// Returns a library's error message or a panic's message up to the first value that was formatted with `{:?}`.
///
/// Such a value is recognised by its form: a capitalised type name followed by `(` or ` {`.
pub fn without_debug_output(text: &str) -> Cow<'_, str> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    for (at, _) in text.match_indices(['(', '{']) {
        let is_struct = text[at..].starts_with('{');
        let before = if is_struct { text[..at].strip_suffix(' ').unwrap_or("") } else { &text[..at] };
        let (kept, name) = before.split_at(before.trim_end_matches(is_in_name).len());
        // SQL functions are often written in capitals, as in `GCD(1, 2)`.
        let is_type_name = name.starts_with(|c: char| c.is_ascii_uppercase())
            && (is_struct || name.contains(|c: char| c.is_ascii_lowercase()));
        if is_type_name {
            let kept = kept.trim_end_matches([' ', '\n', ':', ',', '\'', '"', '`', '[', '(']);
            return Cow::Owned(if kept.is_empty() { "internal error".to_owned() } else { kept.to_owned() });
        }
    }
    Cow::Borrowed(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_field_keeps_its_beginning_and_its_end() {
        assert_eq!(bounded_field(&"x".repeat(FIELD_BYTES_MAX)).len(), FIELD_BYTES_MAX);
        for padding in ["", "a", "ab"] {
            let text = format!("value \"{padding}{}{padding}\" is out of range", "漢".repeat(1 << 20));
            let bounded = bounded_field(&text);
            assert!(bounded.len() <= FIELD_BYTES_MAX && bounded.contains(OMISSION));
            assert!(bounded.starts_with("value \"") && bounded.ends_with("\" is out of range"));
        }
    }

    #[test]
    fn a_message_ends_before_debug_output() {
        for (text, expected) in [
            ("Unsupported LIMIT expression: Some(Call(Call { f: 1 }))", "Unsupported LIMIT expression"),
            ("Invalid window expression 'Column { name: \"a\" }'", "Invalid window expression"),
            ("no plan for [ScalarUDF {\n    inner: 1,\n}]", "no plan for"),
            ("Role { id: 1 }", "internal error"),
        ] {
            assert_eq!(without_debug_output(text), expected);
        }
        for text in ["Overflow in GCD(1, 2)", "function abs(text) (as in é(1))", "Array value {1,2}", "{"] {
            assert_eq!(without_debug_output(text), text);
        }
    }
}
