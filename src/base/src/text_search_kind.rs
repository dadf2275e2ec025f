//! The kinds of text search objects that statements can create.

use crate::{Error, SqlState};

/// A kind of text search object. Each kind has names of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // PostgreSQL's words
pub enum TextSearchKind {
    Configuration,
    Dictionary,
}

impl TextSearchKind {
    /// The kind as messages name it.
    pub fn noun(self) -> &'static str {
        match self {
            TextSearchKind::Configuration => "text search configuration",
            TextSearchKind::Dictionary => "text search dictionary",
        }
    }

    /// The oid of the system catalog that lists the objects of this kind.
    pub fn class(self) -> u32 {
        match self {
            TextSearchKind::Configuration => 3602,
            TextSearchKind::Dictionary => 3600,
        }
    }

    /// 42704 for a name that no object of this kind has.
    pub fn missing(self, name: &str) -> Error {
        Error::new(SqlState::UNDEFINED_OBJECT, format!("{} \"{name}\" does not exist", self.noun()))
    }
}
