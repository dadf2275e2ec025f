//! The only place where INSERT, UPDATE, DELETE, COPY and the actions of foreign keys hand rows to the transaction. It checks the
//! exclusion constraints and queues the AFTER triggers of the table that stores the rows, so that no path can skip them.

use super::exclusions;
use super::partitions::rows_at;
use super::triggers::{AfterRows, BeforeRows};
use arrow::array::RecordBatch;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, RowId, ShardId, SqlState};
use quiver_catalog::{Table, TriggerEvent};
use quiver_cluster::{ConflictMode, InsertOutcome, RowRef};
use std::sync::Arc;

/// The placeholder reference for a row that an INSTEAD OF trigger has handled.
const NOWHERE: RowRef = RowRef { shard: ShardId(0), row: RowId(0) };

/// Inserts rows that have passed their checks.
pub(super) async fn insert(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    rows: &RecordBatch,
    mode: ConflictMode,
) -> Result<InsertOutcome> {
    if table.is_view() {
        return Ok(InsertOutcome {
            inserted: (0..rows.num_rows()).map(|at| (at, NOWHERE)).collect(),
            conflicts: Vec::new(),
        });
    }
    check_undisturbed(ctx, table, &[])?;
    let outcome = match table.exclusions().next() {
        Some(_) => Box::pin(insert_with_exclusions(ctx, table, rows, mode)).await?,
        None => ctx.txn.insert(table, rows, mode).await?,
    };
    if let Some(after) = AfterRows::of(ctx, table, TriggerEvent::Insert, &[]) {
        let positions: Vec<usize> = outcome.inserted.iter().map(|(at, _)| *at).collect();
        after.queue(ctx, [None, Some(&rows_at(rows, &positions)?)])?;
    }
    Ok(outcome)
}

async fn insert_with_exclusions(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    rows: &RecordBatch,
    mode: ConflictMode,
) -> Result<InsertOutcome> {
    let (outcome, unchecked): (_, Vec<_>) = match mode {
        ConflictMode::Skip(arbiters) => (
            ctx.txn.insert_unless_excluded(table, rows, &arbiters).await?,
            table.exclusions().filter(|it| !arbiters.is_empty() && !arbiters.contains(&it.id)).collect(),
        ),
        mode => (ctx.txn.insert(table, rows, mode).await?, table.exclusions().collect()),
    };
    let positions: Vec<usize> = outcome.inserted.iter().map(|(at, _)| *at).collect();
    for index in unchecked {
        exclusions::written(ctx, table, index, &rows_at(rows, &positions)?).await?;
    }
    Ok(outcome)
}

/// Replaces locked rows. The statement does not set the columns `kept`, although a BEFORE trigger may have changed them.
pub(super) async fn update(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    rows: &[RowRef],
    new: &RecordBatch,
    kept: &[ColumnId],
) -> Result<Vec<RowRef>> {
    check_undisturbed(ctx, table, rows)?;
    if let Some(after) = AfterRows::of(ctx, table, TriggerEvent::Update, kept) {
        let old = ctx.txn.fetch(table, rows)?;
        after.queue(ctx, [Some(&old), Some(new)])?;
    }
    let unchanged = if BeforeRows::may_change(&ctx.txn.database(), table) { &[] } else { kept };
    let made = ctx.txn.update_in_part(table, rows, new, unchanged).await?;
    for index in table.exclusions() {
        if table.columns.iter().any(|column| index.reads(column.id) && !unchanged.contains(&column.id)) {
            Box::pin(exclusions::written(ctx, table, index, new)).await?;
        }
    }
    Ok(made)
}

/// Deletes locked rows.
pub(super) async fn delete(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    rows: &[RowRef],
) -> Result<()> {
    check_undisturbed(ctx, table, rows)?;
    if let Some(after) = AfterRows::of(ctx, table, TriggerEvent::Delete, &[]) {
        let old = ctx.txn.fetch(table, rows)?;
        after.queue(ctx, [Some(&old), None])?;
    }
    ctx.txn.delete(table, rows).await.map(drop)
}

/// Fails if a function that the statement has called has altered the table, or has changed one of the rows that are about to be written.
pub(super) fn check_undisturbed(ctx: &StatementContext<'_>, table: &Table, rows: &[RowRef]) -> Result<()> {
    if ctx.txn.has_edits()
        && !table.is_view()
        && ctx.txn.database().tables.get(&table.id).is_none_or(|now| now.version != table.version)
    {
        return Err(Error::new(
            SqlState::OBJECT_IN_USE,
            format!(
                "cannot alter \"{}\" because it is being used by active queries in this session",
                table.name
            ),
        ));
    }
    if ctx.txn.has_ended(rows) {
        let message =
            "tuple to be updated was already modified by an operation triggered by the current command";
        let hint =
            "Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.";
        return Err(Error::new(SqlState::TRIGGERED_DATA_CHANGE_VIOLATION, message).with_hint(hint));
    }
    Ok(())
}
