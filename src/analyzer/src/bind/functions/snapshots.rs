//! The functions that need the snapshot of the statement that calls them: `pg_export_snapshot()` and `pg_current_snapshot()`.

use crate::bind::build::call;
use crate::bind::context::Binder;
use crate::bind::types::typing::Typing;
use arrow::array::{BinaryArray, StringArray};
use datafusion::logical_expr::{Expr, Volatility};
use quiver_backends::functions::wait;
use quiver_base::{Error, Result, SqlType};
use quiver_exec::QueryContext;
use quiver_functions::Function;
use quiver_types::snapshot::Snapshot;
use std::sync::Arc;

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let binder = typing.binder;
    let function = match name {
        _ if !args.is_empty() => return Ok(None),
        "pg_export_snapshot" => export(name, binder),
        "pg_current_snapshot" => current(name, SqlType::Snapshot, binder),
        "txid_current_snapshot" => current(name, SqlType::TxidSnapshot, binder),
        _ => return Ok(None),
    };
    binder.reads.note_snapshot();
    binder.use_function(name, None);
    Ok(Some(call(function, Vec::new())))
}

fn current(name: &str, ty: SqlType, binder: &Binder) -> Function {
    let moment =
        binder.state.config().get_extension::<QueryContext>().map(|statement| statement.view.moment());
    let outside = Error::unsupported(format!("{name}() outside of a query"));
    Function::new(name, Volatility::Stable, ty, move |args| {
        let running = wait(moment.as_ref().ok_or_else(|| outside.clone())?.running_transactions())?;
        let xmin = running.ids.first().copied().unwrap_or(running.next);
        let bytes = Snapshot { xmin, xmax: running.next, active: running.ids }.encode();
        Ok(Arc::new(BinaryArray::from_iter_values(std::iter::repeat_n(bytes, args.rows()))))
    })
}

fn export(name: &str, binder: &Binder) -> Function {
    // A prepared statement keeps its last plan, which must not keep old row versions alive.
    let statement = binder.state.config().get_extension::<QueryContext>();
    let snapshot = statement.map(|statement| statement.view.export().downgrade());
    let session = binder.session().clone();
    Function::new(name, Volatility::Volatile, SqlType::Text, move |args| {
        let snapshot = snapshot.as_ref().and_then(|snapshot| snapshot());
        let snapshot =
            snapshot.ok_or_else(|| Error::unsupported("pg_export_snapshot() outside of a query"))?;
        Ok(Arc::new(StringArray::from(vec![session.export_snapshot(snapshot)?; args.rows()])))
    })
}
