//! Tracks the publishes whose proposals had an unknown outcome, until the log can no longer apply them.
//!
//! A shard protects the objects of such a publish meanwhile.

use parking_lot::Mutex;
use quiver_base::{ShardId, Term};
use quiver_storage::{Publish, Shard};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

#[derive(Debug, Default)]
pub(crate) struct UndecidedPublishes {
    applied_term: AtomicU64,
    waiting: Mutex<Vec<(Term, Weak<Shard>, Publish)>>,
}

impl UndecidedPublishes {
    /// Records a publish that can take effect only in `term`.
    pub(crate) fn add(&self, term: Term, shard: &Arc<Shard>, publish: Publish) {
        self.waiting.lock().push((term, Arc::downgrade(shard), publish));
    }

    /// Records that this replica has applied an entry of `term`. No entry of an earlier term can follow it.
    pub(crate) fn note_applied(&self, term: Term) {
        self.applied_term.store(term.0, Ordering::Release);
    }

    /// Ends the protection of the publishes of earlier terms, and returns their shards. If a publish was applied, the manifest
    /// lists its objects.
    pub(crate) fn release_decided(&self) -> Vec<ShardId> {
        let applied = Term(self.applied_term.load(Ordering::Acquire));
        let release = |(_, shard, publish): (Term, Weak<Shard>, Publish)| {
            let shard = shard.upgrade()?;
            shard.abandon(&publish);
            Some(shard.id())
        };
        self.waiting.lock().extract_if(.., |(term, ..)| *term < applied).filter_map(release).collect()
    }
}
