//! Validates json, which is kept as written, and converts jsonb to PostgreSQL's canonical text: keys sorted by length and then by
//! bytes, the last of duplicate keys kept, one space after `:` and `,`, and numbers formatted as numeric.

use quiver_base::numeric::Numeric;
use quiver_base::{Error, Result, SqlState};
use std::borrow::Cow;
use std::ops::Range;

/// Deeper nesting is refused, so that reading it cannot exhaust the stack.
const DEPTH_MAX: usize = 1_000;

/// Fails with 22P02 if a text is not JSON.
pub fn check_json(text: &str) -> Result<()> {
    Parser::new(text, false).document().map(|_| ())
}

/// The canonical text of a jsonb.
pub fn canonical_jsonb(text: &str) -> Result<String> {
    Parser::new(text, true).document()
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    canonical: bool,
    depth: usize,
    /// The members of all objects that are open. Each has its key, and the place of its key and value in the output.
    members: Vec<(Cow<'a, str>, Range<usize>)>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, canonical: bool) -> Self {
        Parser { text, at: 0, canonical, depth: 0, members: Vec::new() }
    }

    fn document(mut self) -> Result<String> {
        let mut out = String::with_capacity(if self.canonical { self.text.len() } else { 0 });
        self.value(&mut out)?;
        self.space();
        if self.at == self.text.len() { Ok(out) } else { Err(self.unexpected("end of input")) }
    }

    fn value(&mut self, out: &mut String) -> Result<()> {
        self.space();
        match self.peek() {
            Some(b'{') => self.nested(out, Self::object),
            Some(b'[') => self.nested(out, Self::array),
            Some(b'"') => self.string(out).map(drop),
            Some(b'-' | b'0'..=b'9') => self.number(out),
            _ => self.word(out),
        }
    }

    fn nested(&mut self, out: &mut String, read: fn(&mut Self, &mut String) -> Result<()>) -> Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        self.at += 1;
        read(self, out)?;
        self.depth -= 1;
        Ok(())
    }

    /// Writes the members as they come, and sorts them afterwards if that is necessary.
    fn object(&mut self, out: &mut String) -> Result<()> {
        self.put("{", out);
        let first = self.members.len();
        self.space();
        if self.peek() == Some(b'}') {
            self.at += 1;
        } else {
            loop {
                self.space();
                if self.peek() != Some(b'"') {
                    return Err(self.unexpected("string"));
                }
                let start = out.len();
                let key = self.string(out)?;
                self.space();
                self.expect(b':', "\":\"")?;
                self.put(": ", out);
                self.value(out)?;
                if self.canonical {
                    self.members.push((key, start..out.len()));
                }
                self.space();
                if self.comma_or(b'}')? {
                    break;
                }
                self.put(", ", out);
            }
        }
        sort_members(&mut self.members[first..], out);
        self.members.truncate(first);
        self.put("}", out);
        Ok(())
    }

    fn array(&mut self, out: &mut String) -> Result<()> {
        self.put("[", out);
        self.space();
        if self.peek() == Some(b']') {
            self.at += 1;
        } else {
            loop {
                self.value(out)?;
                self.space();
                if self.comma_or(b']')? {
                    break;
                }
                self.put(", ", out);
            }
        }
        self.put("]", out);
        Ok(())
    }

    fn put(&self, text: &str, out: &mut String) {
        if self.canonical {
            out.push_str(text);
        }
    }

    /// Whether the end came, and not a comma.
    fn comma_or(&mut self, end: u8) -> Result<bool> {
        match self.peek() {
            Some(b',') => {
                self.at += 1;
                Ok(false)
            }
            Some(byte) if byte == end => {
                self.at += 1;
                Ok(true)
            }
            _ => Err(self.unexpected(&format!("\",\" or \"{}\"", char::from(end)))),
        }
    }

    fn expect(&mut self, byte: u8, what: &str) -> Result<()> {
        if self.peek() != Some(byte) {
            return Err(self.unexpected(what));
        }
        self.at += 1;
        Ok(())
    }

    fn word(&mut self, out: &mut String) -> Result<()> {
        for word in ["true", "false", "null"] {
            let after = self.text.as_bytes().get(self.at + word.len());
            if self.text[self.at..].starts_with(word) && !after.is_some_and(|byte| is_word(*byte)) {
                self.at += word.len();
                self.put(word, out);
                return Ok(());
            }
        }
        Err(self.unexpected("JSON value"))
    }

    fn number(&mut self, out: &mut String) -> Result<()> {
        let start = self.at;
        let bytes = self.text.as_bytes();
        let inside = |byte: &u8| is_word(*byte) || matches!(byte, b'+' | b'-' | b'.');
        let length = bytes[start..].iter().take_while(|byte| inside(byte)).count();
        let token = &self.text[start..start + length];
        let Some(exponent) = exponent_of(token.as_bytes()) else { return Err(self.invalid_token(token)) };
        self.at += length;
        if self.canonical {
            put_number(token, !exponent.is_empty(), out)?;
        }
        Ok(())
    }

    /// Reads a string, writes its canonical form and returns its value. For json, the value lacks the `\u` escapes.
    fn string(&mut self, out: &mut String) -> Result<Cow<'a, str>> {
        let (text, quote) = (self.text, self.at);
        let end = quote + 1 + unescaped_length(&text.as_bytes()[quote + 1..]);
        if text.as_bytes().get(end) == Some(&b'"') {
            self.at = end + 1;
            self.put(&text[quote..=end], out);
            return Ok(Cow::Borrowed(&text[quote + 1..end]));
        }
        let value = self.string_with_escapes()?;
        if self.canonical {
            put_string(&value, out);
        }
        Ok(Cow::Owned(value))
    }

    fn string_with_escapes(&mut self) -> Result<String> {
        let mut value = String::new();
        self.at += 1;
        loop {
            let rest = &self.text[self.at..];
            let plain = unescaped_length(rest.as_bytes());
            value.push_str(&rest[..plain]);
            self.at += plain;
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(value);
                }
                Some(b'\\') => self.escape(&mut value)?,
                Some(byte) => {
                    return Err(error(format!("Character with value 0x{byte:02x} must be escaped.")));
                }
                None => return Err(self.invalid_token(rest)),
            }
        }
    }

    fn escape(&mut self, value: &mut String) -> Result<()> {
        let letter = self.text.as_bytes().get(self.at + 1).copied();
        self.at += 2;
        value.push(match letter {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => return self.unicode(value),
            _ => return Err(error("Escape sequence is invalid.".to_owned())),
        });
        Ok(())
    }

    fn unicode(&mut self, value: &mut String) -> Result<()> {
        let first = self.hex4()?;
        // json keeps its input as written, so NUL and unpaired surrogates fail only when their string is converted to text.
        if !self.canonical {
            return Ok(());
        }
        let code = match first {
            0xD800..0xDC00 => {
                let second = match self.text[self.at..].starts_with("\\u") {
                    true => {
                        self.at += 2;
                        self.hex4()?
                    }
                    false => 0,
                };
                if !(0xDC00..0xE000).contains(&second) {
                    return Err(error("Unicode low surrogate must follow a high surrogate.".to_owned()));
                }
                0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00)
            }
            _ => first,
        };
        match char::from_u32(code) {
            // PostgreSQL's text cannot hold NUL.
            Some('\0') => {
                Err(Error::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
                    .with_detail("\\u0000 cannot be converted to text."))
            }
            Some(c) => {
                value.push(c);
                Ok(())
            }
            None => Err(error("Unicode low surrogate must follow a high surrogate.".to_owned())),
        }
    }

    fn hex4(&mut self) -> Result<u32> {
        let digits = self
            .text
            .get(self.at..self.at + 4)
            .filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
        let code = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        self.at += 4;
        code.ok_or_else(|| error("\"\\u\" must be followed by four hexadecimal digits.".to_owned()))
    }

    fn space(&mut self) {
        let blank = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        self.at += self.text.as_bytes()[self.at..].iter().take_while(blank).count();
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// The error for an unexpected token at the current position.
    fn unexpected(&self, expected: &str) -> Error {
        let rest = &self.text[self.at..];
        let Some(first) = rest.chars().next() else {
            return error("The input string ended unexpectedly.".to_owned());
        };
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let token = if end == 0 { &rest[..first.len_utf8()] } else { &rest[..end] };
        if end > 0 && !matches!(token, "true" | "false" | "null") && !first.is_ascii_digit() {
            return self.invalid_token(token);
        }
        match expected {
            "end of input" => error(format!("Expected end of input, but found \"{token}\".")),
            _ => error(format!("Expected {expected}, but found \"{token}\".")),
        }
    }

    fn invalid_token(&self, token: &str) -> Error {
        error(format!("Token \"{token}\" is invalid."))
    }
}

