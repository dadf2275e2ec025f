//! Comments of the form `/*quiver! … */`, whose text only Quiver reads. A dump holds Quiver's own options in them, so that
//! PostgreSQL loads it.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

const MARK: &str = "quiver! ";

/// A comment with some options between two pieces of SQL.
pub fn for_quiver_only<'a>(
    before: &str,
    options: impl Iterator<Item = &'a (String, String)>,
    after: &str,
) -> String {
    // A value must neither end the comment nor begin a nested one.
    let escaped = |value: &str| value.replace('\\', r"\\").replace('\'', r"\047").replace('*', r"\052");
    let options: Vec<String> = options.map(|(name, value)| format!("{name}=E'{}'", escaped(value))).collect();
    if options.is_empty() {
        String::new()
    } else {
        format!(" /*{MARK}{before}{}{after} */", options.join(", "))
    }
}

/// Whether the text of a comment has a form that [`for_quiver_only`] writes. Any other comment stays a comment.
fn holds_only_options(text: &str) -> bool {
    let is_name =
        |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
    let forms = [("WITH (", ") "), ("), SET (", " "), (", ", " ")];
    let options = forms.iter().find_map(|(before, after)| text.strip_prefix(before)?.strip_suffix(after));
    let Some(options) = options.and_then(|it| it.strip_suffix('\'')) else { return false };
    let is_value = |value: &str| !value.contains(['\'', '*']) && !value.replace(r"\\", "").ends_with('\\');
    options
        .split("', ")
        .all(|it| it.split_once("=E'").is_some_and(|(name, value)| is_name(name) && is_value(value)))
}

/// The query string with spaces in place of the delimiters of such comments, if it has any. Only the comments within CREATE and
/// ALTER count, because applications put text from their users into the comments of queries.
pub(crate) fn opened(source: &crate::text::Text<'_>, tokens: &[TokenWithSpan]) -> Option<String> {
    let (mut opened, mut first) = (None, None);
    for token in tokens {
        match &token.token {
            Token::Whitespace(Whitespace::MultiLineComment(text))
                if text.strip_prefix(MARK).is_some_and(holds_only_options) =>
            {
                if first
                    .is_some_and(|first| ["create", "alter"].iter().any(|word| crate::at_word(first, word)))
                {
                    let start = source.byte(token.span.start);
                    let spaced = format!("  {}{}  ", " ".repeat(MARK.len()), &text[MARK.len()..]);
                    opened
                        .get_or_insert_with(|| source.sql.to_owned())
                        .replace_range(start..start + spaced.len(), &spaced);
                }
            }
            Token::Whitespace(_) => {}
            Token::SemiColon => first = None,
            _ => first = first.or(Some(token)),
        }
    }
    opened
}
