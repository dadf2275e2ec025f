//! Binds and runs INSERT, with rows from VALUES or from a query.

mod batched;
mod placeholders;
mod writer;

pub(crate) use placeholders::placeholder_params;

use super::assignments::{bind_partial_query, bind_partial_values, refuse_repeated};
use super::checks::RowChecks;
use super::conflict::{BoundConflict, Target, bind_conflict};
use super::defaults::{DefaultValues, Defaults};
use super::evaluate::{RowExpr, Run};
use super::partitions::{Leaf, Router, returned_columns};
use super::policies::ViewConditions;
use super::references::References;
use super::returning::Returning;
use super::row_by_row::{
    PostponedValues, has_trigger_that_reads_sequences, is_observed, reads_moving_sequence,
};
use super::target::{assigned_part, row_schema, target_columns, with_stars_expanded};
use super::values::{Cell, Evaluation, bind_cell, is_default, limit_cached_plans, repeated_call};
use super::write::piece_size::{UNSEEN_ROW_BYTES, rows_in_piece};
use super::{PieceSize, all_rows, triggers};
use crate::dml::Held;
use crate::dml::target::target;
use crate::outcome::{Outcome, Tag};
use crate::plan_cache::{CachedQuery, Caller, Reuse};
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array};
use datafusion::logical_expr::LogicalPlan;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, SetExpr};
use futures::StreamExt;
use quiver_analyzer::bind::{
    Analyzer, Binder, BoundQuery, Insertion, LateBinder, WriteTarget, can_assign, has_subquery,
};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, RowStore, SqlState, SqlType};
use quiver_catalog::{Column, Routine, Table, TriggerEvent};
use quiver_parser::{Overriding, bare_select, folded, query_of};
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, cast_array, from_datafusion, without_modifier};
use std::borrow::Cow;
use std::sync::Arc;
use writer::Writer;

/// The number of VALUES rows that are written in one batch.
const VALUES_BATCH_ROWS: usize = 8192;

/// A bound INSERT.
#[derive(Debug)]
pub(crate) struct BoundInsert {
    /// The table.
    pub table: Arc<Table>,
    /// RETURNING.
    pub returning: Option<Returning>,
    /// Which live column each column of the source fills.
    positions: Vec<usize>,
    /// The identity columns whose values in a query give way to OVERRIDING USER VALUE.
    overridden: Vec<usize>,
    source: Source,
    conflict: Option<BoundConflict>,
    defaults: Defaults,
    checks: RowChecks,
    check_options: ViewConditions,
    references: References,
    router: Option<Router>,
    /// Whether the source calls a function that may write. A query then runs to its end before any row is inserted.
    has_effects: bool,
    /// Whether a value, default, check or policy calls a volatile function, which must see the rows that were inserted before, or
    /// `currval`, which must not see the values that later rows take.
    is_row_by_row: bool,
    /// The calls of such functions in the select list of a query.
    postponed: Option<PostponedValues>,
}

#[derive(Debug)]
enum Source {
    Values(Vec<Vec<Cell>>),
    Query(CachedQuery),
}

impl BoundInsert {
    /// For how long it means the same.
    pub(crate) fn reuse(&self) -> Reuse {
        let of_source = match &self.source {
            Source::Query(query) => Reuse::of(&query.plan),
            Source::Values(rows) => Reuse::of_all(rows.iter().flatten().filter_map(|cell| match cell {
                Cell::Expression(expr) => Some(expr.reuse()),
                _ => None,
            })),
        };
        let of_clauses = self
            .returning
            .iter()
            .map(Returning::reuse)
            .chain(self.conflict.as_ref().map(BoundConflict::reuse))
            .chain(self.postponed.as_ref().map(PostponedValues::reuse));
        Reuse::of_all(of_clauses.chain([of_source])).only_if(self.check_options.is_empty())
    }

    fn reads_after_write(&self) -> bool {
        !self.check_options.is_empty()
            || self.returning.as_ref().is_some_and(Returning::has_subquery)
            || self.conflict.as_ref().is_some_and(BoundConflict::has_subquery)
            || self.checks.policies_read_table()
    }

