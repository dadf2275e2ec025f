//! The cursors that the routines of the current statement have opened. The session takes over those that are open when the statement ends.

use arrow::array::RecordBatch;
use quiver_base::{Reservation, SqlType};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The cursors of one session's routines.
#[derive(Default)]
pub struct Cursors {
    /// The open cursors by name.
    pub open: BTreeMap<String, OpenCursor>,
    /// How many have ever been opened.
    pub opened: u64,
    /// How many of these got a generated name.
    pub unnamed: u64,
}

/// A cursor with all its rows.
pub struct OpenCursor {
    /// Its position in the order of opening, from 1.
    pub number: u64,
    /// The text of its query.
    pub sql: Arc<str>,
    /// The result of the query.
    pub rows: RecordBatch,
    /// The record type of the rows.
    pub ty: Arc<SqlType>,
    /// The current row, from 1. The positions before the first row and after the last count too.
    pub position: usize,
    /// Whether it can move backward.
    pub scrolls: bool,
    /// For the rows.
    pub memory: Reservation,
}

quiver_base::opaque_debug!(Cursors);
quiver_base::opaque_debug!(OpenCursor);
