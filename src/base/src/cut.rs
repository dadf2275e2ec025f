//! The point in the history of a database that a statement reads, and its form as a session token.

use crate::Timestamp;

/// A catalog and a timestamp that belong together. Of two cuts of a group the later one has more of both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cut {
    /// The catalog's version.
    pub catalog: u64,
    /// Commits up to here.
    pub ts: Timestamp,
}

impl Cut {
    /// As a session shows it to its client, for another session.
    pub fn to_token(self) -> String {
        format!("1-{}-{}", self.catalog, self.ts.0)
    }

    /// Reads it back.
    pub fn of_token(token: &str) -> Option<Cut> {
        let (catalog, ts) = token.strip_prefix("1-")?.split_once('-')?;
        Some(Cut { catalog: catalog.parse().ok()?, ts: Timestamp(ts.parse().ok()?) })
    }
}
