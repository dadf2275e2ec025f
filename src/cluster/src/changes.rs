//! Tracks which shards have changed since background maintenance last checked. The state machines record each change as they
//! apply it, so maintenance does not have to scan all shards.

use hashbrown::HashSet;
use parking_lot::Mutex;
use quiver_base::ShardId;

/// Beyond this many shards, the set records only that any shard may have changed.
const LISTED_MAX: usize = 65_536;

/// Shards whose rows, manifest or table have changed.
#[derive(Debug, Default)]
pub(crate) struct Changes(Mutex<Changed>);

/// The result of [`Changes::take`].
#[derive(Debug, Default)]
pub(crate) struct Changed {
    pub(crate) shards: HashSet<ShardId>,
    /// Shards that are not listed may have changed, too.
    pub(crate) all: bool,
}

impl Changes {
    /// Notes a change. Call it once the change is visible.
    pub(crate) fn note(&self, shard: ShardId) {
        let mut changed = self.0.lock();
        match changed.shards.len() < LISTED_MAX {
            true => _ = changed.shards.insert(shard),
            false => changed.all = true,
        }
    }

    /// Notes that any shard may have changed.
    pub(crate) fn note_all(&self) {
        self.0.lock().all = true;
    }

    /// Returns and clears the changes that were noted since the last call.
    pub(crate) fn take(&self) -> Changed {
        std::mem::take(&mut self.0.lock())
    }
}
