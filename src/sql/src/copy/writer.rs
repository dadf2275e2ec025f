//! The last step of every COPY FROM: columns get their defaults, pass the WHERE clause and the checks, and enter the table.

use crate::dml::{
    DefaultValues, Defaults, Destination, PieceSize, References, Router, RowChecks,
    has_trigger_that_reads_sequences, is_observed, reads_moving_sequence, row_schema, settle,
};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, RecordBatchOptions};
use arrow::compute::kernels::merge::merge;
use datafusion::common::{DFSchema, TableReference};
use datafusion::physical_plan::PhysicalExpr;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{Binder, Clause, Insertion, LateBinder, WriteTarget};
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_catalog::{Table, TriggerEvent};
use quiver_cluster::RefusedRow;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastStyle, from_datafusion};
use std::collections::BTreeMap;
use std::sync::Arc;

/// By the position of a live column, the given rows that take its default instead of their value.
pub(super) type WantedDefaults = BTreeMap<usize, BooleanArray>;

pub(super) struct TableWriter {
    pub(super) table: Arc<Table>,
    pub(super) style: Arc<CastStyle>,
    defaults: Defaults,
    checks: RowChecks,
    references: References,
    router: Option<Router>,
    filter: Option<Arc<dyn PhysicalExpr>>,
    /// Whether a default or a check calls a function that must see the rows before its own.
    is_row_by_row: bool,
    /// Set by the first write.
    size: Option<PieceSize>,
    rows: u64,
    /// Which of the given rows made the last write fail, if that is known.
    pub(super) refused_row: Option<usize>,
}

impl TableWriter {
    pub(super) fn new(
        binder: &Binder,
        target: &WriteTarget,
        columns: &[usize],
        selection: Option<&ast::Expr>,
    ) -> Result<TableWriter> {
        let table = target.table.clone();
        let insertion = Insertion { columns, arbiters: &[], updated: None };
        let checks =
            RowChecks::new(binder, &target.table)?.for_insert(binder, target, insertion, |_| false)?;
        binder.check_privileges()?;
        let filter = selection.map(|selection| filter(binder, &table, selection)).transpose()?;
        let defaults = Defaults::new(binder, &table)?;
        let shares_sequence = defaults.share_a_sequence(columns);
        Ok(TableWriter {
            filter,
            defaults,
            checks,
            references: References::of(&binder.database, &table)?,
            router: Router::of(&table),
            style: binder.style.clone(),
            is_row_by_row: shares_sequence
                || is_observed(binder, &table)
                || reads_moving_sequence(binder, &table, 0)
                || has_trigger_that_reads_sequences(&binder.database, &table),
            table,
            size: None,
            rows: 0,
            refused_row: None,
        })
    }

    /// Inserts a number of `rows`. `positions` says which live column each of the `given` arrays fills.
    pub(super) async fn write(
        &mut self,
        ctx: &mut StatementContext<'_>,
        positions: &[usize],
        given: &[ArrayRef],
        rows: usize,
        wanted: &WantedDefaults,
    ) -> Result<()> {
        let calls = ctx.open_calls(true);
        let written = Box::pin(self.write_in_pieces(ctx, positions, given, rows, wanted)).await;
        calls.close(ctx);
        written
    }

    async fn write_in_pieces(
        &mut self,
        ctx: &mut StatementContext<'_>,
        positions: &[usize],
        given: &[ArrayRef],
        all: usize,
        wanted: &WantedDefaults,
    ) -> Result<()> {
        let mut first = 0;
        while first < all {
            let size = self.size.get_or_insert_with(|| PieceSize::new(ctx, self.is_row_by_row));
            let rows = size.next(ctx, all - first);
            let values: Vec<ArrayRef> = given.iter().map(|column| column.slice(first, rows)).collect();
            let wanted = wanted.iter().map(|(position, all)| (*position, all.slice(first, rows))).collect();
            self.write_batch(ctx, positions, &values, rows, &wanted).await.inspect_err(|_| {
                self.refused_row =
                    if rows == 1 { Some(first) } else { self.refused_row.map(|at| first + at) };
            })?;
            first += rows;
        }
        Ok(())
    }

