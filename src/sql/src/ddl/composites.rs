//! CREATE, ALTER and DROP TYPE of composite types. Tables, views and other composite types hold copies of a type's definition, which
//! [`follow_changes`] renews after each statement.

use super::alter::drop_comments;
use super::comment::PG_CLASS;
use super::constraint::skipping;
use super::create::put;
use super::dependents::{Dependents, Needs};
use super::done;
use super::names::{creation_schema, cut, last_part, new_owner, schema, split, type_names};
use super::type_texts::TypeTexts;
use super::types::{check_free, spelled};
use crate::dml::row_condition;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{DataType, Ident, ObjectName};
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_catalog::live_columns;
use quiver_cluster::{CatalogEdit, Column, Composite, Database, Table, TableLock, View, row_within};
use quiver_parser::ddl::{AttributeChange, TypeChange};
use quiver_parser::folded;
use quiver_types::oids;
use std::sync::Arc;

/// The most attributes of a type, including those of the types in it.
const ATTRIBUTES_MAX: usize = 1_600;
/// The deepest nesting of types. The decoders of the catalog and of Arrow schemas limit their recursion.
const DEPTH_MAX: usize = 8;

/// CREATE TYPE … AS (…).
pub(super) async fn create(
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
    for (name, ty) in attributes {
        let name = cut(&folded(name));
        if row.fields.iter().any(|(other, _)| *other == name) {
            return Err(Error::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        row.fields.push((name, attribute_type(ctx, oid, ty)?));
        check_size(&row)?;
    }
    let made = Composite { oid, relation, schema, name: name.name, owner: ctx.current_role(), row };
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

fn check_size(row: &RecordType) -> Result<()> {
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
    if names.domain(written).is_some() {
        return Err(Error::unsupported("a domain as an attribute of a composite type"));
    }
    let message = match names.stored_type(written)? {
        SqlType::Unknown => "an attribute cannot have pseudo-type unknown".to_owned(),
        ty if holds(&ty, composite) => format!("composite type {written} cannot be made a member of itself"),
        ty => return Ok(ty),
    };
    Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message))
}

/// Whether a type is a composite type or contains it at any depth.
fn holds(ty: &SqlType, oid: u32) -> bool {
    matches!(ty.leaf(), SqlType::Record(row) if row.oid == Some(oid) || row.fields.iter().any(|(_, ty)| holds(ty, oid)))
}

/// The composite type with a name, if there is one.
pub(super) fn find(ctx: &StatementContext<'_>, name: &ObjectName) -> Option<Arc<Composite>> {
    type_names(ctx).composite(&split(ctx, name).ok()?)
}

fn full_name(database: &Database, ty: &Composite) -> String {
    spelled(database.schemas.get(&ty.schema).map_or("", |it| &it.name), &ty.name)
}

/// ALTER TYPE.
pub(super) async fn alter(
    ctx: &mut StatementContext<'_>,
    found: &Composite,
    change: &TypeChange,
) -> Result<Outcome> {
    let (database, binder, mut changed) = (ctx.txn.database(), Binder::new(ctx, &[]), found.clone());
    match change {
        TypeChange::Rename(new) => changed.name = cut(&folded(new)),
        TypeChange::SetSchema(to) => changed.schema = schema(&database, &folded(to))?.id,
        TypeChange::Owner(owner) => changed.owner = new_owner(ctx, owner)?,
        TypeChange::Attributes(changes) => {
            for change in changes {
                change_attribute(ctx, &mut changed, change).await?;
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
    if matches!(change, TypeChange::Attributes(_)) {
        follow_changes(ctx, &database).await?;
        check_definitions(ctx, found, &database, &binder)?;
    }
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
        AttributeChange::Add(name, written) => {
            let field = (unused(name)?, attribute_type(ctx, ty.oid, written)?);
            refuse_columns(ctx, ty, |column| column.default.is_some() || column.generated.is_some())?;
            ty.row.fields.push(field);
        }
        AttributeChange::Rename(old, new) => {
            let (at, new) = (position(old)?, unused(new)?);
            ty.row.fields[at].0 = new;
        }
        AttributeChange::Type(name, written) => {
            let at = position(name)?;
            refuse_columns(ctx, ty, |_| true)?;
            ty.row.fields[at].1 = attribute_type(ctx, ty.oid, written)?;
        }
        AttributeChange::Drop { name, if_exists: true } if position(name).is_err() => {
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
            ty.row.fields.remove(at);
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

/// 0A000 if the type is in a column that `is_affected` accepts.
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

/// 0A000 if a change of attributes has broken a view or an expression of a table. These are stored as text.
fn check_definitions(
    ctx: &StatementContext<'_>,
    ty: &Composite,
    before: &Database,
    old: &Binder,
) -> Result<()> {
    let new = Binder::new(ctx, &[]);
    let shape = |binder: &Binder, view: &View| {
        Some(binder.view_columns(view).ok()?.iter().map(|(_, ty)| oids::type_oid(ty)).collect::<Vec<_>>())
    };
    let needs = Needs {
        column: &|_| None,
        expression: &|table, sql| {
            Ok(row_condition(&new, table, sql).is_err()
                && row_condition(old, &before.tables[&table.id], sql).is_ok())
        },
        index: &|_, _| false,
        view: &|view| Ok(before.views.get(&view.id).is_some_and(|it| shape(old, it) != shape(&new, view))),
    };
    let broken =
        Dependents::find(ctx, "type", &ty.name, &needs, |table| before.tables.contains_key(&table.id))?;
    broken.first().map_or(Ok(()), |user| Err(in_use(ty, &user)))
}

/// DROP TYPE.
async fn drop_type(ctx: &mut StatementContext<'_>, ty: &Composite, cascade: bool) -> Result<()> {
    let name = full_name(&ctx.txn.database(), ty);
    let is_own = |other: &SqlType| row_within(other) == Some(ty.oid);
    let of_type = |column: &Column| is_own(&column.ty).then(|| name.clone());
    let mut dependents = Dependents::of_type(
        ctx,
        &name,
        of_type,
        |_| true,
        |view| view.columns.iter().any(|(_, ty)| is_own(ty)),
    )?;
    dependents.add_attributes(&ctx.txn.database(), is_own);
    dependents.drop(ctx, cascade).await?;
    let mut edits = [ty.oid, ty.relation].map(|oid| drop_comments(ctx, oid)).concat();
    edits.push(CatalogEdit::DropType(ctx.session.database_id, ty.oid));
    ctx.txn.edit(edits).await
}

/// Drops several types, each before those that it contains.
pub(super) async fn drop_types(
    ctx: &mut StatementContext<'_>,
    types: &[Arc<Composite>],
    cascade: bool,
) -> Result<()> {
    let mut ordered = types.to_vec();
    ordered.sort_by_cached_key(|ty| {
        types.iter().filter(|outer| outer.row.fields.iter().any(|(_, it)| holds(it, ty.oid))).count()
    });
    for ty in ordered {
        drop_type(ctx, &ty, cascade).await?;
    }
    Ok(())
}

/// Drops the composite types of schemas that are about to be dropped; 2BP01 without CASCADE.
pub(super) async fn leave_schemas(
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
            return Err(super::drop::depends(&format!("schema {}", going.name)).with_detail(detail));
        }
        drop_types(ctx, &types, cascade).await?;
    }
    Ok(())
}

/// Renews the copies of composite types, and their names in stored SQL. `before` is the database as the statement found it.
pub(super) async fn follow_changes(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let now = ctx.txn.database();
    if now.composites.is_empty()
        || now.composites.ptr_eq(&before.composites)
            && now.types.ptr_eq(&before.types)
            && now.schemas.ptr_eq(&before.schemas)
    {
        return Ok(());
    }
    let (mut edits, mut renames) = (Vec::new(), Vec::new());
    for ty in now.composites.values() {
        if let Some(SqlType::Record(row)) = now.renewed_type(&ty.sql_type()) {
            check_size(&row)?;
            edits.push(CatalogEdit::PutComposite(
                now.id,
                Arc::new(Composite { row: *row, ..Composite::clone(ty) }),
            ));
        }
        let (old, new) =
            (before.composites.get(&ty.oid).map(|it| full_name(before, it)), full_name(&now, ty));
        if let Some(old) = old.filter(|old| *old != new) {
            renames.push(TypeTexts::of_names(ctx, &old, &new)?);
        }
    }
    let renew = |ty: &mut SqlType| {
        if let Some(renewed) = now.renewed_type(ty) {
            *ty = renewed;
        }
    };
    let renewed = |table: &Table| -> Result<Option<Table>> {
        let mut renewed = table.clone();
        renewed.columns.iter_mut().filter(|it| !it.dropped).for_each(|column| renew(&mut column.ty));
        let mut has_changed = renewed.columns != table.columns;
        for texts in &renames {
            has_changed |= texts.rewrite_table(&mut renewed)?;
        }
        Ok(has_changed.then_some(renewed))
    };
    for table in now.tables.values() {
        if renewed(table)?.is_some() {
            ctx.txn.lock_table(table.id, TableLock::AccessExclusive).await?;
            let locked = ctx.txn.database().tables.get(&table.id).map(|table| renewed(table)).transpose()?;
            edits.extend(locked.flatten().map(|table| put(ctx, table)));
        }
    }
    for view in ctx.txn.database().views.values() {
        let mut renewed = View::clone(view);
        renewed.columns.iter_mut().for_each(|(_, ty)| renew(ty));
        renames.iter().try_for_each(|texts| texts.rewrite_view(&mut renewed))?;
        if renewed != **view {
            edits.push(CatalogEdit::PutView(now.id, Arc::new(renewed)));
        }
    }
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}
