//! Runs a region until one attempt provides all its rows.
//!
//! An attempt's rows are held back until they are complete, so that another attempt can replace it. If a node fails, the region runs again
//! without that node, and finally on the gateway. If a node is only silent or stalled, the next attempt is a hedge: the earlier one goes on.

use super::channel::{Gateway, with_spilling_joins};
use super::ipc::with_schema;
use super::stages::{Stages, merged};
use super::steps::{Finish, Region};
use crate::context::{Statement, query_context};
use crate::joins::index_join::FEW_KEYS;
use crate::operators::found_rows::of_stream;
use crate::plan_nodes::Plan;
use crate::spill::within_memory;
use crate::{Engine, QueryContext};
use arrow::record_batch::RecordBatch;
use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::execute_stream;
use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState, batch_bytes};
use quiver_cluster::{Coordinator, NodeShare, QueryNodes, TaskBatches};
use quiver_types::{from_datafusion, to_datafusion};
use std::sync::Arc;
use std::time::Duration;

/// The attempts on query nodes before the gateway runs a region.
const ATTEMPTS_MAX: usize = 3;
/// The rows that are held back, and those of each input, take up to this share of the memory limit.
const BUFFER_SHARE: usize = 4;
/// Between looks at whether a node is silent.
const POLL: Duration = Duration::from_millis(50);

/// A region with all that it needs to run.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) engine: Engine,
    pub(super) nodes: QueryNodes,
    pub(super) region: Region,
    /// The plan that the region stands for.
    pub(super) original: Plan,
    /// Each input as it stands in `original`, and the plan that computes it.
    pub(super) inputs: Vec<(Plan, Plan)>,
    pub(super) report: Mutex<Report>,
}

/// What EXPLAIN ANALYZE shows.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// The attempts after the first.
    pub(super) repeats: usize,
    /// Why the last attempt that failed did so.
    pub(super) failure: Option<String>,
    /// The nodes of the attempt that has provided the rows.
    pub(super) nodes: Vec<NodeShare>,
}

/// The first rows of a stream.
struct Buffered {
    batches: Vec<(RecordBatch, Option<Reservation>)>,
    /// The rest of the stream, if it did not fit.
    rest: Option<TaskBatches>,
}

impl Buffered {
    async fn read(mut rows: TaskBatches, memory: &Arc<MemoryBudget>) -> Result<Buffered> {
        let (mut batches, mut room) = (Vec::new(), memory.least_limit_bytes() / BUFFER_SHARE);
        while let Some(batch) = rows.try_next().await? {
            let bytes = batch_bytes(&batch);
            let reserved = memory.try_reserve("the rows of a distributed plan", bytes).ok();
            let fits = reserved.is_some() && bytes <= room;
            batches.push((batch, reserved));
            if !fits {
                return Ok(Buffered { batches, rest: Some(rows) });
            }
            room -= bytes;
        }
        Ok(Buffered { batches, rest: None })
    }

    fn into_stream(self) -> TaskBatches {
        let first = stream::iter(self.batches).map(|(batch, _memory)| Ok(batch));
        first.chain(stream::iter(self.rest).flatten()).boxed()
    }
}

/// The next attempt.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    Nodes,
    Gateway,
}

/// An attempt's run on query nodes, if it has one, and its rows.
type Outcome = (Option<Arc<Coordinator>>, Result<TaskBatches>);

/// The state of one execution of a job.
struct Attempts {
    job: Arc<Job>,
    task: Arc<TaskContext>,
    context: Arc<QueryContext>,
    /// The rows of the job's inputs, until the gateway's attempt takes them.
    inputs: Vec<Buffered>,
    running: FuturesUnordered<BoxFuture<'static, Outcome>>,
    /// The newest attempt, if it runs on query nodes. Only its trouble starts another one.
    newest: Option<Arc<Coordinator>>,
    started: usize,
    excluded: Vec<String>,
    may_broadcast: bool,
}

