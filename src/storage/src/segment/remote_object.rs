//! An object that is read by range through the block cache, and that is promoted to a whole local copy once it is used often.

use super::Segment;
use super::parts::named;
use crate::StorageEnv;
use crate::caches::block_lru::{Access, BlockId};
use crate::objects::range_cache::{Claim, Lookup};
use crate::objects::{ObjectRef, RemoteReads};
use parking_lot::Mutex;
use quiver_base::Result;
use quiver_index::Mapped;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// An object is hot after this many uses. A pause longer than `COOLING` restarts the count.
const HOT_USES: u32 = 8;
const COOLING: Duration = Duration::from_secs(300);
/// If the cache had no room for an object, its promotion is attempted again no sooner than this.
const PROMOTION_RETRY: Duration = Duration::from_secs(5);

/// An object of a remote store, and its blocks in the cache.
#[derive(Debug)]
pub(crate) struct RemoteObject {
    pub(super) env: Arc<StorageEnv>,
    pub(super) object: ObjectRef,
    /// Identifies the object in the block cache.
    number: u64,
    heat: Mutex<Heat>,
}

#[derive(Debug, Default)]
struct Heat {
    uses: u32,
    used_at: Option<Instant>,
    promoted_at: Option<Instant>,
    /// Has a strong reference for as long as a promotion is queued or running.
    promotion: Weak<Vec<Vec<ObjectRef>>>,
}

/// The requests that one reader has made so far.
#[derive(Debug, Default)]
pub(crate) struct Reading(Mutex<RemoteReads>);

impl Reading {
    pub(crate) fn total(&self) -> RemoteReads {
        *self.0.lock()
    }
}

impl Segment {
    /// How many bytes of one of the segment's objects can be read without a request.
    pub(crate) fn cached_bytes(&self, object: &ObjectRef) -> u64 {
        if self.parts.env.objects.is_at_hand(&object.path) {
            return object.bytes;
        }
        self.parts
            .remote
            .made(&object.path)
            .map_or(0, |remote| self.parts.env.ranges.cached_bytes(remote.number))
    }

    pub(super) fn remote_object(&self, object: &ObjectRef) -> Result<Arc<RemoteObject>> {
        self.parts.remote.get(object.path.clone(), || {
            let (env, object) = (self.parts.env.clone(), object.clone());
            Ok(Arc::new(RemoteObject { number: env.ranges.number(), env, object, heat: Mutex::default() }))
        })
    }
}

impl RemoteObject {
    /// Reads ranges without the block cache. The caller verifies and stores them itself.
    pub(super) fn read_uncached(&self, ranges: &[Range<u64>], reading: &Reading) -> Result<Vec<Mapped>> {
        let (read, reads) = self.env.objects.read_parts(&self.object.path, ranges)?;
        let blocks = read.into_iter().map(Mapped::from_bytes).collect();
        let mut total = reading.0.lock();
        total.requests += reads.requests;
        total.bytes += reads.bytes;
        Ok(blocks)
    }

    pub(super) fn is_in_memory(&self, range: &Range<u64>) -> bool {
        self.env.ranges.is_in_memory(self.id(range))
    }

