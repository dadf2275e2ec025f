//! Checks the rows that a table has already against its new constraints, and against those that were NOT VALID.

use crate::ddl::constraint::TableMaker;
use crate::dml::{RowChecks, holds_for_old_rows, verify};
use arrow::array::Array;
use datafusion::logical_expr::utils::disjunction;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, lit};
use futures::StreamExt;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, TableLock};
use quiver_catalog::{ConstraintKind, Table};
use quiver_pg_catalog::live_columns;
use quiver_types::from_datafusion;
use std::sync::Arc;

pub(super) fn no_constraint(table: &Table, name: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name),
    )
}

/// VALIDATE CONSTRAINT: marks a constraint as valid, and notes that all rows must be checked.
pub(in crate::ddl) fn validate(maker: &mut TableMaker, name: &str) -> Result<()> {
    let missing = no_constraint(&maker.table, name);
    let constraint = maker.table.constraints.iter_mut().find(|it| it.name == name).ok_or(missing)?;
    match &mut constraint.kind {
        ConstraintKind::ForeignKey(key) => {
            if !std::mem::replace(&mut key.validated, true) {
                maker.new_foreign_keys.push(constraint.id);
            }
            Ok(())
        }
        ConstraintKind::Check { not_valid, .. } => {
            if std::mem::replace(not_valid, false) {
                maker.new_checks.push(name.to_owned());
            }
            Ok(())
        }
        _ => {
            let message = format!(
                "constraint \"{name}\" of relation \"{}\" is not a foreign key or check constraint",
                maker.table.name
            );
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
    }
}

/// Checks the rows for VALIDATE CONSTRAINT while other transactions write, as PostgreSQL does. The constraint holds for their rows
/// already. Returns false if the check must be made with the table locked.
pub(super) async fn validate_beside_writers(
    ctx: &mut StatementContext<'_>,
    table: &Table,
    name: &str,
) -> Result<bool> {
    if table.is_partitioned() {
        return Ok(false);
    }
    ctx.txn.lock_table(table.id, TableLock::ShareUpdateExclusive).await?;
    let mut maker = TableMaker::new(ctx, table.clone());
    validate(&mut maker, name)?;
    let table = Arc::new(maker.table);
    check_rows(ctx, &table, &[], &maker.new_checks, false).await?;
    match maker.new_foreign_keys.first() {
        Some(key) => holds_for_old_rows(ctx, &table, *key).await,
        None => Ok(true),
    }
}

/// Checks again the valid foreign keys that reference columns whose values have changed, including the table's own.
pub(in crate::ddl) async fn verify_referrers(
    ctx: &mut StatementContext<'_>,
    table: &Table,
    changed: &[ColumnId],
) -> Result<()> {
    if changed.is_empty() {
        return Ok(());
    }
    for referrer in &table.referrers {
        let Some(found) = ctx.txn.database().tables.get(&referrer.table).cloned() else { continue };
        let is_affected = found.foreign_keys().any(|(constraint, key)| {
            constraint.id == referrer.constraint
                && key.validated
                && key.referenced.iter().any(|column| changed.contains(column))
        });
        if is_affected {
            verify(ctx, &found, referrer.constraint).await?;
        }
    }
    Ok(())
}

/// Validates NOT NULL, CHECK and domain constraints against the existing rows.
pub(in crate::ddl) async fn check_rows(
    ctx: &mut StatementContext<'_>,
    table: &Arc<Table>,
    not_null: &[ColumnId],
    checks: &[String],
    domains: bool,
) -> Result<()> {
    if (not_null.is_empty() && checks.is_empty() && !domains) || !has_rows(ctx, table)? {
        return Ok(());
    }
    let binder = Binder::of_newest(ctx);
    // The stored rows may not satisfy the new NOT NULL constraints.
    let mut lenient = (**table).clone();
    lenient.columns.iter_mut().for_each(|column| column.not_null = false);
    let mut plan = binder.scan(&Arc::new(lenient))?;
    if checks.is_empty() && !domains {
        // The statistics of segments answer this filter, so a table without NULLs is not read.
        let columns = live_columns(table).into_iter().zip(plan.schema().columns());
        let nulls =
            columns.filter(|(it, _)| not_null.contains(&it.id)).map(|(_, it)| Expr::Column(it).is_null());
        let filter = Filter::try_new(disjunction(nulls).unwrap_or(lit(true)), Arc::new(plan));
        plan = LogicalPlan::Filter(filter.map_err(from_datafusion)?);
    }
    let mut stream = binder.start(&plan).await?;
    let row_checks = RowChecks::new(&binder, table)?.with_only_checks(checks);
    while let Some(batch) = stream.next().await {
        let batch = batch.map_err(from_datafusion)?;
        for (column, array) in live_columns(table).into_iter().zip(batch.columns()) {
            if not_null.contains(&column.id) && array.null_count() > 0 {
                return Err(Error::new(
                    SqlState::NOT_NULL_VIOLATION,
                    format!("column \"{}\" of relation \"{}\" contains null values", column.name, table.name),
                )
                .with_column(&column.name));
            }
        }
        if domains {
            row_checks.check_domains(&batch)?;
        }
        if !checks.is_empty() {
            row_checks.check_rows(&batch).map_err(|error| match error.constraint() {
                Some(name) => Error::new(
                    SqlState::CHECK_VIOLATION,
                    format!(
                        "check constraint \"{name}\" of relation \"{}\" is violated by some row",
                        table.name
                    ),
                )
                .with_constraint(name),
                None => error,
            })?;
        }
    }
    Ok(())
}

/// Whether there is any row. The statement's snapshot may be older than the lock.
pub(in crate::ddl) fn has_rows(ctx: &StatementContext<'_>, table: &Table) -> Result<bool> {
    let snapshots = ctx.txn.newest_view().snapshots(table)?;
    Ok(snapshots.iter().any(|snapshot| snapshot.row_count() > 0))
}
