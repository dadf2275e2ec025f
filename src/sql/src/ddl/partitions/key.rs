//! PARTITION BY: binds the partition key of a new table, and checks that unique indexes include it.

use crate::ddl::constraint::TableMaker;
use crate::ddl::index::class::{Method, key_class};
use crate::ddl::index::key;
use crate::ddl::tables::collations::{check_partition_key, stored_name};
use crate::ddl::tables::column_checks::is_system_column;
use datafusion::sql::sqlparser::ast::Expr;
use quiver_analyzer::bind::{Binder, Clause};
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState};
use quiver_catalog::{
    Column, ConstraintKind, KeyColumn, PartitionStrategy, Partitioning, Table, is_partition_key_type,
};
use quiver_parser::ddl::{self, CreateTable, PartitionKey};
use quiver_parser::folded;
use quiver_types::catalog::Collation;
use quiver_types::without_modifier;

const KEYS_MAX: usize = 32;

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// Makes a new table, whose columns are all known, a partitioned one if its statement has PARTITION BY.
pub(in crate::ddl) fn partition_by(
    ctx: &StatementContext<'_>,
    maker: &mut TableMaker,
    create: &CreateTable,
) -> Result<()> {
    let Some(by) = &create.partition_by else { return Ok(()) };
    if !create.parameters.is_empty() {
        return Err(no_storage_parameters());
    }
    let strategy = match by.strategy {
        ddl::PartitionStrategy::Range => PartitionStrategy::Range,
        ddl::PartitionStrategy::List => PartitionStrategy::List,
        ddl::PartitionStrategy::Hash => PartitionStrategy::Hash,
    };
    if by.keys.len() > KEYS_MAX {
        let message = format!("cannot partition using more than {KEYS_MAX} columns");
        return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    if strategy == PartitionStrategy::List && by.keys.len() > 1 {
        return Err(invalid("cannot use \"list\" partition strategy with more than one column"));
    }
    let keys = by.keys.iter().map(|key| bind_key(ctx, maker, key, strategy)).collect::<Result<_>>()?;
    maker.table.partitioning = Some(Box::new(Partitioning { strategy, keys, invalid_indexes: Vec::new() }));
    maker.table.shards.clear();
    Ok(())
}

pub(super) fn no_storage_parameters() -> Error {
    Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot specify storage parameters for a partitioned table")
        .with_hint("Specify storage parameters for its leaf partitions instead.")
}

fn bind_key(
    ctx: &StatementContext<'_>,
    maker: &TableMaker,
    written: &PartitionKey,
    strategy: PartitionStrategy,
) -> Result<KeyColumn> {
    let mut key = bind_value(ctx, maker, &written.expr)?;
    let ty = maker.table.type_of_key(&key);
    let method = if strategy == PartitionStrategy::Hash { Method::Hash } else { Method::BTree };
    key.class = key_class(method, written.class.as_ref(), &ty)?;
    if !is_partition_key_type(&ty, strategy) || ty.defined_range().is_some() {
        return Err(Error::unsupported(format!("partitioning by values of type {}", without_modifier(&ty))));
    }
    check_partition_key(ctx, &maker.table, written, strategy)?;
    if let Some(name) = &written.collation {
        let own =
            maker.table.columns.iter().find(|it| it.id == key.column).and_then(|it| it.collation.as_ref());
        key.collation = stored_name(ctx, name, &ty)?.filter(|name| Some(name) != own);
        if key.collation.as_deref().is_some_and(|it| Collation::named(it).is_none()) {
            return Err(Error::unsupported("a user-defined collation in a partition key"));
        }
        // The stored name would not follow a rename.
        if Collation::oid_of(key.collation.as_deref()) >= quiver_catalog::FIRST_USER_OID {
            return Err(Error::unsupported("a user-defined collation in a partition key"));
        }
    }
    Ok(key)
}

fn bind_value(ctx: &StatementContext<'_>, maker: &TableMaker, mut expr: &Expr) -> Result<KeyColumn> {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    if let Expr::Identifier(name) = expr {
        return key_column(maker, &folded(name)).map(|column| KeyColumn::ascending(column.id));
    }
    let (bound, schema) = key::bound(ctx, &maker.table, expr, Clause::IndexExpression).map_err(|error| {
        Error::new(error.state(), error.message().replace("index expression", "partition key expression"))
    })?;
    let read = bound.column_refs().into_iter().map(|column| Ok(key_column(maker, &column.name)?.id));
    let mut columns = read.collect::<Result<Vec<ColumnId>>>()?;
    if columns.is_empty() {
        return Err(invalid("cannot use constant expression as partition key"));
    }
    columns.sort_unstable();
    let ty = Binder::new(ctx, &[]).type_of(&bound, &schema)?;
    let ty = if matches!(expr, Expr::Cast { .. }) { ty } else { without_modifier(&ty) };
    let mut text = key::stored(ctx, &maker.table, expr, ty, columns)?;
    // Rows would be in the wrong partitions after the object has been altered.
    if text.routines.take().is_some_and(|it| !it.routines.is_empty()) {
        return Err(Error::unsupported("a user-defined function in a partition key"));
    }
    if text.text_search.is_some() {
        return Err(Error::unsupported("a partition key with a text search object that is not built in"));
    }
    Ok(KeyColumn { expression: Some(text), ..KeyColumn::ascending(ColumnId(0)) })
}

