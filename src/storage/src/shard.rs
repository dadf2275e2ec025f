//! The interface to one shard: applying writes, taking snapshots and running background work.

mod backlog;
mod clone;
mod garbage;
mod import;
mod integrity;
pub(crate) mod inventory;
mod prefetch;
pub(crate) mod prewarm;
pub(crate) mod temporary;
mod unchanged;
mod value_indexes;

pub use integrity::Findings;

pub use clone::CloneSource;

use crate::jobs::arrivals::Arrivals;
use crate::jobs::job::{Job, JobControl, JobInput, JobKind};
use crate::jobs::lineage::Lineage;
use crate::jobs::policy::{OVERFULL, Pace, Policy, STREAM_FACTOR};
use crate::jobs::publish::Change;
use crate::jobs::run::{Run, wanted_graphs};
use crate::jobs::segment_size::Sizing;
use crate::objects::ObjectRef;
use crate::objects::until_cancelled;
use crate::rows::logged::InheritedValue;
use crate::version::Version;
use crate::version::gc::Retired;
use crate::version::manifest;
use crate::{
    JobInputs, LoggedWrite, Publish, PublishOutcome, ShardWrite, Snapshot, StorageEnv, TableLayout, memtable,
};
use parking_lot::{Mutex, RecursiveRwLock, RwLock};
use quiver_base::{
    Error, IndexId, Reservation, Result, RowId, SegmentId, ShardId, Timestamp, TxnId, batch_bytes,
};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Instant;

/// Statistics of a shard, for views, EXPLAIN and scheduling.
#[derive(Clone, Debug, Default)]
pub struct ShardStats {
    /// Rows that are visible now.
    pub live_rows: u64,
    /// Rows in memory.
    pub memtable_rows: u64,
    /// Bytes of those rows.
    pub memtable_bytes: u64,
    /// Bytes staged by transactions that have not ended.
    pub staged_bytes: u64,
    /// Sealed segments.
    pub segments: u64,
    /// Bytes of live objects.
    pub object_bytes: u64,
    /// Deletes not yet in a published bitmap.
    pub tombstones: u64,
}

/// One shard's replicated state and the machinery around it.
#[derive(Debug)]
pub struct Shard {
    id: ShardId,
    env: Arc<StorageEnv>,
    version: RwLock<Arc<Version>>,
    /// Allows one change of the version at a time, and holds the memory of its deletes.
    changing: Mutex<Reservation>,
    arrivals: Mutex<Arrivals>,
    lineage: Mutex<Lineage>,
    /// Whether a statement has read the shard in this process.
    is_read: AtomicBool,
    /// Running jobs hold this lock shared, because no manifest lists their objects yet. Destroying the shard requires it
    /// exclusively.
    writing_objects: RecursiveRwLock<()>,
    /// Allows one garbage collection at a time.
    collecting: Mutex<()>,
    /// Must be locked before `changing` and `version` if either is needed too.
    local: Mutex<Local>,
}

/// The state that is local to this process and not replicated. Hold its lock only briefly, because apply takes it too.
#[derive(Debug, Default)]
struct Local {
    retired: Vec<Retired>,
    /// A token of each job, which lives until the job has failed or its result is in `unpublished`.
    jobs: Vec<Weak<()>>,
    /// Results of jobs that wait for their publish.
    unpublished: Vec<Publish>,
    /// Whether a failed or discarded job may have left objects behind.
    to_sweep: bool,
    /// The findings of a sweep that waits for jobs to end.
    leftovers: Option<garbage::Leftovers>,
    /// Whether the shard has been dropped, so that no job may create objects any more.
    destroyed: bool,
}

impl Shard {
    /// An empty shard.
    pub fn new(id: ShardId, env: Arc<StorageEnv>) -> Arc<Shard> {
        env.note_changed(id);
        Shard::of(id, env, Version::default())
    }

    /// Restores a shard from [`Shard::encode_state`]'s bytes. It opens no object, so a damaged object is reported, by name, on
    /// first use or by [`Shard::verify`].
    pub fn restore(env: Arc<StorageEnv>, state: &[u8]) -> Result<Arc<Shard>> {
        let (id, version) = manifest::decode(&env, state)?;
        env.note_changed(id);
        Ok(Shard::of(id, env, version))
    }

