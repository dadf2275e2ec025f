//! Keeps sorts above joins. DataFusion moves a sort by columns of the probe side below the join. It then sorts a whole table for a few
//! matching rows, and the join can no longer find those rows through an index.

use crate::plan_nodes::Plan;
use crate::workarounds::join_input_order::UnorderedExec;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::sync::Arc;

/// Wraps the rule that places sorts.
#[derive(Debug)]
pub(crate) struct SortsAboveJoins(pub(crate) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for SortsAboveJoins {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let fenced = fenced(plan, false)?;
        let plan = self.0.optimize(fenced.data, config)?;
        if fenced.transformed { UnorderedExec::removed_from(plan) } else { Ok(plan) }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// The plan with an [`UnorderedExec`] above the first join that each sort could pass. A sort with a limit passes none.
fn fenced(plan: Plan, is_sorted: bool) -> Result<Transformed<Plan>> {
    let is_fenced = is_sorted && plan.is::<HashJoinExec>() && plan.output_ordering().is_none();
    let (is_sort, is_limited) = (plan.is::<SortExec>(), plan.fetch().is_some());
    let mut inputs = plan.required_input_ordering().into_iter().zip(plan.maintains_input_order());
    let plan = plan.map_children(|child| {
        let (required, is_kept) = inputs.next().unwrap_or_default();
        fenced(child, !is_limited && !is_fenced && (is_sort || required.is_some() || is_sorted && is_kept))
    })?;
    Ok(if is_fenced { Transformed::yes(UnorderedExec::while_planning(plan.data)) } else { plan })
}
