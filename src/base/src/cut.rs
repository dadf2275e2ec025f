//! The read snapshot of a statement, and its text form as a session token.

use crate::Timestamp;

/// A read snapshot: a catalog version and a timestamp that belong together. Within a Raft group, neither value of a later
/// snapshot is smaller than that of an earlier snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cut {
    /// The catalog's version.
    pub catalog: u64,
    /// The snapshot includes the commits up to this timestamp.
    pub ts: Timestamp,
}

impl Cut {
    /// Formats the snapshot as a token, which a client can pass on to another session.
    pub fn to_token(self) -> String {
        format!("1-{}-{}", self.catalog, self.ts.0)
    }

    /// Parses a token. Returns `None` if it is malformed.
    pub fn of_token(token: &str) -> Option<Cut> {
        let (catalog, ts) = token.strip_prefix("1-")?.split_once('-')?;
        Some(Cut { catalog: catalog.parse().ok()?, ts: Timestamp(ts.parse().ok()?) })
    }
}
