//! BACKUP, SHOW BACKUPS and RESTORE TABLE, which PostgreSQL does not have.

use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::Error;
use quiver_base::{redact_store_urls, redact_urls};

/// A statement about backups.
#[derive(Clone, Debug)]
pub enum BackupCommand {
    /// `BACKUP [TO 'place']`: without one to where the log is archived.
    Take(Option<String>),
    /// `SHOW BACKUPS [IN 'place']`: without one of all places that are known.
    Show(Option<String>),
    /// `RESTORE TABLE …`.
    Table(Box<RestoreTable>),
}

/// `RESTORE TABLE table FROM 'place' [BACKUP 'id'] [TO 'time'] AS name [WITH (…)]`.
#[derive(Clone, Debug)]
pub struct RestoreTable {
    /// The table as it was called.
    pub table: ObjectName,
    /// Where the backup is.
    pub place: String,
    /// Which one it is; else the newest that fits.
    pub backup: Option<String>,
    /// The moment that is wanted; else that of the backup.
    pub until: Option<String>,
    /// What it is called from now on.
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
