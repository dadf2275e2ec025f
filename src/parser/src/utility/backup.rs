//! Parses BACKUP, SHOW BACKUPS and RESTORE TABLE, which PostgreSQL does not have.

use crate::cursor::{Cursor, Kind};
use crate::{BackupCommand, RestoreTable};
use quiver_base::Result;

impl Cursor<'_> {
    pub(super) fn backup(&mut self) -> Result<BackupCommand> {
        self.clause("to", Self::backup_argument).map(BackupCommand::Take)
    }

    pub(super) fn show_backups(&mut self) -> Result<BackupCommand> {
        self.take_any(&["in", "from"]).map(|_| self.backup_argument()).transpose().map(BackupCommand::Show)
    }

    pub(super) fn restore_table(&mut self) -> Result<BackupCommand> {
        self.expect("table")?;
        let table = self.object_name()?;
        self.expect("from")?;
        let place = self.backup_argument()?;
        let (backup, until) =
            (self.clause("backup", Self::backup_argument)?, self.clause("to", Self::backup_argument)?);
        self.expect("as")?;
        Ok(BackupCommand::Table(Box::new(RestoreTable {
            table,
            place,
            backup,
            until,
            name: self.object_name()?,
            parameters: self.with_parameters()?,
        })))
    }

    /// A string. Released versions also accept a word or a text in double quotes, which keeps its case and its length.
    fn backup_argument(&mut self) -> Result<String> {
        if self.is_kind(0, Kind::String) {
            return self.string();
        }
        self.ident()?;
        Ok(self.since(self.at - 1).sql().1.trim_matches('"').to_owned())
    }
}
