//! Decides whether a statement writes.

use super::Analyzed;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::context::StatementContext;
use quiver_catalog::{Securable, Table};
use quiver_parser::{BackupCommand, CopySource, CopyStatement, LockingClause, Parsed, Statement, writes};
use quiver_types::tokens::{TokenKind, Tokens};

/// The command name for the read-only transaction error, or `None` if the statement does not write.
pub(crate) fn writing_command(parsed: &Parsed) -> Option<String> {
    let fixed = match &parsed.statement {
        Statement::Plannable(statement) => return of_tree(statement),
        Statement::Copy(copy) if let Some(write) = copied_write(copy) => return of_tree(write),
        Statement::Copy(copy) => (!copy.to).then_some("COPY FROM"),
        Statement::Ddl(_) | Statement::Admin(_) => {
            let words = Tokens::new(&parsed.sql).filter(|token| token.kind != TokenKind::Comment);
            let mut words = words.filter(|word| !word.is("unique") && !word.is("collection"));
            let mut next = || words.next().map(|word| word.text.to_ascii_uppercase()).unwrap_or_default();
            let (verb, kind) = (next(), next());
            return Some(if verb == "TRUNCATE" {
                "TRUNCATE TABLE".to_owned()
            } else {
                format!("{verb} {kind}")
            });
        }
        Statement::Backup(BackupCommand::Table(_)) => Some("RESTORE TABLE"),
        Statement::Empty
        | Statement::ExplainUtility(..)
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

/// The statement within a COPY, if it writes.
pub(super) fn copied_write(copy: &CopyStatement) -> Option<&ast::Statement> {
    let CopySource::Query(statement) = &copy.source else { return None };
    match statement.as_ref() {
        ast::Statement::Query(query) if !writes(query) => None,
        ast::Statement::Explain { .. } => None,
        write => Some(write),
    }
}

/// Whether a statement writes only to temporary tables and their temporary sequences, as a read-only transaction may.
pub(super) fn is_only_temporary(ctx: &StatementContext<'_>, analyzed: &Analyzed) -> bool {
    let Statement::Plannable(statement) = &analyzed.parsed.statement else { return false };
    let is_temporary = |table: &Table| {
        let mut sequences = table.columns.iter().filter_map(|it| it.default.as_ref()?.sequence);
        table.is_temporary() && sequences.all(|id| ctx.txn.database().is_temporary(Securable::Relation(id)))
    };
    let targets = analyzed.current_plan(ctx, statement).map(|plan| plan.bound.targets()).unwrap_or_default();
    !targets.is_empty() && targets.iter().all(|table| is_temporary(table))
}

fn of_tree(statement: &ast::Statement) -> Option<String> {
    let fixed = match statement {
        ast::Statement::Insert(_) => "INSERT",
        ast::Statement::Update(_) => "UPDATE",
        ast::Statement::Delete(_) => "DELETE",
        ast::Statement::Merge(_) => "MERGE",
        ast::Statement::Query(query) if let Some(first) = query.locks.first() => {
            return Some(format!("SELECT {}", LockingClause::of(first).lock.clause()));
        }
        ast::Statement::Query(query) => match query.body.as_ref() {
            ast::SetExpr::Insert(it)
            | ast::SetExpr::Update(it)
            | ast::SetExpr::Delete(it)
            | ast::SetExpr::Merge(it) => return of_tree(it),
            _ => writes(query).then_some("SELECT")?,
        },
        ast::Statement::Explain { .. } => {
            let (options, explained) = super::explain::options(statement).ok()?;
            return of_tree(explained).filter(|command| options.analyze && !command.starts_with("SELECT "));
        }
        _ => return None,
    };
    Some(fixed.to_owned())
}
