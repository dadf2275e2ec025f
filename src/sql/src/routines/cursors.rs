//! The cursors of a call. OPEN reads all rows of the query into memory.

use super::frame::Frame;
use super::sql::ResultRows;
use super::value::Value;
use quiver_base::{Error, Result, SqlState};
use quiver_parser::plpgsql::{Query, Slot, Target};

/// An open cursor.
pub(super) struct Cursor {
    rows: ResultRows,
    left: Box<dyn Iterator<Item = Value> + Send + Sync>,
}

impl Frame<'_> {
    pub(super) async fn open(&mut self, slot: Slot, query: &Query) -> Result<()> {
        if self.cursors.contains_key(&slot) {
            return Err(Error::new(
                SqlState::DUPLICATE_CURSOR,
                format!("{} already in use", self.program.variables[slot]),
            ));
        }
        let rows = self.query(query, usize::MAX).await?;
        self.cursors.insert(slot, Cursor { left: Box::new(rows.each()?), rows });
        Ok(())
    }

    pub(super) fn fetch(&mut self, slot: Slot, into: &[Target]) -> Result<()> {
        let Some(cursor) = self.cursors.get_mut(&slot) else { return Err(self.not_open(slot)) };
        let row = cursor.left.next();
        self.row_count = usize::from(row.is_some());
        let row = row.unwrap_or_else(|| Value::null(&cursor.rows.ty));
        self.set_found(self.row_count > 0);
        self.assign_row(into, &row)
    }

    pub(super) fn close(&mut self, slot: Slot) -> Result<()> {
        self.cursors.remove(&slot).map(drop).ok_or_else(|| self.not_open(slot))
    }

    fn not_open(&self, slot: Slot) -> Error {
        Error::new(SqlState::INVALID_CURSOR_NAME, format!("{} does not exist", self.program.variables[slot]))
    }
}
