//! Maintains a node's copy of the data, so that the node can become the leader at any moment. The node has exactly the objects
//! that the manifests name, and graphs over the rows that are only in memory.

use super::Maintenance;
use crate::cluster::leadership::Leadership;
use crate::nodes::ask::Answer;
use crate::replica::Replica;
use crate::workers::{QueryNodes, SpreadMode, Workers};
use parking_lot::Mutex;
use quiver_base::{Result, ShardId};
use quiver_storage::Shard;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// The interval between checks of the objects of the shards that have changed.
const MIRROR_ROUND: Duration = Duration::from_secs(1);
/// The interval between checks of all objects on this node's disk.
const DISK_ROUND: Duration = Duration::from_secs(600);
/// Delay after a failed check of the objects on this node's disk: the leader may have been unavailable to say what it needs.
const DISK_AGAIN: Duration = Duration::from_secs(10);
/// The most objects that one request to the leader names.
const NAMES_MAX: usize = 1_000;

/// Keeps this node's objects in step with the manifests.
pub(crate) struct Mirror {
    replica: Arc<Replica>,
    leadership: Arc<Leadership>,
    workers: Arc<Workers>,
    state: Mutex<State>,
    /// Admits one pass at a time.
    mirroring: Arc<Semaphore>,
}

#[derive(Default)]
struct State {
    /// When this node last checked whether it has all objects.
    mirrored_at: Option<Instant>,
    /// Whether this node was the leader in the last round.
    mirrored_as: Option<bool>,
    /// When the next comparison of the whole disk with the manifests is due.
    look_over_at: Option<Instant>,
}

impl Mirror {
    pub(crate) fn new(replica: Arc<Replica>, leadership: Arc<Leadership>, workers: Arc<Workers>) -> Mirror {
        Mirror {
            replica,
            leadership,
            workers,
            state: Default::default(),
            mirroring: Arc::new(Semaphore::new(1)),
        }
    }

    /// Starts a pass over this node's objects, if one is due.
    pub(super) fn start_if_due(self: &Arc<Self>, serves: bool) {
        if self.state.lock().mirrored_as.replace(serves) != Some(serves) {
            // A leader and a follower leave different work undone, so a change of role marks all shards as changed.
            self.replica.data.values().for_each(|group| group.note_changed());
        }
        if serves && !self.replica.objects().has_copies() {
            // The leader has deleted the objects of the shards that it dropped. This frees their rows in memory.
            self.replica.data.values().for_each(|group| drop(group.take_dropped()));
            return;
        }
        let is_due = |last: &Instant| last.elapsed() >= MIRROR_ROUND;
        if !self.state.lock().mirrored_at.as_ref().is_none_or(is_due) {
            return;
        }
        let Ok(turn) = self.mirroring.clone().try_acquire_owned() else { return };
        let mirror = self.clone();
        drop(tokio::task::spawn_blocking(move || {
            mirror.mirror_objects();
            if mirror.replica.objects().has_copies() {
                mirror.look_over_disk_if_due();
            }
            mirror.state.lock().mirrored_at = Some(Instant::now());
            drop(turn);
        }));
    }

    /// Compares the objects on this node's disk with the manifests, if that is due.
    fn look_over_disk_if_due(&self) {
        if self.state.lock().look_over_at.is_some_and(|due| due > Instant::now()) {
            return;
        }
        let pause = match self.look_over_disk() {
            Ok(()) => DISK_ROUND,
            Err(error) => {
                tracing::debug!(%error, "objects that nobody needs may still be there");
                DISK_AGAIN
            }
        };
        self.state.lock().look_over_at = Some(Instant::now() + pause);
    }

    /// Fetches the objects that are missing here. A follower also deletes those that have left the manifests. With a shared
    /// store, only the leader deletes, and this node prefetches the data that searches read first into its cache. Examines only
    /// the shards that have changed. Blocks.
    fn mirror_objects(&self) {
        let (objects, serves) = (self.replica.objects(), self.leadership.is_serving());
        for dropped in self.replica.data.values().flat_map(|group| group.take_dropped()) {
            if !objects.has_copies() {
                dropped.leave();
            } else if !serves && let Err(error) = dropped.destroy() {
                tracing::warn!(
                    shard = %dropped.id(), %error,
                    "garbage collection: could not delete this follower's objects of a dropped shard; \
                     they take up disk space but do not affect queries"
                );
            }
        }
        let Some(env) = self.replica.data.values().next().map(|group| &group.env) else { return };
        for (id, listed) in env.changed_shards() {
            let done = self.replica.shard(id).map_or(Ok(true), |shard| match objects.has_copies() {
                true => {
                    // An object that no node has must not keep the others from being fetched.
                    let all = shard.objects();
                    all.iter().map(|object| objects.have_here(object)).fold(Ok(()), Result::and)?;
                    if !serves {
                        // Only this node's own readers can still be using the retired objects.
                        shard.collect_retired(&|| Ok(()))?;
                    }
                    Ok(serves || !shard.has_retired())
                }
                false => {
                    shard.leave_garbage();
                    if self.searches_here(id) { shard.prefetch_searched() } else { Ok(true) }
                }
            });
            match done {
                Ok(true) => env.forget_changed(id, listed),
                Ok(false) => {}
                Err(error) => tracing::debug!(shard = %id, %error, "objects are not all here yet"),
            }
            if self.replica.is_stopping() || self.leadership.is_serving() != serves {
                return;
            }
        }
    }

