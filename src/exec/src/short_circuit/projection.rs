//! Restricts DataFusion's pushdown of projections so that computed columns stay above filters. Otherwise they would be computed,
//! and could fail, for rows that a filter rejects. It also keeps a call with a side effect apart from a call that observes the effect,
//! because merging two projections can reverse the order of their calls.

use super::lazy::lazy_expression;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::{ProjectionExec, all_columns, remove_unnecessary_projections};
use quiver_functions::Footprint;
use std::sync::Arc;

/// Wraps DataFusion's rule that pushes projections down.
#[derive(Debug)]
pub(crate) struct ProjectionsAboveFilters(pub(crate) Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for ProjectionsAboveFilters {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if all_calls(&plan).has_conflict() {
            return Ok(plan);
        }
        // Operators between the two let projections through.
        let filters = plan.exists(|node| Ok(node.is::<FilterExec>()))?;
        if !filters || !plan.exists(|node| Ok(computes(node)))? {
            return self.0.optimize(plan, config);
        }
        plan.transform_down(|node| match computes(&node) && is_over_filter(&node) {
            true => Ok(Transformed::no(node)),
            false => remove_unnecessary_projections(node),
        })
        .data()
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}

/// The state that the calls of one operator use.
pub(crate) fn footprint(plan: &Arc<dyn ExecutionPlan>) -> Footprint {
    let mut all = Footprint::default();
    // The closures do not fail.
    let _ = plan.apply_expressions(&mut |expr| {
        expr.apply(|part| {
            if let Some(function) = part.downcast_ref().map(ScalarFunctionExpr::fun) {
                all = all.beside(
                    lazy_expression(function).map_or_else(|| Footprint::of_call(function), Footprint::of),
                );
            }
            Ok(TreeNodeRecursion::Continue)
        })
    });
    all
}

/// The footprint of the calls anywhere in a plan.
fn all_calls(plan: &Arc<dyn ExecutionPlan>) -> Footprint {
    plan.children().into_iter().map(all_calls).fold(footprint(plan), Footprint::beside)
}

fn computes(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.downcast_ref::<ProjectionExec>().is_some_and(|projection| !all_columns(projection.expr()))
}

fn is_over_filter(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.children().iter().any(|input| input.is::<FilterExec>())
}
