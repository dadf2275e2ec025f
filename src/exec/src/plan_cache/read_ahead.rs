//! Decides whether a query may compute more rows than its LIMIT asks for, so that several pages can share a plan.

use crate::expressions::distances::is_distance;
use crate::expressions::subqueries::has_subquery;
use crate::short_circuit::{Columns, Failure, failure_on_row};
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Whether a few more rows cost little and change nothing: no expression can fail on one of them, no row is locked, no query runs for each row, and there
/// is no search, whose first rows depend on how many it looks for.
pub fn may_read_ahead(plan: &LogicalPlan) -> bool {
    let objects = |node: &LogicalPlan| {
        let is_list = matches!(node, LogicalPlan::Projection(_));
        let objects_to = |expr: &Expr| {
            is_distance(expr)
                || is_list && has_subquery(expr)
                || failure_on_row(expr, &Columns::of(node)) > Failure::Never
        };
        matches!(
            node,
            LogicalPlan::Subquery(_)
                | LogicalPlan::Extension(_)
                | LogicalPlan::Unnest(_)
                | LogicalPlan::RecursiveQuery(_)
        ) || node.expressions().iter().any(objects_to)
    };
    !plan.exists(|node| Ok(objects(node))).unwrap_or(true)
}
