//! Turns the expressions of LIMIT and OFFSET into numbers, which is the only form that DataFusion plans.

use super::constants::value_of;
use crate::workarounds::effects_at_offsets::split_at_effects;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::{EmptyRelation, Expr, FetchType, Limit, LogicalPlan, lit};
use quiver_base::{Error, SqlState};
use quiver_types::to_datafusion;

/// Whether a plan has a LIMIT or OFFSET expression for which `is_wanted` returns true.
pub(crate) fn has_count(plan: &LogicalPlan, is_wanted: impl Fn(&Expr) -> bool) -> Result<bool> {
    let visited = plan.apply_with_subqueries(|node| match node {
        LogicalPlan::Limit(limit) if limit.skip.iter().chain(&limit.fetch).any(|count| is_wanted(count)) => {
            Ok(TreeNodeRecursion::Stop)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(visited == TreeNodeRecursion::Stop)
}

/// The plan with each count evaluated; `None` if all are numbers already. A count that constant folding has left either fails, is
/// volatile, or has only now been given the values of an outer row.
pub(crate) fn with_evaluated_counts(
    plan: &LogicalPlan,
    props: &ExecutionProps,
) -> Result<Option<LogicalPlan>> {
    let is_number = |count: &Expr| matches!(count, Expr::Literal(ScalarValue::Int64(None | Some(0..)), _));
    if !has_count(plan, |count| !is_number(count))? && !plan.exists(|node| Ok(is_limit_zero(node)))? {
        return Ok(None);
    }
    with_counts(plan, |count| evaluated_count(&count, props)).map(Some)
}

/// The value of a count that reads no parameter.
pub(crate) fn evaluated_count(count: &Expr, props: &ExecutionProps) -> Result<Expr> {
    match value_of(count, props)? {
        Expr::Literal(value, _) => Ok(lit(value.cast_to(&DataType::Int64)?)),
        other => Ok(other),
    }
}

/// The plan with the `number` of each count in its place.
pub(crate) fn with_counts(plan: &LogicalPlan, number: impl Fn(Expr) -> Result<Expr>) -> Result<LogicalPlan> {
    let changed = plan.clone().transform_up_with_subqueries(|node| match node {
        LogicalPlan::Limit(_) => node
            .map_expressions(|count| number(count).map(Transformed::yes))?
            .map_data(|node| split_at_effects(without_limit_zero(with_checked_counts(node)?))),
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(changed.data)
}

/// The counts of a plan that are not constants.
pub(crate) fn computed_counts(plan: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut counts = Vec::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Limit(limit) = node {
            let own = limit.skip.iter().chain(&limit.fetch).map(|count| count.as_ref());
            counts.extend(own.filter(|count| !matches!(count, Expr::Literal(..))).cloned());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(counts)
}

/// The plan with `LIMIT 1` in the place of the counts that are no constants; `None` if it has none.
pub(crate) fn with_first_row_only(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let is_constant = |count: &Expr| matches!(count, Expr::Literal(..));
    let changed = plan.clone().transform_up(|node| match node {
        LogicalPlan::Limit(limit)
            if !limit.skip.iter().chain(&limit.fetch).all(|count| is_constant(count)) =>
        {
            Ok(Transformed::yes(LogicalPlan::Limit(Limit {
                skip: None,
                fetch: Some(Box::new(lit(1_i64))),
                ..limit
            })))
        }
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(changed.transformed.then_some(changed.data))
}

fn is_limit_zero(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Limit(limit) if matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(0)))))
}

/// DataFusion's top-k sort panics if it is to keep no rows. Its logical rules remove `LIMIT 0`, but they have already run.
fn without_limit_zero(node: LogicalPlan) -> LogicalPlan {
    if !is_limit_zero(&node) {
        return node;
    }
    LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema: node.schema().clone() })
}

/// Raises PostgreSQL's errors for a node with a negative count, and removes a LIMIT whose sum with its OFFSET would overflow in
/// DataFusion's rules. No table has that many rows.
pub(super) fn with_checked_counts(node: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Limit(mut limit) = node else { return Ok(node) };
    let number = |count: Option<&Expr>, clause: &str, negative: SqlState| match count {
        Some(Expr::Literal(ScalarValue::Int64(Some(..0)), _)) => {
            Err(to_datafusion(Error::new(negative, format!("{clause} must not be negative"))))
        }
        Some(Expr::Literal(ScalarValue::Int64(Some(count)), _)) => Ok(*count),
        _ => Ok(0),
    };
    let skip = number(limit.skip.as_deref(), "OFFSET", SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?;
    let fetch = number(limit.fetch.as_deref(), "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?;
    if skip.checked_add(fetch).is_none() {
        limit.fetch = None;
    }
    Ok(LogicalPlan::Limit(limit))
}
