//! CREATE SCHEMA and ALTER SCHEMA.

use super::constraint::skipping;
use super::done;
use super::names::{new_owner, role_name, schema};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, Schema};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{CreateSchema, Ddl, SchemaChange};
use quiver_parser::{folded, idents};
use quiver_settings::SetScope;
use std::sync::Arc;

/// CREATE SCHEMA.
pub(super) async fn create_schema(ctx: &mut StatementContext<'_>, create: &CreateSchema) -> Result<Outcome> {
    let owner = match &create.owner {
        None => ctx.current_role(),
        // The releases without privileges let any role create an empty schema for another.
        Some(owner) if ctx.txn.database().open_access && create.elements.is_empty() => {
            crate::privileges::shared_objects::role_oid(ctx, owner)?
        }
        Some(owner) => new_owner(ctx, owner)?,
    };
    let name = create.name.as_ref().map(folded).or_else(|| Some(role_name(ctx, create.owner.as_ref()?)));
    let name = name.unwrap_or_default();
    check_name(&name)?;
    if schema(&ctx.txn.database(), &name).is_ok() {
        let message = format!("schema \"{name}\" already exists");
        if create.if_not_exists {
            skipping(ctx, SqlState::DUPLICATE_SCHEMA, format!("{message}, skipping"));
            return done("CREATE SCHEMA");
        }
        return Err(Error::new(SqlState::DUPLICATE_SCHEMA, message));
    }
    let elements = elements_in_order(&create.elements, &name)?;
    let made = Schema { id: ctx.txn.new_oid(), name: name.clone(), owner };
    ctx.txn.edit(vec![CatalogEdit::PutSchema(ctx.session.database_id, Arc::new(made))]).await?;
    if !elements.is_empty() {
        // The elements find each other by their unqualified names.
        let path = ctx.settings.show("search_path")?;
        let others = if path.trim().is_empty() { String::new() } else { format!(", {path}") };
        ctx.settings.set("search_path", &format!("{}{others}", quote_ident(&name)), SetScope::Local)?;
        // As in PostgreSQL, the owner of the schema creates them. `new_owner` has checked that the current role may act as that owner.
        let role = ctx.settings.show("role")?;
        if let Some(owner) = create.owner.as_ref().map(|owner| role_name(ctx, owner)) {
            ctx.settings.put_identity("role", &owner, SetScope::Local);
        }
        let created = create_elements(ctx, &elements).await;
        ctx.settings.put_identity("role", &role, SetScope::Local);
        ctx.settings.set("search_path", &path, SetScope::Local)?;
        created?;
    }
    done("CREATE SCHEMA")
}

async fn create_elements(ctx: &mut StatementContext<'_>, elements: &[Ddl]) -> Result<()> {
    for element in elements {
        Box::pin(super::execute(ctx, element)).await?;
    }
    Ok(())
}

/// The elements of CREATE SCHEMA in the order in which PostgreSQL creates them, with their names qualified by the new schema.
fn elements_in_order(elements: &[Ddl], schema: &str) -> Result<Vec<Ddl>> {
    let mut ranked = Vec::new();
    for mut element in elements.iter().cloned() {
        let (rank, name) = match &mut element {
            Ddl::CreateSequence(create) => (0, Some(&mut create.name)),
            Ddl::CreateTable(create) => (1, Some(&mut create.name)),
            Ddl::CloneTable(clone) => (1, Some(&mut clone.name)),
            Ddl::CreateView(create) => (2, Some(&mut create.name)),
            Ddl::CreateIndex(create) => (3, Some(&mut create.table)),
            Ddl::Trigger(create) => (4, Some(&mut create.table)),
            _ => (5, None),
        };
        if let Some(name) = name {
            match idents(name).as_slice() {
                [alone] => *name = ObjectName::from(vec![Ident::with_quote('"', schema), alone.clone()]),
                [.., other, _] if folded(other) != schema => {
                    let message = format!(
                        "CREATE specifies a schema ({}) different from the one being created ({schema})",
                        folded(other)
                    );
                    return Err(Error::new(SqlState::INVALID_SCHEMA_DEFINITION, message));
                }
                _ => {}
            }
        }
        ranked.push((rank, element));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    Ok(ranked.into_iter().map(|(_, element)| element).collect())
}

fn check_name(name: &str) -> Result<()> {
    if name.starts_with("pg_") {
        return Err(Error::new(SqlState::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(())
}

/// ALTER SCHEMA.
pub(super) async fn alter_schema(
    ctx: &mut StatementContext<'_>,
    name: &Ident,
    change: &SchemaChange,
) -> Result<Outcome> {
    let name = folded(name);
    let found = schema(&ctx.txn.database(), &name)?;
    match change {
        SchemaChange::Rename(new) => {
            let new = folded(new);
            if schema(&ctx.txn.database(), &new).is_ok() {
                return Err(Error::new(
                    SqlState::DUPLICATE_SCHEMA,
                    format!("schema \"{new}\" already exists"),
                ));
            }
            check_name(&new)?;
            let changed = Schema { name: new, ..(*found).clone() };
            ctx.txn.edit(vec![CatalogEdit::PutSchema(ctx.session.database_id, Arc::new(changed))]).await?;
        }
        SchemaChange::Owner(owner) => {
            let changed = Schema { owner: new_owner(ctx, owner)?, ..(*found).clone() };
            ctx.txn.edit(vec![CatalogEdit::PutSchema(ctx.session.database_id, Arc::new(changed))]).await?;
        }
    }
    done("ALTER SCHEMA")
}
