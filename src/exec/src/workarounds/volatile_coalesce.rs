//! COALESCE over volatile arguments. DataFusion rewrites its own function as a CASE, which evaluates an argument once to test it
//! and again for its value. This function evaluates each argument once, for the rows that are still NULL.

use arrow::array::Array;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{is_null, not};
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::PhysicalExpr;
use std::fmt;
use std::sync::Arc;

/// The function, for arguments of one type. It stays in the plan until `lowered` replaces it with a `FirstNotNull`.
pub fn coalesce_once() -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::new_from_impl(CoalesceOnce(Signature::variadic_any(Volatility::Volatile))))
}

pub(crate) fn is_coalesce_once(function: &ScalarUDF) -> bool {
    function.inner().is::<CoalesceOnce>()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct CoalesceOnce(Signature);

impl ScalarUDFImpl for CoalesceOnce {
    fn name(&self) -> &str {
        "coalesce_once"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args[0].clone())
    }

    fn short_circuits(&self) -> bool {
        true
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("COALESCE of volatile arguments was not lowered")
    }
}

/// The first of one or more expressions that is not NULL.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct FirstNotNull(pub(crate) Vec<Arc<dyn PhysicalExpr>>);

impl PhysicalExpr for FirstNotNull {
    fn data_type(&self, schema: &Schema) -> Result<DataType> {
        self.0[0].data_type(schema)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let rows = batch.num_rows();
        let mut found = self.0[0].evaluate(batch)?.into_array(rows)?;
        for next in &self.0[1..] {
            let open = is_null(&found)?;
            if open.true_count() == 0 {
                break;
            }
            let values = next.evaluate_selection(batch, &open)?.into_array(rows)?;
            found = zip(&not(&open)?, &found, &arrow::compute::cast(&values, found.data_type())?)?;
        }
        Ok(ColumnarValue::Array(found))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.0.iter().collect()
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(FirstNotNull(children)))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for FirstNotNull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "coalesce({})", self.0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    }
}
