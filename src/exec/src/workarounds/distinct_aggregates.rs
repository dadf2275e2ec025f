//! Keeps DataFusion's rule for `count(DISTINCT x)` from aggregates that it would break. The rule groups twice, and gives the columns
//! between the two steps fixed names such as `alias1`, which a query may use as well.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::single_distinct_to_groupby::SingleDistinctToGroupBy;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// The rule, in the place of DataFusion's.
#[derive(Debug, Default)]
pub(crate) struct DistinctAsGroups(SingleDistinctToGroupBy);

impl OptimizerRule for DistinctAsGroups {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_taken = |name: &str| name.starts_with("alias") || name.starts_with("group_alias");
        match &plan {
            LogicalPlan::Aggregate(groups)
                if !groups.schema.fields().iter().any(|it| is_taken(it.name())) =>
            {
                self.0.rewrite(plan, config)
            }
            _ => Ok(Transformed::no(plan)),
        }
    }
}
