//! The parts of a JSON document that full-text search reads. Documents are scanned as they are written, without a tree.

use crate::json::raw::{as_text, elements};
use quiver_base::{Error, InterruptPace, Result, SqlState};
use quiver_types::decode::put_string;
use std::borrow::Cow;

/// The kinds of tokens of a document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Key,
    String,
    Number,
    Boolean,
    Space,
    /// Punctuation and `null`.
    Other,
}

/// The tokens of a valid document, as they are written.
fn tokens(mut rest: &str) -> impl Iterator<Item = (Kind, &str)> {
    std::iter::from_fn(move || {
        let bytes = rest.as_bytes();
        let run = |is_part: fn(&u8) -> bool| bytes.iter().take_while(|byte| is_part(byte)).count();
        let word = || run(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte));
        let (kind, length) = match bytes.first()? {
            b'"' => {
                let end = string_length(bytes);
                let is_key = bytes[end..].trim_ascii_start().starts_with(b":");
                (if is_key { Kind::Key } else { Kind::String }, end)
            }
            b'-' | b'0'..=b'9' => (Kind::Number, word()),
            b't' | b'f' => (Kind::Boolean, word()),
            b'n' => (Kind::Other, word()),
            byte if byte.is_ascii_whitespace() => (Kind::Space, run(u8::is_ascii_whitespace)),
            _ => (Kind::Other, 1),
        };
        let token;
        (token, rest) = rest.split_at_checked(length)?;
        Some((kind, token))
    })
}

/// The length of the string at the front, with its quotes.
fn string_length(bytes: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    bytes.len()
}

/// The kinds of tokens that go into a tsvector, one bit for each.
#[derive(Clone, Copy)]
pub(super) struct Selection(u8);

impl Selection {
    pub(super) const STRINGS: Selection = Selection(1 << Kind::String as u8);

    /// Reads the filter of `jsonb_to_tsvector`: a string, or an array of strings.
    pub(super) fn parse(filter: &str) -> Result<Selection> {
        let invalid = |message: &str| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
        let hint = r#"Possible values are: "string", "numeric", "boolean", "key", and "all"."#;
        let flags = match filter.as_bytes().first() {
            Some(b'{') => return Err(invalid("wrong flag type, only arrays and scalars are allowed")),
            Some(b'[') => elements(filter)?.collect(),
            _ => vec![filter],
        };
        let mut bits = 0;
        for flag in flags {
            let Some(flag) = as_text(flag)?.filter(|_| flag.starts_with('"')) else {
                return Err(invalid("flag array element is not a string").with_hint(hint));
            };
            let kinds: &[Kind] = match flag.to_ascii_lowercase().as_str() {
                "all" => &[Kind::Key, Kind::String, Kind::Number, Kind::Boolean],
                "key" => &[Kind::Key],
                "string" => &[Kind::String],
                "numeric" => &[Kind::Number],
                "boolean" => &[Kind::Boolean],
                _ => return Err(invalid(&format!("wrong flag in flag array: \"{flag}\"")).with_hint(hint)),
            };
            bits = kinds.iter().fold(bits, |bits, kind| bits | 1 << *kind as u8);
        }
        Ok(Selection(bits))
    }

    /// The selected texts of a document, in its order.
    pub(super) fn texts(self, document: &str) -> Result<Vec<Cow<'_, str>>> {
        let selected = tokens(document).filter(|(kind, _)| self.0 & 1 << *kind as u8 != 0);
        selected.filter_map(|(_, token)| as_text(token).transpose()).collect()
    }
}

/// Appends a document in which `change` has rewritten each string value. PostgreSQL writes such a `json` value without spaces.
pub(super) fn map_strings(
    document: &str,
    keeps_spaces: bool,
    mut change: impl FnMut(&str, &mut String) -> Result<()>,
    out: &mut String,
) -> Result<()> {
    let (mut changed, mut pace) = (String::new(), InterruptPace::default());
    for (kind, token) in tokens(document) {
        pace.step()?;
        match kind {
            Kind::Key => put_string(&as_text(token)?.unwrap_or_default(), out),
            Kind::String => {
                changed.clear();
                change(&as_text(token)?.unwrap_or_default(), &mut changed)?;
                put_string(&changed, out);
            }
            Kind::Space if !keeps_spaces => {}
            _ => out.push_str(token),
        }
    }
    Ok(())
}
