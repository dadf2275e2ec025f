//! Recognises the sources whose rows have an order without a sort, and the subqueries that would lose that order.
//!
//! PostgreSQL runs a correlated subquery for one row after the other, so `array_agg((SELECT …)) FROM unnest(…)` keeps the order
//! of the array. Here such a subquery may become a hash join.

use crate::bind::build::contains;
use crate::bind::routines::callee_of;
use crate::context::CallKind;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::functions_table::generate_series::GenerateSeriesTable;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use quiver_exec::is_correlated;
use std::collections::BTreeSet;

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
                let returns_set = |part: &Expr| callee_of(part).is_some_and(|(it, _)| it.routine.returns_set);
                match list.expr.iter().any(|it| contains(it, returns_set)) {
                    true => Some(Position::Returned),
                    // A function that returns a single row is also read as a list.
                    false if list.expr.iter().any(|it| contains(it, returns_rows)) => None,
                    false => Some(below),
                }
            }
            _ => None,
        }
    }
}

fn returns_rows(expr: &Expr) -> bool {
    callee_of(expr).is_some_and(|(callee, _)| callee.kind == CallKind::Rows)
}

fn is_series(node: &LogicalPlan) -> bool {
    let LogicalPlan::TableScan(scan) = node else { return false };
    source_as_provider(&scan.source).is_ok_and(|rows| rows.is::<GenerateSeriesTable>())
}

/// Whether a subquery may be joined with its outer rows. One with a LIMIT, or without a table, is run for them in their order.
pub(super) fn may_become_join(query: &LogicalPlan) -> bool {
    let is_limited = query.exists(|node| Ok(matches!(node, LogicalPlan::Limit(_)))).unwrap_or(false);
    reads_table(query) && !is_limited && is_correlated(query)
}

/// Whether a query reads a table or a VALUES list.
pub(super) fn reads_table(query: &LogicalPlan) -> bool {
    let mut reads_table = false;
    // The closure never fails.
    let _ = query.apply_with_subqueries(|node| {
        reads_table |= matches!(node, LogicalPlan::TableScan(_) | LogicalPlan::Values(_)) && !is_series(node);
        Ok(TreeNodeRecursion::Continue)
    });
    reads_table
}

/// Whether an expression has a scalar subquery that may become a join.
pub(super) fn has_lookup(expr: &Expr) -> bool {
    contains(expr, |part| matches!(part, Expr::ScalarSubquery(it) if may_become_join(&it.subquery)))
}

/// The number of pairs of relations whose values a condition equates. A join of such a pair is unlikely to be large.
pub(super) fn joins_by_key(condition: &Expr) -> usize {
    let pair = |part: &Expr| {
        let Expr::BinaryExpr(BinaryExpr { op: Operator::Eq, left, right }) = part else { return None };
        let relations: BTreeSet<_> = part.column_refs().into_iter().map(|it| it.relation.clone()).collect();
        (left.any_column_refs() && right.any_column_refs() && relations.len() > 1).then_some(relations)
    };
    split_conjunction(condition).into_iter().filter_map(pair).collect::<BTreeSet<_>>().len()
}

/// Whether a lateral query finds its rows by a value of the outer row, or sums them up in groups.
pub(super) fn has_few_rows(lateral: &LogicalPlan) -> bool {
    let is_key =
        |part: &&Expr| matches!(part, Expr::BinaryExpr(it) if it.op == Operator::Eq && part.contains_outer());
    let is_few = |node: &LogicalPlan| match node {
        LogicalPlan::Filter(it) => Ok(split_conjunction(&it.predicate).iter().any(is_key)),
        _ => Ok(matches!(node, LogicalPlan::Aggregate(_))),
    };
    lateral.exists(is_few).unwrap_or(false)
}

/// The query of a join's right side, if that is lateral.
pub(super) fn lateral_query(right: &LogicalPlan) -> Option<&LogicalPlan> {
    let LogicalPlan::SubqueryAlias(named) = right else { return None };
    if let LogicalPlan::Subquery(lateral) = named.input.as_ref() { Some(&lateral.subquery) } else { None }
}
