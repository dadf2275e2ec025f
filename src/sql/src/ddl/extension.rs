//! Extensions: `vector` and `plpgsql` are built in, `pg_stat_statements` brings its views.

use super::alter_view::alter_view;
use super::constraint::skipping;
use super::done;
use super::drop::drop_views;
use super::names::{last_part, schema};
use super::view::create_view;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{extension_views, is_of_extension};
use quiver_cluster::{CatalogEdit, Database, View};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{CreateExtension, Ddl, ExtensionChange, TableAction};
use quiver_parser::{Statement, folded};
use quiver_types::catalog::fixed;
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// The version of pg_stat_statements, which the packed catalog does not list.
const STAT_STATEMENTS_VERSION: &str = "1.10";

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
        if !create.if_not_exists && !views.is_empty() {
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        skipping(ctx, SqlState::DUPLICATE_OBJECT, format!("{message}, skipping"));
        return done("CREATE EXTENSION");
    }
    if name != "vector" && name != "plpgsql" && views.is_empty() {
        let detail = "Quiver has \"vector\" and \"pg_stat_statements\" built in, and no other extension.";
        let message = format!("extension \"{name}\" is not available");
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
    }
    let schema = match &create.schema {
        Some(name) => schema(&database, &folded(name))?,
        None => schema(&database, "public")?,
    };
    let version = version_of(&name);
    if let Some(wanted) = create.version.as_ref().filter(|wanted| *wanted != version) {
        let message = format!(
            "installing version \"{version}\" of extension \"{name}\" instead of version \"{wanted}\""
        );
        ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }
    let (id, schema) = (schema.id, quote_ident(&schema.name));
    ctx.txn.edit(vec![CatalogEdit::PutExtension(ctx.session.database_id, name, id)]).await?;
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

/// The only version that Quiver has of a built-in extension.
fn version_of(name: &str) -> &'static str {
    let known = fixed().tables.get("pg_available_extensions");
    let version = known.and_then(|known| {
        known.value(known.rows.iter().find(|row| known.value(row, "name") == Some(name))?, "default_version")
    });
    version.unwrap_or(STAT_STATEMENTS_VERSION)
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
    let version = version_of(&name);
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
            ctx.txn.edit(vec![CatalogEdit::PutExtension(database.id, name, schema)]).await?;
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
        drop_views(ctx, &own).await?;
        ctx.txn.edit(vec![CatalogEdit::DropExtension(ctx.session.database_id, name)]).await?;
    }
    done("DROP EXTENSION")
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
