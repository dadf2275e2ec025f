//! VALUES lists in generic plans. DataFusion evaluates a list when it plans it, so the values that depend on an execution are moved
//! to a projection.

use arrow::array::{Array, AsArray};
use arrow::compute::concat;
use arrow::datatypes::{DataType, Field, FieldRef, UInt64Type};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, LogicalPlanBuilder, Projection, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Union, Values, Volatility, lit,
};
use std::sync::Arc;

const POSITION: &str = "row of values";

pub(super) fn has_volatile_values(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Values(list) if list.values.iter().flatten().any(Expr::is_volatile))
}

/// Replaces a VALUES list with a plan that evaluates its expressions in each execution.
pub(super) fn computed_in_each_run(node: LogicalPlan) -> Result<LogicalPlan> {
    let is_volatile = has_volatile_values(&node);
    match node {
        LogicalPlan::Values(list) if is_volatile || list.values.len() == 1 => row_by_row(list),
        LogicalPlan::Values(list) => by_position(list),
        other => Ok(other),
    }
}

/// A union of single rows, in which each expression is evaluated exactly once.
fn row_by_row(list: Values) -> Result<LogicalPlan> {
    let nothing = Arc::new(LogicalPlanBuilder::empty(true).build()?);
    let row = |row: Vec<Expr>| {
        let named = row.into_iter().zip(list.schema.fields()).map(|(value, field)| value.alias(field.name()));
        let row = Projection::try_new_with_schema(named.collect(), nothing.clone(), list.schema.clone())?;
        Ok(Arc::new(LogicalPlan::Projection(row)))
    };
    let mut inputs = list.values.into_iter().map(row).collect::<Result<Vec<_>>>()?;
    Ok(match inputs.len() {
        1 => Arc::unwrap_or_clone(inputs.remove(0)),
        _ => LogicalPlan::Union(Union { inputs, schema: list.schema }),
    })
}

/// A projection of the rows' positions. Unlike a union, it has one partition, so the rows keep their order under a join.
fn by_position(list: Values) -> Result<LogicalPlan> {
    let position = vec![Field::new(POSITION, DataType::UInt64, false)];
    let positions = LogicalPlan::Values(Values {
        schema: Arc::new(DFSchema::from_unqualified_fields(position.into(), Default::default())?),
        values: (0..list.values.len() as u64).map(|row| vec![lit(row)]).collect(),
    });
    let mut columns = vec![vec![Expr::Column(Column::new_unqualified(POSITION))]; list.schema.fields().len()];
    for row in list.values {
        columns.iter_mut().zip(row).for_each(|(column, value)| column.push(value));
    }
    let column = |(args, field): (Vec<Expr>, &FieldRef)| {
        let value =
            ValueAt { field: field.clone(), signature: Signature::variadic_any(Volatility::Immutable) };
        ScalarUDF::new_from_impl(value).call(args).alias(field.name())
    };
    let columns = columns.into_iter().zip(list.schema.fields()).map(column).collect();
    Projection::try_new_with_schema(columns, Arc::new(positions), list.schema).map(LogicalPlan::Projection)
}

/// `value_at(position, first, second, …)` returns the value at a position, which counts from 0.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ValueAt {
    field: FieldRef,
    signature: Signature,
}

impl ScalarUDFImpl for ValueAt {
    fn name(&self) -> &str {
        "value_at"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(self.field.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let positions = call.args[0].to_array(call.number_rows)?;
        let value = |(row, position): (usize, &u64)| {
            let value = match &call.args[1 + *position as usize] {
                ColumnarValue::Scalar(value) => value.to_array()?,
                ColumnarValue::Array(values) => values.slice(row, 1),
            };
            Ok(arrow::compute::cast(&value, self.field.data_type())?)
        };
        let values = positions.as_primitive::<UInt64Type>().values().iter().enumerate().map(value);
        let values = values.collect::<Result<Vec<_>>>()?;
        Ok(ColumnarValue::Array(match values.is_empty() {
            true => arrow::array::new_empty_array(self.field.data_type()),
            false => concat(&values.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?,
        }))
    }
}
