//! Finds the columns that models fill, and shows models and their backlog in `quiver.models`, `quiver.embeddings` and
//! `quiver.embedding_failures`.

use super::nodes::columns;
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use quiver_backends::EmbeddingStatus;
use quiver_base::Result;
use quiver_base::SqlType::{Array, Bool, Int8, Name, Text};
use quiver_catalog::{Column, Database, Table};
use quiver_parser::admin::Embedding;
use quiver_types::catalog::FixedColumn;
use std::sync::{Arc, LazyLock};

pub(crate) static MODELS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    let texts = || Array(Box::new(Text));
    columns([
        ("name", Name),
        ("owner", Name),
        ("provider", Text),
        ("model", Text),
        ("options", texts()),
        ("has_api_key", Bool),
        ("users", texts()),
    ])
});

pub(crate) static EMBEDDINGS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    let counts = [("model", Name), ("pending", Int8), ("failed", Int8), ("error", Text)];
    [columns(PLACE), columns(counts)].concat()
});

pub(crate) static FAILURES: LazyLock<Vec<FixedColumn>> =
    LazyLock::new(|| [columns(PLACE), columns([("key", Text), ("error", Text)])].concat());

const PLACE: [(&str, quiver_base::SqlType); 3] =
    [("schema_name", Name), ("table_name", Name), ("column_name", Name)];

/// The model and the input of a column, if a model fills it.
pub fn embedding_of(database: &Database, column: &Column) -> Option<Embedding> {
    let sql = column.generated.as_ref().filter(|_| !column.dropped && !database.externals.is_empty())?;
    Embedding::of(sql).filter(|it| database.model(&it.model).is_some())
}

/// All columns of a database that models fill.
pub fn embedded_columns(database: &Database) -> impl Iterator<Item = (&Arc<Table>, &Column, Embedding)> {
    let tables = database.tables.values().filter(|_| !database.externals.is_empty());
    tables.flat_map(move |table| {
        table.columns.iter().filter_map(move |it| Some((table, it, embedding_of(database, it)?)))
    })
}

pub(crate) fn models(context: &CatalogContext, rows: &mut Rows<'_>) {
    let name_of = |role: &u32| context.catalog.role_name(*role).unwrap_or("public").to_owned();
    for (object, model) in context.database.externals.values().filter_map(|it| Some((it, it.model()?))) {
        let others = model.options.iter().filter(|(name, _)| !["provider", "model"].contains(&name.as_str()));
        rows.push([
            ("name", object.name.as_str().into()),
            ("owner", name_of(&object.owner).into()),
            ("provider", model.options.get("provider").cloned().into()),
            ("model", model.options.get("model").cloned().into()),
            ("options", others.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().into()),
            ("has_api_key", model.key.is_some().into()),
            ("users", model.users.iter().map(name_of).collect::<Vec<_>>().into()),
        ]);
    }
}

/// Calls `show` for each background column of the tables that the current role owns.
fn each_backlog(
    context: &CatalogContext,
    mut show: impl FnMut([(&'static str, Cell); 3], Embedding, EmbeddingStatus),
) -> Result<()> {
    context.cluster().leadership().require_leader()?;
    let (database, access, backends) = (&context.database, context.access(), context.session.server()?);
    for (table, column, embedding) in embedded_columns(database) {
        if embedding.is_async && table.partition_of.is_none() && access.has_privileges_of(table.owner) {
            let status = backends.workers.embeddings.lock().get(&(database.id, table.id, column.id)).cloned();
            let place = [
                ("schema_name", database.schemas.get(&table.schema).map(|it| it.name.as_str()).into()),
                ("table_name", table.name.as_str().into()),
                ("column_name", column.name.as_str().into()),
            ];
            show(place, embedding, status.unwrap_or_default());
        }
    }
    Ok(())
}

pub(crate) fn embeddings(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    each_backlog(context, |place, embedding, status| {
        // Zero must not be shown before the worker has looked at the latest commits.
        let is_known = status.pending > 0
            || status.searched == Some((status.requested, context.cluster().catalog_version()));
        rows.push_all(place.into_iter().chain([
            ("model", embedding.model.into()),
            ("pending", is_known.then_some(status.pending.cast_signed()).into()),
            ("failed", status.failures.len().into()),
            ("error", status.error.as_ref().map(|error| error.message()).into()),
        ]));
    })
}

pub(crate) fn failures(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    each_backlog(context, |place, _, status| {
        for (key, error) in status.failures {
            rows.push_all(place.clone().into_iter().chain([("key", key.into()), ("error", error.into())]));
        }
    })
}
