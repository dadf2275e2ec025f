//! Brings indexes up to date after a statement has changed text search objects or their schemas. An index is rebuilt if its keys would now
//! be computed differently, so that a query has the same result with and without the index.

use super::references::{BM25_OPTION, bm25_configuration, copy_for, stored_name};
use crate::ddl::comment::PG_CLASS;
use crate::ddl::tables::create::put;
use quiver_analyzer::context::StatementContext;
use quiver_base::TextSearchKind;
use quiver_base::{Error, IndexId, Result, SqlState};
use quiver_catalog::{CatalogEdit, Database, IndexMethod, Table};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Gives the options of bm25 indexes the current names of their configurations.
fn rename_options(before: &Database, now: &Database, table: &mut Table) {
    let kind = TextSearchKind::Configuration;
    let options = table.indexes.iter_mut().flat_map(|index| &mut index.options);
    for (_, name) in options.filter(|(option, _)| option == BM25_OPTION) {
        if let Some(new) =
            before.text_search_oid(kind, &[], name).ok().and_then(|oid| stored_name(now, kind, oid))
        {
            *name = new;
        }
    }
}

/// Gives the indexes of a table the database's text search objects as they are now. Returns the indexes whose keys are out of date.
pub(in crate::ddl) fn renew_copies(database: &Database, table: &mut Table) -> Result<Vec<IndexId>> {
    let mut outdated = Vec::new();
    for index in &mut table.indexes {
        let mut is_current = true;
        let keys = index.columns.iter_mut().filter_map(|key| key.expression.as_mut());
        for text in keys.chain(&mut index.predicate) {
            let Some(copy) = &text.text_search else { continue };
            is_current &= copy.is_current(&database.text_search);
            text.text_search = copy_for(database, &table.columns, &text.sql, &text.columns)?;
        }
        if let Some(name) = bm25_configuration(index) {
            let oid = database.text_search_oid(TextSearchKind::Configuration, &[], name)?;
            let configuration = database.text_search.configuration(oid)?;
            if let IndexMethod::Bm25(own) = &mut index.method
                && own.configuration != *configuration
            {
                Arc::make_mut(own).configuration = Arc::unwrap_or_clone(configuration);
                is_current = false;
            }
        }
        outdated.extend((!is_current).then_some(index.id));
    }
    Ok(outdated)
}

/// Updates indexes after text search objects have changed. `before` is the database before the statement.
pub(in crate::ddl) async fn renew_indexes(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let now = ctx.txn.database();
    let may_have_moved = !now.text_search.is_empty() && !now.schemas.ptr_eq(&before.schemas);
    if now.text_search.ptr_eq(&before.text_search) && !may_have_moved {
        return Ok(());
    }
    // The files of an index go by its oid, so an index with a new oid is built from the rows when the transaction commits.
    let (mut tables, mut new_ids) = (Vec::new(), BTreeMap::new());
    for table in now.tables.values().filter(|table| table.may_use_text_search()) {
        let mut changed = Table::clone(table);
        rename_options(before, &now, &mut changed);
        for outdated in renew_copies(&now, &mut changed)? {
            new_ids.insert(outdated, IndexId(ctx.txn.new_oid()));
        }
        if changed.indexes != table.indexes {
            tables.push(changed);
        }
    }
    rebuild_indexes(ctx, tables, new_ids, "text search objects").await
}

/// Stores changed tables, and gives the outdated indexes among them their new oids. `cause` names what has changed.
pub(in crate::ddl) async fn rebuild_indexes(
    ctx: &mut StatementContext<'_>,
    tables: Vec<Table>,
    new_ids: BTreeMap<IndexId, IndexId>,
    cause: &str,
) -> Result<()> {
    let (now, mut edits) = (ctx.txn.database(), Vec::new());
    for (old, new) in &new_ids {
        if let Some(comment) = now.comments.get(&(PG_CLASS, old.0, 0)) {
            edits.push(CatalogEdit::PutComment(now.id, (PG_CLASS, old.0, 0), None));
            edits.push(CatalogEdit::PutComment(now.id, (PG_CLASS, new.0, 0), Some(comment.clone())));
        }
    }
    for mut table in tables {
        renumber(&mut table, &new_ids);
        edits.push(put(ctx, table));
    }
    if !edits.is_empty() {
        ctx.txn.edit(edits).await?;
    }
    for id in new_ids.into_values() {
        check_rebuilt(ctx, id, cause).await?;
    }
    Ok(())
}

fn renumber(table: &mut Table, new_ids: &BTreeMap<IndexId, IndexId>) {
    let own = table.indexes.iter_mut().map(|index| &mut index.id);
    let links =
        table.partition_of.iter_mut().flat_map(|it| &mut it.indexes).flat_map(|(theirs, own)| [theirs, own]);
    let invalid = table.partitioning.iter_mut().flat_map(|it| &mut it.invalid_indexes);
    let enforcing = table.constraints.iter_mut().filter_map(|constraint| constraint.kind.own_index_mut());
    for id in own.chain(enforcing).chain(links).chain(invalid) {
        *id = new_ids.get(id).copied().unwrap_or(*id);
    }
}

/// Checks the rows of a table against an index that will be rebuilt, as CREATE INDEX does.
async fn check_rebuilt(ctx: &mut StatementContext<'_>, id: IndexId, cause: &str) -> Result<()> {
    let database = ctx.txn.database();
    let Some((table, position)) = database.index(id).filter(|(table, _)| !table.is_partitioned()) else {
        return Ok(());
    };
    let index = &table.indexes[position];
    let mut checked = crate::ddl::index::check_rows(ctx, table, &[id]).await;
    if checked.is_ok() && index.refuses_conflicts() {
        checked = crate::ddl::index::check_key(ctx, table, id).await;
    }
    let is_owner = crate::privileges::access(ctx).has_privileges_of(table.owner);
    checked.map_err(|error| {
        let message = format!("cannot rebuild index \"{}\" with the changed {cause}", index.name);
        match error.state() {
            // A row holds the oid of an object that has been dropped.
            SqlState::INTERNAL_ERROR if error.message().starts_with("cache lookup failed") => {
                Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_detail(format!("Rows of table \"{}\" still use the dropped object.", table.name))
            }
            // The error may quote a row that the role cannot read.
            state if !is_owner => Error::new(state, message),
            _ => error,
        }
    })
}
