//! CREATE, ALTER and DROP EXTENSION. All extensions are built in. `pg_stat_statements` brings views, and `unaccent` a dictionary.

use super::alter_view::alter_view;
use super::constraint::skipping;
use super::dependents::{Dependents, Needs};
use super::drop::drop_views;
use super::names::{last_part, schema};
use super::view::create_view;
use super::{done, text_search};
use crate::dml::row_condition;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::bind::Binder;
use quiver_analyzer::bind::DomainChecks;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{EXTENSIONS, extension, extension_version, extension_views, is_of_extension};
use quiver_cluster::{
    CatalogEdit, Database, Index, IndexMethod, KeyColumn, Table, TextSearchDefinition, TextSearchObject, View,
};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{CreateExtension, Ddl, ExtensionChange, TableAction};
use quiver_parser::{Statement, folded};
use quiver_text::Template;
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// CREATE EXTENSION.
pub(super) async fn create_extension(
    ctx: &mut StatementContext<'_>,
    create: &CreateExtension,
) -> Result<Outcome> {
    let name = folded(&create.name);
    let database = ctx.txn.database();
    let views = extension_views(&name);
    if database.extensions.contains_key(&name) {
        let message = format!("extension \"{name}\" already exists");
        // Applications create `vector` first thing, and a database of PostgreSQL would not have it yet.
        if !create.if_not_exists && extension(&name).is_some() {
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        skipping(ctx, SqlState::DUPLICATE_OBJECT, format!("{message}, skipping"));
        return done("CREATE EXTENSION");
    }
    let Some(version) = extension_version(&name) else {
        let names: Vec<&str> = EXTENSIONS.iter().map(|extension| extension.name).collect();
        let detail = format!("Quiver has vector, {} built in, and no other extension.", names.join(", "));
        let message = format!("extension \"{name}\" is not available");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
    };
    let mut path =
        ctx.settings.search_path().into_iter().filter(|it| it != quiver_cluster::TEMPORARY_SCHEMA_NAME);
    let schema = match create.schema.as_ref().map(folded) {
        Some(name) => schema(&database, &name)?,
        // The extensions of released versions go to `public`, whatever the search path.
        None if extension(&name).is_none() || !views.is_empty() => schema(&database, "public")?,
        None => path.find_map(|name| database.schema_named(&name).cloned()).ok_or_else(|| {
            Error::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected to create in")
        })?,
    };
    if let Some(wanted) = create.version.as_ref().filter(|wanted| *wanted != version) {
        let message = format!(
            "installing version \"{version}\" of extension \"{name}\" instead of version \"{wanted}\""
        );
        ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }
    let (id, schema) = (schema.id, quote_ident(&schema.name));
    ctx.txn.edit(vec![CatalogEdit::PutExtension(ctx.session.database_id, name.clone(), id)]).await?;
    if name == "unaccent" {
        text_search::create_unaccent(ctx, id).await?;
    }
    for view in views {
        let sql = format!("CREATE VIEW {schema}.{view} AS SELECT * FROM {view}()");
        let parsed = quiver_parser::parse(&sql)?.pop().map(|parsed| parsed.statement);
        let Some(Statement::Ddl(statement)) = parsed else { return Err(Error::internal(sql)) };
        if let Ddl::CreateView(view) = *statement {
            create_view(ctx, &view).await?;
        }
    }
    done("CREATE EXTENSION")
}

/// ALTER EXTENSION.
pub(super) async fn alter_extension(
    ctx: &mut StatementContext<'_>,
    name: &Ident,
    change: &ExtensionChange,
) -> Result<Outcome> {
    let (name, database) = (folded(name), ctx.txn.database());
    if !database.extensions.contains_key(&name) {
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, format!("extension \"{name}\" does not exist")));
    }
    let version = extension_version(&name).unwrap_or_default();
    match change {
        ExtensionChange::Update(Some(wanted)) if wanted != version => {
            let message = format!(
                "extension \"{name}\" has no update path from version \"{version}\" to version \"{wanted}\""
            );
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        ExtensionChange::Update(_) => {
            let message = format!("version \"{version}\" of extension \"{name}\" is already installed");
            ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        ExtensionChange::SetSchema(to) => {
            let schema = schema(&database, &folded(to))?.id;
            for view in database.views.values().filter(|view| is_of_extension(&database, view, &name)) {
                alter_view(ctx, view, &[TableAction::SetSchema(to.clone())]).await?;
            }
            let mut edits = Vec::new();
            for object in members(&database, &name).filter(|object| object.schema != schema) {
                let moved = TextSearchObject { schema, ..TextSearchObject::clone(object) };
                text_search::refuse_taken_name(&database, &moved)?;
                edits.push(CatalogEdit::PutTextSearch(database.id, Arc::new(moved)));
            }
            edits.push(CatalogEdit::PutExtension(database.id, name, schema));
            ctx.txn.edit(edits).await?;
        }
    }
    done("ALTER EXTENSION")
}

/// DROP EXTENSION: refused while something depends on it.
pub(super) async fn drop_extension(
    ctx: &mut StatementContext<'_>,
    names: &[ObjectName],
    if_exists: bool,
    cascades: bool,
) -> Result<Outcome> {
    for name in names.iter().map(last_part) {
        let database = ctx.txn.database();
        if !database.extensions.contains_key(&name) {
            let message = format!("extension \"{name}\" does not exist");
            if !if_exists {
                return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
            }
            skipping(ctx, SqlState::UNDEFINED_OBJECT, format!("{message}, skipping"));
            continue;
        }
        let views = database.views.values().filter(|view| is_of_extension(&database, view, &name));
        let own: Vec<Arc<View>> = views.cloned().collect();
        let user = match name.as_str() {
            "vector" => column_of_vectors(&database),
            _ => reader_of(&database, &own),
        };
        if let Some(user) = user.filter(|_| !cascades || name == "vector") {
            if cascades {
                return Err(Error::unsupported("DROP EXTENSION vector CASCADE"));
            }
            let message = format!("cannot drop extension {name} because other objects depend on it");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(user)
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        if extension(&name).is_some() && own.is_empty() {
            dependents(ctx, &name).await?.drop(ctx, cascades).await?;
        }
        for object in members(&database, &name) {
            text_search::drop_object(ctx, object, cascades).await?;
        }
        drop_views(ctx, &own).await?;
        ctx.txn.edit(vec![CatalogEdit::DropExtension(ctx.session.database_id, name)]).await?;
    }
    done("DROP EXTENSION")
}

/// The text search objects that an extension has created.
fn members<'a>(database: &'a Database, name: &'a str) -> impl Iterator<Item = &'a Arc<TextSearchObject>> {
    database.text_search.iter().filter(move |object| object.extension.as_deref() == Some(name))
}

/// Whatever needs an extension. Which function or operator an expression uses depends on types, so the expressions and views that need it
/// are those that no longer bind without it.
async fn dependents(ctx: &mut StatementContext<'_>, name: &str) -> Result<Dependents> {
    let database = ctx.txn.database();
    let schema = database.extensions.get(name).copied().unwrap_or_default();
    let mut remove = vec![CatalogEdit::DropExtension(database.id, name.to_owned())];
    let mut restore = vec![CatalogEdit::PutExtension(database.id, name.to_owned(), schema)];
    for object in members(&database, name) {
        remove.push(CatalogEdit::DropTextSearch(database.id, object.oid));
        restore.push(CatalogEdit::PutTextSearch(database.id, object.clone()));
    }
    ctx.txn.edit(remove).await?;
    let without = Binder::new(ctx, &[]);
    ctx.txn.edit(restore).await?;
    let with = Binder::new(ctx, &[]);
    let binds = |binder: &Binder, table: &Arc<Table>, sql: &str| row_condition(binder, table, sql).is_ok();
    let is_member = |ty: &SqlType| name == "citext" && *ty.leaf() == SqlType::Citext;
    let needs = Needs {
        column: &|column| is_member(&column.ty).then(|| name.to_owned()),
        expression: &|table, sql| Ok(!binds(&without, table, sql) && binds(&with, table, sql)),
        index: &|table, index| is_index_of(name, table, index),
        view: &|view| Ok(without.view_columns(view).is_err() && with.view_columns(view).is_ok()),
    };
    let mut found = Dependents::find(ctx, "extension", name, &needs, |_| true)?;
    found.add_domains(&database, |domain, sql| {
        let binds = |binder| DomainChecks::validate(binder, domain, &format!("({sql}) IS NULL")).is_ok();
        Ok(!binds(&without) && binds(&with))
    })?;
    found.add_attributes(&database, is_member);
    for domain in database.domains.values().filter(|it| is_member(&it.base)) {
        let schema = quote_ident(database.schemas.get(&domain.schema).map_or("", |it| &it.name));
        found.add(
            format!("type {}", domain.name),
            format!("DROP DOMAIN {schema}.{} CASCADE", quote_ident(&domain.name)),
        );
    }
    let own: Vec<u32> = members(&database, name).map(|object| object.oid).collect();
    text_search::add_dependent_objects(ctx, &mut found, |object| match object.definition {
        TextSearchDefinition::Configuration(_) => object.dictionaries().any(|oid| own.contains(&oid)),
        TextSearchDefinition::Dictionary { template, .. } => {
            name == "unaccent" && template == Template::Unaccent && !own.contains(&object.oid)
        }
    });
    Ok(found)
}

/// Whether an index has the access method or an operator class of an extension.
fn is_index_of(extension: &str, table: &Table, index: &Index) -> bool {
    let is_scalar = |key: &KeyColumn| {
        let of_column = table.columns.iter().find(|column| column.id == key.column).map(|column| &column.ty);
        let ty = key.expression.as_ref().map(|text| &text.ty).or(of_column);
        key.class.is_none() && !matches!(ty, Some(SqlType::Tsvector | SqlType::Array(_) | SqlType::Jsonb))
    };
    let mut classes = index.columns.iter().filter_map(|key| key.class.as_deref());
    match extension {
        "btree_gin" => index.method == IndexMethod::Gin && index.columns.iter().any(is_scalar),
        "pg_textsearch" => matches!(index.method, IndexMethod::Bm25(_)),
        "pg_trgm" => classes.any(|class| class.ends_with("_trgm_ops")),
        _ => false,
    }
}

/// The edits for the extensions in a schema that is being dropped. They are dropped with it, except `vector`: its types stay usable, so
/// it returns to the schema `public`.
pub(super) fn leave_schema(database: &Database, schema: u32) -> Vec<CatalogEdit> {
    let public = database.schema_named("public").map(|public| public.id).filter(|id| *id != schema);
    let inside = database.extensions.iter().filter(|(_, home)| **home == schema);
    let edit = |(name, _): (&String, &u32)| match name.as_str() {
        "vector" => public.map(|public| CatalogEdit::PutExtension(database.id, name.clone(), public)),
        _ => Some(CatalogEdit::DropExtension(database.id, name.clone())),
    };
    inside.filter_map(edit).collect()
}

fn column_of_vectors(database: &Database) -> Option<String> {
    database.tables.values().find_map(|table| {
        let is_vector =
            |column: &&quiver_cluster::Column| !column.dropped && matches!(column.ty, SqlType::Vector(_));
        let column = table.columns.iter().find(is_vector)?;
        Some(format!("column {} of table {} depends on type vector", column.name, table.name))
    })
}

/// A view of somebody's that reads one of these.
fn reader_of(database: &Database, views: &[Arc<View>]) -> Option<String> {
    let ids: Vec<_> = views.iter().map(|view| view.id).collect();
    let reader = super::view::readers(database, &ids).into_iter().next()?;
    let read = views.iter().find(|view| reader.reads.contains(&view.id))?;
    Some(format!("view {} depends on view {}", reader.name, read.name))
}
