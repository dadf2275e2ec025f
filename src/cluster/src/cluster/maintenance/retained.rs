//! Decides how long data is retained for clones and for reads of the past, and releases it afterwards.

use super::Scheduler;
use crate::cluster::Cluster;
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::meta::{Version, encode_content};
use crate::oracle::clock;
use crate::proposer::Stamp;
use crate::replica::Replica;
use bytes::Bytes;
use quiver_base::{DatabaseId, Timestamp, TxnId};
use quiver_catalog::CatalogEdit;
use quiver_storage::Shard;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause after released objects could not be deleted.
const RELEASE_AGAIN: Duration = Duration::from_secs(10);

impl Scheduler {
    /// Deletes the objects whose last user among the shards and snapshots of this node has gone.
    pub(super) fn collect_released(&self, cluster: &Arc<Cluster>, leads: bool) {
        let Some(group) = cluster.replica.data.values().next().filter(|group| group.env.has_released())
        else {
            return;
        };
        // The objects that replace them may still have to come from other nodes.
        if self.state.lock().release_at.is_some_and(|at| at > Instant::now())
            || cluster.mirror.missing_objects() > 0
        {
            return;
        }
        let Ok(turn) = self.sweeping.clone().try_acquire_owned() else { return };
        let (cluster, group) = (cluster.clone(), group.clone());
        drop(tokio::task::spawn_blocking(move || {
            let confirm = || if leads { cluster.leadership.confirm_leader(&group) } else { Ok(()) };
            if !leads && !group.env.objects.has_copies() {
                group.env.evict_released();
            } else if let Err(error) = group.env.delete_released(&confirm) {
                tracing::warn!(
                    %error,
                    "garbage collection: could not delete objects that no table needs any more; retrying \
                     later"
                );
                cluster.scheduler.state.lock().release_at = Some(Instant::now() + RELEASE_AGAIN);
            }
            drop(turn);
        }));
    }
}

/// The oldest timestamp at which a database is being read or may be read. Jobs keep every row version that is visible from then
/// on.
pub(super) fn oldest_needed(replica: &Replica, group: &DataGroup, database: DatabaseId) -> Timestamp {
    group.leases.oldest(|| group.last_commit()).min(replica.meta.catalog().retained_from(database, clock()))
}

/// Ends the retention of dropped tables through the log, so that no later leader treats them as readable, whatever its clock
/// says.
pub(super) async fn trim_pasts_if_due(cluster: &Cluster) {
    if cluster.catalog().pasts.values().all(|past| past.expired(clock()).is_none()) {
        return;
    }
    let command = Command::new(Kind::TrimPast, TxnId(0));
    if let Err(error) = cluster.log.propose_meta(&command, Stamp::any_term().with_ts(clock())).await {
        tracing::warn!(
            %error,
            "background maintenance: could not remove expired history; retrying later"
        );
    }
}

/// Marks the shard ids of clones that were rolled back as used in the catalog. A shard is dropped only once its id is marked,
/// which the next DDL statement would do. The clone must not keep its objects and rows until then.
pub(super) async fn reserve_abandoned_ids(cluster: &Cluster, group: &DataGroup, unowned: &[Arc<Shard>]) {
    let (unresolved, next_shard) = (group.unresolved(), cluster.catalog().next_shard);
    let is_abandoned = |shard: &&Arc<Shard>| {
        shard.id().0 >= next_shard && unresolved.values().all(|txn| !txn.shards.contains(&shard.id())) && {
            let stats = shard.stats();
            stats.segments + stats.memtable_rows > 0
        }
    };
    let Some(last) = unowned.iter().filter(is_abandoned).map(|shard| shard.id().0).max() else { return };
    let reserved = async {
        let edits = vec![CatalogEdit::RaiseCounters { next_oid: 0, next_shard: last + 1 }];
        let blobs = vec![(0, Bytes::from(encode_content(&edits, Version::First)?))];
        cluster
            .log
            .propose_meta(&Command { blobs, ..Command::new(Kind::Edit, TxnId(0)) }, Stamp::any_term())
            .await
    };
    if let Err(error) = reserved.await {
        tracing::warn!(
            %error,
            "background maintenance: could not drop a table clone that was rolled back; retrying later"
        );
    }
}
