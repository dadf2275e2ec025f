//! Runs several executions of an INSERT as one, and tells which statements of a routine cannot notice that.

use super::{Analyzed, Bound, Plan};
use crate::dml::{self, BoundInsert};
use arrow::array::ArrayRef;
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;

impl Plan {
    fn batched_insert(&self, ctx: &StatementContext<'_>) -> Option<&BoundInsert> {
        let Bound::Insert(insert) = &self.bound else { return None };
        (!self.reads.has_ordered_calls() && insert.can_be_batched(&ctx.txn.database())).then_some(insert)
    }
}

impl Analyzed {
    /// Whether the statement is an INSERT whose executions [`Self::execute_batch`] can combine.
    pub(crate) fn can_be_batched(&self, ctx: &StatementContext<'_>) -> bool {
        self.plan.lock().as_ref().is_some_and(|plan| plan.batched_insert(ctx).is_some())
    }

    /// Whether the statement is known to be an expression that has the same value and effect before and after an INSERT.
    pub(crate) fn is_pure_expression(&self) -> bool {
        self.needs_no_snapshot()
            && self.plan.lock().as_ref().is_some_and(|plan| !plan.reads.has_ordered_calls())
    }

    /// Runs the statement for each item of `params`. An earlier execution must have locked its table. Returns the size of the new rows in
    /// bytes, or `None` if the catalog has changed so that the executions have to run one by one.
    pub(crate) async fn execute_batch(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ArrayRef],
        rows: usize,
    ) -> Result<Option<usize>> {
        let Some(plan) = self.plan.lock().clone().filter(|plan| plan.is_current(ctx)) else {
            return Ok(None);
        };
        let Some(insert) = plan.batched_insert(ctx) else { return Ok(None) };
        plan.authorize(ctx)?;
        let calls = ctx.open_any_calls(plan.may_call());
        let outcome = async {
            let bytes = insert.run_batch(ctx, params, rows).await?;
            dml::settle(ctx).await.map(|()| Some(bytes))
        };
        let outcome = outcome.await;
        calls.close(ctx);
        outcome
    }
}
