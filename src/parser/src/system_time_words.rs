//! Finds the words AS OF SYSTEM TIME, so that a statement which cannot have the clause gets a clear error.

use crate::text::Source;
use crate::{at_word, solid};
use quiver_base::Error;

pub(crate) const CLAUSE: &str = "as of system time";

/// Whether the words of the clause occur in a statement.
pub(crate) fn is_in(source: Source<'_>) -> bool {
    let begins_at = |start: usize| {
        let mut next = solid(source.tokens, start);
        CLAUSE.split(' ').all(|word| next.next().is_some_and(|at| at_word(&source.tokens[at], word)))
    };
    (0..source.tokens.len()).any(|at| at_word(&source.tokens[at], "as") && begins_at(at))
}

/// 0A000 for the clause in any other place.
pub(crate) fn misplaced() -> Error {
    Error::unsupported("AS OF SYSTEM TIME outside of a top-level, read-only SELECT")
        .with_hint("Use BEGIN AS OF SYSTEM TIME, or CREATE TABLE ... CLONE ... AS OF SYSTEM TIME to combine old and new rows.")
}
