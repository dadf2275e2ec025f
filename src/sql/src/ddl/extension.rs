//! Extensions: `vector` and `plpgsql` are built in, `pg_stat_statements` brings its views.

use super::constraint::skipping;
use super::done;
use super::drop::drop_views;
use super::names::schema;
use super::view::create_view;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{self, CreateExtension, DropExtension, ReferentialAction};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{extension_views, is_of_extension};
use quiver_cluster::{CatalogEdit, Database, View};
use quiver_functions::quote_ident;
use quiver_parser::{Statement, folded};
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
    let (id, schema) = (schema.id, quote_ident(&schema.name));
    ctx.txn.edit(vec![CatalogEdit::PutExtension(ctx.session.database_id, name, id)]).await?;
    for view in views {
        let sql = format!("CREATE VIEW {schema}.{view} AS SELECT * FROM {view}()");
        let parsed = quiver_parser::parse(&sql)?.pop().map(|parsed| parsed.statement);
        let Some(Statement::Ddl(statement)) = parsed else { return Err(Error::internal(sql)) };
        if let ast::Statement::CreateView(view) = *statement {
            create_view(ctx, &view).await?;
        }
    }
    done("CREATE EXTENSION")
}

/// DROP EXTENSION: refused while something depends on it.
pub(super) async fn drop_extension(ctx: &mut StatementContext<'_>, drop: &DropExtension) -> Result<Outcome> {
    let cascades = drop.cascade_or_restrict == Some(ReferentialAction::Cascade);
    for ident in &drop.names {
        let name = folded(ident);
        let database = ctx.txn.database();
        if !database.extensions.contains_key(&name) {
            let message = format!("extension \"{name}\" does not exist");
            if !drop.if_exists {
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
