//! Statements about what all databases share: roles, memberships, databases, the settings that sessions begin with. Parsed by
//! hand; carried out as edits of the catalog inside the session's transaction.

mod database;
mod membership;
mod role;
mod setting;

pub(crate) use database::{database_named, require_may_give_database};

use crate::outcome::Outcome;
use crate::privileges::{denied, see_catalog};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{BOOTSTRAP_ROLE, CatalogEdit, Role};
use quiver_parser::admin::{AdminCommand, RoleSpec};
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// Runs a statement.
pub(crate) async fn execute(ctx: &mut StatementContext<'_>, command: &AdminCommand) -> Result<Outcome> {
    use AdminCommand as C;
    let tag = match command {
        C::CreateRole { name, options } => role::create(ctx, name, options).await?,
        C::AlterRole { role, options } => role::alter(ctx, role, options).await?,
        C::RenameRole { name, to } => role::rename(ctx, name, to).await?,
        C::AlterRoleSetting { role, database, change } => {
            setting::of_role(ctx, role.as_ref(), database.as_deref(), change).await?
        }
        C::DropRoles { roles, if_exists } => role::drop(ctx, roles, *if_exists).await?,
        C::GrantRoles { roles, to, options, granted_by } => {
            membership::grant(ctx, roles, to, *options, granted_by.as_ref()).await?
        }
        C::RevokeRoles { roles, from, options, granted_by, cascade } => {
            membership::revoke(ctx, roles, from, *options, granted_by.as_ref(), *cascade).await?
        }
        C::CreateDatabase { name, options } => database::create(ctx, name, options).await?,
        C::AlterDatabase { name, options } => database::alter(ctx, name, options).await?,
        C::RenameDatabase { name, to } => database::rename(ctx, name, to).await?,
        C::AlterDatabaseSetting { name, change } => setting::of_database(ctx, name, change).await?,
        C::DropDatabase { name, if_exists, force } => database::drop(ctx, name, *if_exists, *force).await?,
    };
    see_catalog(ctx);
    Ok(Outcome::Done(tag.to_owned()))
}

/// Who acts, as far as memberships and attributes decide what may be done.
struct Actor {
    id: u32,
    superuser: bool,
    create_role: bool,
    create_database: bool,
    replication: bool,
    bypass_rls: bool,
}

fn actor(ctx: &StatementContext<'_>) -> Actor {
    let (catalog, id) = (ctx.txn.catalog(), ctx.current_role());
    let role = catalog.roles.get(&id);
    Actor {
        id,
        superuser: role.is_some_and(|role| role.superuser),
        create_role: role.is_some_and(|role| role.superuser || role.create_role),
        create_database: role.is_some_and(|role| role.superuser || role.create_database),
        replication: role.is_some_and(|role| role.superuser || role.replication),
        bypass_rls: role.is_some_and(|role| role.superuser || role.bypass_rls),
    }
}

/// 42704.
fn no_role(name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

fn name_of(ctx: &StatementContext<'_>, spec: &RoleSpec) -> String {
    match spec {
        RoleSpec::Named(name) => name.clone(),
        RoleSpec::Current => ctx.settings.current_user(),
        RoleSpec::Session => ctx.settings.session_user(),
    }
}

/// A role that was made by somebody, or is one of the first two.
fn role_named(ctx: &StatementContext<'_>, name: &str) -> Result<Role> {
    ctx.txn.catalog().role(name).cloned().ok_or_else(|| no_role(name))
}

/// The oid of a role, be it one of PostgreSQL's predefined ones.
fn role_id(ctx: &StatementContext<'_>, name: &str) -> Result<u32> {
    ctx.txn.catalog().role_id(name).ok_or_else(|| no_role(name))
}

/// The oid of the role that a statement names.
pub(crate) fn role_oid(ctx: &StatementContext<'_>, spec: &RoleSpec) -> Result<u32> {
    let catalog = ctx.txn.catalog();
    let role = match spec {
        RoleSpec::Named(name) => return role_id(ctx, name),
        RoleSpec::Current => ctx.settings.current_role(&catalog),
        RoleSpec::Session => ctx.settings.session_role(&catalog),
    };
    // The role of an open session may have been dropped.
    catalog.role_name(role).map(|_| role).ok_or_else(|| no_role(&name_of(ctx, spec)))
}

/// The role that an object is given to. The current role must be able to act as it.
pub(crate) fn new_owner(ctx: &StatementContext<'_>, spec: &RoleSpec) -> Result<u32> {
    let owner = role_oid(ctx, spec)?;
    require_set_role(ctx, owner).map(|()| owner)
}

fn require_set_role(ctx: &StatementContext<'_>, role: u32) -> Result<()> {
    let access = crate::privileges::access(ctx);
    if access.can_set_role(role) {
        return Ok(());
    }
    Err(denied(format!(
        "must be able to SET ROLE \"{}\"",
        access.catalog().role_name(role).unwrap_or_default()
    )))
}

async fn put(ctx: &mut StatementContext<'_>, role: Role) -> Result<()> {
    ctx.txn.edit(vec![CatalogEdit::PutRole(Arc::new(role))]).await
}

fn skipping(ctx: &mut StatementContext<'_>, message: String) {
    ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
}

fn is_bootstrap(id: u32) -> bool {
    id == BOOTSTRAP_ROLE
}

fn limit(given: i64) -> Result<i32> {
    i32::try_from(given).ok().filter(|limit| *limit >= -1).ok_or_else(|| {
        Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {given}"))
    })
}
