//! UPDATE and DELETE. The rows to change are found by a query whose columns are the target's row references, its old values,
//! whatever else is in FROM or USING, and the new values. Rows that another transaction changed meanwhile are locked and the
//! query runs again (READ COMMITTED).

use super::checks::RowChecks;
use super::evaluate::Run;
use super::insert::{rows_outcome, take_rows};
use super::partitions::{Router, rows_at};
use super::policies::restricted_change;
use super::references::References;
use super::returning::Returning;
use super::target::{assigned_column, column_position};
use super::triggers;
use super::values::is_default;
use super::write::{Destination, Update, kept_columns};
use crate::dml::Held;
use crate::dml::default_of;
use crate::dml::target::target;
use crate::outcome::Outcome;
use crate::plan_cache::{KeptPlan, is_cacheable};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Int64Type, Schema};
use datafusion::common::{Column, DFSchema, DFSchemaRef};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    self, AssignmentTarget, FromTable, SelectItem, TableFactor, TableWithJoins, UpdateTableFromKind,
};
use quiver_analyzer::bind::{Analyzer, Binder, Clause, LateBinder, row_values};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, RowId, ShardId, SqlState, SqlType, TableId};
use quiver_catalog::live_columns;
use quiver_cluster::{LockOutcome, Routine, RowLock, RowRef, Table, TriggerEvent};
use quiver_exec::{ROW_COLUMN, Rows, SHARD_COLUMN, TABLE_COLUMN};
use quiver_functions::quote_ident;
use quiver_parser::{bare_select, query_of};
use quiver_parser::{folded, parse_expression};
use quiver_types::{CastContext, from_datafusion};
use std::collections::HashSet;
use std::sync::Arc;

/// How often a statement starts over because others keep changing its rows.
pub(crate) const ATTEMPTS_MAX: usize = 10_000;

/// A bound UPDATE or DELETE.
#[derive(Debug)]
pub(crate) struct BoundChange {
    /// The table.
    pub table: Arc<Table>,
    /// RETURNING.
    pub returning: Option<Returning>,
    plan: LogicalPlan,
    /// Where the target's columns are in the plan's output: shard, row, then the live columns.
    shard: usize,
    row: usize,
    old: Vec<usize>,
    /// For UPDATE: where each live column's new value is. Columns that are not set are where they were.
    new: Option<Vec<usize>>,
    /// Columns that RETURNING sees: of the plan's output.
    visible: Vec<usize>,
    checks: Option<RowChecks>,
    references: References,
    router: Option<Router>,
    /// The physical plan of the query that finds the rows.
    kept: Arc<KeptPlan>,
    /// The columns that an UPDATE does not set.
    kept_columns: Vec<ColumnId>,
    /// Whether the statement calls a function that may write.
    has_effects: bool,
}

/// Begins the names of the columns with the values that an UPDATE writes. No name in a statement is this long.
const NEW_VALUE: &str = "value that the statement assigns to the column of the table at position";

/// Binds an UPDATE.
pub(crate) fn bind_update(
    binder: &Binder,
    update: &ast::Update,
    with: Option<&ast::With>,
) -> Result<BoundChange> {
    let (name, _) = target_factor(&update.table)?;
    let (table, _) = target(binder, &name)?;
    let binder = binder.clone().with_target(table.id);
    let mut from = vec![update.table.clone()];
    match &update.from {
        Some(UpdateTableFromKind::AfterSet(tables) | UpdateTableFromKind::BeforeSet(tables)) => {
            from.extend(tables.iter().cloned());
        }
        None => {}
    }
    let mut analyzer = Analyzer::new(&binder);
    let plan = analyzer.rows_of(with, &from, update.selection.as_ref())?;
    let mut found = Places::find(&plan, &table)?;
    let mut assigned: Vec<Option<Expr>> = vec![None; live_columns(&table).len()];
    for assignment in &update.assignments {
        for (column, value) in pairs(&table, assignment)? {
            let position = column_position(&table, &folded(&column))?;
            if assigned[position].is_some() {
                return Err(Error::new(
                    SqlState::SYNTAX_ERROR,
                    format!("multiple assignments to same column \"{}\"", folded(&column)),
                ));
            }
            assigned[position] = Some(new_value(&mut analyzer, &table, position, &value, plan.schema())?);
        }
    }
    let width = plan.schema().fields().len();
    let mut exprs = all_columns(&plan);
    let mut new = found.old.clone();
    for (position, expr) in assigned.into_iter().enumerate() {
        if let Some(expr) = expr {
            new[position] = exprs.len();
            exprs.push(expr.alias(format!("{NEW_VALUE} {position}")));
        }
    }
    let plan = LogicalPlanBuilder::from(plan)
        .project(exprs)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)?;
    found.visible.retain(|position| *position < width);
    let checks = Some(RowChecks::new(&binder, &table)?);
    finish(&mut analyzer, table, plan, found, Some(new), checks, update.returning.as_deref())
}

