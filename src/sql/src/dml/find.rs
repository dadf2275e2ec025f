//! Runs the query that finds and locks the rows which an UPDATE, a DELETE or a MERGE changes.

use super::held::Held;
use super::row_by_row::is_observed;
use super::write::piece_size::{PieceSize, UNSEEN_ROW_BYTES, rows_in_piece};
use crate::plan_cache::{CachedPlan, Caller};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{Int64Type, SchemaRef};
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::scalar::ScalarValue;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Reservation, Result, RowId, RowStore, ShardId, SqlType, batch_bytes};
use quiver_catalog::{Routine, Table};
use quiver_cluster::{RowRef, ShardReplaced};
use quiver_exec::{ROW_COLUMN, SHARD_COLUMN};
use quiver_pg_catalog::live_columns;
use std::sync::Arc;

/// Rows of up to this share of the memory limit are written together.
const TOGETHER_SHARE: usize = 16;
/// More rows are written in pieces of this share, and at most this size.
const PIECE_SHARE: usize = 128;
const PIECE_BYTES_MAX: usize = 16 << 20;

/// The query that finds the rows.
#[derive(Debug)]
pub(crate) struct RowFinder {
    pub plan: LogicalPlan,
    /// The physical plan.
    pub kept: Arc<CachedPlan>,
    /// Whether the statement calls a function that may write.
    has_effects: bool,
    /// Whether such a function must see each row before the next one is written.
    pub is_row_by_row: bool,
}

impl RowFinder {
    /// `binder` has analysed all clauses of the statement, which writes to `table`.
    pub(super) fn new(binder: &Binder, table: &Table, plan: LogicalPlan) -> RowFinder {
        let has_effects = binder.reads.calls(Routine::is_volatile);
        RowFinder { plan, kept: Arc::default(), has_effects, is_row_by_row: is_observed(binder, table) }
    }

    /// The same query with another plan.
    pub(super) fn with_plan(&self, plan: LogicalPlan) -> RowFinder {
        RowFinder { plan, kept: Arc::default(), ..*self }
    }

    /// The locked rows. If `sets_keys`, they stay together for as long as memory allows, because rows that are written together may
    /// exchange their keys.
    pub(super) async fn rows(
        &self,
        ctx: &mut StatementContext<'_>,
        (params, types): (&[ScalarValue], &[SqlType]),
        sets_keys: bool,
    ) -> Result<Pieces> {
        // The savepoint keeps what functions write out of the shards, which the query is still reading.
        let savepoint = self.has_effects.then(|| ctx.txn.savepoint());
        let rows =
            locked_rows(ctx, (&self.plan, &self.kept), (params, types), !self.has_effects, sets_keys).await?;
        savepoint.into_iter().for_each(|it| ctx.txn.release(it));
        let pieces = Pieces::new(ctx, rows, self.plan.schema().inner().clone());
        Ok(if self.is_row_by_row { Pieces { size: PieceSize::OneRow, ..pieces } } else { pieces })
    }
}

/// The rows that a statement has found, in the batches in which it writes them. There is at least one.
pub(super) struct Pieces {
    rows: RowStore,
    schema: SchemaRef,
    /// The position of the next batch in `rows`, after the first piece.
    next: Option<usize>,
    piece_bytes: usize,
    /// Holds the current piece.
    memory: Reservation,
    /// Cuts a batch into several pieces.
    pub(super) size: PieceSize,
    /// The rows that such pieces have left of their batch.
    rest: Option<RecordBatch>,
}

impl Pieces {
    /// `schema` is that of the only piece if there are no rows.
    pub(super) fn new(ctx: &StatementContext<'_>, rows: RowStore, schema: SchemaRef) -> Pieces {
        let is_whole = !rows.has_spilled() && (rows.len() <= 1 || rows.reserve_copy().is_ok());
        let limit = ctx.memory.least_limit_bytes();
        let piece_bytes = if is_whole { usize::MAX } else { (limit / PIECE_SHARE).min(PIECE_BYTES_MAX) };
        Pieces {
            rows,
            schema,
            next: None,
            piece_bytes,
            memory: ctx.memory.empty(),
            size: PieceSize::Unlimited,
            rest: None,
        }
    }

