//! Decides whether a query has too many parameters for a generic plan. A custom plan searches a list of constants with a set, and a
//! `CASE x WHEN 1 …` with a look-up table. It gains nothing from the values in `VALUES`, in `CASE WHEN x = $1 THEN $2 …`, or in the
//! keys of `(a, b) IN (($1, $2), …)`.

use super::cacheable::Argument;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use std::collections::BTreeSet;

/// A query is planned for each execution if it has more parameters whose values a custom plan may use. A list that has a single slot
/// counts as one.
pub(super) const PARAMS_MAX: usize = 64;

/// The limit for all parameters. The time to assign their slots grows with the square of their number.
const SLOTS_MAX: usize = 1024;

/// Whether a query exceeds one of the limits.
pub(super) fn has_too_many_params(plan: &LogicalPlan) -> DfResult<bool> {
    if plan.get_parameter_names()?.len() > SLOTS_MAX {
        return Ok(true);
    }
    let mut counted = BTreeSet::new();
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            if !(matches!(node, LogicalPlan::Values(_)) && is_value(expr)) {
                count(expr, &mut counted)?;
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(counted.len() > PARAMS_MAX)
}

/// Collects the parameters of an expression, except for the keys and the results of a `CASE` without an operand, and for keys of
/// several columns.
fn count(expr: &Expr, counted: &mut BTreeSet<String>) -> DfResult<()> {
    expr.apply(|part| match part {
        Expr::Placeholder(param) => {
            counted.insert(param.id.clone());
            Ok(TreeNodeRecursion::Continue)
        }
        Expr::Case(case) if case.expr.is_none() => {
            for (when, then) in &case.when_then_expr {
                count(compared_with_value(when).unwrap_or(when.as_ref()), counted)?;
                if !is_value(then) {
                    count(then, counted)?;
                }
            }
            if let Some(otherwise) = &case.else_expr {
                count(otherwise, counted)?;
            }
            Ok(TreeNodeRecursion::Jump)
        }
        Expr::BinaryExpr(both) if both.op == Operator::And => {
            let key: Option<Vec<&Expr>> =
                split_conjunction(part).into_iter().map(compared_with_value).collect();
            let Some(key) = key else { return Ok(TreeNodeRecursion::Continue) };
            for column in key {
                count(column, counted)?;
            }
            Ok(TreeNodeRecursion::Jump)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(())
}

/// The `x` of a condition `x = value`.
fn compared_with_value(condition: &Expr) -> Option<&Expr> {
    match condition {
        Expr::BinaryExpr(test) if test.op == Operator::Eq && is_value(&test.right) => {
            Some(test.left.as_ref())
        }
        _ => None,
    }
}

/// Whether an expression has one value, which is known when an execution begins.
fn is_value(expr: &Expr) -> bool {
    match expr {
        Expr::Cast(cast) => is_value(&cast.expr),
        other => Argument::of(other).is_some(),
    }
}
