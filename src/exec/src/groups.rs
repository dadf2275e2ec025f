//! Keeps limits above what groups rows. DataFusion's rule for sorts takes the limit of a sort with it through an aggregate whose rows come in the
//! right order already, and cuts off rows below it that were still to be grouped: `DISTINCT … ORDER BY … LIMIT` loses values.

use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{Distribution, EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties,
    InputDistributionRequirements, PlanProperties, ReplaceChildrenOptions, SendableRecordBatchStream,
};
use std::fmt;
use std::sync::Arc;

/// The rule, which takes groups under a limit for rows in no order.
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
        let bare = plan.transform_up(|node| {
            Ok(match node.downcast_ref::<GroupsExec>() {
                Some(groups) => Transformed::yes(groups.input.clone()),
                None => Transformed::no(node),
            })
        });
        bare.map(|plan| plan.data)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// The plan with [`GroupsExec`] above the first aggregates under each limit.
fn unordered(plan: Arc<dyn ExecutionPlan>, is_limited: bool) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let groups = plan.downcast_ref::<AggregateExec>().is_some_and(|it| !it.group_expr().is_empty());
    let is_below = !groups && (is_limited || plan.fetch().is_some());
    let plan = plan.map_children(|child| unordered(child, is_below))?;
    Ok(if groups && is_limited { Transformed::yes(Arc::new(GroupsExec::new(plan.data))) } else { plan })
}

/// An aggregate's rows while the rule runs. Never executed.
#[derive(Debug)]
struct GroupsExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl GroupsExec {
    fn new(input: Arc<dyn ExecutionPlan>) -> GroupsExec {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            input.output_partitioning().clone(),
            input.pipeline_behavior(),
            input.boundedness(),
        ));
        GroupsExec { input, properties }
    }
}

impl DisplayAs for GroupsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupsExec")
    }
}

impl ExecutionPlan for GroupsExec {
    fn name(&self) -> &str {
        "GroupsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::UnspecifiedDistribution])
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        _options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match children.pop().filter(|_| children.is_empty()) {
            Some(input) => Ok(Arc::new(GroupsExec::new(input))),
            None => internal_err!("GroupsExec has one child"),
        }
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, _task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("GroupsExec is gone before a plan runs")
    }
}
