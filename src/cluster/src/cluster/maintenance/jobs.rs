//! Runs one maintenance job, from claiming it to publishing its result.

mod index_builds;

use super::elsewhere::run_elsewhere;
use super::retained::oldest_needed;
use super::schedule::table_shard;
use super::{Maintenance, RunningJob, Scheduler};
use crate::cluster::Cluster;
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::proposer::Stamp;
use crate::requests::{Outcome, is_outcome_unknown};
use crate::threads::{blocking, yielding};
use bytes::Bytes;
use quiver_base::{DatabaseId, Error, Result, ShardId, SqlState, TableId, TxnId};
use quiver_catalog::Table;
use quiver_storage::{Job, JobControl, JobKind, Publish, Shard, TableLayout};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;

/// How long a shard backs off after a job has failed.
const BACK_OFF: Duration = Duration::from_secs(5);
/// How long a shard backs off after a job found the disk full. The job may have spent minutes building an index first.
const FULL_BACK_OFF: Duration = Duration::from_secs(30);

/// A shard with its database, table and layout.
#[derive(Clone, Debug)]
pub(super) struct TableShard {
    pub(super) database: DatabaseId,
    pub(super) table: TableId,
    pub(super) shard: Arc<Shard>,
    pub(super) layout: Arc<TableLayout>,
}

/// Cancels a job when its caller stops waiting.
struct CancelOnDrop(JobControl);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel.store(true, Ordering::Release);
    }
}

/// Marks, until it is dropped, that a statement waits for work on a shard. The shard's jobs run at full priority meanwhile.
struct Awaited<'a>(&'a Scheduler, ShardId);

impl<'a> Awaited<'a> {
    /// Cancels the shard's running low-priority jobs, so that they are started again at full priority.
    fn new(scheduler: &'a Scheduler, shard: ShardId) -> Awaited<'a> {
        let mut state = scheduler.state.lock();
        *state.awaited.entry(shard).or_default() += 1;
        for running in state.running.iter().filter(|running| running.yields && running.job.shard == shard) {
            running.control.cancel.store(true, Ordering::Release);
        }
        Awaited(scheduler, shard)
    }
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        let left = state.awaited.get(&self.1).map_or(0, |count| count - 1);
        if left == 0 {
            state.awaited.remove(&self.1);
        } else {
            state.awaited.insert(self.1, left);
        }
    }
}

impl Scheduler {
    /// Claims the job that `pick` chooses. `pick` receives the shard's running jobs, and whether a statement waits for work on
    /// the shard.
    pub(super) fn claim(
        &self,
        place: &TableShard,
        pick: impl FnOnce(&[Job], bool) -> Option<Job>,
    ) -> Option<RunningJob> {
        let mut state = self.state.lock();
        let is_awaited = state.awaited.contains_key(&place.shard.id());
        let running = state.running.iter().filter(|running| running.job.shard == place.shard.id());
        let job = pick(&running.map(|running| running.job.clone()).collect::<Vec<_>>(), is_awaited)?;
        state.next_id += 1;
        let yields =
            !is_awaited && !matches!(job.kind, JobKind::Flush | JobKind::Spill | JobKind::WriteDeletes);
        let is_trickling = place.shard.is_trickling();
        // Rows that trickle in are flushed long before memory is full.
        let is_gentle = yields || (job.kind == JobKind::Flush && !is_awaited && is_trickling);
        let threads = if yields && is_trickling { self.thread_count.div_ceil(2) } else { self.thread_count };
        let control = JobControl { threads, ..JobControl::default() };
        let running = RunningJob {
            database: place.database,
            table: place.table,
            job,
            control,
            id: state.next_id,
            started_us: crate::usage::now_us(),
            yields,
            is_gentle,
        };
        state.running.push(running.clone());
        Some(running)
    }

    /// The semaphore from which a job of this kind takes its thread.
    fn threads_for(&self, kind: JobKind) -> &Arc<Semaphore> {
        match kind {
            JobKind::Flush | JobKind::Spill | JobKind::WriteDeletes => &self.flush_thread,
            JobKind::Compact | JobKind::Rewrite | JobKind::FlushIndexed => &self.threads,
            JobKind::BuildIndex | JobKind::Link => &self.build_threads,
        }
    }