    fn conflict_target<'a>(&'a self, leaf: Option<&'a Leaf>) -> Target<'a> {
        Target { table: &self.table, checks: &self.checks, references: &self.references, leaf }
    }

    /// The query that rows come from, if they come from one.
    pub(crate) fn query(&self) -> Option<&CachedQuery> {
        match &self.source {
            Source::Query(query) => Some(query),
            Source::Values(_) => None,
        }
    }
}

/// Binds an INSERT.
pub(crate) fn bind_insert(binder: &Binder, insert: &ast::Insert) -> Result<BoundInsert> {
    let ast::TableObject::TableName(name) = &insert.table else {
        return Err(Error::unsupported("INSERT into a function"));
    };
    let target = target(binder, name, TriggerEvent::Insert)?;
    let (table, named) = (target.table.clone(), target.named());
    let parts = insert.columns.iter().map(|name| assigned_part(&named, name)).collect::<Result<Vec<_>>>()?;
    let names: Vec<_> =
        parts.iter().filter(|(_, path)| path.is_empty()).map(|(name, _)| name.clone()).collect();
    let mut positions = target_columns(&named, &names)?;
    let mut sequence_reads = binder.reads.sequence_reads();
    let mut source = match &insert.source {
        None => {
            positions.clear();
            Source::Values(vec![Vec::new()])
        }
        Some(query)
            if names.len() < parts.len()
                && let Some(values) = plain_values(query) =>
        {
            let rows;
            (positions, rows) = bind_partial_values(binder, &target, &parts, values)?;
            Source::Values(rows)
        }
        Some(query) if names.len() < parts.len() => {
            let rows;
            (positions, rows) = bind_partial_query(binder, &target, &parts, query)?;
            Source::Query(rows.into())
        }
        // Only the analyser knows for how many values `(row).*` stands.
        Some(query)
            if let Some([row]) = plain_values(query).map(|it| it.rows.as_slice())
                && row.content.iter().any(|it| quiver_parser::expanded_row(it).is_some()) =>
        {
            if row.content.iter().any(is_default) {
                return Err(Error::unsupported("DEFAULT beside (…).* in VALUES"));
            }
            let projection = row.content.iter().cloned().map(ast::SelectItem::UnnamedExpr).collect();
            let query = query_of(ast::Select { projection, ..bare_select() });
            bind_source(binder, &query, &target, &mut positions, !names.is_empty())?
        }
        Some(query) => match bind_source(binder, query, &target, &mut positions, !names.is_empty()) {
            // Unlike any other VALUES, the only row of an INSERT may call set-returning functions.
            Err(error)
                if error.state() == SqlState::FEATURE_NOT_SUPPORTED
                    && let Some([row]) = plain_values(query).map(|it| it.rows.as_slice()) =>
            {
                let (all, mut select) = (target_columns(&named, &names)?, bare_select());
                let given = all.into_iter().zip(&row.content).filter(|(_, value)| !is_default(value));
                (positions, select.projection) =
                    given.map(|(at, value)| (at, ast::SelectItem::UnnamedExpr(value.clone()))).unzip();
                // The error may have been about a column that has no value.
                fit_columns(&target, &mut target_columns(&named, &names)?, row.content.len(), false)?;
                bind_source(binder, &query_of(select), &target, &mut positions, true)?
            }
            source => source?,
        },
    };
    match &mut source {
        Source::Values(rows) => limit_cached_plans(rows),
        // A query keeps the order of its own calls.
        Source::Query(_) => sequence_reads = binder.reads.sequence_reads(),
    }
    let bound_positions = positions;
    let has_effects = binder.reads.calls(Routine::is_volatile) || binder.reads.locks_rows();
    let overridden = check_identity(
        &table,
        &bound_positions,
        &mut source,
        binder.extensions.overriding(&insert.insert_token.0),
    )?;
    let mut postponed = None;
    if let Source::Query(query) = &mut source
        && is_observed(binder, &table)
    {
        let mut plan = query.plan.clone();
        let values =
            postponed.insert(PostponedValues::take_from(&mut plan, &query.schema, (binder, &table))?);
        *query = BoundQuery { plan, schema: values.plan_schema(), domains: Vec::new() }.into();
    }
    let alias = match &insert.table_alias {
        Some(alias) => folded(&alias.alias),
        None => named.name.clone(),
    };
    let schema = returned_columns(
        &table,
        &alias,
        insert.on.is_some(),
        (binder.extensions.names_row_place || target.shows_row_place()) && !table.is_view(),
    )?;
    let returning = match &insert.returning {
        Some(items) => {
            Some(Returning::bind(&mut Analyzer::over_target(binder, &target, &schema)?, items, &schema)?)
        }
        None => None,
    };
    let checks = RowChecks::new(binder, &table)?;
    let conflict = match &insert.on {
        Some(on) => {
            Some(bind_conflict(binder, on, binder.extensions.index_target(insert), &target, &checks, &alias)?)
        }
        None => None,
    };
    let (arbiters, updated) = conflict.as_ref().map(BoundConflict::keys_and_columns).unwrap_or_default();
    let (mut defaults, of_views) = (Defaults::new(binder, &table)?, target.view_defaults()?);
    let mut written = bound_positions.clone();
    for (position, sql) in of_views.iter().rev() {
        if takes_value(live_columns(&table)[*position], binder.extensions.overriding(&insert.insert_token.0))?
        {
            defaults.replace(binder, &table, *position, sql)?;
            written.push(*position);
        }
    }
    let has_default = |at: usize| {
        of_views.iter().all(|(position, _)| *position != written[at])
            && matches!(&source, Source::Values(rows) if rows.iter().any(|row| matches!(row[at], Cell::Default)))
    };
    // A trigger or an upsert may assign other values than the source has.
    let keeps_values = table.triggers.is_empty() && updated.is_none();
    let mut checks = checks.for_insert(
        binder,
        &target,
        Insertion { columns: &written, arbiters, updated },
        has_default,
    )?;
    if let Source::Query(query) = &source
        && keeps_values
    {
        checks.copy_from(&bound_positions, &query.domains);
    }
    let shares_sequence = defaults.share_a_sequence(&bound_positions);
    Ok(BoundInsert {
        returning,
        positions: bound_positions,
        overridden,
        source,
        conflict,
        defaults,
        checks,
        check_options: ViewConditions::check_options(&target)?,
        references: References::of(&binder.database, &table)?,
        router: Router::of(&table),
        has_effects,
        postponed,
        is_row_by_row: shares_sequence
            || binder.reads.calls(Routine::is_volatile)
            || reads_moving_sequence(binder, &table, sequence_reads),
        table,
    })
}