fn key_column<'a>(maker: &'a TableMaker, name: &str) -> Result<&'a Column> {
    match maker.column(name) {
        Some(column) if column.generated.is_some() => {
            Err(invalid("cannot use generated column in partition key")
                .with_detail(format!("Column \"{name}\" is a generated column.")))
        }
        Some(column) => Ok(column),
        None if is_system_column(name) => {
            Err(invalid(format!("cannot use system column \"{name}\" in partition key")))
        }
        None => {
            let message = format!("column \"{name}\" named in partition key does not exist");
            Err(Error::new(SqlState::UNDEFINED_COLUMN, message))
        }
    }
}

/// The columns that a table's partition key reads.
pub(in crate::ddl) fn key_columns(table: &Table) -> impl Iterator<Item = ColumnId> {
    let of_key =
        |key: &KeyColumn| key.expression.as_ref().map_or(vec![key.column], |text| text.columns.clone());
    table.partition_keys().iter().flat_map(of_key)
}

/// Fails with 0A000 for a unique index that lacks a column of the partition key. Each partition checks only its own rows, so
/// equal keys must land in the same partition. Exclusion constraints and NO INHERIT are refused, as in PostgreSQL 16.
pub(super) fn check_constraints(table: &Table) -> Result<()> {
    if table.constraints.iter().any(|it| matches!(it.kind, ConstraintKind::Check { no_inherit: true, .. })) {
        let message = format!("cannot add NO INHERIT constraint to partitioned table \"{}\"", table.name);
        return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if table.exclusions().next().is_some() {
        let message = "exclusion constraints are not supported on partitioned tables";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    for index in table.indexes.iter().filter(|index| index.unique) {
        let is_primary =
            table.constraints.iter().any(|it| it.kind == ConstraintKind::PrimaryKey { index: index.id });
        let kind = if is_primary { "PRIMARY KEY" } else { "UNIQUE" };
        for key in table.partition_keys() {
            if key.expression.is_some() {
                let message = format!("unsupported {kind} constraint with partition key definition");
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(format!(
                    "{kind} constraints cannot be used when partition keys include expressions."
                )));
            }
            if index.columns.iter().all(|own| own.column != key.column) {
                let message = "unique constraint on partitioned table must include all partitioning columns";
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(format!(
                    "{kind} constraint on table \"{}\" lacks column \"{}\" which is part of the partition key.",
                    table.name,
                    table.columns[usize::from(key.column.0) - 1].name
                )));
            }
        }
    }
    Ok(())
}
