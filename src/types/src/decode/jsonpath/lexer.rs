//! Splits the text of a path into tokens.

use quiver_base::{Error, Result, SqlState};

/// The symbols of two characters. All others have one.
const PAIRS: [&str; 8] = ["&&", "||", "**", "<=", ">=", "==", "<>", "!="];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    Symbol(&'a str),
    /// A keyword or a key without quotes.
    Word(String),
    String(String),
    Variable(String),
    /// A number as it is written.
    Number(&'a str),
    End,
}

pub(super) struct Lexer<'a> {
    text: &'a str,
    /// Where the latest token begins.
    start: usize,
    at: usize,
}

/// Whether a character can be part of a word.
fn is_letter(c: char) -> bool {
    !is_blank(c) && !"?%$.[]{}()|&!=<>@#,*:-+/\\\"".contains(c)
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0c')
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Lexer { text, start: 0, at: 0 }
    }

    /// 42601 at the latest token.
    pub(super) fn error(&self, what: &str) -> Error {
        let message = match &self.text[self.start..self.at] {
            "" => format!("{what} at end of jsonpath input"),
            token => format!("{what} at or near \"{token}\" of jsonpath input"),
        };
        Error::new(SqlState::SYNTAX_ERROR, message)
    }

    pub(super) fn next_token(&mut self) -> Result<Token<'a>> {
        self.skip_blanks()?;
        self.start = self.at;
        let rest = self.rest();
        match rest.as_bytes() {
            [] => Ok(Token::End),
            [b'"', ..] => self.quoted(1).map(Token::String),
            [b'$', b'"', ..] => self.quoted(2).map(Token::Variable),
            [b'$', ..] if rest[1..].starts_with(is_letter) => {
                self.at += 1;
                Ok(Token::Variable(self.take_while(is_letter).to_owned()))
            }
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number(),
            _ if rest.starts_with(|c| is_letter(c) || c == '\\') => self.word(),
            _ => {
                self.at += if PAIRS.iter().any(|pair| rest.starts_with(pair)) { 2 } else { 1 };
                Ok(Token::Symbol(&self.text[self.start..self.at]))
            }
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let length = rest.find(|c| !wanted(c)).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    fn error_at_end(&mut self, what: &str) -> Error {
        (self.start, self.at) = (self.text.len(), self.text.len());
        self.error(what)
    }

    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            self.take_while(is_blank);
            let Some(comment) = self.rest().strip_prefix("/*") else { return Ok(()) };
            let length = comment.find("*/").ok_or_else(|| self.error_at_end("unexpected end of comment"))?;
            self.at += length + "/**/".len();
        }
    }

    fn word(&mut self) -> Result<Token<'a>> {
        let mut word = String::new();
        loop {
            word.push_str(self.take_while(is_letter));
            if !self.rest().starts_with('\\') {
                return Ok(Token::Word(word));
            }
            word.push(self.escape()?);
        }
    }

    fn quoted(&mut self, opening_bytes: usize) -> Result<String> {
        self.at += opening_bytes;
        let mut string = String::new();
        loop {
            string.push_str(self.take_while(|c| c != '"' && c != '\\'));
            match self.rest().as_bytes().first() {
                None => return Err(self.error_at_end("unterminated quoted string")),
                Some(b'\\') => string.push(self.escape()?),
                Some(_) => {
                    self.at += 1;
                    return Ok(string);
                }
            }
        }
    }

    /// As in PostgreSQL, the longest reading wins: `1a` is a malformed number, and `1ab` is a word.
    fn number(&mut self) -> Result<Token<'a>> {
        let rest = self.rest();
        let word_bytes = rest.find(|c| !is_letter(c)).unwrap_or(rest.len());
        let prefixed_bytes = prefixed_integer_bytes(rest.as_bytes());
        let (decimal_bytes, has_exponent) = decimal_bytes(rest.as_bytes());
        let (length, fault) = match rest.as_bytes()[decimal_bytes..] {
            _ if prefixed_bytes > 0 => (prefixed_bytes, None),
            [b'e' | b'E', b'+' | b'-', ..] if !has_exponent => {
                (decimal_bytes + 2, Some("invalid numeric literal"))
            }
            _ => match rest[decimal_bytes..].chars().next().filter(|c| is_letter(*c)) {
                Some(junk) => (decimal_bytes + junk.len_utf8(), Some("trailing junk after numeric literal")),
                None => (decimal_bytes, None),
            },
        };
        if word_bytes > length {
            return self.word();
        }
        self.at += length;
        fault.map_or(Ok(Token::Number(&rest[..length])), |fault| Err(self.error(fault)))
    }

    /// The character that the backslash at the current position introduces.
    fn escape(&mut self) -> Result<char> {
        let begin = self.at;
        let Some(letter) = self.rest()[1..].chars().next().filter(|c| *c != '\n') else {
            (self.start, self.at) = (begin, begin + 1);
            return Err(self.error("unexpected end after backslash"));
        };
        self.at += 1 + letter.len_utf8();
        let code = match letter {
            'b' => return Ok('\x08'),
            'f' => return Ok('\x0c'),
            'n' => return Ok('\n'),
            'r' => return Ok('\r'),
            't' => return Ok('\t'),
            'v' => return Ok('\x0b'),
            'x' => self.hexadecimal(2, 2).ok_or_else(|| {
                self.start = begin;
                self.error("invalid hexadecimal character sequence")
            })?,
            'u' => self.code_point()?,
            other => return Ok(other),
        };
        match char::from_u32(code) {
            Some('\0') => {
                Err(Error::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
                    .with_detail("\\u0000 cannot be converted to text."))
            }
            Some(c) => Ok(c),
            None => Err(Error::new(SqlState::SYNTAX_ERROR, "invalid Unicode code point")),
        }
    }

    /// The code point after `\u`, which takes a second escape if it is a surrogate pair.
    fn code_point(&mut self) -> Result<u32> {
        const HIGH: std::ops::Range<u32> = 0xD800..0xDC00;
        const LOW: std::ops::Range<u32> = 0xDC00..0xE000;
        let unpaired = |detail: &str| {
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type jsonpath")
                .with_detail(detail)
        };
        let first = self.code_unit()?;
        if !HIGH.contains(&first) && !LOW.contains(&first) {
            return Ok(first);
        }
        if HIGH.contains(&first) && self.rest().starts_with("\\u") {
            self.at += 2;
            let second = self.code_unit()?;
            if LOW.contains(&second) {
                return Ok(0x1_0000 + ((first - HIGH.start) << 10) + (second - LOW.start));
            }
            if HIGH.contains(&second) {
                return Err(unpaired("Unicode high surrogate must not follow a high surrogate."));
            }
        }
        Err(unpaired("Unicode low surrogate must follow a high surrogate."))
    }

    /// `XXXX` or `{X…}` after `\u`.
    fn code_unit(&mut self) -> Result<u32> {
        let begin = self.at - 2;
        let code = if self.rest().starts_with('{') {
            self.at += 1;
            let code = self.hexadecimal(1, 6).filter(|_| self.rest().starts_with('}'));
            self.at += usize::from(code.is_some());
            code
        } else {
            self.hexadecimal(4, 4)
        };
        code.ok_or_else(|| {
            self.start = begin;
            self.error("invalid Unicode escape sequence")
        })
    }

    fn hexadecimal(&mut self, digits_min: usize, digits_max: usize) -> Option<u32> {
        let rest = self.rest();
        let digits = rest.bytes().take(digits_max).take_while(u8::is_ascii_hexdigit).count();
        self.at += digits;
        u32::from_str_radix(&rest[..digits], 16).ok().filter(|_| digits >= digits_min)
    }
}

