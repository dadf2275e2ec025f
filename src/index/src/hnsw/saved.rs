//! Keeps the traversals of one graph for one query, so that a search for more rows continues them.
//!
//! A continued traversal begins with all nodes that the earlier one has scored as its candidates, and compares none of them
//! again.

use super::scorers::Precision;
use super::scratch::SavedWalk;
use parking_lot::Mutex;
use std::sync::Arc;

/// A traversal can continue only one of the same kind, whose scores and expanded nodes mean the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    pub(super) precision: Precision,
    pub(super) is_two_hop: bool,
}

/// The latest traversal of each kind. All searches that share it must have the same graph, query and allowed rows.
#[derive(Debug, Default)]
pub struct SavedTraversals(Mutex<Vec<Entry>>);

#[derive(Debug)]
struct Entry {
    kind: Kind,
    /// The rows that its search wanted.
    k: usize,
    walk: Arc<SavedWalk>,
}

impl SavedTraversals {
    /// The memory that the traversals take, in bytes.
    pub fn bytes(&self) -> usize {
        self.0.lock().iter().map(|entry| entry.walk.bytes()).sum()
    }

    /// The traversal that a search for k rows continues. A search that tries several strategies never continues one of its own
    /// traversals, because a first page saves none and has to find the same rows.
    pub(super) fn earlier(&self, kind: Kind, k: usize) -> Option<Arc<SavedWalk>> {
        self.0.lock().iter().find(|entry| entry.kind == kind && entry.k != k).map(|entry| entry.walk.clone())
    }

    pub(super) fn save(&self, kind: Kind, k: usize, walk: SavedWalk) {
        let mut entries = self.0.lock();
        entries.retain(|entry| entry.kind != kind);
        entries.push(Entry { kind, k, walk: Arc::new(walk) });
    }
}
