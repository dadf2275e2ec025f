//! Says how many rows of its query a statement of a body reads.

use quiver_parser::Parsed;
use std::sync::Arc;

/// How many rows of a statement are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// The statement runs to its end, and its rows are counted. Only the first batch is kept.
    Count,
    /// At least this many.
    Rows(usize),
    All,
    /// All, unless the query locks them. Each is then read and locked when it is fetched.
    AsLoop,
    /// The same for a cursor with a name, whose rows may end with their places.
    AsCursor,
}

impl Wanted {
    pub(super) fn marked(self, parsed: Parsed) -> Arc<Parsed> {
        Arc::new(if self == Wanted::AsCursor { parsed.with_row_places() } else { parsed })
    }

    /// The value of ROW_COUNT after a statement that has given `count` rows. A loop and a cursor leave it unchanged.
    pub(super) fn row_count(self, count: usize) -> Option<usize> {
        match self {
            Wanted::Count | Wanted::All => Some(count),
            Wanted::Rows(most) => Some(count.min(most)),
            Wanted::AsLoop | Wanted::AsCursor => None,
        }
    }
}
