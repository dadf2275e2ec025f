//! Gives each group its own accumulator ([`for_each_group`]) for aggregates that can handle only one group, and for those that
//! collect all their rows, so that they release their memory with their result.

use crate::plan_nodes::is_transparent;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use quiver_functions::{for_each_group, is_collected};
use std::sync::Arc;

/// The rule that wraps such aggregates. It runs after all rules that recognise aggregates by their function.
#[derive(Debug)]
pub(crate) struct AggregatesForEachGroup;

impl PhysicalOptimizerRule for AggregatesForEachGroup {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let changed = plan.transform_up(|node| {
            let Some(aggregate) = node.downcast_ref::<AggregateExec>() else {
                return Ok(Transformed::no(node));
            };
            let is_grouped = !aggregate.group_expr().is_empty();
            if !aggregate.aggr_expr().iter().any(|call| wants(call, is_grouped)) {
                return Ok(Transformed::no(node));
            }
            let schema = aggregate.input_schema();
            let calls = aggregate.aggr_expr().iter().map(|call| match wants(call, is_grouped) {
                true => for_each_group(call, &schema),
                false => Ok(call.clone()),
            });
            let aggregate = aggregate.with_new_aggr_exprs(calls.collect::<Result<Vec<_>>>()?);
            Ok(Transformed::yes(Arc::new(aggregate) as Arc<dyn ExecutionPlan>))
        });
        Ok(changed?.data)
    }

    fn name(&self) -> &str {
        "aggregates_for_each_group"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn wants(call: &AggregateFunctionExpr, is_grouped: bool) -> bool {
    let name = call.fun().name();
    match is_grouped {
        true => !call.groups_accumulator_supported(),
        false => is_collected(name),
    }
}

/// The stage of an aggregate that reads the raw rows: the aggregate itself, or its partial stage if it has one.
pub(crate) fn over_raw_rows(mut aggregate: &AggregateExec) -> Option<&AggregateExec> {
    while aggregate.mode().input_mode() == AggregateInputMode::Partial {
        let mut input = aggregate.input();
        while is_transparent(input) {
            input = input.children()[0];
        }
        aggregate = input.downcast_ref()?;
    }
    Some(aggregate)
}
