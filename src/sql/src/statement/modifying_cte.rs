//! Runs a statement with data-modifying statements in its WITH clause. All parts read the state from before any of them wrote,
//! and see only each other's returned rows. Parts that nothing reads run last.

use crate::dml::{Held, all_rows};
use crate::outcome::Outcome;
use crate::statement::{Bound, rows_of, run_bound};
use futures::FutureExt;
use quiver_analyzer::context::ModifyingCte;
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Result, SqlType};
use quiver_cluster::{RowRefSet, Savepoint};
use quiver_exec::{SharedRows, locks_rows};

/// A bound statement and the parts of its WITH that write, in their order.
#[derive(Debug)]
pub(crate) struct BoundWith {
    /// The main statement, which provides the result rows and the command tag.
    pub main: Box<Bound>,
    /// The data-modifying statements of the WITH clause.
    pub parts: Vec<Part>,
}

impl BoundWith {
    /// The parts and the main statement.
    pub(crate) fn statements(&self) -> impl Iterator<Item = &Bound> {
        self.parts.iter().map(|part| &part.bound).chain([&*self.main])
    }
}

/// One statement that writes in a WITH.
#[derive(Debug)]
pub(crate) struct Part {
    /// The statement's name in the WITH clause.
    pub name: String,
    /// The statement.
    pub bound: Bound,
    /// Whether the main statement reads this part's rows, directly or through other parts.
    pub is_read: bool,
}

/// Is told the outcome of each statement, with its place in [`BoundWith::statements`].
pub(super) type Observer<'a> = &'a mut (dyn FnMut(&mut StatementContext<'_>, usize, &Outcome) + Send);

/// Makes the rest of a statement read the tables as they are now. The savepoint keeps new rows out of the shards meanwhile.
fn keep_view(ctx: &mut StatementContext<'_>, parts: usize) -> Savepoint {
    let savepoint = ctx.txn.savepoint();
    ctx.modifying_cte = Some(ModifyingCte {
        view: ctx.txn.read_view(),
        ended: RowRefSet::default(),
        made: RowRefSet::default(),
        shared: SharedRows::default(),
        returned: vec![Vec::new(); parts],
        memory: Vec::new(),
    });
    savepoint
}

/// Runs a write that must not see what its BEFORE STATEMENT triggers write, just as one part of a WITH does not see the others.
pub(super) async fn run_with_first_view(
    ctx: &mut StatementContext<'_>,
    bound: &Bound,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Outcome> {
    let savepoint = keep_view(ctx, 0);
    let outcome = run_bound(ctx, bound, params, types).boxed().await;
    ctx.modifying_cte = None;
    outcome.inspect(|_| ctx.txn.release(savepoint))
}

/// Runs all parts and the main statement, and returns the outcome of the latter.
pub(super) async fn run_with(
    ctx: &mut StatementContext<'_>,
    with: &BoundWith,
    params: &[ParamValue],
    types: &[SqlType],
    observe: Observer<'_>,
) -> Result<Outcome> {
    let savepoint = keep_view(ctx, with.parts.len());
    let outcome = run_parts(ctx, with, params, types, observe).await;
    ctx.modifying_cte = None;
    outcome.inspect(|_| ctx.txn.release(savepoint))
}

async fn run_parts(
    ctx: &mut StatementContext<'_>,
    with: &BoundWith,
    params: &[ParamValue],
    types: &[SqlType],
    observe: Observer<'_>,
) -> Result<Outcome> {
    for (place, part) in with.parts.iter().enumerate().filter(|(_, part)| part.is_read) {
        part.run(ctx, place, params, types, observe).await?;
    }
    let outcome = match &*with.main {
        // It must take its locks before the remaining parts run.
        Bound::Query(query) if locks_rows(&query.plan) => {
            let rows = Box::pin(all_rows(ctx, query, params, types)).await?;
            rows_of(query, rows.into_rows(&query.schema))
        }
        main => Box::pin(run_bound(ctx, main, params, types)).await?,
    };
    observe(ctx, with.parts.len(), &outcome);
    for (place, part) in with.parts.iter().enumerate().filter(|(_, part)| !part.is_read) {
        part.run(ctx, place, params, types, observe).await?;
    }
    Ok(outcome)
}

impl Part {
    /// Runs the part at a place of the clause, and keeps the rows that it returns for the other parts.
    async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        place: usize,
        params: &[ParamValue],
        types: &[SqlType],
        observe: Observer<'_>,
    ) -> Result<()> {
        let outcome = Box::pin(run_bound(ctx, &self.bound, params, types)).await?;
        observe(ctx, place, &outcome);
        if let Outcome::Rows { rows, .. } = outcome {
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
            if let Some(modifying_cte) = &mut ctx.modifying_cte {
                modifying_cte.returned[place] = batches;
            }
        }
        Ok(())
    }
}
