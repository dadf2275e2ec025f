//! Records the state of each state machine after every entry, so that tests can compare replicas at the same index.

use crate::intercepted::intercept;
use parking_lot::Mutex;
use quiver_base::{GroupId, LogIndex};
use quiver_raft::StateMachine;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The state of each group, with the log index at which it was taken.
pub(crate) type States = BTreeMap<GroupId, (LogIndex, Vec<u8>)>;

/// Records the states of one node's groups. Clones share the recorded states.
#[derive(Clone, Default)]
pub(crate) struct Watcher {
    is_watching: Arc<AtomicBool>,
    states: Arc<Mutex<States>>,
}

impl Watcher {
    /// Wraps a machine so that this watcher records its states.
    pub(crate) fn over(&self, machine: Box<dyn StateMachine>) -> Box<dyn StateMachine> {
        let watcher = self.clone();
        intercept(machine, move |machine, entry| {
            machine.apply(entry);
            if watcher.is_watching.load(Ordering::Acquire) {
                let state = machine.snapshot()();
                watcher.states.lock().insert(entry.group, (entry.index, state));
            }
        })
    }

    /// Starts recording the state after every entry.
    pub(crate) fn watch(&self) {
        self.is_watching.store(true, Ordering::Release);
    }

    pub(crate) fn states(&self) -> States {
        self.states.lock().clone()
    }
}