fn error(detail: String) -> Error {
    Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json")
        .with_detail(detail)
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80
}

/// Sorts the members at the end of `out` by the lengths and bytes of their keys, and keeps the last of those with equal keys.
fn sort_members(members: &mut [(Cow<'_, str>, Range<usize>)], out: &mut String) {
    let order = |one: &str, other: &str| one.len().cmp(&other.len()).then_with(|| one.cmp(other));
    if members.is_sorted_by(|one, other| order(&one.0, &other.0).is_lt()) {
        return;
    }
    let start = members[0].1.start;
    let unsorted = out.split_off(start);
    members.sort_by(|one, other| order(&one.0, &other.0));
    for (.., place) in members.chunk_by(|one, other| one.0 == other.0).filter_map(<[_]>::last) {
        if out.len() > start {
            out.push_str(", ");
        }
        out.push_str(&unsorted[place.start - start..place.end - start]);
    }
}

/// The exponent of a number, which may be empty. Returns `None` if the token is no number in JSON's grammar.
fn exponent_of(token: &[u8]) -> Option<&[u8]> {
    fn after_digits(bytes: &[u8]) -> Option<&[u8]> {
        let count = bytes.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then(|| &bytes[count..])
    }
    let after_whole = match token.strip_prefix(b"-").unwrap_or(token) {
        [b'0', rest @ ..] => rest,
        whole => after_digits(whole)?,
    };
    let exponent = after_whole.strip_prefix(b".").map_or(Some(after_whole), after_digits)?;
    match exponent {
        [] => Some(exponent),
        [b'e' | b'E', b'+' | b'-', digits @ ..] | [b'e' | b'E', digits @ ..] => {
            after_digits(digits)?.is_empty().then_some(exponent)
        }
        _ => None,
    }
}

/// As numeric prints it: no exponent, the scale as written.
fn put_number(token: &str, has_exponent: bool, out: &mut String) -> Result<()> {
    let is_negative_zero = token.starts_with("-0") && token.trim_end_matches(['0', '.']) == "-";
    if !has_exponent && !is_negative_zero {
        out.push_str(token);
        return Ok(());
    }
    let number: Numeric = token.parse()?;
    number.check_limits()?;
    out.push_str(&number.to_string());
    Ok(())
}

/// The number of bytes before the first quote, backslash or control character. Strings make up most of a large document, so this
/// function tests eight bytes at once.
#[inline]
pub fn unescaped_length(bytes: &[u8]) -> usize {
    let repeated = |byte: u8| u64::from_ne_bytes([byte; 8]);
    // This sets the high bit of the first byte that is below the limit. A borrow may also mark later bytes.
    let below = |word: u64, limit: u8| word.wrapping_sub(repeated(limit)) & !word & repeated(0x80);
    let (words, rest) = bytes.as_chunks::<8>();
    for (at, word) in words.iter().map(|word| u64::from_le_bytes(*word)).enumerate() {
        let found = below(word, b' ') | below(word ^ repeated(b'"'), 1) | below(word ^ repeated(b'\\'), 1);
        if found != 0 {
            return 8 * at + found.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count()
}

/// A JSON string with PostgreSQL's escapes.
pub fn put_string(mut value: &str, out: &mut String) {
    out.push('"');
    loop {
        let (plain, rest) = value.split_at(unescaped_length(value.as_bytes()));
        out.push_str(plain);
        match rest.as_bytes().first() {
            None => return out.push('"'),
            Some(b'"') => out.push_str("\\\""),
            Some(b'\\') => out.push_str("\\\\"),
            Some(b'\n') => out.push_str("\\n"),
            Some(b'\r') => out.push_str("\\r"),
            Some(b'\t') => out.push_str("\\t"),
            Some(0x8) => out.push_str("\\b"),
            Some(0xc) => out.push_str("\\f"),
            Some(byte) => out.push_str(&format!("\\u{byte:04x}")),
        }
        value = &rest[1..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_first_special_byte_at_any_place() {
        for (filler, byte, at) in [b'!', b'#', b']', 0x80, 0xdc, 0xff]
            .into_iter()
            .flat_map(|filler| (0..=u8::MAX).flat_map(move |byte| (0..19).map(move |at| (filler, byte, at))))
        {
            let mut bytes = [filler; 19];
            bytes[at] = byte;
            let is_special = byte == b'"' || byte == b'\\' || byte < b' ';
            assert_eq!(unescaped_length(&bytes), if is_special { at } else { 19 }, "{bytes:?}");
        }
    }

    #[test]
    fn members_are_sorted_at_every_level() {
        for (text, canonical) in [
            (r#"{"a":1,"b":{},"aa":[]}"#, r#"{"a": 1, "b": {}, "aa": []}"#),
            (r#"{"b":1,"\u0062":{"y":1,"x":2,"y":3},"":0}"#, r#"{"": 0, "b": {"x": 2, "y": 3}}"#),
            (
                r#"[{"a":1,"a":2},{"\n":"\u0001\/é","\t":-0.0}]"#,
                r#"[{"a": 2}, {"\t": 0.0, "\n": "\u0001/é"}]"#,
            ),
        ] {
            assert_eq!(canonical_jsonb(text).expect("JSON"), canonical);
        }
    }

    #[test]
    fn numbers_follow_the_grammar() {
        for number in ["0", "-0", "10.50", "-0.01", "1e5", "1.5E-3", "0e+0"] {
            assert!(check_json(number).is_ok(), "{number}");
        }
        for other in ["-", "01", "1.", "1.e1", "1e", "1e+", "1e+-1", "1e1.5", "1.2.3", "1x", "--1"] {
            assert!(check_json(other).is_err(), "{other}");
        }
    }
}
