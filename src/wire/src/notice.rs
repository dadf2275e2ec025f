//! Notices: messages to the client that are not errors.

use quiver_base::SqlState;

/// The severity of a notice, ordered as for `client_min_messages`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum Severity {
    Debug,
    Log,
    Notice,
    Warning,
    /// Always sent.
    Info,
}

/// A message that is not an error, such as `relation "x" already exists, skipping`.
#[derive(Clone, Debug)]
pub struct Notice {
    /// The notice's severity.
    pub severity: Severity,
    /// SQLSTATE; 00000 for most notices.
    pub state: SqlState,
    /// The text.
    pub message: String,
    /// The DETAIL line.
    pub detail: Option<String>,
    /// The HINT line.
    pub hint: Option<String>,
}

impl Notice {
    /// A NOTICE.
    pub fn new(state: SqlState, message: impl Into<String>) -> Notice {
        Notice { severity: Severity::Notice, state, message: message.into(), detail: None, hint: None }
    }

    /// A WARNING.
    pub fn warning(state: SqlState, message: impl Into<String>) -> Notice {
        Notice { severity: Severity::Warning, state, message: message.into(), detail: None, hint: None }
    }
}
