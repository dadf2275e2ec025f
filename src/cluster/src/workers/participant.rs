//! A query node's side of distributed plans. A run lasts as long as the gateway's connection, on which the node receives its
//! tasks and reports its progress.

use super::protocol::{MESSAGE_BYTES_MAX, RunNews, RunStart, ScanRequest, TaskCall, TaskOrder};
use super::run::{Resources, Run, Runs, TaskDecoder, TaskRows};
use crate::layout::ReceivedTables;
use crate::nodes::ask::{lost, read_up_to, write};
use crate::threads::blocking;
use parking_lot::Mutex;
use quiver_base::{DiskSpace, Error, MemoryBudget, MemoryQuota, Result, SqlState, TemporaryFiles};
use quiver_rpc::{Endpoint, Stream};
use quiver_storage::SegmentCache;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

/// The most concurrent runs. Each uses all CPUs, so more would only take more memory.
const RUNS_MAX: usize = 8;
/// How long a run waits for a slot. The limit breaks the deadlock of two runs that each hold a slot on one node and wait on
/// another.
const TURN_MAX: Duration = Duration::from_secs(2);
/// The longest interval between two reports of a run. They tell the gateway that it need not start the run again.
const NEWS_EVERY: Duration = Duration::from_millis(100);

/// Runs the tasks that are sent to a query node, and counts their scans.
#[derive(Debug)]
pub(crate) struct Participant {
    decoder: Arc<dyn TaskDecoder>,
    endpoint: Arc<Endpoint>,
    segments: Arc<SegmentCache>,
    memory: Arc<MemoryBudget>,
    disk: Arc<DiskSpace>,
    /// Tasks have threads of their own, so that a long sort delays neither heartbeats nor reports.
    threads: TaskThreads,
    runs: Arc<Runs>,
    /// The memory that the runs of each quota holder have reserved.
    reserved: Mutex<HashMap<String, Arc<AtomicUsize>>>,
    tables: Arc<ReceivedTables>,
    turns: Semaphore,
    scans: AtomicU64,
}

#[derive(Debug)]
struct TaskThreads {
    runtime: Option<Runtime>,
    handle: Handle,
}

