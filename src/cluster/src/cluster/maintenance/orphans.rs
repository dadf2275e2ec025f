//! Drops the shards that no longer belong to any table: those of dropped or truncated tables, and of transactions that did not
//! commit.

use super::Scheduler;
use super::retained::reserve_abandoned_ids;
use crate::cluster::Cluster;
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::proposer::Stamp;
use crate::replica::Located;
use crate::requests::{Outcome, is_outcome_unknown};
use bytes::Bytes;
use quiver_base::{ShardId, TxnId};
use quiver_storage::Shard;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The pause before the next sweep, after the store has failed to delete unused objects.
const SWEEP_AGAIN: Duration = Duration::from_secs(60);

impl Scheduler {
    /// Drops those of the `unowned` shards that are orphans and whose last readers have gone. Their objects are deleted in the
    /// background, because each shard takes several requests to the store, and no flush starts until the round has ended.
    pub(super) async fn drop_orphans(self: &Arc<Self>, cluster: &Cluster, unowned: Vec<Located>) {
        let Ok(turn) = self.dropping.clone().try_acquire_owned() else { return };
        let mut dropped = Vec::new();
        for group in cluster.replica.data.values() {
            let own = unowned.iter().filter(|(of, _)| of.id == group.id).map(|(_, shard)| shard.clone());
            let own: Vec<Arc<Shard>> = own.collect();
            dropped.extend(self.drop_from_group(cluster, group, own).await);
        }
        if dropped.is_empty() {
            return;
        }
        let scheduler = self.clone();
        drop(tokio::task::spawn_blocking(move || {
            for shard in dropped {
                if let Err(error) = shard.destroy() {
                    tracing::warn!(
                        %error, shard = %shard.id(),
                        "garbage collection: could not delete the objects of a dropped shard; \
                         they take up disk space but do not affect queries"
                    );
                    scheduler.sweep_later();
                }
            }
            drop(turn);
        }));
    }

    /// Removes the orphans without readers from a group, and returns them.
    async fn drop_from_group(
        &self,
        cluster: &Cluster,
        group: &Arc<DataGroup>,
        unowned: Vec<Arc<Shard>>,
    ) -> Vec<Arc<Shard>> {
        // A shard that is an orphan to this leader may be in use under the next one.
        let Ok(term) = group.leader_term() else { return Vec::new() };
        reserve_abandoned_ids(cluster, group, &unowned).await;
        let orphans = self.ripe_orphans(cluster, group, unowned);
        if orphans.is_empty() {
            return orphans;
        }
        let blobs = orphans.iter().map(|shard| (shard.id().0, Bytes::new())).collect();
        let command = Command { blobs, ..Command::new(Kind::DropShards, TxnId(0)) };
        match cluster.log.propose_data(group, &command, Stamp::checked_in(term)).await {
            Ok(Outcome::Done) => {
                for shard in &orphans {
                    self.state.lock().orphans.remove(&shard.id());
                    cluster.ids.forget_rows(shard.id());
                }
                return orphans;
            }
            Ok(outcome) => tracing::warn!(
                ?outcome,
                "garbage collection: could not remove the shards of dropped tables; retrying later"
            ),
            Err(error) => {
                // The entry may still be applied, and nothing else would then delete the shards' objects.
                if is_outcome_unknown(&error) {
                    self.sweep_later();
                }
                tracing::warn!(
                    %error,
                    "garbage collection: could not remove the shards of dropped tables; retrying later"
                );
            }
        }
        Vec::new()
    }

    /// Schedules another sweep, after objects of dropped shards could not be deleted.
    pub(crate) fn sweep_later(&self) {
        self.sweep_at(Instant::now() + SWEEP_AGAIN);
    }

    /// Schedules the next search for objects of dropped shards.
    pub(crate) fn sweep_at(&self, at: Instant) {
        self.state.lock().sweep_at = Some(at);
    }

    /// Starts the sweep for objects of dropped shards, if it is due.
    pub(super) fn sweep_again(&self, cluster: &Arc<Cluster>) {
        let is_due = self.state.lock().sweep_at.take_if(|at| *at <= Instant::now()).is_some();
        if !is_due {
            return;
        }
        let cluster = cluster.clone();
        drop(tokio::task::spawn_blocking(move || {
            if let Err(error) = cluster.sweeper.sweep_dropped_shards() {
                tracing::warn!(
                    %error,
                    "garbage collection: could not delete the objects of dropped shards; retrying later"
                );
                cluster.scheduler.sweep_later();
            }
        }));
    }

    fn ripe_orphans(
        &self,
        cluster: &Cluster,
        group: &Arc<DataGroup>,
        shards: Vec<Arc<Shard>>,
    ) -> Vec<Arc<Shard>> {
        let unresolved = group.unresolved();
        // The catalog is read last, so that it has every shard that is in use and belongs to no unfinished transaction.
        let catalog = cluster.catalog();
        let written: HashSet<ShardId> =
            unresolved.values().flat_map(|txn| txn.shards.iter().copied()).collect();
        let is_orphan = |shard: &Arc<Shard>| {
            let id = shard.id();
            // Ids that the catalog has not given out yet belong to a transaction that is about to commit.
            id.0 < catalog.next_shard && catalog.keeper_of(id).is_none() && !written.contains(&id)
        };
        let mut ripe: Vec<Arc<Shard>> = shards.into_iter().filter(is_orphan).collect();
        ripe.retain(|shard| self.has_no_readers(group, shard.id()));
        ripe
    }

    fn has_no_readers(&self, group: &DataGroup, shard: ShardId) -> bool {
        let mut state = self.state.lock();
        let mark = *state.orphans.entry(shard).or_insert_with(|| group.leases.mark());
        let mut running = false;
        for job in state.running.iter().filter(|running| running.job.shard == shard) {
            job.control.cancel.store(true, Ordering::Release);
            running = true;
        }
        !running && group.leases.all_ended_since(mark)
    }
}
