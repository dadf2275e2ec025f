//! Keeps the sorts of subqueries whose order can be observed although no operator above requires it: in a branch of `UNION ALL`, and
//! below calls with effects, as in `FROM (SELECT nextval('s'), id FROM t ORDER BY id) s`. DataFusion would remove them.

use crate::effects::keeping_order;
use crate::expressions::effects::calls;
use crate::operators::rounds::may_vary;
use crate::plan_nodes::{Expression, Plan, Role, role};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use quiver_functions::Effect;
use std::sync::Arc;

/// Wraps the rule that removes sorts. A later rule removes the marks that this one adds.
#[derive(Debug)]
pub(crate) struct KeepObservedSorts(pub(crate) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for KeepObservedSorts {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let marked = plan.transform_up(|node| {
            if !observes_order(&node) {
                return Ok(Transformed::no(node));
            }
            // A sort with a limit stays anyway.
            let kept = |input: &Plan| match has_whole_sort(input) {
                true => keeping_order(input.clone(), config),
                false => Ok(input.clone()),
            };
            let inputs = node.children().into_iter().map(kept).collect::<Result<_>>()?;
            replace_children_if_necessary(node, inputs).map(Transformed::yes)
        });
        self.0.optimize(marked.data()?, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

fn observes_order(node: &Plan) -> bool {
    let has_effects = |value: &Expression| calls(value, Effect::Changes) && may_vary(value);
    role(node) == Role::Unites
        || node
            .downcast_ref::<ProjectionExec>()
            .is_some_and(|it| it.expr().iter().any(|it| has_effects(&it.expr)))
}

fn has_whole_sort(plan: &Plan) -> bool {
    match role(plan) {
        Role::Projects | Role::Filters => has_whole_sort(plan.children()[0]),
        role => role == Role::Sorts && plan.fetch().is_none(),
    }
}
