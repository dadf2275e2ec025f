//! Two sets that are computed from the same outer row and joined by an equality, as in
//! `t, unnest(a) WITH ORDINALITY x, unnest(b) WITH ORDINALITY y WHERE x.ordinality = y.ordinality`. Running the second for each row of
//! the first would take quadratic time, so both become one lateral query, in which a hash join pairs them.

use super::batched::BatchedQuery;
use super::is_volatile;
use super::join::{on, referring};
use super::scope::free;
use crate::expressions::subqueries::has_subquery;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, Join, JoinType, LogicalPlan, Operator};
use std::sync::Arc;

/// Whether a condition equates a value of one relation with a value of another.
pub(super) fn equates(condition: &Expr, one: &DFSchema, other: &DFSchema) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return false };
    [(one, other), (other, one)].iter().any(|(a, b)| reads_only(left, a) && reads_only(right, b))
}

/// Whether an expression reads only one relation, and may be evaluated twice.
pub(super) fn reads_only(expr: &Expr, relation: &DFSchema) -> bool {
    let columns = expr.column_refs();
    !columns.is_empty()
        && columns.iter().all(|column| relation.has_column(column))
        && !expr.is_volatile()
        && !has_subquery(expr)
}

/// Whether the right side of a join can be computed once for all rows of the left one.
pub(super) fn is_independent(right: &LogicalPlan, left: &LogicalPlan) -> bool {
    free(right).iter().all(|column| !left.schema().has_column(column))
}

/// A join, or a filter over joins, with its sibling sets paired. `None` if it has none.
pub(super) fn paired(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = plan else { return with_pairs(plan, &mut Vec::new()) };
    let mut conditions = split_conjunction_owned(filter.predicate.clone());
    let Some(input) = with_pairs(&filter.input, &mut conditions)? else { return Ok(None) };
    Ok(Some(match conjunction(conditions) {
        Some(rest) => LogicalPlan::Filter(Filter::try_new(rest, Arc::new(input))?),
        None => input,
    }))
}

/// Takes the conditions that it uses from `conditions`, which hold for all rows of the plan.
fn with_pairs(plan: &LogicalPlan, conditions: &mut Vec<Expr>) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Join(join @ Join { join_type: JoinType::Inner | JoinType::Left, .. }) = plan else {
        return Ok(None);
    };
    let changed =
        with_pairs(&join.left, conditions)?.map(|left| Join { left: Arc::new(left), ..join.clone() });
    let pairs = as_one_query(changed.as_ref().unwrap_or(join), conditions)?;
    Ok(pairs.or(changed).map(LogicalPlan::Join))
}

/// `(outer ⋈ first) ⋈ second` as `outer ⋈ (first ⋈ second)`.
fn as_one_query(join: &Join, conditions: &mut Vec<Expr>) -> Result<Option<Join>> {
    let LogicalPlan::Join(earlier @ Join { join_type: JoinType::Inner, .. }) = join.left.as_ref() else {
        return Ok(None);
    };
    let (outer, first, second) = (&earlier.left, &earlier.right, &join.right);
    let is_set_of_outer_row =
        |side: &LogicalPlan| !is_independent(side, outer) && BatchedQuery::is_possible(side);
    if !is_set_of_outer_row(first) || !is_set_of_outer_row(second) || !is_independent(second, first) {
        return Ok(None);
    }
    let (own, is_inner) = (on(join), join.join_type == JoinType::Inner);
    let is_key = |condition: &Expr| equates(condition, first.schema(), second.schema());
    let has_key =
        own.iter().flat_map(split_conjunction).any(is_key) || is_inner && conditions.iter().any(is_key);
    if !has_key || is_volatile(first) || on(earlier).is_some() || own.iter().any(has_subquery) {
        return Ok(None);
    }
    let keys = conditions.extract_if(.., |it| is_inner && is_key(it));
    let condition =
        conjunction(own.into_iter().chain(keys)).map(|it| referring(it, outer, first)).transpose()?;
    let Join { join_type, join_constraint, null_equality, .. } = *join;
    let is_of_first = |it: &mut Expr| reads_only(it, &earlier.schema) && !reads_only(it, outer.schema());
    let first = match conjunction(conditions.extract_if(.., is_of_first)) {
        Some(condition) => Arc::new(LogicalPlan::Filter(Filter::try_new(
            referring(condition, outer, first)?,
            first.clone(),
        )?)),
        None => first.clone(),
    };
    let pairs = Join::try_new(
        first,
        second.clone(),
        Vec::new(),
        condition,
        join_type,
        join_constraint,
        null_equality,
        false,
    )?;
    Ok(Some(Join {
        right: Arc::new(LogicalPlan::Join(pairs)),
        schema: join.schema.clone(),
        ..earlier.clone()
    }))
}
