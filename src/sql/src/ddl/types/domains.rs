//! CREATE, ALTER and DROP DOMAIN.

use super::check_free;
use crate::ddl::constraint::skipping;
use crate::ddl::done;
use crate::ddl::names::{
    creation_schema, cut, new_owner, schema, split, stored_text, type_names, type_with_names,
};
use crate::ddl::tables::alter::drop_comments;
use crate::ddl::tables::constant::{is_string_of, text_of_constant};
use crate::ddl::tables::create::put;
use crate::outcome::Outcome;
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, Ident, ObjectName};
use futures::StreamExt;
use quiver_analyzer::bind::{Analyzer, Binder, Clause, DomainChecks, find_domain};
use quiver_analyzer::context::StatementContext;
use quiver_base::TableLock;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, Column, Database, Domain, DomainCheck, Table};
use quiver_parser::ddl::{CreateDomain, DomainChange};
use quiver_parser::folded;
use quiver_pg_catalog::dependencies::Site;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, from_datafusion, literal_type, oids, without_modifier};
use std::collections::BTreeMap;
use std::sync::Arc;

/// DROP DOMAIN.
pub(in crate::ddl) async fn drop_domains(
    ctx: &mut StatementContext<'_>,
    names: &[ObjectName],
    if_exists: bool,
) -> Result<Outcome> {
    // All names are resolved first, because a dropped domain would uncover another one further along the search path.
    let mut going = BTreeMap::new();
    for name in names {
        match find(ctx, name) {
            Ok(found) => {
                going.insert(found.oid, found);
            }
            Err(error) if if_exists => skipping(ctx, error.state(), format!("{}, skipping", error.message())),
            Err(error) => return Err(error),
        }
    }
    for domain in going.values() {
        drop_domain(ctx, domain).await?;
    }
    done("DROP DOMAIN")
}

