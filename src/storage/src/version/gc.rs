//! Deletes the objects that have left a manifest, once no snapshot and no other shard needs them.

use super::Version;
use super::sealed::Sealed;
use crate::caches::filter_cache::FilterCache;
use crate::{Publish, Segment, StorageEnv};
use quiver_base::{Result, ShardId};
use std::collections::HashSet;
use std::sync::{Arc, Weak};

/// Approves the deletion of every object other than this process's own unpublished work. A manifest lists only what one log
/// needs, but a store outside the data directory may also hold objects of a later history of that log.
pub trait DeletionGuard: std::fmt::Debug + Send + Sync {
    /// Returns those of `paths` that may be deleted now. An error postpones all of them. Blocks.
    fn permit(&self, paths: Vec<String>) -> Result<Vec<String>>;
}

impl StorageEnv {
    /// Removes from a list of objects to delete those that a shard or a snapshot still references. Each is released when its last
    /// reference is dropped.
    pub fn defer_pinned(&self, paths: &mut Vec<String>) {
        self.pins.defer(paths);
    }

    /// Deletes unreferenced objects, as far as the guard permits, and returns their number. Blocks.
    pub fn delete_unused(&self, paths: Vec<String>) -> Result<usize> {
        delete(self, paths)
    }

    /// Whether [`StorageEnv::delete_released`] has anything to do.
    pub fn has_released(&self) -> bool {
        self.pins.has_released()
    }

    /// Carries out the deferred deletions that have become possible, and returns their number. `confirm` fails if this node may
    /// not delete. Blocks.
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

/// The paths that may be deleted now. The guard is not consulted for an empty list, because that costs requests to the store.
fn permitted(env: &StorageEnv, mut paths: Vec<String>) -> Result<Vec<String>> {
    env.defer_pinned(&mut paths);
    match env.deletion_guard.get() {
        Some(guard) if !paths.is_empty() => guard.permit(paths),
        _ => Ok(paths),
    }
}

/// The objects of a former manifest entry. They may be deleted once no reader holds that entry.
#[derive(Debug)]
pub(crate) struct Retired {
    paths: Vec<String>,
    /// This version of the segment.
    segment: Weak<Segment>,
    /// Stands for every version of the segment, because a snapshot may hold an older version that references the same objects.
    all: Weak<FilterCache>,
    /// Whether the segment lives on and only some objects were replaced.
    replaced: bool,
}

impl Retired {
    /// Retires the objects of a segment that a publish has removed or replaced.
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

/// The paths of the objects that a version references.
pub(crate) fn named(version: &Version) -> HashSet<String> {
    let objects = version.all_segments().flat_map(|sealed| sealed.meta().objects());
    objects.map(|object| object.path.clone()).collect()
}

/// Deletes the retired objects that no reader holds, and returns their number. Entries that are still held stay on the list, as
/// do all entries after an error.
pub(crate) fn collect(
    env: &StorageEnv,
    retired: &mut Vec<Retired>,
    named: &HashSet<String>,
) -> Result<usize> {
    // Decide this only once, because a reader may release an entry while the guard is consulted.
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

/// Deletes the objects of a job whose result was not published.
pub(crate) fn discard(env: &StorageEnv, publish: &Publish, named: &HashSet<String>) -> Result<usize> {
    let orphans = publish.objects().into_iter().filter(|object| !named.contains(&object.path));
    let paths: Vec<String> = orphans.map(|object| object.path.clone()).collect();
    let count = paths.len();
    env.objects.delete_unless_held(paths).map(|()| count)
}

/// Deletes objects as far as that is permitted, and returns how many.
pub(crate) fn delete(env: &StorageEnv, paths: Vec<String>) -> Result<usize> {
    let paths = permitted(env, paths)?;
    let count = paths.len();
    env.objects.delete_unless_held(paths).map(|()| count)
}
