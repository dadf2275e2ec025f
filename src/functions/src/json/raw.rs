//! Splits JSON text into its parts without building a tree or copying. The text must already have been validated as JSON.

use quiver_base::{Error, Result, SqlState};
use quiver_types::decode::unescaped_length;
use std::borrow::Cow;

fn wrong(message: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The items of an array.
pub(crate) fn elements(text: &str) -> Result<Parts<'_>> {
    let text = text.trim_ascii_start();
    match text.as_bytes().first() {
        Some(b'[') => Ok(Parts { text, at: 1 }),
        Some(b'{') => Err(wrong("cannot extract elements from an object")),
        _ => Err(wrong("cannot extract elements from a scalar")),
    }
}

/// The items of an array from the one that begins at an offset.
pub(super) fn elements_from(text: &str, offset: usize) -> Parts<'_> {
    Parts { text, at: offset }
}

/// The keys and values of an object.
pub(crate) fn members(text: &str) -> Result<impl Iterator<Item = (&str, &str)> + Clone> {
    let text = text.trim_ascii_start();
    let mut parts = match text.as_bytes().first() {
        Some(b'{') => Parts { text, at: 1 },
        Some(b'[') => return Err(wrong("cannot call json_object_keys on an array")),
        _ => return Err(wrong("cannot call json_object_keys on a scalar")),
    };
    Ok(std::iter::from_fn(move || Some((parts.next()?, parts.next()?))))
}

/// Iterates over the parts between the commas and colons of an array or an object.
#[derive(Clone, Debug)]
pub(crate) struct Parts<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Iterator for Parts<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let bytes = self.text.as_bytes();
        let is_between = |byte: &u8| matches!(byte, b',' | b':' | ..=b' ');
        let start = self.at + bytes[self.at..].iter().position(|byte| !is_between(byte))?;
        let value = &bytes[start..];
        let ends_word = |byte: &u8| is_between(byte) || matches!(byte, b']' | b'}');
        self.at = start
            + match value[0] {
                b']' | b'}' => return None,
                b'"' => string_end(value, 0),
                b'[' | b'{' => container_end(value),
                _ => value.iter().position(ends_word).unwrap_or(value.len()),
            };
        self.text.get(start..self.at)
    }
}

/// The position just after the string whose opening quote is at `start`.
pub(super) fn string_end(bytes: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(rest) = bytes.get(at..) {
        at += unescaped_length(rest);
        match bytes.get(at) {
            Some(b'"') => return at + 1,
            Some(b'\\') => at += 2,
            _ => at += 1,
        }
    }
    bytes.len()
}

/// The length of the array or object that the bytes begin with.
fn container_end(bytes: &[u8]) -> usize {
    let (mut at, mut depth) = (1, 1_usize);
    while let Some(byte) = bytes.get(at).filter(|_| depth > 0) {
        match byte {
            b'"' => at = string_end(bytes, at) - 1,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    at
}

/// A part as JSON.
pub(crate) fn as_written(part: &str) -> Result<Option<Cow<'_, str>>> {
    Ok(Some(Cow::Borrowed(part)))
}

/// A string without its quotes, NULL for null, anything else as it is written.
pub(crate) fn as_text(part: &str) -> Result<Option<Cow<'_, str>>> {
    let invalid = |_| Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json");
    match part.strip_prefix('"').and_then(|part| part.strip_suffix('"')) {
        Some(text) if !text.contains('\\') => Ok(Some(Cow::Borrowed(text))),
        Some(_) => match serde_json::from_str::<String>(part).map_err(invalid)? {
            text if text.contains('\0') => {
                Err(Error::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
                    .with_detail("\\u0000 cannot be converted to text."))
            }
            text => Ok(Some(Cow::Owned(text))),
        },
        None => Ok((part != "null").then_some(Cow::Borrowed(part))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_as_written() {
        let items: Vec<_> =
            elements(r#" [1 ,{"a": [2, "]"]}, "x,\"]\\", null ]"#).expect("an array").collect();
        assert_eq!(items, ["1", r#"{"a": [2, "]"]}"#, r#""x,\"]\\""#, "null"]);
        let pairs: Vec<_> = members(r#"{"a:": {"b": 1}, "c" : "d"}"#).expect("an object").collect();
        assert_eq!(pairs, [("\"a:\"", "{\"b\": 1}"), ("\"c\"", "\"d\"")]);
        assert_eq!(elements("[]").expect("an array").count(), 0);
        assert!(elements("{}").is_err());
        assert!(members("3").is_err());
        assert_eq!(as_text(r#""a\nb""#).expect("a string").as_deref(), Some("a\nb"));
        assert_eq!(as_text("null").expect("null"), None);
    }
}
