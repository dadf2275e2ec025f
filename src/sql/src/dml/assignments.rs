//! The SET list of an UPDATE, of ON CONFLICT DO UPDATE and of MERGE, and the VALUES of an INSERT that names parts of columns.

use super::defaults::default_of;
use super::evaluate::{RowExpr, with_fields};
use super::insert::fit_columns;
use super::target::{assigned_part, column_position, target_columns, with_stars_expanded};
use super::values::{Cell, bind_cell, is_default};
use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, ident};
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, AssignmentTarget, SelectItem, TableFactor, TableWithJoins,
};
use quiver_analyzer::bind::{Analyzer, Binder, BoundQuery, Clause, WriteTarget, row_values};
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_catalog::{Table, TriggerEvent};
use quiver_functions::quote_ident;
use quiver_parser::{bare_select, folded, parse_expression, query_of};
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, from_datafusion};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most assignments to parts of columns in one statement. Each adds a level to an expression.
const PARTS_MAX: usize = 200;
/// Begins the names of the columns that hold [`Assignments::rows`]. No name in a statement is this long.
const SUBQUERY_ROW: &str = "row of the subquery whose columns the statement assigns, with the number";

/// A bound SET list.
#[derive(Default)]
pub(super) struct Assignments {
    /// The subquery of each `(a, b) = (SELECT …)` as one row, with the field under which `values` read it. It must run only once for all
    /// its columns.
    pub rows: Vec<(FieldRef, Expr)>,
    /// The new values, each with its position among the live columns of the table.
    pub values: Vec<(usize, Expr)>,
}

/// The value for one column of a SET list.
enum Assigned {
    Written(Box<ast::Expr>),
    /// A field of one of [`Assignments::rows`].
    Field(Expr),
}

impl Assigned {
    fn is_default(&self) -> bool {
        matches!(self, Assigned::Written(value) if is_default(value))
    }

    fn bind(self, analyzer: &mut Analyzer<'_>) -> Result<Expr> {
        match self {
            Assigned::Written(value) => analyzer.expression(&value, Clause::Update),
            Assigned::Field(value) => Ok(value),
        }
    }
}

/// Binds a SET list over the columns of `schema`.
pub(super) fn bind_assignments(
    analyzer: &mut Analyzer<'_>,
    target: &WriteTarget,
    assignments: &[ast::Assignment],
    schema: &DFSchema,
) -> Result<Assignments> {
    let (named, mut bound, mut schema) = (target.named(), Assignments::default(), Cow::Borrowed(schema));
    let (mut partial, mut parts) = (BTreeMap::new(), 0);
    for assignment in assignments {
        for (name, value) in pairs(analyzer, assignment, &mut bound.rows, &mut schema)? {
            let (column, path) = assigned_part(&named, &name)?;
            let at = column_position(&named, &folded(&column))?;
            let position = target.assigned(at, TriggerEvent::Update)?;
            let value = match named.columns.get(at).and_then(|it| it.default.as_ref()) {
                Some(of_view) if target.is_indirect() && path.is_empty() && value.is_default() => {
                    Assigned::Written(parse_expression(&of_view.sql)?.into())
                }
                _ => value,
            };
            let column = live_columns(&target.table)[position];
            if path.is_empty() || column.generated.is_some() {
                bound.values.push((position, new_value(analyzer, &target.table, position, value, &schema)?));
                continue;
            }
            check_part(value.is_default(), &mut parts)?;
            let old = partial.remove(&position).map_or_else(|| analyzer.old_value(target, column), Ok)?;
            let value = value.bind(analyzer)?;
            partial.insert(
                position,
                analyzer.with_part(column, Some(old), &path, value, Clause::Update, &schema)?,
            );
        }
    }
    bound.values.extend(partial);
    bound.values.sort_by_key(|(position, _)| *position);
    Ok(bound)
}

/// Counts an assignment to a part of a column, which has no default.
fn check_part(is_default: bool, parts: &mut usize) -> Result<()> {
    *parts += 1;
    if *parts > PARTS_MAX {
        let message = format!("a statement can assign to at most {PARTS_MAX} elements and fields");
        return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
    }
    if is_default { Err(Error::unsupported("DEFAULT for an element or a field")) } else { Ok(()) }
}

/// A name in the column list of an INSERT, with the path to a part of that column.
type Part = (ast::Ident, Vec<AccessExpr>);

