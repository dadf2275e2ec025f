//! Checks the rows that a table has already against one of its foreign keys.

use super::{OwnKey, none_null, some_of};
use arrow::array::ArrayRef;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use futures::TryStreamExt;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, TableLock};
use quiver_catalog::Table;
use quiver_cluster::KeyCheck;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Checks that all rows of a table satisfy one of its foreign keys. No other transaction writes to either table meanwhile.
pub(crate) async fn verify(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    constraint: u32,
) -> Result<()> {
    let Some(own) = own_key(ctx, table, constraint)? else { return Ok(()) };
    // A statement that names a partition deletes from it without a lock on the referenced table.
    for partition in ctx.txn.database().descendants(own.parent.id) {
        ctx.txn.lock_table(partition.id, TableLock::ShareRowExclusive).await?;
    }
    match first_missing(ctx, table, &own, KeyCheck::Validation).await? {
        Some(missing) => Err(own.not_present(ctx, &missing, 0)),
        None => Ok(()),
    }
}

/// Whether the rows from before a NOT VALID foreign key obey it. This takes no locks on rows, so the answer may also be false because
/// another transaction has just deleted a row together with its parent.
pub(crate) async fn holds_for_old_rows(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    constraint: u32,
) -> Result<bool> {
    let Some(own) = own_key(ctx, table, constraint)? else { return Ok(false) };
    Ok(first_missing(ctx, table, &own, KeyCheck::Unlocked).await?.is_none())
}

/// Checks that no row of a table has a key that is partly NULL.
pub(super) async fn check_full_match(
    ctx: &StatementContext<'_>,
    table: &Arc<Table>,
    constraint: u32,
) -> Result<()> {
    let Some(own) = own_key(ctx, table, constraint)? else { return Ok(()) };
    let binder = Binder::of_newest(ctx);
    let mut rows = binder.start(&all_keys(&binder, table, &own)?).await?;
    while let Some(batch) = rows.try_next().await.map_err(from_datafusion)? {
        if own.is_partly_null(batch.columns()) {
            return Err(own.partly_null());
        }
    }
    Ok(())
}

/// A foreign key of a table. As in PostgreSQL, DISABLE TRIGGER ALL exempts writes from it, but not DDL.
fn own_key(ctx: &StatementContext<'_>, table: &Arc<Table>, constraint: u32) -> Result<Option<OwnKey>> {
    let found = table.foreign_keys().find(|(it, _)| it.id == constraint);
    found.map(|(constraint, key)| OwnKey::new(&ctx.txn.database(), table, constraint, key)).transpose()
}

/// Some keys of a table's rows that the referenced table lacks.
async fn first_missing(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    own: &OwnKey,
    check: KeyCheck,
) -> Result<Option<Vec<ArrayRef>>> {
    let binder = Binder::of_newest(ctx);
    let mut rows = binder.start(&all_keys(&binder, table, own)?).await?;
    while let Some(batch) = rows.try_next().await.map_err(from_datafusion)? {
        if own.is_partly_null(batch.columns()) {
            return Err(own.partly_null());
        }
        let values = some_of(batch.columns(), &none_null(batch.columns())?)?;
        let missing = own.missing(ctx, &values, check).await?;
        if missing.first().is_some_and(|keys| !keys.is_empty()) {
            return Ok(Some(missing));
        }
    }
    Ok(None)
}

/// Plans a scan of the columns of a foreign key.
fn all_keys(binder: &Binder, table: &Arc<Table>, own: &OwnKey) -> Result<LogicalPlan> {
    let plan = binder.scan(table)?;
    let columns = plan.schema().columns();
    let keys = own
        .places
        .iter()
        .zip(1..)
        .map(|(at, number)| Expr::Column(columns[*at].clone()).alias(format!("key {number}")));
    Projection::try_new(keys.collect(), Arc::new(plan)).map(LogicalPlan::Projection).map_err(from_datafusion)
}
