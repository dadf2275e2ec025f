//! The stored rows behind the rows that a locking cursor has returned, for `WHERE CURRENT OF`.

use parking_lot::Mutex;
use quiver_base::TableId;
use quiver_cluster::RowRef;

/// For one row of a cursor, each locked table with its row. An outer join may have none.
pub type LockedRows = Vec<(TableId, Option<RowRef>)>;

/// The rows of one cursor so far. The list stays empty unless each row of the cursor is one that its outermost query locks.
#[derive(Debug, Default)]
pub struct CursorRows(Mutex<Vec<LockedRows>>);

impl CursorRows {
    pub(crate) fn push(&self, rows: LockedRows) {
        self.0.lock().push(rows);
    }

    /// The row of the cursor at a position, counted from 0.
    pub fn get(&self, position: usize) -> Option<LockedRows> {
        self.0.lock().get(position).cloned()
    }
}
