//! CREATE, ALTER and DROP EXTENSION. All extensions are built in. `pg_stat_statements` brings views, and `unaccent` a dictionary.

use super::constraint::skipping;
use super::names::{last_part, schema};
use super::tables::alter::drop_comments;
use super::view::alter::alter_view;
use super::view::create_view;
use super::{done, text_search};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, Database, PG_CATALOG_SCHEMA, TextSearchObject};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{CreateExtension, Ddl, ExtensionChange, TableAction};
use quiver_parser::{Statement, folded};
use quiver_pg_catalog::{
    EXTENSIONS, extension, extension_functions, extension_version, extension_views, is_of_extension,
};
use quiver_types::without_modifier;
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
    // `vector` outlives its schema, and can then be installed in another one.
    if database
        .extensions
        .get(&name)
        .is_some_and(|home| *home == PG_CATALOG_SCHEMA || database.schemas.contains_key(home))
    {
        let message = format!("extension \"{name}\" already exists");
        // Applications begin with CREATE EXTENSION vector, which succeeds in a new PostgreSQL database, so it must not fail here.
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
        ctx.settings.search_path().into_iter().filter(|it| it != quiver_catalog::TEMPORARY_SCHEMA_NAME);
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
        if let Some(user) = (name == "vector").then(|| column_of_vectors(&database)).flatten() {
            if cascades {
                return Err(Error::unsupported("DROP EXTENSION vector CASCADE"));
            }
            let message = format!("cannot drop extension {name} because other objects depend on it");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(user)
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        for object in members(&database, &name) {
            text_search::drop_object(ctx, object).await?;
        }
        let mut edits = Vec::new();
        for view in database.views.values().filter(|view| is_of_extension(&database, view, &name)) {
            edits.extend(drop_comments(ctx, view.id.0));
            edits.push(CatalogEdit::DropView(database.id, view.id));
        }
        edits.extend(extension_functions::dropped(&database, &name));
        ctx.txn.edit(edits).await?;
    }
    done("DROP EXTENSION")
}

/// The text search objects that an extension has created.
fn members<'a>(database: &'a Database, name: &'a str) -> impl Iterator<Item = &'a Arc<TextSearchObject>> {
    database.text_search.iter().filter(move |object| object.extension.as_deref() == Some(name))
}

/// The edits for the extensions in a schema that is being dropped. They are dropped with it, except `vector`: its types stay usable, so
/// it returns to the schema `public`.
pub(super) fn leave_schema(database: &Database, schema: u32) -> Vec<CatalogEdit> {
    let public = database.schema_named("public").map(|public| public.id).filter(|id| *id != schema);
    let inside = database.extensions.iter().filter(|(_, home)| **home == schema);
    let edit = |(name, _): (&String, &u32)| match name.as_str() {
        "vector" => {
            Vec::from_iter(public.map(|public| CatalogEdit::PutExtension(database.id, name.clone(), public)))
        }
        _ => extension_functions::dropped(database, name),
    };
    inside.flat_map(edit).collect()
}

fn column_of_vectors(database: &Database) -> Option<String> {
    database.tables.values().find_map(|table| {
        let is_vector = |column: &&quiver_catalog::Column| {
            !column.dropped
                && matches!(
                    column.ty.leaf(),
                    SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_)
                )
        };
        let column = table.columns.iter().find(is_vector)?;
        Some(format!(
            "column {} of table {} depends on type {}",
            column.name,
            table.name,
            without_modifier(&column.ty)
        ))
    })
}