/// The rows of a query that is only a VALUES list.
fn plain_values(query: &ast::Query) -> Option<&ast::Values> {
    let SetExpr::Values(values) = query.body.as_ref() else { return None };
    (query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none())
    .then_some(values)
}

fn bind_source(
    binder: &Binder,
    query: &ast::Query,
    target: &WriteTarget,
    positions: &mut Vec<usize>,
    named: bool,
) -> Result<Source> {
    let table = &target.table;
    if let Some(values) = plain_values(query) {
        let values = with_fields_spelled_out(binder, values)?;
        let width = values.rows.first().map_or(0, |row| row.content.len());
        fit_columns(target, positions, width, named)?;
        let live = live_columns(table);
        let mut rows: Vec<Vec<Cell>> = Vec::with_capacity(values.rows.len());
        for row in &values.rows {
            if row.content.len() != width {
                return Err(Error::new(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length"));
            }
            let above = rows.last().map(|cells| (&values.rows[rows.len() - 1].content, cells));
            let cell = |(at, (expr, position)): (usize, (&ast::Expr, &usize))| {
                let repeated = above.and_then(|(exprs, cells)| repeated_call(expr, (&exprs[at], &cells[at])));
                repeated
                    .map_or_else(|| bind_cell(binder, expr, &live[*position].ty, &live[*position].name), Ok)
            };
            let cells =
                row.content.iter().zip(positions.iter()).enumerate().map(cell).collect::<Result<_>>()?;
            rows.push(cells);
        }
        return Ok(Source::Values(rows));
    }
    let live = live_columns(table);
    // As in PostgreSQL, this does not reach through DISTINCT or UNION.
    let mut body = query.body.as_ref();
    while let SetExpr::Query(inner) = body {
        body = &inner.body;
    }
    let bound = match body {
        SetExpr::Select(select) if select.distinct.is_none() => {
            let relation = target.named();
            let columns = live_columns(&relation);
            let types: Vec<_> = positions.iter().map(|position| columns[*position].ty.clone()).collect();
            binder.bind_as(query, &types)?
        }
        _ => binder.bind(query)?,
    };
    fit_columns(target, positions, bound.schema.fields().len(), named)?;
    let bound = binder.with_assignment_casts(bound, positions.iter().map(|position| &live[*position].ty))?;
    for (field, position) in bound.schema.fields().iter().zip(positions.iter()) {
        let from = SqlType::of_field(field).unwrap_or(SqlType::Text);
        let column = live[*position];
        if !can_assign(&from, &column.ty) {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "column \"{}\" is of type {} but expression is of type {}",
                    column.name,
                    without_modifier(&column.ty),
                    without_modifier(&from)
                ),
            )
            .with_hint("You will need to rewrite or cast the expression."));
        }
    }
    Ok(match only_row(binder, &bound.plan, positions.iter().map(|position| live[*position]))? {
        Some(row) => Source::Values(vec![row]),
        None => Source::Query(bound.into()),
    })
}

