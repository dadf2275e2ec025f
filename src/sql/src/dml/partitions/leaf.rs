//! One leaf partition as the destination of a statement that names an ancestor. All rows here have the ancestor's column order.

use crate::dml::insert::take_rows;
use crate::dml::target::{column_position, row_schema};
use crate::dml::triggers::capture;
use crate::dml::{References, RowChecks, store};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::SchemaRef;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, IndexId, Result};
use quiver_catalog::{Column, Table, TriggerEvent};
use quiver_cluster::{ConflictMode, InsertOutcome, RowRef};
use quiver_pg_catalog::live_columns;
use std::sync::Arc;

/// A leaf partition with its own checks.
#[derive(Debug)]
pub(in crate::dml) struct Leaf {
    pub(super) table: Arc<Table>,
    /// The table that the statement names.
    named: Arc<Table>,
    named_schema: SchemaRef,
    checks: RowChecks,
    /// The partition's columns that have their values from the named table. It generates the others by expressions of its own.
    given: Vec<ColumnId>,
    /// The partition's columns that are not generated.
    plain: Vec<ColumnId>,
    /// For each live column of the partition its position in the named table, and the reverse.
    from_named: Vec<usize>,
    to_named: Vec<usize>,
}

impl Leaf {
    pub(super) fn new(binder: &Binder, named: &Arc<Table>, table: &Arc<Table>) -> Result<Leaf> {
        let positions = |of: &Table, within: &Table| {
            live_columns(of).iter().map(|column| column_position(within, &column.name)).collect::<Result<_>>()
        };
        // The named table has embedded the rows already.
        let model = |of: &Table, name: &str| {
            let column = of.columns.iter().find(|it| it.name == name && !it.dropped)?;
            quiver_pg_catalog::embedding_of(&binder.database, column)
                .map(|it| (it.model, it.input.to_string()))
        };
        if live_columns(table).iter().any(|it| model(table, &it.name) != model(named, &it.name)) {
            return Err(Error::unsupported(
                "a partition whose embedded column differs from that of its parent",
            ));
        }
        let is_given =
            |own: &&Column| named.counterpart(table, own.id).is_none_or(|it| it.generated == own.generated);
        Ok(Leaf {
            table: table.clone(),
            named: named.clone(),
            named_schema: row_schema(named),
            checks: RowChecks::new(binder, table)?,
            given: table.columns.iter().filter(is_given).map(|it| it.id).collect(),
            plain: table.columns.iter().filter(|it| it.generated.is_none()).map(|it| it.id).collect(),
            from_named: positions(table, named)?,
            to_named: positions(named, table)?,
        })
    }

    fn in_own_order(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        self.checks.rows(self.from_named.iter().map(|at| rows.column(*at).clone()).collect(), rows.num_rows())
    }

    fn in_named_order(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let columns = self.to_named.iter().map(|at| rows.column(*at).clone()).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
        Ok(RecordBatch::try_new_with_options(self.named_schema.clone(), columns, &options)?)
    }

    /// The foreign keys that the statement does not already enforce through the named table.
    fn references(&self, ctx: &StatementContext<'_>) -> Result<References> {
        References::below(&ctx.txn.database(), &self.table, Some(self.named.id))
    }

    /// The rows with the partition's generated columns, checked against its constraints. Domains have been checked for the named table.
    pub(in crate::dml) fn completed(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        self.in_named_order(&self.checks.completed_in_part(self.in_own_order(rows)?, &self.given)?)
    }

    /// The same for rows that move here. Their generated values may come from the expressions of the partition that they leave.
    pub(super) fn completed_after_move(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        self.in_named_order(&self.checks.completed_in_part(self.in_own_order(rows)?, &self.plain)?)
    }

    /// As [`Self::completed`] for the rows of an upsert. [`Self::insert`] checks the indexes on those that have no conflict.
    pub(in crate::dml) fn proposed(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        self.in_named_order(&self.checks.proposed(self.in_own_order(rows)?, &self.given)?)
    }

