//! Creates the table of RESTORE TABLE, with the backed-up table's definition under a new name.

use crate::ddl::names::{choose, creation_schema, is_taken, split};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, IndexId, Result, SqlState, TableId};
use quiver_catalog::{CatalogEdit, ConstraintKind, Table, enum_within};
use quiver_pg_catalog::dependencies::type_of_routine;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Makes an empty table with the columns, checks and indexes of one that a backup has. As with LIKE, it has no foreign keys, and no sequences.
/// It is never partitioned.
pub(crate) async fn create_restored(
    ctx: &mut StatementContext<'_>,
    source: &Table,
    name: &ObjectName,
) -> Result<Arc<Table>> {
    loop {
        let split = split(ctx, name)?;
        let schema = creation_schema(ctx, &split)?;
        if is_taken(&ctx.txn.database(), schema.id, &split.name) {
            let message = format!("relation \"{}\" already exists", split.name);
            return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
        }
        let mut table = Table {
            id: TableId(ctx.txn.new_oid()),
            schema: schema.id,
            name: split.name,
            owner: ctx.current_role(),
            shards: ctx.txn.new_shards(schema.id, source.shards.len().max(1)),
            version: 0,
            referrers: Vec::new(),
            disabled_foreign_keys: Vec::new(),
            triggers: Vec::new(),
            partitioning: None,
            partition_of: None,
            ..source.clone()
        };
        for column in &mut table.columns {
            column.default = column.default.take().filter(|default| default.sequence.is_none());
            (column.identity, column.missing) = (None, None);
        }
        let table = own_parts(ctx, table, &source.name)?;
        let table = Arc::new(table);
        let before = ctx.txn.database();
        let mut outcome = ctx.txn.edit(vec![CatalogEdit::PutTable(before.id, table.clone())]).await;
        if outcome.is_ok() {
            outcome = crate::ddl::dependencies::record(ctx, &before).await;
        }
        if !ctx.txn.restart_if_catalog_changed().await? {
            return outcome.map(|()| ctx.txn.database().tables.get(&table.id).cloned().unwrap_or(table));
        }
    }
}

/// The name of an index or a partition without that of its table, short enough to follow the name of another table.
pub(in crate::ddl) fn suffix_of<'a>(name: &'a str, table: &str) -> &'a str {
    const BYTES_MAX: usize = 50;
    let suffix = name.strip_prefix(table).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name);
    &suffix[..suffix.floor_char_boundary(BYTES_MAX)]
}

/// Gives the table's indexes and constraints new OIDs, renames the indexes after the new table, and omits the foreign keys. Fails
/// with 42704 if a column's user-defined type has changed or no longer exists.
pub(in crate::ddl) fn own_parts(
    ctx: &mut StatementContext<'_>,
    mut table: Table,
    old_name: &str,
) -> Result<Table> {
    let database = ctx.txn.database();
    for column in table.columns.iter_mut().filter(|column| !column.dropped) {
        let is_lost = |oid| type_of_routine(&database, oid).is_none_or(|it| it != *column.ty.leaf());
        if enum_within(&column.ty).is_some_and(|oid| !database.types.contains_key(&oid))
            || quiver_catalog::row_within(&column.ty).is_some_and(is_lost)
        {
            let message = format!("the type of column \"{}\" has changed or does not exist", column.name);
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message).with_hint(
                "Restore the whole backup into a separate data directory, and copy the table from there.",
            ));
        }
        if let Some(renewed) = database.renewed_type(&column.ty) {
            column.ty = renewed;
        }
        column.domain =
            column.domain.filter(|oid| database.domains.contains_key(&quiver_catalog::domain_of(*oid)));
    }
    crate::ddl::text_search::renew_copies(&database, &mut table)?;
    let clustered = table.clustered_index().map(|index| index.id);
    let mut ids: BTreeMap<IndexId, IndexId> = BTreeMap::new();
    let mut names: BTreeMap<IndexId, String> = BTreeMap::new();
    for index in &mut table.indexes {
        let end = suffix_of(&index.name, old_name).to_owned();
        let is_used =
            |name: &str| is_taken(&database, table.schema, name) || names.values().any(|taken| taken == name);
        index.name = choose(&table.name, "", &end, is_used);
        let id = IndexId(ctx.txn.new_oid());
        ids.insert(index.id, id);
        index.id = id;
        names.insert(id, index.name.clone());
    }
    crate::ddl::policy::adopt_restored(ctx, &mut table);
    table.options.retain(|(name, _)| {
        name != quiver_catalog::MATERIALIZED_OPTION && name != quiver_catalog::OF_TYPE_OPTION
    });
    let clustered = clustered.and_then(|old| ids.get(&old)).map(|id| id.0.to_string());
    super::storage::put(&mut table, quiver_catalog::CLUSTERED_OPTION.to_owned(), clustered.as_deref());
    table.constraints.retain(|constraint| !matches!(constraint.kind, ConstraintKind::ForeignKey(_)));
    for constraint in &mut table.constraints {
        constraint.id = ctx.txn.new_oid();
        if let Some(index) = constraint.kind.own_index_mut() {
            *index = ids.get(index).copied().unwrap_or(*index);
            constraint.name = names.get(index).cloned().unwrap_or_default();
        }
    }
    Ok(table)
}
