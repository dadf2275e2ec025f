//! Hands out the values of sequences.
//!
//! Values come from a range whose end is durable before any of them is handed out, and ROLLBACK does not take them back. A
//! sequence that a transaction has created or restarted is private to it until it commits (`own`).

mod own;

use super::bucket::BucketHandle;
use crate::Durability;
use crate::command::{Command, Kind};
use crate::log::ReplicatedLog;
use crate::meta::{SequenceMove, Version, encode_content};
use crate::proposer::Stamp;
use crate::replica::Replica;
use bytes::Bytes;
use own::OwnSequences;
use parking_lot::Mutex;
use quiver_base::{DatabaseId, Error, Result, SqlState, TableId, TxnId};
use quiver_catalog::{Catalog, CatalogEdit, Sequence};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

/// How many values one log entry makes available, as in PostgreSQL. A crash skips the unused ones.
const RANGE: usize = 32;
/// The range is larger with bucket durability, because each range costs a request.
const BUCKET_RANGE: usize = 1_024;

type Key = (DatabaseId, TableId);

/// The leader's cached ranges of sequence values.
pub struct Sequences {
    replica: Arc<Replica>,
    log: Arc<ReplicatedLog>,
    bucket: Arc<BucketHandle>,
    slots: Mutex<HashMap<Key, Arc<tokio::sync::Mutex<Slot>>>>,
    /// The private sequences of transactions that have not committed.
    pub(crate) own: OwnSequences,
}

quiver_base::opaque_debug!(Sequences);

#[derive(Debug, Default)]
struct Slot {
    /// The catalog's sequence that the other fields belong to. A change in the catalog (ALTER SEQUENCE, setval) invalidates them.
    of: Option<Arc<Sequence>>,
    /// The next value to hand out, or `None` if the sequence is exhausted.
    next: Option<i64>,
    /// The number of values left in the durable range.
    left: usize,
    last: Option<i64>,
    /// Whether `next` was set by setval or a restart.
    is_put: bool,
}

/// The properties that determine a sequence's next value.
fn steps(sequence: &Sequence) -> (i64, i64, i64, bool) {
    (sequence.increment, sequence.min, sequence.max, sequence.cycle)
}

/// The locked slots of restarted sequences, each with the state that it gets when this is dropped.
pub(crate) struct Restarted(Vec<(OwnedMutexGuard<Slot>, Slot)>);

impl Drop for Restarted {
    fn drop(&mut self) {
        for (slot, new) in &mut self.0 {
            **slot = std::mem::take(new);
        }
    }
}

impl Sequences {
    pub(crate) fn new(
        replica: Arc<Replica>,
        log: Arc<ReplicatedLog>,
        bucket: Arc<BucketHandle>,
    ) -> Sequences {
        let (slots, own) = Default::default();
        Sequences { replica, log, bucket, slots, own }
    }

    /// Discards the cached ranges, because another leader may have handed out values since. New ranges begin at the durable
    /// positions.
    pub(crate) fn forget_ranges(&self) {
        self.slots.lock().clear();
    }

    fn slot(&self, key: Key) -> Arc<tokio::sync::Mutex<Slot>> {
        self.slots.lock().entry(key).or_default().clone()
    }

    /// Keeps other sessions from advancing the sequences that a transaction restarts. Drop the result once the restart is
    /// applied.
    pub(crate) async fn hold_restarted(&self, session: u64, edits: &[CatalogEdit]) -> Restarted {
        let restarted = edits.iter().filter_map(|edit| match edit {
            CatalogEdit::RestartSequence(database, id, _) => Some((*database, *id)),
            _ => None,
        });
        let mut held = Vec::new();
        // All sessions lock in the same order, to avoid deadlocks.
        for key in restarted.collect::<BTreeSet<Key>>() {
            let last = self.own.get(session, key).map(|(_, last)| last);
            let new = Slot { last: last.flatten(), is_put: last == Some(None), ..Slot::default() };
            held.push((self.slot(key).lock_owned().await, new));
        }
        Restarted(held)
    }

