//! Measures the long constants that an expression copies for each row, as `md5($1 || id)` does, and keeps its batches small. A constant
//! is a value that all rows share: a literal, a parameter, a column of an outer row or the result of a scalar subquery. Most of these
//! are known only when a plan runs.

use super::small_batches;
use super::widths::{generated_bytes, generator};
use crate::context::BATCH_ROWS;
use crate::expressions::params::Param;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::value_widths::fixed_width;
use crate::short_circuit::inlined;
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_base::array_bytes;
use quiver_functions::{LABEL, is_typed_as, operator_of};
use std::sync::Arc;

/// The copies for one batch take about this many bytes.
const COPIES_BYTES_MAX: usize = 8 << 20;
/// So few rows are not worth measuring their expressions.
const UNMEASURED_ROWS_MAX: usize = 16;

/// The functions whose results contain their arguments, besides those that concatenate or that build JSON. Most others only look
/// something up in a long constant, and small batches would slow them down.
#[rustfmt::skip]
const COPYING_FUNCTIONS: [&str; 15] = [
    "array_append", "array_cat", "array_prepend", "array_remove", "array_replace", "array_to_string", "cast", "encode", "format",
    "lower", "make_array", "overlay", "repeat", "replace", "upper",
];

/// The bytes that an expression takes from constants.
#[derive(Clone, Copy)]
pub(super) enum Copies {
    /// The expression is itself a constant of this size.
    Constant(usize),
    /// The expression is computed for each row, and it or its operands copy this much each time.
    ForEachRow(usize),
}

impl Copies {
    /// Measures an expression. The value of a subquery is taken to have at least `subquery_bytes`.
    pub(super) fn of(expr: &Expression, subquery_bytes: usize) -> Copies {
        if expr.is::<Column>() {
            return Copies::ForEachRow(0);
        }
        if let Some(bytes) = constant_bytes(expr, subquery_bytes) {
            return Copies::Constant(bytes);
        }
        if let Ok(Some(inner)) = inlined(expr) {
            return Copies::of(&inner, subquery_bytes);
        }
        let (mut longest, mut below) = (0, expr.is_volatile_node().then_some(0));
        for operand in expr.children() {
            match Copies::of(operand, subquery_bytes) {
                Copies::Constant(bytes) => longest = bytes.max(longest),
                Copies::ForEachRow(bytes) => below = Some(below.unwrap_or(0) + bytes),
            }
        }
        let own = if longest > 0 && contains_operands(expr) { longest } else { 0 };
        match below {
            Some(below) => Copies::ForEachRow(below + own),
            None if generator(expr).is_some() => Copies::Constant(own.max(generated_bytes(expr))),
            None => Copies::Constant(own),
        }
    }

    /// The bytes for each row if the expression becomes a column, which repeats a constant too.
    pub(super) fn as_column(self) -> usize {
        match self {
            Copies::Constant(bytes) | Copies::ForEachRow(bytes) => bytes,
        }
    }

    /// The bytes for each row while the expression is computed.
    pub(super) fn while_computed(self) -> usize {
        match self {
            Copies::Constant(_) => 0,
            Copies::ForEachRow(bytes) => bytes,
        }
    }
}

/// The size of a literal, a parameter or a subquery's value. Returns `None` for any other expression.
fn constant_bytes(expr: &Expression, subquery_bytes: usize) -> Option<usize> {
    if let Some(literal) = expr.downcast_ref::<Literal>() {
        return Some(value_bytes(literal.value()));
    }
    if let Some(param) = Param::of(expr) {
        return Some(param.measured(value_bytes).unwrap_or(0));
    }
    expr.is::<ScalarSubqueryExpr>().then(|| {
        match expr.evaluate(&RecordBatch::new_empty(Arc::new(Schema::empty()))) {
            Ok(ColumnarValue::Scalar(value)) => value_bytes(&value).max(subquery_bytes),
            _ => subquery_bytes,
        }
    })
}

fn value_bytes(value: &ScalarValue) -> usize {
    match value {
        ScalarValue::Binary(Some(bytes)) => bytes.len(),
        ScalarValue::List(list) => array_bytes(list.as_ref()),
        other => other.try_as_str().flatten().map_or(0, str::len),
    }
}

/// Whether the result of an expression may be as long as its longest operand.
fn contains_operands(expr: &Expression) -> bool {
    if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        let name = call.name();
        let copies = COPYING_FUNCTIONS.contains(&name)
            || name.contains("concat")
            || name.contains("_build_")
            || name == LABEL
            || is_typed_as(call.fun())
            || operator_of(call.fun()) == Some("||");
        return copies && fixed_width(call.return_type()).is_none();
    }
    expr.is::<CaseExpr>()
        || expr.downcast_ref::<CastExpr>().is_some_and(|it| fixed_width(it.cast_type()).is_none())
        || expr.downcast_ref::<BinaryExpr>().is_some_and(|it| *it.op() == Operator::StringConcat)
}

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
    summed(operator, |expr| Copies::of(expr, 0).while_computed())
}

fn fitting_rows(row_bytes: usize) -> usize {
    (COPIES_BYTES_MAX / row_bytes.max(1)).max(1)
}

/// For how many of so many rows a condition may be evaluated together.
pub(crate) fn rows_at_once(condition: &Expression, rows: usize) -> usize {
    if rows <= UNMEASURED_ROWS_MAX {
        return rows;
    }
    fitting_rows(Copies::of(condition, 0).while_computed()).min(rows)
}

/// Whether the copies that an operator makes for so many rows are too large to be made together.
pub(crate) fn copies_too_much(operator: &dyn ExecutionPlan, rows: usize) -> bool {
    rows > UNMEASURED_ROWS_MAX
        && rows > fitting_rows(summed(operator, |expr| Copies::of(expr, 0).as_column()))
}

/// An operator whose inputs come in small batches, if it may copy long constants.
pub(super) fn with_small_inputs(plan: Plan) -> Result<Transformed<Plan>> {
    let computes = plan.is::<ProjectionExec>()
        || plan.is::<FilterExec>()
        || plan.is::<HashJoinExec>()
        || plan.is::<NestedLoopJoinExec>()
        || plan
            .downcast_ref::<AggregateExec>()
            .is_some_and(|it| it.mode().input_mode() == AggregateInputMode::Raw);
    // The subqueries have not run yet, so their values may have any size.
    let at_most = |expr: &Expression| Copies::of(expr, COPIES_BYTES_MAX).while_computed();
    if !computes || fitting_rows(summed(plan.as_ref(), at_most)) >= BATCH_ROWS {
        return Ok(Transformed::no(plan));
    }
    let operator = plan.clone();
    plan.map_children(|input| {
        let operator = operator.clone();
        let rows = move || fitting_rows(copied_bytes(operator.as_ref()));
        Ok(Transformed::yes(small_batches::of_at_most(input, rows)))
    })
}
