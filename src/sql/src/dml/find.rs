//! Finds and locks the rows that an UPDATE, a DELETE or a MERGE changes. If another transaction has changed one of them meanwhile, the
//! query runs again (READ COMMITTED).

use super::held::Held;
use crate::plan_cache::KeptPlan;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::scalar::ScalarValue;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Reservation, Result, RowId, ShardId, SqlState, SqlType};
use quiver_catalog::live_columns;
use quiver_cluster::{LockOutcome, Routine, RowLock, RowRef, Table};
use quiver_exec::{ROW_COLUMN, Rows, SHARD_COLUMN};
use std::collections::HashSet;
use std::sync::Arc;

/// How often a statement starts over because others keep changing its rows.
pub(crate) const ATTEMPTS_MAX: usize = 10_000;

/// The query that finds the rows.
#[derive(Debug)]
pub(crate) struct RowFinder {
    pub plan: LogicalPlan,
    /// The physical plan.
    pub kept: Arc<KeptPlan>,
    /// Whether the statement calls a function that may write.
    has_effects: bool,
}

/// The places of the rows to lock, and the rows of the query that count.
pub(super) type Chosen = (Vec<RowRef>, RecordBatch);

/// Gets the rows of the query, and those that another part of the statement has ended.
type Choose<'a> = dyn Fn(RecordBatch, Option<&HashSet<RowRef>>) -> Result<Chosen> + Sync + 'a;

impl RowFinder {
    /// `binder` has analysed all clauses of the statement.
    pub(super) fn new(binder: &Binder, plan: LogicalPlan) -> RowFinder {
        RowFinder { plan, kept: Arc::default(), has_effects: binder.reads.calls(Routine::is_volatile) }
    }

    /// Runs the query and locks the chosen rows.
    pub(super) async fn lock(
        &self,
        ctx: &mut StatementContext<'_>,
        table: &Arc<Table>,
        (params, types): (&[ScalarValue], &[SqlType]),
        choose: &Choose<'_>,
    ) -> Result<(Chosen, Reservation)> {
        // What functions have written is undone if the query has to run again.
        let savepoint = self.has_effects.then(|| ctx.txn.savepoint());
        for _ in 0..=ATTEMPTS_MAX {
            let mut held = Held::new(ctx.memory, "rows to change");
            let loan = ctx.lend();
            let found = self.kept.rows(&loan, &self.plan, params, types).await?;
            let schema = match &found {
                Rows::Stream(stream) => stream.schema(),
                Rows::Batches(batches) => {
                    batches.first().map_or_else(|| self.plan.schema().inner().clone(), RecordBatch::schema)
                }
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
            held.batches.clear();
            let (rows, batch) = choose(batch, ctx.modifying_cte.as_ref().map(|it| &it.ended))?;
            if rows.is_empty()
                || table.is_view()
                || ctx.txn.lock_rows(table, &rows, RowLock::Exclusive).await? == LockOutcome::Unchanged
            {
                savepoint.into_iter().for_each(|it| ctx.txn.release(it));
                return Ok(((rows, batch), held.memory));
            }
            // What stands in a WITH starts over with all of its statement.
            if let Some(modifying_cte) = &mut ctx.modifying_cte {
                modifying_cte.is_outdated = true;
                break;
            }
            savepoint.into_iter().for_each(|it| ctx.txn.rollback_to(it));
            ctx.txn.begin_statement().await?;
        }
        Err(outrun())
    }
}

/// The place of a row, from the columns that hold shards and row ids. `None` where an outer join has no row.
pub(crate) fn row_at(batch: &RecordBatch, columns: [usize; 2], position: usize) -> Option<RowRef> {
    let [shards, rows] = columns.map(|at| batch.column(at).as_primitive::<Int64Type>());
    rows.is_valid(position).then(|| RowRef {
        shard: ShardId(shards.value(position).cast_unsigned()),
        row: RowId(rows.value(position).cast_unsigned()),
    })
}

/// Where the target's columns are in a plan's output. The target is the first relation, so a name's first column is its own.
#[derive(Debug)]
pub(super) struct Places {
    /// The shard and the row id.
    pub row: [usize; 2],
    /// The live columns.
    pub old: Vec<usize>,
    /// The columns that RETURNING sees.
    pub visible: Vec<usize>,
}

impl Places {
    pub(super) fn find(plan: &LogicalPlan, table: &Table) -> Result<Places> {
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
            row: [find(SHARD_COLUMN)?, find(ROW_COLUMN)?],
            old: live_columns(table).iter().map(|column| find(&column.name)).collect::<Result<_>>()?,
            visible,
        })
    }
}

pub(super) fn all_columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema()
        .iter()
        .map(|(qualifier, field)| Expr::Column(Column::new(qualifier.cloned(), field.name())))
        .collect()
}

/// A column as the table stores it.
pub(super) fn as_type(values: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    let ty = ty.arrow_type();
    if *values.data_type() == ty { Ok(values.clone()) } else { Ok(arrow::compute::cast(values, &ty)?) }
}

/// Others keep changing the rows.
pub(crate) fn outrun() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}
