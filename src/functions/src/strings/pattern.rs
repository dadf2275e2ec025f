//! Rewrites LIKE patterns to use the backslash as their escape character, and SIMILAR TO patterns as regular expressions.

use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, StringBuilder};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

/// `like_escape(pattern, escape)`: the pattern with the backslash as its escape character.
pub(crate) fn unchecked_like_escape() -> Function {
    Function::new("like_escape", Volatility::Immutable, SqlType::Text, |args| {
        patterns(args, |pattern, escape| Ok(with_backslashes(pattern, escape)))
    })
}

/// `like_escape` for a pattern that will be matched. Fails with 22025 if the pattern ends with its escape character, which
/// DataFusion would treat as a literal.
pub fn like_escape() -> Function {
    Function::new("like_pattern", Volatility::Immutable, SqlType::Text, |args| patterns(args, whole_pattern))
}

/// `similar_to_escape(pattern, escape)`: the regular expression that matches what SIMILAR TO would.
pub fn similar_to_escape() -> Function {
    Function::new("similar_to_escape", Volatility::Immutable, SqlType::Text, |args| {
        patterns(args, regular_expression)
    })
}

fn patterns(args: &Args<'_>, change: fn(&str, Option<char>) -> Result<String>) -> Result<ArrayRef> {
    let texts = args.text(0)?;
    let escapes = if args.count() > 1 { Some(args.text(1)?) } else { None };
    let mut out = StringBuilder::new();
    for row in 0..args.rows() {
        let escape = match &escapes {
            None => Some('\\'),
            Some(escapes) if escapes.is_valid(row) => one_character(escapes.value(row))?,
            Some(_) => {
                out.append_null();
                continue;
            }
        };
        match texts.is_null(row) {
            true => out.append_null(),
            false => out.append_value(change(texts.value(row), escape)?),
        }
    }
    Ok(Arc::new(out.finish()))
}

fn one_character(escape: &str) -> Result<Option<char>> {
    let mut characters = escape.chars();
    match (characters.next(), characters.next()) {
        (first, None) => Ok(first),
        _ => Err(Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
            .with_hint("Escape string must be empty or one character.")),
    }
}

fn whole_pattern(pattern: &str, escape: Option<char>) -> Result<String> {
    if pattern.chars().rev().take_while(|it| Some(*it) == escape).count() % 2 == 1 {
        let message = "LIKE pattern must not end with escape character";
        return Err(Error::new(SqlState::INVALID_ESCAPE_SEQUENCE, message));
    }
    Ok(with_backslashes(pattern, escape))
}

fn with_backslashes(pattern: &str, escape: Option<char>) -> String {
    let mut out = String::with_capacity(pattern.len() + 2);
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            it if Some(it) == escape => {
                out.push('\\');
                out.extend(characters.next());
            }
            '\\' => out.push_str("\\\\"),
            other => out.push(other),
        }
    }
    out
}

/// The regular expression of a pattern that may mark a part of itself between two `escape"`.
pub(crate) fn marked_expression(pattern: &str, escape: &str) -> Result<String> {
    regular_expression(pattern, one_character(escape)?)
}

/// Translates a pattern as PostgreSQL does: it must match the whole text, parentheses do not capture, and the part between two
/// markers becomes a group.
fn regular_expression(pattern: &str, escape: Option<char>) -> Result<String> {
    let mut out = String::from("^(?:");
    let mut characters = pattern.chars();
    // Brackets nest in `[[:alpha:]]`. `items` is the position in `out` at which the items of the outer ones begin.
    let (mut depth, mut items, mut marks) = (0, 0, 0);
    while let Some(character) = characters.next() {
        if Some(character) == escape {
            match characters.next() {
                Some('"') if depth == 0 => {
                    out.push_str(match marks {
                        0 => "){1,1}?(",
                        1 => "){1,1}(?:",
                        _ => {
                            let message =
                                "SQL regular expression may not contain more than two escape-double-quote separators";
                            return Err(Error::new(SqlState::INVALID_USE_OF_ESCAPE_CHARACTER, message));
                        }
                    });
                    marks += 1;
                }
                Some(next) => out.extend(['\\', next]),
                None => {}
            }
            continue;
        }
        match character {
            '\\' if depth > 0 => out.push_str("\\\\"),
            other if depth > 0 => {
                match other {
                    ']' if !matches!(&out[items..], "" | "^") => depth -= 1,
                    '[' if characters.as_str().starts_with([':', '.', '=']) => depth += 1,
                    _ => {}
                }
                out.push(other);
            }
            '[' => {
                out.push('[');
                (depth, items) = (1, out.len());
            }
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '(' => out.push_str("(?:"),
            '.' | '^' | '$' | '\\' => out.extend(['\\', character]),
            other => out.push(other),
        }
    }
    out.push_str(")$");
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_become_what_the_engine_knows() {
        assert_eq!(whole_pattern("a/_\\b/%", Some('/')).expect("valid"), "a\\_\\\\b\\%");
        assert!(whole_pattern("a/", Some('/')).is_err());
        let matches = |text: &str, pattern: &str| {
            let pattern = regular_expression(pattern, Some('\\')).expect("a pattern");
            crate::regexp::compiled(&pattern, "")
                .and_then(|regex| regex.is_match(text))
                .expect("an expression")
        };
        assert!(matches("abc", "a(b|x)c"));
        assert!(!matches("abc", "ab"));
        assert!(matches("abc", "_b_"));
        assert!(matches("a.c", "a.c") && !matches("abc", "a.c"));
        assert!(matches("a%", "a\\%") && !matches("ab", "a\\%"));
    }
}
