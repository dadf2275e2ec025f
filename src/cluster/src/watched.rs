//! State machines that somebody watches: tests compare what replicas have after the same entry.

use crate::intercepted::intercept;
use parking_lot::Mutex;
use quiver_base::{GroupId, LogIndex};
use quiver_raft::StateMachine;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// States by group, as of the index they were taken at.
pub(crate) type States = BTreeMap<GroupId, (LogIndex, Vec<u8>)>;

/// Who watches the groups of one node. Clones are handles of the same one.
#[derive(Clone, Default)]
pub(crate) struct Watcher {
    is_watching: Arc<AtomicBool>,
    states: Arc<Mutex<States>>,
}

impl Watcher {
    /// The machine with this watcher.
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

    /// From now on the state after every entry is kept.
    pub(crate) fn watch(&self) {
        self.is_watching.store(true, Ordering::Release);
    }

    pub(crate) fn states(&self) -> States {
        self.states.lock().clone()
    }
}
