//! CREATE, ALTER and DROP TYPE of composite types. Tables, views and other composite types hold copies of a type's definition, which
//! [`renew_copies`](super::renew_copies) renews after each statement.

use super::{check_free, spelled};
use crate::ddl::comment::PG_CLASS;
use crate::ddl::constraint::skipping;
use crate::ddl::done;
use crate::ddl::names::{creation_schema, cut, last_part, new_owner, schema, split, type_names};
use crate::ddl::tables::alter::drop_comments;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{DataType, Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, Column, Composite, Database};
use quiver_parser::ddl::{AttributeChange, TypeChange};
use quiver_parser::folded;
use quiver_pg_catalog::live_columns;
use quiver_types::oids;
use std::sync::Arc;

/// The most attributes of a type, including those of the types in it.
const ATTRIBUTES_MAX: usize = 1_600;
/// The deepest nesting of types. The decoders of the catalog and of Arrow schemas limit their recursion.
const DEPTH_MAX: usize = 8;

/// CREATE TYPE … AS (…).
pub(in crate::ddl) async fn create(
    ctx: &mut StatementContext<'_>,
    name: &ObjectName,
    attributes: &[(Ident, DataType)],
) -> Result<Outcome> {
    let name = split(ctx, name)?;
    let schema = creation_schema(ctx, &name)?.id;
    check_name(&ctx.txn.database(), schema, &name.name)?;
    let relation = ctx.txn.new_oid();
    let oid = oids::row_type(relation);
    let mut row = RecordType { oid: Some(oid), fields: Vec::new() };
    let mut domains = std::collections::BTreeMap::new();
    for (name, ty) in attributes {
        let name = cut(&folded(name));
        if row.fields.iter().any(|(other, _)| *other == name) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        domains.extend(type_names(ctx).declared_domain(ty).map(|oid| (name.clone(), oid)));
        row.fields.push((name, attribute_type(ctx, oid, ty)?));
        check_size(&row)?;
    }
    let made = Composite { oid, relation, schema, name: name.name, owner: ctx.current_role(), row, domains };
    ctx.txn.edit(vec![CatalogEdit::PutComposite(ctx.session.database_id, Arc::new(made))]).await?;
    done("CREATE TYPE")
}

fn check_name(database: &Database, schema: u32, name: &str) -> Result<()> {
    check_free(database, schema, name)?;
    match database.relation_named(schema, name) {
        Some(_) => Err(Error::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))),
        None => Ok(()),
    }
}

pub(in crate::ddl) fn check_size(row: &RecordType) -> Result<()> {
    fn count(row: &RecordType, depth: usize) -> Result<usize> {
        if depth > DEPTH_MAX {
            return Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("composite types can be nested at most {DEPTH_MAX} deep"),
            ));
        }
        row.fields
            .iter()
            .map(
                |(_, ty)| {
                    if let SqlType::Record(inner) = ty.leaf() { count(inner, depth + 1) } else { Ok(1) }
                },
            )
            .sum()
    }
    if count(row, 1)? > ATTRIBUTES_MAX {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("composite types can have at most {ATTRIBUTES_MAX} attributes"),
        ));
    }
    Ok(())
}

fn attribute_type(ctx: &StatementContext<'_>, composite: u32, written: &DataType) -> Result<SqlType> {
    let names = type_names(ctx);
    if names.collation(written).is_some() {
        return Err(Error::unsupported("a domain with a collation as an attribute of a composite type"));
    }
    let message = match names.stored_type(written)? {
        SqlType::Unknown => "an attribute cannot have pseudo-type unknown".to_owned(),
        ty if holds(&ty, composite) => format!("composite type {written} cannot be made a member of itself"),
        ty => return Ok(ty),
    };
    Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message))
}

/// Whether a type is a composite type or contains it at any depth.
pub(super) fn holds(ty: &SqlType, oid: u32) -> bool {
    matches!(ty.leaf(), SqlType::Record(row) if row.oid == Some(oid) || row.fields.iter().any(|(_, ty)| holds(ty, oid)))
}

/// The composite type with a name, if there is one.
pub(in crate::ddl) fn find(ctx: &StatementContext<'_>, name: &ObjectName) -> Option<Arc<Composite>> {
    type_names(ctx).composite(&split(ctx, name).ok()?)
}

fn full_name(database: &Database, ty: &Composite) -> String {
    spelled(database.schemas.get(&ty.schema).map_or("", |it| &it.name), &ty.name)
}

/// ALTER TYPE.
pub(in crate::ddl) async fn alter(
    ctx: &mut StatementContext<'_>,
    found: &Composite,
    change: &TypeChange,
) -> Result<Outcome> {
    let (database, mut changed) = (ctx.txn.database(), found.clone());
    match change {
        TypeChange::Rename(new) => changed.name = cut(&folded(new)),
        TypeChange::SetSchema(to) => changed.schema = schema(&database, &folded(to))?.id,
        TypeChange::Owner(owner) => changed.owner = new_owner(ctx, owner)?,
        TypeChange::Attributes(changes) => {
            for change in changes {
                change_attribute(ctx, &mut changed, change).await?;
                crate::ddl::tables::typed::follow(ctx, found, change).await?;
            }
        }
        TypeChange::AddValue { .. } | TypeChange::RenameValue { .. } => {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not an enum", found.name)));
        }
    }
    if (changed.schema, &changed.name) != (found.schema, &found.name) {
        check_name(&database, changed.schema, &changed.name)?;
    }
    ctx.txn.edit(vec![CatalogEdit::PutComposite(database.id, Arc::new(changed))]).await?;
    done("ALTER TYPE")
}

