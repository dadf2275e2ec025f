//! Keeps DataFusion's rule for `count(DISTINCT x)` from aggregates that it would break. The rule groups twice, and gives the columns
//! between the two steps fixed names such as `alias1`, which a query may use as well. It also groups by the bytes of
//! the argument, in which 1.0 and 1.00 differ.

use arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan};
use datafusion::optimizer::single_distinct_to_groupby::SingleDistinctToGroupBy;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// The rule that replaces DataFusion's `SingleDistinctToGroupBy`.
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
                if !groups.schema.fields().iter().any(|it| is_taken(it.name())) && !has_scales(groups) =>
            {
                self.0.rewrite(plan, config)
            }
            _ => Ok(Transformed::no(plan)),
        }
    }
}

/// Whether a DISTINCT aggregate takes numerics whose scales may differ. `count` is exempt, because it takes their keys.
fn has_scales(groups: &Aggregate) -> bool {
    let is_numeric =
        |arg: &Expr| arg.get_type(groups.input.schema()).is_ok_and(|ty| ty == DataType::LargeBinary);
    groups.aggr_expr.iter().any(|expr| {
        matches!(expr, Expr::AggregateFunction(call)
            if call.params.distinct && call.func.name() != "count" && call.params.args.iter().any(is_numeric))
    })
}
