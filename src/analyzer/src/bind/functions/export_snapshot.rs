//! `pg_export_snapshot()`, which needs the snapshot of the statement that calls it.

use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use arrow::array::StringArray;
use datafusion::logical_expr::{Expr, Volatility};
use quiver_base::{Error, Result, SqlType};
use quiver_exec::QueryContext;
use quiver_functions::Function;
use std::sync::Arc;

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if name != "pg_export_snapshot" || !args.is_empty() {
        return Ok(None);
    }
    let binder = typing.binder;
    binder.reads.note_snapshot();
    binder.use_function(name, None);
    // A prepared statement keeps its last plan, which must not keep old row versions alive.
    let statement = binder.state.config().get_extension::<QueryContext>();
    let snapshot = statement.map(|statement| statement.view.export().downgrade());
    let session = binder.session().clone();
    let function = Function::new(name, Volatility::Volatile, SqlType::Text, move |args| {
        let snapshot = snapshot.as_ref().and_then(|snapshot| snapshot());
        let snapshot =
            snapshot.ok_or_else(|| Error::unsupported("pg_export_snapshot() outside of a query"))?;
        Ok(Arc::new(StringArray::from(vec![session.export_snapshot(snapshot)?; args.rows()])))
    });
    Ok(Some(call(function, Vec::new())))
}
