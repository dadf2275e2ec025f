//! Parses LOCK TABLE.

use crate::cursor::Cursor;
use crate::{LockMode, LockTables};
use quiver_base::Result;

const MODES: [(&str, LockMode); 8] = [
    ("access share", LockMode::AccessShare),
    ("row share", LockMode::RowShare),
    ("row exclusive", LockMode::RowExclusive),
    ("share update exclusive", LockMode::ShareUpdateExclusive),
    ("share row exclusive", LockMode::ShareRowExclusive),
    ("share", LockMode::Share),
    ("exclusive", LockMode::Exclusive),
    ("access exclusive", LockMode::AccessExclusive),
];

impl Cursor<'_> {
    pub(super) fn lock_tables(&mut self) -> Result<LockTables> {
        self.take("table");
        let relations = self.list(Self::relation)?;
        let mut mode = LockMode::AccessExclusive;
        if self.take("in") {
            mode = self.choose(&MODES).ok_or_else(|| self.syntax_error())?;
            self.expect("mode")?;
        }
        Ok(LockTables { relations, mode, nowait: self.take("nowait") })
    }
}
