//! Parses LOCK TABLE.

use crate::LockTables;
use crate::cursor::Cursor;
use quiver_base::Result;
use quiver_base::TableLock;

const MODES: [(&str, TableLock); 8] = [
    ("access share", TableLock::AccessShare),
    ("row share", TableLock::RowShare),
    ("row exclusive", TableLock::RowExclusive),
    ("share update exclusive", TableLock::ShareUpdateExclusive),
    ("share row exclusive", TableLock::ShareRowExclusive),
    ("share", TableLock::Share),
    ("exclusive", TableLock::Exclusive),
    ("access exclusive", TableLock::AccessExclusive),
];

impl Cursor<'_> {
    pub(super) fn lock_tables(&mut self) -> Result<LockTables> {
        self.take("table");
        let relations = self.list(Self::relation)?;
        let mut mode = TableLock::AccessExclusive;
        if self.take("in") {
            mode = self.choose(&MODES).ok_or_else(|| self.syntax_error())?;
            self.expect("mode")?;
        }
        Ok(LockTables { relations, mode, nowait: self.take("nowait") })
    }
}
