//! The position of the row that has violated a constraint, which lets an import name that row of its file.

use quiver_base::Error;

/// A position within the batch that was being written. It is attached to an error with [`Error::with_source`].
#[derive(Clone, Copy, Debug)]
pub struct RefusedRow(pub usize);

impl RefusedRow {
    /// The position that an error carries. An error from within a function is about another statement's batch, so it has none.
    pub fn of(error: &Error) -> Option<usize> {
        let row = std::error::Error::source(error)?.downcast_ref::<RefusedRow>()?;
        error.whereabouts().is_none().then_some(row.0)
    }
}

impl std::fmt::Display for RefusedRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the row at position {} of a batch was refused", self.0)
    }
}

impl std::error::Error for RefusedRow {}
