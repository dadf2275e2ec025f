//! Tests that a cached filter is reused only under the session settings for which it was evaluated.

use crate::testing::{Docs, Fixture};
use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Int32Type};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

/// A function that tests whether its argument is at least the value of a session setting.
#[derive(Debug)]
struct AtLeast(Arc<AtomicI32>, Signature);

impl PartialEq for AtLeast {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for AtLeast {}

impl std::hash::Hash for AtLeast {
    fn hash<H: std::hash::Hasher>(&self, _state: &mut H) {}
}

impl ScalarUDFImpl for AtLeast {
    fn name(&self) -> &str {
        "at_least_set"
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values: ArrayRef = args.args[0].to_array(args.number_rows)?;
        let least = self.0.load(Ordering::Relaxed);
        let found = values.as_primitive::<Int32Type>().iter().map(|value| value.map(|value| value >= least));
        Ok(ColumnarValue::Array(Arc::new(found.collect::<BooleanArray>())))
    }
}

#[tokio::test]
async fn nobody_gets_what_a_filter_says_to_others() {
    let mut fixture = Fixture::new();
    Docs::random(400, 5).load(&mut fixture, "docs", 1);
    fixture.seal();
    let setting = Arc::new(AtomicI32::new(0));
    let function = AtLeast(setting.clone(), Signature::exact(vec![DataType::Int32], Volatility::Stable));
    fixture.context.register_udf(ScalarUDF::new_from_impl(function));
    let query = "SELECT min(size) FROM (SELECT size, embedding FROM docs WHERE at_least_set(size) \
                 ORDER BY l2_distance(embedding, '[0,0,0,0,0,0,0,0]') LIMIT 400) t";
    for least in [0, 300, 390, 0, 300] {
        setting.store(least, Ordering::Relaxed);
        *fixture.statement.session_inputs.lock() = format!("least {least}");
        assert_eq!(fixture.rows(query).await, [least.to_string()]);
    }
}
