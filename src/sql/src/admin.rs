//! Statements about what all databases share: roles, memberships, databases, the settings that sessions begin with; and about
//! models and subscriptions. They are carried out as edits of the catalog inside the session's transaction.

mod database;
mod membership;
mod model;
mod role;
mod setting;
mod subscription;

pub(crate) use subscription::progress_table;

use crate::outcome::Outcome;
use crate::privileges::shared_objects::{name_of, no_role, require_set_role, role_id, role_oid};
use crate::privileges::{denied, see_catalog};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{BOOTSTRAP_ROLE, CatalogEdit, Role};
use quiver_parser::admin::AdminCommand;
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
        C::Model(name, command) => Box::pin(model::execute(ctx, name, command)).await?,
        C::Subscription(name, command) => Box::pin(subscription::execute(ctx, name, command)).await?,
    };
    see_catalog(ctx);
    Ok(Outcome::Done(tag.to_owned()))
}

/// The current role and the attributes that decide what it may do.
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

/// Looks up a user-created role or one of the two initial roles by name.
fn role_named(ctx: &StatementContext<'_>, name: &str) -> Result<Role> {
    ctx.txn.catalog().role(name).cloned().ok_or_else(|| no_role(name))
}

async fn put(ctx: &mut StatementContext<'_>, role: Role) -> Result<()> {
    ctx.txn.edit(vec![CatalogEdit::PutRole(Arc::new(role))]).await
}

/// Runs DDL that a statement has written for itself.
async fn run_ddl(ctx: &mut StatementContext<'_>, sql: &str) -> Result<()> {
    match quiver_parser::parse(sql)?.pop().map(|parsed| parsed.statement) {
        Some(quiver_parser::Statement::Ddl(statement)) => {
            Box::pin(crate::ddl::execute(ctx, &statement)).await.map(drop)
        }
        _ => Err(Error::internal("a generated statement is not DDL")),
    }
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
