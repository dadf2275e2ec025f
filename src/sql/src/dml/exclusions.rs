//! Exclusion constraints while rows are written: when they are checked, and how a conflict is reported. The transaction finds the conflicts.

use super::checks::{row_condition, value_text};
use arrow::array::RecordBatch;
use futures::TryStreamExt;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::constraints::{Change, Event};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Database, Index, KeyColumn, Referrer, Table};
use quiver_cluster::{ExclusionConflict, RefusedRow};
use quiver_pg_catalog::{key_name, live_columns};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Checks rows that have just been written against the constraint of an index, or leaves that for later if it is deferrable.
pub(super) async fn written(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    index: &Index,
    rows: &RecordBatch,
) -> Result<()> {
    let inputs = ctx.txn.exclusion_inputs(table, index, rows)?;
    let Some(constraint) = table.constraint_of(index.id).filter(|_| !index.deferral.is_never()) else {
        return match ctx.txn.find_exclusion_conflict(table, index, &inputs).await? {
            Some(conflict) => {
                Err(violation(ctx, table, index, &conflict)?.with_source(RefusedRow(conflict.position)))
            }
            None => Ok(()),
        };
    };
    let change = Change::Written(inputs);
    let memory = ctx.memory.try_reserve("the pending checks of an exclusion constraint", change.bytes())?;
    let referrer = Referrer { table: table.id, constraint: constraint.id };
    let is_deferred = ctx.pending.modes().defers([index.id.0], index.deferral);
    ctx.pending.push(Event { referrer, change, _memory: Arc::new(memory) }, is_deferred);
    Ok(())
}

/// The table and the index of an exclusion constraint, unless it has been dropped.
pub(super) fn find<'a>(database: &'a Database, constraint: &Referrer) -> Option<(&'a Arc<Table>, &'a Index)> {
    let table = database.tables.get(&constraint.table)?;
    let id = table.constraints.iter().find(|it| it.id == constraint.constraint)?.kind.own_index()?;
    Some((table, table.exclusions().find(|index| index.id == id)?))
}

/// Runs a check that [`written`] has left for later.
pub(super) async fn check_due(
    ctx: &mut StatementContext<'_>,
    constraint: Referrer,
    inputs: &RecordBatch,
) -> Result<()> {
    let database = ctx.txn.database();
    let Some((table, index)) = find(&database, &constraint) else { return Ok(()) };
    match ctx.txn.find_exclusion_conflict(table, index, inputs).await? {
        Some(conflict) => Err(violation(ctx, table, index, &conflict)?),
        None => Ok(()),
    }
}

/// Checks all rows of a table against a new constraint. Nobody else writes to the table meanwhile.
pub(crate) async fn verify_exclusion(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    index: &Index,
) -> Result<()> {
    let binder = Binder::of_newest(ctx);
    let mut batches = binder.start(&binder.scan(table)?).await?;
    while let Some(rows) = batches.try_next().await.map_err(from_datafusion)? {
        let inputs = ctx.txn.exclusion_inputs(table, index, &rows)?;
        if let Some(conflict) = ctx.txn.find_exclusion_conflict(table, index, &inputs).await? {
            let [earlier, later] = shown_keys(ctx, table, index, &conflict)?;
            let message = format!("could not create exclusion constraint \"{}\"", index.name);
            return Err(error(ctx, table, index, message)
                .with_detail(format!("Key {earlier} conflicts with key {later}.")));
        }
    }
    Ok(())
}

fn violation(
    ctx: &StatementContext<'_>,
    table: &Arc<Table>,
    index: &Index,
    conflict: &ExclusionConflict,
) -> Result<Error> {
    let [earlier, later] = shown_keys(ctx, table, index, conflict)?;
    let message = format!("conflicting key value violates exclusion constraint \"{}\"", index.name);
    Ok(error(ctx, table, index, message)
        .with_detail(format!("Key {later} conflicts with existing key {earlier}.")))
}

fn error(ctx: &StatementContext<'_>, table: &Table, index: &Index, message: String) -> Error {
    let database = ctx.txn.database();
    let schema = database.schemas.get(&table.schema).map_or("", |schema| schema.name.as_str());
    Error::new(SqlState::EXCLUSION_VIOLATION, message)
        .with_table(schema, &table.name)
        .with_constraint(&index.name)
}

/// `(room, during)=(1, [2,5))` for the earlier and for the later row.
fn shown_keys(
    ctx: &StatementContext<'_>,
    table: &Arc<Table>,
    index: &Index,
    conflict: &ExclusionConflict,
) -> Result<[String; 2]> {
    let binder = Binder::new(ctx, &[]);
    let names: Vec<String> = index.columns.iter().map(|key| key_name(table, key, true)).collect();
    let shown = |row: &RecordBatch| -> Result<String> {
        let value = |key: &KeyColumn| -> Result<String> {
            let value = match &key.expression {
                Some(text) => quiver_exec::evaluate(&[row_condition(&binder, table, &text.sql)?], row)?.pop(),
                None => live_columns(table)
                    .iter()
                    .position(|it| it.id == key.column)
                    .map(|at| row.column(at).clone()),
            };
            let value = value.ok_or_else(|| Error::internal("an index over no column"))?;
            Ok(value_text(&value, &table.type_of_key(key), &binder.style))
        };
        let values = index.columns.iter().map(value).collect::<Result<Vec<_>>>()?;
        Ok(format!("({})=({})", names.join(", "), values.join(", ")))
    };
    Ok([shown(&conflict.earlier)?, shown(&conflict.later)?])
}
