//! Divides the text of a statement into tokens without copying or decoding them. It serves the code that only needs to know where
//! the constants are, and that runs for every statement: `pg_stat_statements` and the plan cache.

/// The lexical class of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// A keyword or a name without quotes.
    Word,
    /// A name in double quotes.
    QuotedName,
    /// `'…'`.
    String,
    /// `E'…'`.
    EscapeString,
    /// `$tag$…$tag$`.
    DollarString,
    /// `B'…'`, `X'…'`, `N'…'` or `U&'…'`.
    OtherString,
    /// A number without a sign, including any letters that follow it.
    Number,
    /// `$1`.
    Parameter,
    /// A comment of either form.
    Comment,
    /// `::`, or any other single character.
    Symbol,
    /// A string, a quoted name or a comment that lacks its end.
    Unterminated,
}

/// A token and its place in the statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    /// Its class.
    pub kind: TokenKind,
    /// Its text, with all quotes.
    pub text: &'a str,
    /// The offset of its first byte.
    pub start: usize,
}

impl Token<'_> {
    /// The offset behind its last byte.
    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Whether it is this symbol, or this word in any case.
    pub fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text)
    }
}

/// The tokens of a text, without its white space. A clone continues from the same place.
#[derive(Clone, Debug)]
pub struct Tokens<'a> {
    sql: &'a str,
    at: usize,
}

impl<'a> Tokens<'a> {
    /// Begins at the start of `sql`.
    pub fn new(sql: &'a str) -> Tokens<'a> {
        Tokens { sql, at: 0 }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let rest = self.sql[self.at..].trim_ascii_start();
        let start = self.sql.len() - rest.len();
        let (kind, len) = match rest.as_bytes() {
            [] => return None,
            [b'-', b'-', ..] => (TokenKind::Comment, Some(rest.find(['\n', '\r']).unwrap_or(rest.len()))),
            [b'/', b'*', ..] => (TokenKind::Comment, comment(rest.as_bytes())),
            [b'\'', ..] => (TokenKind::String, quoted(rest, 0, '\'')),
            [b'"', ..] => (TokenKind::QuotedName, quoted(rest, 0, '"')),
            [b'e' | b'E', b'\'', ..] => (TokenKind::EscapeString, with_escapes(rest.as_bytes())),
            [b'b' | b'B' | b'x' | b'X' | b'n' | b'N', b'\'', ..] => {
                (TokenKind::OtherString, quoted(rest, 1, '\''))
            }
            [b'u' | b'U', b'&', b'\'', ..] => (TokenKind::OtherString, quoted(rest, 2, '\'')),
            [b'$', digits @ ..] if digits.first().is_some_and(u8::is_ascii_digit) => {
                (TokenKind::Parameter, Some(1 + span(digits, |byte| byte.is_ascii_digit())))
            }
            [b'$', ..] if let Some(tag) = dollar_tag(rest) => {
                (TokenKind::DollarString, rest[tag.len()..].find(tag).map(|end| end + 2 * tag.len()))
            }
            bytes @ ([b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..]) => (TokenKind::Number, Some(number(bytes))),
            bytes @ [first, ..] if is_in_word(*first) => {
                (TokenKind::Word, Some(span(bytes, |byte| is_in_word(byte) || byte == b'$')))
            }
            [b':', b':', ..] => (TokenKind::Symbol, Some(2)),
            _ => (TokenKind::Symbol, Some(1)),
        };
        let (kind, len) = len.map_or((TokenKind::Unterminated, rest.len()), |len| (kind, len));
        self.at = start + len;
        Some(Token { kind, text: &rest[..len], start })
    }
}

/// Whether a byte can be part of a keyword or a name.
pub fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

fn span(bytes: &[u8], is_part: impl Fn(u8) -> bool) -> usize {
    bytes.iter().take_while(|byte| is_part(**byte)).count()
}

fn number(bytes: &[u8]) -> usize {
    let is_hexadecimal = matches!(bytes, [b'0', b'x' | b'X', ..]);
    let is_part = |at: &usize| match bytes[*at] {
        b'+' | b'-' => matches!(bytes[at - 1], b'e' | b'E') && !is_hexadecimal,
        byte => byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_'),
    };
    (0..bytes.len()).take_while(is_part).count()
}

/// The end of a quoted text whose first quote is at `start`. A doubled quote does not end it.
fn quoted(text: &str, start: usize, quote: char) -> Option<usize> {
    let mut end = start;
    while text[end..].starts_with(quote) {
        end += 2 + text[end + 1..].find(quote)?;
    }
    Some(end)
}

fn with_escapes(bytes: &[u8]) -> Option<usize> {
    let mut at = "E'".len();
    loop {
        at += match bytes.get(at..)? {
            [b'\\', ..] | [b'\'', b'\'', ..] => 2,
            [b'\'', ..] => return Some(at + 1),
            _ => 1,
        };
    }
}

/// The `$tag$` with which a text begins.
fn dollar_tag(text: &str) -> Option<&str> {
    let end = 1 + span(&text.as_bytes()[1..], is_in_word);
    text[end..].starts_with('$').then(|| &text[..=end])
}

/// The length of a comment, which may contain others.
fn comment(bytes: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (2, 1_usize);
    while depth > 0 {
        match bytes.get(at..)? {
            [b'/', b'*', ..] => (at, depth) = (at + 2, depth + 1),
            [b'*', b'/', ..] => (at, depth) = (at + 2, depth - 1),
            _ => at += 1,
        }
    }
    Some(at)
}

#[cfg(test)]
mod tests {
    use super::TokenKind::*;
    use super::*;

    fn read(sql: &str) -> Vec<(TokenKind, &str)> {
        Tokens::new(sql).map(|token| (token.kind, token.text)).collect()
    }

    #[test]
    fn quotes_and_comments_hide_what_they_contain() {
        for (kind, text) in [
            (String, "'a''-- b\\'"),
            (EscapeString, r"e'a\'b''\\'"),
            (DollarString, "$é$ $$ ' $é$"),
            (OtherString, "U&'a'"),
            (QuotedName, r#""a""'b""#),
            (Comment, "/* ' /* */ */"),
            (Comment, "-- 'a"),
            (Word, "é$a$1"),
            (Number, "1.5e-3"),
            (Parameter, "$12"),
        ] {
            assert_eq!(read(&format!(" {text}\n::x")), [(kind, text), (Symbol, "::"), (Word, "x")]);
        }
    }

    #[test]
    fn a_token_without_its_end_takes_the_rest() {
        for text in ["'a''", r"E'a\'", r"E'\", "$a$ $b$", "\"a", "/* /* */", "/*/"] {
            assert_eq!(read(text), [(Unterminated, text)]);
        }
    }
}
