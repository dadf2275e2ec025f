//! BACKUP, SHOW BACKUPS and RESTORE TABLE, which PostgreSQL does not have.

use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::Error;
use quiver_base::{redact_store_urls, redact_urls};

/// A statement about backups.
#[derive(Clone, Debug)]
pub enum BackupCommand {
    /// `BACKUP [TO 'place']`. The default destination is that of the log archive.
    Take(Option<String>),
    /// `SHOW BACKUPS [IN 'place']`. By default, it lists the backups in all known destinations.
    Show(Option<String>),
    /// `RESTORE TABLE …`.
    Table(Box<RestoreTable>),
}

/// `RESTORE TABLE table FROM 'place' [BACKUP 'id'] [TO 'time'] AS name [WITH (…)]`.
#[derive(Clone, Debug)]
pub struct RestoreTable {
    /// The table's name in the backup.
    pub table: ObjectName,
    /// The backup destination to read from.
    pub place: String,
    /// The backup to use. The default is the newest suitable one.
    pub backup: Option<String>,
    /// The point in time to restore to. The default is the time of the backup.
    pub until: Option<String>,
    /// The name of the restored table.
    pub name: ObjectName,
    /// `WITH (…)`.
    pub parameters: Vec<crate::Parameter>,
}

/// Hides the credentials of a backup destination in a syntax error, which quotes a part of the statement `sql`.
pub(super) fn without_credentials(sql: &str, error: Error) -> Error {
    if redact_store_urls(sql) == sql {
        return error;
    }
    let redacted = Error::new(error.state(), redact_urls(error.message()));
    error.position().into_iter().fold(redacted, Error::with_position)
}