/// The values of a routine's query without FROM, as in `INSERT INTO history SELECT now(), OLD.*`. They need no plan.
fn only_row<'c>(
    binder: &Binder,
    plan: &LogicalPlan,
    columns: impl Iterator<Item = &'c Column>,
) -> Result<Option<Vec<Cell>>> {
    let LogicalPlan::Projection(list) = plan else { return Ok(None) };
    if binder.variables.is_none()
        || !matches!(&*list.input, LogicalPlan::EmptyRelation(input) if input.produce_one_row)
        || binder.reads.has_ordered_calls()
        || list.expr.iter().any(has_subquery)
    {
        return Ok(None);
    }
    let cells = list.expr.iter().zip(columns).map(|(value, Column { ty, name, .. })| {
        let value = value.clone().unalias();
        let value = binder.assigned(value, list.input.schema(), ty, name, CastContext::Assignment)?;
        Ok(Cell::Expression(Arc::new(RowExpr::new(value))))
    });
    cells.collect::<Result<_>>().map(Some)
}

/// Replaces `NEW.*` in the VALUES of a function's statement with the fields of that variable.
fn with_fields_spelled_out<'v>(binder: &Binder, values: &'v ast::Values) -> Result<Cow<'v, ast::Values>> {
    if binder.variables.is_none() {
        return Ok(Cow::Borrowed(values));
    }
    let mut values = values.clone();
    for row in &mut values.rows {
        row.content = with_stars_expanded(&Analyzer::new(binder), &row.content)?;
    }
    Ok(Cow::Owned(values))
}

/// Keeps as many of the named relation's columns as there are values, and turns them into positions in the table.
pub(super) fn fit_columns(
    target: &WriteTarget,
    positions: &mut Vec<usize>,
    width: usize,
    named: bool,
) -> Result<()> {
    if width > positions.len() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "INSERT has more expressions than target columns"));
    }
    if named && width < positions.len() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "INSERT has more target columns than expressions"));
    }
    *positions = positions[..width]
        .iter()
        .map(|at| target.assigned(*at, TriggerEvent::Insert))
        .collect::<Result<_>>()?;
    refuse_repeated(&target.table, positions.iter().copied())
}

