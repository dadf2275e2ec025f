//! Which unique indexes the target of ON CONFLICT means: those over the same columns and expressions, of all rows or of those that its
//! condition allows.

use super::target::{column_position, last_ident, qualified};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::sql::sqlparser::ast::{self, ConflictTarget};
use quiver_analyzer::bind::{Analyzer, Binder, Clause, WriteTarget};
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState};
use quiver_catalog::{Index, Table};
use quiver_parser::{IndexTarget, folded, parse_expression};
use quiver_pg_catalog::live_columns;

/// What a target asks for.
#[derive(Default)]
struct Wanted {
    columns: Vec<ColumnId>,
    expressions: Vec<Expr>,
    condition: Option<Expr>,
}

/// The key indexes that a conflict target means; none without a target.
pub(super) fn arbiters(
    binder: &Binder,
    target: &WriteTarget,
    plain: Option<&ConflictTarget>,
    index: Option<&IndexTarget>,
) -> Result<Vec<IndexId>> {
    let table = &target.table;
    let wanted = match (plain, index) {
        (Some(ConflictTarget::OnConstraint(name)), _) => {
            return of_constraint(table, &folded(&last_ident(name)?));
        }
        (Some(ConflictTarget::Columns(names)), _) => {
            let keys: Vec<_> = names.iter().cloned().map(ast::Expr::Identifier).collect();
            Wanted::of(binder, target, &keys, None)?
        }
        (None, Some(index)) => Wanted::of(binder, target, &index.keys, index.condition.as_ref())?,
        (None, None) => return Ok(Vec::new()),
    };
    let mut found = Vec::new();
    for index in table.indexes.iter().filter(|index| index.unique && table.is_valid_index(index.id)) {
        if wanted.fits(binder, table, index)? {
            found.push(index.id);
        }
    }
    match found.is_empty() {
        false => Ok(found),
        true => Err(Error::new(
            SqlState::INVALID_COLUMN_REFERENCE,
            "there is no unique or exclusion constraint matching the ON CONFLICT specification",
        )),
    }
}

fn of_constraint(table: &Table, name: &str) -> Result<Vec<IndexId>> {
    let constraint = table.constraints.iter().find(|constraint| constraint.name == name);
    match constraint.map(|constraint| constraint.kind.own_index()) {
        Some(Some(index)) => Ok(vec![index]),
        Some(None) => Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            "constraint in ON CONFLICT clause has no associated index",
        )),
        None => Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("constraint \"{name}\" for table \"{}\" does not exist", table.name),
        )),
    }
}

/// An expression over a row of the table.
fn over_row(binder: &Binder, table: &Table, expr: &ast::Expr) -> Result<Expr> {
    let schema = qualified(table, &table.name)?;
    binder.expression(expr, &schema, Clause::IndexExpression)
}

impl Wanted {
    fn of(
        binder: &Binder,
        target: &WriteTarget,
        keys: &[ast::Expr],
        condition: Option<&ast::Expr>,
    ) -> Result<Wanted> {
        let (mut wanted, table) = (Wanted::default(), &target.table);
        let named = |expr: &ast::Expr| match target.is_indirect() {
            true => Analyzer::over_target(binder, target, &*qualified(table, &table.name)?)?
                .expression(expr, Clause::IndexExpression),
            false => over_row(binder, table, expr),
        };
        for mut key in keys {
            while let ast::Expr::Nested(inner) = key {
                key = inner;
            }
            let column = match key {
                ast::Expr::Identifier(_) if target.is_indirect() => {
                    named(key)?.try_as_col().map(|it| it.name.clone())
                }
                ast::Expr::Identifier(name) => Some(folded(name)),
                _ => None,
            };
            if let Some(name) = column {
                let position = column_position(table, &name).map_err(|_| undefined(&name))?;
                wanted.columns.push(live_columns(table)[position].id);
            } else {
                wanted.expressions.push(named(key)?);
            }
        }
        wanted.condition = condition.map(named).transpose()?;
        wanted.columns.sort();
        wanted.columns.dedup();
        Ok(wanted)
    }

    fn fits(&self, binder: &Binder, table: &Table, index: &Index) -> Result<bool> {
        let plain = index.columns.iter().filter(|key| key.expression.is_none());
        let mut columns: Vec<ColumnId> = plain.map(|key| key.column).collect();
        columns.sort();
        columns.dedup();
        let texts = index.columns.iter().filter_map(|key| key.expression.as_ref());
        let texts: Vec<&str> = texts.map(|text| text.sql.as_str()).collect();
        if columns != self.columns || texts.len() != self.expressions.len() {
            return Ok(false);
        }
        for text in texts {
            if !self.expressions.contains(&over_row(binder, table, &parse_expression(text)?)?) {
                return Ok(false);
            }
        }
        let Some(predicate) = &index.predicate else { return Ok(true) };
        let Some(condition) = &self.condition else { return Ok(false) };
        let (needed, given) =
            (over_row(binder, table, &parse_expression(&predicate.sql)?)?, split_conjunction(condition));
        Ok(split_conjunction(&needed).into_iter().all(|needed| given.contains(&needed)))
    }
}

fn undefined(column: &str) -> Error {
    Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{column}\" does not exist"))
}