    /// Makes a session take over the committed sequences whose steps it alters, as if it restarted them at their current
    /// positions. Adds the edits for that, and returns the new definitions. The session has to [continue](Self::continue_altered)
    /// them once it has locked them.
    pub(crate) fn restart_altered(
        &self,
        session: u64,
        before: &Catalog,
        edits: &mut Vec<CatalogEdit>,
    ) -> Vec<(DatabaseId, Arc<Sequence>)> {
        let is_restarted =
            |id| edits.iter().any(|it| matches!(it, CatalogEdit::RestartSequence(_, own, _) if *own == id));
        let altered = edits.iter().filter_map(|edit| {
            let CatalogEdit::PutSequence(database, new) = edit else { return None };
            let old = before.databases.get(database)?.sequences.get(&new.id)?;
            let is_shared = self.own.get(session, (*database, new.id)).is_none();
            (steps(old) != steps(new) && is_shared && !is_restarted(new.id)).then(|| (*database, new.clone()))
        });
        let altered: Vec<_> = altered.collect();
        edits.extend(
            altered
                .iter()
                .map(|(database, it)| CatalogEdit::RestartSequence(*database, it.id, it.position())),
        );
        altered
    }

    /// Lets the session's own copy of a sequence continue from the committed [state](Self::state).
    pub(crate) fn continue_altered(
        &self,
        session: u64,
        database: DatabaseId,
        sequence: &Sequence,
        (value, is_called): (i64, bool),
    ) {
        let position = if is_called { sequence.after(value) } else { Some(value) };
        self.own.set_position(session, (database, sequence.id), position, is_called.then_some(value));
    }

    #[cfg(test)]
    pub(crate) async fn next_value(
        &self,
        session: u64,
        database: DatabaseId,
        sequence: TableId,
    ) -> Result<i64> {
        let values = self.next_values(session, database, sequence, 1).await?;
        values.first().copied().ok_or_else(|| Error::internal("a sequence gave no value"))
    }

    /// Returns the next `count` values of a sequence, at the cost of at most one log entry. They are durable before they are
    /// handed out, are never handed out twice, and are not undone by ROLLBACK. `session` is that of
    /// [`TxnOptions`](crate::TxnOptions).
    pub async fn next_values(
        &self,
        session: u64,
        database: DatabaseId,
        sequence: TableId,
        count: usize,
    ) -> Result<Vec<i64>> {
        let key = (database, sequence);
        if let Some(values) = self.own.take(session, key, count) {
            return values;
        }
        let slot = self.slot(key);
        let mut slot = slot.lock().await;
        let mut values = Vec::with_capacity(count);
        while values.len() < count {
            let sequence = self.refresh(key, &mut slot)?;
            if slot.left == 0 {
                let range =
                    if self.replica.config.durability == Durability::Bucket { BUCKET_RANGE } else { RANGE };
                let extended = self.extend_range(key, &sequence, &mut slot, range.max(count - values.len()));
                self.bucket.unless_stalled(SqlState::IO_ERROR, Box::pin(extended)).await?;
            }
            let Some(value) = slot.next else { return Err(sequence.used_up()) };
            values.push(value);
            slot.next = sequence.after(value);
            slot.left -= 1;
            (slot.last, slot.is_put) = (Some(value), false);
        }
        Ok(values)
    }

