//! Hides a large array of rows from the optimizer, which would hash, compare and print it as a literal. Such an array is the result of a
//! function that returns a set, and may lie in a mapped file that is larger than memory.

use arrow::array::{Array, ListArray};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use quiver_base::array_bytes;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A smaller array stays a literal.
const LITERAL_BYTES_MAX: usize = 1 << 20;

/// A call that returns the value of a literal, if that is a large array of rows. Any other expression stays as it is.
pub fn hide_if_large(expr: Expr) -> Expr {
    match expr {
        Expr::Literal(ScalarValue::List(rows), labels)
            if matches!(rows.value_type(), DataType::Struct(_))
                && array_bytes(rows.as_ref()) > LITERAL_BYTES_MAX =>
        {
            let field = Field::new("rows", rows.data_type().clone(), true);
            let field = Arc::new(field.with_metadata(labels.map(|it| it.to_hashmap()).unwrap_or_default()));
            let signature = Signature::nullary(Volatility::Stable);
            ScalarUDF::new_from_impl(LargeConstant { rows, field, signature }).call(Vec::new())
        }
        other => other,
    }
}

/// The function. Two are equal if they share their array.
pub(crate) struct LargeConstant {
    rows: Arc<ListArray>,
    field: FieldRef,
    signature: Signature,
}

quiver_base::opaque_debug!(LargeConstant);

impl PartialEq for LargeConstant {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.rows, &other.rows)
    }
}

impl Eq for LargeConstant {}

impl Hash for LargeConstant {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.rows).hash(state);
    }
}

impl ScalarUDFImpl for LargeConstant {
    fn name(&self) -> &str {
        "large_constant"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(self.field.clone())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Scalar(ScalarValue::List(self.rows.clone())))
    }
}