/// Binds a DELETE.
pub(crate) fn bind_delete(
    binder: &Binder,
    delete: &ast::Delete,
    with: Option<&ast::With>,
) -> Result<BoundChange> {
    let (FromTable::WithFromKeyword(tables) | FromTable::WithoutKeyword(tables)) = &delete.from;
    let [only] = tables.as_slice() else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "DELETE takes one table; others go into USING"));
    };
    let (name, _) = target_factor(only)?;
    let (table, _) = target(binder, &name)?;
    let binder = binder.clone().with_target(table.id);
    let mut from = vec![only.clone()];
    from.extend(delete.using.iter().flatten().cloned());
    let mut analyzer = Analyzer::new(&binder);
    let plan = analyzer.rows_of(with, &from, delete.selection.as_ref())?;
    let found = Places::find(&plan, &table)?;
    finish(&mut analyzer, table, plan, found, None, None, delete.returning.as_deref())
}

#[allow(clippy::too_many_arguments)] // what both statements come to
fn finish(
    analyzer: &mut Analyzer<'_>,
    table: Arc<Table>,
    plan: LogicalPlan,
    found: Places,
    new: Option<Vec<usize>>,
    mut checks: Option<RowChecks>,
    returning: Option<&[SelectItem]>,
) -> Result<BoundChange> {
    let returning = match returning {
        Some(items) => {
            let schema = pick(plan.schema(), &found.visible)?;
            Some(Returning::bind(analyzer, items, &schema)?)
        }
        None => None,
    };
    let plan = restricted_change(analyzer, &table, plan, (new.as_deref(), &found.old), checks.as_mut())?;
    let references = References::of(&analyzer.binder.database, &table)?;
    let references = match &new {
        None => references,
        // A trigger of the table, or one that its parent gets later, may change any column.
        Some(_) if !table.triggers.is_empty() || table.partition_of.is_some() => references,
        Some(new) => {
            let live = live_columns(&table);
            references.touched_by(|at| new[at] != found.old[at] || live[at].generated.is_some())
        }
    };
    Ok(BoundChange {
        references,
        kept_columns: kept_columns(&table, |at| new.as_ref().is_none_or(|new| new[at] != found.old[at])),
        has_effects: analyzer.binder.reads.calls(Routine::is_volatile),
        router: Router::of(&table),
        table,
        returning,
        plan,
        shard: found.shard,
        row: found.row,
        old: found.old,
        new,
        visible: found.visible,
        checks,
        kept: Arc::default(),
    })
}

pub(crate) fn target_factor(table: &TableWithJoins) -> Result<(ast::ObjectName, Option<String>)> {
    match &table.relation {
        TableFactor::Table { name, alias, .. } => {
            Ok((name.clone(), alias.as_ref().map(|alias| folded(&alias.name))))
        }
        other => Err(Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{other}\""))),
    }
}

/// Where the target's columns are in a plan's output. The target is the first relation, so a name's first column is its own.
struct Places {
    shard: usize,
    row: usize,
    old: Vec<usize>,
    visible: Vec<usize>,
}

