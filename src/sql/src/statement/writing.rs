//! Decides whether a statement writes.

use datafusion::sql::sqlparser::ast;
use quiver_parser::{BackupCommand, LockingClause, Parsed, Statement, writes};

/// What a statement that writes is called in the refusal of a read-only transaction.
pub(crate) fn writing_command(parsed: &Parsed) -> Option<String> {
    let of_query = |query: &ast::Query| match query.body.as_ref() {
        ast::SetExpr::Insert(_) => Some("INSERT"),
        ast::SetExpr::Update(_) => Some("UPDATE"),
        ast::SetExpr::Delete(_) => Some("DELETE"),
        ast::SetExpr::Merge(_) => Some("MERGE"),
        _ => writes(query).then_some("SELECT"),
    };
    let fixed = match &parsed.statement {
        Statement::Plannable(statement) => match statement.as_ref() {
            ast::Statement::Insert(_) => Some("INSERT"),
            ast::Statement::Update(_) => Some("UPDATE"),
            ast::Statement::Delete(_) => Some("DELETE"),
            ast::Statement::Merge(_) => Some("MERGE"),
            ast::Statement::Query(query) if let Some(first) = query.locks.first() => {
                return Some(format!("SELECT {}", LockingClause::of(first).lock.clause()));
            }
            ast::Statement::Query(query) => of_query(query),
            _ => None,
        },
        Statement::Copy(copy) => (!copy.to).then_some("COPY FROM"),
        Statement::Ddl(_) | Statement::Admin(_) => {
            let words = parsed.sql.split_ascii_whitespace().map(str::to_ascii_uppercase);
            let mut words = words.filter(|word| word != "UNIQUE" && word != "COLLECTION");
            let (verb, kind) = (words.next()?, words.next()?);
            return Some(if verb == "TRUNCATE" {
                "TRUNCATE TABLE".to_owned()
            } else {
                format!("{verb} {kind}")
            });
        }
        Statement::Backup(BackupCommand::Table(_)) => Some("RESTORE TABLE"),
        Statement::Empty
        | Statement::Historical(_)
        | Statement::Session(_)
        | Statement::Channel(_)
        | Statement::Lock(_)
        | Statement::Maintenance(_)
        | Statement::Backup(_)
        | Statement::Do(_) => None,
    };
    fixed.map(str::to_owned)
}
