//! One node's part in a run of a distributed plan. The plan has stages, each stage has a task on some nodes, and each task
//! returns one or more partitions of rows. Plans are opaque here.

use super::protocol::RunStart;
use crate::nodes::ask::lost;
use arrow::record_batch::RecordBatch;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use quiver_base::{Error, InterruptFlag, MemoryBudget, Result, TemporaryFiles};
use quiver_catalog::Table;
use quiver_rpc::Endpoint;
use quiver_storage::{RowFilter, Snapshot, TableLayout};
use std::collections::HashMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tokio::runtime::Handle;
use tokio::sync::watch;

/// The rows of one partition of a task.
pub type TaskBatches = BoxStream<'static, Result<RecordBatch>>;

/// The part of a stage that runs on one node.
pub trait Task: Send + Sync + fmt::Debug {
    /// Starts a partition. Each is started at most once.
    fn execute(&self, partition: usize) -> Result<TaskBatches>;
    /// Whether the task reads a table.
    fn is_scan(&self) -> bool;
}

/// Decodes the tasks and filters that gateways send.
pub trait TaskDecoder: Send + Sync + fmt::Debug {
    /// Decodes the task with number `index` among those of its stage.
    fn decode(
        &self,
        run: &Arc<Run>,
        stage: usize,
        index: usize,
        plan: &[u8],
        rows: Option<TaskRows>,
    ) -> Result<Arc<dyn Task>>;

    /// Decodes the filter of a search.
    fn decode_filter(&self, filter: &[u8]) -> Result<Arc<dyn RowFilter>>;
}

/// The rows that the scan of a task reads.
#[derive(Debug)]
pub struct TaskRows {
    /// The table.
    pub table: Arc<Table>,
    /// The table's layout.
    pub layout: Arc<TableLayout>,
    /// The task's share of the rows, with at most one snapshot for each shard.
    pub snapshots: Vec<Arc<Snapshot>>,
}

/// The resources that a node gives to a run.
#[derive(Debug)]
pub(super) struct Resources {
    pub(super) endpoint: Arc<Endpoint>,
    /// The threads that serve connections.
    pub(super) network: Handle,
    /// The threads that execute tasks.
    pub(super) executor: Handle,
    pub(super) memory: Arc<MemoryBudget>,
    pub(super) files: Option<TemporaryFiles>,
}

/// The tasks that this node has in a run, and the addresses of all others.
#[derive(Debug)]
pub struct Run {
    pub(super) id: u128,
    /// The address of the gateway.
    pub(super) gateway: String,
    /// The address of each task of each stage.
    pub(super) addresses: Vec<Vec<String>>,
    pub(super) resources: Resources,
    /// The tasks by stage, as they arrive. `None` once the run has ended.
    tasks: watch::Sender<Option<HashMap<usize, Arc<dyn Task>>>>,
    pub(super) cancel: InterruptFlag,
    /// Counts the parts of segments that were read and the batches that were returned.
    progress: AtomicU64,
    /// The number of scan partitions for whose next batch a reader waits.
    awaited_scans: AtomicUsize,
}

/// The runs in which this node takes part.
#[derive(Debug, Default)]
pub(super) struct Runs(Mutex<HashMap<u128, Arc<Run>>>);

/// Ends a run when it is dropped.
#[derive(Debug)]
pub(super) struct RunGuard {
    pub(super) run: Arc<Run>,
    runs: Arc<Runs>,
}

impl Runs {
    pub(super) fn begin(self: &Arc<Self>, start: &RunStart, resources: Resources) -> RunGuard {
        let (id, gateway, addresses) = (start.id, start.gateway.clone(), start.addresses.clone());
        let (cancel, progress, awaited_scans) = Default::default();
        let tasks = watch::Sender::new(Some(HashMap::new()));
        let run = Arc::new(Run { id, gateway, addresses, resources, tasks, cancel, progress, awaited_scans });
        self.0.lock().insert(id, run.clone());
        RunGuard { run, runs: self.clone() }
    }

