//! Schedules background maintenance on the leader. It finds the jobs that shards need, runs them on blocking threads, proposes
//! their results, and deletes unreferenced objects. Writers wait here when memory is short.
//!
//! The storage crate does the actual work, so this module does not depend on any file format.

mod agenda;
mod backlog;
mod build_memory;
mod disks;
mod elsewhere;
mod expiry;
mod jobs;
mod mirror;
mod orphans;
mod retained;
mod schedule;
mod verification;

use crate::cluster::Cluster;
use crate::replica::Replica;
use agenda::Agenda;
use build_memory::BuildMemory;
use expiry::ExpiryPasses;
use parking_lot::Mutex;
use quiver_base::{DatabaseId, Error, Result, ShardId, SqlState, TableId, TxnId};
use quiver_storage::{Job, JobControl, JobKind, Shard};
use retained::trim_pasts_if_due;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinHandle;
use verification::VerificationPasses;

pub(super) use disks::DiskAdmission;
pub(super) use mirror::Mirror;

/// The pause between rounds, unless the scheduler is woken.
const ROUND: Duration = Duration::from_millis(200);
/// The pause after a round that has failed.
const AFTER_FAILURE: Duration = Duration::from_secs(1);
/// How often a writer that waits for memory checks again.
const ADMISSION_POLL: Duration = Duration::from_millis(10);
/// The longest that a writer waits for a spill before it stages its next rows.
const SPILL_WAIT_MAX: Duration = Duration::from_secs(2);
/// A writer stops waiting sooner if it finds no flush or spill running this many times in a row.
const IDLE_POLLS_MAX: usize = 5;
/// The largest shards are flushed or spilled once the committed and staged rows of all shards exceed the memory limit divided by
/// this.
const UNFLUSHED_SHARE: usize = 3;

/// A job that is running now, for pg_stat_progress_create_index.
#[derive(Clone, Debug)]
pub struct RunningJob {
    /// The table's database.
    pub database: DatabaseId,
    /// The table.
    pub table: TableId,
    /// The work that the job does.
    pub job: Job,
    /// The job's progress in rows, and its cancellation flag.
    pub control: JobControl,
    /// A number that no other job of this process has.
    pub id: u64,
    /// When the job began, in microseconds since 1970.
    pub started_us: i64,
    /// Whether the job gives way: no statement waits for it, and it is cancelled when one begins to wait for work on its shard.
    yields: bool,
    /// Whether the job runs on a low-priority thread, which yields the CPUs to all other threads.
    is_gentle: bool,
}

impl RunningJob {
    /// The kind of the job, as views and the log name it.
    pub fn kind_name(&self) -> &'static str {
        match self.job.kind {
            JobKind::Flush | JobKind::FlushIndexed => "flush",
            JobKind::Link => "link",
            JobKind::Spill => "spill",
            JobKind::Compact => "merge",
            JobKind::Rewrite => "rewrite",
            JobKind::BuildIndex => "index",
            JobKind::WriteDeletes => "deletes",
        }
    }
}

/// Maintenance that a statement or another node requests. Its jobs use most parts of the node, so this borrows the whole node.
#[derive(Clone, Copy, Debug)]
pub struct Maintenance<'a> {
    pub(super) cluster: &'a Arc<Cluster>,
}

/// The scheduler of background maintenance.
#[derive(Debug)]
pub(crate) struct Scheduler {
    state: Mutex<State>,
    agenda: Mutex<Agenda>,
    expiry: ExpiryPasses,
    verification: VerificationPasses,
    /// Threads for merges.
    threads: Arc<Semaphore>,
    /// Separate threads for index builds, half as many as for merges. A merge of large segments takes long, and segments without
    /// an index would be searched row by row meanwhile.
    build_threads: Arc<Semaphore>,
    build_memory: BuildMemory,
    /// Flushes have their own thread, so that backpressure can always end.
    flush_thread: Arc<Semaphore>,
    /// Allows one garbage collection at a time.
    sweeping: Arc<Semaphore>,
    /// Held while shards are dropped and their objects are deleted. Further orphans stay on the agenda meanwhile.
    dropping: Arc<Semaphore>,
    thread_count: usize,
    wake: Notify,
    /// The number of jobs that have ended.
    ended: watch::Sender<u64>,
    /// Set while a writer waits for memory. The next round then flushes or spills the largest shard.
    pressure: AtomicBool,
    stopping: AtomicBool,
    task: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Debug, Default)]