    /// The kinds of jobs for which no thread is free now, for a shard with these `running` jobs.
    fn without_thread(&self, shard: &Shard, running: &[Job]) -> Vec<JobKind> {
        // While rows trickle in, merges leave half of the CPUs to searches. A shard that is merging already may run a small merge
        // alongside its large one.
        let merges = [JobKind::Compact, JobKind::Rewrite, JobKind::FlushIndexed];
        let is_merging = running.iter().any(|job| merges.contains(&job.kind));
        let merges_max = match shard.is_trickling() {
            true => self.thread_count.div_ceil(2) + usize::from(is_merging),
            false => self.thread_count,
        };
        let lacks = |kind: &JobKind| {
            let left = self.threads_for(*kind).available_permits();
            left == 0 || merges.contains(kind) && left + merges_max <= self.thread_count
        };
        JobKind::ALL.into_iter().filter(lacks).collect()
    }

    /// Cancels a flush that waits for a graph, because its memory is needed for other rows. The flush that replaces it does not
    /// wait for one.
    pub(super) fn hurry(&self, shard: &Shard) {
        let state = self.state.lock();
        let of_shard = state.running.iter().filter(|running| running.job.shard == shard.id());
        for running in of_shard.filter(|running| running.job.kind == JobKind::FlushIndexed) {
            running.control.cancel.store(true, Ordering::Release);
        }
    }

    /// Starts a shard's most useful job for which a thread is free. Returns whether the shard had a job, or may have one of a
    /// kind for which no thread is free.
    pub(super) fn start_pending(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        group: &Arc<DataGroup>,
        place: TableShard,
    ) -> bool {
        let until = self.state.lock().backing_off.get(&place.shard.id()).copied();
        if until.is_some_and(|(until, _)| until > Instant::now()) {
            return true;
        }
        let oldest = oldest_needed(&cluster.replica, group, place.database);
        if place.shard.is_overfull() {
            self.hurry(&place.shard);
        }
        // A follower receives the leader's segments, and builds only the graphs over the rows in its own memory.
        let follows = !cluster.leadership.is_serving();
        let is_short = cluster.replica.disk.is_short();
        let (mut permit, mut found) = (None, false);
        let claimed = self.claim(&place, |running, is_awaited| {
            let (shard, layout) = (&place.shard, &place.layout);
            let without_thread = match follows {
                true => JobKind::ALL.into_iter().filter(|kind| *kind != JobKind::Link).collect(),
                false => self.without_thread(shard, running),
            };
            // Index builds take disk space, whereas merges free some.
            let waits = [JobKind::BuildIndex, JobKind::FlushIndexed].into_iter().filter(|_| is_short);
            let without_thread: Vec<JobKind> = without_thread.into_iter().chain(waits).collect();
            found = !follows && !without_thread.is_empty();
            let job = match is_awaited {
                true => shard.pending_work_meanwhile(layout, running, &without_thread, oldest),
                false => shard.pending_work(layout, running, &without_thread, oldest),
            }?;
            found = true;
            permit = Some(self.threads_for(job.kind).clone().try_acquire_owned().ok()?);
            Some(job)
        });
        if let Some(job) = claimed {
            drop(self.spawn(cluster, group, place, job, permit));
        }
        found
    }

    /// Runs a claimed job to its end, even if no caller waits for it.
    pub(super) fn spawn(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        group: &Arc<DataGroup>,
        place: TableShard,
        running: RunningJob,
        mut permit: Option<OwnedSemaphorePermit>,
    ) -> JoinHandle<Result<()>> {
        let (scheduler, cluster, group) = (self.clone(), cluster.clone(), group.clone());
        tokio::spawn(async move {
            let result = run(&cluster, &group, &place, &running, &mut permit).await;
            match &result {
                Ok(()) => scheduler.note_progress(running.job.shard),
                Err(error) => scheduler.note_failure(&cluster, &running, error),
            }
            scheduler.state.lock().running.retain(|other| other.id != running.id);
            drop(permit);
            group.changes.note(place.shard.id());
            scheduler.ended.send_modify(|count| *count += 1);
            scheduler.wake();
            result
        })
    }

