//! BACKUP, SHOW BACKUPS and RESTORE TABLE, which PostgreSQL does not have.

use super::utility::{expect_word, word_if};
use datafusion::sql::sqlparser::ast::ObjectName;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use quiver_base::Error;
use quiver_cluster::{redact_store_urls, redact_urls};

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

/// `RESTORE TABLE table FROM 'place' [BACKUP 'id'] [TO 'time'] AS name`.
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
}

/// Parses a statement of this file; its first word is known to be one of theirs.
pub(super) fn parse(parser: &mut Parser<'_>) -> Result<BackupCommand, ParserError> {
    if word_if(parser, "backup") {
        let place = word_if(parser, "to").then(|| parser.parse_literal_string()).transpose()?;
        return Ok(BackupCommand::Take(place));
    }
    if word_if(parser, "show") {
        expect_word(parser, "backups")?;
        let is_named = word_if(parser, "in") || word_if(parser, "from");
        return Ok(BackupCommand::Show(is_named.then(|| parser.parse_literal_string()).transpose()?));
    }
    expect_word(parser, "restore")?;
    expect_word(parser, "table")?;
    let table = parser.parse_object_name(false)?;
    expect_word(parser, "from")?;
    let place = parser.parse_literal_string()?;
    let backup = word_if(parser, "backup").then(|| parser.parse_literal_string()).transpose()?;
    let until = word_if(parser, "to").then(|| parser.parse_literal_string()).transpose()?;
    expect_word(parser, "as")?;
    let name = parser.parse_object_name(false)?;
    Ok(BackupCommand::Table(Box::new(RestoreTable { table, place, backup, until, name })))
}

/// Hides the credentials of a backup destination in a syntax error, which quotes a part of the statement `sql`.
pub(super) fn without_credentials(sql: &str, error: Error) -> Error {
    if redact_store_urls(sql) == sql {
        return error;
    }
    let redacted = Error::new(error.state(), redact_urls(error.message()));
    error.position().into_iter().fold(redacted, Error::with_position)
}
