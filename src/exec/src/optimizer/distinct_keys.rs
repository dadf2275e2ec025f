//! Takes the keys of `DISTINCT ON` from its groups, so that conditions, join keys and orders on them reach the table.
//!
//! DataFusion turns `DISTINCT ON` into groups, and computes every output column as a `first_value`, even one that is a key.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Projection};
use datafusion::optimizer::replace_distinct_aggregate::ReplaceDistinctWithAggregate;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// The rule, in the place of DataFusion's.
#[derive(Debug, Default)]
pub(crate) struct DistinctAsAggregate(ReplaceDistinctWithAggregate);

impl OptimizerRule for DistinctAsAggregate {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Distinct(Distinct::On(distinct)) = &plan else {
            return self.0.rewrite(plan, config);
        };
        // A volatile output has to be computed for every group.
        let is_volatile = distinct.select_expr.iter().any(Expr::is_volatile);
        let key_of = |output: &Expr| {
            let value = output.clone().unalias();
            distinct.on_expr.iter().position(|key| *key == value && !is_volatile)
        };
        let keys: Vec<Option<usize>> = distinct.select_expr.iter().map(key_of).collect();
        self.0.rewrite(plan, config)?.map_data(|plan| {
            let LogicalPlan::Projection(Projection { mut expr, input, .. }) = plan else { return Ok(plan) };
            for (output, key) in expr.iter_mut().zip(keys) {
                // A group shows -0 as 0. Other types whose equal values differ in their bytes have a function of the value as their key.
                let key = key.filter(|at| !input.schema().field(*at).data_type().is_floating());
                if let (Expr::Alias(named), Some(at)) = (output, key) {
                    *named.expr = Expr::from(input.schema().qualified_field(at));
                }
            }
            Projection::try_new(expr, input).map(LogicalPlan::Projection)
        })
    }
}
