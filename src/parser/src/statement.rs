//! A parsed statement, classified by the component that executes it, and tests for whether it writes.

use super::admin::AdminCommand;
use super::ddl::Ddl;
use super::session_command::SessionCommand;
use super::{BackupCommand, ChannelCommand, CopyStatement, Extensions, LockTables, MaintenanceCommand};
use datafusion::sql::sqlparser::ast::{self, Query, SetExpr};
use quiver_base::{Error, Result, SqlState};
use quiver_stat_statements::Mark;
use std::sync::Arc;

/// One statement of a query string.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// The statement's kind and syntax tree.
    pub statement: Statement,
    /// The clauses that the tree has no node for.
    pub extensions: Arc<Extensions>,
    /// The statement's own text, for pg_prepared_statements, logs and error positions.
    pub sql: String,
    /// The byte offset of `sql` in the query string it came from.
    pub offset: usize,
    /// The line and column at which `sql` starts. Locations in the tree count from the start of the query string.
    pub start: (u64, u64),
    /// The statement's cached entry in pg_stat_statements.
    pub mark: Mark,
}

impl Parsed {
    /// A statement that has not run yet.
    pub fn new(statement: Statement, sql: &str, offset: usize, start: (u64, u64)) -> Parsed {
        Parsed {
            statement,
            extensions: Arc::default(),
            sql: sql.to_owned(),
            offset,
            start,
            mark: Mark::default(),
        }
    }

    /// Prepares the freshly parsed query of a cursor for `WHERE CURRENT OF`, if it reads one relation and locks no rows.
    pub fn with_row_places(mut self) -> Parsed {
        if let Statement::Plannable(statement) = &self.statement
            && let ast::Statement::Query(query) = statement.as_ref()
            && query.locks.is_empty()
            && query
                .body
                .as_select()
                .is_some_and(|it| matches!(&it.from[..], [only] if only.joins.is_empty()))
            && let Some(extensions) = Arc::get_mut(&mut self.extensions)
        {
            (extensions.names_row_place, extensions.returns_places) = (true, true);
        }
        self
    }

    /// Makes a freshly parsed query that of DECLARE.
    pub fn for_cursor(mut self) -> Parsed {
        if let Some(extensions) = Arc::get_mut(&mut self.extensions) {
            extensions.is_cursor = true;
        }
        self.with_row_places()
    }

    /// Whether it is a query whose WITH writes.
    pub fn writes_in_with(&self) -> bool {
        let Statement::Plannable(statement) = &self.statement else { return false };
        matches!(statement.as_ref(), ast::Statement::Query(query) if writes(query))
    }
}

/// A statement, classified by the component that executes it.
#[derive(Clone, Debug)]
pub enum Statement {
    /// Nothing between two semicolons.
    Empty,
    /// SELECT, VALUES, TABLE, WITH … SELECT, INSERT, UPDATE, DELETE, CALL, EXPLAIN: planned, may take parameters.
    Plannable(Box<ast::Statement>),
    /// A query with AS OF SYSTEM TIME, or its EXPLAIN.
    Historical(Box<crate::HistoricalQuery>),
    /// EXPLAIN of EXECUTE or CREATE TABLE AS: an EXPLAIN of which only the options count, and the statement.
    ExplainUtility(Box<ast::Statement>, Arc<Parsed>),
    /// CREATE, ALTER, DROP, TRUNCATE, COMMENT, and GRANT and REVOKE on objects.
    Ddl(Box<Ddl>),
    /// COPY.
    Copy(Box<CopyStatement>),
    /// BEGIN, COMMIT, SET, SHOW, PREPARE, DECLARE, DISCARD and other statements about the session.
    Session(Box<SessionCommand>),
    /// CREATE ROLE, CREATE DATABASE, GRANT role …
    Admin(Box<AdminCommand>),
    /// VACUUM, ANALYZE, CHECKPOINT, REINDEX.
    Maintenance(MaintenanceCommand),
    /// LOCK TABLE.
    Lock(LockTables),
    /// LISTEN, UNLISTEN, NOTIFY.
    Channel(ChannelCommand),
    /// BACKUP, SHOW BACKUPS, RESTORE TABLE.
    Backup(BackupCommand),
    /// DO, with the text of its block.
    Do(String),
}

/// Whether a query is a statement that writes, perhaps with a WITH in front.
pub fn is_write(query: &Query) -> bool {
    matches!(
        query.body.as_ref(),
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
    )
}

/// Whether a query or a part of its WITH clause writes.
pub fn writes(query: &Query) -> bool {
    is_write(query) || parts_that_write(query)
}

fn parts_that_write(query: &Query) -> bool {
    query.with.iter().flat_map(|with| &with.cte_tables).any(|cte| is_write(&cte.query))
}

/// 0A000 for a query inside another one whose WITH writes.
pub fn refuse_writes(query: &Query) -> Result<()> {
    if !parts_that_write(query) {
        return Ok(());
    }
    let message = "WITH clause containing a data-modifying statement must be at the top level";
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}