impl Job {
    /// Returns the rows of the region.
    pub(super) async fn run(self: Arc<Self>, task: Arc<TaskContext>) -> Result<TaskBatches> {
        let (context, mut inputs) = (query_context(&task).map_err(from_datafusion)?, Vec::new());
        for (_, input) in &self.inputs {
            let rows = execute_stream(input.clone(), task.clone()).map_err(from_datafusion)?;
            inputs.push(Buffered::read(rows.map_err(from_datafusion).boxed(), self.engine.memory()).await?);
        }
        // An index finds the partners of a few keys without a scan.
        let keys = self.region.lookup_input().and_then(|input| inputs.get(self.position_of(input)?));
        let looks_up =
            keys.is_some_and(|keys| keys.batches.iter().map(|it| it.0.num_rows()).sum::<usize>() <= FEW_KEYS);
        let first =
            if looks_up || inputs.iter().any(|it| it.rest.is_some()) { Next::Gateway } else { Next::Nodes };
        let (running, newest, started, excluded) = Default::default();
        let attempts = Attempts {
            job: self,
            task,
            context,
            inputs,
            running,
            newest,
            started,
            excluded,
            may_broadcast: true,
        };
        attempts.rows(first).await
    }

    fn position_of(&self, input: &Plan) -> Option<usize> {
        self.inputs.iter().position(|(original, _)| Arc::ptr_eq(original, input))
    }
}

impl Attempts {
    async fn rows(mut self, first: Next) -> Result<TaskBatches> {
        let (mut next, mut gateway_error) = (Some(first), None);
        loop {
            self.context.check_cancel()?;
            if let Some(next) = next.take() {
                self.start(next);
            }
            next = match tokio::time::timeout(POLL, self.running.next()).await {
                Err(_) => self.hedge(),
                Ok(Some((run, Ok(rows)))) => {
                    if let Some(run) = run {
                        self.job.report.lock().nodes = run.shares();
                        self.job
                            .region
                            .scans()
                            .for_each(|(scan, _)| self.context.count_scan(&scan.table, None));
                    }
                    return Ok(rows);
                }
                Ok(Some((Some(run), Err(error)))) => self.after_failure(&run, &error),
                // The query nodes may have the memory or the objects that the gateway lacks.
                Ok(Some((None, Err(error))))
                    if matches!(error.state(), SqlState::OUT_OF_MEMORY | SqlState::IO_ERROR) =>
                {
                    gateway_error = Some(error);
                    None
                }
                Ok(Some((None, Err(error)))) => return Err(error),
                Ok(None) => {
                    return Err(gateway_error.unwrap_or_else(|| Error::internal("a plan was not run")));
                }
            };
        }
    }

    /// The attempt to add while the newest one is still running.
    fn hedge(&mut self) -> Option<Next> {
        let newest = self.newest.as_ref()?;
        let unresponsive = newest.unresponsive();
        if unresponsive.is_empty() {
            // Other query nodes would depend on the same object store.
            return newest.is_stalled().then_some(Next::Gateway);
        }
        tracing::debug!(?unresponsive, "query nodes of a distributed plan do not respond");
        self.excluded.extend(unresponsive);
        Some(Next::Nodes)
    }

    fn after_failure(&mut self, run: &Arc<Coordinator>, error: &Error) -> Option<Next> {
        tracing::debug!(%error, "a distributed plan has failed");
        self.newest.take_if(|newest| Arc::ptr_eq(newest, run))?;
        self.excluded.extend(run.unresponsive());
        // Only errors of connections, resources and the store are known to quote no row.
        let state = error.state().code().to_owned();
        let quotes_no_row = ["08", "53", "58"].iter().any(|class| state.starts_with(class));
        self.job.report.lock().failure =
            Some(if quotes_no_row { format!("{state}: {}", error.message()) } else { state });
        Some(match error.state() {
            SqlState::CONNECTION_FAILURE => Next::Nodes,
            SqlState::PROGRAM_LIMIT_EXCEEDED if self.may_broadcast => {
                self.may_broadcast = false;
                Next::Nodes
            }
            // If the statement itself is at fault, the gateway raises the error with all its details.
            _ => Next::Gateway,
        })
    }

    fn start(&mut self, next: Next) {
        self.job.report.lock().repeats = self.started;
        self.started += 1;
        let is_for_nodes = next == Next::Nodes && self.started <= ATTEMPTS_MAX;
        let nodes = self.job.nodes.for_plans(&self.excluded).filter(|_| is_for_nodes);
        self.newest = nodes.and_then(|nodes| {
            let started = self.start_on_nodes(&nodes);
            started.inspect_err(|error| tracing::debug!(%error, "a distributed plan could not be built")).ok()
        });
        if self.newest.is_none() {
            let rows = self.start_on_gateway().map_err(from_datafusion);
            let hedge_memory = (!self.running.is_empty()).then(|| self.job.engine.memory().clone());
            let first = async move {
                let mut rows = rows?;
                // A hedge can still fail for lack of memory or of the bucket, and must not displace the other attempts before that.
                if let Some(memory) = hedge_memory {
                    return Ok(Buffered::read(rows, &memory).await?.into_stream());
                }
                let Some(first) = rows.try_next().await? else { return Ok(stream::empty().boxed()) };
                Ok(stream::iter([Ok(first)]).chain(rows).boxed())
            };
            self.running.push(first.map(|rows| (None, rows)).boxed());
        }
    }

