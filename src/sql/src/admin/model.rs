//! CREATE, ALTER and DROP MODEL, and the privilege to use one. Only superusers manage models, because these make the server send requests.

use super::{denied, role_oid, skipping};
use crate::privileges::access;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, Secret, SqlState, interruptible};
use quiver_catalog::{CatalogEdit, External, ExternalKind, Model, PUBLIC_ROLE};
use quiver_functions::quote_ident;
use quiver_models::{Definition, FIXED_OPTIONS};
use quiver_parser::admin::{ModelCommand, Options};
use quiver_pg_catalog::embedded_columns;
use std::sync::Arc;

pub(super) async fn execute(
    ctx: &mut StatementContext<'_>,
    name: &str,
    command: &ModelCommand,
) -> Result<&'static str> {
    if !access(ctx).is_superuser() {
        return Err(denied(format!("permission denied for model {name}"))
            .with_detail("Only superusers may manage models."));
    }
    let database = ctx.txn.database();
    let (mut object, old) = match (database.model(name), command) {
        (None, ModelCommand::Create { .. }) => {
            let (oid, owner, kind) =
                (ctx.txn.new_oid(), ctx.current_role(), ExternalKind::Model(Model::default()));
            (External { oid, name: name.to_owned(), owner, kind }, Model::default())
        }
        (Some(_), ModelCommand::Create { if_not_exists, .. }) => {
            let error = Error::new(SqlState::DUPLICATE_OBJECT, format!("model \"{name}\" already exists"));
            return skip_if(ctx, *if_not_exists, error).map(|()| "CREATE MODEL");
        }
        (Some((object, model)), _) => (External::clone(object), model.clone()),
        (None, _) => {
            let error = Error::new(SqlState::UNDEFINED_OBJECT, format!("model \"{name}\" does not exist"));
            return skip_if(ctx, matches!(command, ModelCommand::Drop { if_exists: true, .. }), error)
                .map(|()| "DROP MODEL");
        }
    };
    let (mut model, mut tag) = (old.clone(), "ALTER MODEL");
    match command {
        ModelCommand::Create { options, .. } => {
            set(&mut model, options);
            tag = "CREATE MODEL";
        }
        ModelCommand::Set(options) => set(&mut model, options),
        ModelCommand::Reset(names) => {
            model.options.retain(|option, _| !names.contains(option));
            model.key.take_if(|_| names.iter().any(|it| it == "api_key"));
        }
        ModelCommand::Owner(owner) => object.owner = role_oid(ctx, owner)?,
        ModelCommand::Usage { is_granted, roles } => {
            for role in roles {
                let role = role.as_ref().map_or(Ok(PUBLIC_ROLE), |role| role_oid(ctx, role))?;
                _ = if *is_granted { model.users.insert(role) } else { model.users.remove(&role) };
            }
            tag = if *is_granted { "GRANT" } else { "REVOKE" };
        }
        ModelCommand::Drop { cascade, .. } => {
            return drop_model(ctx, &object, *cascade).await.map(|()| "DROP MODEL");
        }
    }
    if model.options != old.options || model.key != old.key || tag == "CREATE MODEL" {
        check_change(ctx, name, &old, &mut model).await?;
    }
    object.kind = ExternalKind::Model(model);
    ctx.txn.edit(vec![CatalogEdit::PutExternal(database.id, Arc::new(object))]).await.map(|()| tag)
}

/// Turns an error into a notice, for IF EXISTS and IF NOT EXISTS.
pub(super) fn skip_if(ctx: &mut StatementContext<'_>, skips: bool, error: Error) -> Result<()> {
    if !skips {
        return Err(error);
    }
    skipping(ctx, format!("{}, skipping", error.message()));
    Ok(())
}

fn set(model: &mut Model, options: &Options) {
    for (name, value) in options.expose() {
        match name.as_str() {
            "api_key" => model.key = Some(Secret::new(value.clone())),
            "model" if model.options.get(name).is_some_and(|old| old != value) => {
                let has_revision = options.expose().iter().any(|(name, _)| name == "revision");
                model.options.retain(|option, _| option != "revision" || has_revision);
                model.options.insert(name.clone(), value.clone());
            }
            _ => drop(model.options.insert(name.clone(), value.clone())),
        }
    }
}

/// Checks new options, loads a local model, and records its revision.
async fn check_change(ctx: &StatementContext<'_>, name: &str, old: &Model, new: &mut Model) -> Result<()> {
    let definition = Definition::new(name, &new.options, new.key.clone())?;
    let changed = FIXED_OPTIONS.iter().find(|it| old.options.get(**it) != new.options.get(**it));
    let database = ctx.txn.database();
    if let Some((option, (table, column, _))) =
        changed.zip(embedded_columns(&database).find(|it| it.2.model == name))
    {
        let message =
            format!("cannot change option \"{option}\" of model {name} because a column uses the model");
        return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(format!("column {} of table {} depends on model {name}", column.name, table.name))
            .with_hint(
                "Vectors of different models cannot be compared. Create another model and another column.",
            ));
    }
    let (backends, cancel) = (ctx.session.server()?, ctx.cancel.clone());
    let prepare = move || interruptible(Some(cancel), || backends.models.prepare(&definition));
    let revision = tokio::task::spawn_blocking(prepare).await;
    let revision = revision.map_err(|panic| Error::internal(format!("a model failed: {panic}")))??;
    new.options.extend(revision.map(|commit| ("revision".to_owned(), commit)));
    Ok(())
}

async fn drop_model(ctx: &mut StatementContext<'_>, object: &External, cascade: bool) -> Result<()> {
    let database = ctx.txn.database();
    let users = embedded_columns(&database)
        .filter(|(table, _, it)| it.model == object.name && table.partition_of.is_none());
    let users: Vec<_> = users.map(|(table, column, _)| (table, column)).collect();
    if !cascade && !users.is_empty() {
        let line = |(table, column): &(&Arc<quiver_catalog::Table>, &quiver_catalog::Column)| {
            format!("column {} of table {} depends on model {}", column.name, table.name, object.name)
        };
        let message = format!("cannot drop model {} because other objects depend on it", object.name);
        return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(users.iter().map(line).collect::<Vec<_>>().join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    for (table, column) in users {
        skipping(ctx, format!("drop cascades to column {} of table {}", column.name, table.name));
        let table = crate::ddl::qualified_name(&database, table);
        super::run_ddl(ctx, &format!("ALTER TABLE {table} DROP {} CASCADE", quote_ident(&column.name)))
            .await?;
    }
    ctx.txn.edit(vec![CatalogEdit::DropExternal(database.id, object.oid)]).await
}
