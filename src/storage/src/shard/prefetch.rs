//! Decides when a follower downloads the objects of a shard from a remote store.
//!
//! During a load, a row passes through several segments, each of which is soon merged away. A follower that serves no reads of
//! the shard keeps its copy only for a failover, so it waits until the merges have ended.

use super::Shard;
use crate::objects::ObjectRef;
use crate::version::sealed::Sealed;
use quiver_base::Result;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// After the newest segment has appeared, the follower waits one second for this many missing bytes, since a larger merge takes
/// longer.
const BYTES_PER_SECOND_OF_WAIT: f64 = 16e6;
const WAIT_MAX: Duration = Duration::from_secs(30);
/// A segment that has lasted this long is downloaded even if the load goes on.
const LASTING_AGE: Duration = Duration::from_secs(120);

impl Shard {
    /// Notes that a statement reads the shard on this node.
    pub fn note_read(&self) {
        // An unconditional store would take the cache line away from all other readers.
        if !self.is_read.load(Ordering::Relaxed) {
            self.is_read.store(true, Ordering::Relaxed);
        }
    }

    /// Downloads the objects that searches read, as far as the cache has room. Returns false if it has left some for a later
    /// call.
    pub fn prefetch_searched(&self) -> Result<bool> {
        let version = self.version();
        let missing = |sealed: &Sealed| -> u64 {
            let objects = sealed.meta().searched_objects().filter(|it| self.may_prefetch(it));
            objects.filter(|it| !self.env.objects.is_at_hand(&it.path)).map(|it| it.bytes).sum()
        };
        let age = |sealed: &Sealed| sealed.known_since.elapsed();
        let newest = version.segments.iter().map(age).min().unwrap_or_default();
        let is_due = self.is_read.load(Ordering::Relaxed)
            || newest >= wait_for(version.segments.iter().map(missing).sum());
        let due = version.segments.iter().filter(|sealed| is_due || age(sealed) >= LASTING_AGE);
        self.prefetch(due.flat_map(|sealed| sealed.meta().searched_objects()))?;
        Ok(is_due)
    }

    pub(super) fn prefetch<'a>(&self, objects: impl Iterator<Item = &'a ObjectRef>) -> Result<()> {
        objects.filter(|it| self.may_prefetch(it)).try_for_each(|it| self.env.objects.prefetch(it))
    }

    fn may_prefetch(&self, object: &ObjectRef) -> bool {
        object.bytes < self.env.options.cold_bytes_min
    }
}

/// How long a shard must have had no new segment before `missing_bytes` of it are downloaded.
fn wait_for(missing_bytes: u64) -> Duration {
    Duration::from_secs_f64(missing_bytes as f64 / BYTES_PER_SECOND_OF_WAIT).min(WAIT_MAX)
}
