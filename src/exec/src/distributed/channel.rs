//! Connects datafusion-distributed to the runs of `quiver_cluster`: the channel that sends plans and reads rows, and the tasks behind it.
//!
//! The library's `Worker` is not used. It keeps plans in a cache that frees their memory some time after a query, builds a session for each
//! task, and gives up on a plan after ten seconds.

use super::codec::{Codec, Source};
use crate::context::{Statement, TaskStatement, with_config};
use crate::index_plans::sort_bounds::with_sort_bounds;
use crate::joins::index_join::IndexJoins;
use crate::operators::cancel::Stops;
use crate::plan_nodes::Plan;
use crate::spill::fitted_config;
use crate::spill::join::SpillingJoinExec;
use crate::workarounds::one_group_aggregates::AggregatesForEachGroup;
use crate::{Engine, QueryContext};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{internal_datafusion_err, internal_err};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::object_store::HeaderMap;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, DistributedExec, DistributedExt, DistributedTaskContext,
    ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse, MaybeEncoded, RouteTasksEvent,
    RouteTasksEventResponse, SetPlanRequest, TaskKey, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::Error;
use quiver_cluster::{Coordinator, Run, Task, TaskBatches, TaskDecoder, TaskRows};
use quiver_types::{from_datafusion, to_datafusion};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use url::Url;

/// The channel of one run. It finds a node by the stage and the number of a task, so all tasks have the same URL.
#[derive(Clone)]
struct Channel {
    run: Arc<Run>,
    /// Only the gateway's own plan sends tasks.
    gateway: Option<Gateway>,
}

/// What the gateway needs to hand out the tasks of a run.
#[derive(Clone)]
pub(super) struct Gateway {
    pub(super) engine: Engine,
    pub(super) context: Arc<QueryContext>,
    pub(super) coordinator: Arc<Coordinator>,
    /// The encoded plan of each stage, which all its tasks share.
    pub(super) encoded: Arc<[OnceLock<quiver_base::Result<Vec<u8>>>]>,
}

impl Gateway {
    /// Sends the stages below a plan to their nodes, and runs the plan.
    pub(super) fn execute(self, plan: Plan, task: &TaskContext) -> Result<TaskBatches> {
        let mut config = task.session_config().clone();
        config.set_distributed_route_tasks_handler(route);
        config.set_distributed_channel_resolver(Channel {
            run: self.coordinator.run().clone(),
            gateway: Some(self),
        });
        Ok(DistributedExec::new(plan).execute(0, with_config(task, config))?.map_err(from_datafusion).boxed())
    }

    fn hand_out(&self, request: SetPlanRequest) -> Result<()> {
        let (TaskKey { stage_id: stage, task_number: index, .. }, MaybeEncoded::Decoded(plan)) =
            (request.task_key, request.plan)
        else {
            return internal_err!("the plan of a task has been encoded without Quiver's codec");
        };
        let (run, site) =
            (self.coordinator.run(), self.coordinator.site(stage, index).map_err(to_datafusion)?);
        let encode = || Codec::new(&self.engine, None).encode(&plan).map_err(from_datafusion);
        let encoded = || self.encoded[stage].get_or_init(encode).clone().map_err(to_datafusion);
        if !site.is_gateway {
            return self.coordinator.order(stage, index, encoded()?).map_err(to_datafusion);
        }
        let task = match &site.scan {
            // The scan of the decoded plan reads only the gateway's share of the rows.
            Some(scan) => {
                let (table, snapshots) = (scan.table.clone(), scan.snapshots.clone());
                let rows = TaskRows { layout: self.context.layout(&table), table, snapshots };
                StageTask::decoded(&self.engine, run, stage, index, &encoded()?, Some(rows))?
            }
            None => {
                StageTask { plan, task: task_context(&self.engine, run, stage, index, None)?, is_scan: false }
            }
        };
        run.add(stage, Arc::new(task));
        Ok(())
    }
}

fn route(event: RouteTasksEvent<'_>) -> Option<Result<RouteTasksEventResponse>> {
    let url = Url::parse("quiver:task").map_err(|cause| internal_datafusion_err!("{cause}"));
    Some(url.map(|url| RouteTasksEventResponse::new(vec![url; event.task_count])))
}

// These methods have the signatures that `async_trait` writes, and leave their work to plain functions. Under such lifetime bounds, the
// compiler cannot use its cached proofs that the catalog and the cluster are `Send`, and needs many seconds for each method.
impl ChannelResolver for Channel {
    fn get_worker_client_for_url<'s: 'f, 'u: 'f, 'f>(
        &'s self,
        _url: &'u Url,
    ) -> BoxFuture<'f, Result<Box<dyn WorkerChannel>>> {
        Box::pin(ready(Ok(self.client())))
    }
}

impl WorkerChannel for Channel {
    /// Plans have no work unit feeds and tasks report no metrics, so no message follows the plan.
    fn coordinator_channel<'s: 'f, 't: 'f, 'f>(
        &'s mut self,
        _headers: HeaderMap,
        request: SetPlanRequest,
        _messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        _metrics: ExecutionPlanMetricsSet,
        _task: &'t Arc<TaskContext>,
    ) -> BoxFuture<'f, Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>>> {
        Box::pin(ready(self.send_plan(request).map(|()| stream::empty().boxed())))
    }

    fn execute_task<'s: 'f, 't: 'f, 'f>(
        &'s mut self,
        _headers: HeaderMap,
        request: ExecuteTaskRequest,
        _metrics: ExecutionPlanMetricsSet,
        _task: &'t Arc<TaskContext>,
    ) -> BoxFuture<'f, Result<Vec<BoxStream<'static, Result<RecordBatch>>>>> {
        Box::pin(ready(self.read_task(&request)))
    }

    fn get_worker_info<'s: 'f, 'f>(
        &'s mut self,
        _request: GetWorkerInfoRequest,
    ) -> BoxFuture<'f, Result<GetWorkerInfoResponse>> {
        // A run has only nodes of the gateway's release.
        Box::pin(ready(Ok(GetWorkerInfoResponse { version: env!("CARGO_PKG_VERSION").to_owned() })))
    }
}

