//! The role that a session logged in as. Settings hold role names, which stop naming a role when it is renamed or dropped.

use super::Settings;
use quiver_cluster::BOOTSTRAP_ROLE;

impl Settings {
    /// The settings of a new session of `user`, whose role has the oid `role`.
    pub fn of_login(user: &str, role: u32) -> Settings {
        let settings = Settings::new(user);
        settings.state.write().login_role = Some(role);
        settings
    }

    /// The oid of the role that the session logged in as, if it did so under `name`. The server's own sessions act as the bootstrap superuser.
    pub fn login_role(&self, name: &str) -> Option<u32> {
        let state = self.state.read();
        (state.user == name).then(|| state.login_role.unwrap_or(BOOTSTRAP_ROLE))
    }
}
