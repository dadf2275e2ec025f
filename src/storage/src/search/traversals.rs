//! Keeps the traversals of all graphs for one query vector, so that a search for more rows continues those of the search before
//! it.

use super::Search;
use crate::version::sealed::Sealed;
use parking_lot::Mutex;
use quiver_base::SegmentId;
use quiver_index::SavedTraversals;
use std::collections::HashMap;
use std::sync::Arc;

/// The saved traversals of one query. The searches that share them must have the same snapshots, index and query vector, and
/// either no filter or the same one.
#[derive(Debug, Default)]
pub struct Traversals(Mutex<HashMap<GraphKey, Arc<SavedTraversals>>>);

#[derive(Debug, PartialEq, Eq, Hash)]
struct GraphKey {
    /// The segment's id and the path of its rows: an id is unique only in its shard, and clones share a path. An opened file
    /// would not identify the graph, because it may be closed between two searches.
    segment: (SegmentId, String),
    /// The first row of the partition key that has this graph, or `None` for the graph of all rows.
    group: Option<u32>,
    /// Whether unfiltered searches run first depends on the caches, so they must not affect the filtered ones.
    is_filtered: bool,
}

impl Traversals {
    /// The memory that the traversals take, in bytes.
    pub fn bytes(&self) -> usize {
        self.0.lock().values().map(|saved| saved.bytes()).sum()
    }

    /// Drops the traversals of the searches without a filter.
    pub fn forget_unfiltered(&self) {
        self.0.lock().retain(|key, _| key.is_filtered);
    }
}

impl Search<'_> {
    /// The traversals of a segment's graph, or of the graph of the `group` that begins at a row.
    pub(super) fn saved_traversals(
        &self,
        sealed: &Sealed,
        group: Option<u32>,
    ) -> Option<Arc<SavedTraversals>> {
        let (all, is_filtered) = (self.query.traversals.as_ref()?, self.query.filter.is_some());
        let key =
            GraphKey { segment: (sealed.meta().id, sealed.meta().data.path.clone()), group, is_filtered };
        Some(all.0.lock().entry(key).or_default().clone())
    }
}
