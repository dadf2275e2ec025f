//! CREATE, ALTER and DROP DATABASE.

use super::{actor, denied, limit, require_set_role, role_oid, skipping};
use crate::privileges::shared_objects::{
    database_named, find_database, is_template, require_may_give_database,
};
use crate::privileges::{access, tightening_edits};
use quiver_analyzer::context::StatementContext;
use quiver_backends::ClosedDatabase;
use quiver_base::{DatabaseId, Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, Database, DefaultSetting, Role};
use quiver_cluster::TxnOptions;
use quiver_parser::admin::DatabaseOptions;
use std::sync::Arc;

/// CREATE DATABASE.
pub(super) async fn create(
    ctx: &mut StatementContext<'_>,
    name: &str,
    options: &DatabaseOptions,
) -> Result<&'static str> {
    refuse_in_block(ctx, "CREATE DATABASE")?;
    let actor = actor(ctx);
    if !actor.create_database {
        return Err(denied("permission denied to create database"));
    }
    if find_database(ctx, name).is_some() || is_template(name) {
        return Err(exists(name));
    }
    if let Some(template) = options.template.as_ref().filter(|it| !is_template(&it.to_lowercase())) {
        Box::pin(copy_template(ctx, name, template, options)).await?;
        return Ok("CREATE DATABASE");
    }
    let group = ctx.txn.catalog().least_used_group(ctx.cluster.replica().data_groups());
    // In an upgraded cluster, programs that create databases expect these to be as open as the one that they are connected to.
    let open_access = options.open_access.unwrap_or(ctx.txn.database().open_access);
    let id = DatabaseId(ctx.txn.new_oid());
    let mut database = Database::new(id, name, actor.id, group).with_open_access(open_access);
    apply(ctx, &mut database, options)?;
    ctx.txn.edit(vec![CatalogEdit::PutDatabase(Arc::new(database))]).await?;
    Ok("CREATE DATABASE")
}

/// Creates a database as a clone of another. This commits a transaction of its own in the template, whose snapshot the clone gets.
async fn copy_template(
    ctx: &mut StatementContext<'_>,
    name: &str,
    template: &str,
    options: &DatabaseOptions,
) -> Result<()> {
    let source = find_database(ctx, template).ok_or_else(|| {
        Error::new(SqlState::INVALID_CATALOG_NAME, format!("template database \"{template}\" does not exist"))
    })?;
    if !source.is_template && require_owner(ctx, &source).is_err() {
        return Err(denied(format!("permission denied to copy database \"{template}\"")));
    }
    if options.open_access.is_some_and(|open_access| open_access != source.open_access) {
        return Err(Error::unsupported("OPEN_ACCESS that differs from the template's")
            .with_hint("Change it afterwards with ALTER DATABASE."));
    }
    let (lock_timeout, session) = (ctx.settings.timeout("lock_timeout"), ctx.session.owner());
    let mut txn = ctx.cluster.begin(source.id, TxnOptions { lock_timeout, session, ..TxnOptions::default() });
    txn.begin_statement().await?;
    loop {
        if txn.catalog().databases.values().any(|database| database.name == name) {
            return Err(exists(name));
        }
        let mut empty = Database::new(DatabaseId(txn.new_oid()), name, actor(ctx).id, source.group);
        empty.open_access = txn.database().open_access;
        apply(ctx, &mut empty, options)?;
        if txn.catalog().role_name(empty.owner).is_none() {
            return Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("role {} was concurrently dropped", empty.owner),
            ));
        }
        let cloned = txn.clone_database(&empty).await;
        if !txn.restart_if_catalog_changed().await? {
            cloned?;
            return Box::pin(txn.commit()).await;
        }
    }
}

/// ALTER DATABASE name options.
pub(super) async fn alter(
    ctx: &mut StatementContext<'_>,
    name: &str,
    options: &DatabaseOptions,
) -> Result<&'static str> {
    let found = database_named(ctx, name)?;
    require_owner(ctx, &found)?;
    if options.allow_connections == Some(false) && found.id == ctx.session.database_id {
        let message = "cannot disallow connections for current database";
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let mut changed = Database::clone(&found);
    apply(ctx, &mut changed, options)?;
    if changed.owner != found.owner && !found.open_access {
        require_may_give_database(ctx, changed.owner)?;
    }
    changed.open_access = options.open_access.unwrap_or(found.open_access);
    let mut edits = match (found.open_access, changed.open_access) {
        (true, false) => tightening_edits(&found),
        (false, true) if !actor(ctx).superuser => {
            return Err(denied("permission denied to give a database open access").with_detail(
                "Only roles with the SUPERUSER attribute may open the objects of other roles.",
            ));
        }
        _ => Vec::new(),
    };
    edits.push(CatalogEdit::PutDatabase(Arc::new(changed)));
    ctx.txn.edit(edits).await?;
    Ok("ALTER DATABASE")
}

