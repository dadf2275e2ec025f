//! Recognises the values that a search can order by.

use crate::bm25::Score;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, ScalarUDF};
use quiver_functions::MAXSIM;
use quiver_functions::pgvector::{Distance, Measure};

/// Whether a function computes a distance or a BM25 score.
pub(crate) fn is_distance_function(function: &ScalarUDF) -> bool {
    let inner = function.inner();
    inner.is::<Distance>() || inner.is::<Measure>() || inner.is::<Score>() || function.name() == MAXSIM
}

/// Whether a logical expression calls such a function.
pub(crate) fn is_distance(expr: &Expr) -> bool {
    let is_call =
        |part: &Expr| Ok(matches!(part, Expr::ScalarFunction(call) if is_distance_function(&call.func)));
    expr.exists(is_call).unwrap_or(false)
}
