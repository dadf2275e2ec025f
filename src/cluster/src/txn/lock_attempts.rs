//! Tracks row locks that a part of a statement takes and may release again. Several parts of one statement can lock rows
//! concurrently, and they share the transaction's locks. An attempt can therefore be undone only if no other part has requested a
//! lock since it began.

use parking_lot::Mutex;

/// One attempt, from [`RowLocker::begin_attempt`](super::row_locks::RowLocker::begin_attempt).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockAttempt {
    number: u64,
    /// The position of its first lock among those of the transaction.
    mark: usize,
}

#[derive(Debug, Default)]
struct State {
    /// The requests that have begun and not ended.
    running: usize,
    begun: u64,
    /// The attempt that has made all requests since it began.
    undisturbed: Option<LockAttempt>,
}

/// The attempts and the requests for row locks of one transaction.
#[derive(Debug, Default)]
pub(super) struct LockAttempts(Mutex<State>);

/// A request counts as running until this is dropped.
pub(super) struct RunningRequest<'a>(&'a LockAttempts);

impl Drop for RunningRequest<'_> {
    fn drop(&mut self) {
        self.0.0.lock().running -= 1;
    }
}

impl LockAttempts {
    pub(super) fn begin(&self, mark: impl FnOnce() -> usize) -> LockAttempt {
        let mut state = self.0.lock();
        state.begun += 1;
        let attempt = LockAttempt { number: state.begun, mark: mark() };
        state.undisturbed = (state.running == 0).then_some(attempt);
        attempt
    }

    /// Announces a request that may lock rows, and the attempt to which it belongs.
    pub(super) fn request(&self, attempt: Option<LockAttempt>) -> RunningRequest<'_> {
        let mut state = self.0.lock();
        state.running += 1;
        state.undisturbed = state.undisturbed.filter(|it| Some(*it) == attempt);
        RunningRequest(self)
    }

    /// Calls `release` with the attempt's mark if all row locks since then are its own. No request can begin meanwhile.
    pub(super) fn undo(&self, attempt: LockAttempt, release: impl FnOnce(usize)) {
        let state = self.0.lock();
        if state.undisturbed == Some(attempt) {
            release(attempt.mark);
        }
    }
}