    fn start_on_nodes(&mut self, nodes: &QueryNodes) -> datafusion::error::Result<Arc<Coordinator>> {
        let Job { engine, region, .. } = self.job.as_ref();
        let input = |original: &Plan| {
            let rows = self.job.position_of(original).and_then(|at| self.inputs.get(at));
            let (rows, schema) =
                (rows.ok_or_else(|| internal_datafusion_err!("an input is missing"))?, original.schema());
            let rows = rows.batches.iter().map(|(batch, _)| with_schema(batch, &schema));
            let rows = [rows.collect::<datafusion::error::Result<Vec<_>>>()?];
            Ok(MemorySourceConfig::try_new_exec(&rows, schema, None)? as Plan)
        };
        let mut stages =
            Stages { engine, nodes, input: &input, may_broadcast: self.may_broadcast, built: Vec::new() };
        let plan = stages.build(&region.step, &region.finish)?;
        let encoded = stages.built.iter().map(|_| Default::default()).collect();
        let sites = stages.built.into_iter().map(|stage| stage.sites).collect();
        let run = Arc::new(nodes.begin(sites, engine.memory(), self.context.temporary_files()));
        let gateway = Gateway {
            engine: engine.clone(),
            context: self.context.clone(),
            coordinator: run.clone(),
            encoded,
        };
        let (rows, own) = (on_nodes(gateway, plan, self.task.clone()), run.clone());
        self.running.push(rows.map(|rows| (Some(own), rows)).boxed());
        Ok(run)
    }

    /// Runs the original plan over the rows of the inputs.
    fn start_on_gateway(&mut self) -> datafusion::error::Result<TaskBatches> {
        let mut inputs: Vec<_> = std::mem::take(&mut self.inputs).into_iter().map(Some).collect();
        let with_rows = |node: Plan| {
            Ok(match self.job.position_of(&node).and_then(|at| inputs.get_mut(at)?.take()) {
                Some(rows) => {
                    let leaf = of_stream(rows.into_stream().map_err(to_datafusion).boxed(), &node);
                    Transformed::new(leaf, true, TreeNodeRecursion::Jump)
                }
                None => Transformed::no(node),
            })
        };
        let plan = self.job.original.clone().transform_down(with_rows).data()?;
        let plan =
            within_memory(with_spilling_joins(plan)?, self.job.engine.memory().spill_limit_bytes())?.data;
        let plan = match &self.job.region.finish {
            Finish::Sort(order, limit) => merged(order, *limit, plan),
            Finish::Merge(order) => merged(order, None, plan),
            Finish::Gather | Finish::Total(_) => plan,
        };
        Ok(execute_stream(plan, self.task.clone())?.map_err(from_datafusion).boxed())
    }
}

/// Runs an attempt until its rows are complete or fill the buffer.
async fn on_nodes(gateway: Gateway, plan: Plan, task: Arc<TaskContext>) -> Result<TaskBatches> {
    let (run, memory) = (gateway.coordinator.clone(), gateway.engine.memory().clone());
    run.begun().await?;
    let rows = gateway.execute(plan, &task).map_err(from_datafusion)?;
    // A reader would wait forever for a node that is frozen.
    let rows = stream::try_unfold((rows, run), |(mut rows, run)| async move {
        let batch = tokio::select! {
            biased;
            batch = rows.try_next() => batch?,
            error = run.failure() => return Err(error),
        };
        Ok(batch.map(|batch| (batch, (rows, run))))
    });
    let rows = Buffered::read(rows.boxed(), &memory).await?.into_stream();
    Ok(rows.map_err(too_late_to_repeat).boxed())
}

fn too_late_to_repeat(error: Error) -> Error {
    match error.state() {
        SqlState::CONNECTION_FAILURE => Error::new(
            SqlState::SERIALIZATION_FAILURE,
            "a query node failed after a part of its result had been used",
        )
        .with_detail(error.message().to_owned())
        .with_hint("Run the statement again."),
        _ => error,
    }
}
