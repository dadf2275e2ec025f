//! Whether a query may give more rows than its LIMIT asks for, to have them cut off afterwards.

use crate::guards::{Failure, failure};
use crate::subqueries::has_subquery;
use crate::topk::is_distance;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Whether a few more rows cost little and change nothing: no output fails on ordinary values, no query runs for each row, and there is no search,
/// whose first rows depend on how many it looks for.
pub fn may_read_ahead(plan: &LogicalPlan) -> bool {
    let objects = |node: &LogicalPlan| match node {
        LogicalPlan::Projection(projection) => projection.expr.iter().any(|expr| {
            has_subquery(expr)
                || is_distance(expr)
                || failure(expr, projection.input.schema()) == Failure::Common
        }),
        LogicalPlan::Subquery(_) | LogicalPlan::Unnest(_) | LogicalPlan::RecursiveQuery(_) => true,
        other => other.expressions().iter().any(|expr: &Expr| is_distance(expr)),
    };
    !plan.exists(|node| Ok(objects(node))).unwrap_or(true)
}
