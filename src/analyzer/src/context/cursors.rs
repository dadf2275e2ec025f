//! The cursors that the routines of the current statement have opened. The session takes over those that are open when the
//! statement ends.

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{FieldRef, Int64Type, Schema, SchemaRef};
use datafusion::execution::SendableRecordBatchStream;
use quiver_base::{Reservation, RowId, ShardId, SqlType};
use quiver_cluster::RowRef;
use quiver_exec::CursorRows;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The cursors of one session's routines.
#[derive(Default)]
pub struct Cursors {
    /// The open cursors by name.
    pub open: BTreeMap<String, OpenCursor>,
    /// The number of cursors opened so far.
    pub opened: u64,
    /// How many of these got a generated name.
    pub unnamed: u64,
    /// The places of the session's own cursors when the statement began.
    pub of_session: Vec<(String, CursorPlace)>,
}

/// The row on which a cursor stands.
#[derive(Clone, Debug)]
pub struct CursorPlace {
    /// The stored rows behind its rows, if it locks them.
    pub locked: Option<Arc<CursorRows>>,
    /// Counted from 0. `None` before the first row and after the last.
    pub position: Option<usize>,
    /// The stored row, if the cursor scans one table without locks.
    pub scanned: Option<RowRef>,
}

impl CursorPlace {
    /// The columns that say where the rows of a cursor are stored. No statement can contain these names.
    pub const COLUMNS: [&str; 2] = ["\0shard", "\0row"];

    /// The columns of a cursor's query, without the two that may follow with the shard and the id of each row.
    pub fn visible_columns(schema: &Schema) -> &[FieldRef] {
        match &schema.fields()[..] {
            [visible @ .., _, last] if last.name() == CursorPlace::COLUMNS[1] => visible,
            all => all,
        }
    }

    /// Where the last of some rows of a cursor is stored, if they have these two columns.
    pub fn of_last_row(rows: &RecordBatch) -> Option<RowRef> {
        let mut hidden = rows.columns()[CursorPlace::visible_columns(rows.schema_ref()).len()..].iter();
        let mut next =
            || Some(hidden.next()?.as_primitive_opt::<Int64Type>()?.values().last()?.cast_unsigned());
        Some(RowRef { shard: ShardId(next()?), row: RowId(next()?) })
    }
}

impl Cursors {
    /// The place of an open cursor.
    pub fn place(&self, name: &str) -> Option<CursorPlace> {
        let of_routine = self.open.get(name).map(OpenCursor::place);
        of_routine.or_else(|| Some(self.of_session.iter().find(|(it, _)| it == name)?.1.clone()))
    }
}

/// A cursor that a routine has opened.
pub struct OpenCursor {
    /// Its position in the order of opening, from 1.
    pub number: u64,
    /// The text of its query.
    pub sql: Arc<str>,
    /// The columns of the query.
    pub columns: SchemaRef,
    /// The rows that have been read. Each batch comes with the number of rows up to its end.
    pub rows: Vec<(RecordBatch, usize)>,
    /// The rows that a locking query has not locked yet.
    pub rest: Option<SendableRecordBatchStream>,
    /// The stored rows behind the rows of a locking query.
    pub locked: Option<Arc<CursorRows>>,
    /// The record type of the rows.
    pub ty: Arc<SqlType>,
    /// The domain of each of the first columns, for the checks of the routine that fetches a row.
    pub domains: Vec<Option<u32>>,
    /// The current row, from 1. The positions before the first row and after the last count too.
    pub position: usize,
    /// Whether it can move backward.
    pub scrolls: bool,
    /// Whether a FOR loop is reading it. It then outlives a COMMIT in the loop.
    pub is_of_loop: bool,
    /// The memory reserved for the rows.
    pub memory: Reservation,
}

impl OpenCursor {
    /// The row on which it stands.
    pub fn place(&self) -> CursorPlace {
        let position = self.position.checked_sub(1).filter(|at| *at < self.count());
        let scanned = position.and_then(|at| CursorPlace::of_last_row(&self.row(at)));
        CursorPlace { locked: self.locked.clone(), position, scanned }
    }

    /// The number of rows that have been read.
    pub fn count(&self) -> usize {
        self.rows.last().map_or(0, |(_, end)| *end)
    }

    /// Adds rows that have been read.
    pub fn push(&mut self, batch: RecordBatch) {
        let end = self.count() + batch.num_rows();
        self.rows.push((batch, end));
    }

    /// One of these rows, counted from 0.
    pub fn row(&self, at: usize) -> RecordBatch {
        let (batch, end) = &self.rows[self.rows.partition_point(|(_, end)| *end <= at)];
        batch.slice(at + batch.num_rows() - end, 1)
    }
}

quiver_base::opaque_debug!(Cursors);
quiver_base::opaque_debug!(OpenCursor);
