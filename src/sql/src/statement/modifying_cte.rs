//! Runs a statement whose WITH has statements that write. All parts read what was there before any of them wrote, and each sees of
//! the others only the rows that they return. What nothing reads runs last.

use crate::dml::{Held, all_rows};
use crate::outcome::Outcome;
use crate::statement::{Bound, rows_of, run_bound};
use arrow::array::RecordBatch;
use datafusion::catalog::MemTable;
use quiver_analyzer::context::ModifyingCte;
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Result, SqlType};
use quiver_cluster::RowRefSet;
use quiver_exec::{SharedRows, locks_rows};
use std::sync::Arc;

/// A bound statement and the parts of its WITH that write, in their order.
#[derive(Debug)]
pub(crate) struct BoundWith {
    /// What the client asked for: its rows and its tag.
    pub main: Box<Bound>,
    /// The others.
    pub parts: Vec<Part>,
}

/// One statement that writes in a WITH.
#[derive(Debug)]
pub(crate) struct Part {
    /// The statement's name in the WITH clause.
    pub name: String,
    /// The statement.
    pub bound: Bound,
    /// Where the rows of RETURNING go. They are there while the statement is running.
    pub rows: Option<Arc<MemTable>>,
    /// Whether the main statement reads them, itself or by way of others.
    pub is_read: bool,
}

/// Runs one.
pub(crate) async fn run_with(
    ctx: &mut StatementContext<'_>,
    with: &BoundWith,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Outcome> {
    // The savepoint keeps the new rows out of the shards, which later parts still read.
    let savepoint = ctx.txn.savepoint();
    ctx.modifying_cte = Some(ModifyingCte {
        view: ctx.txn.read_view(),
        ended: RowRefSet::default(),
        made: RowRefSet::default(),
        shared: SharedRows::default(),
        memory: Vec::new(),
    });
    let outcome = run_parts(ctx, with, params, types).await;
    with.forget().await;
    ctx.modifying_cte = None;
    outcome.inspect(|_| ctx.txn.release(savepoint))
}

async fn run_parts(
    ctx: &mut StatementContext<'_>,
    with: &BoundWith,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Outcome> {
    for part in with.parts.iter().filter(|part| part.is_read) {
        part.run(ctx, params, types).await?;
    }
    let outcome = match &*with.main {
        // It must take its locks before the remaining parts run.
        Bound::Query(query) if locks_rows(&query.plan) => {
            let rows = Box::pin(all_rows(ctx, query, params, types)).await?;
            rows_of(query, rows.into_rows(&query.schema))?
        }
        main => Box::pin(run_bound(ctx, main, params, types)).await?,
    };
    for part in with.parts.iter().filter(|part| !part.is_read) {
        part.run(ctx, params, types).await?;
    }
    Ok(outcome)
}

impl Part {
    async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ParamValue],
        types: &[SqlType],
    ) -> Result<()> {
        let outcome = Box::pin(run_bound(ctx, &self.bound, params, types)).await?;
        if let (Outcome::Rows { rows, .. }, Some(kept)) = (outcome, &self.rows) {
            let mut held = ctx.row_store("rows of a WITH query");
            held.extend(rows).await?;
            // Rows that cannot be mapped may still fit in memory.
            let batches = match held.has_spilled().then(|| ctx.txn.map_rows(held.batches()).ok()).flatten() {
                Some(mapped) => mapped,
                None => {
                    let memory = match held.has_spilled() {
                        true => held.reserve_copy()?,
                        false => ctx.memory.reserve_unchecked(held.bytes()),
                    };
                    if let Some(modifying_cte) = &mut ctx.modifying_cte {
                        modifying_cte.memory.push(memory);
                    }
                    held.into_batches().collect::<Result<_>>()?
                }
            };
            kept.fill(batches).await;
        }
        Ok(())
    }
}

impl BoundWith {
    /// Plans that run have the rows by now.
    async fn forget(&self) {
        for rows in self.parts.iter().filter_map(|part| part.rows.as_ref()) {
            rows.fill(Vec::new()).await;
        }
    }
}

/// Rows that are kept for the parts that read them.
trait Kept {
    async fn fill(&self, batches: Vec<RecordBatch>);
}

impl Kept for MemTable {
    async fn fill(&self, batches: Vec<RecordBatch>) {
        if let Some(partition) = self.batches.first() {
            *partition.write().await = batches;
        }
    }
}