impl Channel {
    fn client(&self) -> Box<dyn WorkerChannel> {
        Box::new(self.clone())
    }

    fn send_plan(&self, request: SetPlanRequest) -> Result<()> {
        let Some(gateway) = &self.gateway else { return internal_err!("only a gateway sends tasks") };
        // The library would report an error only after the last row, for which the readers of this task would wait forever.
        match catch_unwind(AssertUnwindSafe(|| gateway.hand_out(request))) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => gateway.coordinator.fail(from_datafusion(error)),
            Err(_) => gateway.coordinator.fail(Error::internal("encoding a task panicked")),
        }
        Ok(())
    }

    /// Each stage already ends with the operator that its readers ask for.
    fn read_task(
        &self,
        request: &ExecuteTaskRequest,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let (key, partitions) =
            (&request.task_key, request.target_partition_start..request.target_partition_end);
        let partitions = self.run.read(key.stage_id, key.task_number, partitions).map_err(to_datafusion)?;
        Ok(partitions.into_iter().map(|batches| batches.map_err(to_datafusion).boxed()).collect())
    }
}

/// The plan of a stage on one node.
#[derive(Debug)]
struct StageTask {
    plan: Plan,
    task: Arc<TaskContext>,
    is_scan: bool,
}

impl StageTask {
    fn decoded(
        engine: &Engine,
        run: &Arc<Run>,
        stage: usize,
        index: usize,
        plan: &[u8],
        rows: Option<TaskRows>,
    ) -> Result<StageTask> {
        let source = rows.as_ref().map(|TaskRows { table, layout, snapshots }| Source {
            table: table.clone(),
            layout: Some(layout.clone()),
            rows: Some(snapshots.iter().map(|snapshot| snapshot.rows_estimate()).sum()),
        });
        let (is_scan, task) = (rows.is_some(), task_context(engine, run, stage, index, rows)?);
        let (plan, options) =
            (Codec::new(engine, source).decode(plan, &task)?, task.session_config().options());
        let plan = AggregatesForEachGroup.optimize(with_sort_bounds(plan)?, options)?;
        let plan = IndexJoins.optimize(Stops.optimize(plan, options)?, options)?;
        let task = match fitted_config(task.session_config(), &plan, engine.memory().spill_limit_bytes()) {
            Some(config) => with_config(&task, config),
            None => task,
        };
        Ok(StageTask { plan: with_spilling_joins(plan)?, task, is_scan })
    }
}

/// Lets all hash joins of a plan spill, for a plan that does not know the size of its inputs.
pub(super) fn with_spilling_joins(plan: Plan) -> Result<Plan> {
    let spilling = |node: Plan| match node.is::<HashJoinExec>() {
        true => Ok(Transformed::yes(SpillingJoinExec::over(node))),
        false => Ok(Transformed::no(node)),
    };
    plan.transform_up(spilling).data()
}

fn task_context(
    engine: &Engine,
    run: &Arc<Run>,
    stage: usize,
    index: usize,
    rows: Option<TaskRows>,
) -> Result<Arc<TaskContext>> {
    let task = engine.task(Arc::new(TaskStatement::new(run.clone(), rows)));
    let mut config = task.session_config().clone();
    config.set_extension(Arc::new(DistributedTaskContext {
        task_index: index,
        task_count: run.task_count(stage),
    }));
    config.set_distributed_channel_resolver(Channel { run: run.clone(), gateway: None });
    let files = run.temporary_files();
    let runtime = engine.spilling_runtime(Box::new(move || files.clone()))?;
    Ok(Arc::new(task.with_session_config(config).with_runtime(runtime)))
}

impl Task for StageTask {
    fn execute(&self, partition: usize) -> quiver_base::Result<TaskBatches> {
        if partition >= self.plan.output_partitioning().partition_count() {
            return Err(Error::internal(format!("a task has no partition {partition}")));
        }
        let batches = self.plan.execute(partition, self.task.clone()).map_err(from_datafusion)?;
        Ok(batches.map_err(from_datafusion).boxed())
    }

    fn is_scan(&self) -> bool {
        self.is_scan
    }
}

impl TaskDecoder for Engine {
    fn decode(
        &self,
        run: &Arc<Run>,
        stage: usize,
        index: usize,
        plan: &[u8],
        rows: Option<TaskRows>,
    ) -> quiver_base::Result<Arc<dyn Task>> {
        let limited =
            (!run.memory().quotas().is_empty()).then(|| Engine::new(run.memory().clone())).transpose()?;
        let task = StageTask::decoded(limited.as_deref().unwrap_or(self), run, stage, index, plan, rows);
        Ok(Arc::new(task.map_err(from_datafusion)?))
    }

    fn decode_filter(&self, filter: &[u8]) -> quiver_base::Result<Arc<dyn quiver_storage::RowFilter>> {
        Ok(super::filter::decode_filter(self, filter).map_err(from_datafusion)?)
    }
}
