//! A hash join that reads its build side before it chooses its method. If the rows fit in memory, DataFusion's join runs as it was
//! planned. Otherwise both sides are joined in parts, and the order and the partitioning that the plan has promised are restored.
//! A cross join has no keys to divide its rows by, and keeps its other side in memory instead. A nested loop runs in blocks.

use super::collected_values::{batch_rows, sides_with_collected, with_first_rows};
use super::first_match::{self, FirstMatch};
use super::first_partner::{self, FirstPartner};
use super::nested_loop::{BlockLoop, outer_side};
use super::partitioned_join::PartitionedJoin;
use super::parts::Divider;
use super::row_in::RowIn;
use super::small_batches::{self, cut};
use super::stand_in::Batches;
use super::widths::longest_row;
use crate::context::{BATCH_ROWS, with_config};
use crate::memory::budget_of;
use crate::operators::found_rows::{in_memory, of_stream, without_promises};
use crate::plan_nodes::{Expression, Plan, SPILLING_JOIN};
use crate::workarounds::item_labels::joins_keeping_labels;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_datafusion_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::UnKnownColumn;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, SpillMetrics,
};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
    replace_children_if_necessary,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The rows of a build side take at most this share of the memory limit. The join copies them once, and adds its hash table.
const BUILD_SHARE: usize = 8;
/// With up to this many left rows, the planned loop is quicker than [`RowIn`], and returns its first rows sooner.
pub(super) const LOOPED_ROWS_MAX: usize = 64;

/// The most bytes that the copies of one row take in a batch of a cross join.
const COPIED_BYTES_MAX: usize = 16 << 20;

/// The largest build side that is joined in memory, in bytes.
pub(crate) fn build_bytes_max(limit_bytes: usize) -> usize {
    limit_bytes / BUILD_SHARE
}

/// Gives the chosen plan, or the error that all partitions report. Any partition can drive it, so none depends on another being read.
type Choice = OnceLock<Shared<BoxFuture<'static, Result<Chosen, Arc<DataFusionError>>>>>;

/// A plan, with the size of its batches if they must be smaller than those of the run.
type Chosen = (Plan, Option<usize>);

/// The operator. It can be executed once.
#[derive(Clone, Debug)]
pub(crate) struct SpillingJoinExec {
    /// The join that it stands in for.
    pub(crate) join: Plan,
    /// The plans that run instead: one for all partitions, or one for each if both sides are partitioned by their keys.
    chosen: Arc<[Choice]>,
    /// For each side, whether it may have collected values.
    has_collected: [bool; 2],
    metrics: ExecutionPlanMetricsSet,
}

impl SpillingJoinExec {
    /// Other joins stay as they are. So does a correlated NOT IN, for which the NULLs that count differ from row to row.
    pub(crate) fn over(join: Plan) -> Plan {
        Self::with_collected(sides_with_collected(&join), join)
    }

    /// As [`Self::over`], for a join whose sides no longer show whether they have collected values.
    pub(crate) fn with_collected(has_collected: [bool; 2], join: Plan) -> Plan {
        let hash = join.downcast_ref::<HashJoinExec>().filter(|it| !it.null_aware || it.filter().is_none());
        if hash.is_none() && !join.is::<CrossJoinExec>() && !join.is::<NestedLoopJoinExec>() {
            return join;
        }
        let is_partitioned = hash.is_some_and(|it| *it.partition_mode() == PartitionMode::Partitioned);
        let count = if is_partitioned { join.output_partitioning().partition_count() } else { 1 };
        let chosen = (0..count).map(|_| OnceLock::new()).collect();
        Arc::new(SpillingJoinExec { join, chosen, has_collected, metrics: ExecutionPlanMetricsSet::new() })
    }

