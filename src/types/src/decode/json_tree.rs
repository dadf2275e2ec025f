//! A JSON document as a tree whose numbers are the digits that were written: `1.50` stays `1.50`.

use super::json::{check_json, put_string};
use indexmap::IndexMap;
use quiver_base::{Error, Result, SqlState};

/// A JSON document or a part of one. If a key is duplicated, its last value wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Json {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number with its digits as written.
    Number(String),
    /// Without its quotes and escapes.
    String(String),
    /// Items in order.
    Array(Vec<Json>),
    /// Members in the order of their keys' first appearance.
    Object(IndexMap<String, Json>),
}

impl Json {
    /// Parses a document. Fails with 22P02 if the text is not valid JSON.
    pub fn parse(text: &str) -> Result<Json> {
        check_json(text)?;
        Reader { text, at: 0 }.value()
    }

    /// The text of a string.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Json::String(text) => Some(text),
            _ => None,
        }
    }

    /// Whether it is neither an array nor an object.
    pub fn is_scalar(&self) -> bool {
        !matches!(self, Json::Array(_) | Json::Object(_))
    }

    /// As jsonb is printed: a space after colons and commas, keys in jsonb's order.
    pub fn written(&self) -> String {
        let mut out = String::new();
        self.write(&mut out);
        out
    }

    /// An object's members in jsonb's order: keys by length, then by bytes.
    pub fn sorted(members: &IndexMap<String, Json>) -> Vec<(&String, &Json)> {
        let mut sorted: Vec<(&String, &Json)> = members.iter().collect();
        sorted.sort_by(|(a, _), (b, _)| a.len().cmp(&b.len()).then_with(|| a.cmp(b)));
        sorted
    }

    /// Writes a value that is neither an array nor an object.
    pub fn write_scalar(&self, out: &mut String) {
        match self {
            Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(digits) => out.push_str(digits),
            Json::String(text) => put_string(text, out),
            _ => out.push_str("null"),
        }
    }

    fn write(&self, out: &mut String) {
        match self {
            Json::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.push_str(if index > 0 { ", " } else { "" });
                    item.write(out);
                }
                out.push(']');
            }
            Json::Object(members) => {
                out.push('{');
                for (index, (key, value)) in Json::sorted(members).into_iter().enumerate() {
                    out.push_str(if index > 0 { ", " } else { "" });
                    put_string(key, out);
                    out.push_str(": ");
                    value.write(out);
                }
                out.push('}');
            }
            scalar => scalar.write_scalar(out),
        }
    }
}

/// A parser for text that has already been validated.
struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Reader<'a> {
    fn value(&mut self) -> Result<Json> {
        match self.peek() {
            b'[' => {
                let mut items = Vec::new();
                self.each(b']', |reader| {
                    items.push(reader.value()?);
                    Ok(())
                })?;
                Ok(Json::Array(items))
            }
            b'{' => {
                let mut members = IndexMap::new();
                self.each(b'}', |reader| {
                    reader.peek();
                    let key = reader.string()?;
                    // The colon.
                    reader.peek();
                    reader.at += 1;
                    members.insert(key, reader.value()?);
                    Ok(())
                })?;
                Ok(Json::Object(members))
            }
            b'"' => self.string().map(Json::String),
            _ => Ok(match self.word() {
                "null" => Json::Null,
                "true" => Json::Bool(true),
                "false" => Json::Bool(false),
                number => Json::Number(number.to_owned()),
            }),
        }
    }

    /// Calls `read` at every item of the container that begins here.
    fn each(&mut self, end: u8, mut read: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        self.at += 1;
        while self.peek() != end && self.at < self.text.len() {
            read(self)?;
            if self.peek() == b',' {
                self.at += 1;
            }
        }
        self.at += 1;
        Ok(())
    }

    fn string(&mut self) -> Result<String> {
        let bytes = &self.text.as_bytes()[self.at..];
        let mut escaped = false;
        let inside = |byte: &&u8| {
            let goes_on = escaped || **byte != b'"';
            escaped = !escaped && **byte == b'\\';
            goes_on
        };
        let length = bytes.iter().skip(1).take_while(inside).count() + 2;
        let token = self.text.get(self.at..self.at + length).ok_or_else(broken)?;
        self.at += length;
        if !token.contains('\\') {
            return Ok(token[1..token.len() - 1].to_owned());
        }
        serde_json::from_str(token).map_err(|_| broken())
    }

    fn word(&mut self) -> &'a str {
        let rest = &self.text[self.at..];
        let end = rest.find([',', ']', '}', ' ', '\t', '\n', '\r']).unwrap_or(rest.len());
        self.at += end;
        &rest[..end]
    }

    /// The next byte that is no blank; 0 at the end.
    fn peek(&mut self) -> u8 {
        let bytes = &self.text.as_bytes()[self.at.min(self.text.len())..];
        self.at += bytes.iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r')).count();
        self.text.as_bytes().get(self.at).copied().unwrap_or(0)
    }
}

fn broken() -> Error {
    Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_written_as_it_was_read() {
        for text in
            [r#"{"a": 1.50, "bb": [1, {}, [], null, true], "c\"]": "x\ny"}"#, "1.0e5", r#""""#, "[[[]]]"]
        {
            assert_eq!(Json::parse(text).expect("JSON").written(), text);
        }
        assert_eq!(Json::parse(r#"{"a":1,"a":2}"#).expect("JSON").written(), r#"{"a": 2}"#);
        assert!(Json::parse("{").is_err());
    }
}