    pub(super) fn has_default(&self, position: usize) -> bool {
        self.defaults.has(position)
    }

    /// The live columns in which the rows may have placeholders of the vector bypass.
    pub(super) fn bypassed_columns(&self, ctx: &StatementContext<'_>) -> Vec<usize> {
        if self.filter.is_some() || self.is_row_by_row {
            Vec::new()
        } else {
            self.checks.bypassed_columns(ctx.txn)
        }
    }

    /// Ends the statement, and returns how many rows it has inserted.
    pub(super) async fn finish(&mut self, ctx: &mut StatementContext<'_>) -> Result<u64> {
        ctx.txn.end_import().await?;
        settle(ctx).await?;
        Ok(self.rows)
    }

    async fn write_batch(
        &mut self,
        ctx: &mut StatementContext<'_>,
        positions: &[usize],
        given: &[ArrayRef],
        rows: usize,
        wanted: &WantedDefaults,
    ) -> Result<()> {
        let (cluster, session) = (ctx.cluster.clone(), ctx.session.clone());
        let default_values = DefaultValues { cluster: &cluster, session: &session };
        let live = live_columns(&self.table).len();
        let mut columns = Vec::with_capacity(live);
        for position in 0..live {
            let _loan = ctx.lend();
            columns.push(match positions.iter().position(|target| *target == position) {
                Some(index) if let Some(wanted) = wanted.get(&position) => {
                    let defaults =
                        default_values.column(&self.defaults, position, wanted.true_count()).await?;
                    let others = arrow::compute::filter(&given[index], &arrow::compute::not(wanted)?)?;
                    merge(wanted, &defaults, &others)?
                }
                Some(index) => given[index].clone(),
                None => default_values.column(&self.defaults, position, rows).await?,
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let mut batch = RecordBatch::try_new_with_options(row_schema(&self.table), columns, &options)?;
        let mut kept: Vec<usize> = (0..rows).collect();
        if let Some(filter) = &self.filter {
            let keep =
                filter.evaluate(&batch).and_then(|value| value.into_array(rows)).map_err(from_datafusion)?;
            batch = arrow::compute::filter_record_batch(&batch, keep.as_boolean())?;
            kept.retain(|row| keep.is_valid(*row) && keep.as_boolean().value(*row));
        }
        let destination =
            Destination { table: &self.table, references: &self.references, router: self.router.as_ref() };
        let mut kept = kept.as_slice();
        for rows in destination.groups(ctx, batch, &[TriggerEvent::Insert]) {
            let group = kept.split_off(..rows.num_rows()).unwrap_or_default();
            let written: Result<usize> = async {
                let rows = destination.admitted(ctx, &self.checks, &LateBinder::new(ctx), rows, None).await?;
                destination.insert(ctx, &rows).await?;
                Ok(rows.num_rows())
            }
            .await;
            self.refused_row =
                written.as_ref().err().and_then(|error| match group {
                    [only] => Some(*only),
                    // The trigger may have skipped rows before the refused one.
                    _ if self.table.triggers.iter().any(|it| {
                        it.is_before && it.is_per_row && it.events.contains(&TriggerEvent::Insert)
                    }) =>
                    {
                        None
                    }
                    _ => group.get(RefusedRow::of(error)?).copied(),
                });
            self.rows += written? as u64;
        }
        Ok(())
    }
}

fn filter(binder: &Binder, table: &Arc<Table>, selection: &ast::Expr) -> Result<Arc<dyn PhysicalExpr>> {
    let schema = DFSchema::try_from_qualified_schema(
        TableReference::bare(table.name.as_str()),
        row_schema(table).as_ref(),
    )
    .map_err(from_datafusion)?;
    let expr = binder.row_expression(selection, table, &schema, Clause::CopyWhere)?;
    let expr = binder.boolean(expr, &schema, "COPY FROM WHERE")?;
    binder.engine.bind_expr(&binder.state, expr, &schema)
}
