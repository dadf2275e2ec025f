//! Runs the background maintenance of a simulated leader in the simulation's thread. It flushes and merges shards, and drops
//! those that belong to no table. As in production, none of it waits for readers on other nodes.

use super::Directory;
use super::node::{DATA, Machine, ready};
use crate::command::{Command, Kind};
use crate::proposer::Stamp;
use bytes::Bytes;
use quiver_base::{Result, ShardId, TxnId};
use quiver_catalog::Table;
use quiver_raft::testing::SimulatedClock;
use quiver_storage::{JobControl, Shard};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const ROUND: Duration = Duration::from_millis(300);
/// How long a round may wait for its entries.
const PATIENCE: Duration = Duration::from_secs(1);
/// A shard with this many segments is merged rather than flushed.
const SEGMENTS_MAX: usize = 2;

/// Runs until the node stops.
pub(super) async fn keep(machine: Machine, clock: SimulatedClock, deletes_objects: bool) {
    while machine.cluster.replica.proposer.raft().is_ok_and(|raft| raft.failure().is_none()) {
        if machine.cluster.leadership.is_serving()
            && let Some(Err(error)) = clock.timeout(PATIENCE, Box::pin(round(&machine))).await
        {
            tracing::debug!(%error, "background work is left to the next round");
        }
        if deletes_objects && machine.cluster.leadership.is_serving() {
            collect_garbage(&machine).unwrap();
        }
        clock.sleep(ROUND).await;
    }
}

/// The applied log alone shows that these objects are garbage, so even a deposed leader may delete them.
fn collect_garbage(machine: &Machine) -> Result<()> {
    let group = machine.data();
    for shard in group.take_dropped() {
        shard.destroy()?;
    }
    for shard in group.shards() {
        shard.collect_retired(&|| Ok(()))?;
    }
    group.env.delete_released(&|| Ok(())).map(drop)
}

/// Sweeps the store as a leader does, until it has exactly the objects of the tables. No fault may occur meanwhile.
pub(super) async fn remove_leftovers(directory: Directory, clock: SimulatedClock) {
    loop {
        clock.sleep(ROUND + ROUND / 7).await;
        let [cluster] = &ready(&directory)[..] else { continue };
        let group = &cluster.replica.data[&DATA];
        cluster.sweeper.sweep_dropped_shards_if(|_| Ok(())).unwrap();
        for shard in group.shards() {
            shard.collect_garbage(&|| Ok(())).unwrap();
        }
        let database = cluster.database("postgres").unwrap();
        let shards =
            database.tables.values().flat_map(|table| &table.shards).filter_map(|id| group.shard(*id));
        let needed: BTreeSet<String> =
            shards.flat_map(|shard| shard.objects()).map(|object| object.path).collect();
        let stored: BTreeSet<String> =
            group.env.objects.list("shards").unwrap().into_iter().map(|object| object.path).collect();
        if stored == needed {
            return;
        }
        tracing::debug!(paths = ?(&stored ^ &needed), "objects are left over or missing");
    }
}

async fn round(machine: &Machine) -> Result<()> {
    drop_orphans(machine).await?;
    for table in machine.cluster.database("postgres")?.tables.values() {
        for shard in table.shards.iter().filter_map(|shard| machine.data().shard(*shard)) {
            merge(machine, table, &shard).await?;
        }
    }
    Ok(())
}

async fn merge(machine: &Machine, table: &Arc<Table>, shard: &Shard) -> Result<()> {
    let (cluster, group) = (&machine.cluster, machine.data());
    let stamp = Stamp::checked_in(group.leader_term()?);
    let job = if shard.objects().len() < SEGMENTS_MAX { shard.flush_job() } else { shard.compact_job() };
    let Some(job) = job else { return Ok(()) };
    let oldest = group.leases.oldest(|| group.last_commit());
    let control = JobControl { threads: 1, ..JobControl::default() };
    // A deposed leader may find that its successor has deleted the inputs.
    let publish = shard.run_job(&job, &cluster.layouts.of(table), oldest, &control)?;
    let blobs = vec![(shard.id().0, Bytes::from(publish.encode()))];
    cluster
        .log
        .propose_data(group, &Command { blobs, ..Command::new(Kind::Publish, TxnId(0)) }, stamp)
        .await
        .map(drop)
}

async fn drop_orphans(machine: &Machine) -> Result<()> {
    let (cluster, group) = (&machine.cluster, machine.data());
    let stamp = Stamp::checked_in(group.leader_term()?);
    let mut orphans: BTreeSet<ShardId> = group.shards().iter().map(|shard| shard.id()).collect();
    let (unresolved, database) = (group.unresolved(), cluster.database("postgres")?);
    let written = unresolved.values().flat_map(|txn| &txn.shards);
    for used in database.tables.values().flat_map(|table| &table.shards).chain(written) {
        orphans.remove(used);
    }
    if orphans.is_empty() {
        return Ok(());
    }
    let blobs = orphans.iter().map(|shard| (shard.0, Bytes::new())).collect();
    let command = Command { blobs, ..Command::new(Kind::DropShards, TxnId(0)) };
    cluster.log.propose_data(group, &command, stamp).await.map(drop)
}
