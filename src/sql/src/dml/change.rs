//! UPDATE and DELETE. The rows to change are found by a query whose columns are the target's row references, its old values,
//! whatever else is in FROM or USING, and the new values.

use super::assignments::{Assignments, bind_assignments, refuse_repeated};
use super::checks::RowChecks;
use super::current_of::{CurrentOf, with_place};
use super::evaluate::{RowExpr, Run, evaluate_over};
use super::find::{Places, RowFinder, all_columns, as_type, row_at};
use super::insert::rows_outcome;
use super::partitions::{Router, rows_at};
use super::policies::{ViewConditions, restricted_change};
use super::references::References;
use super::returning::Returning;
use super::row_by_row::PostponedValues;
use super::target::target_in;
use super::triggers;
use super::write::unread_columns::{deletes_by_keys, with_only_keys, without_unread_sources};
use super::write::{Destination, Update, may_lengthen_rows, sets_keys};
use crate::outcome::Outcome;
use crate::plan_cache::Reuse;
use arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::Schema;
use datafusion::common::{DFSchema, DFSchemaRef};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, FromTable, SelectItem, UpdateTableFromKind};
use quiver_analyzer::bind::{Analyzer, Binder, LateBinder, WriteTarget};
use quiver_analyzer::context::StatementContext;
use quiver_base::RowLock;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType, batch_bytes};
use quiver_catalog::{Table, TriggerEvent};
use quiver_cluster::{RowRef, RowRefSet};
use quiver_exec::TABLE_COLUMN;
use quiver_functions::PgCast;
use quiver_pg_catalog::live_columns;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A bound UPDATE or DELETE.
#[derive(Debug)]
pub(crate) struct BoundChange {
    /// The table.
    pub table: Arc<Table>,
    /// RETURNING.
    pub returning: Option<Returning>,
    /// The query that finds the rows.
    pub finder: RowFinder,
    current_of: Option<CurrentOf>,
    places: Places,
    /// For UPDATE, the position of each live column's new value. For a column that is not set, it is that of the old value.
    new: Option<Vec<usize>>,
    check_options: ViewConditions,
    checks: Option<RowChecks>,
    references: References,
    router: Option<Router>,
    /// Set if an UPDATE writes row by row.
    postponed: Option<PostponedValues>,
    /// The columns that an UPDATE does not set.
    kept_columns: Vec<ColumnId>,
    /// The assigned values that are casts of parameters.
    cast_params: Vec<RowExpr>,
}

/// The name prefix of the columns that hold an UPDATE's new values. It is longer than any name in a statement can be.
const NEW_VALUE: &str = "value that the statement assigns to the column of the table at position";

/// Binds an UPDATE.
pub(crate) fn bind_update(
    binder: &Binder,
    update: &ast::Update,
    with: Option<&ast::With>,
) -> Result<BoundChange> {
    let target = target_in(binder, &update.table.relation, TriggerEvent::Update)?;
    let mut from = vec![update.table.clone()];
    match &update.from {
        Some(UpdateTableFromKind::AfterSet(tables) | UpdateTableFromKind::BeforeSet(tables)) => {
            from.extend(tables.iter().cloned());
        }
        None => {}
    }
    let mut analyzer = Analyzer::writing(binder, &target);
    let (plan, current_of) =
        locked_rows(&mut analyzer, &target, (with, &from, update.selection.as_ref()), RowLock::Replace)?;
    let found = Places::find(&plan, &target.table)?;
    let Assignments { rows, values: assigned } =
        bind_assignments(&mut analyzer, &target, &update.assignments, plan.schema())?;
    refuse_repeated(&target.table, assigned.iter().map(|(at, _)| *at))?;
    let cast_params = assigned.iter().filter(|(_, value)| is_cast_of_param(value));
    let cast_params = cast_params.map(|(_, value)| RowExpr::new(value.clone())).collect();
    let mut exprs = all_columns(&plan);
    let mut new = found.old.clone();
    for (position, expr) in assigned {
        new[position] = exprs.len();
        exprs.push(expr.alias(format!("{NEW_VALUE} {position}")));
    }
    let projected = |plan, exprs: Vec<Expr>| {
        LogicalPlanBuilder::from(plan)
            .project(exprs)
            .and_then(LogicalPlanBuilder::build)
            .map_err(from_datafusion)
    };
    let plan = match rows.is_empty() {
        true => plan,
        false => {
            let rows = rows.into_iter().map(|(field, row)| row.alias(field.name()));
            let columns = all_columns(&plan).into_iter().chain(rows).collect();
            projected(plan, columns)?
        }
    };
    let plan = projected(plan, exprs)?;
    let checks = Some(RowChecks::new(binder, &target.table)?);
    Ok(BoundChange {
        current_of,
        cast_params,
        ..finish(&mut analyzer, &target, plan, found, Some(new), checks, update.returning.as_deref())?
    })
}

