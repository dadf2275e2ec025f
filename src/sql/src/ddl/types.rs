//! CREATE, ALTER and DROP TYPE: enums and ranges. Columns and views hold a type with its labels, so that a change of one is a change of them.

pub(in crate::ddl) mod composites;
pub(in crate::ddl) mod domains;
pub(in crate::ddl) mod ranges;
pub(in crate::ddl) mod row_types;

use super::constraint::skipping;
use super::done;
use super::names::{creation_schema, cut, new_owner, schema, split};
use super::tables::alter::drop_comments;
use super::tables::create::put;
use crate::ddl::names::is_type;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::ObjectName;
use domains::drop_domain;
use quiver_analyzer::bind::find_domain;
use quiver_analyzer::bind::{RelationName, find_composite, find_type};
use quiver_analyzer::context::StatementContext;
use quiver_base::ranges::DefinedRange;
use quiver_base::{EnumType, Error, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, Composite, Database, Domain, Table, UserType, View};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{DomainChange, LabelPosition, TypeChange};
use quiver_parser::folded;
use quiver_types::oids;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The longest label, in bytes.
const LABEL_BYTES_MAX: usize = 63;

/// CREATE TYPE … AS ENUM.
pub(super) async fn create_type(
    ctx: &mut StatementContext<'_>,
    name: &ObjectName,
    labels: &[String],
) -> Result<Outcome> {
    let name = split(ctx, name)?;
    let schema = creation_schema(ctx, &name)?;
    check_free(&ctx.txn.database(), schema.id, &name.name)?;
    let oid = oids::enum_type(ctx.txn.new_oid());
    let mut names: Vec<String> = Vec::with_capacity(labels.len());
    for label in labels {
        let label = checked(label)?;
        if names.contains(&label) {
            let message = "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"";
            let detail = format!("Key (enumtypid, enumlabel)=({oid}, {label}) already exists.");
            return Err(Error::new(SqlState::UNIQUE_VIOLATION, message).with_detail(detail));
        }
        names.push(label);
    }
    let ty = EnumType::new(oid, spelled(&schema.name, &name.name), names);
    let made = UserType { schema: schema.id, name: name.name, owner: ctx.current_role(), ty, range: None };
    ctx.txn.edit(vec![CatalogEdit::PutType(ctx.session.database_id, Arc::new(made))]).await?;
    done("CREATE TYPE")
}

/// A type's name for use in any session: schema-qualified unless the type is in `public`.
pub(super) fn spelled(schema: &str, name: &str) -> String {
    match schema {
        "public" => quote_ident(name),
        schema => format!("{}.{}", quote_ident(schema), quote_ident(name)),
    }
}

/// Fails with 42710 if a type has this name, including the row type of a relation.
pub(super) fn check_free(database: &Database, schema: u32, name: &str) -> Result<()> {
    let of_rows = database.table_named(schema, name).is_some() || database.view_named(schema, name).is_some();
    if of_rows || is_type(database, schema, name) {
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")));
    }
    Ok(())
}

fn checked(label: &str) -> Result<String> {
    if label.len() <= LABEL_BYTES_MAX {
        return Ok(label.to_owned());
    }
    let message = format!("invalid enum label \"{label}\"");
    let detail = format!("Labels must be {LABEL_BYTES_MAX} bytes or less.");
    Err(Error::new(SqlState::INVALID_NAME, message).with_detail(detail))
}

