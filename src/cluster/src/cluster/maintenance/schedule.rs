//! Examines the shards on the agenda: starts the jobs that they need, finds their garbage, and decides when to examine each
//! again.

use super::Scheduler;
use super::agenda::Again;
use super::jobs::{TableShard, written_shards};
use super::retained::oldest_needed;
use crate::cluster::Cluster;
use crate::data::DataGroup;
use crate::replica::Located;
use quiver_base::{DatabaseId, ShardId};
use quiver_catalog::{Catalog, Table};
use quiver_storage::{Job, JobKind, Shard};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// The limit on one group's rows in memory, as a number of full memtables. A checkpoint has to include all of them.
const UNFLUSHED_SHARDS: usize = 16;
/// Committed or staged rows that take less than the memory limit divided by this are not worth the small segments that they would
/// make.
const WORTHWHILE_SHARE: usize = 16;
/// A shortage of memory starts no further spill while this many run.
const SPILLS_MAX: usize = 2;

impl Scheduler {
    /// Runs one round on the leader: starts the jobs that shards need, as far as threads are free, and removes garbage.
    pub(super) async fn schedule(self: &Arc<Self>, cluster: &Arc<Cluster>) {
        let (garbage, unowned) = self.look_at_due(cluster, true);
        self.collect_garbage(cluster, garbage);
        // Large transactions stage rows for tables that they have created, which the committed catalog does not have.
        let uncommitted = cluster.recovery.uncommitted_tables();
        for group in cluster.replica.data.values() {
            for (database, table) in &uncommitted {
                for place in uncommitted_shards(cluster, *database, group, table) {
                    self.start_pending(cluster, group, place);
                }
            }
        }
        self.drop_orphans(cluster, unowned).await;
        let unflushed = self.agenda.lock().unflushed.of_fullest_group();
        let is_full =
            unflushed as usize > UNFLUSHED_SHARDS * cluster.replica.config.storage.memtable_bytes_max;
        let is_urgent = self.pressure.swap(false, Ordering::AcqRel);
        let is_short = is_urgent || self.has_many_unflushed(cluster);
        let (staged, total) = {
            let unflushed = &self.agenda.lock().unflushed;
            (unflushed.all_staged(), unflushed.total())
        };
        let worthwhile = (cluster.memory().limit_bytes() / WORTHWHILE_SHARE) as u64;
        if is_urgent || is_full || is_short && total - staged >= worthwhile {
            self.flush_largest(cluster);
        }
        if is_short && staged >= worthwhile {
            self.spill_largest(cluster);
        }
    }

    /// Examines the shards that are due. If this node `leads`, returns those that may have garbage, and those that belong to no
    /// table.
    pub(super) fn look_at_due(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        leads: bool,
    ) -> (Vec<Located>, Vec<Located>) {
        let due = self.agenda.lock().due(cluster);
        // The catalog is read afterwards, so that it has every change that has put a shard on the agenda by then.
        let (begun, catalog) = (Instant::now(), cluster.catalog());
        let (mut garbage, mut unowned) = (Vec::new(), Vec::new());
        for id in due {
            let mut again = Again::Never;
            if let Some((group, shard)) = cluster.replica.locate(id) {
                if catalog.owner_of(id).is_some() {
                    again = self.look_at(cluster, &catalog, &group, &shard);
                } else if leads && catalog.keeper_of(id).is_none() {
                    // A shard with a newer id waits for the end of the transaction that made it.
                    again = if id.0 < catalog.next_shard { Again::NextRound } else { Again::AfterPause };
                    unowned.push((group.clone(), shard.clone()));
                }
                if leads && shard.may_have_garbage() {
                    again = if again == Again::Never { Again::AfterPause } else { again };
                    if !shard.defers_collection() {
                        garbage.push((group, shard));
                    }
                }
            }
            self.note_backlog(id, again == Again::NextRound && catalog.owner_of(id).is_some());
            self.agenda.lock().looked_at(id, begun, again);
        }
        (garbage, unowned)
    }

    /// Starts the job that a table's shard needs most.
    fn look_at(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        catalog: &Catalog,
        group: &Arc<DataGroup>,
        shard: &Arc<Shard>,
    ) -> Again {
        if shard.is_too_small_for_jobs() {
            return Again::Never;
        }
        let Some(place) = table_shard(cluster, catalog, shard.clone()) else { return Again::Never };
        let oldest = oldest_needed(&cluster.replica, group, place.database);
        // Checked first, because a shard that comes to rest during this call may need a job that it did not need before.
        let is_at_rest = shard.is_at_rest(oldest) && !self.state.lock().awaited.contains_key(&shard.id());
        let layout = place.layout.clone();
        if self.start_pending(cluster, group, place)
            && shard.pending_work(&layout, &[], &[], oldest).is_some()
        {
            return Again::NextRound;
        }
        if is_at_rest { Again::Never } else { Again::AfterPause }
    }

