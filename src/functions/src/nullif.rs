//! NULLIF of a volatile value, which is both compared and returned but must be computed only once.

use crate::array::each_item::compiled;
use crate::{Function, relabelled};
use arrow::array::{ArrayRef, AsArray, RecordBatch};
use arrow::compute::{cast, nullif};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{ColumnarValue, Expr, Operator};
use datafusion::physical_expr_common::datum::apply_cmp;
use quiver_base::{Result, SqlType};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A function that returns its first argument, or NULL where `form` equals the second. In `form`, the placeholder `name` stands for
/// the first argument.
pub fn nullif_by(form: Expr, name: &str, ty: SqlType) -> Result<Function> {
    let text = format!("nullif of {ty} by {form}");
    let schema: SchemaRef = Arc::new(Schema::new(vec![ty.field(name, true)]));
    let (form, volatility) = compiled(form, &schema)?;
    Ok(Function::new(&text, volatility, ty, move |args| {
        let values =
            relabelled(args.array(0).clone(), schema.field(0).data_type()).map_err(from_datafusion)?;
        let batch = RecordBatch::try_new(schema.clone(), vec![values])?;
        let forms = form.evaluate(&batch).and_then(|forms| forms.into_array(batch.num_rows()));
        let is_equal =
            forms.and_then(|forms| equal(forms, args.array(1).clone())).map_err(from_datafusion)?;
        Ok(nullif(batch.column(0), is_equal.as_boolean())?)
    }))
}

/// Compares two arrays as DataFusion's `=` does, including its coercion of the operands.
fn equal(mut left: ArrayRef, mut right: ArrayRef) -> DfResult<ArrayRef> {
    if !left.data_type().equals_datatype(right.data_type())
        && let Some(both) = comparison_coercion(left.data_type(), right.data_type())
    {
        (left, right) = (cast(&left, &both)?, cast(&right, &both)?);
    }
    let rows = left.len();
    apply_cmp(Operator::Eq, &ColumnarValue::Array(left), &ColumnarValue::Array(right))?.into_array(rows)
}
