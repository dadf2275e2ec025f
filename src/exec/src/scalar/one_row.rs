//! Applies the scalar evaluator to integer arithmetic and comparisons over a single row, as in an UPDATE of a balance or in the depth
//! counter of a recursion.

use super::{Input, Inputs, Kind, Native, Node, Scalar, arithmetic};
use crate::expressions::params::Param;
use crate::plan_nodes::Expression;
use arrow::array::{ArrayRef, Int32Array, Int64Array};
use arrow::datatypes::DataType;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_functions::{is_typed_as, operator_of};
use std::sync::Arc;

/// Applies a projection to a batch.
pub(crate) fn projected(projection: &ProjectionExec, rows: &RecordBatch) -> Result<RecordBatch> {
    // An expression over parameters alone would be computed even for no rows, and might fail.
    if rows.num_rows() == 0 {
        return Ok(RecordBatch::new_empty(projection.schema()));
    }
    let values = projection.expr().iter().map(|output| evaluated(&output.expr, rows));
    let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
    let values = values.collect::<Result<Vec<_>>>()?;
    Ok(RecordBatch::try_new_with_options(projection.schema(), values, &options)?)
}

/// Evaluates any expression over a batch, with a fast path for integer arithmetic on one row.
pub(crate) fn evaluated(expr: &Expression, rows: &RecordBatch) -> Result<ArrayRef> {
    match (rows.num_rows() == 1).then(|| computed(expr, rows.columns())).flatten() {
        Some(ScalarValue::Int32(Some(value))) => Ok(Arc::new(Int32Array::from(vec![value]))),
        Some(ScalarValue::Int64(Some(value))) => Ok(Arc::new(Int64Array::from(vec![value]))),
        _ => expr.evaluate(rows)?.into_array(rows.num_rows()),
    }
}

/// The result of integer arithmetic over the columns of one row.
pub(crate) fn computed(expr: &Expression, row: &[ArrayRef]) -> Option<ScalarValue> {
    let native = expr.is::<ScalarFunctionExpr>().then(|| integer(expr, row))??;
    match (native.kind, native.integer(&NoVariables)?) {
        (Kind::Int4, value) => Some(ScalarValue::Int32(Some(value as i32))),
        (Kind::Int8, value) => Some(ScalarValue::Int64(Some(value))),
        _ => None,
    }
}

/// The result of a comparison of integers, if the batch has one row.
pub(crate) fn compared(condition: &Expression, rows: &RecordBatch) -> Option<bool> {
    let binary = (rows.num_rows() == 1).then(|| condition.downcast_ref::<BinaryExpr>())??;
    let operator = Some(*binary.op()).filter(|it| matches!(it, Eq | NotEq | Lt | LtEq | Gt | GtEq))?;
    let value = |side: &Expression| integer(side, rows.columns())?.evaluate(&NoVariables);
    let Scalar::Bool(holds) = value(binary.left())?.apply(operator, value(binary.right())?)? else {
        return None;
    };
    Some(holds)
}

/// The values of columns and parameters become constants, so a translated expression reads no variable.
struct NoVariables;

impl Inputs for NoVariables {
    fn get(&self, _: usize) -> Option<Input<'_>> {
        None
    }
}

/// Translates an integer expression over one row.
fn integer(expr: &Expression, row: &[ArrayRef]) -> Option<Native> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        let column = row.get(column.index())?;
        return Some(Native {
            kind: kind_of(column.data_type())?,
            node: Node::Constant(Scalar::of(column, 0)?),
        });
    } else if let Some(literal) = expr.downcast_ref::<Literal>() {
        return constant(literal.value());
    } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        let kind = kind_of(cast.cast_type())?;
        return Some(Native { kind, node: Node::Cast(Box::new(integer(cast.expr(), row)?)) });
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let kind = kind_of(call.return_type())?;
    let node = match call.args() {
        [] => Node::Cast(Box::new(constant(&Param::of(expr)?.reader().value())?)),
        [value] if is_typed_as(call.fun()) => Node::Cast(Box::new(integer(value, row)?)),
        [left, right] => {
            let operator = arithmetic(operator_of(call.fun())?)?;
            Node::Strict(operator, Box::new([integer(left, row)?, integer(right, row)?]))
        }
        _ => return None,
    };
    Some(Native { kind, node })
}

fn kind_of(ty: &DataType) -> Option<Kind> {
    match ty {
        DataType::Int16 => Some(Kind::Int2),
        DataType::Int32 => Some(Kind::Int4),
        DataType::Int64 => Some(Kind::Int8),
        _ => None,
    }
}

fn constant(value: &ScalarValue) -> Option<Native> {
    let (kind, value) = match *value {
        ScalarValue::Int16(value) => (Kind::Int2, value?.into()),
        ScalarValue::Int32(value) => (Kind::Int4, value?.into()),
        ScalarValue::Int64(value) => (Kind::Int8, value?),
        _ => return None,
    };
    Some(Native { kind, node: Node::Constant(Scalar::Int(value)) })
}
