//! Creates, releases and rolls back to the savepoints of a transaction.

use super::Txn;
use crate::locks::{LockSavepoint, Resource};
use quiver_base::TableLock;
use std::sync::Arc;

/// A point to roll back to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Savepoint(pub(crate) usize);

/// The state that a rollback to a savepoint restores.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    writes: usize,
    edits: usize,
    undoable: usize,
    duplicates: usize,
    locks: LockSavepoint,
}

/// A list of actions that a session keeps for its transaction, and that a rollback to a savepoint shortens.
pub trait Undoable: Send + Sync + std::fmt::Debug {
    /// The number of actions.
    fn position(&self) -> usize;
    /// Forgets the actions from a position on.
    fn truncate(&self, position: usize);
}

impl Txn {
    /// Makes the savepoints of this transaction apply to a list of its session.
    pub fn with_undoable(mut self, actions: Arc<dyn Undoable>) -> Txn {
        self.undoable = Some(actions);
        self
    }

    /// Creates a savepoint.
    pub fn savepoint(&mut self) -> Savepoint {
        let undoable = self.undoable.as_ref().map_or(0, |actions| actions.position());
        let (writes, edits, locks) = (self.buffer.position(), self.edits.len(), self.locks.set.savepoint());
        let duplicates = self.duplicates.position();
        self.savepoints.push(Mark { writes, edits, undoable, duplicates, locks });
        Savepoint(self.savepoints.len() - 1)
    }

    /// Undoes the changes since a savepoint, and releases the locks that were taken since. The savepoint stays.
    pub fn rollback_to(&mut self, savepoint: Savepoint) {
        let Some(mark) = self.savepoints.get(savepoint.0).copied() else { return };
        self.savepoints.truncate(savepoint.0 + 1);
        self.buffer.truncate(mark.writes);
        self.release_buffer_memory();
        self.own_keys.truncate(mark.writes);
        self.undo_edits(mark.edits);
        self.duplicates.rollback_to(mark.duplicates);
        if let Some(actions) = &self.undoable {
            actions.truncate(mark.undoable);
        }
        // A reader shares the locks of the transaction that it was made from.
        if !self.is_reader {
            // As in PostgreSQL, the use of a sequence outlasts the savepoint.
            self.locks.set.rollback_to(mark.locks, |resource, mode| {
                mode == TableLock::RowExclusive.into()
                    && matches!(resource, Resource::Table(_, id) if self.database.sequences.contains_key(&id))
            });
        }
    }

    /// Releases a savepoint and all later ones, and keeps the changes since then. While any savepoint exists, rows stay in the
    /// buffer, because staged rows cannot be partly undone.
    pub fn release(&mut self, savepoint: Savepoint) {
        self.savepoints.truncate(savepoint.0);
    }
}
