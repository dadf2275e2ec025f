//! Deletes the objects that have left a manifest, once no snapshot and no other shard needs them.

use super::Version;
use super::sealed::Sealed;
use crate::caches::filter_cache::FilterCache;
use crate::objects::ObjectInfo;
use crate::{Publish, Segment, StorageEnv};
use quiver_base::{Result, ShardId};
use std::collections::HashSet;
use std::sync::{Arc, Weak};

/// Has the last word on deletions of objects that are not this process's own unpublished work. A manifest says only what one log needs; a
/// store outside the data folder may also hold objects of a later history of that log.
pub trait DeletionGuard: std::fmt::Debug + Send + Sync {
    /// Returns those of `paths` that may be deleted now. An error postpones all of them. Blocks.
    fn permit(&self, paths: Vec<String>) -> Result<Vec<String>>;
}

impl StorageEnv {
    /// Removes from a list of objects to delete those that a shard or a snapshot still names. They are released when none does any more.
    pub fn defer_pinned(&self, paths: &mut Vec<String>) {
        self.pins.defer(paths);
    }

    /// Deletes objects that nothing names any more, as far as the guard permits, and returns their number. Blocks.
    pub fn delete_unused(&self, paths: Vec<String>) -> Result<usize> {
        delete(self, paths)
    }

    /// Whether [`StorageEnv::delete_released`] has anything to do.
    pub fn has_released(&self) -> bool {
        self.pins.has_released()
    }

    /// Carries out the deferred deletions that have become possible, and returns their number. `confirm` fails if this node may not delete. Blocks.
    pub fn delete_released(&self, confirm: &dyn Fn() -> Result<()>) -> Result<usize> {
        let released = self.pins.take_released();
        if released.is_empty() {
            return Ok(0);
        }
        confirm().and_then(|()| delete(self, released.clone())).inspect_err(|_| self.pins.put_back(released))
    }

    /// Only evicts the released objects from the cache, because the leader deletes them from the shared store. Blocks.
    pub fn evict_released(&self) {
        evict(self, self.pins.take_released());
    }
}

/// Evicts objects from the cache, as soon as no other shard and no snapshot reads them.
pub(crate) fn evict(env: &StorageEnv, mut paths: Vec<String>) {
    env.defer_pinned(&mut paths);
    env.objects.drop_cached(&paths);
}

/// The paths that may be deleted now. The guard is not asked if there are none, because asking costs requests to the store.
fn permitted(env: &StorageEnv, mut paths: Vec<String>) -> Result<Vec<String>> {
    env.defer_pinned(&mut paths);
    match env.deletion_guard.get() {
        Some(guard) if !paths.is_empty() => guard.permit(paths),
        _ => Ok(paths),
    }
}

/// Objects that may be deleted when nobody holds what named them.
#[derive(Debug)]
pub(crate) struct Retired {
    paths: Vec<String>,
    /// This version of the segment.
    segment: Weak<Segment>,
    /// Every version of it: a snapshot may hold an older one that names the same objects.
    all: Weak<FilterCache>,
    /// Whether the segment lives on and only some objects were replaced.
    replaced: bool,
}

impl Retired {
    /// What a publish took out of the manifest.
    pub(crate) fn new(sealed: &Sealed, version: &Version) -> Retired {
        Retired {
            paths: sealed.meta().objects().map(|object| object.path.clone()).collect(),
            segment: Arc::downgrade(&sealed.segment),
            all: Arc::downgrade(&sealed.filters),
            replaced: version.segment(sealed.meta().id).is_some(),
        }
    }

    /// The paths of the retired objects.
    pub(crate) fn paths(&self) -> impl Iterator<Item = String> + '_ {
        self.paths.iter().cloned()
    }

    fn is_held(&self) -> bool {
        if self.replaced { self.segment.strong_count() > 0 } else { self.all.strong_count() > 0 }
    }
}

/// The directory of the objects that a shard has written. A clone also names objects in the directories of its ancestors.
pub(crate) fn prefix(shard: ShardId) -> String {
    format!("shards/{shard}")
}

/// Paths that a version names.
pub(crate) fn named(version: &Version) -> HashSet<String> {
    let objects = version.all_segments().flat_map(|sealed| sealed.meta().objects());
    objects.map(|object| object.path.clone()).collect()
}

/// Deletes what is retired and held by nobody; what cannot be deleted now stays on the list. Returns how many objects went.
pub(crate) fn collect(
    env: &StorageEnv,
    retired: &mut Vec<Retired>,
    named: &HashSet<String>,
) -> Result<usize> {
    // Decided once: a reader may let go while the guard is asked.
    let are_free: Vec<bool> = retired.iter().map(|entry| !entry.is_held()).collect();
    let paths_of = |free: bool| {
        let entries = retired.iter().zip(&are_free).filter(move |(_, is_free)| **is_free == free);
        entries.flat_map(|(entry, _)| entry.paths())
    };
    let held: HashSet<String> = paths_of(false).collect();
    let unneeded = paths_of(true).filter(|path| !named.contains(path) && !held.contains(path));
    let permitted: HashSet<String> = permitted(env, unneeded.collect())?.into_iter().collect();
    let (count, deleted) = (permitted.len(), env.objects.delete_unless_held(permitted));
    let mut are_free = are_free.into_iter();
    retired.retain(|_| are_free.next() != Some(true) || deleted.is_err());
    deleted.map(|()| count)
}

/// Deletes what a job that ended in nothing has written.
pub(crate) fn discard(env: &StorageEnv, publish: &Publish, named: &HashSet<String>) -> Result<usize> {
    let orphans = publish.objects().into_iter().filter(|object| !named.contains(&object.path));
    let paths: Vec<String> = orphans.map(|object| object.path.clone()).collect();
    let count = paths.len();
    env.objects.delete_unless_held(paths).map(|()| count)
}

/// Deletes those of a shard's stored objects that nothing names: leftovers of jobs that a crash cut off.
pub(crate) fn sweep(env: &StorageEnv, stored: &[ObjectInfo], named: &HashSet<String>) -> Result<usize> {
    let orphans = stored.iter().filter(|object| !named.contains(&object.path));
    delete(env, orphans.map(|object| object.path.clone()).collect())
}

/// Deletes objects as far as that is permitted, and returns how many.
pub(crate) fn delete(env: &StorageEnv, paths: Vec<String>) -> Result<usize> {
    let paths = permitted(env, paths)?;
    let count = paths.len();
    env.objects.delete_unless_held(paths).map(|()| count)
}