impl Places {
    fn find(plan: &LogicalPlan, table: &Table) -> Result<Places> {
        let find = |name: &str| {
            plan.schema()
                .iter()
                .position(|(_, field)| field.name() == name)
                .ok_or_else(|| Error::internal(format!("column {name} is not in the plan of a change")))
        };
        let visible = plan
            .schema()
            .iter()
            .enumerate()
            .filter(|(_, (_, field))| field.name() != SHARD_COLUMN && field.name() != ROW_COLUMN)
            .map(|(position, _)| position)
            .collect();
        Ok(Places {
            shard: find(SHARD_COLUMN)?,
            row: find(ROW_COLUMN)?,
            old: live_columns(table).iter().map(|column| find(&column.name)).collect::<Result<_>>()?,
            visible,
        })
    }
}

fn all_columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema()
        .iter()
        .map(|(qualifier, field)| Expr::Column(Column::new(qualifier.cloned(), field.name())))
        .collect()
}

fn pick(schema: &DFSchema, positions: &[usize]) -> Result<DFSchemaRef> {
    let fields = positions
        .iter()
        .map(|position| {
            let (qualifier, field) = schema.qualified_field(*position);
            (qualifier.cloned(), field.clone())
        })
        .collect();
    let picked =
        DFSchema::new_with_metadata(fields, std::collections::HashMap::new()).map_err(from_datafusion)?;
    Ok(Arc::new(picked))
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
pub(crate) fn new_value(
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

/// Runs a bound UPDATE or DELETE.
pub(crate) async fn run_change(
    ctx: &mut StatementContext<'_>,
    change: &BoundChange,
    params: &[ScalarValue],
    types: &[SqlType],
) -> Result<Outcome> {
    let event = if change.is_update() { TriggerEvent::Update } else { TriggerEvent::Delete };
    triggers::begin_statement(ctx, &change.table, event, &change.kept_columns).await?;
    // What functions have written is undone if the query has to run again.
    let savepoint = change.has_effects.then(|| ctx.txn.savepoint());
    let mut attempt = 0;
    let (rows, batch, memory) = loop {
        let mut held = Held::new(ctx.memory, "rows to change");
        let loan = ctx.lend();
        let found = change.kept.rows(&loan, &change.plan, params, types).await?;
        let schema = match &found {
            Rows::Stream(stream) => stream.schema(),
            Rows::Batches(batches) => batches
                .first()
                .map_or_else(|| Arc::new(change.plan.schema().as_arrow().clone()), RecordBatch::schema),
        };
        held.extend(found).await?;
        drop(loan);
        let batch = match held.batches.as_slice() {
            [only] => only.clone(),
            several => {
                let _both = held.copied()?;
                arrow::compute::concat_batches(&schema, several)?
            }
        };
        let memory = held.memory;
        let ended = ctx.modifying_cte.as_ref().map(|modifying_cte| &modifying_cte.ended);
        let (rows, batch) = change.distinct(&batch, ended)?;
        if rows.is_empty() {
            break (rows, batch, memory);
        }
        match ctx.txn.lock_rows(&change.table, &rows, RowLock::Exclusive).await? {
            LockOutcome::Unchanged => break (rows, batch, memory),
            LockOutcome::Changed => {
                attempt += 1;
                // What stands in a WITH starts over with all of its statement.
                if let Some(modifying_cte) = &mut ctx.modifying_cte {
                    modifying_cte.is_outdated = true;
                    return Err(outrun());
                }
                if attempt > ATTEMPTS_MAX {
                    return Err(outrun());
                }
                savepoint.into_iter().for_each(|it| ctx.txn.rollback_to(it));
                ctx.txn.begin_statement().await?;
            }
        }
    };
    savepoint.into_iter().for_each(|it| ctx.txn.release(it));
    let (written, columns) = change.write(ctx, &rows, &batch).await?;
    let tag = format!("{} {}", event.keyword(), written.len());
    let Some(returning) = &change.returning else { return Ok(Outcome::Done(tag)) };
    let binder = LateBinder::new(ctx);
    let exprs = returning.prepare(Run { binder: &binder, params, types })?;
    let visible = change.visible_rows(&rows_at(&batch, &written)?, columns)?;
    let mut returned = Held::new(ctx.memory, "rows of RETURNING");
    returned.push(returning.evaluate(ctx, &exprs, &visible)?)?;
    drop(memory);
    Ok(rows_outcome(returning, returned, tag))
}

/// A column as the table stores it.
fn as_type(values: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    let ty = ty.arrow_type();
    if *values.data_type() == ty { Ok(values.clone()) } else { Ok(arrow::compute::cast(values, &ty)?) }
}

/// Others keep changing the rows.
pub(crate) fn outrun() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}

impl BoundChange {
    /// The query that finds the rows.
    pub(crate) fn plan(&self) -> &LogicalPlan {
        &self.plan
    }

    /// Whether it means the same in every statement: checks and RETURNING call their functions anew each time.
    pub(crate) fn is_cacheable(&self) -> bool {
        is_cacheable(&self.plan)
    }

    /// The physical plan of that query.
    pub(crate) fn kept_plan(&self) -> &KeptPlan {
        &self.kept
    }

    /// UPDATE, else DELETE.
    pub(crate) fn is_update(&self) -> bool {
        self.new.is_some()
    }

    /// Each target row once: a join may find it several times, and the first wins. Not those that another part of the
    /// statement has ended.
    fn distinct(
        &self,
        batch: &RecordBatch,
        ended: Option<&HashSet<RowRef>>,
    ) -> Result<(Vec<RowRef>, RecordBatch)> {
        let shards = batch.column(self.shard).as_primitive::<Int64Type>();
        let ids = batch.column(self.row).as_primitive::<Int64Type>();
        let mut seen = HashSet::new();
        let mut rows = Vec::new();
        let mut positions = Vec::new();
        for position in 0..batch.num_rows() {
            #[allow(clippy::cast_sign_loss)] // carried as bigint, made from u64
            let row = RowRef {
                shard: ShardId(shards.value(position) as u64),
                row: RowId(ids.value(position) as u64),
            };
            if ended.is_none_or(|ended| !ended.contains(&row)) && seen.insert(row) {
                rows.push(row);
                positions.push(position);
            }
        }
        let batch =
            if positions.len() == batch.num_rows() { batch.clone() } else { take_rows(batch, &positions)? };
        Ok((rows, batch))
    }

    /// Ends the old versions and writes the new ones, with the result of [`Destination::change`].
    async fn write(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        batch: &RecordBatch,
    ) -> Result<(Vec<usize>, Vec<ArrayRef>)> {
        let live = live_columns(&self.table);
        let columns = |places: &[usize]| {
            places
                .iter()
                .zip(&live)
                .map(|(place, column)| as_type(batch.column(*place), &column.ty))
                .collect::<Result<Vec<_>>>()
        };
        let update = match self.checks.as_ref().zip(self.new.as_ref()) {
            Some((checks, new)) => Some(Update {
                checks,
                rows: checks.rows(columns(new)?, rows.len())?,
                kept: &self.kept_columns,
            }),
            None => None,
        };
        let destination =
            Destination { table: &self.table, references: &self.references, router: self.router.as_ref() };
        destination.change(ctx, rows, columns(&self.old)?, update).await
    }

    /// What RETURNING is evaluated over: the plan's columns with the target's new values in place of the old.
    fn visible_rows(&self, batch: &RecordBatch, new: Vec<ArrayRef>) -> Result<RecordBatch> {
        let mut columns: Vec<ArrayRef> = batch.columns().to_vec();
        let table_oid = self.plan.schema().fields().iter().position(|field| field.name() == TABLE_COLUMN);
        for (place, column) in self.old.iter().chain(&table_oid).zip(new) {
            columns[*place] = column;
        }
        let columns: Vec<ArrayRef> = self.visible.iter().map(|place| columns[*place].clone()).collect();
        let fields: Vec<_> = self
            .visible
            .iter()
            .zip(&columns)
            .map(|(place, column)| {
                batch
                    .schema_ref()
                    .field(*place)
                    .clone()
                    .with_data_type(column.data_type().clone())
                    .with_nullable(true)
            })
            .collect();
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?)
    }
}
