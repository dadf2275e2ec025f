//! Rebuilds the indexes whose functions or row types have changed, so that a query has the same result with and without them.

use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, IndexId, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, Database, Table};
use std::collections::{BTreeMap, BTreeSet};

pub(super) async fn renew(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    renew_for_functions(ctx, before).await?;
    renew_for_fields(ctx, before).await
}

/// An expression such as `c::text` or `c IS NOT NULL` has another value once the type of `c` has gained a field.
async fn renew_for_fields(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    fn count_fields(ty: &SqlType) -> usize {
        let SqlType::Record(row) = ty.leaf() else { return 0 };
        row.fields.iter().map(|(_, ty)| 1 + count_fields(ty)).sum()
    }
    let (now, mut tables, mut new_ids) = (ctx.txn.database(), Vec::new(), BTreeMap::new());
    let stored = ctx.txn.statement_edits().iter().filter_map(|edit| match edit {
        CatalogEdit::PutTable(_, table) => Some(table.id),
        _ => None,
    });
    for id in BTreeSet::from_iter(stored) {
        let Some((old, new)) = before.tables.get(&id).zip(now.tables.get(&id)) else { continue };
        let columns = old.columns.iter().zip(&new.columns);
        let extended =
            columns.filter(|(old, new)| (1..count_fields(&new.ty)).contains(&count_fields(&old.ty)));
        let (extended, known): (Vec<_>, _) = (extended.map(|(_, new)| new.id).collect(), new_ids.len());
        for index in &new.indexes {
            if index.texts().flat_map(|it| &it.columns).any(|it| extended.contains(it)) {
                new_ids.insert(index.id, IndexId(ctx.txn.new_oid()));
            }
        }
        tables.extend((new_ids.len() > known).then(|| Table::clone(new)));
    }
    crate::ddl::text_search::rebuild_indexes(ctx, tables, new_ids, "type").await
}

async fn renew_for_functions(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let now = ctx.txn.database();
    // A function's body may have a conversion that a new cast replaces. That is refused when the body is bound again.
    let has_new_cast = now.casts().any(|(oid, _)| !before.objects.contains_key(&oid));
    if !has_new_cast
        && now.routines.ptr_eq(&before.routines)
        && now.text_search.ptr_eq(&before.text_search)
        && now.types.ptr_eq(&before.types)
        && now.schemas.ptr_eq(&before.schemas)
    {
        return Ok(());
    }
    let (mut tables, mut new_ids) = (Vec::new(), BTreeMap::new());
    for table in now
        .tables
        .values()
        .filter(|it| it.indexes.iter().flat_map(|it| it.texts()).any(|it| it.routines.is_some()))
    {
        let mut changed = Table::clone(table);
        for (index, old) in changed.indexes.iter_mut().zip(&table.indexes) {
            let keys = index.columns.iter_mut().filter_map(|key| key.expression.as_mut());
            for text in keys.chain(&mut index.predicate).filter(|it| {
                it.routines.as_ref().is_some_and(|it| has_new_cast || it.may_differ(before, &now))
            }) {
                crate::ddl::index::key::copy_routines(ctx, table, text).map_err(|error| {
                    let state = match error.state() {
                        SqlState::UNDEFINED_OBJECT | SqlState::UNDEFINED_FUNCTION => {
                            SqlState::DEPENDENT_OBJECTS_STILL_EXIST
                        }
                        state => state,
                    };
                    Error::new(state, format!("cannot rebuild index \"{}\" after this change", old.name))
                        .with_detail(error.message())
                })?;
            }
            if index != old {
                new_ids.insert(old.id, IndexId(ctx.txn.new_oid()));
            }
        }
        tables.extend((changed.indexes != table.indexes).then_some(changed));
    }
    crate::ddl::text_search::rebuild_indexes(ctx, tables, new_ids, "function").await
}
