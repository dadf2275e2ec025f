//! Removes the labels of SQL types from join keys. A labelled column has the name of the column itself, and DataFusion adds a
//! computed key to its input under that name, which would be a duplicate. Both keys already have the same type.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use quiver_functions::LABEL;

/// The rule that removes labels from join keys.
#[derive(Debug)]
pub(crate) struct UnlabelledJoinKeys;

impl OptimizerRule for UnlabelledJoinKeys {
    fn name(&self) -> &str {
        "unlabelled_join_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Join(mut join) = plan else { return Ok(Transformed::no(plan)) };
        let mut is_changed = false;
        for key in join.on.iter_mut().flat_map(|(left, right)| [left, right]) {
            while let Expr::ScalarFunction(call) = key
                && call.name() == LABEL
            {
                (*key, is_changed) = (call.args.swap_remove(0), true);
            }
        }
        Ok(Transformed::new_transformed(LogicalPlan::Join(join), is_changed))
    }
}
