//! Keeps limits above aggregates. DataFusion's rule for sorts pushes the limit of a sort through an aggregate whose input is
//! already ordered, which cuts off rows that were still to be grouped. `DISTINCT … ORDER BY … LIMIT` would lose values.

use crate::workarounds::join_input_order::UnorderedExec;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use std::sync::Arc;

/// Wraps DataFusion's rule for sorts, so that it sees the groups below a limit as unordered.
#[derive(Debug)]
pub(crate) struct LimitsAboveGroups(pub(crate) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for LimitsAboveGroups {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if !plan.exists(|node| Ok(node.is::<AggregateExec>()))? {
            return self.0.optimize(plan, config);
        }
        let plan = self.0.optimize(unordered(plan, false)?.data, config)?;
        Ok(UnorderedExec::removed_from(plan)?.transform_up(without_soft_limit)?.data)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// An earlier rule lets an unordered DISTINCT stop at its LIMIT. That fails in execution once a new sort has ordered its input.
fn without_soft_limit(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    Ok(match node.downcast_ref::<AggregateExec>() {
        Some(it) if it.limit_options().is_some() && !it.is_unordered_unfiltered_group_by_distinct() => {
            Transformed::yes(Arc::new(it.with_new_limit_options(None)))
        }
        _ => Transformed::no(node),
    })
}

/// The plan with an [`UnorderedExec`] above the first aggregates under each limit.
fn unordered(plan: Arc<dyn ExecutionPlan>, is_limited: bool) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let groups = plan.downcast_ref::<AggregateExec>().is_some_and(|it| !it.group_expr().is_empty());
    let is_below = !groups && (is_limited || plan.fetch().is_some());
    let plan = plan.map_children(|child| unordered(child, is_below))?;
    Ok(if groups && is_limited { Transformed::yes(UnorderedExec::while_planning(plan.data)) } else { plan })
}
