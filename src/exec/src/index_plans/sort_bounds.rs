//! `ORDER BY … LIMIT`: connects a top-k sort to the scan below it, so that statistics and indexes can skip rows beyond its
//! current bound.

use crate::expressions::columns::{outputs_of, substitute};
use crate::plan_nodes::{Role, is_transparent, role};
use crate::scan::CollectionScanExec;
use crate::scan::sort_bound::SortBound;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::sync::Arc;

/// The rule. It serves the sorts whose order no index has.
#[derive(Debug)]
pub(crate) struct SortBounds;

impl PhysicalOptimizerRule for SortBounds {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        with_sort_bounds(plan)
    }

    fn name(&self) -> &str {
        "sort_bounds"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Connects each top-k sort to the scan below it. A cached plan must be connected again for each run.
pub(crate) fn with_sort_bounds(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let changed = plan.transform_up(|node| {
        let Some(sort) = node.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_some()) else {
            return Ok(Transformed::no(node));
        };
        let Some(filter) = sort.dynamic_expressions_produced().pop() else {
            return Ok(Transformed::no(node));
        };
        let descending = sort.expr().first().options.descending;
        match bounded(sort.input(), SortBound { filter, descending })? {
            Some(input) => Ok(Transformed::yes(replace_children_if_necessary(node, vec![input])?)),
            None => Ok(Transformed::no(node)),
        }
    });
    Ok(changed?.data)
}

fn bounded(plan: &Arc<dyn ExecutionPlan>, bound: SortBound) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let scan = scan.with_sort_bound(bound);
        return Ok(scan.map(|scan| Arc::new(scan) as Arc<dyn ExecutionPlan>));
    }
    let bound = match plan.downcast_ref::<ProjectionExec>() {
        Some(projection) => SortBound { filter: substitute(bound.filter, &outputs_of(projection))?, ..bound },
        None => bound,
    };
    let passes = role(plan) == Role::Projects || is_transparent(plan);
    match plan.children().as_slice() {
        [input] if passes => match bounded(input, bound)? {
            Some(input) => replace_children_if_necessary(plan.clone(), vec![input]).map(Some),
            None => Ok(None),
        },
        _ => Ok(None),
    }
}