fn is_cast_of_param(expr: &Expr) -> bool {
    let input = match expr {
        Expr::ScalarFunction(call) if call.func.inner().is::<PgCast>() => call.args.first(),
        _ => None,
    };
    input.is_some_and(|input| matches!(input, Expr::Placeholder(_)) || is_cast_of_param(input))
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
    let target = target_in(binder, &only.relation, TriggerEvent::Delete)?;
    let mut from = vec![only.clone()];
    from.extend(delete.using.iter().flatten().cloned());
    let mut analyzer = Analyzer::writing(binder, &target);
    let (plan, current_of) =
        locked_rows(&mut analyzer, &target, (with, &from, delete.selection.as_ref()), RowLock::Remove)?;
    let found = Places::find(&plan, &target.table)?;
    Ok(BoundChange {
        current_of,
        ..finish(&mut analyzer, &target, plan, found, None, None, delete.returning.as_deref())?
    })
}

/// The rows of the WITH, FROM and WHERE clauses, with those of the target locked. New values are computed above, and thus only once.
fn locked_rows(
    analyzer: &mut Analyzer<'_>,
    target: &WriteTarget,
    (with, from, condition): (Option<&ast::With>, &[ast::TableWithJoins], Option<&ast::Expr>),
    lock: RowLock,
) -> Result<(LogicalPlan, Option<CurrentOf>)> {
    let (current_of, rows) = match condition.and_then(quiver_parser::current_of) {
        Some(cursor) => {
            let rows = analyzer.rows_of(with, from, None)?;
            CurrentOf::bind(analyzer.binder, cursor, &target.table, rows)
                .map(|(it, rows)| (Some(it), rows))?
        }
        None => (None, analyzer.rows_of(with, from, condition)?),
    };
    Ok((analyzer.with_target_locked(rows, &target.table, lock, None), current_of))
}

#[allow(clippy::too_many_arguments)] // what both statements come to
fn finish(
    analyzer: &mut Analyzer<'_>,
    target: &WriteTarget,
    plan: LogicalPlan,
    found: Places,
    new: Option<Vec<usize>>,
    mut checks: Option<RowChecks>,
    returning: Option<&[SelectItem]>,
) -> Result<BoundChange> {
    let returning = match returning {
        Some(items) => Some(Returning::bind(analyzer, items, &without_new_values(plan.schema())?)?),
        None => None,
    };
    let table = target.table.clone();
    let plan = restricted_change(analyzer, target, plan, (new.as_deref(), &found.old), checks.as_mut())?;
    // The cached plan of a partition outlives the creation of a trigger on its parent.
    let needs_only_keys = new.is_none()
        && returning.is_none()
        && table.partition_of.is_none()
        && deletes_by_keys(&analyzer.binder.database, &table);
    let plan = if needs_only_keys { with_only_keys(plan, &table, &found.old)? } else { plan };
    let plan = without_unread_sources(plan, &found, |column| {
        returning.as_ref().is_some_and(|it| it.may_read_column(column))
    })?;
    let update = checks.as_ref().zip(new.as_ref());
    let kept_columns =
        update.map(|(checks, new)| checks.kept_columns(|at| new[at] != found.old[at])).unwrap_or_default();
    let references = References::of(&analyzer.binder.database, &table)?;
    let references = match &new {
        None => references,
        // A trigger of the table, or one that its parent or a partition gets later, may change any column.
        Some(_) if !table.triggers.is_empty() || table.partition_of.is_some() || table.is_partitioned() => {
            references
        }
        Some(_) => {
            let live = live_columns(&table);
            references.touched_by(|at| !kept_columns.contains(&live[at].id))
        }
    };
    let mut finder = RowFinder::new(analyzer.binder, &table, plan);
    // A DELETE computes no values, and its condition is tested before the first write.
    finder.is_row_by_row &= new.is_some() || returning.is_some();
    let output = finder.plan.schema().inner().clone();
    let postponed = finder
        .is_row_by_row
        .then(|| PostponedValues::take_from(&mut finder.plan, &output, (analyzer.binder, &table)));
    Ok(BoundChange {
        postponed: postponed.transpose()?,
        references,
        kept_columns,
        check_options: ViewConditions::check_options(target)?,
        finder,
        current_of: None,
        cast_params: Vec::new(),
        router: Router::of(&table),
        table,
        returning,
        places: found,
        new,
        checks,
    })
}

