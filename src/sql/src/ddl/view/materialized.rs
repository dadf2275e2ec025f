//! CREATE and REFRESH MATERIALIZED VIEW. The catalog holds the rows as a table and the query as a view with the same oid.

use crate::ddl::names::{creation_schema, is_taken, split, table_of_kind};
use crate::ddl::tables::create::{as_stored, create_table, fill, put};
use crate::ddl::{done, view};
use crate::dml::{RowChecks, row_at, take_rows};
use crate::outcome::Outcome;
use arrow::array::ArrayRef;
use arrow::row::{RowConverter, SortField};
use datafusion::sql::sqlparser::ast::ObjectName;
use futures::TryStreamExt;
use quiver_analyzer::bind::{Binder, BoundQuery};
use quiver_analyzer::context::StatementContext;
use quiver_base::TableLock;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, MATERIALIZED_OPTION, Table};
use quiver_cluster::{ConflictMode, RowRef};
use quiver_parser::ddl::{CreateTable, TableSource};
use quiver_settings::NestedSettings;
use quiver_types::from_datafusion;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

/// The lowest bit of an old row's digest is set until a new row matches it. Clearing it in the first such row keeps a list sorted.
const UNMATCHED: u128 = 1;

pub(in crate::ddl) async fn create(ctx: &mut StatementContext<'_>, create: &CreateTable) -> Result<Outcome> {
    const TAG: &str = "CREATE MATERIALIZED VIEW";
    let query =
        create.query.as_ref().ok_or_else(|| Error::internal("a materialized view without a query"))?;
    let TableSource::Query(tree) = &query.source else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"EXECUTE\""));
    };
    if view::reads_temporary(ctx, tree) {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "materialized views must not use temporary tables or views",
        ));
    }
    let name = split(ctx, &create.name)?;
    let schema = creation_schema(ctx, &name)?.id;
    let existed = is_taken(&ctx.txn.database(), schema, &name.name);
    // The query is defined first, because the new table could hide a relation that it names.
    let mut defined =
        view::define(ctx, (quiver_base::TableId(0), schema, &name.name), tree, &query.column_names)?;
    let mut empty = create.clone();
    empty.query.iter_mut().for_each(|it| it.with_data = false);
    create_table(ctx, &empty).await?;
    let Some(table) = ctx.txn.database().table_named(schema, &name.name).filter(|_| !existed).cloned() else {
        return done(TAG);
    };
    defined.id = table.id;
    let before = ctx.txn.database();
    ctx.txn.edit(vec![CatalogEdit::PutView(ctx.session.database_id, Arc::new(defined))]).await?;
    // The view needs the locks on its objects before it is filled.
    crate::ddl::dependencies::record(ctx, &before).await?;
    if query.with_data { replace(ctx, &table, true).await } else { done(TAG) }
}

pub(in crate::ddl) async fn refresh(
    ctx: &mut StatementContext<'_>,
    name: &ObjectName,
    concurrently: bool,
    with_data: bool,
) -> Result<Outcome> {
    let table = table_of_kind(ctx, &split(ctx, name)?, true)?;
    if concurrently {
        check_concurrent(&table, with_data)?;
    }
    ctx.txn.lock_table(table.id, TableLock::AccessExclusive).await?;
    // A refresh that this one has waited for must not be replaced by older rows.
    ctx.begin_statement().await?;
    // The owner wrote the query, so its functions must not run with the privileges of the role that refreshes the view.
    let owner = ctx.txn.catalog().roles.get(&table.owner).cloned();
    let owner =
        owner.ok_or_else(|| Error::unsupported("refreshing a materialized view of a predefined role"))?;
    let (mut settings, calls) = (NestedSettings::default(), ctx.calls.nested(Arc::default(), None));
    settings.enter(ctx.settings, &[], Some(&owner))?;
    let ctx = &mut ctx.nested(&settings.settings, &calls);
    let open = ctx.open_any_calls(true);
    let refreshed = if concurrently {
        apply_differences(ctx, &table).await
    } else {
        replace(ctx, &table, with_data).await.map(drop)
    };
    open.close(ctx);
    refreshed.and_then(|()| done("REFRESH MATERIALIZED VIEW"))
}

fn check_concurrent(table: &Table, with_data: bool) -> Result<()> {
    if !table.is_populated() {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "CONCURRENTLY cannot be used when the materialized view is not populated",
        ));
    }
    if !with_data {
        return Err(Error::new(
            SqlState::SYNTAX_ERROR,
            "CONCURRENTLY and WITH NO DATA options cannot be used together",
        ));
    }
    if table.indexes.iter().any(|it| it.unique && it.texts().next().is_none()) {
        return Ok(());
    }
    let message = format!("cannot refresh materialized view \"{}\" concurrently", table.name);
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(
        "Create a unique index with no WHERE clause on one or more columns of the materialized view.",
    ))
}

