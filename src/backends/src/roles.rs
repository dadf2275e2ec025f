//! As whom a session acts: SET ROLE and SET SESSION AUTHORIZATION. Both are kept among the settings, so that transactions and
//! savepoints undo them like any other.

use super::SessionInfo;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{BOOTSTRAP_ROLE, Catalog};
use quiver_settings::{SetScope, Settings};

/// The oid of no role. A session that acts as it has no privileges.
pub const NO_ROLE: u32 = 0;

/// The oid of the role that a session acts as: the owner of what it makes. A name that is no role, which loopback lets in, acts as
/// the bootstrap superuser.
pub fn current_role(catalog: &Catalog, settings: &Settings) -> u32 {
    role_of_session(catalog, settings, &settings.current_user())
}

/// Resolves one of a session's role names. Renaming or dropping a role never gives its open sessions the privileges of another role.
fn role_of_session(catalog: &Catalog, settings: &Settings, name: &str) -> u32 {
    let named = || catalog.role(name).map(|role| role.id);
    match settings.login_role(name) {
        Some(BOOTSTRAP_ROLE) => named().unwrap_or(BOOTSTRAP_ROLE),
        Some(role) => role,
        None => named().unwrap_or(NO_ROLE),
    }
}

/// Whether `role` exists and is a superuser.
pub fn is_superuser(catalog: &Catalog, role: u32) -> bool {
    catalog.roles.get(&role).is_some_and(|role| role.superuser)
}

/// SET ROLE name, or back to who the session is.
pub fn set_role(catalog: &Catalog, settings: &Settings, name: Option<&str>, scope: SetScope) -> Result<()> {
    let Some(name) = name.filter(|name| *name != "none") else {
        settings.put_identity("role", "none", scope);
        return Ok(());
    };
    let role = catalog.role(name).ok_or_else(|| no_role(name))?;
    let session_user = role_of_session(catalog, settings, &settings.session_user());
    if !is_superuser(catalog, session_user) && !catalog.can_set_role(session_user, role.id) {
        return Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied to set role \"{name}\""),
        ));
    }
    settings.put_identity("role", name, scope);
    Ok(())
}

/// SET SESSION AUTHORIZATION name, or back to who logged in.
pub fn set_authorization(
    catalog: &Catalog,
    info: &SessionInfo,
    settings: &Settings,
    name: Option<&str>,
    scope: SetScope,
) -> Result<()> {
    if let Some(name) = name.filter(|name| *name != info.user) {
        if catalog.role(name).is_none() {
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
    settings.put_identity("role", "none", scope);
    Ok(())
}

fn no_role(name: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("role \"{name}\" does not exist"))
}
