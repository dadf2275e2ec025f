//! `pg_prewarm()`, which downloads a table or an index from a remote store into the cache of this node.

use super::session::FunctionContext;
use arrow::array::{Array, Int64Array};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, IndexId, Result, SqlState, SqlType, TableId, interruptible};
use quiver_catalog::{Privileges, Securable};
use quiver_functions::{Args, Function};
use std::sync::Arc;

/// The result is a number of pages of PostgreSQL's size.
const PAGE_BYTES: u64 = 8_192;

/// The analyser passes all five arguments.
pub(super) fn function(context: Arc<FunctionContext>) -> Function {
    Function::new("pg_prewarm", Volatility::Volatile, SqlType::Int8, move |args| {
        let pages = (0..args.rows()).map(|row| prewarm(&context, relation(args, row)?));
        Ok(Arc::new(Int64Array::from(pages.collect::<Result<Vec<i64>>>()?)))
    })
}

/// Checks the arguments of one call, and returns the oid of its relation.
fn relation(args: &Args<'_>, row: usize) -> Result<u32> {
    let invalid = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    for (at, name) in ["relation", "prewarm type", "relation fork"].into_iter().enumerate() {
        if args.array(at).is_null(row) {
            return Err(invalid(format!("{name} cannot be null")));
        }
    }
    if !matches!(args.text(1)?.value(row), "prefetch" | "read" | "buffer") {
        return Err(invalid("invalid prewarm type".to_owned())
            .with_hint("Valid prewarm types are \"prefetch\", \"read\", and \"buffer\"."));
    }
    match args.text(2)?.value(row) {
        "main" => {}
        fork @ ("fsm" | "vm" | "init") => {
            return Err(invalid(format!("fork \"{fork}\" does not exist for this relation")));
        }
        _ => return Err(invalid("invalid fork name".to_owned())),
    }
    if args.array(3).is_valid(row) || args.array(4).is_valid(row) {
        return Err(Error::unsupported("pg_prewarm with a range of blocks"));
    }
    u32::try_from(args.int8(0)?.value(row)).map_err(|_| invalid("invalid relation".to_owned()))
}

fn prewarm(context: &FunctionContext, oid: u32) -> Result<i64> {
    let database = &context.database;
    let of_table = database.tables.get(&TableId(oid)).map(|table| (table, None));
    let of_index = || database.index(IndexId(oid)).map(|(table, _)| (table, Some(IndexId(oid))));
    let Some((table, index)) = of_table.or_else(of_index).filter(|(table, _)| !table.is_partitioned()) else {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("relation with OID {oid} does not have storage"),
        ));
    };
    context.access().require(Securable::Relation(table.id), Privileges::SELECT)?;
    let load = || context.cluster().replica().prewarm(table, index);
    let bytes = quiver_exec::off_the_runtime(|| interruptible(Some(context.session.interrupt.flag()), load))?;
    Ok(i64::try_from(bytes.div_ceil(PAGE_BYTES)).unwrap_or(i64::MAX))
}
