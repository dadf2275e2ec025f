//! What transactions and savepoints do to the settings.

use crate::Settings;
use std::sync::Arc;

impl Settings {
    /// A transaction begins.
    pub fn begin(&self) {
        let mut state = self.state.write();
        let level = (state.current.clone(), state.lasting.clone());
        state.levels.clear();
        state.levels.push(level);
    }

    /// A savepoint begins.
    pub fn savepoint(&self) {
        let mut state = self.state.write();
        let level = (state.current.clone(), state.lasting.clone());
        state.levels.push(level);
    }

    /// Back to how it was at a savepoint; `depth` 1 is the outermost one. The savepoint itself stays.
    pub fn rollback_to(&self, depth: usize) {
        let mut state = self.state.write();
        state.levels.truncate(depth + 1);
        if let Some((current, lasting)) = state.levels.last().cloned() {
            (state.current, state.lasting) = (current, lasting);
            state.changed();
        }
    }

    /// Forgets a savepoint and those inside it; values stay.
    pub fn release(&self, depth: usize) {
        self.state.write().levels.truncate(depth);
    }

    /// The transaction ends: SET LOCAL ends with it, and with ROLLBACK everything it set.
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
