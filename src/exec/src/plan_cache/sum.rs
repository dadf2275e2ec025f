//! `n + $1` over a single row, as in an UPDATE of a balance or a counter. Calling a function over a batch takes many times longer
//! than the addition. NULL and overflow are left to the function.

use crate::expressions::params::{Param, ParamReader};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use quiver_functions::operator_of;
use std::sync::Arc;

/// A sum or a difference of whole numbers.
#[derive(Debug)]
pub(super) struct Sum {
    left: Operand,
    right: Operand,
    subtracts: bool,
    /// int8, not int4.
    is_long: bool,
}

#[derive(Debug)]
enum Operand {
    Column(usize),
    Param(ParamReader),
    Constant(i64),
}

impl Sum {
    /// `None` if the expression is another one.
    pub(super) fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<Sum> {
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        let subtracts = match operator_of(call.fun())? {
            "+" => false,
            "-" => true,
            _ => return None,
        };
        let is_long = match call.return_type() {
            DataType::Int32 => false,
            DataType::Int64 => true,
            _ => return None,
        };
        let [left, right] = call.args() else { return None };
        Some(Sum { left: Operand::of(left)?, right: Operand::of(right)?, subtracts, is_long })
    }

    /// Of the only row of a batch.
    pub(super) fn evaluate(&self, row: &RecordBatch) -> Option<ArrayRef> {
        let (left, right) = (self.left.value(row)?, self.right.value(row)?);
        let sum = if self.subtracts { left.checked_sub(right) } else { left.checked_add(right) }?;
        Some(match self.is_long {
            true => Arc::new(Int64Array::from(vec![sum])),
            false => Arc::new(Int32Array::from(vec![i32::try_from(sum).ok()?])),
        })
    }
}

impl Operand {
    fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<Operand> {
        if let Some(column) = expr.downcast_ref::<Column>() {
            return Some(Operand::Column(column.index()));
        }
        if let Some(literal) = expr.downcast_ref::<Literal>() {
            return whole(literal.value()).map(Operand::Constant);
        }
        Some(Operand::Param(Param::of(expr)?.reader()))
    }

    fn value(&self, row: &RecordBatch) -> Option<i64> {
        match self {
            Operand::Constant(value) => Some(*value),
            Operand::Param(reader) => whole(&reader.value()),
            Operand::Column(place) => {
                let column = row.columns().get(*place).filter(|column| column.is_valid(0))?;
                match column.data_type() {
                    DataType::Int16 => Some(column.as_primitive::<Int16Type>().value(0).into()),
                    DataType::Int32 => Some(column.as_primitive::<Int32Type>().value(0).into()),
                    DataType::Int64 => Some(column.as_primitive::<Int64Type>().value(0)),
                    _ => None,
                }
            }
        }
    }
}

/// A whole number that is not NULL.
fn whole(value: &ScalarValue) -> Option<i64> {
    match value {
        ScalarValue::Int16(value) => value.map(i64::from),
        ScalarValue::Int32(value) => value.map(i64::from),
        ScalarValue::Int64(value) => *value,
        _ => None,
    }
}
