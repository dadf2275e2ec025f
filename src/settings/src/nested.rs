//! The settings inside a user-defined function. They are a copy of the caller's, because other parts of the caller's plan keep
//! running during the call, and must never see the role or the SET clauses of the function.

use super::{SetScope, Settings, Values};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Role;
use std::sync::{Arc, OnceLock};

/// The settings of one function. Its cached plans hold the handle, so the same one serves all its calls.
#[derive(Debug)]
pub struct NestedSettings {
    /// The handle for the function's statements.
    pub settings: Settings,
    /// The caller's current values when they were copied.
    inherited: Values,
    /// The current and the lasting values with which a call begins.
    entered: (Values, Values),
}

impl Default for NestedSettings {
    fn default() -> NestedSettings {
        NestedSettings {
            settings: Settings::new(""),
            inherited: Values::default(),
            entered: Default::default(),
        }
    }
}

impl NestedSettings {
    /// Begins a call with the caller's settings, the function's SET clauses, and its owner if it is SECURITY DEFINER.
    pub fn enter(
        &mut self,
        caller: &Settings,
        clauses: &[(String, String)],
        definer: Option<&Role>,
    ) -> Result<()> {
        let (outer, mut own) = (caller.state.read(), self.settings.state.write());
        own.is_role_fixed = outer.is_role_fixed || definer.is_some();
        own.levels.clear();
        let [theirs, ours] = [&outer.seen, &own.seen].map(|seen| seen.as_ref().map(|(it, _)| it.definitions));
        if theirs != ours {
            (own.seen, own.read) = (outer.seen.clone(), OnceLock::new());
        }
        if Arc::ptr_eq(&outer.current, &self.inherited) && Arc::ptr_eq(&own.current, &self.entered.0) {
            return Ok(());
        }
        (own.user, own.login_role) = (outer.user.clone(), outer.login_role);
        (own.limits, own.quotas) = (outer.limits, outer.quotas);
        (own.initial, own.current, own.lasting) =
            (outer.initial.clone(), outer.current.clone(), outer.lasting.clone());
        own.changed();
        if let Some(role) = definer {
            own.put("role", role.name.clone(), SetScope::Local);
            own.put("is_superuser", if role.superuser { "on" } else { "off" }.to_owned(), SetScope::Local);
        }
        let inherited = outer.current.clone();
        drop((outer, own));
        for (name, value) in clauses {
            self.settings.set(name, value, SetScope::Local)?;
        }
        let own = self.settings.state.read();
        (self.inherited, self.entered) = (inherited, (own.current.clone(), own.lasting.clone()));
        Ok(())
    }

    /// Ends a successful call, and passes the changes of its body on to the caller. A SET LOCAL of a setting that has a SET
    /// clause ends here.
    pub fn leave(&self, caller: &Settings, clauses: &[(String, String)]) {
        let own = self.settings.state.read();
        if Arc::ptr_eq(&own.current, &self.entered.0) {
            return;
        }
        let mut outer = caller.state.write();
        for (before, now, scope) in [
            (&self.entered.1, &own.lasting, SetScope::Session),
            (&self.entered.0, &own.current, SetScope::Local),
        ] {
            for name in now.keys().chain(before.keys()).filter(|name| before.get(*name) != now.get(*name)) {
                let has_clause = clauses.iter().any(|(it, _)| it.eq_ignore_ascii_case(name));
                match now.get(name) {
                    _ if has_clause && scope == SetScope::Local => {}
                    Some(value) => outer.put(name, value.clone(), scope),
                    None => outer.remove(name, scope),
                }
            }
        }
    }
}

impl Settings {
    /// Raises 42501 inside a SECURITY DEFINER function.
    pub fn allow_role_change(&self) -> Result<()> {
        if !self.state.read().is_role_fixed {
            return Ok(());
        }
        let message = "cannot set parameter \"role\" within security-definer function";
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// The depth that the next [`Settings::savepoint`] will have.
    pub fn next_depth(&self) -> usize {
        self.state.read().levels.len()
    }
}
