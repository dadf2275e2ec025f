//! Inspects the string literals of a query as the client wrote them: enforces `backslash_quote`, and hides passwords before a
//! query is shown.

use super::escapes;
use super::text::Text;
use datafusion::sql::sqlparser::tokenizer::Token;
use quiver_base::{Error, Result, SqlState};
use quiver_settings::Settings;
use quiver_types::encoding::Encoding;
use std::borrow::Cow;
use std::ops::Range;

/// How deep string literals that hold code are followed into each other.
const NESTING_MAX: usize = 8;
/// Stands in for a password.
const HIDDEN: &str = "'********'";

/// The words after which a literal is a password, a connection string or a key.
const SECRET_WORDS: [&str; 3] = ["password", "connection", "api_key"];

struct Literal {
    /// The literal's bytes in the query, with its quotes.
    range: Range<usize>,
    value: String,
    /// The literal has the form `E'...'`.
    has_escapes: bool,
    /// The literal follows one of the [`SECRET_WORDS`].
    is_password: bool,
    /// The literal is the body of a DO statement, or lies within one and may be executed.
    is_code: bool,
}

/// Returns the string literals of `sql`, or `None` if it has a lexical error.
fn literals(sql: &str, is_within_code: bool) -> Option<Vec<Literal>> {
    let text = Text::new(sql);
    let (tokens, mut offset_of) = (escapes::tokens(&text).ok()?, text.ascending_offsets());
    let (mut found, mut is_password, mut is_in_do) = (Vec::new(), false, None);
    let (mut follows_key, mut is_key_value) = (false, false);
    for token in tokens {
        let is_word = |expected: &str| matches!(&token.token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(expected));
        let is_do = is_word("do");
        let is_key = matches!(&token.token, Token::Word(word) if word.value.eq_ignore_ascii_case("api_key"));
        let precedes_password =
            SECRET_WORDS.into_iter().any(is_word) || follows_key && token.token == Token::Eq;
        let (value, has_escapes) = match token.token {
            Token::Whitespace(_) => continue,
            Token::EscapedStringLiteral(value) => (value, true),
            Token::SingleQuotedString(value) | Token::UnicodeStringLiteral(value) => (value, false),
            Token::DollarQuotedString(string) => (string.value, false),
            // A key in double quotes is a mistake, but still a key.
            Token::Word(word) if is_key_value && word.quote_style.is_some() => (word.value, false),
            other => {
                is_key_value = follows_key && other == Token::Eq;
                is_in_do = if other == Token::SemiColon { None } else { is_in_do.or(Some(is_do)) };
                (is_password, follows_key) = (precedes_password, is_key);
                continue;
            }
        };
        let range = offset_of(token.span.start)..offset_of(token.span.end);
        let is_code = is_within_code || is_in_do == Some(true);
        found.push(Literal { range, value, has_escapes, is_password, is_code });
    }
    Some(found)
}

/// Fails with 22P06 if `sql` writes a quote as `\'` and `backslash_quote` forbids that.
///
/// In encodings such as SJIS, the last byte of a character can be that of a backslash. A client that escapes quotes with
/// backslashes, byte by byte, can then be made to end a string early.
pub fn check_backslash_quote(sql: &str, settings: &Settings) -> Result<()> {
    if !sql.as_bytes().contains(&b'\\') || !sql.contains("\\'") {
        return Ok(());
    }
    let is_safe_encoding = !settings.client_encoding().is_some_and(Encoding::is_client_only);
    if settings.with("backslash_quote", |mode| mode == "on" || (mode == "safe_encoding" && is_safe_encoding))
    {
        return Ok(());
    }
    let Some(offset) = find_backslash_quote(sql, 0) else { return Ok(()) };
    let position = u32::try_from(sql[..offset].chars().count() + 1).unwrap_or(u32::MAX);
    Err(Error::new(SqlState::NONSTANDARD_USE_OF_ESCAPE_CHARACTER, "unsafe use of \\' in a string literal")
        .with_hint("Use '' to write quotes in strings. \\' is insecure in client-only encodings.")
        .with_position(position))
}

