//! The arguments and results of the functions that read the catalog.

use super::CatalogContext;
use super::fixed_rows::rows_with;
use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use quiver_base::numeric::Numerics;
use quiver_base::{Error, IndexId, Result, SqlState, TableId};
use quiver_catalog::{Index, Table};
use quiver_types::catalog::fixed;
use std::sync::Arc;

/// Arguments of one call, NULLs included.
pub(crate) type Arguments<'a> = &'a [ScalarValue];

/// The implementation of a catalog function.
pub(crate) type Body = fn(&CatalogContext, Arguments<'_>) -> Result<Value>;

/// The result of one call.
pub(crate) enum Value {
    Null,
    Bool(bool),
    Int(i64),
    Text(String),
    /// Microseconds since 1970.
    Time(i64),
    Bools(Vec<bool>),
    Ints(Vec<i64>),
    Texts(Vec<String>),
    /// The items of an array of any type.
    Items(ArrayRef),
}

/// The return type of a catalog function.
#[derive(Clone, Copy)]
pub(crate) enum Returns {
    Bool,
    Int8,
    Void,
    Int4,
    Text,
    Name,
    Regclass,
    Regtype,
    Regproc,
    Regnamespace,
    Regrole,
    Regprocedure,
    Regoper,
    Regoperator,
    Oid,
    Timestamptz,
    Bools,
    Oids,
    Int4s,
    Regclasses,
    Texts,
}

/// Reads an argument as an oid, from a number or from digits in text.
pub(crate) fn oid(args: Arguments<'_>, position: usize) -> Option<u32> {
    match args.get(position)? {
        ScalarValue::Int16(it) => u32::try_from((*it)?).ok(),
        ScalarValue::Int32(it) => u32::try_from((*it)?).ok(),
        ScalarValue::Int64(it) => u32::try_from((*it)?).ok(),
        ScalarValue::UInt32(it) => *it,
        ScalarValue::UInt64(it) => u32::try_from((*it)?).ok(),
        ScalarValue::Utf8(it) | ScalarValue::Utf8View(it) | ScalarValue::LargeUtf8(it) => {
            it.as_ref()?.trim().parse().ok()
        }
        _ => None,
    }
}

/// An integer argument.
pub(crate) fn int(args: Arguments<'_>, position: usize) -> Option<i64> {
    match args.get(position)? {
        ScalarValue::Int16(it) => it.map(i64::from),
        ScalarValue::Int32(it) => it.map(i64::from),
        ScalarValue::Int64(it) => *it,
        ScalarValue::UInt64(it) => it.and_then(|it| i64::try_from(it).ok()),
        numeric @ (ScalarValue::Decimal128(..)
        | ScalarValue::Decimal256(..)
        | ScalarValue::LargeBinary(_)) => Numerics::new(&numeric.to_array().ok()?).ok()?.get(0)?.to_i64(),
        _ => None,
    }
}

/// A text argument.
pub(crate) fn text(args: Arguments<'_>, position: usize) -> Option<&str> {
    match args.get(position)? {
        ScalarValue::Utf8(it) | ScalarValue::Utf8View(it) | ScalarValue::LargeUtf8(it) => it.as_deref(),
        _ => None,
    }
}

pub(crate) fn user_table(context: &CatalogContext, oid: u32) -> Option<&Arc<Table>> {
    context.database.tables.get(&TableId(oid))
}

pub(crate) fn find_index(context: &CatalogContext, oid: u32) -> Option<(&Table, &Index)> {
    context.database.index(IndexId(oid)).map(|(table, at)| (table.as_ref(), &table.indexes[at]))
}

/// Whether a fixed object is visible. Those in `pg_catalog` are, and so are the extension's in `public`, which is assumed to be
/// in the search path.
pub(crate) fn is_visible(args: Arguments<'_>, catalog: &str, schema_column: &str) -> Result<Value> {
    let (Some(oid), Some(table)) = (oid(args, 0), fixed().tables.get(catalog)) else {
        return Ok(Value::Null);
    };
    let oid = oid.to_string();
    let row = rows_with(catalog, "oid", &oid).next();
    let hidden = quiver_base::INFORMATION_SCHEMA.to_string();
    Ok(row.map_or(Value::Null, |row| Value::Bool(table.value(row, schema_column) != Some(&hidden))))
}

/// `kind "name" does not exist`.
pub(crate) fn missing(state: SqlState, kind: &str, name: &str) -> Error {
    Error::new(state, format!("{kind} \"{name}\" does not exist"))
}
