//! Turns an outer join into an inner one if a condition above it rejects the rows that it pads with NULLs. The condition can then move
//! below the join, and the join can be reordered.
//!
//! DataFusion's rule knows neither which of Quiver's functions are strict, nor the conditions of other joins.

use crate::short_circuit::is_mark;
use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Jump, Stop};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, Join, LogicalPlan, Operator};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quiver_functions::Properties;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct ReduceOuterJoins;

impl OptimizerRule for ReduceOuterJoins {
    fn name(&self) -> &str {
        "reduce_outer_joins"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Filter(mut filter) => {
                let rejects = |padded: &Padded<'_>| rejects(&filter.predicate, padded);
                let is_changed = reduce(&mut filter.input, &rejects);
                Ok(Transformed::new_transformed(LogicalPlan::Filter(filter), is_changed))
            }
            LogicalPlan::Join(mut join) => {
                let Join { left, right, on, filter, join_type, null_equality, null_aware, .. } = &mut join;
                let rejects = |padded: &Padded<'_>| {
                    let has_null_key = || on.iter().any(|(a, b)| is_null(a, padded) || is_null(b, padded));
                    *null_equality == NullEquality::NullEqualsNothing && has_null_key()
                        || filter.as_ref().is_some_and(|condition| rejects(condition, padded))
                };
                // These are the sides whose rows have no effect unless they find a partner.
                let [of_left, of_right] = match join_type {
                    JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => [true, true],
                    JoinType::Left => [false, true],
                    JoinType::LeftAnti => [false, !*null_aware],
                    JoinType::Right => [true, false],
                    _ => [false, false],
                };
                let is_changed = (of_left && reduce(left, &rejects)) | (of_right && reduce(right, &rejects));
                Ok(Transformed::new_transformed(LogicalPlan::Join(join), is_changed))
            }
            other => Ok(Transformed::no(other)),
        }
    }
}

/// Tells whether a column is NULL in the rows that one outer join pads.
type Padded<'a> = dyn Fn(&Column) -> bool + 'a;

/// Tells whether the operators above discard each row whose padded columns are NULL.
type Rejects<'a> = dyn Fn(&Padded<'_>) -> bool + 'a;

/// Reduces the outer joins whose columns reach the top of a plan, and returns whether there was one.
fn reduce(plan: &mut Arc<LogicalPlan>, rejects: &Rejects<'_>) -> bool {
    reduced(plan, rejects).map(|new| *plan = Arc::new(new)).is_some()
}

fn reduced(plan: &LogicalPlan, rejects: &Rejects<'_>) -> Option<LogicalPlan> {
    let below = |input: &LogicalPlan, rejects: &Rejects<'_>| reduced(input, rejects).map(Arc::new);
    let input = match plan {
        LogicalPlan::Join(join) => return reduced_join(join, rejects),
        // Such a call must still be made for the padded rows.
        LogicalPlan::Filter(filter) if !filter.predicate.is_volatile() => below(&filter.input, rejects)?,
        LogicalPlan::Projection(list) if !list.expr.iter().any(Expr::is_volatile) => {
            below(&list.input, &|padded| {
                let nulls: Vec<bool> = list.expr.iter().map(|value| is_null(value, padded)).collect();
                rejects(&|column| list.schema.maybe_index_of_column(column).is_some_and(|at| nulls[at]))
            })?
        }
        LogicalPlan::SubqueryAlias(alias) => below(&alias.input, &|padded| {
            let inner = |at| alias.input.schema().qualified_field(at).into();
            rejects(&|column| alias.schema.maybe_index_of_column(column).is_some_and(|at| padded(&inner(at))))
        })?,
        _ => return None,
    };
    // The schemas stay as they are, although fewer columns can be NULL now.
    let replace = |_| Ok(Transformed::yes(Arc::unwrap_or_clone(input.clone())));
    plan.clone().map_children(replace).ok().map(|it| it.data)
}

fn reduced_join(join: &Join, rejects: &Rejects<'_>) -> Option<LogicalPlan> {
    let is_padded = |side: &DFSchema| !rejects(&|column| side.has_column(column));
    let join_type = match join.join_type {
        JoinType::Left if !is_padded(join.right.schema()) => JoinType::Inner,
        JoinType::Right if !is_padded(join.left.schema()) => JoinType::Inner,
        JoinType::Full => match (is_padded(join.left.schema()), is_padded(join.right.schema())) {
            (true, true) => JoinType::Full,
            (false, true) => JoinType::Left,
            (true, false) => JoinType::Right,
            (false, false) => JoinType::Inner,
        },
        other => other,
    };
    // A row that is missing from a side which is still padded would become a padded row.
    let [of_left, of_right] = match join_type {
        JoinType::Inner => [true, true],
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => [true, false],
        JoinType::Right => [false, true],
        _ => [false, false],
    };
    let (mut left, mut right) = (join.left.clone(), join.right.clone());
    let is_changed = (of_left && reduce(&mut left, rejects)) | (of_right && reduce(&mut right, rejects));
    let mut new = (is_changed || join_type != join.join_type).then(|| Join {
        left,
        right,
        join_type,
        ..join.clone()
    })?;
    // As a filter of its own, the condition stays ahead of those above it, which it may protect from errors.
    match new
        .filter
        .take_if(|it| join_type == JoinType::Inner && join_type != join.join_type && !it.is_volatile())
    {
        Some(condition) => {
            Filter::try_new(condition, Arc::new(LogicalPlan::Join(new))).ok().map(LogicalPlan::Filter)
        }
        None => Some(LogicalPlan::Join(new)),
    }
}

/// Whether a condition is false or NULL if the padded columns are NULL.
fn rejects(condition: &Expr, padded: &Padded<'_>) -> bool {
    // A chain of conditions may be too long for recursion.
    let parts = |op| split_binary(condition, op).into_iter();
    match condition {
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => {
            parts(Operator::And).any(|it| rejects(it, padded))
        }
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => {
            parts(Operator::Or).all(|it| rejects(it, padded))
        }
        Expr::IsNotNull(value) | Expr::IsFalse(value) | Expr::IsNotUnknown(value) => is_null(value, padded),
        Expr::IsTrue(inner) => rejects(inner, padded),
        Expr::ScalarFunction(call) if is_mark(call) => rejects(&call.args[0], padded),
        // NULL equals no item, but the result for an empty array is false instead of NULL.
        Expr::ScalarFunction(call) if call.name() == "= any" => {
            call.args.iter().any(|it| is_null(it, padded))
        }
        _ => is_null(condition, padded),
    }
}

/// Whether a value is NULL if the padded columns are.
fn is_null(value: &Expr, padded: &Padded<'_>) -> bool {
    let visited = value.apply(|part| {
        Ok(match part {
            Expr::Column(column) if padded(column) => Stop,
            Expr::Alias(_) | Expr::Cast(_) | Expr::TryCast(_) | Expr::Not(_) | Expr::Negative(_) => Continue,
            Expr::Like(_) | Expr::SimilarTo(_) => Continue,
            Expr::BinaryExpr(binary) if binary.op.returns_null_on_null() => Continue,
            Expr::ScalarFunction(call) if Properties::is_strict(&call.func) => Continue,
            Expr::InList(InList { expr, list, .. }) if !list.is_empty() && is_null(expr, padded) => Stop,
            _ => Jump,
        })
    });
    matches!(visited, Ok(Stop))
}
