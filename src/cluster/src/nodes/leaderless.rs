//! The errors of a node that has waited for a leader in vain.

use quiver_base::{Error, SqlState};

/// The cause of an error that says that no leader can be reached, so that there is no point in passing the statement on.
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

    /// Whether it is the cause of this error.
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