    fn of(id: ShardId, env: Arc<StorageEnv>, version: Version) -> Arc<Shard> {
        let local = Local { to_sweep: true, ..Local::default() };
        let changing = Mutex::new(env.memory.reserve_unchecked(version.delete_bytes()));
        Arc::new(Shard {
            id,
            env,
            version: RwLock::new(Arc::new(version)),
            changing,
            arrivals: Mutex::new(Arrivals::new(Instant::now())),
            lineage: Mutex::default(),
            is_read: AtomicBool::new(false),
            writing_objects: RecursiveRwLock::new(()),
            collecting: Mutex::new(()),
            local: Mutex::new(local),
        })
    }

    /// Returns a closure that encodes the manifest, the unflushed and staged rows, and the tombstones, as they were at this call.
    pub fn encode_state(&self) -> Box<dyn FnOnce() -> Vec<u8> + Send> {
        let (id, version) = (self.id, self.version());
        Box::new(move || manifest::encode(id, &version).expect("these rows came as Arrow IPC"))
    }

    /// The shard's id.
    pub fn id(&self) -> ShardId {
        self.id
    }

    // Called from apply: memory only, cannot fail.

    /// Makes a write visible at `ts`, which must be above all earlier timestamps. If `staged` names a transaction, the writes
    /// that it has staged become visible too.
    pub fn commit(&self, ts: Timestamp, write: impl Into<LoggedWrite>, staged: Option<TxnId>) {
        let write = write.into();
        let bytes = arriving_bytes(&write.write, &write.inherited);
        let commit = |version: &mut Version| version.commit(ts, &write, staged, &self.env);
        // Staged rows are moved rather than copied, because there may not be enough memory for two copies.
        let is_in_place = staged.is_some() || self.version.read().commits_quickly(&write.write, bytes);
        match is_in_place {
            true => self.change_in_place(commit),
            false => self.change(commit),
        }
        self.note_arrival(bytes);
    }

    /// Keeps a part of a large transaction, invisible to others until its commit.
    pub fn stage(&self, txn: TxnId, write: impl Into<LoggedWrite>) {
        let write = write.into();
        self.change_in_place(|version| version.stage(txn, &write, &self.env));
        self.note_arrival(arriving_bytes(&write.write, &write.inherited));
    }

    /// Drops what a transaction staged.
    pub fn abort(&self, txn: TxnId) {
        // The lock is held throughout, so that a segment leaves the manifest and joins the retired list atomically.
        let mut local = self.local.lock();
        let (staged, version) = self.change(|version| (version.staged.remove(&txn), version.clone()));
        // A spill whose proposal had an unknown outcome can no longer take effect.
        let waiting = local.unpublished.len();
        local.unpublished.retain(|own| !matches!(own.change, Change::Spill { txn: of, .. } if of == txn));
        local.to_sweep |= local.unpublished.len() < waiting;
        let segments = staged.map(|staged| staged.segments).unwrap_or_default();
        local.retired.extend(segments.iter().map(|sealed| Retired::new(sealed, &version)));
        self.env.note_changed(self.id);
    }

    /// Installs a job's result in the manifest, or does nothing if the result is stale.
    pub fn publish(&self, publish: &Publish) -> PublishOutcome {
        let mut local = self.local.lock();
        local.unpublished.retain(|own| own != publish);
        let left = self.change(|version| {
            let left = version.publish(publish, self.id, &self.env)?;
            Some(left.iter().map(|sealed| Retired::new(sealed, version)).collect::<Vec<_>>())
        });
        match left {
            Some(retired) => {
                local.retired.extend(retired);
                self.env.note_changed(self.id);
                PublishOutcome::Done
            }
            None => {
                local.to_sweep = true;
                PublishOutcome::Stale
            }
        }
    }

    // Reads.

    /// An immutable view at `read_ts`, including the writes that transaction `own` has staged.
    pub fn snapshot(&self, read_ts: Timestamp, own: Option<TxnId>) -> Arc<Snapshot> {
        Snapshot::new(&self.version(), read_ts, own)
    }

    /// The largest row id ever seen, staged ones included.
    pub fn max_row_id(&self) -> RowId {
        self.version().max_row_id
    }

    /// Whether each row version exists and is not deleted in the newest state. Transactions check this after waiting for a lock.
    /// A row whose delete bitmap cannot be read counts as deleted, since its reader fails on that bitmap too.
    pub fn are_live(&self, rows: &[RowId]) -> Vec<bool> {
        let version = self.version();
        rows.iter().map(|row| version.is_live(*row).unwrap_or(false)).collect()
    }