async fn change_attribute(
    ctx: &mut StatementContext<'_>,
    ty: &mut Composite,
    change: &AttributeChange,
) -> Result<()> {
    let describe = |name: &Ident| format!("column \"{}\" of relation \"{}\"", folded(name), ty.name);
    let position = |name: &Ident| {
        let found = ty.row.fields.iter().position(|(other, _)| *other == cut(&folded(name)));
        found.ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_COLUMN, format!("{} does not exist", describe(name)))
        })
    };
    let unused = |name: &Ident| match position(name) {
        Ok(_) => Err(Error::new(SqlState::DUPLICATE_COLUMN, format!("{} already exists", describe(name)))),
        Err(_) => Ok(cut(&folded(name))),
    };
    // Storage matches attributes by position, and reads those that were added later as NULL.
    match change {
        AttributeChange::Add(name, written, _) => {
            let field = (unused(name)?, attribute_type(ctx, ty.oid, written)?);
            refuse_columns(ctx, ty, |column| column.default.is_some() || column.generated.is_some())?;
            if let Some(domain) = type_names(ctx).declared_domain(written) {
                if ctx
                    .txn
                    .database()
                    .domain_chain(Some(domain))
                    .any(|it| it.not_null || !it.checks.is_empty())
                {
                    refuse_columns(ctx, ty, |_| true)?;
                }
                ty.domains.insert(field.0.clone(), domain);
            }
            ty.row.fields.push(field);
        }
        AttributeChange::Rename(old, new, _) => {
            let (at, new) = (position(old)?, unused(new)?);
            let domain = ty.domains.remove(&ty.row.fields[at].0);
            ty.domains.extend(domain.map(|oid| (new.clone(), oid)));
            ty.row.fields[at].0 = new;
        }
        AttributeChange::Type(name, written, _) => {
            let at = position(name)?;
            refuse_columns(ctx, ty, |_| true)?;
            ty.row.fields[at].1 = attribute_type(ctx, ty.oid, written)?;
            let name = &ty.row.fields[at].0;
            ty.domains.remove(name);
            ty.domains.extend(type_names(ctx).declared_domain(written).map(|oid| (name.clone(), oid)));
        }
        AttributeChange::Drop { name, if_exists: true, .. } if position(name).is_err() => {
            skipping(ctx, SqlState::UNDEFINED_COLUMN, format!("{} does not exist, skipping", describe(name)));
        }
        AttributeChange::Drop { name, .. } => {
            let (at, database) = (position(name)?, ctx.txn.database());
            refuse_columns(ctx, ty, |_| true)?;
            let key = |at: usize| (PG_CLASS, ty.relation, at as u32 + 1);
            let moved = |at| {
                CatalogEdit::PutComment(database.id, key(at), database.comments.get(&key(at + 1)).cloned())
            };
            let comments = (at..ty.row.fields.len()).map(moved).collect();
            ctx.txn.edit(comments).await?;
            ty.domains.remove(&ty.row.fields.remove(at).0);
        }
    }
    check_size(&ty.row)
}

fn in_use(ty: &Composite, user: &str) -> Error {
    Error::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("cannot alter type \"{}\" because {user} uses it", ty.name),
    )
}

/// Fails with 0A000 if the type is used in a column that `is_affected` accepts.
fn refuse_columns(
    ctx: &StatementContext<'_>,
    ty: &Composite,
    is_affected: fn(&Column) -> bool,
) -> Result<()> {
    for table in ctx.txn.database().tables.values() {
        if let Some(column) =
            live_columns(table).into_iter().find(|it| holds(&it.ty, ty.oid) && is_affected(it))
        {
            return Err(in_use(ty, &format!("column \"{}.{}\"", table.name, column.name)));
        }
    }
    Ok(())
}

/// DROP TYPE.
pub(in crate::ddl) async fn drop_types(
    ctx: &mut StatementContext<'_>,
    types: &[Arc<Composite>],
) -> Result<()> {
    for ty in types {
        let mut edits = [ty.oid, ty.relation].map(|oid| drop_comments(ctx, oid)).concat();
        edits.push(CatalogEdit::DropType(ctx.session.database_id, ty.oid));
        ctx.txn.edit(edits).await?;
    }
    Ok(())
}

/// Drops the composite types of schemas that are about to be dropped; 2BP01 without CASCADE.
pub(in crate::ddl) async fn leave_schemas(
    ctx: &mut StatementContext<'_>,
    names: &[ObjectName],
    cascade: bool,
) -> Result<()> {
    let database = ctx.txn.database();
    for going in names.iter().filter_map(|name| database.schema_named(&last_part(name))).collect::<Vec<_>>() {
        let types: Vec<_> =
            database.composites.values().filter(|it| it.schema == going.id).cloned().collect();
        if let Some(first) = types.first().filter(|_| !cascade) {
            let detail = format!("type {} depends on schema {}", full_name(&database, first), going.name);
            return Err(crate::ddl::drop::depends(&format!("schema {}", going.name)).with_detail(detail));
        }
        drop_types(ctx, &types).await?;
    }
    Ok(())
}