pub(in crate::ddl) fn find(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Arc<Domain>> {
    let name = split(ctx, name)?;
    let found = find_domain(&ctx.txn.database(), &ctx.settings.search_path(), &name).cloned();
    found.ok_or_else(|| Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist")))
}

pub(in crate::ddl) async fn create_domain(
    ctx: &mut StatementContext<'_>,
    create: &CreateDomain,
) -> Result<Outcome> {
    let name = split(ctx, &create.name)?;
    let schema = creation_schema(ctx, &name)?;
    check_free(&ctx.txn.database(), schema.id, &name.name)?;
    let names = type_names(ctx);
    let (parent, base) = (names.domain(&create.base), names.stored_type(&create.base)?);
    let own_default = create.default.as_ref().map(|it| default_text(ctx, it, &base)).transpose()?;
    let own_collation =
        create.collation.as_ref().map(|name| crate::ddl::tables::collations::stored_name(ctx, name, &base));
    let mut made = Domain {
        calls: Vec::new(),
        resolved: Default::default(),
        oid: oids::enum_type(ctx.txn.new_oid()),
        schema: schema.id,
        name: name.name,
        owner: ctx.current_role(),
        default: own_default.unwrap_or_else(|| parent.as_ref()?.default.clone()),
        collation: own_collation.transpose()?.unwrap_or_else(|| names.collation(&create.base)),
        parent: names.declared_domain(&create.base),
        base,
        not_null: create.not_null,
        checks: Vec::new(),
    };
    for (name, condition) in &create.checks {
        add_check(ctx, &mut made, name.as_ref(), condition)?;
    }
    ctx.txn.edit(vec![CatalogEdit::PutDomain(ctx.session.database_id, Arc::new(made))]).await?;
    done("CREATE DOMAIN")
}

/// A default as the catalog keeps it; `None` for NULL.
fn default_text(ctx: &StatementContext<'_>, expr: &ast::Expr, base: &SqlType) -> Result<Option<String>> {
    let (binder, schema) = (Binder::new(ctx, &[]), DFSchema::empty());
    let bound = Analyzer::new(&binder).expression(expr, Clause::Default)?;
    let text = stored_text(ctx, &Site::Default(type_with_names(base)), expr)?;
    let plain = without_modifier(base);
    match binder.assigned(bound, &schema, &literal_type(base), "value", CastContext::Assignment)? {
        Expr::Literal(value, _) if value.is_null() => Ok(None),
        Expr::Literal(value, _) if is_string_of(expr, &plain, &type_names(ctx)) => {
            Ok(text_of_constant(&value, &plain)?.or(Some(text)))
        }
        _ => Ok(Some(text)),
    }
}

fn add_check(
    ctx: &mut StatementContext<'_>,
    domain: &mut Domain,
    name: Option<&Ident>,
    condition: &ast::Expr,
) -> Result<()> {
    let is_taken = |name: &str| domain.checks.iter().any(|check| check.name == name);
    let name = match name.map(|name| cut(&folded(name))) {
        Some(name) if is_taken(&name) => {
            let message = format!("constraint \"{name}\" for domain \"{}\" already exists", domain.name);
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Some(name) => name,
        None => crate::ddl::names::choose(&domain.name, "", "check", is_taken),
    };
    let site = Site::Domain(domain.base.clone());
    Binder::new(ctx, &[]).check_definition(&site, condition)?;
    let sql = stored_text(ctx, &site, condition)?;
    // Report a condition that cannot be evaluated now, instead of at its first use.
    DomainChecks::validate(&Binder::new(ctx, &[]), domain, &sql)?;
    domain.checks.push(DomainCheck { id: ctx.txn.new_oid(), name, sql, is_unvalidated: false });
    Ok(())
}

pub(in crate::ddl) async fn alter_domain(
    ctx: &mut StatementContext<'_>,
    name: &ObjectName,
    change: &DomainChange,
) -> Result<Outcome> {
    let found = find(ctx, name)?;
    let mut changed = Domain::clone(&found);
    let no_constraint = |name: &Ident| {
        let message = format!("constraint \"{}\" of domain \"{}\" does not exist", folded(name), found.name);
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    };
    let place = |name: &Ident| {
        found.checks.iter().position(|check| check.name == folded(name)).ok_or_else(|| no_constraint(name))
    };
    let mut validate = false;
    match change {
        DomainChange::Default(Some(expr)) => changed.default = default_text(ctx, expr, &found.base)?,
        DomainChange::Default(None) => changed.default = None,
        DomainChange::NotNull(not_null) => {
            validate = *not_null && !found.not_null;
            changed.not_null = *not_null;
        }
        DomainChange::AddCheck(name, condition, valid) => {
            add_check(ctx, &mut changed, name.as_ref(), condition)?;
            changed.checks.last_mut().into_iter().for_each(|check| check.is_unvalidated = !valid);
            validate = *valid;
        }
        DomainChange::DropConstraint(name, if_exists) => match place(name) {
            Ok(place) => drop(changed.checks.remove(place)),
            Err(error) if *if_exists => {
                skipping(ctx, error.state(), format!("{}, skipping", error.message()));
                return done("ALTER DOMAIN");
            }
            Err(error) => return Err(error),
        },
        DomainChange::RenameConstraint(old, new) => {
            let new = cut(&folded(new));
            if found.checks.iter().any(|check| check.name == new) {
                let message = format!("constraint \"{new}\" for domain \"{}\" already exists", found.name);
                return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
            }
            changed.checks[place(old)?].name = new;
        }
        DomainChange::Validate(name) => {
            changed.checks[place(name)?].is_unvalidated = false;
            validate = true;
        }
        DomainChange::Rename(new) => {
            changed.name = cut(&folded(new));
            check_free(&ctx.txn.database(), found.schema, &changed.name)?;
        }
        DomainChange::Owner(owner) => changed.owner = new_owner(ctx, owner)?,
        DomainChange::Schema(to) => {
            changed.schema = schema(&ctx.txn.database(), &folded(to))?.id;
            if changed.schema != found.schema {
                check_free(&ctx.txn.database(), changed.schema, &changed.name)?;
            }
        }
    }
    let database = ctx.txn.database();
    // The plans of statements that write these tables hold the domain's conditions.
    let mut edits = Vec::new();
    for table in database.tables.values() {
        let holds =
            |it: &&Column| !it.dropped && database.inner_domains(&it.ty, it.domain).contains(&found.oid);
        match table.columns.iter().find(holds) {
            Some(column) if validate => {
                let user = format!("column \"{}.{}\"", table.name, column.name);
                let message = format!("cannot alter type \"{}\" because {user} uses it", found.name);
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            None if !has_domain(&database, table, found.oid) => continue,
            _ => {}
        }
        ctx.txn.lock_table(table.id, TableLock::AccessExclusive).await?;
        edits.push(put(ctx, Table::clone(table)));
    }
    edits.push(CatalogEdit::PutDomain(database.id, Arc::new(changed)));
    ctx.txn.edit(edits).await?;
    if validate {
        check_values(ctx, found.oid).await?;
    }
    done("ALTER DOMAIN")
}

fn is_of_domain(database: &Database, column: &Column, domain: u32) -> bool {
    !column.dropped && database.domain_chain(column.domain).any(|it| it.oid == domain)
}

fn has_domain(database: &Database, table: &Table, domain: u32) -> bool {
    table.columns.iter().any(|column| is_of_domain(database, column, domain))
}

/// Whether the values that are there fulfil a domain's conditions, except those that are NOT VALID.
async fn check_values(ctx: &StatementContext<'_>, domain: u32) -> Result<()> {
    let binder = Binder::of_newest(ctx);
    let Some(mut found) = binder.database.domains.get(&domain).cloned() else { return Ok(()) };
    Arc::make_mut(&mut found).checks.retain(|check| !check.is_unvalidated);
    let checks = DomainChecks::new(&binder, &found)?;
    for table in binder.database.tables.values().filter(|table| has_domain(&binder.database, table, domain)) {
        let mut stream = binder.start(&binder.scan(table)?).await?;
        while let Some(batch) = stream.next().await {
            let batch = batch.map_err(from_datafusion)?;
            for (column, values) in live_columns(table).into_iter().zip(batch.columns()) {
                if !is_of_domain(&binder.database, column, domain) {
                    continue;
                }
                checks.check(values).map_err(|error| {
                    let what = match error.state() {
                        SqlState::NOT_NULL_VIOLATION => "null values",
                        SqlState::CHECK_VIOLATION => "values that violate the new constraint",
                        _ => return error,
                    };
                    let message =
                        format!("column \"{}\" of table \"{}\" contains {what}", column.name, table.name);
                    Error::new(error.state(), message)
                })?;
            }
        }
    }
    Ok(())
}

pub(in crate::ddl) async fn drop_domain(ctx: &mut StatementContext<'_>, domain: &Domain) -> Result<()> {
    let mut edits = drop_comments(ctx, domain.oid);
    edits.push(CatalogEdit::DropDomain(ctx.session.database_id, domain.oid));
    ctx.txn.edit(edits).await
}
