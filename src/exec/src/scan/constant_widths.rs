//! Measures the bytes that an expression takes from constants, as `md5($1 || id)` and `repeat('x', 1000)` do. A constant is a value that
//! all rows share: a literal, a parameter, a column of an outer row or the result of a scalar subquery. Most of these are known only
//! when a plan runs.

use super::value_widths::fixed_width;
use crate::context::BATCH_ROWS;
use crate::expressions::params::Param;
use crate::plan_nodes::Expression;
use crate::short_circuit::inlined;
use arrow::array::AsArray;
use arrow::datatypes::{DataType, Int32Type, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use quiver_base::array_bytes;
use quiver_functions::{LABEL, is_typed_as, operator_of};
use std::sync::Arc;

/// The copies for one batch take about this many bytes.
const COPIES_BYTES_MAX: usize = 8 << 20;
/// The assumed length of a text that is repeated.
const REPEATED_BYTES: usize = 32;
/// No value is longer.
const VALUE_BYTES_MAX: usize = 1 << 30;

/// The functions whose results contain their arguments, besides those that concatenate or that build JSON. Most others only look
/// something up in a long constant, and small batches would slow them down.
#[rustfmt::skip]
const COPYING_FUNCTIONS: [&str; 15] = [
    "array_append", "array_cat", "array_prepend", "array_remove", "array_replace", "array_to_string", "cast", "encode", "format",
    "lower", "make_array", "overlay", "repeat", "replace", "upper",
];

/// The constants whose values are not known yet. They are taken to be long, unless their type has a fixed width.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unknown {
    Nothing,
    Subqueries,
    SubqueriesAndParameters,
}

/// The bytes that an expression takes from constants.
#[derive(Clone, Copy)]
pub(crate) enum Copies {
    /// The expression is itself a constant of this size.
    Constant(usize),
    /// The expression is computed for each row, and it or its operands copy this much each time.
    ForEachRow(usize),
}

impl Copies {
    /// Measures an expression.
    pub(crate) fn of(expr: &Expression, unknown: Unknown) -> Copies {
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
    pub(crate) fn as_column(self) -> usize {
        match self {
            Copies::Constant(bytes) | Copies::ForEachRow(bytes) => bytes,
        }
    }

    /// The bytes for each row while the expression is computed.
    pub(crate) fn while_computed(self) -> usize {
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

/// The length that a value gets from the constants in its expression, as opposed to the columns.
pub(crate) fn generated_bytes(value: &Expression) -> usize {
    if let Some(constant) = value.downcast_ref::<Literal>().map(Literal::value) {
        return constant.try_as_str().flatten().map_or(0, str::len);
    }
    let call = value.downcast_ref::<ScalarFunctionExpr>();
    // Most functions only look something up in a long constant.
    let copies_constants = call.is_some_and(|it| it.name().starts_with("concat"))
        || value.downcast_ref::<BinaryExpr>().is_some_and(|it| *it.op() == Operator::StringConcat);
    let inputs = value.children().into_iter().filter(|it| copies_constants || !it.is::<Literal>());
    let inputs = inputs.map(generated_bytes).max().unwrap_or(0);
    let Some((item_bytes, count)) = generator(value) else { return inputs };
    let count = known_count(count).unwrap_or(1);
    let repeated = if call.is_some_and(|it| it.name().ends_with("pad")) { 0 } else { inputs };
    count.saturating_mul(item_bytes.max(repeated)).min(VALUE_BYTES_MAX)
}

/// For a call that makes a value of a requested length, the assumed bytes of an item and the number of items.
pub(crate) fn generator(value: &Expression) -> Option<(usize, &Expression)> {
    let call = value.downcast_ref::<ScalarFunctionExpr>()?;
    let item_bytes = match call.name() {
        "repeat" => REPEATED_BYTES,
        "array_fill" => size_of::<f64>(),
        "lpad" | "rpad" => 1,
        _ => return None,
    };
    Some((item_bytes, call.args().get(1)?))
}

/// The value of a constant or a parameter, also inside a cast or an array.
fn known_count(count: &Expression) -> Option<usize> {
    let value = match (count.downcast_ref::<Literal>(), count.children().as_slice()) {
        (Some(constant), _) => constant.value().clone(),
        (None, [only]) => return known_count(only),
        (None, _) => Param::of(count)?.value().ok()?,
    };
    match value {
        ScalarValue::Int16(count) => count?.try_into().ok(),
        ScalarValue::Int32(count) => count?.try_into().ok(),
        ScalarValue::Int64(count) => count?.try_into().ok(),
        ScalarValue::List(list) => {
            list.values().as_primitive_opt::<Int32Type>()?.iter().next()??.try_into().ok()
        }
        _ => None,
    }
}

/// The rows of a batch if each copies so many bytes.
pub(crate) fn fitting_rows(row_bytes: usize) -> usize {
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