    /// Whether this node is expected to search a shard, and therefore prefetches its objects. A streaming node fetches only what
    /// its statements read, and no replica prefetches a table whose searches go to query nodes by default.
    pub(super) fn searches_here(&self, shard: ShardId) -> bool {
        let is_spread = |nodes: Arc<QueryNodes>| {
            let catalog = self.replica.meta.catalog();
            let shards = catalog.owner_of(shard).into_iter().flat_map(|(_, table)| &table.shards);
            let snapshots: Vec<_> = shards
                .filter_map(|id| self.replica.locate(*id))
                .map(|(group, shard)| shard.snapshot(group.last_commit(), None))
                .collect();
            nodes.spreads(&snapshots, SpreadMode::Auto)
        };
        !self.replica.is_streaming() && !self.workers.query_nodes().is_some_and(is_spread)
    }

    /// The number of objects that the manifests name and that are not known to be here. It does not access the disk, because
    /// heartbeats wait for it.
    pub(crate) fn missing_objects(&self) -> usize {
        let objects = self.replica.objects();
        if !objects.has_copies() {
            return 0;
        }
        let Some(env) = self.replica.data.values().next().map(|group| &group.env) else { return 0 };
        let changed = env.changed_shards().into_iter().filter_map(|(id, _)| self.replica.shard(id));
        changed
            .flat_map(|shard| shard.objects())
            .filter(|object| !objects.is_known_here(&object.path))
            .count()
    }

    /// Whether the replacements of a shard's retired objects have yet to arrive from other nodes. Nothing is deleted until they
    /// have.
    pub(super) fn awaits_objects(&self, shard: &Shard) -> bool {
        let objects = self.replica.objects();
        objects.has_copies()
            && shard.has_retired()
            && shard.objects().iter().any(|object| !objects.is_known_here(&object.path))
    }

    /// Fetches objects whose files have vanished. A follower also deletes the objects that neither it nor the leader needs: those
    /// that arrived but were never published, or were retired before this node knew of them. Only the leader can distinguish them
    /// from the output of a running job, because an index build can go on for hours after its rows were sent here. Blocks.
    fn look_over_disk(&self) -> Result<()> {
        let objects = self.replica.objects();
        // The listing comes first, so that it includes no object that is written or published later.
        let stored: HashSet<String> = objects.list("shards")?.into_iter().map(|object| object.path).collect();
        let mut needed = HashSet::new();
        for shard in self.replica.shards() {
            for lost in shard.objects().iter().filter(|object| !stored.contains(&object.path)) {
                objects.look_again(lost)?;
            }
            needed.extend(shard.needed_objects());
        }
        let Some(nodes) = self.replica.nodes.as_ref().filter(|_| !self.leadership.is_serving()) else {
            return Ok(());
        };
        let unnamed: Vec<String> = stored.into_iter().filter(|path| !needed.contains(path)).collect();
        for some in unnamed.chunks(NAMES_MAX) {
            for path in nodes.threads().block_on(nodes.unneeded(some.to_vec()))? {
                objects.delete(&path)?;
            }
        }
        Ok(())
    }
}

impl Maintenance<'_> {
    /// Tells another node which of these objects it may delete. None of that node's manifests names them.
    pub(crate) async fn unneeded_among(self, paths: Vec<String>) -> Answer {
        // Confirming the leadership ensures that no later leader wrote these objects, and that the publishes of earlier leaders
        // are applied here.
        for group in self.cluster.replica.data.values() {
            let confirmed = match self.cluster.replica.is_sole_voter() {
                true => group.leader_term().map(drop),
                false => self.cluster.leadership.read_index(group).await,
            };
            if let Err(error) = confirmed {
                tracing::debug!(%error, "a node has to ask again what it may delete");
                return Answer::AskLeader(None);
            }
        }
        let cluster = self.cluster.clone();
        let unneeded = tokio::task::spawn_blocking(move || {
            let objects = cluster.replica.objects();
            // A follower that runs a job has its objects before this node does. The running jobs are read first, so that the
            // output of a job that ends meanwhile is among the needed objects.
            let running = cluster.maintenance().running_jobs();
            let directories: Vec<String> =
                running.iter().map(|it| format!("shards/{}/", it.job.shard)).collect();
            let needed: HashSet<String> =
                cluster.replica.shards().iter().flat_map(|shard| shard.needed_objects()).collect();
            let is_gone = |path: &String| {
                !needed.contains(path)
                    && !directories.iter().any(|directory| path.starts_with(directory))
                    && objects.file_of(path).is_ok_and(|file| file.is_none())
            };
            paths.into_iter().filter(is_gone).collect()
        });
        unneeded.await.map_or(Answer::AskLeader(None), Answer::Unneeded)
    }
}