    /// Statistics for views and scheduling.
    pub fn stats(&self) -> ShardStats {
        let version = self.version();
        let sealed = version.segments.iter().map(|sealed| u64::from(sealed.live_rows()));
        let recent = version.memtable.chunks().iter();
        let recent = recent.map(|entry| (entry.chunk.len() - entry.deletes.len()) as u64);
        ShardStats {
            live_rows: sealed.chain(recent).sum(),
            memtable_rows: version.memtable.rows() as u64,
            memtable_bytes: version.memtable.bytes() as u64,
            staged_bytes: version.staged.values().map(|staged| staged.bytes() as u64).sum(),
            segments: version.segments.len() as u64,
            object_bytes: version.segments.iter().map(|sealed| sealed.meta().object_bytes()).sum(),
            tombstones: version.tombstones.len() as u64,
        }
    }

    /// Bytes of the live objects of each index; one may appear several times.
    pub fn index_bytes(&self) -> Vec<(IndexId, u64)> {
        let version = self.version();
        let objects = version.segments.iter().flat_map(|sealed| sealed.meta().index_objects());
        objects.map(|(index, object)| (index, object.bytes)).collect()
    }

    /// Whether every segment that is large enough has the graph of an index. Rows in memory need none.
    pub fn is_indexed(&self, layout: &TableLayout, index: IndexId) -> bool {
        let version = self.version();
        let lacks = |sealed| wanted_graphs(&self.env, layout, sealed).iter().any(|wanted| wanted.id == index);
        !version.segments.iter().any(lacks)
    }

    // Background work, on the leader only; blocking.

    /// The most useful job to start now. It duplicates none of the `running` jobs, and its kind is not in `without_thread`. Reads
    /// at or above `oldest_read_ts` must stay correct.
    pub fn pending_work(
        &self,
        layout: &TableLayout,
        running: &[Job],
        without_thread: &[JobKind],
        oldest_read_ts: Timestamp,
    ) -> Option<Job> {
        self.work(layout, running, without_thread, oldest_read_ts, self.pace())
    }

    /// As [`Shard::pending_work`], while a statement waits for work on the segments. New rows stay in the memtable until it is
    /// full, because new segments would prolong the wait.
    pub fn pending_work_meanwhile(
        &self,
        layout: &TableLayout,
        running: &[Job],
        without_thread: &[JobKind],
        oldest_read_ts: Timestamp,
    ) -> Option<Job> {
        self.work(layout, running, without_thread, oldest_read_ts, Pace::Load)
    }

    /// As [`Shard::pending_work`], for the existing segments and without waiting for further writes. CREATE INDEX and VACUUM use
    /// it.
    pub fn pending_work_now(
        &self,
        layout: &TableLayout,
        running: &[Job],
        oldest_read_ts: Timestamp,
    ) -> Option<Job> {
        self.work(layout, running, &[], oldest_read_ts, Pace::Awaited)
    }

    fn work(
        &self,
        layout: &TableLayout,
        running: &[Job],
        without_thread: &[JobKind],
        oldest_read_ts: Timestamp,
        pace: Pace,
    ) -> Option<Job> {
        let version = self.version();
        version.memtable.memtable_indexes.keep(layout);
        let pace = pace.for_shard(&self.env, &version, layout);
        let (env, shard) = (self.env.as_ref(), self.id);
        let (version, reunions) = (&*version, Vec::new());
        let policy =
            Policy { env, shard, version, layout, running, without_thread, oldest_read_ts, pace, reunions };
        let reunions = policy.find_reunions(&mut self.lineage.lock());
        Policy { reunions, ..policy }.choose()
    }

    /// Records that a large update has replaced rows. Each pair has an old and a new version, and the new ones ascend.
    pub fn note_replacements(&self, replaced: &[(RowId, RowId)]) {
        let version = self.version();
        self.lineage.lock().note(&version, replaced);
    }

    /// A flush of everything now in memory (for VACUUM, shutdown, checkpoints and tests); `None` if there is nothing.
    pub fn flush_job(&self) -> Option<Job> {
        let some = self.version().memtable.rows() > 0;
        some.then_some(Job { kind: JobKind::Flush, shard: self.id, input: JobInput::Memtable })
    }

    /// A flush of the whole memtable, if it has enough rows to warrant a graph (for CREATE INDEX).
    pub fn index_flush_job(&self) -> Option<Job> {
        let many = self.version().memtable.rows() >= self.env.options.index_rows_min;
        if many { self.flush_job() } else { None }
    }

