//! Deletes or evicts the objects that a shard no longer needs.

use super::Shard;
use crate::Publish;
use crate::version::Version;
use crate::version::gc;
use crate::version::gc::Retired;
use quiver_base::{Result, Timestamp};
use std::collections::HashSet;
use std::sync::{Arc, Weak};

/// Objects that a listing has found and that nothing referenced then. Some may belong to the `jobs` that were running, so none
/// is deleted before those have ended. Later jobs do not matter, because no path is used twice.
#[derive(Debug)]
pub(super) struct Leftovers {
    paths: Vec<String>,
    jobs: Vec<Weak<()>>,
}

fn is_running(job: &Weak<()>) -> bool {
    job.strong_count() > 0
}

impl Shard {
    /// Deletes the objects of a publish that came back stale or was never proposed. A failure leaves them to
    /// [`Shard::collect_garbage`].
    pub fn discard(&self, publish: &Publish) {
        let failed = gc::discard(&self.env, publish, &gc::named(&self.version())).err();
        let mut local = self.local.lock();
        local.unpublished.retain(|own| own != publish);
        if let Some(error) = failed {
            tracing::warn!(
                shard = self.id.0, %error,
                "background job: could not delete the objects of a discarded job; garbage collection will \
                 retry"
            );
            local.to_sweep = true;
        }
    }

    /// Deletes the objects that neither the manifest nor a live snapshot references, and returns their number. Call this only
    /// after the log has been replayed, because the manifest is outdated until then.
    ///
    /// `confirm` must fail if another node may be the leader. It is called after the candidates have been determined and before
    /// any is deleted. Any object that a new leader needs was written or released after that, so it is not among the candidates.
    pub fn collect_garbage(&self, confirm: &dyn Fn() -> Result<()>) -> Result<usize> {
        Ok(self.collect_retired(confirm)? + self.sweep(confirm)?)
    }

    /// Deletes only the objects that have left the manifest since this process started. A follower uses this if it has its own
    /// copies of the objects.
    pub fn collect_retired(&self, confirm: &dyn Fn() -> Result<()>) -> Result<usize> {
        let _collecting = self.collecting.lock();
        let mut retired = std::mem::take(&mut self.local.lock().retired);
        let confirmed = if retired.is_empty() { Ok(()) } else { confirm() };
        let collected =
            confirmed.and_then(|()| gc::collect(&self.env, &mut retired, &gc::named(&self.version())));
        self.local.lock().retired.extend(retired);
        collected
    }

    /// Leaves garbage collection to the leader, which deletes objects in the shared store. Retired objects are only evicted from
    /// this node's cache. If this node becomes the leader, it sweeps the store for leftovers.
    pub fn leave_garbage(&self) {
        let retired = {
            let mut local = self.local.lock();
            local.to_sweep = true;
            local.leftovers = None;
            std::mem::take(&mut local.retired)
        };
        let named = gc::named(&self.version());
        let gone: Vec<String> =
            retired.iter().flat_map(Retired::paths).filter(|path| !named.contains(path)).collect();
        gc::evict(&self.env, gone);
    }

    /// Evicts all objects of a dropped shard from the cache, and leaves their deletion from the shared store to the leader.
    pub fn leave(&self) {
        gc::evict(&self.env, gc::named(&self.version()).into_iter().collect());
        self.leave_garbage();
    }

    /// Whether objects that left the manifest are still to be deleted.
    pub fn has_retired(&self) -> bool {
        !self.local.lock().retired.is_empty()
    }

    /// The paths of the objects that this process needs: those in the manifest, those that have left it but may still be read,
    /// and those of finished jobs that are not published yet.
    pub fn needed_objects(&self) -> HashSet<String> {
        // The lock is held throughout, because separate reads would miss an object that is published between them.
        let local = self.local.lock();
        let mut needed = gc::named(&self.version());
        needed.extend(local.retired.iter().flat_map(Retired::paths));
        let unpublished = local.unpublished.iter().flat_map(Publish::objects);
        needed.extend(unpublished.map(|object| object.path.clone()));
        needed
    }

    /// Protects the objects that a job writes from sweeps, until the returned token is dropped.
    pub(super) fn register_job(&self) -> Arc<()> {
        let (token, mut local) = (Arc::new(()), self.local.lock());
        local.jobs.retain(is_running);
        local.jobs.push(Arc::downgrade(&token));
        token
    }

    /// Deletes the shard's objects in the store that nothing references. If jobs are running, it only lists them, and a later
    /// call deletes them.
    fn sweep(&self, confirm: &dyn Fn() -> Result<()>) -> Result<usize> {
        let _collecting = self.collecting.lock();
        let swept = self.delete_leftovers(confirm).and_then(|earlier| {
            self.find_leftovers(confirm)?;
            Ok(earlier + self.delete_leftovers(confirm)?)
        });
        self.local.lock().to_sweep |= swept.is_err();
        swept
    }

    fn find_leftovers(&self, confirm: &dyn Fn() -> Result<()>) -> Result<()> {
        {
            let mut local = self.local.lock();
            if !local.to_sweep || local.leftovers.is_some() {
                return Ok(());
            }
            local.to_sweep = false;
        }
        let stored = self.env.objects.list(&gc::prefix(self.id))?;
        confirm()?;
        let paths = self.unneeded(stored.into_iter().map(|object| object.path));
        if !paths.is_empty() {
            let mut local = self.local.lock();
            let jobs = local.jobs.clone();
            local.leftovers = Some(Leftovers { paths, jobs });
        }
        Ok(())
    }

    fn delete_leftovers(&self, confirm: &dyn Fn() -> Result<()>) -> Result<usize> {
        let found = self.local.lock().leftovers.take_if(|found| !found.jobs.iter().any(is_running));
        let Some(found) = found else { return Ok(0) };
        let paths = self.unneeded(found.paths.into_iter());
        if paths.is_empty() {
            return Ok(0);
        }
        confirm()?;
        gc::delete(&self.env, paths)
    }

    fn unneeded(&self, paths: impl Iterator<Item = String>) -> Vec<String> {
        let needed = self.needed_objects();
        paths.filter(|path| !needed.contains(path)).collect()
    }

    /// Deletes the objects of a dropped shard that no other shard needs. Waits for running jobs, and prevents new ones from
    /// starting.
    pub fn destroy(&self) -> Result<()> {
        self.local.lock().destroyed = true;
        let _alone = self.writing_objects.write();
        let mut paths = self.needed_objects();
        // Clear the manifest first, because it would otherwise pin its own objects.
        self.change(|version| *version = Version { horizon: Timestamp::MAX, ..Version::default() });
        paths.extend(self.env.objects.list(&gc::prefix(self.id))?.into_iter().map(|object| object.path));
        gc::delete(&self.env, paths.into_iter().collect()).map(drop)
    }
}