/// ALTER DATABASE … RENAME TO.
pub(super) async fn rename(ctx: &mut StatementContext<'_>, name: &str, to: &str) -> Result<&'static str> {
    let found = database_named(ctx, name)?;
    require_owner(ctx, &found)?;
    if !actor(ctx).create_database {
        return Err(denied("permission denied to rename database"));
    }
    if find_database(ctx, to).is_some() || is_template(to) {
        return Err(exists(to));
    }
    if found.id == ctx.session.database_id {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "current database cannot be renamed"));
    }
    let closed = close(ctx.cluster, ctx.session, &found, false).await?;
    let mut changed = Database::clone(&found);
    to.clone_into(&mut changed.name);
    ctx.txn.edit(vec![CatalogEdit::PutDatabase(Arc::new(changed))]).await?;
    ctx.txn.keep(closed);
    Ok("ALTER DATABASE")
}

/// DROP DATABASE.
pub(super) async fn drop(
    ctx: &mut StatementContext<'_>,
    name: &str,
    if_exists: bool,
    force: bool,
) -> Result<&'static str> {
    refuse_in_block(ctx, "DROP DATABASE")?;
    let found = match database_named(ctx, name) {
        Err(error) if if_exists && error.state() == SqlState::INVALID_CATALOG_NAME => {
            skipping(ctx, format!("database \"{name}\" does not exist, skipping"));
            return Ok("DROP DATABASE");
        }
        found => found?,
    };
    require_owner(ctx, &found)?;
    if found.is_template {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
    }
    if found.id == ctx.session.database_id {
        return Err(Error::new(SqlState::OBJECT_IN_USE, "cannot drop the currently open database"));
    }
    // Its slot would make the publisher keep its log for ever.
    let home = (ctx.cluster.replica().cluster_id(), found.id);
    if let Some((object, _)) = found.subscriptions().find(|(_, it)| it.home == home && it.slot.is_some()) {
        let message = format!("database \"{name}\" is being used by logical replication subscription");
        return Err(Error::new(SqlState::OBJECT_IN_USE, message)
            .with_hint(format!("Drop subscription \"{}\" first.", object.name)));
    }
    let closed = close(ctx.cluster, ctx.session, &found, force).await?;
    let catalog = ctx.txn.catalog();
    let mut edits = vec![CatalogEdit::DropDatabase(found.id)];
    for role in catalog.roles.values() {
        let is_here = |setting: &DefaultSetting| setting.database == found.id.0;
        if role.settings.iter().any(is_here) {
            let mut changed = Role::clone(role);
            changed.settings.retain(|setting| !is_here(setting));
            edits.push(CatalogEdit::PutRole(Arc::new(changed)));
        }
    }
    ctx.txn.edit(edits).await?;
    // Refuse new connections until the transaction ends.
    ctx.txn.keep(closed);
    Ok("DROP DATABASE")
}

/// Refuses new sessions of a database and waits for the present ones to end. A client that has just disconnected may still have one.
async fn close(
    cluster: &quiver_cluster::Cluster,
    session: &quiver_backends::SessionInfo,
    database: &Database,
    force: bool,
) -> Result<ClosedDatabase> {
    let backends = session.backends.upgrade().ok_or_else(stopping)?;
    let closed = backends.close_database(database.id);
    if force {
        backends.end_others_in(cluster, database.id, session.pid).await;
    }
    match backends.wait_for_others_in(database.id, session.pid).await {
        0 => Ok(closed),
        others => Err(in_use(database, others)),
    }
}

fn stopping() -> Error {
    Error::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down")
}

fn in_use(database: &Database, others: usize) -> Error {
    let detail = match others {
        1 => "There is 1 other session using the database.".to_owned(),
        _ => format!("There are {others} other sessions using the database."),
    };
    let message = format!("database \"{}\" is being accessed by other users", database.name);
    Error::new(SqlState::OBJECT_IN_USE, message).with_detail(detail)
}

/// Fails with 42501 unless the current role owns the database.
pub(super) fn require_owner(ctx: &StatementContext<'_>, database: &Database) -> Result<()> {
    let access = access(ctx);
    // Releases without privilege checks did not require INHERIT.
    if access.has_privileges_of(database.owner)
        || (database.open_access && access.is_member_of(database.owner))
    {
        return Ok(());
    }
    Err(denied(format!("must be owner of database {}", database.name)))
}

fn apply(ctx: &StatementContext<'_>, database: &mut Database, options: &DatabaseOptions) -> Result<()> {
    if let Some(owner) = &options.owner {
        database.owner = role_oid(ctx, owner)?;
        require_set_role(ctx, database.owner)?;
    }
    if let Some(given) = options.connection_limit {
        database.connection_limit = limit(given)?;
    }
    database.allow_connections = options.allow_connections.unwrap_or(database.allow_connections);
    database.is_template = options.is_template.unwrap_or(database.is_template);
    Ok(())
}

pub(super) fn refuse_in_block(ctx: &StatementContext<'_>, what: &str) -> Result<()> {
    if !ctx.in_block {
        return Ok(());
    }
    let message = format!("{what} cannot run inside a transaction block");
    Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
}

fn exists(name: &str) -> Error {
    Error::new(SqlState::DUPLICATE_DATABASE, format!("database \"{name}\" already exists"))
}