/// GENERATED ALWAYS refuses values, unless OVERRIDING says what to do with them. Returns the columns that ignore a query's values.
fn check_identity(
    table: &Table,
    positions: &[usize],
    source: &mut Source,
    overriding: Option<Overriding>,
) -> Result<Vec<usize>> {
    let (live, mut overridden) = (live_columns(table), Vec::new());
    for (index, position) in positions.iter().enumerate() {
        let is_given = !matches!(source, Source::Values(rows) if rows.iter().all(|row| matches!(row[index], Cell::Default)));
        if is_given && !takes_value(live[*position], overriding)? {
            match source {
                Source::Values(rows) => rows.iter_mut().for_each(|row| row[index] = Cell::Default),
                Source::Query(_) => overridden.push(*position),
            }
        }
    }
    Ok(overridden)
}

/// Whether a column takes the INSERT's value instead of its default. Fails with 428C9 if it must not be given a value.
pub(super) fn takes_value(column: &Column, overriding: Option<Overriding>) -> Result<bool> {
    let refused = |kind: &str| {
        Error::new(
            SqlState::GENERATED_ALWAYS,
            format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name),
        )
        .with_detail(format!("Column \"{}\" is {kind}.", column.name))
    };
    match (column.identity, overriding) {
        _ if column.generated.is_some() => Err(refused("a generated column")),
        (Some(identity), None) if identity.always => {
            Err(refused("an identity column defined as GENERATED ALWAYS")
                .with_hint("Use OVERRIDING SYSTEM VALUE to override."))
        }
        (Some(_), Some(Overriding::User)) => Ok(false),
        _ => Ok(true),
    }
}

/// Runs a bound INSERT.
pub(crate) async fn run_insert(
    ctx: &mut StatementContext<'_>,
    insert: &BoundInsert,
    params: &[ScalarValue],
    types: &[SqlType],
) -> Result<Outcome> {
    let filled = match ctx.txn.parcel() {
        Some(parcel) => Box::pin(insert.filled_params(ctx.txn, parcel, params, types)).await?,
        None => None,
    };
    let (binder, params) = (LateBinder::new(ctx), filled.as_deref().unwrap_or(params));
    let queued = ctx.pending.triggers.statements.len();
    triggers::begin_statement(ctx, &insert.table, TriggerEvent::Insert, &[]).await?;
    if let Some(kept) = insert.conflict.as_ref().and_then(BoundConflict::kept_columns) {
        triggers::begin_statement(ctx, &insert.table, TriggerEvent::Update, kept).await?;
        // The AFTER triggers of the UPDATE come first.
        ctx.pending.triggers.statements[queued..].reverse();
    }
    let mut writer = Writer::new(ctx, insert, Run { binder: &binder, params, types });
    // Subqueries read the tables as they were before the write. The savepoint keeps the new rows out of the shards meanwhile.
    let savepoint = insert.reads_after_write().then(|| ctx.txn.savepoint());
    let is_one_row = matches!(&insert.source, Source::Values(rows) if rows.len() == 1);
    let is_row_by_row = insert.is_row_by_row
        || !is_one_row && has_trigger_that_reads_sequences(&ctx.txn.database(), &insert.table);
    match &insert.source {
        Source::Values(rows) => {
            // The values show the size of their rows, unless a trigger changes them. They stay together if a trigger reads the table,
            // because a STABLE one must not see earlier pieces.
            let is_measured = rows.len() > rows_in_piece(ctx, UNSEEN_ROW_BYTES)
                && triggers::BeforeRows::of(ctx, &insert.table, TriggerEvent::Insert, &[])
                    .is_some_and(|before| !before.may_read_table(ctx));
            let mut size = is_measured.then(|| PieceSize::new(ctx, false));
            for rows in rows.chunks(if is_row_by_row { 1 } else { VALUES_BATCH_ROWS }) {
                let batch = values_batch(&writer, &ctx.lend(), rows).await?;
                match &mut size {
                    Some(size) => Box::pin(writer.write_in_pieces(ctx, &batch, size)).await?,
                    None => writer.write(ctx, batch).await?,
                }
            }
        }
        Source::Query(query) => {
            let rows = match insert.has_effects {
                true => Box::pin(all_rows(ctx, query, params, types)).await?.into_rows(&query.schema),
                false => {
                    Box::pin(query.rows(Caller::Earlier(&binder, ctx.explained.as_ref()), (params, types)))
                        .await?
                }
            };
            let completer = insert.postponed.as_ref().map(|it| it.for_run(writer.run)).transpose()?;
            let (mut batches, mut size) = (rows.into_batches(), PieceSize::new(ctx, is_row_by_row));
            while let Some(batch) = batches.next().await {
                let batch = batch.map_err(from_datafusion)?;
                let mut first = 0;
                while first < batch.num_rows() {
                    let mut rows = batch.slice(first, size.next(ctx, batch.num_rows() - first));
                    first += rows.num_rows();
                    if let Some(completer) = &completer {
                        rows = Box::pin(completer.completed(ctx, &rows)).await?;
                    }
                    let rows = query_batch(&writer, &ctx.lend(), &rows).await?;
                    Box::pin(writer.write_measured(ctx, rows, &mut size)).await?;
                }
            }
        }
    }
    savepoint.into_iter().for_each(|it| ctx.txn.release(it));
    if writer.is_import {
        Box::pin(ctx.txn.end_import()).await?;
    }
    writer.finish()
}

