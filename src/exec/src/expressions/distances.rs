//! Recognises the distances between vectors in a logical expression.

use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::Expr;
use quiver_functions::pgvector::Distance;

/// Whether a logical expression computes a distance.
pub(crate) fn is_distance(expr: &Expr) -> bool {
    let distance = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) => call.func.inner().downcast_ref::<Distance>().is_some(),
        _ => false,
    };
    expr.exists(|expr| Ok(distance(expr))).unwrap_or(false)
}