/// The columns that RETURNING sees.
fn without_new_values(schema: &DFSchema) -> Result<DFSchemaRef> {
    let fields = schema.iter().take_while(|(_, field)| !field.name().starts_with(NEW_VALUE));
    let fields = fields.map(|(qualifier, field)| (qualifier.cloned(), field.clone())).collect();
    Ok(Arc::new(DFSchema::new_with_metadata(fields, Default::default()).map_err(from_datafusion)?))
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
    let sets_keys = change.is_update() && sets_keys(&change.table, &change.kept_columns);
    let mut pieces = match &change.current_of {
        None => change.finder.rows(ctx, (params, types), sets_keys).await?,
        Some(cursor) => {
            Box::pin(cursor.rows(ctx, (&change.table, &change.finder), (params, types), sets_keys)).await?
        }
    };
    pieces.measure(ctx, || {
        !sets_keys
            && (change.returning.is_some()
                || change.is_update() && may_lengthen_rows(ctx, &change.table, &change.kept_columns))
    });
    let is_import = change.is_update() && ctx.txn.begin_import_of_versions(&change.table, pieces.bytes());
    let (mut before, mut seen, mut count) = (None, RowRefSet::default(), 0);
    let mut returned = change.returning.as_ref().map(|it| (it, ctx.row_store("rows of RETURNING")));
    let first = change.postponed.as_ref().map(|it| (it, LateBinder::new(ctx)));
    let completer =
        first.as_ref().map(|(it, binder)| it.for_run(Run { binder, params, types })).transpose()?;
    // Subqueries read the tables as they were before the write. The savepoint keeps the new rows out of the shards meanwhile.
    let savepoint = change.reads_after_write().then(|| ctx.txn.savepoint());
    while let Some(found) = pieces.next_piece(ctx)? {
        let seen = (found.num_rows() > 1 || !pieces.is_whole()).then_some(&mut seen);
        let (rows, mut batch) =
            change.distinct(found, seen, ctx.modifying_cte.as_ref().map(|it| &it.ended))?;
        ctx.txn.refresh_partitions(&change.table, &rows).await?;
        if before.is_none() && (savepoint.is_some() || change.has_policy_checks()) {
            before = Some(LateBinder::new(ctx));
        }
        if let Some(completer) = &completer {
            batch = Box::pin(completer.completed(ctx, &batch)).await?;
        }
        let (written, columns) = change.write(ctx, before.as_ref(), &rows, &batch).await?;
        count += written.len();
        if let Some(binder) = &before {
            Box::pin(change.check_options.check(binder, &columns, written.len())).await?;
        }
        if let Some((returning, returned)) = &mut returned {
            let binder = match &before {
                Some(binder) => binder,
                None => &LateBinder::new(ctx),
            };
            let visible =
                change.visible_rows(&rows_at(&batch, &written)?, columns, returning.input.fields().len())?;
            let rows = Box::pin(returning.evaluate(ctx, Run { binder, params, types }, &visible)).await?;
            pieces.size.note_unstored(batch_bytes(&rows));
            returned.push(rows)?;
        }
    }
    savepoint.into_iter().for_each(|it| ctx.txn.release(it));
    if is_import {
        Box::pin(ctx.txn.end_import()).await?;
    }
    if count == 0 && !change.cast_params.is_empty() {
        Box::pin(change.check_cast_params(Run { binder: &LateBinder::new(ctx), params, types })).await?;
    }
    let tag = format!("{} {count}", event.keyword());
    Ok(match returned {
        Some((returning, returned)) => rows_outcome(returning, returned, tag),
        None => Outcome::Done(tag),
    })
}

