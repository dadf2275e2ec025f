//! Replaces conditions whose later parts can fail with lazy functions in the finished plan.

use super::barrier::is_fence;
use super::failure::{Columns, Failure, failure, failure_on_row, reads_rows};
use super::lazy::{is_lazy, lazy};
use super::long_values::consumes_long_value;
use super::order_mark::{is_mark, unmarked};
use crate::workarounds::volatile_coalesce::is_coalesce_once;
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};

/// Lowers a plan to the form from which physical operators are made. Returns `None` if it needs no change.
pub(crate) fn lowered(plan: &LogicalPlan, props: &ExecutionProps) -> Result<Option<LogicalPlan>> {
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        let columns = Columns::of(node);
        node.apply_expressions(|expr| {
            found |= is_to_do(expr, &columns)?;
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    if !found {
        return Ok(None);
    }
    let plan = plan.clone().transform_up_with_subqueries(|node| of_node(node, props))?;
    Ok(Some(plan.data))
}

/// Lowers a standalone expression to the form from which a physical expression is made.
pub(crate) fn lowered_expr(expr: Expr, columns: &dyn ExprSchema, props: &ExecutionProps) -> Result<Expr> {
    if is_to_do(&expr, columns)? { of_value(expr, columns, props) } else { Ok(expr) }
}

fn is_to_do(expr: &Expr, columns: &dyn ExprSchema) -> Result<bool> {
    expr.exists(|part| {
        Ok(match part {
            Expr::BinaryExpr(_) => has_later_failure(part, columns),
            Expr::ScalarFunction(call) => is_mark(call) || is_coalesce_once(&call.func),
            _ => false,
        } || consumes_long_value(part, columns))
    })
}

/// Whether the right side of AND or OR can fail.
fn has_later_failure(part: &Expr, columns: &dyn ExprSchema) -> bool {
    match part {
        Expr::BinaryExpr(BinaryExpr { left, right, op: Operator::And | Operator::Or }) => {
            let worst =
                if decides_for_all(left) { failure(right, columns) } else { failure_on_row(right, columns) };
            worst > Failure::Never
        }
        _ => false,
    }
}

/// Whether a part of a condition is the same for all rows, so that the parts after it may never be evaluated.
fn decides_for_all(condition: &Expr) -> bool {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, right, op: Operator::And | Operator::Or }) => {
            decides_for_all(left) || decides_for_all(right)
        }
        part => !reads_rows(part),
    }
}

fn of_node(node: LogicalPlan, props: &ExecutionProps) -> Result<Transformed<LogicalPlan>> {
    let columns = Columns::of(&node);
    match &node {
        LogicalPlan::Filter(filter) => {
            let mut filter = filter.clone();
            let predicate = filter.predicate.clone();
            let all = split_conjunction_owned(unmarked(predicate)?);
            filter.predicate = in_filter(all, &columns, props)?;
            Ok(Transformed::yes(LogicalPlan::Filter(filter)))
        }
        LogicalPlan::TableScan(scan) if !scan.filters.is_empty() => {
            let mut scan = scan.clone();
            let (first, then) = apart(scan.filters, &columns)?;
            let all = first.into_iter().chain(then);
            scan.filters = all.map(|filter| of_value(filter, &columns, props)).collect::<Result<_>>()?;
            Ok(Transformed::yes(LogicalPlan::TableScan(scan)))
        }
        LogicalPlan::Join(join) if join.filter.is_some() => {
            let mut join = join.clone();
            if let Some(filter) = join.filter.take() {
                let filter = unmarked(filter)?;
                join.filter = Some(match is_to_do(&filter, &columns)? {
                    true => lazy(filter, true, None, &columns, props)?,
                    false => filter,
                });
            }
            let join = LogicalPlan::Join(join);
            join.map_expressions(|expr| Ok(Transformed::yes(of_value(expr, &columns, props)?)))
        }
        _ => {
            let names = NamePreserver::new(&node);
            let node = node.clone();
            node.map_expressions(|expr| {
                let name = names.save(&expr);
                Ok(Transformed::yes(name.restore(of_value(expr, &columns, props)?)))
            })
        }
    }
}

/// Splits conditions into those that cannot fail and those that can.
fn apart(conditions: Vec<Expr>, columns: &dyn ExprSchema) -> Result<(Vec<Expr>, Vec<Expr>)> {
    let conditions = conditions.into_iter().map(unmarked).collect::<Result<Vec<_>>>()?;
    // Nothing may overtake a fence.
    let is_fixed = conditions.iter().any(is_fence);
    Ok(conditions
        .into_iter()
        .partition(|condition| is_fixed || failure(condition, columns) == Failure::Never))
}

/// Lowers a filter's conditions to one predicate. Conditions that cannot fail remain visible conjuncts, as they may be pushed
/// further down or tell an index what to look for.
fn in_filter(conditions: Vec<Expr>, columns: &dyn ExprSchema, props: &ExecutionProps) -> Result<Expr> {
    let (mut all, then) = apart(conditions, columns)?;
    let alone = all.is_empty() && then.len() == 1;
    let last = if then.is_empty() || alone {
        then
    } else {
        let in_order = conjunction(all.iter().cloned().chain(then));
        let in_order = in_order.map(|in_order| lazy(in_order, true, None, columns, props)).transpose()?;
        in_order.into_iter().collect()
    };
    all.extend(last);
    let all = all.into_iter().map(|condition| of_value(condition, columns, props));
    Ok(conjunction(all.collect::<Result<Vec<_>>>()?).unwrap_or_else(|| datafusion::logical_expr::lit(true)))
}

fn of_value(expr: Expr, columns: &dyn ExprSchema, props: &ExecutionProps) -> Result<Expr> {
    let lowered = unmarked(expr)?.transform_down(|part| {
        if is_lazy(&part) {
            return Ok(Transformed::new(part, false, TreeNodeRecursion::Jump));
        }
        let is_coalesce = matches!(&part, Expr::ScalarFunction(call) if is_coalesce_once(&call.func));
        if is_coalesce || consumes_long_value(&part, columns) || has_deep_failure(&part, columns)? {
            return Ok(Transformed::new(
                lazy(part, false, None, columns, props)?,
                true,
                TreeNodeRecursion::Jump,
            ));
        }
        Ok(Transformed::no(part))
    })?;
    Ok(lowered.data)
}

/// Whether a chain of ANDs or ORs has a part that can fail after its first.
fn has_deep_failure(part: &Expr, columns: &dyn ExprSchema) -> Result<bool> {
    let mut part = part;
    while let Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, .. }) = part {
        if has_later_failure(part, columns) {
            return Ok(true);
        }
        part = left;
    }
    Ok(false)
}