    fn note_failure(&self, cluster: &Cluster, running: &RunningJob, error: &Error) {
        let job = &running.job;
        if matches!(error.state(), SqlState::QUERY_CANCELED | SqlState::ADMIN_SHUTDOWN) {
            tracing::debug!(?job, "background work was stopped");
            // The job gave way to a statement that waits for the work, so the shard continues without backing off.
            if running.yields {
                return;
            }
        } else {
            cluster.metrics.note_job_failure();
            let (kind, table, shard) = (running.kind_name(), running.table.0, job.shard.0);
            tracing::warn!(
                kind, table, shard, %error,
                "background maintenance: a job failed; retrying later"
            );
        }
        let rest = if error.state() == SqlState::DISK_FULL { FULL_BACK_OFF } else { BACK_OFF };
        self.state.lock().backing_off.insert(job.shard, (Instant::now() + rest, job.kind));
    }

    /// Fails with the reason if no further job of a shard can succeed on this node. A job may also have been
    /// [hurried](Self::hurry), and the caller then asks for the next one.
    fn check_work_continues(&self, cluster: &Cluster, place: &TableShard) -> Result<()> {
        if self.is_stopping() {
            return Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the server is shutting down"));
        }
        if !cluster.leadership.is_serving() {
            let message = "this node is no longer the leader of the cluster";
            return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, message));
        }
        if self.state.lock().orphans.contains_key(&place.shard.id()) {
            let message = format!("relation with OID {} was dropped or rewritten concurrently", place.table);
            return Err(Error::new(SqlState::UNDEFINED_TABLE, message));
        }
        Ok(())
    }

    /// Runs one job of a shard now, and returns whether there was one. `pick` is called again whenever another job of the shard
    /// has ended, until it finds a job or none is running.
    async fn drive(
        self: &Arc<Self>,
        cluster: &Arc<Cluster>,
        group: &Arc<DataGroup>,
        place: &TableShard,
        pick: impl Fn(&[Job]) -> Option<Job>,
    ) -> Result<bool> {
        let mut ended = self.ended.subscribe();
        loop {
            ended.borrow_and_update();
            let mut idle = true;
            let claimed = self.claim(place, |running, _| {
                idle = running.is_empty();
                pick(running)
            });
            if let Some(job) = claimed {
                let guard = CancelOnDrop(job.control.clone());
                let task = self.spawn(cluster, group, place.clone(), job, None);
                let result = task.await.unwrap_or_else(|panic| {
                    Err(Error::internal(format!("a background job failed: {panic}")))
                });
                let was_stopped = guard.0.cancel.load(Ordering::Acquire);
                std::mem::forget(guard);
                return match result {
                    // The statement itself was not cancelled, since it still waits.
                    Err(error) if error.state() == SqlState::QUERY_CANCELED => {
                        self.check_work_continues(cluster, place)?;
                        if was_stopped { Ok(true) } else { Err(error) }
                    }
                    result => result.map(|()| true),
                };
            }
            if idle || ended.changed().await.is_err() {
                return Ok(false);
            }
        }
    }
}

