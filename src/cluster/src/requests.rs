//! What became of recent requests, replicated with the state they changed: a request that comes again gets its stored answer, one
//! older than the window is refused instead of executed twice. And the waiters of this process.

use crate::locks::LockSet;
use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState};
use quiver_raft::Slot;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

/// How many answers are kept.
const WINDOW: usize = 16_384;

/// What applying a command did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// It took effect.
    Done,
    /// Nothing happened: it was checked in another term than it was appended in, or is older than the window.
    Refused,
    /// A publish that no longer fitted.
    Stale,
    /// Nothing happened: an object of the catalog is not the one that a change of it was made from.
    Outdated,
}

impl Outcome {
    /// `Refused` and `Outdated` as the errors that a client sees.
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

/// The retryable error of a transaction whose locks went with their leader.
pub(crate) fn leader_changed() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not commit: the leader changed during the transaction")
        .with_hint(RETRY_HINT)
}

/// Answers by request id. Ids rise with time, so the smallest goes first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Requests {
    answers: BTreeMap<u64, Outcome>,
    /// The largest id that was dropped.
    floor: u64,
}

impl Requests {
    /// The answer of a request that was seen before or is too old to tell.
    pub(crate) fn known(&self, request: u64) -> Option<Outcome> {
        if request == 0 {
            return None;
        }
        match self.answers.get(&request) {
            Some(outcome) => Some(*outcome),
            None => (request <= self.floor).then_some(Outcome::Refused),
        }
    }

    /// Keeps an answer.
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
/// deposed and leads again may have two entries of its own at one index, of which the first was never committed.
#[derive(Debug, Default)]
pub(crate) struct Outcomes(Mutex<HashMap<Slot, Expected>>);

#[derive(Debug)]
struct Expected {
    outcome: Outcome,
    /// What others wait for until the entry is applied.
    locks: Option<LockSet>,
}

impl Outcomes {
    /// Registers interest in the entry at this place. The locks are freed with its outcome, before its proposer has woken up.
    pub(crate) fn expect(&self, slot: Slot, locks: Option<LockSet>) {
        self.0.lock().insert(slot, Expected { outcome: Outcome::Refused, locks });
    }

    /// Tells who is interested.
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

/// Whether an error leaves open if the entry took effect.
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
