//! SET ROLE and SET SESSION AUTHORIZATION, which choose the role that a session acts as. Both values are stored as settings, so
//! that transactions and savepoints roll them back like any other setting.

use super::SessionInfo;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Catalog;
use quiver_settings::{SetScope, Settings};

pub use quiver_settings::NO_ROLE;

/// The oid of the role that a session acts as, which owns the objects that the session creates. A loopback client that has logged
/// in with a name that is not a role acts as the bootstrap superuser.
pub fn current_role(catalog: &Catalog, settings: &Settings) -> u32 {
    settings.current_role(catalog)
}

/// Whether `role` exists and is a superuser.
pub fn is_superuser(catalog: &Catalog, role: u32) -> bool {
    catalog.roles.get(&role).is_some_and(|role| role.superuser)
}

/// Runs SET ROLE. Without a name, it returns to the role with which the session began.
pub fn set_role(catalog: &Catalog, settings: &Settings, name: Option<&str>, scope: SetScope) -> Result<()> {
    settings.allow_role_change()?;
    let Some(name) = name else { return settings.reset("role", scope) };
    if name == "none" {
        settings.put_identity("role", name, scope);
        return Ok(());
    }
    let role = catalog.role_id(name).ok_or_else(|| no_role(name))?;
    let session_user = settings.session_role(catalog);
    let database = settings.access().map(|access| access.database().clone());
    let allowed = catalog.roles_of(session_user, database.as_deref(), |membership| membership.set);
    if !is_superuser(catalog, session_user) && !allowed.contains(&role) {
        return Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied to set role \"{name}\""),
        ));
    }
    settings.put_identity("role", name, scope);
    Ok(())
}

/// Runs SET SESSION AUTHORIZATION. Without a name, it returns to the user who logged in.
pub fn set_authorization(
    catalog: &Catalog,
    info: &SessionInfo,
    settings: &Settings,
    name: Option<&str>,
    scope: SetScope,
) -> Result<()> {
    if let Some(name) = name.filter(|name| *name != info.user) {
        if catalog.role_id(name).is_none() {
            return Err(no_role(name));
        }
        if !is_superuser(catalog, info.role) {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied to set session authorization \"{name}\""),
            ));
        }
    }
    settings.put_identity("session_authorization", name.unwrap_or(&info.user), scope);
    set_role(catalog, settings, name.map(|_| "none"), scope)
}

fn no_role(name: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("role \"{name}\" does not exist"))
}
