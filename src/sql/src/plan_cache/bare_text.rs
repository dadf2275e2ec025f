//! Finds a statement among the comments that surround it. Tracing libraries add a comment with a new id to each request.

use quiver_types::tokens::{TokenKind, Tokens};
use std::ops::Range;

/// The bytes of a query string without the white space, comments and semicolons at either end. For a single statement, this is the
/// text that the parser gives it.
pub(crate) fn bare_range(query: &str) -> Range<usize> {
    if !query.contains("/*") && !query.contains("--") {
        let is_blank = |letter: char| letter.is_ascii_whitespace() || letter == ';';
        let rest = query.trim_start_matches(is_blank);
        let start = query.len() - rest.len();
        return start..start + rest.trim_end_matches(is_blank).len();
    }
    let mut tokens = Tokens::new(query).filter(|token| token.kind != TokenKind::Comment && !token.is(";"));
    let Some(first) = tokens.next() else { return 0..0 };
    first.start..tokens.last().unwrap_or(first).end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_surrounds_a_statement_is_left_out() {
        for (query, bare) in [
            (" ; SELECT 1 ;\n", "SELECT 1"),
            ("/* é /* b */ */ SELECT /* c */ 1 /* d */; -- e", "SELECT /* c */ 1"),
            ("-- a\nSELECT '-- b', $$/* c */$$", "SELECT '-- b', $$/* c */$$"),
            ("SELECT 1 -- a\n+ 2", "SELECT 1 -- a\n+ 2"),
            ("SELECT 1; /* a */ SELECT 2", "SELECT 1; /* a */ SELECT 2"),
            ("SELECT 1 /* a", "SELECT 1 /* a"),
            ("/* a */", ""),
        ] {
            assert_eq!(&query[bare_range(query)], bare);
        }
    }
}