    /// Sizes the pieces by what they produce, if there are many rows and `may_lengthen` says that writing can make them longer.
    pub(super) fn measure(&mut self, ctx: &StatementContext<'_>, may_lengthen: impl FnOnce() -> bool) {
        if matches!(self.size, PieceSize::Unlimited)
            && self.rows.row_count() > rows_in_piece(ctx, UNSEEN_ROW_BYTES)
            && may_lengthen()
        {
            self.size = PieceSize::new(ctx, false);
        }
    }

    /// The bytes of all rows.
    pub(super) fn bytes(&self) -> usize {
        self.rows.bytes()
    }

    /// Whether one piece has all rows.
    pub(super) fn is_whole(&self) -> bool {
        self.piece_bytes == usize::MAX && matches!(self.size, PieceSize::Unlimited)
    }

    pub(super) fn next_piece(&mut self, ctx: &StatementContext<'_>) -> Result<Option<RecordBatch>> {
        let batch = self.rest.take().map_or_else(|| self.next_batch(), |rest| Ok(Some(rest)))?;
        let Some(batch) = batch else { return Ok(None) };
        let rows = self.size.next(ctx, batch.num_rows());
        if rows == batch.num_rows() {
            return Ok(Some(batch));
        }
        self.rest = Some(batch.slice(rows, batch.num_rows() - rows));
        Ok(Some(batch.slice(0, rows)))
    }

    fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        if self.next == Some(self.rows.len()) {
            return Ok(None);
        }
        let (next, mut batches, mut bytes) = (self.next.get_or_insert(0), Vec::new(), 0);
        while *next < self.rows.len() && bytes < self.piece_bytes {
            let batch = self.rows.take(*next)?;
            (*next, bytes) = (*next + 1, bytes + batch_bytes(&batch));
            batches.push(batch);
        }
        self.memory.resize_unchecked(bytes);
        Ok(Some(match batches.as_slice() {
            [] => RecordBatch::new_empty(self.schema.clone()),
            [only] => only.clone(),
            [first, ..] => arrow::compute::concat_batches(first.schema_ref(), &batches)?,
        }))
    }
}

/// An empty store that keeps in memory as many rows as are [written together](RowFinder::rows).
pub(super) fn store_for_changes(ctx: &StatementContext<'_>, sets_keys: bool) -> RowStore {
    ctx.row_store("rows to change").keeping(match sets_keys {
        true => ctx.memory.least_limit_bytes() / 2,
        false => ctx.memory.spill_limit_bytes() / TOGETHER_SHARE,
    })
}

/// Runs a query that locks rows to its end. A partition is locked only when one of its rows is, so it may have been truncated or
/// rewritten by then. The query starts over in that case, if it `may_repeat` and can take a new snapshot.
pub(crate) async fn locked_rows(
    ctx: &mut StatementContext<'_>,
    (plan, kept): (&LogicalPlan, &Arc<CachedPlan>),
    (params, types): (&[ScalarValue], &[SqlType]),
    may_repeat: bool,
    sets_keys: bool,
) -> Result<RowStore> {
    loop {
        let mut held = store_for_changes(ctx, sets_keys);
        let loan = ctx.lend();
        let found =
            async { held.extend(kept.rows(Caller::Statement(&loan), plan, (params, types)).await?).await }
                .await;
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

/// Reads a row reference from the shard and row ID columns. Returns `None` where an outer join has no row.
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

/// Casts values to the Arrow type that the table stores.
pub(super) fn as_type(values: &ArrayRef, ty: &SqlType) -> Result<ArrayRef> {
    let ty = ty.arrow_type();
    if *values.data_type() == ty { Ok(values.clone()) } else { Ok(arrow::compute::cast(values, &ty)?) }
}