/// The positions of the columns that a list names, and for each column its places in the list.
fn grouped(target: &WriteTarget, parts: &[Part]) -> Result<(Vec<usize>, Vec<Vec<usize>>)> {
    let mut groups: Vec<Vec<usize>> = Vec::new();
    for (at, (name, path)) in parts.iter().enumerate() {
        match groups
            .iter_mut()
            .find(|it| !parts[it[0]].1.is_empty() && folded(&parts[it[0]].0) == folded(name))
        {
            Some(group) if !path.is_empty() => group.push(at),
            _ => groups.push(vec![at]),
        }
    }
    let names: Vec<_> = groups.iter().map(|group| parts[group[0]].0.clone()).collect();
    let mut positions = target_columns(&target.named(), &names)?;
    fit_columns(target, &mut positions, groups.len(), true)?;
    Ok((positions, groups))
}

/// Binds `INSERT INTO t (a[1], a[2], c.field) SELECT …`. Returns the positions of the columns, and a query with a value for each.
pub(super) fn bind_partial_query(
    binder: &Binder,
    target: &WriteTarget,
    parts: &[Part],
    query: &ast::Query,
) -> Result<(Vec<usize>, BoundQuery)> {
    let ((positions, groups), mut analyzer) = (grouped(target, parts)?, Analyzer::new(binder));
    if width(&query.body).is_some_and(|width| width != parts.len()) {
        return Err(mismatch());
    }
    let rows = analyzer.rows_of(None, &[numbered(query, parts.len())], None)?;
    if rows.schema().fields().len() != parts.len() {
        return Err(mismatch());
    }
    let (mut outputs, mut fields, mut count) = (Vec::new(), Vec::new(), 0);
    for (group, position) in groups.iter().zip(&positions) {
        let (column, mut value) = (live_columns(&target.table)[*position], None);
        for at in group {
            let given = string_at(query, *at).unwrap_or_else(|| ast::Expr::Identifier(column_number(*at)));
            let path = &parts[*at].1;
            let given = analyzer.expression(&given, Clause::Update)?;
            value = Some(if path.is_empty() {
                let given = binder.with_assignment_cast(given, rows.schema(), &column.ty)?;
                binder.assigned(given, rows.schema(), &column.ty, &column.name, CastContext::Assignment)?
            } else {
                check_part(false, &mut count)?;
                analyzer.with_part(column, value, path, given, Clause::Update, rows.schema())?
            });
        }
        outputs.extend(value.map(|it| it.alias(format!("new value {position}"))));
        fields.push(column.ty.field(&column.name, true));
    }
    let plan =
        LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(rows)).map_err(from_datafusion)?);
    Ok((positions, BoundQuery { plan, schema: Arc::new(Schema::new(fields)), domains: Vec::new() }))
}

/// Binds `INSERT INTO t (a[1], a[2], c.field) VALUES …`. Returns the positions of the columns, and rows with one cell for each.
pub(super) fn bind_partial_values(
    binder: &Binder,
    target: &WriteTarget,
    parts: &[Part],
    values: &ast::Values,
) -> Result<(Vec<usize>, Vec<Vec<Cell>>)> {
    let (positions, groups) = grouped(target, parts)?;
    let (live, schema, mut rows) = (live_columns(&target.table), DFSchema::empty(), Vec::new());
    for row in values.rows.iter().map(|row| &row.content) {
        if row.len() != parts.len() {
            return Err(mismatch());
        }
        let (mut cells, mut count) = (Vec::new(), 0);
        for (group, position) in groups.iter().zip(&positions) {
            let (column, mut value, mut analyzer) = (live[*position], None, Analyzer::new(binder));
            for at in group.iter().copied().filter(|at| !parts[*at].1.is_empty()) {
                check_part(is_default(&row[at]), &mut count)?;
                let given = analyzer.expression(&row[at], Clause::Values)?;
                value =
                    Some(analyzer.with_part(column, value, &parts[at].1, given, Clause::Values, &schema)?);
            }
            cells.push(match value {
                Some(value) => Cell::Expression(Arc::new(RowExpr::new(value))),
                None => bind_cell(binder, &row[group[0]], &column.ty, &column.name)?,
            });
        }
        rows.push(cells);
    }
    Ok((positions, rows))
}

/// Fails with 42601 if a position occurs twice.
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

