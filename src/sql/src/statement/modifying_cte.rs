//! Runs a statement whose WITH has statements that write. All parts read what was there before any of them wrote, and each sees of
//! the others only the rows that they return. What nothing reads runs last.

use crate::dml::Held;
use crate::dml::{ATTEMPTS_MAX, outrun};
use crate::outcome::Outcome;
use crate::statement::{Bound, run_bound};
use arrow::array::RecordBatch;
use datafusion::catalog::MemTable;
use quiver_analyzer::context::ModifyingCte;
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Result, SqlType};
use std::collections::HashSet;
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
    let savepoint = ctx.txn.savepoint();
    for _ in 0..ATTEMPTS_MAX {
        ctx.modifying_cte = Some(ModifyingCte {
            view: ctx.txn.read_view(),
            ended: HashSet::new(),
            made: HashSet::new(),
            is_outdated: false,
            memory: Vec::new(),
        });
        let outcome = run_parts(ctx, with, params, types).await;
        with.forget().await;
        let modifying_cte = ctx.modifying_cte.take();
        if !modifying_cte.is_some_and(|modifying_cte| modifying_cte.is_outdated) {
            let outcome = outcome?;
            ctx.txn.release(savepoint);
            return Ok(outcome);
        }
        ctx.txn.rollback_to(savepoint);
        ctx.pending.suspend();
        ctx.txn.begin_statement().await?;
    }
    Err(outrun())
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
    let outcome = Box::pin(run_bound(ctx, &with.main, params, types)).await?;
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
            let mut held = Held::new(ctx.memory, "rows of a WITH query");
            held.extend(rows).await?;
            if let Some(modifying_cte) = &mut ctx.modifying_cte {
                modifying_cte.memory.push(held.memory);
            }
            kept.fill(held.batches).await;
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