    /// Deletes the objects that have left the manifests, and those of aborted transactions and of jobs that a crash interrupted.
    /// If an earlier collection is still running, the shards wait until they are examined again.
    fn collect_garbage(&self, cluster: &Arc<Cluster>, shards: Vec<Located>) {
        if shards.is_empty() {
            return;
        }
        let Ok(turn) = self.sweeping.clone().try_acquire_owned() else { return };
        let cluster = cluster.clone();
        drop(tokio::task::spawn_blocking(move || {
            for (group, shard) in shards.iter().filter(|(_, shard)| !cluster.mirror.awaits_objects(shard)) {
                if let Err(error) = shard.collect_garbage(&|| cluster.leadership.confirm_leader(group)) {
                    tracing::warn!(
                        shard = %shard.id(), %error,
                        "garbage collection: could not delete the unused objects of a shard; retrying later"
                    );
                }
            }
            drop(turn);
        }));
    }

    /// The shards whose flush or spill has just failed. A failed merge does not count, because it may have lacked the memory that
    /// they free.
    fn unable_to_flush(&self) -> HashSet<ShardId> {
        let (state, now) = (self.state.lock(), Instant::now());
        let failed = state
            .backing_off
            .iter()
            .filter(|(_, (until, kind))| *until > now && matches!(kind, JobKind::Flush | JobKind::Spill));
        failed.map(|(id, _)| *id).collect()
    }

    /// Spills the shards with the most staged rows. A load into many partitions fills memory before any of them is due for a
    /// spill.
    fn spill_largest(self: &Arc<Self>, cluster: &Arc<Cluster>) {
        let (catalog, uncommitted, unable) =
            (cluster.catalog(), cluster.recovery.uncommitted_tables(), self.unable_to_flush());
        let largest = self.agenda.lock().unflushed.largest_staged();
        for id in largest.into_iter().filter(|id| !unable.contains(id)).take(SPILLS_MAX) {
            if self.state.lock().running.iter().filter(|it| it.job.kind == JobKind::Spill).count()
                >= SPILLS_MAX
            {
                return;
            }
            let Some((group, shard)) = cluster.replica.locate(id) else { continue };
            let place = table_shard(cluster, &catalog, shard).or_else(|| {
                let (database, table) = uncommitted.iter().find(|(_, table)| table.shards.contains(&id))?;
                written_shards(cluster, *database, &group, table).into_iter().find(|it| it.shard.id() == id)
            });
            if let Some(place) = place
                && let Some(job) = self.claim(&place, |running, _| place.shard.largest_spill(running))
            {
                drop(self.spawn(cluster, &group, place, job, None));
            }
        }
    }

    /// Flushes the shard with the most committed rows in memory.
    fn flush_largest(self: &Arc<Self>, cluster: &Arc<Cluster>) {
        let (catalog, unable) = (cluster.catalog(), self.unable_to_flush());
        let may_run = |id: &ShardId| catalog.keeper_of(*id).is_some() && !unable.contains(id);
        let largest = self.agenda.lock().unflushed.largest().find(may_run);
        let Some((group, shard)) = largest.and_then(|id| cluster.replica.locate(id)) else { return };
        let Some(place) = table_shard(cluster, &catalog, shard) else { return };
        self.hurry(&place.shard);
        // This flush may run alongside the one that was just cancelled, which would otherwise be restarted first.
        let flush = |running: &[Job], _| {
            let flushing = running.iter().any(|job| job.kind == JobKind::Flush);
            if flushing { None } else { place.shard.flush_job() }
        };
        if let Some(job) = self.claim(&place, flush) {
            drop(self.spawn(cluster, &group, place, job, None));
        }
    }
}

/// The shards that only a running transaction's version of a table has. Jobs on its other shards must use the committed
/// definition: a flush or a merge leaves out dropped columns, and a rollback would not bring their values back.
fn uncommitted_shards(
    cluster: &Cluster,
    database: DatabaseId,
    group: &DataGroup,
    table: &Arc<Table>,
) -> Vec<TableShard> {
    let (mut places, catalog) = (written_shards(cluster, database, group, table), cluster.catalog());
    places.retain(|place| catalog.keeper_of(place.shard.id()).is_none());
    places
}

