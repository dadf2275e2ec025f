//! How large relations and databases are on disk and in memory, and the reading of sizes with units.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, find_index, missing, oid, text, user_table};
use crate::context::names;
use quiver_base::numeric::Numeric;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Database, Index, Table};
use quiver_cluster::Cluster;

/// The catalog functions that report and format sizes.
pub(crate) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("pg_relation_size", Returns::Int8, relation_size),
    ("pg_table_size", Returns::Int8, |context, args| sized(context, args, |size| size.own)),
    ("pg_indexes_size", Returns::Int8, |context, args| sized(context, args, |size| size.indexes)),
    ("pg_total_relation_size", Returns::Int8, |context, args| {
        sized(context, args, |size| size.own + size.indexes)
    }),
    ("pg_database_size", Returns::Int8, database_size),
    ("pg_tablespace_size", Returns::Int8, tablespace_size),
    ("pg_size_bytes", Returns::Int8, size_bytes),
];

/// PostgreSQL's page size, which clients use to convert page counts to bytes.
const PAGE_BYTES: u64 = 8_192;

/// The bytes of a relation, in whole pages. Estimates of row counts divide a size by that of a page, and then by `relpages`.
#[derive(Clone, Copy, Default)]
struct Size {
    /// The size of a table's rows, including those in memory, or of an index.
    own: u64,
    /// The size of a table's indexes.
    indexes: u64,
}

fn table_size(cluster: &Cluster, table: &Table) -> Size {
    let all = cluster.statistics().table_stats(table).bytes();
    let indexes = cluster.statistics().index_bytes(table);
    Size {
        own: in_pages(all.saturating_sub(indexes.values().sum())),
        indexes: indexes.into_values().map(in_pages).sum(),
    }
}

fn index_size(cluster: &Cluster, table: &Table, index: &Index) -> Size {
    Size {
        own: cluster.statistics().index_bytes(table).get(&index.id).copied().map_or(0, in_pages),
        indexes: 0,
    }
}

fn in_pages(bytes: u64) -> u64 {
    bytes.next_multiple_of(PAGE_BYTES)
}

/// The size of a relation given by oid or name; `None` if no relation has this oid.
fn size(context: &CatalogContext, args: Arguments<'_>) -> Result<Option<Size>> {
    let oid = match (oid(args, 0), text(args, 0)) {
        (Some(oid), _) => oid,
        (None, Some(name)) => names::regclass(context, name)?
            .ok_or_else(|| missing(SqlState::UNDEFINED_TABLE, "relation", name))?,
        (None, None) => return Ok(None),
    };
    if let Some(table) = user_table(context, oid) {
        return Ok(Some(table_size(context.cluster(), table)));
    }
    if let Some((table, index)) = find_index(context, oid) {
        return Ok(Some(index_size(context.cluster(), table, index)));
    }
    // Views, sequences and system relations have no files.
    Ok(names::relation(context, oid).map(|_| Size::default()))
}

fn sized(context: &CatalogContext, args: Arguments<'_>, part: impl Fn(Size) -> u64) -> Result<Value> {
    Ok(size(context, args)?.map_or(Value::Null, |size| bytes(part(size))))
}

fn bytes(bytes: u64) -> Value {
    Value::Int(i64::try_from(bytes).unwrap_or(i64::MAX))
}

fn relation_size(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    match text(args, 1) {
        None | Some("main") => sized(context, args, |size| size.own),
        Some("fsm" | "vm" | "init") => sized(context, args, |_| 0),
        Some(_) => Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "invalid fork name")
            .with_hint("Valid fork names are \"main\", \"fsm\", \"vm\", and \"init\".")),
    }
}

/// The number of pages that a table's rows would take.
pub(crate) fn table_pages(cluster: &Cluster, table: &Table) -> i64 {
    pages(table_size(cluster, table))
}

/// The number of pages that an index would take.
pub(crate) fn index_pages(cluster: &Cluster, table: &Table, index: &Index) -> i64 {
    pages(index_size(cluster, table, index))
}

fn pages(size: Size) -> i64 {
    i64::try_from(size.own / PAGE_BYTES).unwrap_or(i64::MAX)
}

fn database_bytes(cluster: &Cluster, database: &Database) -> u64 {
    let size = |table: &std::sync::Arc<Table>| table_size(cluster, table);
    database.tables.values().map(size).map(|size| size.own + size.indexes).sum()
}

fn database_size(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let (number, name) = (oid(args, 0), text(args, 0));
    let is_it = |database: &Database| match number {
        Some(oid) => oid == database.id.0,
        None => name == Some(database.name.as_str()),
    };
    if is_it(&context.database) {
        return Ok(bytes(database_bytes(context.cluster(), &context.database)));
    }
    match (context.catalog.databases.values().find(|database| is_it(database)), number, name) {
        (Some(database), ..) => Ok(bytes(database_bytes(context.cluster(), database))),
        (None, None, Some(name)) if !crate::context::templates::is_template(name) => {
            Err(missing(SqlState::INVALID_CATALOG_NAME, "database", name))
        }
        (None, None, Some(_)) => Ok(Value::Int(0)),
        (None, ..) => Ok(Value::Null),
    }
}

fn tablespace_size(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let is_default = match (oid(args, 0), text(args, 0)) {
        (Some(oid), _) => i64::from(oid) == crate::context::templates::PG_DEFAULT,
        (None, name) => name == Some("pg_default"),
    };
    let databases = context.catalog.databases.values().filter(|_| is_default);
    Ok(bytes(databases.map(|database| database_bytes(context.cluster(), database)).sum()))
}

/// `pg_size_bytes('1 MB')`.
fn size_bytes(_: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let Some(size) = text(args, 0) else { return Ok(Value::Null) };
    let invalid = || Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid size: \"{size}\""));
    let trimmed = size.trim();
    let end = trimmed.find(|c: char| !(c.is_ascii_digit() || ".-+eE".contains(c))).unwrap_or(trimmed.len());
    let (number, unit) = trimmed.split_at(end);
    let number = number.parse::<Numeric>().map_err(|error| match error.state() {
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE => error,
        _ => invalid(),
    })?;
    number.check_limits()?;
    let power = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" | "bytes" => 0,
        "kb" => 1,
        "mb" => 2,
        "gb" => 3,
        "tb" => 4,
        "pb" => 5,
        _ => {
            return Err(invalid()
                .with_detail(format!("Invalid size unit: \"{}\".", unit.trim()))
                .with_hint("Valid units are \"bytes\", \"B\", \"kB\", \"MB\", \"GB\", \"TB\", and \"PB\"."));
        }
    };
    let bytes = number.times(&Numeric::from(1024_i64.pow(power))).to_i64();
    bytes
        .map(Value::Int)
        .ok_or_else(|| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range"))
}