struct State {
    running: Vec<RunningJob>,
    /// The shards whose jobs statements wait for, with the number of those statements.
    awaited: HashMap<ShardId, usize>,
    next_id: u64,
    /// The shards that need a job, with the time since which they have waited without finishing one.
    waiting: HashMap<ShardId, Instant>,
    /// Shards whose last job failed, with the time at which they may try again and the kind of that job.
    backing_off: HashMap<ShardId, (Instant, JobKind)>,
    /// The shards that belong to no table, each with a mark of the reads that may still use it.
    orphans: HashMap<ShardId, u64>,
    /// When the next sweep for objects of dropped shards is due.
    sweep_at: Option<Instant>,
    /// After a failure, when the deletion of released objects is tried again.
    release_at: Option<Instant>,
}

/// Tells storage whether another replica runs another release, which may not read the newest form of a manifest entry.
fn note_releases(replica: &Replica) {
    let are_mixed = replica.has_mixed_releases();
    replica.data.values().for_each(|group| group.env.set_mixed_releases(are_mixed));
}

impl Scheduler {
    pub(crate) fn new(threads: usize) -> Scheduler {
        let thread_count = threads.max(1);
        Scheduler {
            state: Mutex::default(),
            agenda: Mutex::default(),
            expiry: ExpiryPasses::default(),
            verification: VerificationPasses::new(),
            threads: Arc::new(Semaphore::new(thread_count)),
            build_threads: Arc::new(Semaphore::new(thread_count.div_ceil(2))),
            build_memory: BuildMemory::default(),
            flush_thread: Arc::new(Semaphore::new(1)),
            sweeping: Arc::new(Semaphore::new(1)),
            dropping: Arc::new(Semaphore::new(1)),
            thread_count,
            wake: Notify::new(),
            ended: watch::Sender::new(0),
            pressure: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            task: Mutex::default(),
        }
    }

    /// Starts the maintenance rounds. They end when the cluster is dropped or stopped.
    pub(crate) fn start(cluster: &Arc<Cluster>) {
        let scheduler = cluster.scheduler.clone();
        let weak = Arc::downgrade(cluster);
        note_releases(&cluster.replica);
        let rounds = async move {
            while !scheduler.is_stopping() {
                let _ = tokio::time::timeout(ROUND, scheduler.wake.notified()).await;
                let Some(cluster) = weak.upgrade() else { return };
                note_releases(&cluster.replica);
                let own = scheduler.clone();
                // A panic in one round must not stop all later flushes.
                if let Err(panic) = tokio::spawn(async move { own.round(&cluster).await }).await {
                    tracing::error!(
                        %panic,
                        "background maintenance: a round panicked and will be retried; this is a bug, \
                         please report it with the log"
                    );
                    tokio::time::sleep(AFTER_FAILURE).await;
                }
            }
            // A renewal writes to the data directory, which is about to be unlocked.
            if let Some(cluster) = weak.upgrade() {
                cluster.history.finish().await;
            }
        };
        *cluster.scheduler.task.lock() = Some(tokio::spawn(rounds));
    }

    fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Starts the next round without waiting for its interval.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Stops rounds and running jobs, and waits for them.
    pub(crate) async fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.wake();
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ = task.await;
        }
        for job in &self.state.lock().running {
            job.control.cancel.store(true, Ordering::Release);
        }
        self.expiry.finish().await;
        drop(self.dropping.acquire().await);
        let mut ended = self.ended.subscribe();
        while !self.state.lock().running.is_empty() {
            if ended.changed().await.is_err() {
                return;
            }
        }
    }

    async fn round(self: &Arc<Self>, cluster: &Arc<Cluster>) {
        cluster.replica.disk.set_unflushed(self.agenda.lock().unflushed.total());
        cluster.disks.update();
        cluster.replica.data.values().for_each(|group| group.trim_successors());
        if cluster.replica.objects().is_trim_due() {
            let objects = cluster.replica.objects();
            drop(tokio::task::spawn_blocking(move || objects.trim_cache()));
        }
        if cluster.replica.objects().is_deletion_due() {
            let objects = cluster.replica.objects();
            drop(tokio::task::spawn_blocking(move || objects.delete_free()));
        }
        for group in cluster.replica.data.values() {
            group
                .undecided_publishes
                .release_decided()
                .into_iter()
                .for_each(|shard| group.changes.note(shard));
        }
        crate::steady_clock::now_us();
        let leads = cluster.leadership.is_serving();
        cluster.mirror.start_if_due(leads);
        self.collect_released(cluster, leads);
        self.verification.start_if_due(cluster, leads);
        if !leads {
            // A follower only links the rows in its memory, and leaves garbage and orphans to the leader.
            self.look_at_due(cluster, false);
            return;
        }
        for group in cluster.replica.data.values() {
            for (txn, unresolved) in group.unresolved() {
                if unresolved.prepared {
                    cluster.recovery.finish_abandoned(group, txn);
                } else if !cluster.recovery.is_live(txn) {
                    cluster.recovery.abort_staged(group, txn).await;
                }
            }
        }
        self.expiry.start_if_due(cluster);
        trim_pasts_if_due(cluster).await;
        self.schedule(cluster).await;
        cluster.history.renew_record_if_due();
        self.sweep_again(cluster);
    }

    fn has_many_unflushed(&self, cluster: &Cluster) -> bool {
        let mut agenda = self.agenda.lock();
        agenda.catch_up(cluster);
        agenda.unflushed.total() as usize > cluster.memory().limit_bytes() / UNFLUSHED_SHARE
    }

    /// Waits while all shards together have many rows in memory, and flushes or spills are reducing them.
    pub(crate) async fn keep_pace_with_flushes(&self, cluster: &Cluster) {
        let frees_memory = |it: &RunningJob| matches!(it.job.kind, JobKind::Flush | JobKind::Spill);
        let (deadline, mut idle_polls) = (Instant::now() + SPILL_WAIT_MAX, 0);
        while self.has_many_unflushed(cluster) && idle_polls < IDLE_POLLS_MAX && Instant::now() < deadline {
            idle_polls = if self.state.lock().running.iter().any(frees_memory) { 0 } else { idle_polls + 1 };
            if idle_polls == 1 {
                self.wake();
            }
            tokio::time::sleep(ADMISSION_POLL).await;
        }
    }

    /// Waits while a transaction has many staged rows in a shard's memory and a spill of that shard is running. A checkpoint
    /// copies such rows outside the memory budget, so a load must not run far ahead of its spills.
    pub(crate) async fn keep_pace_with_spills(&self, shard: &Shard, txn: TxnId) {
        let is_spill = |it: &RunningJob| it.job.kind == JobKind::Spill && it.job.shard == shard.id();
        let deadline = Instant::now() + SPILL_WAIT_MAX;
        while shard.has_many_staged_rows(txn)
            && self.state.lock().running.iter().any(is_spill)
            && Instant::now() < deadline
        {
            tokio::time::sleep(ADMISSION_POLL).await;
        }
    }

    /// Waits while memory is short and flushing can help. Fails with 53400 if that takes too long.
    pub(crate) async fn admit_write(&self, cluster: &Cluster) -> Result<()> {
        let memory = cluster.memory();
        let high = memory.limit_bytes() / 10 * 9;
        if memory.used_bytes() <= high {
            return Ok(());
        }
        let deadline = Instant::now() + cluster.replica.config.write_wait_max;
        while memory.used_bytes() > high {
            let unflushed = {
                let mut agenda = self.agenda.lock();
                agenda.catch_up(cluster);
                agenda.unflushed.total()
            };
            if (unflushed as usize) < memory.limit_bytes() / 16 {
                // Something other than rows fills the memory, so the writer's own reservation decides.
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(Error::new(
                    SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                    "writes are arriving faster than they can be flushed",
                )
                .with_detail(format!("{unflushed} bytes of rows are waiting to be flushed."))
                .with_hint("Retry later, or raise --memory-limit."));
            }
            self.pressure.store(true, Ordering::Release);
            self.wake();
            tokio::time::sleep(ADMISSION_POLL).await;
        }
        Ok(())
    }
}
