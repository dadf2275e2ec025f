//! Recognises the sources whose rows have an order without a sort, and the subqueries that would lose that order.
//!
//! PostgreSQL runs a correlated subquery for one row after the other, so `array_agg((SELECT …)) FROM unnest(…)` keeps the order of the
//! array. Here such a subquery may become a hash join.

use crate::bind::build::contains;
use crate::bind::routines::has_call;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::functions_table::generate_series::GenerateSeriesTable;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quiver_exec::is_correlated;

/// What the position of a row in its source means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// The place in an array, a series or a VALUES list.
    Listed,
    /// The place in the result of a user-defined function, which may have sorted its rows.
    Returned,
}

impl Position {
    /// `None` unless a node makes its rows in an order of their own.
    pub(super) fn of(node: &LogicalPlan) -> Option<Position> {
        match node {
            LogicalPlan::Values(list) if list.values.len() > 1 => Some(Position::Listed),
            LogicalPlan::Unnest(unnest) => Position::of_lists(&unnest.input),
            _ => is_series(node).then_some(Position::Listed),
        }
    }

    fn of_lists(node: &LogicalPlan) -> Option<Position> {
        match node {
            LogicalPlan::EmptyRelation(_) => Some(Position::Listed),
            LogicalPlan::Unnest(unnest) => Position::of_lists(&unnest.input),
            LogicalPlan::Projection(list) => {
                let below = Position::of_lists(&list.input)?;
                Some(if list.expr.iter().any(has_call) { Position::Returned } else { below })
            }
            _ => None,
        }
    }
}

fn is_series(node: &LogicalPlan) -> bool {
    let LogicalPlan::TableScan(scan) = node else { return false };
    source_as_provider(&scan.source).is_ok_and(|rows| rows.is::<GenerateSeriesTable>())
}

/// Whether a subquery may be joined with its outer rows. One with a LIMIT, or without a table, is run for them in their order.
pub(super) fn may_become_join(query: &LogicalPlan) -> bool {
    let mut reads_table = false;
    // The closure never fails.
    let _ = query.apply_with_subqueries(|node| {
        reads_table |= matches!(node, LogicalPlan::TableScan(_) | LogicalPlan::Values(_)) && !is_series(node);
        Ok(TreeNodeRecursion::Continue)
    });
    let is_limited = query.exists(|node| Ok(matches!(node, LogicalPlan::Limit(_)))).unwrap_or(false);
    reads_table && !is_limited && is_correlated(query)
}

/// Whether an expression has a scalar subquery that may become a join.
pub(super) fn has_lookup(expr: &Expr) -> bool {
    contains(expr, |part| matches!(part, Expr::ScalarSubquery(it) if may_become_join(&it.subquery)))
}

/// The query of a join's right side, if that is lateral.
pub(super) fn lateral_query(right: &LogicalPlan) -> Option<&LogicalPlan> {
    let LogicalPlan::SubqueryAlias(named) = right else { return None };
    if let LogicalPlan::Subquery(lateral) = named.input.as_ref() { Some(&lateral.subquery) } else { None }
}
