//! Row values: constructing them, extracting their fields, and testing them for NULL.

use super::relabelled;
use super::{Args, Function};
use arrow::array::{Array, ArrayRef, BooleanArray, StructArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::internal_err;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};
use quiver_base::{RecordType, SqlType};
use std::sync::Arc;

/// The function that builds rows of a type from field values. With `absent`, a row whose fields are all NULL is itself NULL.
pub fn make_row(ty: RecordType, absent: bool) -> Arc<ScalarUDF> {
    let signature =
        Signature::one_of(vec![TypeSignature::VariadicAny, TypeSignature::Nullary], Volatility::Immutable);
    Arc::new(ScalarUDF::new_from_impl(MakeRow { ty: SqlType::Record(Box::new(ty)), absent, signature }))
}

/// The function that takes the field at a position from rows.
pub fn row_field(at: usize, name: &str, ty: SqlType) -> Function {
    Function::new(&format!("field {name}"), Volatility::Immutable, ty, move |args| {
        let rows = args.records(0)?;
        Ok(match rows.nulls() {
            Some(nulls) => arrow::compute::nullif(rows.column(at), &BooleanArray::new(!nulls.inner(), None))?,
            None => rows.column(at).clone(),
        })
    })
}

/// Makes a row of its arguments, or a list of rows of lists.
#[derive(Debug, PartialEq, Eq, Hash)]
struct MakeRow {
    ty: SqlType,
    absent: bool,
    signature: Signature,
}

/// The row type and field expressions of a row constructor, or `None` for any other expression.
pub fn row_values(expr: &Expr) -> Option<(&RecordType, &[Expr])> {
    let Expr::ScalarFunction(call) = expr else { return None };
    match &call.func.inner().downcast_ref::<MakeRow>()?.ty {
        SqlType::Record(record) => Some((record, &call.args)),
        _ => None,
    }
}

/// The value that an expression takes out of a row that is made in the same place.
pub fn chosen_value(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let (name, (row, values)) = (call.name().strip_prefix("field ")?, row_values(call.args.first()?)?);
    let mut named = row.fields.iter().zip(values).filter(|((field, _), _)| field == name);
    named.next().filter(|_| named.next().is_none()).map(|(_, value)| value)
}

impl ScalarUDFImpl for MakeRow {
    fn name(&self) -> &str {
        "row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(self.ty.arrow_type())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(self.ty.field("row", true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if constant { 1 } else { args.number_rows };
        let columns = args.args.iter().map(|arg| arg.to_array(rows)).collect::<DfResult<Vec<_>>>()?;
        let made = self.row(columns, rows, &self.ty.arrow_type())?;
        if constant {
            return Ok(ColumnarValue::Scalar(quiver_types::only_value(&made)?));
        }
        Ok(ColumnarValue::Array(made))
    }
}

impl MakeRow {
    fn row(&self, columns: Vec<ArrayRef>, rows: usize, ty: &DataType) -> DfResult<ArrayRef> {
        let DataType::Struct(fields) = ty else { return internal_err!("a row is a struct") };
        let is_absent = |row: usize| columns.iter().all(|column| column.is_null(row));
        let nulls = self.absent.then(|| NullBuffer::from_iter((0..rows).map(|row| !is_absent(row))));
        let columns = columns.iter().zip(fields);
        let columns = columns.map(|(column, field)| relabelled(column.clone(), field.data_type()));
        let columns = columns.collect::<DfResult<Vec<_>>>()?;
        Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, rows)?))
    }
}

/// `row IS NULL`: no field has a value. `row IS NOT NULL`: every field has one.
pub fn row_is_null(negated: bool) -> Function {
    let name = if negated { "row_is_not_null" } else { "row_is_null" };
    Function::new(name, Volatility::Immutable, SqlType::Bool, move |args: &Args<'_>| {
        let rows = args.records(0)?;
        let is = |row: usize| match rows.is_null(row) {
            true => !negated,
            false => rows.columns().iter().all(|column| column.is_null(row) != negated),
        };
        Ok(Arc::new(BooleanArray::from_iter((0..rows.len()).map(|row| Some(is(row))))))
    })
}
