//! Rejects clauses of other SQL dialects that sqlparser accepts in a write. Ignoring such a clause would change the wrong rows.

use datafusion::sql::sqlparser::ast::{MergeAction, MergeClause, Statement, visit_statements};
use quiver_base::{Error, Result, SqlState};
use std::ops::ControlFlow;

/// 42601, as in PostgreSQL, for `DELETE … LIMIT 1`, `INSERT OR REPLACE` and the like, also within WITH and EXPLAIN.
pub(super) fn refuse_in_writes(statement: &Statement) -> Result<()> {
    if matches!(statement, Statement::Query(query) if query.with.is_none()) {
        return Ok(());
    }
    match visit_statements(statement, |part| {
        foreign_word(part).map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }) {
        ControlFlow::Break(word) => {
            Err(Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{word}\"")))
        }
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// The first word of a clause that PostgreSQL does not have.
fn foreign_word(statement: &Statement) -> Option<&'static str> {
    let first =
        |clauses: &[(bool, &'static str)]| clauses.iter().find(|(has, _)| *has).map(|(_, word)| *word);
    match statement {
        Statement::Update(update) => first(&[
            (update.or.is_some(), "OR"),
            (update.output.is_some(), "OUTPUT"),
            (!update.order_by.is_empty(), "ORDER"),
            (update.limit.is_some(), "LIMIT"),
        ]),
        Statement::Delete(delete) => first(&[
            (!delete.tables.is_empty(), "FROM"),
            (delete.output.is_some(), "OUTPUT"),
            (!delete.order_by.is_empty(), "ORDER"),
            (delete.limit.is_some(), "LIMIT"),
        ]),
        Statement::Insert(insert) => first(&[
            (insert.replace_into, "REPLACE"),
            (insert.or.is_some(), "OR"),
            (insert.ignore, "IGNORE"),
            (insert.overwrite, "OVERWRITE"),
            (insert.partitioned.is_some(), "PARTITION"),
            (insert.output.is_some(), "OUTPUT"),
            (!insert.assignments.is_empty(), "SET"),
        ]),
        Statement::Merge(merge) => {
            let has_where = |clause: &MergeClause| match &clause.action {
                MergeAction::Update(it) => it.update_predicate.is_some() || it.delete_predicate.is_some(),
                MergeAction::Insert(it) => it.insert_predicate.is_some(),
                MergeAction::Delete { .. } => false,
            };
            first(&[
                (!merge.into, "MERGE"),
                (merge.clauses.is_empty(), ";"),
                (merge.clauses.iter().any(has_where), "WHERE"),
            ])
        }
        _ => None,
    }
}
