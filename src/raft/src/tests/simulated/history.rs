//! Records the operations of the clients of a list, and checks that a single list explains them all: appends and reads are
//! linearizable, no acknowledged append is missing, and none is duplicated.

use std::collections::BTreeMap;
use std::time::Duration;

/// The outcome of an append, as far as its client knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// The append certainly did not happen.
    Refused,
    Unknown,
}

#[derive(Default)]
pub(super) struct History {
    appends: Vec<Append>,
    reads: Vec<Read>,
}

struct Append {
    began: Duration,
    ended: Duration,
    text: String,
    outcome: Outcome,
}

struct Read {
    began: Duration,
    ended: Duration,
    seen: Vec<String>,
}

impl History {
    pub(super) fn append(&mut self, began: Duration, ended: Duration, text: String, outcome: Outcome) {
        self.appends.push(Append { began, ended, text, outcome });
    }

    pub(super) fn read(&mut self, began: Duration, ended: Duration, seen: Vec<String>) {
        self.reads.push(Read { began, ended, seen });
    }

    /// Panics if the list that all replicas ended with does not explain what clients saw.
    pub(super) fn check(&self, end: &[String]) {
        let places: BTreeMap<&str, usize> =
            end.iter().enumerate().map(|(at, text)| (text.as_str(), at)).collect();
        assert_eq!(places.len(), end.len(), "something is there twice");
        // Each operation takes effect at one length of the list: the length that an append produces or that a read finds.
        let mut effects = Vec::new();
        for Append { began, ended, text, outcome } in &self.appends {
            match (outcome, places.get(text.as_str())) {
                (Outcome::Done, None) => panic!("{text} was acknowledged and is lost"),
                (Outcome::Refused, Some(_)) => panic!("{text} was refused and is there"),
                (Outcome::Done, Some(at)) => effects.push((*began, *ended, at + 1)),
                (Outcome::Unknown, Some(at)) => effects.push((*began, Duration::MAX, at + 1)),
                (_, None) => {}
            }
        }
        for Read { began, ended, seen } in &self.reads {
            assert!(end.starts_with(seen), "a read saw what never was: {seen:?}");
            effects.push((*began, *ended, seen.len()));
        }
        // An operation that began after another had ended must not take effect before it.
        effects.sort_by_key(|(began, ..)| *began);
        let mut by_end: Vec<_> = effects.iter().map(|(_, ended, length)| (*ended, *length)).collect();
        by_end.sort_unstable();
        let (mut ended, mut longest) = (by_end.into_iter().peekable(), 0);
        for (began, _, length) in effects {
            while let Some((_, length)) = ended.next_if(|(ended, _)| *ended < began) {
                longest = longest.max(length);
            }
            assert!(
                length >= longest,
                "at {began:?} something saw {length} entries after {longest} had been there"
            );
        }
    }
}