    /// A merge of all segments into one (for VACUUM FULL, REINDEX and tests), or `None` if there are no segments. Even a single
    /// segment is rewritten, and all indexes are rebuilt, because they may be damaged or may have degraded.
    pub fn compact_job(&self) -> Option<Job> {
        let segments: Vec<SegmentId> =
            self.version().segments.iter().map(|sealed| sealed.meta().id).collect();
        let some = !segments.is_empty();
        some.then_some(Job { kind: JobKind::Rewrite, shard: self.id, input: JobInput::Segments(segments) })
    }

    /// Does the work and makes its objects durable. The publish takes effect only through the log.
    pub fn run_job(
        &self,
        job: &Job,
        layout: &TableLayout,
        oldest_read_ts: Timestamp,
        control: &JobControl,
    ) -> Result<Publish> {
        self.with_job(job, oldest_read_ts, control, |version, as_of| {
            let parents = self.lineage.lock().parents_for(job.kind);
            let sizing = Sizing::of(&self.env);
            Run { env: &self.env, shard: self.id, version, layout, as_of, control, parents, sizing }.run(job)
        })
    }

    /// As [`Shard::run_job`], but `work` has another process do a job over segments. Until it returns, neither the job's inputs
    /// nor the objects that it writes are deleted. Its key files are brought into the cache, and its other objects too if this
    /// node `searches` the table and has cached most of the input.
    pub fn run_job_elsewhere(
        &self,
        job: &Job,
        oldest_read_ts: Timestamp,
        control: &JobControl,
        searches: bool,
        work: impl FnOnce(JobInputs) -> Result<Publish>,
    ) -> Result<Publish> {
        self.with_job(job, oldest_read_ts, control, |version, as_of| {
            let (publish, objects) =
                (work(JobInputs::of(job, version, as_of, Sizing::of(&self.env))?)?, &self.env.objects);
            publish.objects().into_iter().try_for_each(|object| objects.fetch_missing(object))?;
            // A job that runs here leaves its objects in the cache. Writers look keys up in them, and must not wait for the
            // store.
            match searches && self.has_cached_most_of(job, version) {
                true => self.prefetch(publish.objects().into_iter())?,
                false => self.prefetch(publish.key_objects())?,
            }
            Ok(publish)
        })
    }

    /// Whether most of the rows that a job reads are in this node's cache. Segments that another node has uploaded are not, until
    /// they are read here.
    fn has_cached_most_of(&self, job: &Job, version: &Version) -> bool {
        let JobInput::Segments(ids) = &job.input else { return true };
        let inputs = ids.iter().filter_map(|id| version.segment(*id)).map(|sealed| &sealed.meta().data);
        let cached = inputs.clone().filter(|data| self.env.objects.is_at_hand(&data.path));
        2 * cached.map(|data| data.bytes).sum::<u64>() >= inputs.map(|data| data.bytes).sum::<u64>()
    }

    /// Bytes of the segments that a merge or an index build reads; 0 for other jobs.
    pub fn input_bytes(&self, job: &Job) -> u64 {
        let (JobKind::Compact | JobKind::Rewrite | JobKind::BuildIndex, JobInput::Segments(ids)) =
            (job.kind, &job.input)
        else {
            return 0;
        };
        let version = self.version();
        ids.iter().filter_map(|id| version.segment(*id)).map(|sealed| sealed.meta().object_bytes()).sum()
    }

    /// Runs `work` with the newest version and the timestamp up to which every reader sees deletes. Then makes the objects that
    /// it has written durable.
    fn with_job(
        &self,
        job: &Job,
        oldest_read_ts: Timestamp,
        control: &JobControl,
        work: impl FnOnce(&Version, Timestamp) -> Result<Publish>,
    ) -> Result<Publish> {
        if job.shard != self.id {
            return Err(Error::internal("a job of another shard"));
        }
        let _writing = self.writing_objects.read();
        if self.local.lock().destroyed {
            return Err(Error::internal("the shard was dropped"));
        }
        let _token = self.register_job();
        let version = self.version();
        let as_of = oldest_read_ts.min(version.newest_ts);
        // A flush writes the inheriting rows whole, so it may drop their origins.
        let as_of = if job.is_flush() { as_of } else { version.reclaimable_ts(as_of) };
        let env = &self.env;
        let done = until_cancelled(Some(control.cancel.clone()), || {
            let publish = work(&version, as_of)?;
            publish
                .searched_objects()
                .into_iter()
                .try_for_each(|object| env.objects.check_written(object))?;
            let written: Vec<ObjectRef> = publish.objects().into_iter().cloned().collect();
            env.objects.secure(&written)?;
            Ok(publish)
        });
        let mut local = self.local.lock();
        match &done {
            Ok(publish) => local.unpublished.push(publish.clone()),
            Err(_) => local.to_sweep = true,
        }
        done
    }

