//! Keeps DataFusion's rule for sorts from looking through an OFFSET. It would remove the sort below an OFFSET without a LIMIT,
//! move a sort from above to below it, or push down its LIMIT without the skipped rows. So the rule runs on the subtree of each
//! OFFSET separately, and afterwards sees that subtree as a leaf.

use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::{OutputRequirementExec, OutputRequirements};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
    SendableRecordBatchStream,
};
use std::fmt;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Wraps DataFusion's rule for sorts.
#[derive(Debug)]
pub(crate) struct SortsStopAtOffsets(pub(crate) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl SortsStopAtOffsets {
    /// Replaces each OFFSET with a leaf, except the statement's own, whose required order is recorded below it.
    fn sealed(&self, plan: Plan, config: &ConfigOptions) -> Result<Transformed<Plan>> {
        let plan = plan.map_children(|child| self.sealed(child, config))?;
        let is_offset = plan.data.downcast_ref::<GlobalLimitExec>().is_some_and(|limit| limit.skip() > 0);
        if !is_offset || plan.data.exists(|node| Ok(node.is::<OutputRequirementExec>()))? {
            return Ok(plan);
        }
        let rows = OutputRequirements::new_add_mode().optimize(plan.data, config)?;
        let rows = OutputRequirements::new_remove_mode().optimize(self.0.optimize(rows, config)?, config)?;
        Ok(Transformed::yes(Arc::new(SealedExec(rows))))
    }
}

impl PhysicalOptimizerRule for SortsStopAtOffsets {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let sealed = self.sealed(plan, config)?;
        let plan = self.0.optimize(sealed.data, config)?;
        if !sealed.transformed {
            return Ok(plan);
        }
        let opened = |node: Plan| match node.downcast_ref::<SealedExec>() {
            Some(sealed) => Ok(Transformed::yes(sealed.0.clone())),
            None => Ok(Transformed::no(node)),
        };
        plan.transform_down(opened).data()
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// The leaf that hides the subtree of an OFFSET while the rule runs. It is never executed.
#[derive(Debug)]
struct SealedExec(Plan);

impl DisplayAs for SealedExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for SealedExec {
    fn name(&self) -> &str {
        "SealedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn replace_children(self: Arc<Self>, _: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(self)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, _task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("SealedExec is gone before a plan runs")
    }
}
