//! Keeps DataFusion's physical pushdown of filters away from operators in which two columns have the same name, as they can in the
//! output of a join. The rule finds columns by name. It still runs on the inputs of such operators.

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_plan::ExecutionPlan;
use std::collections::HashSet;
use std::sync::Arc;

/// The rule, for each part of a plan whose columns have distinct names.
#[derive(Debug)]
pub(crate) struct CarefulPushdown(pub(crate) FilterPushdown);

impl PhysicalOptimizerRule for CarefulPushdown {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match has_namesakes(&plan)? {
            true => plan.map_children(|input| self.optimize(input, config).map(Transformed::yes)).data(),
            false => self.0.optimize(plan, config),
        }
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// Whether any operator puts out two columns of one name.
fn has_namesakes(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let mut found = false;
    plan.apply(|node| {
        let schema = node.schema();
        let mut names = HashSet::with_capacity(schema.fields().len());
        found = !schema.fields().iter().all(|field| names.insert(field.name().clone()));
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(found)
}
