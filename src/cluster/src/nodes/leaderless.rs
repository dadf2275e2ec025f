//! The errors of a node whose wait for a leader has timed out.

use quiver_base::{Error, SqlState};

/// Marks an error as caused by an unreachable leader, in which case there is no point in forwarding the statement.
#[derive(Debug)]
pub struct Leaderless;

impl Leaderless {
    pub(crate) fn error(message: &str) -> Error {
        Error::new(SqlState::CANNOT_CONNECT_NOW, message)
            .with_hint(
                "More than half of the cluster's voting nodes must be running and able to reach each other.",
            )
            .with_source(Leaderless)
    }

    /// Whether an error has this cause.
    pub fn has_caused(error: &Error) -> bool {
        std::error::Error::source(error).is_some_and(|cause| cause.is::<Leaderless>())
    }
}

impl std::fmt::Display for Leaderless {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("no leader responds")
    }
}

impl std::error::Error for Leaderless {}

pub(crate) fn no_leader() -> Error {
    Leaderless::error("the cluster currently has no leader")
}