    async fn rows(self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (unit, within) = if self.chosen.len() > 1 { (partition, 0) } else { (0, partition) };
        let choose = || {
            // The future must not keep the cell that keeps it.
            let chosen = self.chosen.iter().map(|_| OnceLock::new()).collect();
            let (exec, task) = (SpillingJoinExec { chosen, ..self.clone() }, task.clone());
            async move { exec.choose(unit, &task).await.map_err(Arc::new) }.boxed().shared()
        };
        let (plan, rows) =
            self.chosen[unit].get_or_init(choose).clone().await.map_err(DataFusionError::Shared)?;
        let task = rows.map_or(task.clone(), |rows| {
            with_config(&task, task.session_config().clone().with_batch_size(rows))
        });
        match within < plan.output_partitioning().partition_count() {
            true => plan.execute(within, task),
            false => Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::empty()))),
        }
    }

    async fn choose(&self, unit: usize, task: &Arc<TaskContext>) -> Result<Chosen> {
        let bytes_max =
            build_bytes_max(budget_of(task.memory_pool()).spill_limit_bytes()) / self.chosen.len();
        let metrics = SpillMetrics::new(&self.metrics, unit);
        let divider = Divider { what: "the rows of a join", bytes_max, task: task.clone(), metrics };
        let build = self.join.children()[0].execute(unit, task.clone())?;
        let (build, fits) = divider.measured(build.boxed()).await?;
        if let Some(cross) = self.join.downcast_ref::<CrossJoinExec>() {
            let join = match fits {
                true => self.cross_join(cross, build.try_collect().await?, &divider),
                false => self.large_cross_join(cross, build, &divider).await,
            };
            return Ok((join?, None));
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
            let left: Vec<RecordBatch> = build.try_collect().await?;
            if let Some(condition) =
                first_partner::condition(hash).filter(|_| self.has_collected == [false; 2])
                && first_partner::has_equal_keys(hash, &left)?
            {
                return Ok((
                    self.to_first_partner(hash, condition.clone(), left, probe, &divider).await?,
                    None,
                ));
            }
            let (sides, rows) = self.measured(stream::iter(left).map(Ok).boxed(), probe, &divider).await?;
            let join = hash.builder().reset_state().with_partition_mode(PartitionMode::CollectLeft);
            return Ok((join.with_new_children(sides)?.build_exec()?, rows));
        }
        let partitioning = probe.output_partitioning().partition_count();
        let probe = CoalescePartitionsExec::new(probe).execute(0, task.clone())?.boxed();
        let (join, build, probe) = match hash.null_aware {
            true => super::not_in::as_anti_join(hash, build, probe, task).await?,
            false => (self.join.clone(), build, probe),
        };
        let join = PartitionedJoin { join, divider };
        let rows = without_promises(join.rows(build, probe), self.schema());
        Ok((self.with_promises_kept(rows, partitioning)?, None))
    }

    /// A join that stops at the first match of each outer row, if its inner side fits in memory.
    async fn to_first_partner(
        &self,
        hash: &HashJoinExec,
        condition: JoinFilter,
        left: Vec<RecordBatch>,
        right: Plan,
        divider: &Divider,
    ) -> Result<Plan> {
        let (task, partitions) = (&divider.task, right.output_partitioning().partition_count());
        if outer_side(*hash.join_type()) == 1 {
            let join = FirstPartner::new(hash, condition, left, task)?;
            let partition = |at| {
                let (right, task) = (right.clone(), task.clone());
                let outer = stream::once(async move { right.execute(at, task) }).try_flatten();
                without_promises(join.clone().rows(outer.boxed()), self.schema())
            };
            return UnionExec::try_new((0..partitions).map(partition).collect());
        }
        let (inner, fits) =
            divider.measured(CoalescePartitionsExec::new(right).execute(0, task.clone())?.boxed()).await?;
        let rows = match fits {
            true => {
                let join = FirstPartner::new(hash, condition, inner.try_collect().await?, task)?;
                without_promises(join.rows(stream::iter(left).map(Ok).boxed()), self.schema())
            }
            false => {
                let sides =
                    vec![in_memory(left, hash.left()), without_promises(inner, hash.right().schema())];
                let join = hash.builder().reset_state().with_partition_mode(PartitionMode::CollectLeft);
                join.with_new_children(sides)?.build_exec()?
            }
        };
        self.with_promises_kept(rows, partitions)
    }

    /// The two sides of a join whose left one fits in memory, and the size of its batches if collected values are long.
    async fn measured(
        &self,
        left: Batches,
        right: Plan,
        divider: &Divider,
    ) -> Result<(Vec<Plan>, Option<usize>)> {
        let planned = self.join.children()[0];
        if self.has_collected == [false; 2] {
            return Ok((vec![of_stream(left, planned), right], None));
        }
        let left: Vec<RecordBatch> = left.try_collect().await?;
        let size = divider.task.session_config().batch_size();
        let fitting = |side: usize, rows: &[RecordBatch]| match self.has_collected[side] {
            true => batch_rows(rows, divider.bytes_max),
            false => size,
        };
        let rows = fitting(0, &left);
        if left.iter().all(|rows| rows.num_rows() == 0) || !self.has_collected[1] && rows >= size {
            return Ok((vec![in_memory(left, planned), right], None));
        }
        // The right side begins here, so that it keeps the batches of the run.
        let (right, first) = with_first_rows(&right, &divider.task).await?;
        let rows = rows.min(fitting(1, &first));
        Ok((vec![in_memory(left, planned), right], (rows < size).then_some(rows)))
    }

    async fn nested_loop(
        &self,
        planned: &NestedLoopJoinExec,
        mut left: Batches,
        fits: bool,
        divider: Divider,
    ) -> Result<Chosen> {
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
                let join = match outer_side(*planned.join_type()) {
                    0 => self.with_promises_kept(join.left_rows().await?, partitions),
                    _ => join.right_rows(),
                };
                return Ok((join?, None));
            }
            let (mut sides, rows) = self.measured(left, planned.right().clone(), &divider).await?;
            // The loop copies a left row for a whole batch of right rows.
            if rows.is_some() {
                sides[1] = small_batches::of(sides[1].clone());
            }
            return Ok((replace_children_if_necessary(self.join.clone().reset_state()?, sides)?, rows));
        }
        let right =
            CoalescePartitionsExec::new(planned.right().clone()).execute(0, divider.task.clone())?.boxed();
        let join = BlockLoop::of(planned, divider);
        let (outer, inner) = if outer_side(join.kind) == 0 { (left, right) } else { (right, left) };
        let rows = match row_in {
            Some(row_in) => row_in.rows(join, outer, inner).await?,
            None => join.rows(outer, inner).await?,
        };
        Ok((self.with_promises_kept(without_promises(rows, self.schema()), partitions)?, None))
    }

    /// A cross join copies each left row for a whole batch of right rows, so long left rows need small batches.
    fn cross_join(&self, cross: &CrossJoinExec, left: Vec<RecordBatch>, divider: &Divider) -> Result<Plan> {
        let batch_rows = (divider.bytes_max.min(COPIED_BYTES_MAX)
            / left.iter().map(longest_row).max().unwrap_or(0).max(1))
        .max(1);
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
        Ok(Self::with_collected(
            self.has_collected,
            replace_children_if_necessary(self.join.clone(), children)?,
        ))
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