fn find(ctx: &StatementContext<'_>, name: &RelationName) -> Result<Arc<UserType>> {
    let found = find_type(&ctx.txn.database(), &ctx.settings.search_path(), name).cloned();
    found.ok_or_else(|| Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist")))
}

/// ALTER TYPE of an enum type. It can also rename a domain, move it and change its owner.
pub(super) async fn alter_type(
    ctx: &mut StatementContext<'_>,
    name: &ObjectName,
    change: &TypeChange,
) -> Result<Outcome> {
    let composite = match change {
        TypeChange::Attributes(_) => {
            find_composite(&ctx.txn.database(), &ctx.settings.search_path(), &split(ctx, name)?).cloned()
        }
        _ => composites::find(ctx, name),
    };
    if let Some(found) = composite {
        return Box::pin(composites::alter(ctx, &found, change)).await;
    }
    if let Ok(domain) = domains::find(ctx, name) {
        let change = match change.clone() {
            TypeChange::Rename(new) => DomainChange::Rename(new),
            TypeChange::SetSchema(to) => DomainChange::Schema(to),
            TypeChange::Owner(owner) => DomainChange::Owner(owner),
            _ => {
                return Err(Error::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("{} is not an enum", domain.name),
                ));
            }
        };
        domains::alter_domain(ctx, name, &change).await?;
        return done("ALTER TYPE");
    }
    let found = find(ctx, &split(ctx, name)?)?;
    let mut changed = UserType::clone(&found);
    match change {
        TypeChange::Rename(new) => {
            changed.name = cut(&folded(new));
            check_free(&ctx.txn.database(), found.schema, &changed.name)?;
        }
        TypeChange::SetSchema(to) => {
            changed.schema = schema(&ctx.txn.database(), &folded(to))?.id;
            if changed.schema != found.schema {
                check_free(&ctx.txn.database(), changed.schema, &changed.name)?;
            }
        }
        TypeChange::Owner(owner) => {
            changed.owner = new_owner(ctx, owner)?;
            // A range type and its multirange type are dropped together, so they have one owner.
            let database = ctx.txn.database();
            let partner =
                DefinedRange::pair(found.ty.oid).into_iter().flatten().find(|oid| *oid != found.ty.oid);
            if let Some(partner) = partner.and_then(|oid| database.types.get(&oid)) {
                let partner = UserType { owner: changed.owner, ..UserType::clone(partner) };
                ctx.txn.edit(vec![CatalogEdit::PutType(database.id, Arc::new(partner))]).await?;
            }
        }
        TypeChange::AddValue { .. } | TypeChange::RenameValue { .. } if found.range.is_some() => {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not an enum", found.name)));
        }
        TypeChange::AddValue { label, if_not_exists, position } => {
            if !add_label(ctx, &mut changed.ty, label, *if_not_exists, position.as_ref())? {
                return done("ALTER TYPE");
            }
        }
        TypeChange::Attributes(_) => return Err(super::names::no_relation(&split(ctx, name)?)),
        TypeChange::RenameValue { from, to } => {
            let to = checked(to)?;
            let place = place(&changed.ty, from)?;
            if changed.ty.value(&to).is_some() {
                return Err(there_is(&to));
            }
            changed.ty.labels[place].name = to;
        }
    }
    ctx.txn.edit(vec![CatalogEdit::PutType(ctx.session.database_id, Arc::new(changed))]).await?;
    done("ALTER TYPE")
}

fn there_is(label: &str) -> Error {
    Error::new(SqlState::DUPLICATE_OBJECT, format!("enum label \"{label}\" already exists"))
}