fn query_of(ctx: &StatementContext<'_>, table: &Table) -> Result<BoundQuery> {
    let view = ctx.txn.database().views.get(&table.id).cloned();
    let view = view.ok_or_else(|| Error::internal("a materialized view without a query"))?;
    Binder::new(ctx, &[]).bind_view(&view)
}

/// Gives the view new shards, and fills them unless it is to be left unpopulated.
async fn replace(ctx: &mut StatementContext<'_>, table: &Table, with_data: bool) -> Result<Outcome> {
    let mut emptied = Table { shards: ctx.txn.new_shards(table.schema, table.shards.len()), ..table.clone() };
    crate::ddl::tables::storage::put(
        &mut emptied,
        MATERIALIZED_OPTION.to_owned(),
        Some(&with_data.to_string()),
    );
    ctx.txn.edit(vec![put(ctx, emptied)]).await?;
    if with_data { fill(ctx, table.id, query_of(ctx, table)?).await } else { done("SELECT 0") }
}

/// Marks one of the sorted old rows that has a digest and no match yet. Returns whether there was one.
fn mark_match(old: &mut [(u128, RowRef)], digest: u128) -> bool {
    let at = old.partition_point(|(own, _)| *own < digest);
    let Some((own, _)) = old.get_mut(at).filter(|(own, _)| *own == digest) else { return false };
    *own &= !UNMATCHED;
    true
}

/// Writes only the rows that differ, so that the segments and indexes of the others stay.
async fn apply_differences(ctx: &mut StatementContext<'_>, table: &Arc<Table>) -> Result<()> {
    let (width, keys) = (table.columns.len(), [RandomState::new(), RandomState::new()]);
    let converter =
        RowConverter::new(table.columns.iter().map(|it| SortField::new(it.ty.arrow_type())).collect())?;
    // Rows are compared by 127 bits of a hash with a secret key, so that their values need not stay in memory.
    let digests = |columns: &[ArrayRef]| -> Result<Vec<u128>> {
        Ok(converter
            .convert_columns(&columns[..width])?
            .iter()
            .map(|row| {
                (u128::from(keys[0].hash_one(row)) << 64) | u128::from(keys[1].hash_one(row)) | UNMATCHED
            })
            .collect())
    };
    let mut old: Vec<(u128, RowRef)> = Vec::new();
    let (newest, mut added) = (Binder::of_newest(ctx), ctx.row_store("rows of a concurrent refresh"));
    let mut memory = ctx.memory.empty();
    let mut rows = newest.start(&newest.scan_with_places(table)?).await?;
    while let Some(batch) = rows.try_next().await.map_err(from_datafusion)? {
        memory.try_grow("rows of a concurrent refresh", batch.num_rows() * size_of::<(u128, RowRef)>())?;
        for (at, digest) in digests(batch.columns())?.into_iter().enumerate() {
            old.extend(row_at(&batch, [width, width + 1], at).map(|row| (digest, row)));
        }
    }
    old.sort_unstable();
    let (binder, query) = (Binder::new(ctx, &[]), query_of(ctx, table)?);
    let checks = RowChecks::new(&binder, table)?;
    let mut rows = binder.start(&query.plan).await?;
    while let Some(batch) = rows.try_next().await.map_err(from_datafusion)? {
        let batch = as_stored(&binder, table, &query, &batch)?;
        let new = digests(batch.columns())?
            .into_iter()
            .enumerate()
            .filter(|(_, digest)| !mark_match(&mut old, *digest));
        let new = take_rows(&batch, &new.map(|(at, _)| at).collect::<Vec<_>>())?;
        if new.num_rows() > 0 {
            checks.check_indexes(&new)?;
        }
        added.push(new)?;
    }
    let mut gone: Vec<RowRef> =
        old.into_iter().filter(|(digest, _)| digest & UNMATCHED != 0).map(|(_, row)| row).collect();
    gone.shrink_to_fit();
    gone.sort_unstable();
    memory.resize_unchecked(size_of_val(&gone[..]));
    ctx.txn.refuse_unseen_rows(&gone)?;
    ctx.txn.delete(table, &gone).await?;
    for batch in added.into_batches().filter(|it| !it.as_ref().is_ok_and(|it| it.num_rows() == 0)) {
        ctx.txn.insert(table, &batch?, ConflictMode::Error).await?;
    }
    Ok(())
}