    pub(super) fn get(&self, id: u128) -> Result<Arc<Run>> {
        self.0.lock().get(&id).cloned().ok_or_else(ended)
    }
}

impl Drop for RunGuard {
    fn drop(&mut self) {
        self.run.cancel.store(true, Ordering::Release);
        self.runs.0.lock().remove(&self.run.id);
        // The tasks refer to the run, so they would keep it forever.
        drop(self.run.tasks.send_replace(None));
    }
}

impl Run {
    /// The memory of the node, within the statement's quotas.
    pub fn memory(&self) -> &Arc<MemoryBudget> {
        &self.resources.memory
    }

    /// The temporary files of the run on this node.
    pub fn temporary_files(&self) -> Option<TemporaryFiles> {
        self.resources.files.clone()
    }

    /// The number of tasks of a stage.
    pub fn task_count(&self, stage: usize) -> usize {
        self.addresses.get(stage).map_or(0, Vec::len)
    }

    /// Whether the run has ended, in which case its tasks must stop.
    pub fn has_ended(&self) -> bool {
        self.cancel.load(Ordering::Acquire)
    }

    /// Records that a task has done some work, so that a stalled run can be distinguished from a long one.
    pub fn note_progress(&self) {
        self.progress.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds this node's task of a stage.
    pub fn add(&self, stage: usize, task: Arc<dyn Task>) {
        self.tasks.send_modify(|tasks| drop(tasks.as_mut().map(|tasks| tasks.insert(stage, task))));
    }

    /// Whether a task has done some work since the last call.
    pub(super) fn take_progress(&self) -> bool {
        self.progress.swap(0, Ordering::Relaxed) > 0
    }

    pub(super) fn awaits_scan(&self) -> bool {
        self.awaited_scans.load(Ordering::Relaxed) > 0
    }

    pub(super) async fn end(&self) {
        drop(self.tasks.subscribe().wait_for(Option::is_none).await);
    }

    /// A partition of this node's task of a stage. It starts when it is first polled, and ends either complete or with an error.
    pub(super) fn partition(self: &Arc<Self>, stage: usize, partition: usize) -> TaskBatches {
        let run = self.clone();
        let start = async move {
            let task = run.task(stage).await?;
            let (batches, is_scan) = (task.execute(partition)?, task.is_scan());
            Result::<_>::Ok(stream::try_unfold(batches, move |batches| run.clone().next(batches, is_scan)))
        };
        let batches = AssertUnwindSafe(stream::once(start).try_flatten()).catch_unwind();
        batches.map(|batch| batch.unwrap_or_else(|_| Err(Error::internal("a task panicked")))).boxed()
    }

    /// Waits for a task, whose plan may arrive after the first request for its rows.
    async fn task(&self, stage: usize) -> Result<Arc<dyn Task>> {
        let mut tasks = self.tasks.subscribe();
        let tasks = tasks.wait_for(|tasks| tasks.as_ref().is_none_or(|it| it.contains_key(&stage))).await;
        tasks.ok().and_then(|tasks| tasks.as_ref()?.get(&stage).cloned()).ok_or_else(ended)
    }

    async fn next(
        self: Arc<Self>,
        mut batches: TaskBatches,
        is_scan: bool,
    ) -> Result<Option<(RecordBatch, TaskBatches)>> {
        let _awaited = is_scan.then(|| Counted::new(&self.awaited_scans));
        let batch = batches.try_next().await;
        self.note_progress();
        // An operator that was stopped must not look as if it had finished.
        if self.has_ended() {
            return Err(ended());
        }
        Ok(batch?.map(|batch| (batch, batches)))
    }
}

/// Adds one to a counter for as long as it exists.
struct Counted<'a>(&'a AtomicUsize);

impl Counted<'_> {
    fn new(counter: &AtomicUsize) -> Counted<'_> {
        counter.fetch_add(1, Ordering::Relaxed);
        Counted(counter)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn ended() -> Error {
    lost("the node has stopped its part of the statement")
}
