//! COMMENT ON, and the removal of comments whose objects are dropped from a table.

use super::done;
use super::names::{index, last_part, no_relation, schema, sequence, split, table, type_names, view};
use super::types::domains;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::bind::{find_domain, find_type};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, Role, Table};
use quiver_parser::ddl::{CommentTarget, ObjectKind};
use quiver_parser::folded;
use quiver_pg_catalog::live_columns;
use quiver_wire::notice::Notice;
use std::sync::Arc;

// The oids of the system catalogs that list the objects.
pub(super) const PG_CLASS: u32 = 1259;
pub(super) const PG_CONSTRAINT: u32 = 2606;
const PG_TYPE: u32 = 1247;
const PG_NAMESPACE: u32 = 2615;
const PG_DATABASE: u32 = 1262;
const PG_EXTENSION: u32 = 3079;

/// COMMENT ON.
pub(super) async fn comment(
    ctx: &mut StatementContext<'_>,
    target: &CommentTarget,
    text: Option<&str>,
) -> Result<Outcome> {
    let text = text.filter(|text| !text.is_empty()).map(str::to_owned);
    let mut database = ctx.session.database_id;
    let key = match target {
        CommentTarget::Object(kind, name) => object(ctx, *kind, name)?,
        CommentTarget::Column { relation, column: name } => column(ctx, relation, name)?,
        CommentTarget::Constraint { name, table: of } => {
            let (name, table) = (folded(name), table(ctx, &split(ctx, of)?)?);
            let found = table.constraints.iter().find(|constraint| constraint.name == name);
            (PG_CONSTRAINT, found.ok_or_else(|| no_constraint(&name, "table", &table.name))?.id, 0)
        }
        CommentTarget::DomainConstraint { name, domain } => {
            let (name, domain) = (folded(name), domains::find(ctx, domain)?);
            let found = domain.checks.iter().find(|check| check.name == name);
            (PG_CONSTRAINT, found.ok_or_else(|| no_constraint(&name, "domain", &domain.name))?.id, 0)
        }
        CommentTarget::Database(name) => {
            let (name, catalog) = (folded(name), ctx.txn.catalog());
            // As in PostgreSQL this is no error, so that a dump can be restored into a database with another name.
            let Some(found) = catalog.databases.values().find(|database| database.name == name) else {
                let message = format!("database \"{name}\" does not exist");
                ctx.notices.push(Notice::warning(SqlState::INVALID_CATALOG_NAME, message));
                return done("COMMENT");
            };
            database = found.id;
            (PG_DATABASE, database.0, 0)
        }
        CommentTarget::Policy { name, table } => super::policy::comment_key(ctx, name, table)?,
        CommentTarget::Routine(kind, name) => {
            (quiver_catalog::Routine::CLASS, super::routine::owned(ctx, *kind, name)?.oid, 0)
        }
        CommentTarget::Trigger { name, table } => super::trigger::comment_key(ctx, name, table)?,
        CommentTarget::Role(name) => return on_role(ctx, &folded(name), text).await,
    };
    ctx.txn.edit(vec![CatalogEdit::PutComment(database, key, text)]).await?;
    done("COMMENT")
}

async fn on_role(ctx: &mut StatementContext<'_>, name: &str, comment: Option<String>) -> Result<Outcome> {
    let catalog = ctx.txn.catalog();
    let role = catalog.role(name).ok_or_else(|| match catalog.role_id(name) {
        Some(_) => Error::unsupported("a comment on a predefined role"),
        None => Error::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")),
    })?;
    ctx.txn.edit(vec![CatalogEdit::PutRole(Arc::new(Role { comment, ..role.clone() }))]).await?;
    done("COMMENT")
}

fn no_constraint(name: &str, kind: &str, owner: &str) -> Error {
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("constraint \"{name}\" for {kind} \"{owner}\" does not exist"),
    )
}