/// The length of the digits at the beginning, between which single underscores may stand.
fn digits_bytes(bytes: &[u8], radix: u32) -> usize {
    let is_digit = |at: usize| bytes.get(at).is_some_and(|byte| char::from(*byte).is_digit(radix));
    let mut end = 0;
    while is_digit(end) || end > 0 && bytes.get(end) == Some(&b'_') && is_digit(end + 1) {
        end += 1;
    }
    end
}

/// The length of a hexadecimal, octal or binary integer, or 0.
fn prefixed_integer_bytes(bytes: &[u8]) -> usize {
    let radix = match bytes {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => return 0,
    };
    match digits_bytes(&bytes[2..], radix) {
        0 => 0,
        digits => 2 + digits,
    }
}

/// The length of a decimal number, and whether it has an exponent.
fn decimal_bytes(bytes: &[u8]) -> (usize, bool) {
    let mut end = if bytes.starts_with(b"0") { 1 } else { digits_bytes(bytes, 10) };
    if bytes.get(end) == Some(&b'.') {
        end += 1 + digits_bytes(&bytes[end + 1..], 10);
    }
    let exponent = match bytes[end..] {
        [b'e' | b'E', b'+' | b'-', ..] => end + 2,
        [b'e' | b'E', ..] => end + 1,
        _ => return (end, false),
    };
    match digits_bytes(&bytes[exponent..], 10) {
        0 => (end, false),
        digits => (exponent + digits, true),
    }
}
