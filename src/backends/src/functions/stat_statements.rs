//! pg_stat_statements_reset.

use super::FunctionContext;
use crate::reset_statements_everywhere;
use arrow::array::{Array, StringArray};
use datafusion::logical_expr::Volatility;
use futures::FutureExt;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{Args, Function};
use quiver_stat_statements::KeyPattern;
use std::sync::Arc;

/// The oid of the function in pg_proc.
const RESET_OID: u32 = 14_202;

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let context = context.clone();
    vec![Function::typed("pg_stat_statements_reset", Volatility::Volatile, result, move |args| {
        reset(&context, args)
    })]
}

fn result(types: &[SqlType]) -> Result<SqlType> {
    if types.len() <= 3 {
        return Ok(SqlType::Void);
    }
    let types: Vec<String> = types.iter().map(ToString::to_string).collect();
    let message = format!("function pg_stat_statements_reset({}) does not exist", types.join(", "));
    Err(Error::new(SqlState::UNDEFINED_FUNCTION, message))
}

/// Resets the statistics that match `(userid, dbid, queryid)`. An argument that is 0 or omitted matches everything.
fn reset(context: &FunctionContext, args: &Args<'_>) -> Result<arrow::array::ArrayRef> {
    context.require_grant(RESET_OID, "pg_stat_statements_reset")?;
    let given = (0..args.count()).map(|place| args.int8(place)).collect::<Result<Vec<_>>>()?;
    let (mut done, mut patterns) = (Vec::with_capacity(args.rows()), Vec::new());
    for row in 0..args.rows() {
        if given.iter().any(|values| values.is_null(row)) {
            done.push(None);
            continue;
        }
        let wanted = |place: usize| given.get(place).map(|values| values.value(row)).filter(|id| *id != 0);
        let [role, database, shape] = [0, 1, 2].map(wanted);
        patterns.push(KeyPattern { role, database, shape });
        done.push(Some(""));
    }
    if let Some(backends) = context.session.backends.upgrade() {
        super::wait(reset_statements_everywhere(context.cluster(), &backends, &patterns).map(Ok))?;
    }
    Ok(Arc::new(StringArray::from(done)))
}
