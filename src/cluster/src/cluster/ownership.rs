//! Records which cluster owns an object store, and sweeps the objects of dropped shards that a crash has left there.
//!
//! Two clusters that write under one prefix would delete each other's objects, so the first one marks the store, and no other
//! cluster may use it.
//!
//! The mark is the object `CLUSTER`. It is little endian, and has the magic `QVOW`, the version (u32), the cluster id (u64), and
//! the crc32c of all that.

use super::history::History;
use super::leadership::Leadership;
use super::maintenance::Scheduler;
use crate::data::DataGroup;
use crate::replica::Replica;
use crate::threads::blocking;
use quiver_base::{Error, NodeId, Result, ShardId, SqlState};
use quiver_storage::{Objects, Shard};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const PATH: &str = "CLUSTER";
const MAGIC: &[u8; 4] = b"QVOW";
const VERSION: u32 = 1;
const MARK_BYTES: usize = 20;

/// How long a claim waits for the marks of concurrent claims, if the store has no conditional writes.
const SETTLE: Duration = Duration::from_secs(2);
/// How often a claim is attempted. After a refused write the mark exists, unless another server is just writing or deleting it.
const TRIES: usize = 5;

/// Marks a new store, or checks the mark of a store that this data directory has used before. Only one of several concurrent
/// claims succeeds.
pub(crate) fn claim(objects: &Arc<Objects>, url: &str, cluster: NodeId, is_new: bool) -> Result<()> {
    let mark = encode(cluster);
    for _ in 0..TRIES {
        match objects.get(PATH) {
            Ok(found) => return check(&found, &mark, url),
            Err(error) if error.state() != SqlState::UNDEFINED_FILE => return Err(error),
            Err(_) if !is_new => return Err(another_store(url)),
            Err(_) => {}
        }
        match objects.put_new(PATH, &mark) {
            // The second write detects a store that ignores the condition. If it is refused, the mark is read once more, because
            // the conditional writes of some stores are not quite atomic.
            Ok(true) if !objects.put_new(PATH, &mark)? => {}
            Ok(false) => {}
            Err(error) if error.state() != SqlState::FEATURE_NOT_SUPPORTED => return Err(error),
            Ok(true) | Err(_) => return claim_unconditionally(objects, url, &mark),
        }
    }
    Err(Error::new(SqlState::OBJECT_IN_USE, format!("another cluster is claiming object store \"{url}\"")))
}

/// The id of the cluster that owns the store, or 0 if the store is unused.
pub(crate) async fn owner_of(url: &str, cache: &Path) -> Result<u64> {
    owner(Objects::open(url, cache).await?, url).await
}

/// Like [`owner_of`], for a store that is open.
pub(crate) async fn owner(objects: Arc<Objects>, url: &str) -> Result<u64> {
    let url = url.to_owned();
    blocking(move || read_owner(&objects, &url)).await
}

/// Like [`owner`], but blocks.
pub(super) fn read_owner(objects: &Arc<Objects>, url: &str) -> Result<u64> {
    match objects.get(PATH) {
        Ok(mark) if mark.len() == MARK_BYTES => {
            Ok(u64::from_le_bytes(mark[8..16].try_into().expect("8 bytes")))
        }
        Ok(_) => Err(Error::corrupt(format!(
            "object \"{PATH}\" in \"{url}\" is not a valid cluster ownership marker"
        ))),
        Err(error) if error.state() == SqlState::UNDEFINED_FILE => Ok(0),
        Err(error) => Err(error),
    }
}

/// Makes this cluster the owner of the store, whose previous cluster is lost.
pub(crate) fn take_over(objects: &Arc<Objects>, cluster: NodeId) -> Result<()> {
    objects.put(PATH, &encode(cluster)).map(drop)
}

/// Claims a store without conditional writes. The last writer wins and all others see that, unless one is slower than [`SETTLE`].
fn claim_unconditionally(objects: &Arc<Objects>, url: &str, mark: &[u8]) -> Result<()> {
    tracing::warn!(
        url,
        "object store: the store does not support conditional writes; do not start two clusters on it at \
         the same time"
    );
    objects.put(PATH, mark)?;
    std::thread::sleep(SETTLE);
    check(&objects.get(PATH)?, mark, url)
}

fn check(found: &[u8], mark: &[u8], url: &str) -> Result<()> {
    if found == mark {
        return Ok(());
    }
    if !found.starts_with(MAGIC) {
        return Err(Error::corrupt(format!(
            "object \"{PATH}\" in \"{url}\" is not a valid cluster ownership marker"
        )));
    }
    let message = format!("object store \"{url}\" belongs to another cluster");
    Err(Error::new(SqlState::OBJECT_IN_USE, message).with_hint(
        "Give each cluster its own prefix. If the cluster has lost all data directories, run \"quiver \
         recover --from-bucket\". If \"quiver recover\" made another node the owner, join that node from an \
         empty data directory. To make this directory the owner instead, stop that node and run \"quiver \
         recover\" here.",
    ))
}

fn another_store(url: &str) -> Error {
    let message = format!("object store \"{url}\" is not the one that this data directory was used with");
    Error::new(SqlState::CONFIG_FILE_ERROR, message).with_detail(format!("It has no object \"{PATH}\".")).with_hint(
        "Set --object-store to the store of this database. Without it, the store is the directory \"objects\" in \
         the data directory.",
    )
}

