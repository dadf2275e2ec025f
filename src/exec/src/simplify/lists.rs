//! Chooses between an IN list and separate comparisons. Two lists are never intersected or subtracted: that needs to know which items
//! are equal, and loses the NULL that an unknown value gives.

use super::Simplifier;
use crate::expressions::subqueries::{has_subquery, subquery_of};
use datafusion::common::internal_err;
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

/// `x = 1 OR x = 2 OR x IN (3, 4)` becomes one list, and so does `x <> 1 AND x <> 2 AND …`. Only the tests at the end of a chain are
/// merged, which keeps the order of its conditions, and suffices because each earlier part of the chain is simplified first.
pub(super) fn merge_comparisons(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) = *expr else {
        return Ok(None);
    };
    let Some((value, mut tests)) = mergeable_tests(expr, op, simplifier)? else { return Ok(None) };
    let (mut lists, mut rest) = (Vec::new(), vec![take(expr)]);
    while tests > 0 {
        lists.push(match rest.pop() {
            Some(Expr::BinaryExpr(part)) if part.op == op => {
                rest.extend([*part.left, *part.right]);
                continue;
            }
            Some(Expr::BinaryExpr(comparison)) => vec![*comparison.right],
            Some(Expr::InList(test)) => test.list,
            _ => return internal_err!("a chain of comparisons has changed"),
        });
        tests -= 1;
    }
    // The first list grows in place, so that a long chain is not copied for each of its tests.
    let mut items = lists.pop().unwrap_or_default();
    items.extend(lists.into_iter().rev().flatten());
    rest.push(value.in_list(items, op == Operator::And));
    Ok(rest.into_iter().reduce(|left, right| binary_expr(left, op, right)))
}

/// The value that the last operands of a chain compare with constants, and their number, if one list is faster than they are.
fn mergeable_tests(chain: &Expr, op: Operator, simplifier: &Simplifier) -> Result<Option<(Expr, usize)>> {
    let negated = op == Operator::And;
    let comparison = if negated { Operator::NotEq } else { Operator::Eq };
    let (mut compared, mut lists, mut pending) = (None, Vec::new(), vec![chain]);
    while let Some(part) = pending.pop() {
        let (value, items) = match part {
            Expr::BinaryExpr(it) if it.op == op => {
                pending.extend([it.left.as_ref(), it.right.as_ref()]);
                continue;
            }
            Expr::BinaryExpr(it) if it.op == comparison => {
                (&it.left, std::slice::from_ref(it.right.as_ref()))
            }
            Expr::InList(it) if it.negated == negated => (&it.expr, &it.list[..]),
            _ => break,
        };
        if *compared.get_or_insert(value) != value || !items.iter().all(|it| it.as_literal().is_some()) {
            break;
        }
        lists.push(items);
    }
    let items = || lists.iter().copied().flatten();
    let is_long = lists.len() > 1 && items().nth(COMPARISONS_MAX).is_some();
    let is_plain = |value: &Expr| value.any_column_refs() && !value.is_volatile() && !has_subquery(value);
    let Some(value) = compared.filter(|value| is_long && is_plain(value)) else { return Ok(None) };
    let ty = simplifier.context.get_data_type(value)?;
    let has_type = |item: &Expr| item.as_literal().is_some_and(|value| value.data_type() == ty);
    // A set of floats tells 0 from -0.
    let fits = !ty.is_floating() && !ty.is_nested() && items().all(has_type);
    Ok(fits.then(|| (value.as_ref().clone(), lists.len())))
}
