//! Finds the calls in an expression whose number and order matter.

use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, ScalarUDF, Volatility};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_functions::{Effect, Properties};
use std::sync::Arc;

/// The name of a lazy function is the text of the expression that it computes.
fn has_effect(function: &ScalarUDF, effect: Effect) -> bool {
    let mut words = function.name().split(|c: char| !c.is_alphanumeric() && c != '_');
    function.signature().volatility == Volatility::Volatile
        && words.any(|word| Properties::named(word).effect == effect)
}

/// Whether a logical expression calls a function that changes something.
pub(crate) fn may_change(expr: &Expr) -> bool {
    expr.exists(|part| {
        Ok(matches!(part, Expr::ScalarFunction(call) if has_effect(&call.func, Effect::Changes)))
    })
    .unwrap_or(false)
}

/// Whether an expression calls a function with this effect.
pub(crate) fn calls(expr: &Arc<dyn PhysicalExpr>, effect: Effect) -> bool {
    let is_one = |call: &ScalarFunctionExpr| has_effect(call.fun(), effect);
    expr.exists(|part| Ok(part.downcast_ref::<ScalarFunctionExpr>().is_some_and(is_one))).unwrap_or(false)
}

/// Whether a logical expression may give another value, or have effects, when it is computed again in the same statement.
pub fn varies_in_statement(expr: &Expr) -> bool {
    let varies = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if Properties::varies_in_statement(&call.func));
    expr.exists(|part| Ok(varies(part))).unwrap_or(true)
}