fn place(ty: &EnumType, label: &str) -> Result<usize> {
    ty.labels.iter().position(|it| it.name == label).ok_or_else(|| {
        let message = format!("\"{label}\" is not an existing enum label");
        Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

/// Runs ADD VALUE. Returns false if there is nothing to do.
fn add_label(
    ctx: &mut StatementContext<'_>,
    ty: &mut EnumType,
    label: &str,
    if_not_exists: bool,
    position: Option<&LabelPosition>,
) -> Result<bool> {
    let name = checked(label)?;
    if ty.value(&name).is_some() {
        if !if_not_exists {
            return Err(there_is(&name));
        }
        skipping(ctx, SqlState::DUPLICATE_OBJECT, format!("enum label \"{name}\" already exists, skipping"));
        return Ok(false);
    }
    let at = match position {
        None => ty.labels.len(),
        Some(LabelPosition::Before(next)) => place(ty, next)?,
        Some(LabelPosition::After(last)) => place(ty, last)? + 1,
    };
    match ty.insert(at, name) {
        true => Ok(true),
        false => Err(Error::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "too many enum labels were added at the same position of the type",
        )),
    }
}

/// Renews the copies of enums, composite types and row types that other objects hold. `before` is the database as the statement found it.
pub(super) async fn renew_copies(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let (now, rows) = (ctx.txn.database(), row_types::ExtendedRows::of(ctx, before)?);
    if rows.is_empty()
        && now.types.ptr_eq(&before.types)
        && now.composites.ptr_eq(&before.composites)
        && now.schemas.ptr_eq(&before.schemas)
    {
        return Ok(());
    }
    let respelled = now.types.values().filter_map(|old| {
        let name = spelled(&now.schemas.get(&old.schema)?.name, &old.name);
        let new =
            || UserType { ty: EnumType { name: name.clone(), ..old.ty.clone() }, ..UserType::clone(old) };
        (name != old.ty.name).then(|| CatalogEdit::PutType(now.id, Arc::new(new())))
    });
    let respelled: Vec<_> = respelled.collect();
    if !respelled.is_empty() {
        ctx.txn.edit(respelled).await?;
    }
    let (now, mut edits) = (ctx.txn.database(), Vec::new());
    let renewed = |ty: &SqlType| {
        let extended = rows.renewed(ty);
        let current = now.renewed_type(extended.as_ref().unwrap_or(ty)).or(extended);
        // The definition of a composite type in the catalog still has the old row types.
        rows.renewed(current.as_ref().unwrap_or(ty)).or(current)
    };
    let renew = |ty: &mut SqlType| *ty = renewed(ty).unwrap_or_else(|| ty.clone());
    let is_outdated = |ty: &SqlType| renewed(ty).is_some();
    for old in now.composites.values() {
        if let Some(SqlType::Record(row)) = renewed(&old.sql_type()) {
            composites::check_size(&row)?;
            edits.push(CatalogEdit::PutComposite(
                now.id,
                Arc::new(Composite { row: *row, ..Composite::clone(old) }),
            ));
        }
    }
    for old in
        now.tables.values().filter(|table| table.columns.iter().any(|it| !it.dropped && is_outdated(&it.ty)))
    {
        let mut table = Table::clone(old);
        table.columns.iter_mut().filter(|it| !it.dropped).for_each(|column| renew(&mut column.ty));
        let keys = table.indexes.iter_mut().flat_map(|index| &mut index.columns);
        keys.flat_map(|key| &mut key.expression).for_each(|text| renew(&mut text.ty));
        edits.push(put(ctx, table));
    }
    for old in now.domains.values() {
        let domain = renewed(&old.base).map(|base| Domain { base, ..Domain::clone(old) });
        edits.extend(domain.map(|it| CatalogEdit::PutDomain(now.id, Arc::new(it))));
    }
    for old in now.views.values().filter(|view| view.columns.iter().any(|(_, ty)| is_outdated(ty))) {
        let mut view = View::clone(old);
        view.columns.iter_mut().for_each(|(_, ty)| renew(ty));
        edits.push(CatalogEdit::PutView(now.id, Arc::new(view)));
    }
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}

/// DROP TYPE.
pub(super) async fn drop_types(
    ctx: &mut StatementContext<'_>,
    names: &[ObjectName],
    if_exists: bool,
) -> Result<Outcome> {
    let rows: Vec<_> = names.iter().filter_map(|name| composites::find(ctx, name)).collect();
    let others: Vec<_> = names.iter().filter(|name| composites::find(ctx, name).is_none()).collect();
    composites::drop_types(ctx, &rows).await?;
    // All names are resolved first, because a dropped type would uncover another one further along the search path.
    let (mut going, mut going_domains) = (BTreeSet::new(), BTreeMap::new());
    for name in others {
        let path = ctx.settings.search_path();
        let domain = split(ctx, name).ok();
        let domain = domain.and_then(|name| find_domain(&ctx.txn.database(), &path, &name).cloned());
        if let Some(domain) = domain {
            going_domains.insert(domain.oid, domain);
            continue;
        }
        let found = match split(ctx, name).and_then(|name| find(ctx, &name)) {
            Ok(found) => found,
            Err(error) if if_exists => {
                skipping(ctx, error.state(), format!("{}, skipping", error.message()));
                continue;
            }
            Err(error) => return Err(error),
        };
        going.insert(found.ty.oid);
    }
    for domain in going_domains.values() {
        drop_domain(ctx, domain).await?;
    }
    let database = ctx.txn.database();
    for oid in &going {
        match DefinedRange::pair(*oid) {
            Some(pair @ [range, _]) if !going.contains(&range) => {
                let [range, own] = pair.map(|oid| database.types.get(&oid).map_or("", |it| &it.ty.name));
                let message = format!("cannot drop type {own} because type {range} requires it");
                return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_hint(format!("You can drop type {range} instead.")));
            }
            Some([range, _]) if range != *oid => {}
            _ => {
                let edits = dropping_edits(ctx, *oid);
                ctx.txn.edit(edits).await?;
            }
        }
    }
    done("DROP TYPE")
}

/// The edits that drop an enum type, or a range type together with its multirange type.
pub(super) fn dropping_edits(ctx: &StatementContext<'_>, oid: u32) -> Vec<CatalogEdit> {
    let database = ctx.txn.database();
    let oids = DefinedRange::pair(oid)
        .map_or(vec![oid], Vec::from)
        .into_iter()
        .filter(|oid| database.types.contains_key(oid));
    oids.flat_map(|oid| drop_comments(ctx, oid).into_iter().chain([CatalogEdit::DropType(database.id, oid)]))
        .collect()
}
