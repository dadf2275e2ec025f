//! A hash join that reads its build side before it chooses its method. If the rows fit in memory, DataFusion's join runs as it was
//! planned. Otherwise both sides are joined in parts, and the order and the partitioning that the plan has promised are restored.
//! A cross join has no keys to divide its rows by, and keeps its other side in memory instead. A nested loop runs in blocks.

use super::first_match::{self, FirstMatch};
use super::nested_loop::{BlockLoop, outer_side};
use super::partitioned_join::PartitionedJoin;
use super::parts::Divider;
use super::row_in::RowIn;
use super::small_batches::cut;
use super::stand_in::Batches;
use crate::context::BATCH_ROWS;
use crate::memory::budget_of;
use crate::operators::found_rows::{of_stream, without_promises};
use crate::plan_nodes::{Expression, Plan, SPILLING_JOIN};
use crate::workarounds::item_labels::joins_keeping_labels;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_datafusion_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::UnKnownColumn;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, SpillMetrics,
};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
    replace_children_if_necessary,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use quiver_base::batch_bytes;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The rows of a build side take at most this share of the memory limit. The join copies them once, and adds its hash table.
const BUILD_SHARE: usize = 8;
/// With up to this many left rows, the planned loop is quicker than [`RowIn`], and returns its first rows sooner.
pub(super) const LOOPED_ROWS_MAX: usize = 64;

/// The most bytes that the copies of one row take in a batch of a cross join.
const COPIED_BYTES_MAX: usize = 16 << 20;

/// The bytes of the longest of some rows. The rows of a small batch count as long as the batch.
fn longest_row(batches: &[RecordBatch]) -> usize {
    let of_batch = |rows: &RecordBatch| match batch_bytes(rows) {
        bytes if bytes <= COPIED_BYTES_MAX / BATCH_ROWS => bytes,
        _ => (0..rows.num_rows()).map(|at| batch_bytes(&rows.slice(at, 1))).max().unwrap_or(0),
    };
    batches.iter().map(of_batch).max().unwrap_or(0)
}

/// The largest build side that is joined in memory, in bytes.
pub(crate) fn build_bytes_max(limit_bytes: usize) -> usize {
    limit_bytes / BUILD_SHARE
}

/// Gives the chosen plan, or the error that all partitions report. Any partition can drive it, so none depends on another being read.
type Choice = OnceLock<Shared<BoxFuture<'static, Result<Plan, Arc<DataFusionError>>>>>;

/// The operator. It can be executed once.
#[derive(Clone, Debug)]
pub(crate) struct SpillingJoinExec {
    /// The join that it stands in for.
    pub(crate) join: Plan,
    /// The plans that run instead: one for all partitions, or one for each if both sides are partitioned by their keys.
    chosen: Arc<[Choice]>,
    metrics: ExecutionPlanMetricsSet,
}

impl SpillingJoinExec {
    /// Other joins stay as they are. So does a correlated NOT IN, for which the NULLs that count differ from row to row.
    pub(crate) fn over(join: Plan) -> Plan {
        let hash = join.downcast_ref::<HashJoinExec>().filter(|it| !it.null_aware || it.filter().is_none());
        if hash.is_none() && !join.is::<CrossJoinExec>() && !join.is::<NestedLoopJoinExec>() {
            return join;
        }
        let is_partitioned = hash.is_some_and(|it| *it.partition_mode() == PartitionMode::Partitioned);
        let count = if is_partitioned { join.output_partitioning().partition_count() } else { 1 };
        let chosen = (0..count).map(|_| OnceLock::new()).collect();
        Arc::new(SpillingJoinExec { join, chosen, metrics: ExecutionPlanMetricsSet::new() })
    }

