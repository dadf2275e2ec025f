//! Removes the aliases that the elimination of common subexpressions leaves in the keys of some window functions and not of others.
//! DataFusion's planner requires all functions of one window to have equal keys.

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// The rule that removes aliases from the keys of windows.
#[derive(Debug)]
pub(crate) struct PlainWindowKeys;

impl OptimizerRule for PlainWindowKeys {
    fn name(&self) -> &str {
        "plain_window_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !matches!(&plan, LogicalPlan::Window(window) if window.window_expr.len() > 1) {
            return Ok(Transformed::no(plan));
        }
        let names = NamePreserver::new(&plan);
        plan.map_expressions(|call| {
            let name = names.save(&call);
            let plain = call.unalias().map_children(|part| Ok(Expr::unalias_nested(part)))?;
            Ok(plain.update_data(|call| name.restore(call)))
        })
    }
}
