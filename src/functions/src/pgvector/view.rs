//! The function with which a plan passes vectors through a join without copying them. Only distances read its result.

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quiver_types::vector::Vectors;
use std::sync::{Arc, LazyLock};

/// The function's name.
pub const VECTOR_VIEW: &str = "vector_view";

/// The function that returns [`Vectors::views`] of its argument.
pub fn vector_view() -> Arc<ScalarUDF> {
    static FUNCTION: LazyLock<Arc<ScalarUDF>> =
        LazyLock::new(|| Arc::new(ScalarUDF::new_from_impl(View(Signature::any(1, Volatility::Immutable)))));
    FUNCTION.clone()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct View(Signature);

impl ScalarUDFImpl for View {
    fn name(&self) -> &str {
        VECTOR_VIEW
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::BinaryView)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(VECTOR_VIEW, DataType::BinaryView, nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let views = Vectors::views(&args.args[0].to_array(args.number_rows)?);
        Ok(ColumnarValue::Array(Arc::new(views.map_err(quiver_types::to_datafusion)?)))
    }
}
