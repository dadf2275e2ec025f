//! The gateway's operator for a fragment. Partition 0 runs it over the rows that stay here; each other partition is the answer of one query node.

use super::Plan;
use super::fragment::{BuildSide, Fragment, Pipeline};
use super::ipc;
use crate::context::Statement;
use crate::joins::index_join::FEW_KEYS;
use crate::{Engine, QueryContext};
use bytes::Bytes;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_datafusion_err, internal_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput,
};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::{EmptyRecordBatchStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
    execute_stream,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quiver_base::{Reservation, SqlState, batch_bytes};
use quiver_catalog::Table;
use quiver_cluster::{FragmentInput, NodeShare, ScanAnswer, SpreadScan};
use quiver_storage::Snapshot;
use quiver_types::{from_datafusion, to_datafusion};
use std::fmt;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use tokio::sync::Notify;

/// If the build sides of a fragment's joins turn out larger than this, the gateway runs it alone.
const BROADCAST_BYTES_MAX: usize = 64 << 20;
/// Or larger than this share of the memory limit: each task that comes back to the gateway builds a hash table of its own.
const BROADCAST_SHARE: usize = 16;

/// Runs a pipeline on query nodes, once.
#[derive(Clone)]
pub(super) struct SpreadExec {
    engine: Engine,
    /// The pipeline. EXPLAIN shows it, but only its build sides run as they are.
    root: Plan,
    /// The table whose shards are read, which stands for several partitions if the scan has several.
    table: Arc<Table>,
    scan: Arc<SpreadScan>,
    prepared: Arc<OnceLock<Preparing>>,
    answers: Arc<Mutex<Vec<NodeShare>>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

type Preparing = Shared<BoxFuture<'static, quiver_base::Result<Arc<Prepared>>>>;

/// What all partitions share.
struct Prepared {
    table: Arc<Table>,
    fragment: Fragment,
    builds: Vec<BuildSide>,
    /// For query nodes; `None` if the gateway reads all rows itself.
    message: Option<Bytes>,
    _memory: Reservation,
}

impl SpreadExec {
    pub(super) fn new(engine: Engine, root: Plan, table: Arc<Table>, scan: Arc<SpreadScan>) -> SpreadExec {
        let partitions = Partitioning::UnknownPartitioning(scan.tasks() + 1);
        let equivalences = root.equivalence_properties().clone();
        let properties = Arc::new(PlanProperties::new(
            equivalences,
            partitions,
            EmissionType::Final,
            Boundedness::Bounded,
        ));
        let (prepared, answers, metrics) = Default::default();
        SpreadExec { engine, root, table, scan, prepared, answers, properties, metrics }
    }

    /// Runs the build sides, and describes the pipeline with the values of this run.
    async fn prepare(engine: Engine, root: Plan, task: Arc<TaskContext>) -> Result<Prepared> {
        let Some(pipeline) = Pipeline::of(&root) else {
            return internal_err!("a fragment has lost its pipeline");
        };
        let fragment = Fragment::of(&pipeline, &engine, true)?;
        let (mut builds, mut memory) = (Vec::<BuildSide>::new(), engine.memory().empty());
        for build in pipeline.build_sides().cloned().collect::<Vec<_>>() {
            let (schema, mut rows) = (build.schema(), Vec::new());
            let mut batches = execute_stream(build, task.clone())?;
            while let Some(batch) = batches.try_next().await? {
                memory.try_grow("a join's build side", batch_bytes(&batch)).map_err(to_datafusion)?;
                rows.push(ipc::with_schema(&batch, &schema)?);
            }
            builds.push((schema, rows));
        }
        let rows = |(_, batches): &BuildSide| batches.iter().map(|batch| batch.num_rows()).sum::<usize>();
        // An index finds the partners of a few keys without a scan, and no keys need none.
        let looks_up =
            pipeline.scan.join_keys.is_some() && builds.first().is_some_and(|it| rows(it) <= FEW_KEYS);
        let bytes_max = BROADCAST_BYTES_MAX.min(engine.memory().least_limit_bytes() / BROADCAST_SHARE);
        let is_sent = !looks_up && builds.iter().all(|it| rows(it) > 0) && memory.bytes() <= bytes_max;
        let message = is_sent.then(|| fragment.encode(&builds).map(Bytes::from)).transpose()?;
        // From here on the reservation stands for the message. A join that runs here counts its build side itself.
        if !is_sent {
            memory.shrink(memory.bytes());
        }
        Ok(Prepared { table: pipeline.scan.table.clone(), fragment, builds, message, _memory: memory })
    }

    async fn partition(self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let context = task.session_config().get_extension::<QueryContext>();
        let context =
            context.ok_or_else(|| internal_datafusion_err!("a table was read outside of a statement"))?;
        let preparing = self.prepared.get_or_init(|| {
            let prepared = SpreadExec::prepare(self.engine.clone(), self.root.clone(), task);
            prepared.map(|it| it.map(Arc::new).map_err(from_datafusion)).boxed().shared()
        });
        let prepared = preparing.clone().await.map_err(to_datafusion)?;
        if partition == 0 {
            context.count_scan(&prepared.table, None);
        }
        let snapshots = match (partition.checked_sub(1), &prepared.message) {
            (None, None) => self.scan.all_rows(),
            (None, Some(_)) => self.scan.own_rows(),
            (Some(_), None) => Vec::new(),
            (Some(task), Some(message)) => return self.run_task(task, message, &prepared, context).await,
        };
        self.run_here(prepared, snapshots, context)
    }

    /// Has a query node run a task. If that stalls, the gateway runs the task too, and the first of the two to have a result provides all rows.
    async fn run_task(
        &self,
        task: usize,
        message: &Bytes,
        prepared: &Arc<Prepared>,
        context: Arc<QueryContext>,
    ) -> Result<SendableRecordBatchStream> {
        let run_here = || self.run_here(prepared.clone(), self.scan.rows_of(task), context.clone());
        let stalled = Notify::new();
        let mut asked = pin!(self.scan.ask(task, message, self.engine.memory(), &stalled));
        tokio::select! {
            biased;
            answer = &mut asked => return answer.map_or_else(run_here, |answer| Ok(self.batches_of(answer))),
            () = stalled.notified() => {}
        }
        let mut hedge = run_here()?;
        let first = tokio::select! {
            biased;
            answer = &mut asked => match answer {
                Some(answer) => return Ok(self.batches_of(answer)),
                None => return Ok(hedge),
            },
            first = hedge.next() => first,
        };
        let first = match first.transpose().map_err(from_datafusion) {
            Ok(first) => first,
            // The query node may have the memory or the objects that the gateway lacks.
            Err(error) if matches!(error.state(), SqlState::OUT_OF_MEMORY | SqlState::IO_ERROR) => {
                drop(hedge);
                return asked.await.map(|answer| self.batches_of(answer)).ok_or_else(|| to_datafusion(error));
            }
            Err(error) => return Err(to_datafusion(error)),
        };
        Ok(match first {
            Some(first) => {
                Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::iter([Ok(first)]).chain(hedge)))
            }
            None => Box::pin(EmptyRecordBatchStream::new(self.schema())),
        })
    }

    fn batches_of(&self, answer: ScanAnswer) -> SendableRecordBatchStream {
        self.answers.lock().push(answer.node);
        let decoded = stream::iter(answer.batches).map(|(bytes, _memory)| ipc::decode(&bytes));
        let batches = decoded.map_ok(|(_, batches)| stream::iter(batches).map(Ok)).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches))
    }

    fn run_here(
        &self,
        prepared: Arc<Prepared>,
        snapshots: Vec<Arc<Snapshot>>,
        context: Arc<QueryContext>,
    ) -> Result<SendableRecordBatchStream> {
        if snapshots.is_empty() {
            return Ok(Box::pin(EmptyRecordBatchStream::new(self.schema())));
        }
        let (table, cancel) = (self.table.clone(), context.cancel.clone());
        let input = FragmentInput {
            layout: context.layout(&table),
            table,
            snapshots,
            cancel,
            progress: Arc::default(),
        };
        let batches = prepared.fragment.start(&self.engine, &prepared.builds, input)?;
        // The statement's lease lasts as long as the rows are read.
        let held = (prepared, context);
        let batches = batches.inspect(move |_| _ = &held);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

impl fmt::Debug for SpreadExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpreadExec").field("root", &self.root).finish_non_exhaustive()
    }
}

impl DisplayAs for SpreadExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Spread: query_nodes={}, segments={}", self.scan.tasks(), self.scan.segments())?;
        if let again @ 1.. = self.scan.asked_again() {
            write!(f, ", segments_asked_again={again}")?;
        }
        let mut answers = self.answers.lock().clone();
        answers.sort_by(|a, b| a.address.cmp(&b.address));
        answers.iter().try_for_each(|it| {
            write!(f, ", query node {}: segments={} cached={}", it.address, it.segments, it.cached)
        })
    }
}

impl ExecutionPlan for SpreadExec {
    fn name(&self) -> &str {
        "SpreadExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.root]
    }

    fn with_new_children(self: Arc<Self>, _children: Vec<Plan>) -> Result<Plan> {
        internal_err!("a plan is not changed once it has been spread")
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (schema, measured) = (self.schema(), BaselineMetrics::new(&self.metrics, partition));
        let batches = stream::once(self.clone().partition(partition, task)).try_flatten();
        let batches =
            batches.map(move |batch| Ok(ipc::with_schema(&batch?, &schema)?.record_output(&measured)));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        _args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::new_unknown(&self.schema())))
    }
}
