//! Finds the calls in an expression whose number and order matter.

use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::Volatility;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_functions::{Effect, Properties};
use std::sync::Arc;

/// Whether an expression calls a function with this effect. The name of a lazy function is the text of the expression that it computes.
pub(crate) fn calls(expr: &Arc<dyn PhysicalExpr>, effect: Effect) -> bool {
    let is_one = |call: &ScalarFunctionExpr| {
        let mut words = call.name().split(|c: char| !c.is_alphanumeric() && c != '_');
        call.fun().signature().volatility == Volatility::Volatile
            && words.any(|word| Properties::named(word).effect == effect)
    };
    expr.exists(|part| Ok(part.downcast_ref::<ScalarFunctionExpr>().is_some_and(is_one))).unwrap_or(false)
}