impl BoundChange {
    /// PostgreSQL refuses a constant that does not fit its column even if no row matches. Here it may have become a parameter.
    async fn check_cast_params(&self, run: Run<'_>) -> Result<()> {
        let one = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one)?;
        evaluate_over(run, self.cast_params.iter(), &Arc::new(DFSchema::empty()), &row).await.map(drop)
    }

    fn reads_after_write(&self) -> bool {
        !self.check_options.is_empty()
            || self.returning.as_ref().is_some_and(Returning::has_subquery)
            || self.checks.as_ref().is_some_and(RowChecks::policies_read_table)
    }

    fn has_policy_checks(&self) -> bool {
        self.checks.as_ref().is_some_and(|checks| checks.policies.is_some())
    }

    /// For how long it means the same.
    pub(crate) fn reuse(&self) -> Reuse {
        let of_returning = self.returning.iter().map(Returning::reuse);
        let of_values = self.postponed.iter().map(PostponedValues::reuse);
        Reuse::of_all(of_returning.chain(of_values).chain([Reuse::of(&self.finder.plan)]))
            .only_if(self.check_options.is_empty())
    }

    /// The plan that EXPLAIN shows. It does not depend on the position of a cursor.
    pub(crate) fn explained_plan(&self) -> Result<LogicalPlan> {
        with_place(&self.finder.plan, |_| datafusion::logical_expr::lit(0_i64))
    }

    /// True for UPDATE, false for DELETE.
    pub(crate) fn is_update(&self) -> bool {
        self.new.is_some()
    }

    /// Keeps the first occurrence of each target row, which a join may find several times. Skips rows that another part of the
    /// statement has already updated or deleted.
    fn distinct(
        &self,
        batch: RecordBatch,
        mut seen: Option<&mut RowRefSet>,
        ended: Option<&RowRefSet>,
    ) -> Result<(Vec<RowRef>, RecordBatch)> {
        let found = (0..batch.num_rows()).filter_map(|at| Some((row_at(&batch, self.places.row, at)?, at)));
        // A view's rows have no row IDs to deduplicate by.
        let (rows, positions): (_, Vec<_>) = found
            .filter(|(row, _)| {
                self.table.is_view()
                    || (ended.is_none_or(|it| !it.contains(*row))
                        && seen.as_mut().is_none_or(|it| it.insert(*row)))
            })
            .unzip();
        Ok((rows, rows_at(&batch, &positions)?))
    }

    /// Ends the old versions and writes the new ones, with the result of [`Destination::change`].
    async fn write(
        &self,
        ctx: &mut StatementContext<'_>,
        binder: Option<&LateBinder>,
        rows: &[RowRef],
        batch: &RecordBatch,
    ) -> Result<(Vec<usize>, Vec<ArrayRef>)> {
        let live = live_columns(&self.table);
        let columns = |places: &[usize]| {
            places
                .iter()
                .zip(&live)
                .map(|(place, column)| match batch.column(*place) {
                    unread if self.new.is_none() && unread.data_type().is_null() => Ok(unread.clone()),
                    values => as_type(values, &column.ty),
                })
                .collect::<Result<Vec<_>>>()
        };
        let update = match self.checks.as_ref().zip(self.new.as_ref()) {
            Some((checks, new)) => Some(Update {
                checks,
                binder,
                rows: checks.rows(columns(new)?, rows.len())?,
                kept: &self.kept_columns,
                is_returned: self.returning.is_some() || !self.check_options.is_empty(),
            }),
            None => None,
        };
        let destination =
            Destination { table: &self.table, references: &self.references, router: self.router.as_ref() };
        destination.change(ctx, rows, columns(&self.places.old)?, update).await
    }

    /// Builds the input of RETURNING: the plan's columns, with the target's new values in place of the old.
    fn visible_rows(&self, batch: &RecordBatch, new: Vec<ArrayRef>, width: usize) -> Result<RecordBatch> {
        let mut columns: Vec<ArrayRef> = batch.columns()[..width].to_vec();
        let table_oid =
            self.finder.plan.schema().fields().iter().position(|field| field.name() == TABLE_COLUMN);
        let hidden = table_oid.iter().filter(|_| self.router.is_some()).chain(&self.places.row);
        for (place, column) in self.places.old.iter().chain(hidden).zip(new) {
            columns[*place] = column;
        }
        let fields = batch.schema_ref().fields().iter().zip(&columns);
        let fields = fields.map(|(field, it)| {
            field.as_ref().clone().with_data_type(it.data_type().clone()).with_nullable(true)
        });
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(
            Arc::new(Schema::new(fields.collect::<Vec<_>>())),
            columns,
            &options,
        )?)
    }
}