    async fn rows(self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (unit, within) = if self.chosen.len() > 1 { (partition, 0) } else { (0, partition) };
        let choose = || {
            // The future must not keep the cell that keeps it.
            let chosen = self.chosen.iter().map(|_| OnceLock::new()).collect();
            let (exec, task) = (SpillingJoinExec { chosen, ..self.clone() }, task.clone());
            async move { exec.choose(unit, &task).await.map_err(Arc::new) }.boxed().shared()
        };
        let plan = self.chosen[unit].get_or_init(choose).clone().await.map_err(DataFusionError::Shared)?;
        match within < plan.output_partitioning().partition_count() {
            true => plan.execute(within, task),
            false => Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::empty()))),
        }
    }

    async fn choose(&self, unit: usize, task: &Arc<TaskContext>) -> Result<Plan> {
        let bytes_max =
            build_bytes_max(budget_of(task.memory_pool()).spill_limit_bytes()) / self.chosen.len();
        let metrics = SpillMetrics::new(&self.metrics, unit);
        let divider = Divider { what: "the rows of a join", bytes_max, task: task.clone(), metrics };
        let build = self.join.children()[0].execute(unit, task.clone())?;
        let (build, fits) = divider.measured(build.boxed()).await?;
        if let Some(cross) = self.join.downcast_ref::<CrossJoinExec>() {
            return match fits {
                true => self.cross_join(cross, build.try_collect().await?, &divider),
                false => self.large_cross_join(cross, build, &divider).await,
            };
        }
        if let Some(looped) = self.join.downcast_ref::<NestedLoopJoinExec>() {
            return self.nested_loop(looped, build, fits, divider).await;
        }
        let hash: &HashJoinExec =
            self.join.downcast_ref().ok_or_else(|| internal_datafusion_err!("only hash joins spill"))?;
        let probe = match self.chosen.len() {
            1 => hash.right().clone(),
            _ => of_stream(hash.right().execute(unit, task.clone())?.boxed(), hash.right()),
        };
        if fits {
            let sides = vec![of_stream(build, hash.left()), probe];
            let join = hash.builder().reset_state().with_partition_mode(PartitionMode::CollectLeft);
            return join.with_new_children(sides)?.build_exec();
        }
        let partitioning = probe.output_partitioning().partition_count();
        let probe = CoalescePartitionsExec::new(probe).execute(0, task.clone())?.boxed();
        let (join, build, probe) = match hash.null_aware {
            true => super::not_in::as_anti_join(hash, build, probe, task).await?,
            false => (self.join.clone(), build, probe),
        };
        let join = PartitionedJoin { join, divider };
        let rows = without_promises(join.rows(build, probe), self.schema());
        self.with_promises_kept(rows, partitioning)
    }

    async fn nested_loop(
        &self,
        planned: &NestedLoopJoinExec,
        mut left: Batches,
        fits: bool,
        divider: Divider,
    ) -> Result<Plan> {
        let mut row_in = RowIn::of(planned);
        if fits && row_in.is_some() {
            let batches: Vec<_> = left.try_collect().await?;
            row_in = row_in
                .filter(|_| batches.iter().map(|rows| rows.num_rows()).sum::<usize>() > LOOPED_ROWS_MAX);
            left = stream::iter(batches).map(Ok).boxed();
        }
        let partitions = planned.right().output_partitioning().partition_count();
        if fits && row_in.is_none() {
            if let Some(condition) = first_match::condition(planned) {
                let join = FirstMatch::new(planned, condition.clone(), left, divider.task).await?;
                return match outer_side(*planned.join_type()) {
                    0 => self.with_promises_kept(join.left_rows().await?, partitions),
                    _ => join.right_rows(),
                };
            }
            let sides = vec![of_stream(left, planned.left()), planned.right().clone()];
            return replace_children_if_necessary(self.join.clone().reset_state()?, sides);
        }
        let right =
            CoalescePartitionsExec::new(planned.right().clone()).execute(0, divider.task.clone())?.boxed();
        let join = BlockLoop::of(planned, divider);
        let (outer, inner) = if outer_side(join.kind) == 0 { (left, right) } else { (right, left) };
        let rows = match row_in {
            Some(row_in) => row_in.rows(join, outer, inner).await?,
            None => join.rows(outer, inner).await?,
        };
        self.with_promises_kept(without_promises(rows, self.schema()), partitions)
    }

    /// A cross join copies each left row for a whole batch of right rows, so long left rows need small batches.
    fn cross_join(&self, cross: &CrossJoinExec, left: Vec<RecordBatch>, divider: &Divider) -> Result<Plan> {
        let batch_rows = (divider.bytes_max.min(COPIED_BYTES_MAX) / longest_row(&left).max(1)).max(1);
        let left = of_stream(stream::iter(left).map(Ok).boxed(), cross.left());
        if batch_rows >= BATCH_ROWS {
            return Ok(Arc::new(CrossJoinExec::new(left, cross.right().clone())));
        }
        let right = CoalescePartitionsExec::new(cross.right().clone()).execute(0, divider.task.clone())?;
        let right = without_promises(cut(right.boxed(), batch_rows), cross.right().schema());
        self.with_promises_kept(
            Arc::new(CrossJoinExec::new(left, right)),
            cross.right().output_partitioning().partition_count(),
        )
    }

    /// Swaps the sides if the right one fits in memory. If neither does, only a limit can end the join in any reasonable time.
    async fn large_cross_join(
        &self,
        cross: &CrossJoinExec,
        left: Batches,
        divider: &Divider,
    ) -> Result<Plan> {
        let right = CoalescePartitionsExec::new(cross.right().clone()).execute(0, divider.task.clone())?;
        let (right, fits) = divider.measured(right.boxed()).await?;
        let join = CrossJoinExec::new(
            without_promises(left, cross.left().schema()),
            without_promises(right, cross.right().schema()),
        );
        let join = if fits { joins_keeping_labels(join.swap_inputs()?)? } else { Arc::new(join) };
        self.with_promises_kept(join, cross.right().output_partitioning().partition_count())
    }

    fn with_promises_kept(&self, mut rows: Plan, partitions: usize) -> Result<Plan> {
        if let by_hash @ Partitioning::Hash(keys, _) = self.join.output_partitioning()
            && partitions > 1
            // No operator can rely on a key that a projection has dropped.
            && keys.iter().all(|key| matches!(key.exists(|it| Ok(it.is::<UnKnownColumn>())), Ok(false)))
        {
            rows = Arc::new(RepartitionExec::try_new(rows, by_hash.clone())?);
        }
        Ok(match self.join.output_ordering() {
            Some(order) => Arc::new(SortExec::new(order.clone(), rows).with_preserve_partitioning(true)),
            None => rows,
        })
    }
}

impl DisplayAs for SpillingJoinExec {
    fn fmt_as(&self, style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join.fmt_as(style, f)
    }
}

impl ExecutionPlan for SpillingJoinExec {
    fn name(&self) -> &str {
        SPILLING_JOIN
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.join.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.join.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        replace_children_if_necessary(self.join.clone(), children).map(SpillingJoinExec::over)
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = stream::once(self.clone().rows(partition, task)).try_flatten();
        let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));
        Ok(Box::pin(LimitStream::new(rows, 0, self.fetch(), BaselineMetrics::new(&self.metrics, partition))))
    }

    fn fetch(&self) -> Option<usize> {
        self.join.fetch()
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.join.child_stats_requests(partition)
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        self.join.statistics_from_inputs(inputs, args)
    }
}
