//! Chooses between an IN list and separate comparisons. Two lists are never intersected or subtracted: that needs to know which items
//! are equal, and loses the NULL that an unknown value gives.

use super::Simplifier;
use crate::expressions::subqueries::subquery_of;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};
use std::mem::take;

/// Up to this many comparisons are faster than a set.
const COMPARISONS_MAX: usize = 3;

/// Compares separately with the items that are computed for each row or in each statement. DataFusion evaluates a list over an empty
/// batch while planning, and keeps the result for good if every item then returns a single value, as a CASE or `now()` does.
pub(super) fn separate_computed_items(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::InList(InList { expr: value, list, negated }) = expr else { return Ok(None) };
    let varies = |part: &Expr| match part {
        Expr::Column(_) | Expr::OuterReferenceColumn(..) => true,
        Expr::ScalarFunction(call) => !simplifier.may_call(&call.func),
        part => subquery_of(part).is_some(),
    };
    let is_computed = |item: &Expr| item.exists(|part| Ok(varies(part))).unwrap_or(true);
    // A plain column among the items already keeps the list from being taken for constant.
    let is_safe = list.iter().any(|item| matches!(item, Expr::Column(_))) || !list.iter().any(is_computed);
    if is_safe || value.is_volatile() {
        return Ok(None);
    }
    let (computed, fixed): (Vec<Expr>, Vec<Expr>) = take(list).into_iter().partition(is_computed);
    let rest = (!fixed.is_empty()).then(|| value.as_ref().clone().in_list(fixed, *negated));
    let tests = rest.into_iter().chain(comparisons(value, computed, *negated));
    Ok(Some(combined(tests.collect(), *negated)))
}

/// `x IN (a, b)` becomes `x = a OR x = b` for a column `x`, and `x IN (a)` becomes `x = a` for any `x`.
pub(super) fn expand_short_list(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::InList(InList { expr: value, list, negated }) = expr else { return Ok(None) };
    let items_max = if matches!(**value, Expr::Column(_)) { COMPARISONS_MAX } else { 1 };
    Ok((list.len() <= items_max)
        .then(|| combined(comparisons(value, take(list), *negated).collect(), *negated)))
}

fn comparisons(value: &Expr, items: Vec<Expr>, negated: bool) -> impl Iterator<Item = Expr> {
    let op = if negated { Operator::NotEq } else { Operator::Eq };
    items.into_iter().map(move |item| binary_expr(value.clone(), op, item))
}

/// Any of the tests, or all of them if `negated`, as a balanced tree: evaluation recurses over its depth.
fn combined(mut tests: Vec<Expr>, negated: bool) -> Expr {
    if tests.len() <= 1 {
        return tests.pop().unwrap_or_else(|| lit(negated));
    }
    let second = tests.split_off(tests.len().div_ceil(2));
    let op = if negated { Operator::And } else { Operator::Or };
    binary_expr(combined(tests, negated), op, combined(second, negated))
}

/// `x = 1 OR x = 2 OR x IN (3, 4)` becomes one list. Floats are left alone, because a set tells 0 from -0.
pub(super) fn merge_equalities(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    if !matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. })) {
        return Ok(None);
    }
    let (mut column, mut lists, mut pending) = (None, Vec::new(), vec![&*expr]);
    while let Some(part) = pending.pop() {
        let (value, items) = match part {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                pending.extend([left.as_ref(), right.as_ref()]);
                continue;
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
                (left, std::slice::from_ref(right.as_ref()))
            }
            Expr::InList(InList { expr, list, negated: false }) => (expr, &list[..]),
            _ => return Ok(None),
        };
        let is_same_column = matches!(**value, Expr::Column(_)) && *column.get_or_insert(value) == value;
        if !is_same_column || items.iter().any(|item| item.as_literal().is_none()) {
            return Ok(None);
        }
        lists.push(items);
    }
    let is_long = lists.iter().map(|items| items.len()).sum::<usize>() > COMPARISONS_MAX;
    let Some(column) = column.filter(|_| is_long) else { return Ok(None) };
    let ty = simplifier.context.get_data_type(column)?;
    let items = || lists.iter().rev().copied().flatten();
    let has_type = |item: &Expr| item.as_literal().is_some_and(|value| value.data_type() == ty);
    if ty.is_floating() || ty.is_nested() || !items().all(has_type) {
        return Ok(None);
    }
    Ok(Some(column.as_ref().clone().in_list(items().cloned().collect(), false)))
}
