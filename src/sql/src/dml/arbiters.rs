//! Infers the arbiter indexes of ON CONFLICT: unique indexes over the target's columns and expressions, either complete or with a
//! predicate that the target's condition satisfies.

use super::target::{column_position, last_ident, qualified};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::sql::sqlparser::ast::{self, ConflictTarget};
use quiver_analyzer::bind::{Analyzer, Binder, Clause, WriteTarget};
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, SqlType};
use quiver_catalog::{Index, Table};
use quiver_parser::{IndexTarget, folded, parse_expression};
use quiver_pg_catalog::live_columns;
use quiver_types::catalog::fixed;
use quiver_types::oids::type_oid;

/// The keys and condition of a conflict target.
struct Wanted {
    keys: Vec<Key>,
    condition: Option<Expr>,
}

/// A key of a target or of an index.
struct Key {
    value: KeyValue,
    has_collation: bool,
    class: Option<String>,
}

#[derive(PartialEq)]
enum KeyValue {
    Column(ColumnId),
    Expression(Box<Expr>),
}

/// The unique indexes that match a conflict target. The list is empty without a target.
pub(super) fn arbiters(
    binder: &Binder,
    target: &WriteTarget,
    alias: &str,
    plain: Option<&ConflictTarget>,
    index: Option<&IndexTarget>,
) -> Result<Vec<IndexId>> {
    let table = &target.table;
    let wanted = match (plain, index) {
        (Some(ConflictTarget::OnConstraint(name)), _) => {
            return of_constraint(table, &folded(&last_ident(name)?));
        }
        (Some(ConflictTarget::Columns(names)), _) => {
            let keys: Vec<_> = names.iter().map(|name| (ast::Expr::Identifier(name.clone()), None)).collect();
            Wanted::of(binder, target, alias, &keys, None)?
        }
        (None, Some(index)) => Wanted::of(binder, target, alias, &index.keys, index.condition.as_ref())?,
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
    binder.expression(expr, &schema, Clause::IndexExpression).map(unnormalize_col)
}

impl Key {
    /// `bind` analyses an expression. If `has_own_names`, a bare name is that of a column of the table.
    fn of(
        table: &Table,
        mut expr: &ast::Expr,
        has_own_names: bool,
        bind: impl Fn(&ast::Expr) -> Result<Expr>,
    ) -> Result<Key> {
        let (whole, mut has_collation) = (expr, false);
        while let ast::Expr::Nested(inner) | ast::Expr::Collate { expr: inner, .. } = expr {
            has_collation |= matches!(expr, ast::Expr::Collate { .. });
            expr = inner;
        }
        if has_collation {
            bind(whole)?;
        }
        let column = |name: &str| {
            let position = column_position(table, name).map_err(|_| undefined(name));
            position.map(|at| KeyValue::Column(live_columns(table)[at].id))
        };
        let value = match expr {
            ast::Expr::Identifier(name) if has_own_names && let Ok(column) = column(&folded(name)) => column,
            _ => match bind(expr)? {
                Expr::Column(it) => column(&it.name)?,
                other => KeyValue::Expression(Box::new(other)),
            },
        };
        Ok(Key { value, has_collation, class: None })
    }

    /// Whether this key of a target means a key of an index, whose values have a type.
    fn means(&self, (other, ty): &(Key, &SqlType)) -> bool {
        let is_class =
            |name: &String| other.class.as_ref().map_or_else(|| is_default_class(name, ty), |it| it == name);
        self.value == other.value
            && (other.has_collation || !self.has_collation)
            && self.class.iter().all(is_class)
    }
}

fn is_default_class(name: &str, ty: &SqlType) -> bool {
    let ty = type_oid(if matches!(ty, SqlType::Varchar(_)) { &SqlType::Text } else { ty }).to_string();
    let wanted = [("opcname", name), ("opcintype", &ty), ("opcdefault", "t")];
    fixed().tables.get("pg_opclass").is_some_and(|classes| {
        classes
            .rows
            .iter()
            .any(|row| wanted.iter().all(|(column, it)| classes.value(row, column) == Some(*it)))
    })
}

impl Wanted {
    fn of(
        binder: &Binder,
        target: &WriteTarget,
        alias: &str,
        keys: &[(ast::Expr, Option<String>)],
        condition: Option<&ast::Expr>,
    ) -> Result<Wanted> {
        let table = &target.table;
        let under = |name: &str, expr: &ast::Expr| {
            let (schema, clause) = (qualified(table, name)?, Clause::IndexExpression);
            match target.is_indirect() {
                true => Analyzer::over_target(binder, target, &schema)?.expression(expr, clause),
                false => binder.expression(expr, &schema, clause),
            }
        };
        // Released versions accept the name of a table that has an alias.
        let named = |expr: &ast::Expr| {
            under(alias, expr)
                .or_else(|error| under(&table.name, expr).map_err(|_| error))
                .map(unnormalize_col)
        };
        let keys = keys.iter().map(|(expr, class)| {
            Ok(Key { class: class.clone(), ..Key::of(table, expr, !target.is_indirect(), named)? })
        });
        Ok(Wanted { keys: keys.collect::<Result<_>>()?, condition: condition.map(named).transpose()? })
    }

    fn fits(&self, binder: &Binder, table: &Table, index: &Index) -> Result<bool> {
        let (mut keys, is_plain) =
            (Vec::new(), self.keys.iter().all(|it| matches!(it.value, KeyValue::Column(_))));
        for column in &index.columns {
            let (key, ty) = match &column.expression {
                // The analysis of an unrelated expression would require the privileges for its functions.
                Some(text) if is_plain && text.sql.contains('(') => return Ok(false),
                Some(text) => (
                    Key::of(table, &parse_expression(&text.sql)?, true, |it| over_row(binder, table, it))?,
                    &text.ty,
                ),
                None => (
                    Key { value: KeyValue::Column(column.column), has_collation: false, class: None },
                    &table.columns[usize::from(column.column.0) - 1].ty,
                ),
            };
            if self.keys.iter().all(|it| it.value != key.value) {
                return Ok(false);
            }
            keys.push((Key { class: column.class.clone(), ..key }, ty));
        }
        if !self.keys.iter().all(|wanted| keys.iter().any(|it| wanted.means(it))) {
            return Ok(false);
        }
        let Some(predicate) = &index.predicate else { return Ok(true) };
        let Some(condition) = &self.condition else { return Ok(false) };
        let (needed, given) =
            (over_row(binder, table, &parse_expression(&predicate.sql)?)?, split_conjunction(condition));
        let schema = qualified(table, &table.name)?;
        let compiled = |expr: &Expr| binder.engine.bind_expr(&binder.state, expr.clone(), &schema).ok();
        let is_implied = |needed: &Expr| {
            let given: Vec<_> = given.iter().copied().filter_map(compiled).collect();
            compiled(needed).is_some_and(|needed| quiver_exec::implies(&given, &[needed]))
        };
        Ok(split_conjunction(&needed).into_iter().all(|needed| given.contains(&needed) || is_implied(needed)))
    }
}

fn undefined(column: &str) -> Error {
    Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{column}\" does not exist"))
}
