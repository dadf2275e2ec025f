//! A plan that one operator executes repeatedly, with new values for its placeholders each time.

use super::{Inherited, Slot, can_run_again, is_join, with_slots};
use crate::QueryContext;
use crate::expressions::params::Slots;
use crate::index_plans::lookup_joins::with_join_keys;
use crate::index_plans::sort_bounds::with_sort_bounds;
use crate::inline::{self, Run};
use crate::recursion::short_recursion;
use crate::scan::IndexLoop;
use crate::simplify::has_count;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::{ExecutionPlan, collect};
use std::sync::Arc;

/// One run at a time.
#[derive(Debug)]
pub(crate) struct RepeatedPlan {
    plan: Arc<dyn ExecutionPlan>,
    slots: Arc<Slots>,
    wanted: Vec<Slot>,
    pub(crate) inherited: Inherited,
    joins: bool,
    /// The query in a form that handles many values in one run, if it has one.
    pub(crate) index_loop: Option<IndexLoop>,
}

impl RepeatedPlan {
    /// Of an optimised query with placeholders of these names. `None` if plans of its kind cannot.
    pub(crate) async fn of(
        state: &SessionState,
        query: &LogicalPlan,
        names: &[String],
    ) -> Result<Option<RepeatedPlan>> {
        // Planning evaluates LIMIT and OFFSET.
        if has_count(query, Expr::is_volatile)? {
            return Ok(None);
        }
        let (query, inherited) = Inherited::of(query.clone())?;
        let slots = Arc::new(Slots::default());
        let mut wanted = Vec::new();
        let query = with_slots(query, &slots, &mut wanted)?;
        // With the values of a run it may be planned: a LIMIT needs them.
        let Ok(plan) = state.query_planner().create_physical_plan(&query, state).await else {
            return Ok(None);
        };
        let joins = plan.exists(|node| Ok(is_join(node)))?;
        let index_loop = IndexLoop::of(&plan, names);
        Ok(can_run_again(&plan, &mut Vec::new()).then_some(RepeatedPlan {
            plan,
            slots,
            wanted,
            inherited,
            joins,
            index_loop,
        }))
    }

    /// The plan, to be shown.
    pub(crate) fn into_plan(self) -> Arc<dyn ExecutionPlan> {
        self.plan
    }

    /// Gives the placeholders of these names their values for the next run.
    pub(crate) fn bind(&self, names: &[String], values: &[ScalarValue]) {
        let place = |slot: &Slot| names.iter().position(|name| *name == slot.id);
        self.slots.fill(
            self.wanted
                .iter()
                .map(|slot| place(slot).map_or(ScalarValue::Null, |at| values[at].clone()))
                .collect(),
        );
    }

    /// All rows, if they are found without streams and tasks.
    pub(crate) fn rows_inline(&self, task: &Arc<TaskContext>) -> Result<Option<Vec<RecordBatch>>> {
        let Some(context) = task.session_config().get_extension::<QueryContext>() else { return Ok(None) };
        inline::rows(
            &self.plan,
            &Run {
                others: short_recursion,
                context: &context,
                memory: task.memory_pool(),
                task: &|| task.clone(),
            },
        )
    }

    /// All rows.
    pub(crate) async fn run(&self, task: &Arc<TaskContext>) -> Result<Vec<RecordBatch>> {
        if let Some(rows) = self.rows_inline(task)? {
            return Ok(rows);
        }
        let mut plan = reset_plan_states(self.plan.clone())?;
        if self.joins {
            plan = with_join_keys(plan)?;
        }
        collect(with_sort_bounds(plan)?, task.clone()).await
    }

    /// Gives up the values of the last run.
    pub(crate) fn forget(&self) {
        self.slots.fill(Vec::new());
        self.inherited.forget();
    }
}