    /// Runs a job of kind [`JobKind::Link`]: adds unindexed memtable rows to their graphs, and merges small chunks. Its effects
    /// are local to this process.
    pub fn link(&self, layout: &TableLayout, control: &JobControl) -> Result<()> {
        while self.version().memtable.link(layout, &self.env, control)? {}
        loop {
            let version = self.version();
            let Some(parts) = version.memtable.to_join() else { return Ok(()) };
            let joined = Arc::new(memtable::concat(parts, &self.env.memory)?);
            // Build the key indexes now, so that the next writer does not wait for them.
            for key in &layout.keys {
                joined.keys(layout, key)?;
            }
            // If a writer has merged some of these chunks meanwhile, a later job tries again.
            let join = |version: &mut Version| {
                let is_joined = version.memtable.join(parts, &joined);
                version.relocate_inherited();
                is_joined
            };
            if !self.change(join) {
                return Ok(());
            }
        }
    }

    /// Starts decoding the columns of a publish's new segments in the background, as far as the cache has room. Blocks the
    /// thread.
    pub fn read_ahead(&self, publish: &Publish) {
        let version = self.version();
        let is_added = |id| publish.added().iter().any(|added| added.id == id);
        version
            .segments
            .iter()
            .filter(|sealed| is_added(sealed.meta().id))
            .for_each(|sealed| sealed.segment.read_ahead());
    }

    /// The objects that the manifest lists, including those of staged rows.
    pub fn objects(&self) -> Vec<ObjectRef> {
        self.version().all_segments().flat_map(|sealed| sealed.meta().objects().cloned()).collect()
    }

    /// Reads and checks every live object against its checksum; an error names the damaged one.
    pub fn verify(&self) -> Result<()> {
        self.version().all_segments().try_for_each(|sealed| sealed.segment.verify())
    }

    pub(crate) fn version(&self) -> Arc<Version> {
        self.version.read().clone()
    }

    /// Whether rows arrive slowly. Background work should then leave CPUs to other work, since it finishes before the next rows
    /// anyway.
    pub fn is_trickling(&self) -> bool {
        self.pace() == Pace::Trickle
    }

    /// Whether the memtable is so large that it should be flushed without waiting for a graph.
    pub fn is_overfull(&self) -> bool {
        self.version().memtable.bytes() >= OVERFULL * self.env.options.memtable_bytes_max
    }

    fn pace(&self) -> Pace {
        let (arrivals, now, options) = (*self.arrivals.lock(), Instant::now(), &self.env.options);
        if arrivals.quiet_for(now) >= options.settle_after {
            Pace::Settled
        } else if arrivals.bytes_per_second(now) <= options.trickle_bytes_per_second as f64 {
            Pace::Trickle
        } else if arrivals.bytes_per_second(now) / STREAM_FACTOR as f64
            <= options.trickle_bytes_per_second as f64
        {
            Pace::Stream
        } else {
            Pace::Load
        }
    }

    fn note_arrival(&self, bytes: usize) {
        self.arrivals.lock().note(bytes, Instant::now());
    }

    /// Applies a change to a copy of the version and then installs the copy, so that readers do not wait while rows are copied.
    fn change<T>(&self, change: impl FnOnce(&mut Version) -> T) -> T {
        let mut memory = self.changing.lock();
        let mut next = Version::clone(&self.version());
        let result = change(&mut next);
        memory.resize_unchecked(next.delete_bytes());
        let last = std::mem::replace(&mut *self.version.write(), Arc::new(next));
        drop(last);
        result
    }

    /// Changes the version in place while readers wait: for changes that are quick, or whose copy would take twice the memory.
    fn change_in_place<T>(&self, change: impl FnOnce(&mut Version) -> T) -> T {
        let mut memory = self.changing.lock();
        let result = change(Arc::make_mut(&mut *self.version.write()));
        memory.resize_unchecked(self.version.read().delete_bytes());
        result
    }
}

/// The memory that the rows of a write take once they have their inherited values.
fn arriving_bytes(write: &ShardWrite, inherited: &[InheritedValue]) -> usize {
    let logged = write.inserts.iter().map(|rows| batch_bytes(&rows.batch));
    logged.chain(inherited.iter().map(|value| value.extra_bytes as usize)).sum()
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