/// Runs a job, publishes its result, and deletes the objects that it has made garbage.
async fn run(
    cluster: &Arc<Cluster>,
    group: &Arc<DataGroup>,
    place: &TableShard,
    running: &RunningJob,
    permit: &mut Option<OwnedSemaphorePermit>,
) -> Result<()> {
    let oldest = oldest_needed(&cluster.replica, group, place.database);
    let (shard, layout) = (place.shard.clone(), place.layout.clone());
    let (job, control) = (running.job.clone(), running.control.clone());
    if job.kind == JobKind::Link {
        return yielding(move || shard.link(&layout, &control)).await;
    }
    let term = group.leader_term()?;
    let work = move || {
        let publish = shard.run_job(&job, &layout, oldest, &control)?;
        shard.verify_searched_files(&publish).inspect_err(|_| shard.discard(&publish))?;
        Ok(publish)
    };
    super::note_releases(&cluster.replica);
    // Another node does not know that a replica needs the earlier form of a grouped segment.
    let elsewhere = match place.layout.partition_key.is_some() && group.env.has_mixed_releases() {
        true => None,
        false => run_elsewhere(cluster, place, running, oldest, permit).await?,
    };
    let publish = match elsewhere {
        Some(publish) => publish,
        None => {
            let bytes = place.shard.graph_build_bytes(&running.job, &place.layout);
            let limit_bytes = cluster.memory().limit_bytes();
            let _admitted =
                cluster.scheduler.build_memory.admit(bytes, limit_bytes, &running.control).await?;
            if running.is_gentle { yielding(work).await? } else { blocking(work).await? }
        }
    };
    // A flush frees memory, and waits for no other node.
    if matches!(running.job.kind, JobKind::Compact | JobKind::Rewrite | JobKind::BuildIndex)
        && let Some(nodes) = cluster.workers.query_nodes()
        && let Some(table) = cluster.catalog().owner_of(place.shard.id()).map(|(_, table)| table.clone())
    {
        let shards = table.shards.iter().filter_map(|shard| group.shard(*shard));
        nodes
            .preload(shards.flat_map(|shard| shard.segment_sizes()).collect(), &publish, &running.control)
            .await;
    }
    let command = Command {
        blobs: vec![(place.shard.id().0, Bytes::from(publish.encode()))],
        ..Command::new(Kind::Publish, TxnId(0))
    };
    let published = async {
        cluster.history.record_before_publish(&running.control.cancel).await?;
        cluster.log.propose_data(group, &command, Stamp::checked_in(term)).await
    };
    match published.await {
        Ok(Outcome::Done) => {
            cluster.history.renew_soon();
            let shard = place.shard.clone();
            let (cluster, group) = (cluster.clone(), group.clone());
            let after = move || {
                shard.read_ahead(&publish);
                // The job has taken effect. The scheduler tries to delete the garbage again, and warns if it cannot.
                if let Err(error) = shard.collect_garbage(&|| cluster.leadership.confirm_leader(&group)) {
                    tracing::debug!(shard = %shard.id(), %error, "a job has left its garbage behind");
                }
                Ok(())
            };
            blocking(after).await
        }
        Ok(Outcome::Stale | Outcome::Refused | Outcome::Outdated) => {
            discard(place, publish).await?;
            Ok(())
        }
        Err(error) if is_outcome_unknown(&error) => {
            group.undecided_publishes.add(term, &place.shard, publish);
            Err(error)
        }
        Err(error) => {
            discard(place, publish).await?;
            Err(error)
        }
    }
}

async fn discard(place: &TableShard, publish: Publish) -> Result<()> {
    let shard = place.shard.clone();
    blocking(move || {
        shard.discard(&publish);
        Ok(())
    })
    .await
}

impl Maintenance<'_> {
    /// Jobs that are running now.
    pub fn running_jobs(self) -> Vec<RunningJob> {
        self.cluster.scheduler.state.lock().running.clone()
    }

    /// Implements VACUUM: flushes, writes delete bitmaps, and merges until nothing is left to do. With `full`, each shard is
    /// merged into one segment.
    pub async fn compact(self, database: DatabaseId, table: TableId, full: bool) -> Result<()> {
        for (group, place) in self.table_shards(database, table)? {
            let _awaited = Awaited::new(&self.cluster.scheduler, place.shard.id());
            let flush = |running: &[Job]| {
                if running.iter().any(Job::is_flush) { None } else { place.shard.flush_job() }
            };
            self.cluster.scheduler.drive(self.cluster, &group, &place, flush).await?;
            if full {
                let compact =
                    |running: &[Job]| if running.is_empty() { place.shard.compact_job() } else { None };
                self.cluster.scheduler.drive(self.cluster, &group, &place, compact).await?;
            }
            self.settle(&group, &place).await?;
        }
        Ok(())
    }

    /// Runs jobs on a shard until it needs no more.
    async fn settle(self, group: &Arc<DataGroup>, place: &TableShard) -> Result<()> {
        loop {
            // VACUUM does not lock the table. With an outdated layout, it would keep removing the files of a new index.
            let current = table_shard(self.cluster, &self.cluster.catalog(), place.shard.clone());
            let place = current.as_ref().unwrap_or(place);
            let pending = |running: &[Job]| {
                let oldest = oldest_needed(&self.cluster.replica, group, place.database);
                place.shard.pending_work_now(&place.layout, running, oldest)
            };
            if !self.cluster.scheduler.drive(self.cluster, group, place, pending).await? {
                return Ok(());
            }
        }
    }

    /// The table's shards that have been written to.
    fn table_shards(self, database: DatabaseId, table: TableId) -> Result<Vec<(Arc<DataGroup>, TableShard)>> {
        let catalog = self.cluster.catalog();
        let found = catalog.databases.get(&database).and_then(|d| Some((d, d.tables.get(&table)?)));
        let Some((owner, table)) = found else {
            return Err(Error::new(
                SqlState::UNDEFINED_TABLE,
                format!("could not open relation with OID {table}"),
            ));
        };
        let group = self.cluster.replica.data_group(owner.group);
        let places = written_shards(self.cluster, database, &group, table);
        Ok(places.into_iter().map(|place| (group.clone(), place)).collect())
    }
}

