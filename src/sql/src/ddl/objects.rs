//! Schemas and comments.

use super::constraint::skipping;
use super::done;
use super::names::{cut, index, new_owner, no_relation, schema, sequence, split, table, view};
use super::{domains, types};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{
    AlterSchema, AlterSchemaOperation, CommentObject, Ident, ObjectName, SchemaName,
};
use quiver_analyzer::bind::find_domain;
use quiver_analyzer::bind::find_type;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{CatalogEdit, Schema};
use quiver_parser::folded;
use std::sync::Arc;

/// pg_class.
const PG_CLASS: u32 = 1259;
/// pg_type.
const PG_TYPE: u32 = 1247;
/// pg_namespace.
const PG_NAMESPACE: u32 = 2615;
/// pg_database.
const PG_DATABASE: u32 = 1262;
/// pg_extension.
const PG_EXTENSION: u32 = 3079;

fn only(name: &ObjectName) -> Result<String> {
    match name.0.as_slice() {
        [part] => part.as_ident().map(|ident| cut(&folded(ident))),
        _ => None,
    }
    .ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, format!("improper name: {name}")))
}

/// CREATE SCHEMA.
pub(super) async fn create_schema(
    ctx: &mut StatementContext<'_>,
    name: &SchemaName,
    if_not_exists: bool,
) -> Result<Outcome> {
    let name = match name {
        SchemaName::Simple(name) | SchemaName::NamedAuthorization(name, _) => only(name)?,
        SchemaName::UnnamedAuthorization(role) => folded(role),
    };
    if name.starts_with("pg_") {
        return Err(Error::new(SqlState::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    if schema(&ctx.txn.database(), &name).is_ok() {
        let message = format!("schema \"{name}\" already exists");
        if if_not_exists {
            skipping(ctx, SqlState::DUPLICATE_SCHEMA, format!("{message}, skipping"));
            return done("CREATE SCHEMA");
        }
        return Err(Error::new(SqlState::DUPLICATE_SCHEMA, message));
    }
    let made = Schema { id: ctx.txn.new_oid(), name, owner: ctx.current_role() };
    ctx.txn.edit(vec![CatalogEdit::PutSchema(ctx.session.database_id, Arc::new(made))]).await?;
    done("CREATE SCHEMA")
}

/// ALTER SCHEMA … RENAME TO.
pub(super) async fn alter_schema(ctx: &mut StatementContext<'_>, alter: &AlterSchema) -> Result<Outcome> {
    let name = only(&alter.name)?;
    let found = schema(&ctx.txn.database(), &name)?;
    for operation in &alter.operations {
        match operation {
            AlterSchemaOperation::Rename { name: new } => {
                let new = only(new)?;
                if schema(&ctx.txn.database(), &new).is_ok() {
                    return Err(Error::new(
                        SqlState::DUPLICATE_SCHEMA,
                        format!("schema \"{new}\" already exists"),
                    ));
                }
                let changed = Schema { name: new.clone(), ..(*found).clone() };
                ctx.txn
                    .edit(vec![CatalogEdit::PutSchema(ctx.session.database_id, Arc::new(changed))])
                    .await?;
                types::respelled(ctx).await?;
                domains::respelled(ctx, &name, &new).await?;
            }
            AlterSchemaOperation::OwnerTo { owner } => {
                let changed = Schema { owner: new_owner(ctx, owner)?, ..(*found).clone() };
                ctx.txn
                    .edit(vec![CatalogEdit::PutSchema(ctx.session.database_id, Arc::new(changed))])
                    .await?;
            }
            other => return Err(Error::unsupported(format!("ALTER SCHEMA {other}"))),
        }
    }
    done("ALTER SCHEMA")
}

/// COMMENT ON.
pub(super) async fn comment(
    ctx: &mut StatementContext<'_>,
    kind: CommentObject,
    name: &ObjectName,
    text: Option<String>,
) -> Result<Outcome> {
    let text = text.filter(|text| !text.is_empty());
    let database = ctx.txn.database();
    let key = match kind {
        CommentObject::Table => (PG_CLASS, table(ctx, &split(ctx, name)?)?.id.0, 0),
        CommentObject::Index => {
            let name = split(ctx, name)?;
            let (found, position) = index(ctx, &name).ok_or_else(|| no_relation(&name))?;
            (PG_CLASS, found.indexes[position].id.0, 0)
        }
        CommentObject::Sequence => {
            let name = split(ctx, name)?;
            (PG_CLASS, sequence(ctx, &name).ok_or_else(|| no_relation(&name))?.id.0, 0)
        }
        CommentObject::View => {
            let name = split(ctx, name)?;
            (PG_CLASS, view(ctx, &name).ok_or_else(|| no_relation(&name))?.id.0, 0)
        }
        CommentObject::Type => {
            let name = split(ctx, name)?;
            let found = find_type(&database, &ctx.settings.search_path(), &name).ok_or_else(|| {
                Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
            })?;
            (PG_TYPE, found.ty.oid, 0)
        }
        CommentObject::Domain => {
            let name = split(ctx, name)?;
            let found = find_domain(&database, &ctx.settings.search_path(), &name).ok_or_else(|| {
                Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
            })?;
            (PG_TYPE, found.oid, 0)
        }
        CommentObject::Column => column(ctx, name)?,
        CommentObject::Schema => (PG_NAMESPACE, schema(&database, &only(name)?)?.id, 0),
        CommentObject::Database => (PG_DATABASE, database.id.0, 0),
        CommentObject::Extension => (PG_EXTENSION, 0, 0),
        other => return Err(Error::unsupported(format!("COMMENT ON {other}"))),
    };
    ctx.txn.edit(vec![CatalogEdit::PutComment(ctx.session.database_id, key, text)]).await?;
    done("COMMENT")
}

fn column(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<(u32, u32, u32)> {
    let parts: Vec<Ident> = name.0.iter().filter_map(|part| part.as_ident()).cloned().collect();
    let Some((last, of)) = parts.split_last().filter(|(_, of)| !of.is_empty()) else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "column name must be qualified"));
    };
    let found = table(ctx, &split(ctx, &ObjectName::from(of.to_vec()))?)?;
    let wanted = folded(last);
    let column = found.columns.iter().find(|column| !column.dropped && column.name == wanted);
    let column = column.ok_or_else(|| {
        Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{wanted}\" of relation \"{}\" does not exist", found.name),
        )
    })?;
    Ok((PG_CLASS, found.id.0, u32::from(column.id.0)))
}
