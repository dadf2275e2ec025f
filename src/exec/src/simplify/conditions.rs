//! Rewrites of AND, OR, NOT and CASE that hold in three-valued logic.

use super::Simplifier;
use super::comparisons::is_comparison;
use crate::expressions::effects::varies_in_statement;
use crate::short_circuit::{Failure, failure};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::utils::{conjunction, split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Like, Operator, binary_expr, lit};
use std::mem::take;

fn truth(expr: &Expr) -> Option<bool> {
    match expr.as_literal()? {
        ScalarValue::Boolean(value) => *value,
        _ => None,
    }
}

/// `x AND true` becomes `x`, `x AND false` becomes false, and likewise for OR.
pub(super) fn and_or_with_constant(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) = expr else {
        return Ok(None);
    };
    let decisive = *op == Operator::Or;
    Ok(match (truth(left), truth(right)) {
        (Some(value), _) | (_, Some(value)) if value == decisive => Some(lit(decisive)),
        (Some(_), _) => Some(take(&mut **right)),
        (_, Some(_)) => Some(take(&mut **left)),
        (None, None) => None,
    })
}

/// `CASE 'a' WHEN x …` becomes `CASE WHEN 'a' = x …`, whose conditions can be folded. A CASE with a volatile condition keeps its
/// operand, because DataFusion evaluates the conditions of the second form during planning.
pub(super) fn case_with_constant_operand(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::Case(case) = expr else { return Ok(None) };
    let is_constant = |value: &Expr| value.as_literal().is_some_and(|it| !it.data_type().is_nested());
    let is_volatile = || case.when_then_expr.iter().any(|(when, _)| varies_in_statement(when));
    let Some(operand) = case.expr.take_if(|it| is_constant(it) && !is_volatile()) else { return Ok(None) };
    for (when, _) in &mut case.when_then_expr {
        **when = operand.as_ref().clone().eq(take(&mut **when));
    }
    Ok(Some(take(expr)))
}

/// Removes the branches of a CASE whose conditions are false or NULL, and those after one that is true.
pub(super) fn case_with_constant_condition(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::Case(case) = expr else { return Ok(None) };
    if case.expr.is_some() || case.when_then_expr.iter().all(|(when, _)| when.as_literal().is_none()) {
        return Ok(None);
    }
    let mut unreachable = None;
    for (when, then) in take(&mut case.when_then_expr) {
        match (when.as_literal(), truth(&when)) {
            (None, _) => case.when_then_expr.push((when, then)),
            (_, Some(true)) => {
                case.else_expr = Some(then);
                break;
            }
            _ => unreachable = Some(then),
        }
    }
    if !case.when_then_expr.is_empty() {
        return Ok(Some(take(expr)));
    }
    match (case.else_expr.take(), unreachable) {
        (Some(value), _) => Ok(Some(*value)),
        (None, Some(then)) => Ok(Some(lit(ScalarValue::try_from(simplifier.context.get_data_type(&then)?)?))),
        (None, None) => Ok(Some(lit(ScalarValue::Null))),
    }
}

/// NOT stays above a longer OR. DataFusion would make one chain of the resulting ANDs, and plan it in quadratic time.
const NEGATED_ALTERNATIVES_MAX: usize = 64;

/// Moves NOT through AND and OR, and into the comparisons below them. NaN is ordered like any other value, so `NOT a < b` is `a >= b`.
pub(super) fn push_down_not(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::Not(operand) = expr else { return Ok(None) };
    if !is_connective(operand) && opposite(operand).is_none() {
        return Ok(None);
    }
    if split_binary(operand, Operator::Or).len() > NEGATED_ALTERNATIVES_MAX {
        return Ok(None);
    }
    // The traversal protects the stack against long chains, which a recursive function would not.
    let negated = take(&mut **operand).transform_down(|mut part| {
        if let Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) = &mut part {
            *op = if *op == Operator::And { Operator::Or } else { Operator::And };
            return Ok(Transformed::yes(part));
        }
        let negated = opposite(&part).unwrap_or_else(|| !part);
        Ok(Transformed::new(negated, true, TreeNodeRecursion::Jump))
    })?;
    Ok(Some(negated.data))
}

fn is_connective(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. }))
}

/// The negation of a condition, if it can be written without NOT.
fn opposite(condition: &Expr) -> Option<Expr> {
    let is_distinctness = |op| matches!(op, Operator::IsDistinctFrom | Operator::IsNotDistinctFrom);
    Some(match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_comparison(*op) || is_distinctness(*op) => {
            binary_expr(left.as_ref().clone(), op.negate()?, right.as_ref().clone())
        }
        Expr::Not(operand) => operand.as_ref().clone(),
        Expr::IsNull(value) => Expr::IsNotNull(value.clone()),
        Expr::IsNotNull(value) => Expr::IsNull(value.clone()),
        Expr::InList(list) => Expr::InList(InList { negated: !list.negated, ..list.clone() }),
        Expr::Like(like) => Expr::Like(Like { negated: !like.negated, ..like.clone() }),
        _ => return None,
    })
}

/// `a AND b AND a` becomes `a AND b`, and likewise for OR. Each pass of filter pushdown would otherwise add its inferred conditions again.
pub(super) fn remove_repeated_condition(expr: &mut Expr, _: &Simplifier) -> Result<Option<Expr>> {
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) = expr else {
        return Ok(None);
    };
    let is_repeated = split_binary(left, *op).contains(&right.as_ref()) && !right.is_volatile();
    Ok(is_repeated.then(|| take(&mut **left)))
}

/// `(a AND b) OR (a AND c)` becomes `a AND (b OR c)`, so that `a` can be a join key or use an index. A condition that fails on ordinary
/// values stays behind those that guard it.
pub(super) fn factor_common_conditions(expr: &mut Expr, simplifier: &Simplifier) -> Result<Option<Expr>> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) = expr else { return Ok(None) };
    let (left, right) = (split_conjunction(left), split_conjunction(right));
    let columns = simplifier.context.schema().as_ref();
    let is_common = |condition: &&Expr| {
        right.contains(condition) && !condition.is_volatile() && failure(condition, columns) < Failure::Common
    };
    let common: Vec<&Expr> = left.iter().copied().filter(is_common).collect();
    if common.is_empty() {
        return Ok(None);
    }
    let rest = |side: &[&Expr]| conjunction(side.iter().copied().filter(|it| !common.contains(it)).cloned());
    // A side without further conditions is true whenever the common ones are.
    let either = rest(&left).zip(rest(&right)).map(|(left, right)| left.or(right));
    Ok(conjunction(common.iter().copied().cloned().chain(either)))
}
