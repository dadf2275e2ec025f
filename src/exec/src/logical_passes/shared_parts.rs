//! Lets the costly parts of a correlated subquery that read no outer row run once for the statement, and not once for each outer row.
//! In `(SELECT id FROM centroids ORDER BY v <=> docs.v LIMIT 1)`, a view `centroids` with a `GROUP BY` is such a part.

use crate::correlated::{applied, is_outer_value, is_volatile};
use crate::effects::shared_query::{shared_in_one_plan, shared_input};
use crate::scan::table::CollectionTable;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Rewrites the optimised query that runs for each outer row.
pub(super) fn with_shared_parts(query: LogicalPlan) -> Result<LogicalPlan> {
    let share = |node: LogicalPlan| {
        let is_costly = match &node {
            LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Window(_) => true,
            LogicalPlan::Sort(sort) => sort.fetch.is_some(),
            _ => false,
        };
        // A join passes its keys down to its sides, and a limit its count, so that they read only a few rows.
        let is_confined = match &node {
            LogicalPlan::Join(join) => !join.on.is_empty(),
            LogicalPlan::Limit(_) => node.expressions().iter().any(reads_outer),
            _ => shared_input(&node).is_some(),
        };
        Ok(match is_costly && is_constant(&node)? && !is_volatile(&node) {
            true => Transformed::new(shared_in_one_plan(node), true, TreeNodeRecursion::Jump),
            false if is_confined => Transformed::new(node, false, TreeNodeRecursion::Jump),
            false => Transformed::no(node),
        })
    };
    query.transform_down_with_subqueries(share).data()
}

fn reads_outer(expr: &Expr) -> bool {
    expr.exists(|part| Ok(is_outer_value(part))).unwrap_or(true)
}

/// Whether a plan reads only stored tables, and no value of any outer row.
fn is_constant(plan: &LogicalPlan) -> Result<bool> {
    let visited = plan.apply_with_subqueries(|node| {
        let varies = match node {
            LogicalPlan::TableScan(scan) => !source_as_provider(&scan.source)?.is::<CollectionTable>(),
            _ => applied(node).is_some(),
        };
        Ok(if varies || node.expressions().iter().any(reads_outer) {
            TreeNodeRecursion::Stop
        } else {
            TreeNodeRecursion::Continue
        })
    })?;
    Ok(visited != TreeNodeRecursion::Stop)
}