impl Drop for TaskThreads {
    fn drop(&mut self) {
        // A runtime may not wait for its threads within another runtime.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Participant {
    pub(crate) fn new(
        decoder: Arc<dyn TaskDecoder>,
        endpoint: Arc<Endpoint>,
        (segments, tables): (Arc<SegmentCache>, Arc<ReceivedTables>),
        memory: Arc<MemoryBudget>,
        disk: Arc<DiskSpace>,
    ) -> Result<Arc<Participant>> {
        let runtime = Builder::new_multi_thread()
            .thread_stack_size(quiver_base::STACK_BYTES)
            .thread_name("quiver-tasks")
            .enable_all()
            .build()
            .map_err(|cause| Error::io("could not start the threads for tasks", cause))?;
        let threads = TaskThreads { handle: runtime.handle().clone(), runtime: Some(runtime) };
        let ((runs, reserved, scans), turns) = (Default::default(), Semaphore::new(RUNS_MAX));
        Ok(Arc::new(Participant {
            decoder,
            endpoint,
            segments,
            memory,
            disk,
            threads,
            runs,
            reserved,
            tables,
            turns,
            scans,
        }))
    }

    /// The number of scans that this node has received.
    pub(crate) fn scans(&self) -> u64 {
        self.scans.load(Ordering::Relaxed)
    }

    /// Serves the connection of a gateway that begins a run, or of a node that reads the rows of a task.
    pub(crate) async fn serve(self: &Arc<Self>, mut stream: Stream) -> Result<()> {
        match read_up_to(&mut stream, MESSAGE_BYTES_MAX).await?.ok_or_else(|| lost("the peer closed it"))? {
            TaskCall::Begin(start) => self.take_part(start, stream).await,
            TaskCall::Read { run, stage, partitions } => {
                self.runs.get(run)?.send(stage, partitions, stream).await
            }
        }
    }

    async fn take_part(self: &Arc<Self>, start: RunStart, stream: Stream) -> Result<()> {
        let (mut from, mut to) = tokio::io::split(stream);
        let Ok(_turn) = timeout(TURN_MAX, self.turns.acquire()).await else {
            let busy = Error::new(SqlState::CANNOT_CONNECT_NOW, "the query node runs too many statements");
            return write(&mut to, &RunNews::Failed(busy.into())).await;
        };
        let (disk, limit_bytes) = (self.disk.clone(), start.temporary_bytes_max);
        let resources = Resources {
            endpoint: self.endpoint.clone(),
            network: Handle::current(),
            executor: self.threads.handle.clone(),
            memory: self.within(start.quotas.clone()),
            files: Some(TemporaryFiles { disk, session_bytes: Arc::default(), limit_bytes }),
        };
        let guard = self.runs.begin(&start, resources);
        let (run, cached, has_news) = (&guard.run, AtomicUsize::new(0), Notify::new());
        let accept = async {
            while let Some(order) = read_up_to(&mut from, MESSAGE_BYTES_MAX).await? {
                let (node, run) = (self.clone(), run.clone());
                cached.fetch_add(blocking(move || node.accept(&run, order)).await?, Ordering::Relaxed);
                has_news.notify_one();
            }
            Result::<_>::Ok(())
        };
        let report = async {
            loop {
                let (has_worked, awaits_scan) = (run.take_progress(), run.awaits_scan());
                let news = RunNews::Alive { has_worked, awaits_scan, cached: cached.load(Ordering::Relaxed) };
                if let Err(error) = write(&mut to, &news).await {
                    return error;
                }
                let _ = timeout(NEWS_EVERY, has_news.notified()).await;
            }
        };
        let accepted = tokio::select! {
            accepted = accept => accepted,
            error = report => return Err(error),
        };
        match accepted {
            Ok(()) => Ok(()),
            Err(error) => write(&mut to, &RunNews::Failed(error.into())).await,
        }
    }

    /// Returns the node's memory budget, limited by these quotas. Runs with the same quota holder share that quota.
    fn within(&self, quotas: Vec<(String, usize)>) -> Arc<MemoryBudget> {
        let mut reserved = self.reserved.lock();
        reserved.retain(|_, used| Arc::strong_count(used) > 1);
        let quota = |(holder, limit_bytes): (String, usize)| {
            let used_bytes = reserved.entry(holder.clone()).or_default().clone();
            MemoryQuota { holder, setting: "of the statement", limit_bytes, used_bytes }
        };
        self.memory.with_quotas(quotas.into_iter().map(quota).collect())
    }

    /// Adds a task to a run, and returns how many of its segments were in the cache. Blocks.
    fn accept(&self, run: &Arc<Run>, order: TaskOrder) -> Result<usize> {
        let (rows, cached) = order.scan.map(|scan| self.open(scan)).transpose()?.unzip();
        run.add(order.stage, self.decoder.decode(run, order.stage, order.index, &order.plan.0, rows)?);
        Ok(cached.unwrap_or(0))
    }

    fn open(&self, scan: ScanRequest) -> Result<(TaskRows, usize)> {
        let received = self.tables.get(&scan.table)?;
        let (table, layout) =
            received.ok_or_else(|| Error::internal("a scan lacks the definition of its table"))?;
        let opened = scan.shards.into_iter().map(|shard| self.segments.snapshot(scan.table.digest, shard));
        let (snapshots, cached): (Vec<_>, Vec<usize>) = opened.collect::<Result<_>>()?;
        self.scans.fetch_add(1, Ordering::Relaxed);
        Ok((TaskRows { table, layout, snapshots }, cached.iter().sum()))
    }
}