    /// Implements `setval`. Fails with 22003 if the value is out of bounds.
    pub async fn set_value(
        &self,
        session: u64,
        database: DatabaseId,
        sequence: TableId,
        value: i64,
        called: bool,
    ) -> Result<()> {
        let key = (database, sequence);
        let slot = self.slot(key);
        let mut slot = slot.lock().await;
        let own = self.own.get(session, key).map(|(sequence, _)| Arc::new(sequence));
        let sequence = own.map_or_else(|| self.committed_sequence(key), Ok)?;
        if !(sequence.min..=sequence.max).contains(&value) {
            return Err(Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!(
                    "setval: value {value} is out of bounds for sequence \"{}\" ({}..{})",
                    sequence.name, sequence.min, sequence.max
                ),
            ));
        }
        let position = if called { sequence.after(value) } else { Some(value) };
        let last = called.then_some(value);
        if self.own.set_position(session, key, position, last) {
            return Ok(());
        }
        let moved = Box::pin(self.move_sequence(key, position, value));
        self.bucket.unless_stalled(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, moved).await?;
        // The slot records the current definition, so that a later change of its steps is detected.
        let sequence = self.committed_sequence(key)?;
        let next = last.map_or(sequence.position(), |last| sequence.after(last));
        *slot = Slot { of: Some(sequence), next, left: 0, last, is_put: !called };
        Ok(())
    }

    /// `last_value` and `is_called` of a sequence.
    pub async fn state(&self, session: u64, database: DatabaseId, sequence: TableId) -> Result<(i64, bool)> {
        let key = (database, sequence);
        self.replica.meta.leader_term()?;
        if let Some((sequence, last)) = self.own.get(session, key) {
            return Ok(last.map_or((sequence.next, false), |last| (last, true)));
        }
        let slot = self.slot(key);
        let mut slot = slot.lock().await;
        let sequence = self.refresh(key, &mut slot)?;
        Ok(match (slot.last, sequence.position()) {
            (Some(last), _) => (last, true),
            (None, Some(next)) if slot.is_put || next == sequence.start => (next, false),
            // A dump could not restore a value outside the sequence's range.
            (None, Some(next)) => next
                .checked_sub(sequence.increment)
                .filter(|last| (sequence.min..=sequence.max).contains(last))
                .map_or((next, false), |last| (last, true)),
            (None, None) => (if sequence.increment > 0 { sequence.max } else { sequence.min }, true),
        })
    }

    fn committed_sequence(&self, (database, sequence): Key) -> Result<Arc<Sequence>> {
        let catalog = self.replica.meta.catalog();
        let found = catalog.databases.get(&database).and_then(|database| database.sequences.get(&sequence));
        found.cloned().ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_TABLE, format!("could not open relation with OID {sequence}"))
        })
    }

    /// Returns the catalog's sequence, and brings the slot up to date with it. The cached range is dropped if another position
    /// was set. If ALTER SEQUENCE has changed the steps, the slot continues from the last value.
    fn refresh(&self, key: Key, slot: &mut Slot) -> Result<Arc<Sequence>> {
        let sequence = self.committed_sequence(key)?;
        if slot.of.as_ref() == Some(&sequence) {
            return Ok(sequence);
        }
        let before = slot.of.replace(sequence.clone());
        let is_moved = before.as_ref().is_none_or(|before| before.position() != sequence.position());
        if is_moved {
            // last_value is kept unless the start value has changed, too.
            let last = slot.last.filter(|_| before.as_ref().is_none_or(|it| it.start == sequence.start));
            let is_put = slot.is_put && before.is_none();
            *slot = Slot { of: slot.of.take(), next: sequence.position(), left: 0, last, is_put };
        } else if before.is_some_and(|before| steps(&before) != steps(&sequence)) {
            slot.next = slot.last.map_or(sequence.position(), |last| sequence.after(last));
            slot.left = 0;
        }
        Ok(sequence)
    }

    async fn extend_range(&self, key: Key, sequence: &Sequence, slot: &mut Slot, count: usize) -> Result<()> {
        let Some(first) = slot.next else { return Err(sequence.used_up()) };
        let (mut end, mut taken) = (Some(first), 0);
        while taken < count
            && let Some(value) = end
        {
            end = sequence.after(value);
            taken += 1;
        }
        let last = slot.last;
        self.move_sequence(key, end, first).await?;
        *slot = Slot {
            of: Some(self.committed_sequence(key)?),
            next: Some(first),
            left: taken,
            last,
            is_put: false,
        };
        Ok(())
    }

    /// Returns the unused values of all ranges, so that a clean shutdown leaves no gaps.
    pub(crate) async fn return_ranges(&self) -> Result<()> {
        let slots: Vec<_> = self.slots.lock().iter().map(|(key, slot)| (*key, slot.clone())).collect();
        for (key, slot) in slots {
            let mut slot = slot.lock().await;
            let unchanged = self.committed_sequence(key).is_ok_and(|sequence| slot.of == Some(sequence));
            if unchanged
                && slot.left > 0
                && let Some(next) = slot.next
            {
                self.move_sequence(key, Some(next), next).await?;
                *slot = Slot { last: slot.last, ..Slot::default() };
            }
        }
        Ok(())
    }

    async fn move_sequence(
        &self,
        (database, sequence): Key,
        position: Option<i64>,
        otherwise: i64,
    ) -> Result<()> {
        let (next, exhausted) = (position.unwrap_or(otherwise), position.is_none());
        let moves = vec![SequenceMove { database, sequence, next, exhausted }];
        let command = Command {
            blobs: vec![(0, Bytes::from(encode_content(&moves, Version::First)?))],
            ..Command::new(Kind::MoveSequence, TxnId(0))
        };
        let term = self.replica.meta.leader_term()?;
        self.log.propose_meta(&command, Stamp::checked_in(term)).await?.into_result()
    }
}
