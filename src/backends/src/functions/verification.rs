//! The function `quiver.verify_objects`, which is for superusers only.

use super::FunctionContext;
use super::sequence::wait;
use arrow::array::{ArrayRef, Int64Array};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::Function;
use std::sync::Arc;

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let context = context.clone();
    vec![Function::typed("quiver.verify_objects", Volatility::Volatile, result_type, move |args| {
        if !context.access().is_superuser() {
            let message = "permission denied: only superusers can verify objects";
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let replaced = wait(context.cluster().maintenance().verify_objects())?;
        Ok(Arc::new(Int64Array::from(vec![replaced.cast_signed(); args.rows()])) as ArrayRef)
    })]
}

fn result_type(types: &[SqlType]) -> Result<SqlType> {
    if types.is_empty() {
        return Ok(SqlType::Int8);
    }
    let types: Vec<String> = types.iter().map(ToString::to_string).collect();
    let message = format!("function quiver.verify_objects({}) does not exist", types.join(", "));
    Err(Error::new(SqlState::UNDEFINED_FUNCTION, message))
}
