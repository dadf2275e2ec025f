//! Keeps the sequences that a transaction has created or restarted.
//!
//! Its session takes their values in memory. Their positions go to the log with its edits, and are discarded if it rolls back.
//! Other sessions wait until the transaction has ended. Temporary sequences stay here after their commit.

use crate::cluster::sequences::{Key, steps};
use parking_lot::Mutex;
use quiver_base::Result;
use quiver_catalog::{Catalog, CatalogEdit, Sequence};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The uncommitted changes that sessions have made to sequences.
#[derive(Debug, Default)]
pub(crate) struct OwnSequences {
    /// The sequences by session, database and oid.
    all: Mutex<HashMap<(u64, Key), Own>>,
}

#[derive(Clone, Debug)]
struct Own {
    sequence: Sequence,
    /// The last value that the session took.
    last: Option<i64>,
    /// Whether it is a committed temporary sequence.
    is_kept: bool,
    /// How to undo each edit of the open transaction, starting with the edit that made the sequence the session's own.
    undo: Vec<Undo>,
}

#[derive(Clone, Debug)]
enum Undo {
    /// The edit has made the sequence the session's own.
    Release,
    /// The edit has moved the sequence or changed its steps. The values that were taken afterwards are undone with it.
    Restore(Sequence, Option<i64>),
    /// The edit has changed other properties, such as the name or the owner. The values that were taken afterwards stay taken.
    Redefine(Sequence),
}

impl OwnSequences {
    /// Records an edit of a session. `before` is the catalog that other sessions see, and `after` the one that this session sees.
    pub(crate) fn note(&self, session: u64, edit: &CatalogEdit, before: &Catalog, after: &Catalog) {
        let sequence_in = |catalog: &Catalog, (database, id): Key| {
            catalog.databases.get(&database).and_then(|database| database.sequences.get(&id)).cloned()
        };
        match edit {
            CatalogEdit::PutSequence(database, sequence) => {
                let key = (*database, sequence.id);
                let mut own = self.all.lock();
                let is_known = sequence_in(before, key).is_some();
                match own.get_mut(&(session, key)) {
                    Some(own) => own.redefine(sequence),
                    None if is_known => {}
                    None => drop(own.insert((session, key), Own::new(sequence))),
                }
            }
            CatalogEdit::RestartSequence(database, id, position) => {
                let key = (*database, *id);
                if let Some(mut restarted) = sequence_in(after, key) {
                    Arc::make_mut(&mut restarted).set_position(*position);
                    let mut all = self.all.lock();
                    let own = all.entry((session, key)).and_modify(|own| own.undo.push(own.restoration()));
                    let own = own.or_insert_with(|| Own::new(&restarted));
                    (own.sequence, own.last) = (Sequence::clone(&restarted), None);
                }
            }
            _ => {}
        }
    }

    /// Writes the current positions of a committing session's sequences into its edits.
    pub(crate) fn put_positions(&self, session: u64, edits: &mut [CatalogEdit]) {
        let own = self.all.lock();
        for edit in edits {
            let Some(key) = sequence_of(edit) else { continue };
            let Some(now) = own.get(&(session, key)).map(|own| own.sequence.position()) else { continue };
            match edit {
                CatalogEdit::PutSequence(_, sequence) => Arc::make_mut(sequence).set_position(now),
                CatalogEdit::RestartSequence(_, _, position) => *position = now,
                _ => {}
            }
        }
    }

    /// Forgets edits that have been committed or undone. `kept` are the edits that the session still has.
    pub(crate) fn forget(&self, session: u64, edits: &[CatalogEdit], kept: &[CatalogEdit]) {
        let kept: HashSet<Key> = kept.iter().filter_map(sequence_of).collect();
        for key in edits.iter().filter_map(sequence_of) {
            let mut all = self.all.lock();
            let Some(own) = all.get_mut(&(session, key)) else { continue };
            if kept.contains(&key) || own.is_kept {
                match own.undo.pop() {
                    Some(Undo::Release) => drop(all.remove(&(session, key))),
                    Some(Undo::Restore(sequence, last)) => (own.sequence, own.last) = (sequence, last),
                    Some(Undo::Redefine(mut sequence)) => {
                        sequence.set_position(own.sequence.position());
                        own.sequence = sequence;
                    }
                    None => {}
                }
            } else {
                all.remove(&(session, key));
            }
        }
    }

    /// Commits edits of a session's temporary objects.
    pub(crate) fn keep(&self, session: u64, edits: &[CatalogEdit]) {
        let mut all = self.all.lock();
        for edit in edits {
            if let CatalogEdit::DropSequence(database, id) = edit {
                all.remove(&(session, (*database, *id)));
            } else if let Some(own) = sequence_of(edit).and_then(|key| all.get_mut(&(session, key))) {
                (own.is_kept, own.undo) = (true, Vec::new());
            }
        }
    }

    /// Forgets the temporary sequences of a session.
    pub(crate) fn forget_kept(&self, session: u64) {
        self.all.lock().retain(|(owner, _), own| *owner != session || !own.is_kept);
    }

    /// The session's own copy of a sequence, if it has created or restarted it, and the last value that it took.
    pub(super) fn get(&self, session: u64, key: Key) -> Option<(Sequence, Option<i64>)> {
        self.all.lock().get(&(session, key)).map(|own| (own.sequence.clone(), own.last))
    }

    /// Sets the position of a session's own sequence. Returns whether the session has one.
    pub(super) fn set_position(
        &self,
        session: u64,
        key: Key,
        position: Option<i64>,
        last: Option<i64>,
    ) -> bool {
        let mut all = self.all.lock();
        let Some(own) = all.get_mut(&(session, key)) else { return false };
        own.sequence.set_position(position);
        own.last = last;
        true
    }

    /// Takes `count` values from a session's own sequence. Returns `None` if the session has no such sequence.
    pub(super) fn take(&self, session: u64, key: Key, count: usize) -> Option<Result<Vec<i64>>> {
        let mut all = self.all.lock();
        let Own { sequence, last, .. } = all.get_mut(&(session, key))?;
        let mut values = Vec::with_capacity(count);
        while values.len() < count {
            let Some(value) = sequence.position() else { return Some(Err(sequence.used_up())) };
            values.push(value);
            let next = sequence.after(value);
            sequence.set_position(next);
            *last = Some(value);
        }
        Some(Ok(values))
    }
}

impl Own {
    fn new(sequence: &Sequence) -> Own {
        Own { sequence: sequence.clone(), last: None, is_kept: false, undo: vec![Undo::Release] }
    }

    fn restoration(&self) -> Undo {
        Undo::Restore(self.sequence.clone(), self.last)
    }

    /// Applies a new definition, under which the sequence continues from its last value.
    fn redefine(&mut self, new: &Sequence) {
        let undo = match steps(&self.sequence) == steps(new) {
            true => Undo::Redefine(self.sequence.clone()),
            false => self.restoration(),
        };
        self.undo.push(undo);
        let position = match self.last {
            Some(last) => new.after(last),
            None => self.sequence.position(),
        };
        self.sequence = new.clone();
        self.sequence.set_position(position);
    }
}

fn sequence_of(edit: &CatalogEdit) -> Option<Key> {
    match edit {
        CatalogEdit::PutSequence(database, sequence) => Some((*database, sequence.id)),
        CatalogEdit::RestartSequence(database, id, _) => Some((*database, *id)),
        _ => None,
    }
}
