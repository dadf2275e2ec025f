//! Removes the rows that a selective join will reject before functions and lateral subqueries run for them.
//!
//! The join stays where it is, and a semi-join with a copy of its other side goes below those operators. That spares their work, and
//! the errors that PostgreSQL never raises, because it computes the columns of a view only for the rows that the join returns.
//!
//! ```text
//! Join: orders.customer = customers.id      Join
//!   customers                                 customers
//!   LateralApply: items(orders)         =>    LateralApply: items(orders)
//!     orders                                    Semi-join: orders, customers
//! ```

use super::estimate::Estimator;
use super::index_join::Access;
use super::order::built;
use super::{Join, with_sides};
use crate::operators::apply::LateralApplyExec;
use crate::operators::rounds::{Step, has_effects, has_volatile};
use crate::plan_nodes::{Expression, Plan, Role, role};
use crate::scan::CollectionScanExec;
use crate::short_circuit::may_fail_on_ordinary_values;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;

/// The semi-join must be expected to keep at most this share of the rows.
const KEPT_SHARE_MAX: f64 = 0.5;
/// The copy of the other side may cost this much for each row that it tests, or else `COPY_COST_MIN` in all.
const COPY_COST_PER_ROW: f64 = 4.0;
const COPY_COST_MIN: f64 = 1_000.0;

/// A join with a semi-join within one of its sides. Any other operator stays as it is.
pub(super) fn reduced(node: Plan, estimator: &mut Estimator, tasks: usize) -> Result<Transformed<Plan>> {
    let is_plain = |join: &Join| !join.on.is_empty() && !join.is_null_aware && !join.matches_nulls;
    // An index finds only the rows that have a partner anyway.
    let has_index = |join: &Join| Access::of(join).is_some_and(|access| access.has_index);
    let Some(join) = Join::of(&node).filter(|join| is_plain(join) && !has_index(join)) else {
        return Ok(Transformed::no(node));
    };
    for (side, join) in [(1, join.swapped()), (0, join)] {
        if let Some(input) = reduced_left(&join, estimator, tasks)? {
            let mut inputs: Vec<Plan> = node.children().into_iter().cloned().collect();
            inputs[side] = input;
            // The semi-join would be reduced in turn.
            return Ok(Transformed::new(
                replace_children_if_necessary(node, inputs)?,
                true,
                TreeNodeRecursion::Jump,
            ));
        }
    }
    Ok(Transformed::no(node))
}

/// The left side of a join without most of the rows that have no partner, if that saves any work.
fn reduced_left(join: &Join, estimator: &mut Estimator, tasks: usize) -> Result<Option<Plan>> {
    if matches!(join.kind, JoinType::Left | JoinType::Full | JoinType::LeftAnti | JoinType::LeftMark) {
        return Ok(None);
    }
    let steps = steps_to_costly(&join.left, join.on.iter().map(|(key, _)| key.clone()).collect())?;
    let Some(last) = steps.last().filter(|_| is_repeatable(&join.right) && !has_effects(&join.left)) else {
        return Ok(None);
    };
    let rows = last.input();
    // The rows of a search or of a function are few, or their number is unknown.
    if !rows.is::<CollectionScanExec>() && !matches!(role(rows), Role::Joins | Role::Filters | Role::Projects)
    {
        return Ok(None);
    }
    let on = last.keys.iter().cloned().zip(join.on.iter().map(|(_, key)| key.clone())).collect();
    let semi = Join::new(rows, &reset_plan_states(join.right.clone())?, JoinType::LeftSemi, on, None);
    let tested = estimator.of(rows).rows;
    if estimator.rows_of(&semi) > tested * KEPT_SHARE_MAX
        || estimator.of(&join.right).cost > COPY_COST_MIN.max(tested * COPY_COST_PER_ROW)
    {
        return Ok(None);
    }
    let semi = with_sides(built(semi)?, estimator, tasks)?.data;
    steps.iter().rev().try_fold(semi, |input, step| step.over(input)).map(Some)
}

/// The operators from the top of a plan down to the last costly one below which all keys can be computed.
fn steps_to_costly(mut plan: &Plan, mut keys: Vec<Expression>) -> Result<Vec<Step<'_>>> {
    let (mut steps, mut wanted, mut has_rejected) = (Vec::new(), 0, false);
    while let Some(step) =
        Step::of(plan, &keys)?.filter(|it| it.keys.len() == keys.len() && role(plan) != Role::Joins)
    {
        has_rejected |= !step.keeps_rows;
        // A computed key could fail on a row that a filter or a policy rejects.
        if step.keys.iter().any(|key| is_volatile(key) || has_rejected && !key.is::<Column>()) {
            break;
        }
        if is_costly(plan, &keys) {
            wanted = steps.len() + 1;
        }
        (plan, keys) = (step.input(), step.keys.clone());
        steps.push(step);
    }
    steps.truncate(wanted);
    Ok(steps)
}

/// Whether an operator runs a subquery for each row, or computes something that can fail and is none of the keys.
fn is_costly(plan: &Plan, keys: &[Expression]) -> bool {
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else {
        return plan.is::<LateralApplyExec>();
    };
    let is_key = |at: usize| keys.iter().flat_map(collect_columns).any(|column| column.index() == at);
    projection.expr().iter().enumerate().any(|(at, output)| {
        let expr = &output.expr;
        !is_key(at)
            && !collect_columns(expr).is_empty()
            && may_fail_on_ordinary_values(expr, &projection.input().schema())
    })
}

/// Whether a copy of a plan returns the same rows.
fn is_repeatable(plan: &Plan) -> bool {
    let differs = |node: &Plan| {
        let is_plain = matches!(
            role(node),
            Role::Projects | Role::Filters | Role::Joins | Role::Unites | Role::Constant
        );
        Ok(node.fetch().is_some()
            || !(is_plain || node.downcast_ref().is_some_and(|it: &CollectionScanExec| it.limit().is_none())))
    };
    !plan.exists(differs).unwrap_or(true) && !has_volatile(plan)
}
