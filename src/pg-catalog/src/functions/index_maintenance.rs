//! The functions with which maintenance jobs bring brin and gin indexes up to date. These indexes have no summaries and no
//! pending list, so the functions check their arguments and report that nothing was left to do.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, find_index, int, missing, oid, text};
use crate::context::names;
use crate::deparse::access_method;
use quiver_base::{Error, Result, SqlState};

pub(super) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("brin_summarize_new_values", Returns::Int4, |context, args| {
        checked(context, args, "BRIN", Value::Int(0))
    }),
    ("brin_summarize_range", Returns::Int4, |context, args| checked(context, args, "BRIN", Value::Int(0))),
    ("brin_desummarize_range", Returns::Void, |context, args| {
        checked(context, args, "BRIN", Value::Text(String::new()))
    }),
    ("gin_clean_pending_list", Returns::Int8, |context, args| checked(context, args, "GIN", Value::Int(0))),
];

/// Returns `result` if the arguments are an index with this method that the role owns, and perhaps a block number.
fn checked(context: &CatalogContext, args: Arguments<'_>, method: &str, result: Value) -> Result<Value> {
    if args.iter().any(|it| it.is_null()) {
        return Ok(Value::Null);
    }
    if let Some(block) = int(args, 1).filter(|it| u32::try_from(*it).is_err()) {
        return Err(Error::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("block number out of range: {block}"),
        ));
    }
    let written = args.first().map(ToString::to_string).unwrap_or_default();
    let oid = match (oid(args, 0), text(args, 0)) {
        (None, Some(name)) => names::regclass(context, name)?,
        (oid, _) => oid,
    };
    let relation = oid.and_then(|oid| names::relation(context, oid));
    let (_, name) = relation.ok_or_else(|| missing(SqlState::UNDEFINED_TABLE, "relation", &written))?;
    let is_not =
        |kind: &str| Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not {kind} index"));
    let (table, index) = oid.and_then(|oid| find_index(context, oid)).ok_or_else(|| is_not("an"))?;
    if table.is_partitioned() || !access_method(index).eq_ignore_ascii_case(method) {
        return Err(is_not(&format!("a {method}")));
    }
    if !context.access().has_privileges_of(table.owner) {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of index {name}")));
    }
    Ok(result)
}