fn encode(cluster: NodeId) -> Vec<u8> {
    let mut mark = MAGIC.to_vec();
    mark.extend_from_slice(&VERSION.to_le_bytes());
    mark.extend_from_slice(&cluster.0.to_le_bytes());
    let crc = crc32c::crc32c(&mark);
    mark.extend_from_slice(&crc.to_le_bytes());
    mark
}

fn shard_of(path: &str) -> Option<ShardId> {
    path.strip_prefix("shards/")?.split('/').next()?.parse().ok().map(ShardId)
}

/// Deletes the objects that dropped shards have left in the store.
pub(crate) struct Sweeper {
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    history: Arc<History>,
    scheduler: Arc<Scheduler>,
}

impl Sweeper {
    pub(crate) fn new(
        replica: Arc<Replica>,
        leadership: Arc<Leadership>,
        history: Arc<History>,
        scheduler: Arc<Scheduler>,
    ) -> Sweeper {
        Sweeper { replica, leadership, history, scheduler }
    }

    /// Starts a sweep for objects that earlier leaders did not get to delete.
    pub(super) fn sweep_in_background(self: &Arc<Self>) {
        if let Some(at) =
            self.replica.data.values().next().and_then(|group| group.env.listings_deferred_until())
        {
            return self.scheduler.sweep_at(at);
        }
        let sweeper = self.clone();
        drop(tokio::task::spawn_blocking(move || {
            if let Err(error) = sweeper.sweep_dropped_shards() {
                tracing::warn!(
                    %error,
                    "garbage collection: could not delete the objects of dropped shards; retrying later"
                );
                sweeper.scheduler.sweep_later();
            }
        }));
    }

    /// Schedules a sweep if this node is the leader and has received an object of a shard that it does not have. A deposed leader
    /// can send the output of a job after its successor has dropped the shard, and nothing else would look for that object.
    pub(crate) fn sweep_later_if_dropped(&self, path: &str) {
        let is_unknown = |id| self.replica.data.values().all(|group| group.shard(id).is_none());
        if self.leadership.is_serving() && shard_of(path).is_some_and(is_unknown) {
            self.scheduler.sweep_later();
        }
    }

    /// Deletes the objects of shards that no group has. They remain after a crash between dropping a shard and deleting its
    /// objects. Blocks.
    pub(crate) fn sweep_dropped_shards(&self) -> Result<()> {
        self.sweep_dropped_shards_if(|group| self.leadership.confirm_leader(group))
    }

    /// Like [`Sweeper::sweep_dropped_shards`]. `confirm` must fail if another node may be the leader.
    pub(crate) fn sweep_dropped_shards_if(&self, confirm: impl Fn(&DataGroup) -> Result<()>) -> Result<()> {
        let Some(group) = self.replica.data.values().next() else { return Ok(()) };
        let env = &group.env;
        let mut listed = env.objects.list("shards")?.into_iter().map(|object| object.path).collect();
        self.history.without_kept(&mut listed);
        // Another node may have become the leader and created shards. Confirming after the listing ensures that none of its
        // objects are listed.
        confirm(group)?;
        let next_shard = self.replica.meta.catalog().next_shard;
        // A new shard has no objects before it is in its group.
        let is_dropped = |id: ShardId| {
            id.0 < next_shard && self.replica.data.values().all(|group| group.shard(id).is_none())
        };
        let mut listed: Vec<String> =
            listed.into_iter().filter(|path| shard_of(path).is_some_and(is_dropped)).collect();
        // Clones may still need them.
        env.defer_pinned(&mut listed);
        let found: BTreeSet<ShardId> = listed.iter().filter_map(|path| shard_of(path)).collect();
        for id in found {
            tracing::info!(
                shard = %id,
                "garbage collection: deleting objects of a dropped shard that a crash left behind"
            );
            Shard::new(id, env.clone()).destroy()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use quiver_storage::objects::RealFs;

    #[test]
    fn a_store_serves_one_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let state =
            |id, is_new| claim(&objects, "file:///x", NodeId(id), is_new).map_err(|error| error.state());
        assert_eq!(state(1, false), Err(SqlState::CONFIG_FILE_ERROR));
        assert_eq!(state(1, true), Ok(()));
        assert_eq!(state(1, true), Ok(()));
        assert_eq!(state(1, false), Ok(()));
        assert_eq!(state(2, true), Err(SqlState::OBJECT_IN_USE));
    }

    #[test]
    fn of_many_first_starts_at_once_one_gets_the_store() {
        let dir = tempfile::tempdir().unwrap();
        for round in 0..20 {
            let root = dir.path().join(round.to_string());
            let claims: Vec<bool> = std::thread::scope(|scope| {
                let claim = |id| {
                    let objects = Objects::local(&root, Arc::new(RealFs)).unwrap();
                    move || claim(&objects, "file:///x", NodeId(id), true).is_ok()
                };
                let threads: Vec<_> = (1..5).map(|id| scope.spawn(claim(id))).collect();
                threads.into_iter().map(|thread| thread.join().unwrap()).collect()
            });
            assert_eq!(claims.iter().filter(|claimed| **claimed).count(), 1, "{claims:?}");
        }
    }
}
