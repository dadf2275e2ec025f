//! Saves and restores settings for transactions and savepoints.

use crate::{SetScope, Settings, Values};
use quiver_base::{Error, Result, SqlState};
use std::sync::Arc;

impl Settings {
    /// A transaction begins.
    pub fn begin(&self) {
        let mut state = self.state.write();
        let level = (state.current.clone(), state.lasting.clone());
        state.levels.clear();
        state.levels.push(level);
    }

    /// Sets `transaction_isolation` or `transaction_read_only` from within a query, when a transaction can only become read-only.
    pub fn set_mode_in_query(&self, name: &str, value: &str) -> Result<String> {
        let wanted = self.checked(name, value)?;
        if self.show(name)? == wanted {
            return Ok(wanted);
        }
        let message = match wanted.as_str() {
            "on" => return self.set(name, "on", SetScope::Local),
            "off" => "transaction read-write mode must be set before any query",
            _ => "SET TRANSACTION ISOLATION LEVEL must be called before any query",
        };
        Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message))
    }

    /// A savepoint begins.
    pub fn savepoint(&self) {
        let mut state = self.state.write();
        let level = (state.current.clone(), state.lasting.clone());
        state.levels.push(level);
    }

    /// Restores the settings of a savepoint, where `depth` 1 is the outermost. The savepoint itself remains.
    pub fn rollback_to(&self, depth: usize) {
        let mut state = self.state.write();
        state.levels.truncate(depth + 1);
        if let Some((current, lasting)) = state.levels.last().cloned() {
            (state.current, state.lasting) = (current, lasting);
            state.changed();
        }
    }

    /// Forgets a savepoint and those inside it. The values stay, but a read-only mode that was set after the savepoint ends.
    pub fn release(&self, depth: usize) {
        const READ_ONLY: &str = "transaction_read_only";
        let mut state = self.state.write();
        let is_read_only = |values: &Values| values.get(READ_ONLY).is_some_and(|value| value == "on");
        let was_writable = state.levels.get(depth).is_some_and(|(saved, _)| !is_read_only(saved));
        if was_writable && is_read_only(&state.current) {
            state.put(READ_ONLY, "off".to_owned(), SetScope::Local);
        }
        state.levels.truncate(depth);
    }

    /// Ends the transaction. This discards the changes of SET LOCAL and, after ROLLBACK, all of the transaction's changes.
    pub fn end(&self, committed: bool) {
        let mut state = self.state.write();
        if !committed && let Some((_, lasting)) = state.levels.first().cloned() {
            state.lasting = lasting;
        }
        state.levels.clear();
        if !Arc::ptr_eq(&state.current, &state.lasting) {
            state.current = state.lasting.clone();
            state.changed();
        }
    }
}
