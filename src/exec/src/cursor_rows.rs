//! The stored rows behind the rows that a locking cursor has returned, for `WHERE CURRENT OF`, and the rows that it must skip.

use parking_lot::Mutex;
use quiver_base::TableId;
use quiver_cluster::{ReadView, RowRef};
use std::sync::Arc;

/// For one row of a cursor, each locked table with its row. An outer join may have none.
pub type LockedRows = Vec<(TableId, Option<RowRef>)>;

/// The rows of one cursor so far. The list stays empty unless each row of the cursor is one that its outermost query locks.
#[derive(Debug, Default)]
pub struct CursorRows {
    rows: Mutex<Vec<LockedRows>>,
    /// The transaction's view during a fetch. If it stayed longer, the next write would have to copy the transaction's buffer.
    current: Mutex<Option<ReadView>>,
}

impl CursorRows {
    pub(crate) fn push(&self, rows: LockedRows) {
        self.rows.lock().push(rows);
    }

    /// The row of the cursor at a position, counted from 0.
    pub fn get(&self, position: usize) -> Option<LockedRows> {
        self.rows.lock().get(position).cloned()
    }

    /// Shows the cursor the transaction's current writes until the result is dropped.
    pub fn begin_fetch(self: Arc<Self>, view: ReadView) -> CursorFetch {
        *self.current.lock() = Some(view);
        CursorFetch(self)
    }

    /// Whether the transaction has updated or deleted a row version, which the cursor's own snapshot may still show.
    pub(crate) fn has_ended(&self, row: RowRef) -> bool {
        self.current.lock().as_ref().is_some_and(|view| view.locker().has_ended(row))
    }
}

/// A running fetch from a locking cursor.
#[derive(Debug)]
pub struct CursorFetch(Arc<CursorRows>);

impl Drop for CursorFetch {
    fn drop(&mut self) {
        *self.0.current.lock() = None;
    }
}
