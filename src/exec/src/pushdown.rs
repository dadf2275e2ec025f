//! DataFusion's pushdown of filters and projections, kept from plans where it would go wrong. That of filters finds columns by their
//! names, and a join's output may have two of the same name.

use crate::groups::LimitsAboveGroups;
use crate::guards::ProjectionsAboveFilters;
use crate::offsets::SortsStopAtOffsets;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use std::collections::HashSet;
use std::sync::Arc;

/// Wraps the rules that push filters, projections and sorts down; others stay as they are.
pub(crate) fn careful(
    rule: Arc<dyn PhysicalOptimizerRule + Send + Sync>,
) -> Arc<dyn PhysicalOptimizerRule + Send + Sync> {
    match rule.name() {
        name if name.starts_with("FilterPushdown") => Arc::new(CarefulPushdown { rule }),
        "ProjectionPushdown" => Arc::new(ProjectionsAboveFilters(rule)),
        "EnsureRequirements" => Arc::new(SortsStopAtOffsets(Arc::new(LimitsAboveGroups(rule)))),
        _ => rule,
    }
}

/// The rule, for plans whose columns its names tell apart.
#[derive(Debug)]
struct CarefulPushdown {
    rule: Arc<dyn PhysicalOptimizerRule + Send + Sync>,
}

impl PhysicalOptimizerRule for CarefulPushdown {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match has_namesakes(&plan)? {
            true => Ok(plan),
            false => self.rule.optimize(plan, config),
        }
    }

    fn name(&self) -> &str {
        self.rule.name()
    }

    fn schema_check(&self) -> bool {
        self.rule.schema_check()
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
