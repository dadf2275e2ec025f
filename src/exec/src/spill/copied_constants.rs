//! Keeps the batches of an operator small if its expressions copy a long constant for each row, as `md5($1 || id)` does.

use super::small_batches;
use crate::context::BATCH_ROWS;
use crate::plan_nodes::{Expression, Plan, Role, role, windows_of};
use crate::scan::constant_widths::{Copies, Unknown, fitting_rows};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;

/// A plan leaves the inline executor or gets further operators only for larger copies. A full batch of a usual query vector is smaller.
const UNCUT_BYTES_MAX: usize = 64 << 20;
/// So few rows, as a search or a look-up returns, are not worth measuring their expressions.
const UNMEASURED_ROWS_MAX: usize = 128;

/// The sum of a measure over the expressions of an operator.
fn summed(operator: &dyn ExecutionPlan, measure: impl Fn(&Expression) -> usize) -> usize {
    let mut bytes = 0;
    // The closure does not fail.
    let _ = operator.apply_expressions(&mut |expr| {
        bytes += measure(expr);
        Ok(TreeNodeRecursion::Continue)
    });
    bytes
}

/// The bytes that an operator copies for each row while it computes its expressions.
pub(super) fn copied_bytes(operator: &dyn ExecutionPlan) -> usize {
    summed(operator, |expr| Copies::of(expr, Unknown::Nothing).while_computed())
}

fn exceeds_limit(operator: &dyn ExecutionPlan, rows: usize, unknown: Unknown) -> bool {
    summed(operator, |expr| Copies::of(expr, unknown).as_column()).saturating_mul(rows) > UNCUT_BYTES_MAX
}

/// Whether [`copies_too_much`] may hold for a full batch in any run of an operator's plan.
pub(crate) fn may_copy_too_much(operator: &dyn ExecutionPlan) -> bool {
    exceeds_limit(operator, BATCH_ROWS, Unknown::SubqueriesAndParameters)
}

/// Whether the copies that an operator makes for so many rows are too large to be made together.
pub(crate) fn copies_too_much(operator: &dyn ExecutionPlan, rows: usize) -> bool {
    rows > UNMEASURED_ROWS_MAX && exceeds_limit(operator, rows, Unknown::Nothing)
}

/// Whether an operator may copy too much for a full batch in this run, in which its subqueries have no values yet.
pub(super) fn needs_small_batches(operator: &dyn ExecutionPlan) -> bool {
    let at_most = |expr: &Expression| Copies::of(expr, Unknown::Subqueries).while_computed();
    summed(operator, at_most) > UNCUT_BYTES_MAX / BATCH_ROWS
}

/// An operator whose inputs come in small batches, if it may copy long constants.
pub(super) fn with_small_inputs(plan: Plan) -> Result<Transformed<Plan>> {
    let computes = plan.is::<ProjectionExec>()
        || plan.is::<FilterExec>()
        || plan.is::<HashJoinExec>()
        || plan.is::<NestedLoopJoinExec>()
        || plan.is::<RepartitionExec>()
        || role(&plan) == Role::Sorts
        || windows_of(&plan).is_some()
        || plan
            .downcast_ref::<AggregateExec>()
            .is_some_and(|it| it.mode().input_mode() == AggregateInputMode::Raw);
    if !computes || !needs_small_batches(plan.as_ref()) {
        return Ok(Transformed::no(plan));
    }
    let operator = plan.clone();
    plan.map_children(|input| {
        let operator = operator.clone();
        let rows = move || fitting_rows(copied_bytes(operator.as_ref()));
        Ok(Transformed::yes(small_batches::of_at_most(input, rows)))
    })
}