    /// Reads blocks, in the order of `ranges`. Uncached blocks are fetched in one round trip. `check` verifies a block, given its
    /// position in `ranges`.
    pub(super) fn read(
        &self,
        ranges: &[Range<u64>],
        check: impl Fn(usize, &[u8]) -> Result<()>,
        access: Access,
        reading: &Reading,
    ) -> Result<Vec<Mapped>> {
        let mut blocks: Vec<Option<Mapped>> = vec![None; ranges.len()];
        // This repeats only for blocks that another reader has failed to fetch.
        loop {
            let missing: Vec<usize> = (0..ranges.len()).filter(|at| blocks[*at].is_none()).collect();
            if missing.is_empty() {
                return Ok(blocks.into_iter().flatten().collect());
            }
            let found = self.env.ranges.look_up(missing.iter().map(|at| self.id(&ranges[*at])), access);
            let (mut claims, mut pending): (Vec<(usize, Claim<'_>)>, _) = (Vec::new(), Vec::new());
            for (at, found) in missing.into_iter().zip(found) {
                match found {
                    Lookup::Cached(block) => blocks[at] = Some(block),
                    Lookup::Pending(fetch) => pending.push((at, fetch)),
                    Lookup::Claimed(claim) => {
                        match claim.read_disk().filter(|block| check(at, block).is_ok()) {
                            Some(block) => claim.fulfil(blocks[at].insert(block)),
                            None => claims.push((at, claim)),
                        }
                    }
                }
            }
            if !claims.is_empty() {
                let wanted: Vec<Range<u64>> = claims.iter().map(|(at, _)| ranges[*at].clone()).collect();
                let bytes: u64 = wanted.iter().map(|range| range.end - range.start).sum();
                // The bytes are held twice: as they arrive, and in a copy at an aligned address.
                let _memory =
                    self.env.memory.try_reserve("Reading parts of remote objects", 2 * bytes as usize)?;
                let mut fetched = Vec::with_capacity(claims.len());
                for ((at, claim), block) in claims.into_iter().zip(self.read_uncached(&wanted, reading)?) {
                    if let Err(error) = check(at, &block) {
                        // The block may have come from a damaged local copy, which the next reader must not use.
                        self.env.objects.drop_cached(std::slice::from_ref(&self.object.path));
                        return Err(named(&self.object, error));
                    }
                    claim.fulfil(blocks[at].insert(block.clone()));
                    fetched.push((self.id(&ranges[at]), block));
                }
                if !self.env.objects.is_at_hand(&self.object.path) {
                    self.env.ranges.write_behind(fetched, access);
                }
            }
            for (at, fetch) in pending {
                blocks[at] = self.env.ranges.wait(&fetch)?;
            }
        }
    }

    /// Counts a use, and promotes the object if that makes it hot.
    pub(super) fn note_use(&self, access: Access) {
        self.note_use_with(access, || vec![vec![self.object.clone()]]);
    }

    /// Counts a use, unless another was counted a moment ago, because one statement opens an index several times.
    pub(super) fn note_opening(&self) {
        const SAME_USE: Duration = Duration::from_millis(100);
        let used_at = self.heat.lock().used_at;
        if used_at.is_none_or(|at| at.elapsed() > SAME_USE) {
            self.note_use(Access::Point);
        }
    }

    /// Counts a use. If that makes the object hot, each of `sets` is downloaded in the background, provided that all of it fits.
    pub(crate) fn note_use_with(&self, access: Access, sets: impl FnOnce() -> Vec<Vec<ObjectRef>>) {
        let (mut heat, now) = (self.heat.lock(), Instant::now());
        let has_cooled = heat.used_at.replace(now).is_none_or(|at| now - at > COOLING);
        heat.uses = if has_cooled { 1 } else { heat.uses.saturating_add(1) };
        let was_tried = heat.promoted_at.is_some_and(|at| now - at < PROMOTION_RETRY);
        if heat.uses < HOT_USES || was_tried || heat.promotion.strong_count() > 0 {
            return;
        }
        let (sets, objects) = (Arc::new(sets()), self.env.objects.clone());
        (heat.uses, heat.promoted_at, heat.promotion) = (0, Some(now), Arc::downgrade(&sets));
        self.env.promotions.push(move || {
            if let Err(error) = sets.iter().try_for_each(|set| objects.promote(set, access)) {
                // A merge may have deleted the object. Statements report any other failure when they read it.
                tracing::debug!(%error, "cannot download a hot object");
            }
        });
    }

    fn id(&self, range: &Range<u64>) -> BlockId {
        (self.number, range.start, range.end)
    }
}

impl Drop for RemoteObject {
    fn drop(&mut self) {
        self.env.ranges.forget(self.number);
    }
}
