//! The cached physical plan. Statements and correlated subqueries both fill its slots and run it again.

use super::slots::{Slot, with_slots};
use crate::expressions::lists::OneOf;
use crate::expressions::params::{Expected, Slots};
use crate::index_plans::sort_bounds::with_sort_bounds;
use crate::operators::subqueries::SubqueriesExec;
use crate::plan_nodes::{Expression, Plan};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use std::sync::Arc;

/// A plan that holds no snapshot and no values. One execution uses it at a time, because the slots are the plan's own.
#[derive(Debug)]
pub(super) struct ReusablePlan {
    pub(super) plan: Plan,
    pub(super) parameters: Vec<Slot>,
    slots: Arc<Slots>,
    /// The operators that hold the values of its scalar subqueries.
    subqueries: Vec<SubqueriesExec>,
    /// The calls that may hold a set of such a value, or of a parameter.
    list_tests: Vec<Expression>,
}

impl ReusablePlan {
    /// Plans an optimised query. `expected` gives the likely value of a parameter, by which rows are estimated.
    pub(super) async fn of(
        state: &SessionState,
        query: LogicalPlan,
        expected: &(dyn Fn(&Slot) -> Option<ScalarValue> + Sync),
    ) -> Result<ReusablePlan> {
        let slots = Arc::new(Slots::default());
        let (query, parameters) = with_slots(query, &slots)?;
        let mut planning = state.clone();
        if let Some(values) = parameters.iter().map(expected).collect() {
            planning.config_mut().set_extension(Arc::new(Expected { slots: slots.clone(), values }));
        }
        let plan = state.query_planner().create_physical_plan(&query, &planning).await?;
        let (mut subqueries, mut list_tests) = (Vec::new(), Vec::new());
        plan.apply(|node| {
            subqueries.extend(node.downcast_ref::<SubqueriesExec>().cloned());
            node.apply_expressions(&mut |expr| {
                expr.apply(|part| {
                    list_tests.extend(OneOf::of(part).map(|_| part.clone()));
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })?;
        Ok(ReusablePlan { plan, parameters, slots, subqueries, list_tests })
    }

    /// Gives the parameters their values, in order.
    pub(super) fn fill(&self, values: Vec<ScalarValue>) {
        self.slots.fill(values);
    }

    /// Drops the values of the last execution, which may be long lists.
    pub(super) fn forget_values(&self) {
        self.slots.fill(Vec::new());
        self.subqueries.iter().for_each(|it| it.parts.results().clear());
        self.list_tests.iter().for_each(OneOf::forget_set);
    }

    /// Fills the slots of a subquery, whose own parameters have these names and values.
    pub(super) fn bind(&self, names: &[String], values: &[ScalarValue]) {
        self.slots.fill_partly(self.parameters.iter().map(|slot| slot.value_among(names, values)).collect());
    }

    /// A copy of the operators with fresh state and metrics, to be executed as a stream.
    pub(super) fn restarted(&self) -> Result<Plan> {
        with_sort_bounds(reset_plan_states(self.plan.clone())?)
    }
}