fn object(ctx: &StatementContext<'_>, kind: ObjectKind, name: &ObjectName) -> Result<(u32, u32, u32)> {
    let (database, path) = (ctx.txn.database(), ctx.settings.search_path());
    let relation = split(ctx, name)?;
    let is_no = |what: &str| super::relation::is_no(ctx, &relation, what);
    Ok(match kind {
        ObjectKind::Table | ObjectKind::MaterializedView => {
            (PG_CLASS, super::names::table_of_kind(ctx, &relation, kind != ObjectKind::Table)?.id.0, 0)
        }
        ObjectKind::View => (PG_CLASS, view(ctx, &relation).ok_or_else(|| is_no("view"))?.id.0, 0),
        ObjectKind::Sequence => {
            (PG_CLASS, sequence(ctx, &relation).ok_or_else(|| is_no("sequence"))?.id.0, 0)
        }
        ObjectKind::Index => {
            let (found, position) = index(ctx, &relation).ok_or_else(|| no_relation(&relation))?;
            (PG_CLASS, found.indexes[position].id.0, 0)
        }
        ObjectKind::Type if let Some(found) = type_names(ctx).composite(&relation) => (PG_TYPE, found.oid, 0),
        ObjectKind::Type if find_domain(&database, &path, &relation).is_none() => {
            let missing =
                || Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{relation}\" does not exist"));
            (PG_TYPE, find_type(&database, &path, &relation).ok_or_else(missing)?.ty.oid, 0)
        }
        ObjectKind::Type | ObjectKind::Domain => (PG_TYPE, domains::find(ctx, name)?.oid, 0),
        ObjectKind::Schema => (PG_NAMESPACE, schema(&database, &last_part(name))?.id, 0),
        ObjectKind::TextSearch(kind) => {
            (kind.class(), super::text_search::changeable(ctx, kind, name)?.oid, 0)
        }
        // The built-in extensions keep their own comments, which are the ones that dumps set.
        ObjectKind::Extension => (PG_EXTENSION, 0, 0),
    })
}

fn column(ctx: &StatementContext<'_>, relation: &ObjectName, name: &Ident) -> Result<(u32, u32, u32)> {
    let (relation, name) = (split(ctx, relation)?, folded(name));
    let (id, number) = match (table(ctx, &relation), view(ctx, &relation)) {
        (Ok(table), _) => {
            (table.id, live_columns(&table).iter().find(|it| it.name == name).map(|it| it.id.0.into()))
        }
        (Err(_), Some(view)) => {
            (view.id, (1..).zip(&view.columns).find(|(_, it)| it.0 == name).map(|(at, _)| at))
        }
        (Err(error), None) => {
            let found = type_names(ctx).composite(&relation).ok_or(error)?;
            (
                quiver_base::TableId(found.relation),
                (1..).zip(&found.row.fields).find(|(_, it)| it.0 == name).map(|(at, _)| at),
            )
        }
    };
    let number = number.ok_or_else(|| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", relation.name);
        Error::new(SqlState::UNDEFINED_COLUMN, message)
    })?;
    Ok((PG_CLASS, id.0, number))
}

/// The keys for comments on a table's columns, indexes and constraints.
fn parts(table: &Table) -> impl Iterator<Item = (u32, u32, u32)> {
    let columns = live_columns(table).into_iter().map(|column| (PG_CLASS, table.id.0, column.id.0.into()));
    let indexes = table.indexes.iter().map(|index| (PG_CLASS, index.id.0, 0));
    columns.chain(indexes).chain(table.constraints.iter().map(|constraint| (PG_CONSTRAINT, constraint.id, 0)))
}

/// Removes the comments on the parts of a table that it no longer has. `after` is `None` if the table is dropped.
pub(super) fn of_dropped_parts(
    ctx: &StatementContext<'_>,
    before: &Table,
    after: Option<&Table>,
) -> Vec<CatalogEdit> {
    let database = ctx.txn.database();
    let commented = parts(before).filter(|key| database.comments.contains_key(key));
    let dropped = commented.filter(|key| after.is_none_or(|after| parts(after).all(|kept| kept != *key)));
    dropped.map(|key| CatalogEdit::PutComment(database.id, key, None)).collect()
}