pub(super) fn table_shard(cluster: &Cluster, catalog: &Catalog, shard: Arc<Shard>) -> Option<TableShard> {
    let (database, table) = catalog.keeper_of(shard.id())?;
    let table = &catalog.with_retained_columns(database, table);
    Some(TableShard { database, table: table.id, shard, layout: cluster.layouts.of(table) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use crate::ConflictMode;
    use crate::tests::{Node, batch, create};
    use quiver_catalog::{CatalogEdit, Table};
    use quiver_raft::testing::eventually;
    use std::sync::Arc;

    const TABLES: usize = 300;
    /// The most shards that a round may examine: those of the patrol, and the few that a test changes.
    const LOOKS_MAX: usize = 12;

    /// A node with many tables of one row each, once its agenda is empty.
    async fn with_many_tables() -> (Node, Vec<Arc<Table>>) {
        let node = Node::with(|config| config.storage.memtable_bytes_max = 50_000).await;
        let mut txn = node.begin().await;
        let mut tables = Vec::new();
        for number in 0..TABLES {
            let table = create(&mut txn, &format!("t{number}"), 1).await;
            txn.insert(&table, &batch(&[(0, "a")]), ConflictMode::Error).await.unwrap();
            tables.push(table);
        }
        txn.commit().await.unwrap();
        at_rest(&node).await;
        node.cluster.scheduler.agenda.lock().looks.clear();
        (node, tables)
    }

    async fn at_rest(node: &Node) {
        eventually("the agenda is empty", || {
            let mut agenda = node.cluster.scheduler.agenda.lock();
            agenda.catch_up(&node.cluster);
            agenda.len() == 0
        })
        .await;
    }

    fn most_looks(node: &Node) -> usize {
        node.cluster.scheduler.agenda.lock().looks.iter().copied().max().unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn committed_rows_get_no_job_with_an_uncommitted_definition() {
        let node = Node::new().await;
        let mut table = node.table("t").await;
        node.insert(&table, &[(1, "a")]).await.unwrap();
        let (group, _) = node.cluster.replica.locate(table.shards[0]).unwrap();
        Arc::make_mut(&mut table).columns[1].dropped = true;
        assert!(super::uncommitted_shards(&node.cluster, node.database(), &group, &table).is_empty());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn rounds_look_only_at_shards_that_are_written() {
        let (node, tables) = with_many_tables().await;
        let (table, words) = (&tables[TABLES - 1], "words ".repeat(1_000));
        for key in 1..20 {
            node.insert(table, &[(key, &words)]).await.unwrap();
        }
        eventually("a segment is written", || {
            node.cluster.statistics().table_stats(table).shards[0].segments > 0
        })
        .await;
        at_rest(&node).await;
        assert!(most_looks(&node) <= LOOKS_MAX, "{}", most_looks(&node));
        let in_memory: u64 =
            node.cluster.replica.shards().iter().map(|shard| shard.stats().memtable_bytes).sum();
        assert_eq!(node.cluster.scheduler.agenda.lock().unflushed.total(), in_memory);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_change_of_the_catalog_concerns_only_the_shards_of_its_tables() {
        let (node, tables) = with_many_tables().await;
        let before = node.cluster.scheduler.agenda.lock().unflushed.total();
        node.table("another").await;
        let mut txn = node.begin().await;
        txn.edit(vec![CatalogEdit::DropTable(node.database(), tables[TABLES - 1].id)]).await.unwrap();
        txn.commit().await.unwrap();
        eventually("the shard is dropped", || node.cluster.replica.shards().len() == TABLES - 1).await;
        at_rest(&node).await;
        assert!(most_looks(&node) <= LOOKS_MAX, "{}", most_looks(&node));
        assert_eq!(node.cluster.scheduler.agenda.lock().unflushed.total(), before - before / TABLES as u64);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_shard_stays_on_the_agenda_while_a_reader_holds_back_its_work() {
        let node = Node::new().await;
        let table = node.table("t").await;
        node.insert(&table, &[(1, "a"), (2, "b")]).await.unwrap();
        node.cluster.maintenance().compact(node.database(), table.id, false).await.unwrap();
        let reader = node.begin().await;
        let mut txn = node.begin().await;
        let row = txn.row(&table, 1);
        txn.lock_rows(&table, &[row], quiver_base::RowLock::Replace, quiver_base::LockWait::Block)
            .await
            .unwrap();
        txn.delete(&table, &[row]).await.unwrap();
        txn.commit().await.unwrap();
        let (_, shard) = node.cluster.replica.locate(table.shards[0]).unwrap();
        let group = node.cluster.replica.data_group(reader.database().group);
        eventually("the shard is at rest", || shard.is_at_rest(group.last_commit())).await;
        assert!(!shard.is_at_rest(group.leases.oldest(|| group.last_commit())));
        assert_eq!(node.cluster.scheduler.agenda.lock().len(), 1);
        drop(reader);
        at_rest(&node).await;
        assert_eq!(shard.stats().tombstones, 0, "the segment was written anew");
    }
}
