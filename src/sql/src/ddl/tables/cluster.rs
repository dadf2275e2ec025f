//! CLUSTER, which rewrites a table in the order of an index, and the mark by which a table remembers that index.

use super::alter::refuse_pending;
use super::retype::{move_rows, rewrite};
use crate::ddl::constraint::TableMaker;
use crate::ddl::done;
use crate::ddl::names::{is_taken, split, table};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, TableLock};
use quiver_catalog::{CLUSTERED_OPTION, Index, IndexMethod, Securable, Table};
use quiver_parser::folded;
use std::sync::Arc;

/// CLUSTER. Of several tables or partitions, it skips those that the role does not own.
pub(in crate::ddl) async fn cluster(
    ctx: &mut StatementContext<'_>,
    name: Option<&ObjectName>,
    index: Option<&Ident>,
) -> Result<Outcome> {
    let (database, access) = (ctx.txn.database(), crate::privileges::access(ctx));
    let named = name.map(|name| table(ctx, &split(ctx, name)?)).transpose()?;
    let root =
        named.as_ref().map(|it| ordering_index(ctx, it, index).map(|index| (it.id, index.id))).transpose()?;
    if ctx.in_block && named.as_ref().is_none_or(|it| it.is_partitioned()) {
        return Err(Error::new(
            SqlState::ACTIVE_SQL_TRANSACTION,
            "CLUSTER cannot run inside a transaction block",
        ));
    }
    for table in named.map_or_else(|| database.tables.values().cloned().collect(), |it| database.leaves(&it))
    {
        let id = match root {
            Some((root, index)) if root == table.id => Some(index),
            Some((root, index)) => database.inherited_index(&table, root, index),
            None => table.clustered_index().map(|index| index.id),
        };
        if let Some(index) = table.indexes.iter().find(|it| Some(it.id) == id)
            && database.protected(Securable::Relation(table.id)).is_some_and(|it| access.may_alter(&it))
        {
            sort(ctx, &table, index).await?;
        }
    }
    done("CLUSTER")
}

async fn sort(ctx: &mut StatementContext<'_>, table: &Arc<Table>, index: &Index) -> Result<()> {
    refuse_pending(ctx, table, "CLUSTER")?;
    ctx.txn.lock_table(table.id, TableLock::AccessExclusive).await?;
    ctx.txn.delete_expired(table).await?;
    let mut maker = TableMaker::new(ctx, Table::clone(table));
    super::storage::put(&mut maker.table, CLUSTERED_OPTION.to_owned(), Some(&index.id.0.to_string()));
    let before = move_rows(ctx, &mut maker, &[]);
    let edits = maker.finish(ctx);
    ctx.txn.edit(edits).await?;
    let table = ctx.txn.database().tables.get(&table.id).cloned();
    rewrite(ctx, before, &table.ok_or_else(|| Error::internal("a table is gone"))?, &[], Some(index)).await
}

/// CLUSTER ON an index, or SET WITHOUT CLUSTER.
pub(super) fn mark(ctx: &StatementContext<'_>, table: &mut Table, name: Option<&Ident>) -> Result<()> {
    let oid = name.map(|_| ordering_index(ctx, table, name).map(|it| it.id.0.to_string())).transpose()?;
    if oid.is_some() && table.is_partitioned() {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot mark index clustered in partitioned table",
        ));
    }
    super::storage::put(table, CLUSTERED_OPTION.to_owned(), oid.as_deref());
    Ok(())
}

/// The index of a table that has a name.
pub(in crate::ddl) fn own_index<'a>(
    ctx: &StatementContext<'_>,
    table: &'a Table,
    name: &str,
) -> Result<&'a Index> {
    let (found, of) = (table.indexes.iter().find(|index| index.name == name), &table.name);
    found.ok_or_else(|| match is_taken(&ctx.txn.database(), table.schema, name) {
        true => {
            Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not an index for table \"{of}\""))
        }
        false => Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("index \"{name}\" for table \"{of}\" does not exist"),
        ),
    })
}

/// The named index, which must give an order to all rows, or else the marked one.
fn ordering_index<'a>(
    ctx: &StatementContext<'_>,
    table: &'a Table,
    name: Option<&Ident>,
) -> Result<&'a Index> {
    let Some(name) = name.map(folded) else {
        let message = format!("there is no previously clustered index for table \"{}\"", table.name);
        return table.clustered_index().ok_or_else(|| Error::new(SqlState::UNDEFINED_OBJECT, message));
    };
    let index = own_index(ctx, table, &name)?;
    let problem = if !matches!(index.method, IndexMethod::BTree | IndexMethod::Gist) {
        format!("index \"{name}\" because access method does not support clustering")
    } else if index.predicate.is_some() {
        format!("partial index \"{name}\"")
    } else if !table.is_valid_index(index.id) {
        format!("invalid index \"{name}\"")
    } else {
        return Ok(index);
    };
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot cluster on {problem}")))
}