/// Columns and their values: one, or a row of them. The row of a subquery is added to `rows` and to `schema`.
fn pairs(
    analyzer: &mut Analyzer<'_>,
    assignment: &ast::Assignment,
    rows: &mut Vec<(FieldRef, Expr)>,
    schema: &mut Cow<'_, DFSchema>,
) -> Result<Vec<(ast::ObjectName, Assigned)>> {
    let names = match &assignment.target {
        AssignmentTarget::ColumnName(name) => {
            return Ok(vec![(name.clone(), Assigned::Written(assignment.value.clone().into()))]);
        }
        AssignmentTarget::Tuple(names) => names.clone(),
    };
    let values: Vec<ast::Expr> = match &assignment.value {
        row if let Some(values) = row_values(row) => values.into_iter().cloned().collect(),
        ast::Expr::Tuple(items) => with_stars_expanded(analyzer, items)?,
        ast::Expr::Function(call) if let Some(items) = items_of_row(call) => {
            with_stars_expanded(analyzer, &items)?
        }
        ast::Expr::Nested(value) if names.len() == 1 => vec![(**value).clone()],
        ast::Expr::Subquery(query) => {
            match width(&query.body).map_or_else(|| analyzer.width_of(query), Ok)? {
                width if width != names.len() => return Err(mismatch()),
                1 => vec![assignment.value.clone()],
                width => {
                    let row = analyzer.expression(&as_row(query, width), Clause::Update)?;
                    let (_, field) = row.to_field(schema.as_ref()).map_err(from_datafusion)?;
                    let name = format!("{SUBQUERY_ROW} {}", rows.len());
                    let field = Arc::new(field.as_ref().clone().with_name(&name).with_nullable(true));
                    *schema = Cow::Owned(with_fields(schema, [field.clone()])?);
                    rows.push((field, row));
                    let values = analyzer.binder.fields(ident(name), schema)?;
                    return Ok(names.into_iter().zip(values.into_iter().map(Assigned::Field)).collect());
                }
            }
        }
        _ => {
            let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    };
    if names.len() != values.len() {
        return Err(mismatch());
    }
    Ok(names.into_iter().zip(values.into_iter().map(Box::new).map(Assigned::Written)).collect())
}

fn mismatch() -> Error {
    Error::new(SqlState::SYNTAX_ERROR, "number of columns does not match number of values")
}

/// The items of `ROW(a, t.*)`.
fn items_of_row(call: &ast::Function) -> Option<Vec<ast::Expr>> {
    let ast::FunctionArguments::List(list) = &call.args else { return None };
    let item = |arg: &ast::FunctionArg| match arg {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(value)) => Some(value.clone()),
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::QualifiedWildcard(name)) => Some(
            ast::Expr::QualifiedWildcard(name.clone(), ast::helpers::attached_token::AttachedToken::empty()),
        ),
        _ => None,
    };
    call.name.to_string().eq_ignore_ascii_case("row").then(|| list.args.iter().map(item).collect())?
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

/// The item at a position of a select list, if it is a string constant. As the column of a subquery, it would be text.
fn string_at(query: &ast::Query, at: usize) -> Option<ast::Expr> {
    let item = width(&query.body).and(query.body.as_select())?.projection.get(at)?;
    let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { return None };
    matches!(expr, ast::Expr::Value(it) if it.value.clone().into_string().is_some()).then(|| expr.clone())
}

fn column_number(at: usize) -> ast::Ident {
    ast::Ident::with_quote('"', format!("column {at}"))
}

/// A query as an item of FROM, whose columns are named by their numbers.
fn numbered(query: &ast::Query, width: usize) -> TableWithJoins {
    let columns = (0..width).map(|at| ast::TableAliasColumnDef { name: column_number(at), data_type: None });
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
    TableWithJoins { relation, joins: Vec::new() }
}

/// A subquery that returns all columns of a query as one row.
fn as_row(query: &ast::Query, width: usize) -> ast::Expr {
    let (mut select, columns) = (bare_select(), (0..width).map(column_number).map(ast::Expr::Identifier));
    select.projection = vec![SelectItem::UnnamedExpr(ast::Expr::Tuple(columns.collect()))];
    select.from = vec![numbered(query, width)];
    ast::Expr::Subquery(Box::new(query_of(select)))
}

/// The value that SET writes to a column: the expression or the default. A GENERATED ALWAYS column accepts only its default.
fn new_value(
    analyzer: &mut Analyzer<'_>,
    table: &Table,
    position: usize,
    value: Assigned,
    schema: &DFSchema,
) -> Result<Expr> {
    let (binder, column) = (analyzer.binder, live_columns(table)[position]);
    if column.generated.is_some() && !value.is_default() {
        let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
        return Err(Error::new(SqlState::GENERATED_ALWAYS, message)
            .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    if let (Some(identity), false) = (&column.identity, value.is_default())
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
    let identity = column.identity.as_ref().filter(|_| value.is_default());
    let value = match (value.is_default(), default_of(&binder.database, column)) {
        (true, _) if identity.is_some() => next_of_identity(binder, identity.map(|it| it.sequence))?,
        (false, _) => {
            let value = binder.with_assignment_cast(value.bind(analyzer)?, schema, &column.ty)?;
            return binder.assigned(value, schema, &column.ty, &column.name, CastContext::Assignment);
        }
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
