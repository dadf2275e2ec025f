//! The role that a session acts as, and the schemas of its search path that this role may use. Settings hold role names, which
//! stop naming a role when it is renamed or dropped.

use super::{Settings, State};
use quiver_base::DatabaseId;
use quiver_catalog::{
    Access, BOOTSTRAP_ROLE, Catalog, Privileges, Securable, TEMPORARY_ALIAS, TEMPORARY_SCHEMA_NAME,
};
use std::sync::{Arc, OnceLock};

/// The oid of no role. A session that acts as it has only the privileges of PUBLIC.
pub const NO_ROLE: u32 = 0;

impl Settings {
    /// The settings of a new session of `user`, whose role has the oid `role`.
    pub fn of_login(user: &str, role: u32) -> Settings {
        let settings = Settings::new(user);
        settings.state.write().login_role = Some(role);
        settings
    }

    /// The oid of the role that the session acts as.
    pub fn current_role(&self, catalog: &Catalog) -> u32 {
        let state = self.state.read();
        state.role_named(catalog, state.current_user())
    }

    /// The oid of the session user.
    pub fn session_role(&self, catalog: &Catalog) -> u32 {
        let state = self.state.read();
        state.role_named(catalog, state.session_user())
    }

    /// Records the catalog that the session's statement sees. The search path then leaves out the schemas that the current role
    /// may not use, as PostgreSQL's does.
    pub fn see_catalog(&self, catalog: &Arc<Catalog>, database: DatabaseId) {
        let is_known = |(seen, _): &(Arc<Catalog>, _)| seen.definitions == catalog.definitions;
        if !self.state.read().seen.as_ref().is_some_and(is_known) {
            let mut state = self.state.write();
            state.seen = Some((catalog.clone(), database));
            state.read = OnceLock::new();
        }
    }

    /// The privileges of the current role by the catalog of [`Settings::see_catalog`], if there is one.
    pub fn access(&self) -> Option<Access> {
        self.state.read().access()
    }
}

impl State {
    /// Resolves one of the session's role names. Renaming or dropping a role never gives its open sessions the privileges of
    /// another role. The server's own sessions act as the bootstrap superuser, and so does a loopback client that has logged in
    /// with a name that is not a role.
    fn role_named(&self, catalog: &Catalog, name: &str) -> u32 {
        match (self.user == name).then(|| self.login_role.unwrap_or(BOOTSTRAP_ROLE)) {
            Some(BOOTSTRAP_ROLE) => catalog.role(name).map_or(BOOTSTRAP_ROLE, |role| role.id),
            Some(role) => role,
            None => catalog.role_id(name).unwrap_or(NO_ROLE),
        }
    }

    fn access(&self) -> Option<Access> {
        let (catalog, database) = self.seen.as_ref()?;
        let role = self.role_named(catalog, self.current_user());
        Some(Access::new(catalog.clone(), catalog.databases.get(database)?.clone(), role))
    }

    /// Removes the schemas on which the current role lacks USAGE from a search path. The temporary schema comes first
    /// unless the path lists it.
    pub(super) fn usable_schemas(&self, mut path: Vec<String>) -> Vec<String> {
        if let Some(access) = self.access().filter(|access| !access.is_superuser()) {
            let is_usable = |id| access.has(Securable::Schema(id), Privileges::USAGE);
            path.retain(|name| {
                access.database().schema_named(name).is_none_or(|schema| is_usable(schema.id))
            });
        }
        let database = self.seen.as_ref().and_then(|(catalog, id)| catalog.databases.get(id));
        if database.is_some_and(|it| it.has_temporary_schema())
            && !path.iter().any(|it| it == TEMPORARY_ALIAS)
        {
            path.insert(0, TEMPORARY_SCHEMA_NAME.to_owned());
        }
        path
    }
}
