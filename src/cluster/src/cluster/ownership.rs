//! Whose an object store is. Two clusters that write under one prefix would delete each other's objects, so the first one leaves
//! its mark there and nobody else may use it. And what a crash left there of shards that are gone.
//!
//! The mark is the object `CLUSTER`: magic `QVOW`, version u32, cluster id u64, crc32c of all before it; little endian.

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

/// Where a store cannot refuse a second mark, others who begin at the same time have so long to write theirs.
const SETTLE: Duration = Duration::from_secs(2);
/// A mark that is refused is there, unless others are writing or deleting one just then.
const TRIES: usize = 5;

/// Marks a new store, or checks the mark of one that this data folder has used before. Of several that begin at once one gets it.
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
            // A store that does not know the condition takes no notice of it: then there can be a second one. Else the mark is looked at once more, since
            // some decide only nearly at once.
            Ok(true) if !objects.put_new(PATH, &mark)? => {}
            Ok(false) => {}
            Err(error) if error.state() != SqlState::FEATURE_NOT_SUPPORTED => return Err(error),
            Ok(true) | Err(_) => return claim_unconditionally(objects, url, &mark),
        }
    }
    Err(Error::new(SqlState::OBJECT_IN_USE, format!("another cluster is claiming object store \"{url}\"")))
}

/// The cluster whose store it is; 0 if nobody has used it.
pub(crate) async fn owner_of(url: &str, cache: &Path) -> Result<u64> {
    owner(Objects::open(url, cache).await?, url).await
}

/// As [`owner_of`], for a store that is open.
pub(crate) async fn owner(objects: Arc<Objects>, url: &str) -> Result<u64> {
    let url = url.to_owned();
    blocking(move || read_owner(&objects, &url)).await
}

/// As [`owner`], but blocks.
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

/// The store is this cluster's from now on: the one that it was another's is lost.
pub(crate) fn take_over(objects: &Arc<Objects>, cluster: NodeId) -> Result<()> {
    objects.put(PATH, &encode(cluster)).map(drop)
}

/// The last one to write gets it, and all others see that, unless one of them is slower than [`SETTLE`].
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

    /// Looks for objects that earlier leaders could not delete any more.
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

    /// Schedules a sweep if this node leads and has received an object of a shard that it does not have. A replaced leader can send the
    /// output of a job after its successor has dropped the shard, and nothing else would look for that object.
    pub(crate) fn sweep_later_if_dropped(&self, path: &str) {
        let is_unknown = |id| self.replica.data.values().all(|group| group.shard(id).is_none());
        if self.leadership.is_serving() && shard_of(path).is_some_and(is_unknown) {
            self.scheduler.sweep_later();
        }
    }

    /// Deletes objects of shards that no group has: a crash came between their drop and their objects'. Blocks.
    pub(crate) fn sweep_dropped_shards(&self) -> Result<()> {
        self.sweep_dropped_shards_if(|group| self.leadership.confirm_leader(group))
    }

    /// As [`Sweeper::sweep_dropped_shards`], where `confirm` fails if another node may lead.
    pub(crate) fn sweep_dropped_shards_if(&self, confirm: impl Fn(&DataGroup) -> Result<()>) -> Result<()> {
        let Some(group) = self.replica.data.values().next() else { return Ok(()) };
        let env = &group.env;
        let mut listed = env.objects.list("shards")?.into_iter().map(|object| object.path).collect();
        self.history.without_kept(&mut listed);
        // Another node may have taken the lead and made shards since: what was listed before is none of its.
        confirm(group)?;
        let next_shard = self.replica.meta.catalog().next_shard;
        // A shard that comes into being has no objects before it is in its group.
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