/// Returns the offset of the first literal that has `\'` in it. A lexical error is left for the parser to report.
fn find_backslash_quote(sql: &str, depth: usize) -> Option<usize> {
    let escapes_a_quote = |source: &str| {
        let mut bytes = source.bytes();
        while let Some(byte) = bytes.next() {
            if byte == b'\\' && bytes.next() == Some(b'\'') {
                return true;
            }
        }
        false
    };
    let is_unsafe = |literal: &Literal| {
        (literal.has_escapes && escapes_a_quote(&sql[literal.range.clone()]))
            || (literal.is_code
                && depth < NESTING_MAX
                && find_backslash_quote(&literal.value, depth + 1).is_some())
    };
    literals(sql, false)?.into_iter().find(is_unsafe).map(|literal| literal.range.start)
}

/// Returns `sql` with a placeholder for each literal after PASSWORD, CONNECTION or `api_key =`, also within DO blocks.
pub fn without_passwords(sql: &str) -> Cow<'_, str> {
    hide_passwords(sql, 0)
}

fn hide_passwords(sql: &str, depth: usize) -> Cow<'_, str> {
    let end_of = |word: &str| {
        let mut windows = sql.as_bytes().windows(word.len());
        windows.position(|it| it.eq_ignore_ascii_case(word.as_bytes())).map(|at| at + word.len())
    };
    let Some(end) = SECRET_WORDS.into_iter().filter_map(end_of).min() else {
        return Cow::Borrowed(sql);
    };
    let Some(literals) = literals(sql, depth > 0).filter(|_| depth < NESTING_MAX) else {
        // The text is malformed or was truncated, so the end of a password cannot be found.
        return Cow::Owned(format!("{} ...", &sql[..end]));
    };
    let (mut shown, mut copied) = (String::new(), 0);
    for literal in literals {
        let replacement = match (literal.is_password, literal.is_code) {
            (true, _) => HIDDEN.to_owned(),
            (false, true) => match hide_passwords(&literal.value, depth + 1) {
                Cow::Owned(code) => format!("$code{depth}${code}$code{depth}$"),
                Cow::Borrowed(_) => continue,
            },
            (false, false) => continue,
        };
        shown.push_str(&sql[copied..literal.range.start]);
        shown.push_str(&replacement);
        copied = literal.range.end;
    }
    if copied == 0 { Cow::Borrowed(sql) } else { Cow::Owned(shown + &sql[copied..]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quote_that_a_backslash_escapes_is_found() {
        for (sql, expected) in [
            ("SELECT 'é',\n e'a\\'b'", Some(14)),
            (r"SELECT E'\\\''", Some(7)),
            (r"SELECT 1; DO $$ BEGIN PERFORM E'\''; END $$", Some(13)),
            (r"SELECT E'a\\', E'a''b', 'a\'", None),
            (r#"SELECT $$E'\''$$ AS "E'\''" -- E'\''"#, None),
        ] {
            assert_eq!(find_backslash_quote(sql, 0), expected, "{sql}");
        }
    }

    #[test]
    fn passwords_are_hidden_and_the_rest_stays() {
        for (sql, expected) in [
            ("ALTER ROLE é PASSWORD 'a''b'; DROP TABLE t", "ALTER ROLE é PASSWORD '********'; DROP TABLE t"),
            ("CREATE USER u password /**/ $x$a$x$ LOGIN", "CREATE USER u password /**/ '********' LOGIN"),
            ("ALTER ROLE u PASSWORD E'a'\n'b'", "ALTER ROLE u PASSWORD '********'\n'********'"),
            (
                "ALTER SUBSCRIPTION s CONNECTION 'postgres://u:p@h'",
                "ALTER SUBSCRIPTION s CONNECTION '********'",
            ),
            ("ALTER MODEL m SET (api_key = \"k\")", "ALTER MODEL m SET (api_key = '********')"),
            ("ALTER ROLE u PASSWORD 'trunc", "ALTER ROLE u PASSWORD ..."),
            (
                "DO $$ BEGIN EXECUTE 'ALTER ROLE u PASSWORD ''a'''; END $$",
                "DO $code0$ BEGIN EXECUTE $code1$ALTER ROLE u PASSWORD '********'$code1$; END $code0$",
            ),
        ] {
            assert_eq!(without_passwords(sql), expected);
        }
        for sql in ["SELECT password, 'a' FROM t", "/* password ' */ DROP TABLE t /* ' */"] {
            assert_eq!(without_passwords(sql), sql);
        }
    }
}
