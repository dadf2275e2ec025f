//! The SET list of an UPDATE, of ON CONFLICT DO UPDATE and of MERGE.

use super::defaults::default_of;
use super::target::{assigned_column, column_position};
use super::values::is_default;
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, AssignmentTarget, SelectItem, TableFactor, TableWithJoins};
use quiver_analyzer::bind::{Analyzer, Binder, Clause, WriteTarget, row_values};
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_catalog::live_columns;
use quiver_cluster::{Table, TriggerEvent};
use quiver_functions::quote_ident;
use quiver_parser::{bare_select, folded, parse_expression, query_of};
use quiver_types::CastContext;

/// The new values over the columns of `schema`, each with its position among the live columns of the table.
pub(super) fn bind_assignments(
    analyzer: &mut Analyzer<'_>,
    target: &WriteTarget,
    assignments: &[ast::Assignment],
    schema: &DFSchema,
) -> Result<Vec<(usize, Expr)>> {
    let (named, mut values) = (target.named(), Vec::new());
    for assignment in assignments {
        for (column, value) in pairs(&named, assignment)? {
            let position =
                target.assigned(column_position(&named, &folded(&column))?, TriggerEvent::Update)?;
            values.push((position, new_value(analyzer, &target.table, position, &value, schema)?));
        }
    }
    values.sort_by_key(|(position, _)| *position);
    Ok(values)
}

/// 42601 if one of the positions occurs twice.
pub(super) fn refuse_repeated(table: &Table, positions: impl IntoIterator<Item = usize>) -> Result<()> {
    let mut seen = vec![false; table.columns.len()];
    let Some(twice) = positions.into_iter().find(|at| std::mem::replace(&mut seen[*at], true)) else {
        return Ok(());
    };
    Err(Error::new(
        SqlState::SYNTAX_ERROR,
        format!("multiple assignments to same column \"{}\"", live_columns(table)[twice].name),
    ))
}

/// Columns and their values: one, or a row of them.
fn pairs(table: &Table, assignment: &ast::Assignment) -> Result<Vec<(ast::Ident, ast::Expr)>> {
    let names = match &assignment.target {
        AssignmentTarget::ColumnName(name) => {
            return Ok(vec![(assigned_column(table, name)?, assignment.value.clone())]);
        }
        AssignmentTarget::Tuple(names) => {
            names.iter().map(|name| assigned_column(table, name)).collect::<Result<Vec<_>>>()?
        }
    };
    let mismatch = || Error::new(SqlState::SYNTAX_ERROR, "number of columns does not match number of values");
    let values: Vec<ast::Expr> = match &assignment.value {
        row if let Some(values) = row_values(row) => values.into_iter().cloned().collect(),
        ast::Expr::Nested(value) => vec![(**value).clone()],
        ast::Expr::Subquery(query) => {
            let width = width(&query.body).ok_or_else(|| Error::unsupported("a row assignment from *"))?;
            (0..width).map(|column| column_of(query, column, width)).collect()
        }
        _ => return Err(mismatch()),
    };
    if names.len() != values.len() {
        return Err(mismatch());
    }
    Ok(names.into_iter().zip(values).collect())
}

/// How many columns a query has, unless `*` is among them.
fn width(body: &ast::SetExpr) -> Option<usize> {
    match body {
        ast::SetExpr::Select(select) => {
            let is_one = |item: &SelectItem| {
                matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })
            };
            select.projection.iter().all(is_one).then_some(select.projection.len())
        }
        ast::SetExpr::Query(query) => width(&query.body),
        ast::SetExpr::SetOperation { left, .. } => width(left),
        ast::SetExpr::Values(values) => values.rows.first().map(|row| row.content.len()),
        _ => None,
    }
}

/// `(SELECT c1 FROM (query) AS row_value (c0, c1, …))`.
fn column_of(query: &ast::Query, column: usize, width: usize) -> ast::Expr {
    let name = |at: usize| ast::Ident::with_quote('"', format!("c{at}"));
    let columns = (0..width).map(|at| ast::TableAliasColumnDef { name: name(at), data_type: None });
    let alias = ast::TableAlias {
        explicit: true,
        name: ast::Ident::with_quote('"', "row_value"),
        columns: columns.collect(),
        at: None,
    };
    let relation = TableFactor::Derived {
        lateral: false,
        subquery: Box::new(query.clone()),
        alias: Some(alias),
        sample: None,
    };
    let mut select = bare_select();
    select.projection = vec![SelectItem::UnnamedExpr(ast::Expr::Identifier(name(column)))];
    select.from = vec![TableWithJoins { relation, joins: Vec::new() }];
    ast::Expr::Subquery(Box::new(query_of(select)))
}

/// What SET writes into a column: the expression, or its default; refused for a column that is always generated.
fn new_value(
    analyzer: &mut Analyzer<'_>,
    table: &Table,
    position: usize,
    value: &ast::Expr,
    schema: &DFSchema,
) -> Result<Expr> {
    let (binder, column) = (analyzer.binder, live_columns(table)[position]);
    if column.generated.is_some() && !is_default(value) {
        let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
        return Err(Error::new(SqlState::GENERATED_ALWAYS, message)
            .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    if let (Some(identity), false) = (&column.identity, is_default(value))
        && identity.always
    {
        return Err(Error::new(
            SqlState::GENERATED_ALWAYS,
            format!("column \"{}\" can only be updated to DEFAULT", column.name),
        )
        .with_detail(format!(
            "Column \"{}\" is an identity column defined as GENERATED ALWAYS.",
            column.name
        )));
    }
    let identity = column.identity.as_ref().filter(|_| is_default(value));
    let value = match (is_default(value), default_of(&binder.database, column)) {
        (true, _) if identity.is_some() => next_of_identity(binder, identity.map(|it| it.sequence))?,
        (false, _) => value.clone(),
        (true, Some(default)) => parse_expression(default)?,
        (true, None) => ast::Expr::value(ast::Value::Null),
    };
    let expr = analyzer.expression(&value, Clause::Update)?;
    binder.assigned(expr, schema, &column.ty, &column.name, CastContext::Assignment)
}

/// The call that gives an identity column its next value.
fn next_of_identity(binder: &Binder, sequence: Option<TableId>) -> Result<ast::Expr> {
    let found = sequence.and_then(|id| binder.database.sequences.get(&id));
    let found = found.ok_or_else(|| Error::internal("an identity column without its sequence"))?;
    let schema = binder.database.schemas.get(&found.schema);
    let schema = schema.ok_or_else(|| Error::internal("a sequence without its schema"))?;
    let name = format!("{}.{}", quote_ident(&schema.name), quote_ident(&found.name));
    parse_expression(&format!("nextval('{}'::regclass)", name.replace('\'', "''")))
}