    /// The partition's indexes that correspond to the given indexes of the named table.
    pub(in crate::dml) fn indexes(
        &self,
        ctx: &StatementContext<'_>,
        named: &[IndexId],
    ) -> Result<Vec<IndexId>> {
        let database = ctx.txn.database();
        let own = named.iter().map(|index| database.inherited_index(&self.table, self.named.id, *index));
        own.collect::<Option<_>>().ok_or_else(|| Error::internal("a partition lacks an index of its parent"))
    }

    /// Inserts [completed](Self::completed) rows, or the [proposed](Self::proposed) rows of an upsert.
    pub(in crate::dml) async fn insert(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &RecordBatch,
        mode: ConflictMode,
    ) -> Result<InsertOutcome> {
        let outcome = self.store(ctx, rows, mode).await?;
        if !self.named.triggers.is_empty() {
            let rows = take_rows(rows, &outcome.inserted.iter().map(|(at, _)| *at).collect::<Vec<_>>())?;
            capture(ctx, &self.named, TriggerEvent::Insert, [None, Some(&rows)])?;
        }
        Ok(outcome)
    }

    /// Inserts completed rows that have left other partitions. For the named table, that is an update.
    pub(super) async fn move_in(
        &self,
        ctx: &mut StatementContext<'_>,
        old: &RecordBatch,
        new: &RecordBatch,
    ) -> Result<InsertOutcome> {
        capture(ctx, &self.named, TriggerEvent::Update, [Some(old), Some(new)])?;
        self.store(ctx, new, ConflictMode::Error).await
    }

    async fn store(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &RecordBatch,
        mode: ConflictMode,
    ) -> Result<InsertOutcome> {
        let (mut rows, is_upsert) = (self.in_own_order(rows)?, mode != ConflictMode::Error);
        let outcome = store::insert(ctx, &self.table, &rows, mode).await?;
        if outcome.inserted.len() < rows.num_rows() {
            rows = take_rows(&rows, &outcome.inserted.iter().map(|(at, _)| *at).collect::<Vec<_>>())?;
        }
        if is_upsert {
            self.checks.check_indexes(&rows)?;
        }
        let references = self.references(ctx)?;
        references.written(ctx, None, &rows).await?;
        Ok(outcome)
    }

    /// Reads rows that the transaction has locked.
    pub(in crate::dml) fn fetch(&self, ctx: &StatementContext<'_>, rows: &[RowRef]) -> Result<RecordBatch> {
        self.in_named_order(&ctx.txn.fetch(&self.table, rows)?)
    }

    /// Replaces locked rows by [completed](Self::completed) ones that stay in the partition. The named table's columns `kept` keep their values.
    pub(in crate::dml) async fn update(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        (old, new): (&RecordBatch, &RecordBatch),
        kept: &[ColumnId],
    ) -> Result<Vec<RowRef>> {
        capture(ctx, &self.named, TriggerEvent::Update, [Some(old), Some(new)])?;
        let (old, new, references) =
            (self.in_own_order(old)?, self.in_own_order(new)?, self.references(ctx)?);
        let kept = kept.iter().filter_map(|id| Some(self.table.counterpart(&self.named, *id)?.id));
        let kept: Vec<ColumnId> = kept.filter(|id| self.given.contains(id)).collect();
        references.ending(ctx, &old, Some(&new))?;

        let made = store::update(ctx, &self.table, rows, &new, &kept).await?;
        references.written(ctx, Some(&old), &new).await?;
        Ok(made)
    }

    /// Deletes locked rows, whose values are `old`.
    pub(super) async fn delete(
        &self,
        ctx: &mut StatementContext<'_>,
        rows: &[RowRef],
        old: &RecordBatch,
    ) -> Result<()> {
        let (old, references) = (self.in_own_order(old)?, self.references(ctx)?);
        references.ending(ctx, &old, None)?;

        store::delete(ctx, &self.table, rows).await
    }
}
