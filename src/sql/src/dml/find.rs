//! Runs the query that finds and locks the rows which an UPDATE, a DELETE or a MERGE changes.

use super::held::Held;
use crate::plan_cache::KeptPlan;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::scalar::ScalarValue;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Reservation, Result, RowId, ShardId, SqlType};
use quiver_catalog::live_columns;
use quiver_cluster::{Routine, RowRef, ShardReplaced, Table};
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN};
use std::sync::Arc;

/// The query that finds the rows.
#[derive(Debug)]
pub(crate) struct RowFinder {
    pub plan: LogicalPlan,
    /// The physical plan.
    pub kept: Arc<KeptPlan>,
    /// Whether the statement calls a function that may write.
    has_effects: bool,
}

impl RowFinder {
    /// `binder` has analysed all clauses of the statement.
    pub(super) fn new(binder: &Binder, plan: LogicalPlan) -> RowFinder {
        RowFinder { plan, kept: Arc::default(), has_effects: binder.reads.calls(Routine::is_volatile) }
    }

    /// The same query with another plan, for one execution.
    pub(super) fn with_plan(&self, plan: LogicalPlan) -> RowFinder {
        RowFinder { plan, kept: Arc::default(), has_effects: self.has_effects }
    }

    /// The locked rows as one batch, with its memory.
    pub(super) async fn rows(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<(RecordBatch, Reservation)> {
        // The savepoint keeps what functions write out of the shards, which the query is still reading.
        let savepoint = self.has_effects.then(|| ctx.txn.savepoint());
        let mut held = locked_rows(ctx, (&self.plan, &self.kept), (params, types), !self.has_effects).await?;
        savepoint.into_iter().for_each(|it| ctx.txn.release(it));
        let batch = match held.batches.as_slice() {
            [] => RecordBatch::new_empty(self.plan.schema().inner().clone()),
            [only] => only.clone(),
            several => {
                let _both = held.copied()?;
                arrow::compute::concat_batches(several[0].schema_ref(), several)?
            }
        };
        held.batches.clear();
        Ok((batch, held.memory))
    }
}

/// Runs a query that locks rows to its end. A partition is locked only when one of its rows is, so it may have been truncated or
/// rewritten by then. The query starts over in that case, if it `may_repeat` and can take a new snapshot.
pub(crate) async fn locked_rows(
    ctx: &mut StatementContext<'_>,
    (plan, kept): (&LogicalPlan, &Arc<KeptPlan>),
    (params, types): (&[ScalarValue], &[SqlType]),
    may_repeat: bool,
) -> Result<Held> {
    loop {
        let mut held = Held::new(ctx.memory, "rows to change");
        let loan = ctx.lend();
        let found = async { held.extend(kept.rows(&loan, plan, params, types).await?).await }.await;
        drop(loan);
        match found {
            Err(error)
                if ShardReplaced::has_caused(&error)
                    && may_repeat
                    && ctx.modifying_cte.is_none()
                    && ctx.txn.reads_committed() =>
            {
                ctx.txn.begin_statement().await?
            }
            found => return found.map(|()| held),
        }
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
}

impl Places {
    pub(super) fn find(plan: &LogicalPlan, table: &Table) -> Result<Places> {
        let find = |name: &str| {
            plan.schema()
                .iter()
                .position(|(_, field)| field.name() == name)
                .ok_or_else(|| Error::internal(format!("column {name} is not in the plan of a change")))
        };
        Ok(Places {
            row: [find(SHARD_COLUMN)?, find(ROW_COLUMN)?],
            old: live_columns(table).iter().map(|column| find(&column.name)).collect::<Result<_>>()?,
        })
    }
}

/// The shards and the ids of rows, as the hidden columns from which `ctid` and `xmin` are computed.
pub(super) fn place_columns(rows: &[RowRef]) -> [ArrayRef; 2] {
    let column = |part: fn(&RowRef) -> u64| -> ArrayRef {
        Arc::new(arrow::array::Int64Array::from_iter_values(rows.iter().map(|it| part(it).cast_signed())))
    };
    [column(|it| it.shard.0), column(|it| it.row.0)]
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
