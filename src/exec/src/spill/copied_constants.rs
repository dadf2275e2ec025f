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
use arrow::datatypes::{DataType, Schema};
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
/// A plan leaves the inline executor or gets further operators only for larger copies. A full batch of a usual query vector is smaller.
const UNCUT_BYTES_MAX: usize = 64 << 20;
/// So few rows, as a search or a look-up returns, are not worth measuring their expressions.
const UNMEASURED_ROWS_MAX: usize = 128;

/// The functions whose results contain their arguments, besides those that concatenate or that build JSON. Most others only look
/// something up in a long constant, and small batches would slow them down.
#[rustfmt::skip]
const COPYING_FUNCTIONS: [&str; 15] = [
    "array_append", "array_cat", "array_prepend", "array_remove", "array_replace", "array_to_string", "cast", "encode", "format",
    "lower", "make_array", "overlay", "repeat", "replace", "upper",
];

/// The constants whose values are not known yet. They are taken to be long, unless their type has a fixed width.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unknown {
    Nothing,
    Subqueries,
    SubqueriesAndParameters,
}

/// The bytes that an expression takes from constants.
#[derive(Clone, Copy)]
pub(super) enum Copies {
    /// The expression is itself a constant of this size.
    Constant(usize),
    /// The expression is computed for each row, and it or its operands copy this much each time.
    ForEachRow(usize),
}

impl Copies {
    /// Measures an expression.
    pub(super) fn of(expr: &Expression, unknown: Unknown) -> Copies {
        if expr.is::<Column>() {
            return Copies::ForEachRow(0);
        }
        if let Some(bytes) = constant_bytes(expr, unknown) {
            return Copies::Constant(bytes);
        }
        if let Ok(Some(inner)) = inlined(expr) {
            return Copies::of(&inner, unknown);
        }
        let (mut longest, mut below) = (0, expr.is_volatile_node().then_some(0));
        for operand in expr.children() {
            match Copies::of(operand, unknown) {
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
fn constant_bytes(expr: &Expression, unknown: Unknown) -> Option<usize> {
    if let Some(literal) = expr.downcast_ref::<Literal>() {
        return Some(value_bytes(literal.value()));
    }
    let assumed = |ty: &DataType| if fixed_width(ty).is_some() { 0 } else { COPIES_BYTES_MAX };
    if let Some(param) = Param::of(expr) {
        return Some(match unknown {
            Unknown::SubqueriesAndParameters => assumed(param.data_type()),
            Unknown::Nothing | Unknown::Subqueries => param.measured(value_bytes).unwrap_or(0),
        });
    }
    if !expr.is::<ScalarSubqueryExpr>() {
        return None;
    }
    if unknown != Unknown::Nothing {
        return Some(expr.data_type(&Schema::empty()).map_or(0, |ty| assumed(&ty)));
    }
    Some(match expr.evaluate(&RecordBatch::new_empty(Arc::new(Schema::empty()))) {
        Ok(ColumnarValue::Scalar(value)) => value_bytes(&value),
        _ => 0,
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
    summed(operator, |expr| Copies::of(expr, Unknown::Nothing).while_computed())
}

fn fitting_rows(row_bytes: usize) -> usize {
    (COPIES_BYTES_MAX / row_bytes.max(1)).max(1)
}

/// Whether a condition may copy a long constant in any run of its plan.
pub(crate) fn may_copy(condition: &Expression) -> bool {
    fitting_rows(Copies::of(condition, Unknown::SubqueriesAndParameters).while_computed()) < BATCH_ROWS
}

/// The most rows for which a condition may be evaluated together.
pub(crate) fn rows_at_once(condition: &Expression) -> usize {
    fitting_rows(Copies::of(condition, Unknown::Nothing).while_computed())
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

/// An operator whose inputs come in small batches, if it may copy long constants.
pub(super) fn with_small_inputs(plan: Plan) -> Result<Transformed<Plan>> {
    let computes = plan.is::<ProjectionExec>()
        || plan.is::<FilterExec>()
        || plan.is::<HashJoinExec>()
        || plan.is::<NestedLoopJoinExec>()
        || plan
            .downcast_ref::<AggregateExec>()
            .is_some_and(|it| it.mode().input_mode() == AggregateInputMode::Raw);
    let at_most = |expr: &Expression| Copies::of(expr, Unknown::Subqueries).while_computed();
    if !computes || summed(plan.as_ref(), at_most) <= UNCUT_BYTES_MAX / BATCH_ROWS {
        return Ok(Transformed::no(plan));
    }
    let operator = plan.clone();
    plan.map_children(|input| {
        let operator = operator.clone();
        let rows = move || fitting_rows(copied_bytes(operator.as_ref()));
        Ok(Transformed::yes(small_batches::of_at_most(input, rows)))
    })
}
