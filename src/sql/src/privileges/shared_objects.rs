//! Finds the roles and databases that a statement names, and checks that the current role may give an object to another role.

use super::{access, denied};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Database;
use quiver_parser::admin::RoleSpec;
use std::sync::Arc;

/// The error for a role that does not exist (42704).
pub(crate) fn no_role(name: &str) -> Error {
    Error::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"))
}

/// The name of the role that a statement means.
pub(crate) fn name_of(ctx: &StatementContext<'_>, spec: &RoleSpec) -> String {
    match spec {
        RoleSpec::Named(name) => name.clone(),
        RoleSpec::Current => ctx.settings.current_user(),
        RoleSpec::Session => ctx.settings.session_user(),
    }
}

/// The OID of a role, which may be one of PostgreSQL's predefined roles.
pub(crate) fn role_id(ctx: &StatementContext<'_>, name: &str) -> Result<u32> {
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

/// Fails with 42501 unless the current role may act as `role`.
pub(crate) fn require_set_role(ctx: &StatementContext<'_>, role: u32) -> Result<()> {
    let access = access(ctx);
    if access.can_set_role(role) {
        return Ok(());
    }
    Err(denied(format!(
        "must be able to SET ROLE \"{}\"",
        access.catalog().role_name(role).unwrap_or_default()
    )))
}

/// Fails with 42501 unless the current role may give a database to `owner`.
pub(crate) fn require_may_give_database(ctx: &StatementContext<'_>, owner: u32) -> Result<()> {
    require_set_role(ctx, owner)?;
    let catalog = ctx.txn.catalog();
    if catalog.roles.get(&ctx.current_role()).is_some_and(|role| role.superuser || role.create_database) {
        Ok(())
    } else {
        Err(denied("permission denied to change owner of database"))
    }
}

/// Whether this is one of the two template databases, which are listed but accept no connections.
pub(crate) fn is_template(name: &str) -> bool {
    matches!(name, "template0" | "template1")
}

/// The database with a name, if there is one.
pub(crate) fn find_database(ctx: &StatementContext<'_>, name: &str) -> Option<Arc<Database>> {
    ctx.txn.catalog().databases.values().find(|database| database.name == name).cloned()
}

/// Looks up a database by name, or fails with 3D000.
pub(crate) fn database_named(ctx: &StatementContext<'_>, name: &str) -> Result<Arc<Database>> {
    if is_template(name) {
        return Err(Error::unsupported(format!("changing database \"{name}\"")));
    }
    find_database(ctx, name).ok_or_else(|| {
        Error::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
    })
}
