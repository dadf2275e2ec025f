//! Integer arithmetic and comparisons over a single row, as in an UPDATE of a balance or in the depth counter of a recursion. Calling
//! a function over a batch takes many times longer than the addition. NULL, errors and other types are left to the functions.

use crate::expressions::params::Param;
use crate::plan_nodes::Expression;
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use quiver_functions::{is_typed_as, operator_of};
use std::sync::Arc;

/// The values of any expression for any rows.
pub(crate) fn evaluated(expr: &Expression, rows: &RecordBatch) -> Result<ArrayRef> {
    let call = if rows.num_rows() == 1 { expr.downcast_ref::<ScalarFunctionExpr>() } else { None };
    match call.map(ScalarFunctionExpr::return_type) {
        Some(DataType::Int32) if let Some(value) = integer(expr, rows) => {
            Ok(Arc::new(Int32Array::from(vec![value as i32])))
        }
        Some(DataType::Int64) if let Some(value) = integer(expr, rows) => {
            Ok(Arc::new(Int64Array::from(vec![value])))
        }
        _ => expr.evaluate(rows)?.into_array(rows.num_rows()),
    }
}

/// The result of a comparison of integers, if the batch has one row.
pub(crate) fn compared(condition: &Expression, rows: &RecordBatch) -> Option<bool> {
    let binary = (rows.num_rows() == 1).then(|| condition.downcast_ref::<BinaryExpr>())??;
    let order = integer(binary.left(), rows)?.cmp(&integer(binary.right(), rows)?);
    match binary.op() {
        Operator::Eq => Some(order.is_eq()),
        Operator::NotEq => Some(order.is_ne()),
        Operator::Lt => Some(order.is_lt()),
        Operator::LtEq => Some(order.is_le()),
        Operator::Gt => Some(order.is_gt()),
        Operator::GtEq => Some(order.is_ge()),
        _ => None,
    }
}

/// The value of an expression, if it is an integer within the range of the expression's type.
fn integer(expr: &Expression, row: &RecordBatch) -> Option<i64> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        let column = row.columns().get(column.index()).filter(|column| column.is_valid(0))?;
        return match column.data_type() {
            DataType::Int16 => Some(column.as_primitive::<Int16Type>().value(0).into()),
            DataType::Int32 => Some(column.as_primitive::<Int32Type>().value(0).into()),
            DataType::Int64 => Some(column.as_primitive::<Int64Type>().value(0)),
            _ => None,
        };
    } else if let Some(literal) = expr.downcast_ref::<Literal>() {
        return whole(literal.value());
    } else if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        return within(integer(cast.expr(), row)?, cast.cast_type());
    }
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let value = match (call.args(), operator_of(call.fun())) {
        ([], _) => whole(&Param::of(expr)?.reader().value()),
        ([value], _) if is_typed_as(call.fun()) => integer(value, row),
        ([left, right], Some("+")) => integer(left, row)?.checked_add(integer(right, row)?),
        ([left, right], Some("-")) => integer(left, row)?.checked_sub(integer(right, row)?),
        ([left, right], Some("*")) => integer(left, row)?.checked_mul(integer(right, row)?),
        _ => None,
    };
    within(value?, call.return_type())
}

fn within(value: i64, ty: &DataType) -> Option<i64> {
    match ty {
        DataType::Int32 => i32::try_from(value).ok().map(i64::from),
        DataType::Int64 => Some(value),
        _ => None,
    }
}

fn whole(value: &ScalarValue) -> Option<i64> {
    match value {
        ScalarValue::Int16(value) => value.map(i64::from),
        ScalarValue::Int32(value) => value.map(i64::from),
        ScalarValue::Int64(value) => *value,
        _ => None,
    }
}
