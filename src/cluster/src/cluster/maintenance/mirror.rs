//! What a node does for its copy of the data, so that it can take over at any moment: it has every object that the manifests name, none that
//! they do not, and graphs over the rows that are in memory only.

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

/// Between looks at the objects of the shards that have changed.
const MIRROR_ROUND: Duration = Duration::from_secs(1);
/// Between looks at all objects on this node's disk.
const DISK_ROUND: Duration = Duration::from_secs(600);
/// Delay after a failed check of the objects on this node's disk: the leader may have been unavailable to say what it needs.
const DISK_AGAIN: Duration = Duration::from_secs(10);
/// Objects named in one question.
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
    /// When this node last looked whether it has all objects.
    mirrored_at: Option<Instant>,
    /// Whether it led then.
    mirrored_as: Option<bool>,
    /// When it is to compare all of its disk with the manifests again.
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

    /// Looks after the objects of this node, if it is time to.
    pub(super) fn start_if_due(self: &Arc<Self>, serves: bool) {
        if self.state.lock().mirrored_as.replace(serves) != Some(serves) {
            // Who leads leaves other things to be done than who follows.
            self.replica.data.values().for_each(|group| group.note_changed());
        }
        if serves && !self.replica.objects().has_copies() {
            // The leader has deleted the objects of the shards that it dropped. Their rows in memory go here.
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

    /// Compares what is on this node's disk with the manifests, seldom.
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

    /// Fetches objects that are missing here. On a node that does not lead, also deletes those that have left the manifests; in a store that
    /// nodes share the leader deletes, and what searches read first is brought into this node's cache. Looks only at shards that have changed. Blocks.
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
                    // One that nobody has keeps no other one from coming.
                    let all = shard.objects();
                    all.iter().map(|object| objects.have_here(object)).fold(Ok(()), Result::and)?;
                    if !serves {
                        // Only what this node's own readers held could still be in use.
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

    /// Whether this node is expected to search a shard, and therefore prefetches its objects. A streaming node fetches only what its
    /// statements read, and no replica prefetches a table whose searches go to query nodes by default.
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

    /// Objects that the manifests name and that are not known to be here. Asks no disk: heartbeats wait for it.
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

    /// Whether what took the place of objects is still to come from other nodes: until then nothing is deleted.
    pub(super) fn awaits_objects(&self, shard: &Shard) -> bool {
        let objects = self.replica.objects();
        objects.has_copies()
            && shard.has_retired()
            && shard.objects().iter().any(|object| !objects.is_known_here(&object.path))
    }

    /// Fetches objects whose files have vanished. On a node that follows, also deletes those that neither it nor the leader needs: what came here and was
    /// never published, or was let go of before this node knew of it. Only the leader can tell such from what it is still working on: an index is built
    /// for hours after its rows were sent here. Blocks.
    fn look_over_disk(&self) -> Result<()> {
        let objects = self.replica.objects();
        // Listed first: what is written or named later is not among it.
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
    /// Answers a node that has objects which none of its manifests names.
    pub(crate) async fn unneeded_among(self, paths: Vec<String>) -> Answer {
        // What another leader has written since is not among them, and what earlier ones have published takes effect here.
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
            // A follower that does a job has its objects before this node does. Asked first, so that a job that ends meanwhile is among the needed.
            let running = cluster.maintenance().running_jobs();
            let folders: Vec<String> = running.iter().map(|it| format!("shards/{}/", it.job.shard)).collect();
            let needed: HashSet<String> =
                cluster.replica.shards().iter().flat_map(|shard| shard.needed_objects()).collect();
            let is_gone = |path: &String| {
                !needed.contains(path)
                    && !folders.iter().any(|folder| path.starts_with(folder))
                    && objects.file_of(path).is_ok_and(|file| file.is_none())
            };
            paths.into_iter().filter(is_gone).collect()
        });
        unneeded.await.map_or(Answer::AskLeader(None), Answer::Unneeded)
    }
}
