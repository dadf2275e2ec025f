//! Wraps a state machine so that a closure decides how each entry is applied. Everything else goes to the machine unchanged.

use quiver_base::Result;
use quiver_raft::{DecodedState, Entry, Leadership, SnapshotDecoder, SnapshotEncoder, StateMachine};

/// Returns a machine that passes `machine` and each entry to `apply`.
pub(crate) fn intercept(
    machine: Box<dyn StateMachine>,
    apply: impl FnMut(&mut dyn StateMachine, Entry<'_>) + Send + 'static,
) -> Box<dyn StateMachine> {
    Box::new(Intercepted { machine, apply })
}

struct Intercepted<F> {
    machine: Box<dyn StateMachine>,
    apply: F,
}

impl<F: FnMut(&mut dyn StateMachine, Entry<'_>) + Send + 'static> StateMachine for Intercepted<F> {
    fn apply(&mut self, entry: Entry<'_>) {
        (self.apply)(self.machine.as_mut(), entry);
    }

    fn is_intact(&self) -> bool {
        self.machine.is_intact()
    }

    fn snapshot(&mut self) -> SnapshotEncoder {
        self.machine.snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<()> {
        self.machine.restore(snapshot)
    }

    fn decoder(&mut self) -> SnapshotDecoder {
        self.machine.decoder()
    }

    fn install(&mut self, state: DecodedState) -> Result<()> {
        self.machine.install(state)
    }

    fn leadership(&mut self, event: Leadership) {
        self.machine.leadership(event);
    }

    fn sole_voter(&mut self, is_sole: bool) {
        self.machine.sole_voter(is_sole);
    }
}
