//! Stores the outcomes of recent requests as part of the replicated state. A repeated request gets its stored outcome, and a
//! request that is older than the window is refused, so none is executed twice. This module also hands outcomes to the proposers
//! that wait for them in this process.

use crate::locks::LockSet;
use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState};
use quiver_raft::Slot;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

/// The number of outcomes that are kept.
const WINDOW: usize = 16_384;

/// The result of applying a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The command took effect.
    Done,
    /// The command had no effect: it was appended in another term than the one in which it was checked, or is older than the
    /// window.
    Refused,
    /// A publish had no effect, because it no longer matched the shard's state.
    Stale,
    /// The command had no effect: a catalog object no longer has the version on which the change was based.
    Outdated,
}

impl Outcome {
    /// Converts `Refused` and `Outdated` to the errors that a client sees.
    pub(crate) fn into_result(self) -> Result<()> {
        match self {
            Outcome::Done | Outcome::Stale => Ok(()),
            Outcome::Refused => Err(leader_changed()),
            Outcome::Outdated => Err(Error::new(
                SqlState::SERIALIZATION_FAILURE,
                "could not commit: a concurrent transaction changed the same catalog objects",
            )
            .with_hint(RETRY_HINT)),
        }
    }
}

const RETRY_HINT: &str = "The transaction did not commit; it might succeed if retried.";

/// The retryable error of a transaction that lost its locks in a leader change.
pub(crate) fn leader_changed() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not commit: the leader changed during the transaction")
        .with_hint(RETRY_HINT)
}

/// The outcomes by request id. Ids increase over time, so the smallest id is dropped first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Requests {
    answers: BTreeMap<u64, Outcome>,
    /// The largest id that was dropped.
    floor: u64,
}

impl Requests {
    /// The stored outcome of a request that was seen before, or `Refused` if the request is too old to tell.
    pub(crate) fn known(&self, request: u64) -> Option<Outcome> {
        if request == 0 {
            return None;
        }
        match self.answers.get(&request) {
            Some(outcome) => Some(*outcome),
            None => (request <= self.floor).then_some(Outcome::Refused),
        }
    }

    /// Stores the outcome of a request.
    pub(crate) fn remember(&mut self, request: u64, outcome: Outcome) {
        if request == 0 {
            return;
        }
        self.answers.insert(request, outcome);
        while self.answers.len() > WINDOW {
            if let Some((oldest, _)) = self.answers.pop_first() {
                self.floor = self.floor.max(oldest);
            }
        }
    }
}

/// The waiters in this process for the outcomes of entries, by log position. The position includes the term: a leader that was
/// deposed and elected again may have proposed two entries at one index, of which the first was never committed.
#[derive(Debug, Default)]
pub(crate) struct Outcomes(Mutex<HashMap<Slot, Expected>>);

#[derive(Debug)]
struct Expected {
    outcome: Outcome,
    /// The locks that are released when the entry is applied.
    locks: Option<LockSet>,
}

impl Outcomes {
    /// Registers interest in the entry at this position. The locks are released when its outcome is set, before its proposer
    /// wakes up.
    pub(crate) fn expect(&self, slot: Slot, locks: Option<LockSet>) {
        self.0.lock().insert(slot, Expected { outcome: Outcome::Refused, locks });
    }

    /// Stores the outcome of an entry for its proposer, if one is waiting, and releases the proposer's locks.
    pub(crate) fn set(&self, slot: Slot, outcome: Outcome) {
        let mut known = self.0.lock();
        let Some(expected) = known.get_mut(&slot) else { return };
        expected.outcome = outcome;
        let locks = expected.locks.take();
        drop(known);
        drop(locks);
    }

    /// Takes the outcome.
    pub(crate) fn take(&self, slot: Slot) -> Option<Outcome> {
        let expected = self.0.lock().remove(&slot);
        expected.map(|expected| expected.outcome)
    }
}

/// Whether an error leaves it unknown if the entry took effect.
pub(crate) fn is_outcome_unknown(error: &Error) -> bool {
    error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN
}

#[cfg(test)]
mod tests {
    use super::*;
    use quiver_base::{LogIndex, Term};

    #[test]
    fn a_request_older_than_the_window_is_refused_and_a_recent_one_keeps_its_answer() {
        let mut requests = Requests::default();
        for request in 1..=WINDOW as u64 + 2 {
            assert_eq!(requests.known(request), None);
            requests.remember(request, Outcome::Done);
        }
        assert_eq!(requests.known(2), Some(Outcome::Refused));
        assert_eq!(requests.known(3), Some(Outcome::Done));
        assert_eq!(requests.known(0), None);
    }

    #[test]
    fn an_outcome_is_that_of_the_term_it_was_expected_in() {
        let (outcomes, at) = (Outcomes::default(), |term| Slot { term: Term(term), index: LogIndex(9) });
        outcomes.expect(at(1), None);
        outcomes.expect(at(3), None);
        outcomes.set(at(3), Outcome::Done);
        assert_eq!(outcomes.take(at(1)), Some(Outcome::Refused));
        assert_eq!(outcomes.take(at(3)), Some(Outcome::Done));
        assert_eq!(outcomes.take(at(3)), None);
    }
}