/// RETURNING's rows with a command's tag.
pub(super) fn rows_outcome(returning: &Returning, rows: RowStore, tag: String) -> Outcome {
    let rows = rows.into_rows(&returning.schema);
    Outcome::Rows { schema: returning.schema.clone(), rows, tag: Tag::Fixed(tag) }
}

async fn values_batch(
    writer: &Writer<'_>,
    ctx: &StatementContext<'_>,
    rows: &[Vec<Cell>],
) -> Result<RecordBatch> {
    let insert = writer.insert;
    let default_values = DefaultValues { cluster: ctx.cluster, session: ctx.session };
    let evaluation =
        Evaluation { run: writer.run, defaults: &insert.defaults, default_values: &default_values };
    let live = live_columns(&insert.table);
    let mut columns = Vec::with_capacity(live.len());
    for (position, column) in live.iter().enumerate() {
        let given = insert.positions.iter().position(|target| *target == position);
        columns.push(match given {
            Some(index) => {
                evaluation.column(rows.iter().map(|row| &row[index]), &column.ty, position).await?
            }
            None => default_values.column(&insert.defaults, position, rows.len()).await?,
        });
    }
    insert.checks.rows(columns, rows.len())
}

async fn query_batch(
    writer: &Writer<'_>,
    ctx: &StatementContext<'_>,
    batch: &RecordBatch,
) -> Result<RecordBatch> {
    let insert = writer.insert;
    let default_values = DefaultValues { cluster: ctx.cluster, session: ctx.session };
    let live = live_columns(&insert.table);
    let mut columns = Vec::with_capacity(live.len());
    for (position, column) in live.iter().enumerate() {
        let given = insert.positions.iter().position(|target| *target == position);
        columns.push(match given.filter(|_| !insert.overridden.contains(&position)) {
            Some(index) => {
                let from = SqlType::of_field(batch.schema_ref().field(index)).unwrap_or(SqlType::Text);
                cast_array(
                    batch.column(index),
                    &from,
                    &column.ty,
                    CastContext::Assignment,
                    writer.run.binder.style(),
                )?
            }
            None => default_values.column(&insert.defaults, position, batch.num_rows()).await?,
        });
    }
    insert.checks.rows(columns, batch.num_rows())
}

/// A batch of whole rows.
pub(super) fn batch_of(table: &Table, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(row_schema(table), columns, &options)?)
}

/// Selects the rows at these positions.
pub(crate) fn take_rows(batch: &RecordBatch, rows: &[usize]) -> Result<RecordBatch> {
    if rows.iter().copied().eq(0..batch.num_rows()) {
        return Ok(batch.clone());
    }
    let indices: UInt32Array = rows.iter().map(|row| u32::try_from(*row).ok()).collect();
    quiver_cluster::take_batch(batch, &indices)
}