/// Those shards of a table that exist in the group.
pub(super) fn written_shards(
    cluster: &Cluster,
    database: DatabaseId,
    group: &DataGroup,
    table: &Arc<Table>,
) -> Vec<TableShard> {
    let shards: Vec<Arc<Shard>> = table.shards.iter().filter_map(|shard| group.shard(*shard)).collect();
    if shards.is_empty() {
        return Vec::new();
    }
    let layout = cluster.layouts.of(&cluster.catalog().with_retained_columns(database, table));
    let place = |shard| TableShard { database, table: table.id, shard, layout: layout.clone() };
    shards.into_iter().map(place).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::tests::{Node, map};
    use arrow::datatypes::Schema;
    use arrow::record_batch::{RecordBatch, RecordBatchOptions};
    use quiver_base::{MemoryBudget, RowId, Timestamp};
    use quiver_storage::objects::RealFs;
    use quiver_storage::{Objects, RowBatch, ShardWrite, StorageEnv, StorageOptions};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn vacuum_succeeds_if_its_garbage_cannot_be_deleted() {
        let node = Node::new().await;
        let table = node.table("t").await;
        node.insert(&table, &[(1, "a")]).await.unwrap();
        node.cluster.maintenance().compact(node.database(), table.id, false).await.unwrap();
        // The scan opens the file, which stays readable after a directory has taken its name.
        assert_eq!(node.rows(&table).await, map(&[(1, "a")]));
        let (_, shard) = node.cluster.replica.locate(table.shards[0]).unwrap();
        let data = shard.needed_objects().into_iter().find(|path| path.ends_with(".parquet")).unwrap();
        let file = node.dir.path().join("objects").join(data);
        std::fs::remove_file(&file).unwrap();
        std::fs::create_dir(&file).unwrap();
        node.insert(&table, &[(2, "b")]).await.unwrap();
        node.cluster.maintenance().compact(node.database(), table.id, true).await.unwrap();
        assert_eq!(node.rows(&table).await, map(&[(1, "a"), (2, "b")]));
    }

    #[test]
    fn work_that_a_statement_waits_for_does_not_yield() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let env = StorageEnv::new(objects, MemoryBudget::unlimited(), StorageOptions::default());
        let place = |shard| {
            let shard = Shard::new(ShardId(shard), env.clone());
            let one = RecordBatchOptions::new().with_row_count(Some(1));
            let batch = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one).unwrap();
            let row = Arc::new(RowBatch { batch, row_ids: vec![RowId(1)] });
            shard.commit(Timestamp(1), ShardWrite { inserts: vec![row], deletes: vec![] }, None);
            TableShard { database: DatabaseId(1), table: TableId(2), shard, layout: Arc::default() }
        };
        let (own, other) = (place(1), place(2));
        let scheduler = Scheduler::new(4);
        let job = |place: &TableShard, kind| {
            let mut job = place.shard.flush_job().unwrap();
            job.kind = kind;
            job
        };
        let claim = |place: &TableShard, kind| scheduler.claim(place, |_, _| Some(job(place, kind))).unwrap();
        let stopped = |job: &RunningJob| job.control.cancel.load(Ordering::Acquire);
        let (merge, flush, elsewhere) =
            (claim(&own, JobKind::Compact), claim(&own, JobKind::Flush), claim(&other, JobKind::Compact));
        assert!(merge.yields && elsewhere.yields && !flush.yields);
        {
            let _first = Awaited::new(&scheduler, own.shard.id());
            let second = Awaited::new(&scheduler, own.shard.id());
            assert!(stopped(&merge) && !stopped(&flush) && !stopped(&elsewhere));
            let again = claim(&own, JobKind::BuildIndex);
            assert!(!again.yields);
            drop(second);
            let _third = Awaited::new(&scheduler, own.shard.id());
            assert!(!stopped(&again), "it runs as fast as it can already");
            assert!(!claim(&own, JobKind::Compact).yields);
        }
        assert!(claim(&own, JobKind::Compact).yields);
    }
}
