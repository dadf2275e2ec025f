//! Reads the escapes that sqlparser's lexer lacks: bytes and surrogate pairs in `E'…'`, `U&"…"`, and UESCAPE.

use super::errors;
use super::text::Text;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, TokenizerError};
use quiver_base::{Error, Result, SqlState};

/// sqlparser's tokens, with all escapes resolved.
pub(super) fn tokens(text: &Text<'_>) -> Result<Vec<TokenWithSpan>> {
    let has_prefix = text.sql.match_indices('&').any(|(at, _)| is_unicode_prefix(text.sql, at));
    if !has_prefix && let Ok(tokens) = lex(text.sql) {
        return Ok(tokens);
    }
    // The masked text tells where the tokens end. Those that the mask has changed are then read from the original.
    let masked = masked(text.sql);
    let mut tokens = lex(&masked).map_err(|error| errors::from_tokenizer(text, &error))?;
    let mut offset_of = text.ascending_offsets();
    for TokenWithSpan { token, span } in &mut tokens {
        let range = offset_of(span.start)..offset_of(span.end);
        let source = &text.sql[range.clone()];
        if let Token::EscapedStringLiteral(value) = token {
            *value = escaped(&source[2..source.len() - 1])
                .map_err(|error| error.with_position(text.character(span.start)))?;
        } else if *source != masked[range] {
            let original = lex(source).ok().and_then(|tokens| <[_; 1]>::try_from(tokens).ok());
            let [original] = original.ok_or_else(|| syntax_error(r#"syntax error at or near "\""#))?;
            *token = original.token;
        }
    }
    with_unicode_forms(text, &tokens)
}

fn lex(sql: &str) -> std::result::Result<Vec<TokenWithSpan>, TokenizerError> {
    Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize_with_location()
}

/// Whether the ampersand at a position stands between a U and a quote.
fn is_unicode_prefix(sql: &str, at: usize) -> bool {
    sql[..at].ends_with(['u', 'U']) && sql[at + 1..].starts_with(['\'', '"'])
}

/// A text of the same length and with the same quotes, but without numeric escapes and the prefix `U&`.
fn masked(sql: &str) -> String {
    let mask = |(at, c)| match c {
        '&' if is_unicode_prefix(sql, at) => ' ',
        'u' | 'U' | 'x' | '0'..='7' if sql[..at].ends_with('\\') => '_',
        c => c,
    };
    sql.char_indices().map(mask).collect()
}

/// Joins `U`, `&`, a string or a quoted name, and an optional UESCAPE clause into one token.
fn with_unicode_forms(text: &Text<'_>, mut rest: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>> {
    let mut out = Vec::with_capacity(rest.len());
    while let [first, after @ ..] = rest {
        rest = after;
        let quoted =
            after.get(1).filter(|_| after[0].token == Token::Ampersand && super::at_word(first, "u"));
        let (written, is_name) = match quoted.map(|it| &it.token) {
            Some(Token::SingleQuotedString(value)) => (value, false),
            Some(Token::Word(word)) if word.quote_style.is_some() => (&word.value, true),
            _ => {
                out.push(first.clone());
                continue;
            }
        };
        let (escape, length) = uescape_clause(text, &after[2..])?;
        let value = unicode(written, escape)
            .map_err(|error| error.with_position(text.character(first.span.start)))?;
        let token =
            if is_name { Token::make_word(&value, Some('"')) } else { Token::UnicodeStringLiteral(value) };
        out.push(TokenWithSpan { token, span: first.span.union(&after[1 + length].span) });
        rest = &after[2 + length..];
    }
    Ok(out)
}

/// The escape character, and the number of tokens that name it.
fn uescape_clause(text: &Text<'_>, tokens: &[TokenWithSpan]) -> Result<(char, usize)> {
    let mut words = tokens.iter().zip(1..).filter(|(it, _)| !matches!(it.token, Token::Whitespace(_)));
    if !words.next().is_some_and(|(word, _)| super::at_word(word, "uescape")) {
        return Ok(('\\', 0));
    }
    let (literal, length) = words.next().ok_or_else(|| errors::at_end(text))?;
    let (Token::SingleQuotedString(value) | Token::EscapedStringLiteral(value)) = &literal.token else {
        return Err(errors::near(text, literal));
    };
    match value.as_bytes() {
        [byte] if byte.is_ascii_graphic() && !byte.is_ascii_hexdigit() && !b"+'\"".contains(byte) => {
            Ok((char::from(*byte), length))
        }
        _ => Err(syntax_error("invalid Unicode escape character")
            .with_position(text.character(literal.span.start))),
    }
}

/// The value of the text between the quotes of `U&'…'`.
fn unicode(mut rest: &str, escape: char) -> Result<String> {
    let mut value = Decoded::default();
    while let Some(c) = take_char(&mut rest) {
        if c != escape || skip(&mut rest, escape) {
            value.push_char(c)?;
        } else {
            let digits = if skip(&mut rest, '+') { 6 } else { 4 };
            value.push_code(
                take_number(&mut rest, 16, digits, digits)
                    .ok_or_else(|| syntax_error("invalid Unicode escape"))?,
            )?;
        }
    }
    value.finish()
}

/// The value of the text between the quotes of `E'…'`.
pub(super) fn escaped(mut rest: &str) -> Result<String> {
    let mut value = Decoded::default();
    while let Some(c) = take_char(&mut rest) {
        if c != '\\' && c != '\'' {
            value.push_char(c)?;
        } else if let Some(byte) = take_number(&mut rest, 8, 1, 3) {
            value.push(&[byte as u8])?;
        } else {
            // A quote is always followed by a second one, which stands for itself.
            match take_char(&mut rest).unwrap_or(c) {
                'x' => value.push(&[take_number(&mut rest, 16, 1, 2).map_or(b'x', |byte| byte as u8)]),
                letter @ ('u' | 'U') => {
                    let digits = if letter == 'u' { 4 } else { 8 };
                    let invalid = || Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid Unicode escape");
                    value.push_code(take_number(&mut rest, 16, digits, digits).ok_or_else(invalid)?)
                }
                'b' => value.push(b"\x08"),
                'f' => value.push(b"\x0c"),
                'n' => value.push(b"\n"),
                'r' => value.push(b"\r"),
                't' => value.push(b"\t"),
                other => value.push_char(other),
            }?;
        }
    }
    value.finish()
}

fn take_char(rest: &mut &str) -> Option<char> {
    rest.chars().next().inspect(|c| *rest = &rest[c.len_utf8()..])
}

fn skip(rest: &mut &str, expected: char) -> bool {
    rest.starts_with(expected) && take_char(rest).is_some()
}

fn take_number(rest: &mut &str, base: u32, min_digits: usize, max_digits: usize) -> Option<u32> {
    let (digits, after) =
        rest.split_at(rest.chars().take(max_digits).take_while(|c| c.is_digit(base)).count());
    *rest = after;
    u32::from_str_radix(digits, base).ok().filter(|_| digits.len() >= min_digits)
}

#[derive(Default)]
struct Decoded {
    bytes: Vec<u8>,
    /// The first half of a surrogate pair, if the second one must come next.
    high: Option<u32>,
}

impl Decoded {
    fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.bytes.extend(bytes);
        self.high.map_or(Ok(()), |_| Err(broken_pair()))
    }

    fn push_char(&mut self, c: char) -> Result<()> {
        self.push(c.encode_utf8(&mut [0; 4]).as_bytes())
    }

    fn push_code(&mut self, code: u32) -> Result<()> {
        let code = match (self.high.take(), code) {
            (None, 0xD800..0xDC00) => {
                self.high = Some(code);
                return Ok(());
            }
            (Some(high), 0xDC00..0xE000) => 0x10000 + ((high - 0xD800) << 10) + (code - 0xDC00),
            (Some(_), _) | (None, 0xDC00..0xE000) => return Err(broken_pair()),
            (None, code) => code,
        };
        self.push_char(
            char::from_u32(code)
                .filter(|c| *c != '\0')
                .ok_or_else(|| syntax_error("invalid Unicode escape value"))?,
        )
    }

    fn finish(self) -> Result<String> {
        self.high.map_or_else(
            || quiver_types::decode::utf8(&self.bytes).map(str::to_owned),
            |_| Err(broken_pair()),
        )
    }
}

fn broken_pair() -> Error {
    syntax_error("invalid Unicode surrogate pair")
}

fn syntax_error(message: &'static str) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}
