//! The join that reads only those inner rows that can have a partner. It stands in for one of DataFusion's joins, and chooses its
//! method while it runs, when the outer rows are known:
//!
//! 1. An index nested loop (`pairs.rs`), if the inner side is a table and that costs less than reading the table.
//! 2. The hash join, with the inner scans confined to the outer side's keys (`access.rs`), if the outer rows are few.
//! 3. DataFusion's join as it is, or with its sides exchanged if the outer side has turned out to be the larger one.

mod access;
mod pairs;

pub(super) use access::Access;
pub(crate) use access::table_below;

use super::Join;
use crate::context::{Statement, running_statement};
use crate::memory::budget_of;
use crate::operators::found_rows::{followed_by, in_memory};
use crate::plan_nodes::{Expression, Plan};
use crate::scan::{CollectionScanExec, FOUND_AT_ONCE_MAX};
use crate::spill::collected_values::sides_with_collected;
use crate::spill::first_partner;
use crate::spill::join::{SpillingJoinExec, build_bytes_max};
use arrow::array::Array;
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet,
};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::statistics::{ChildStats, StatisticsArgs};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
    execute_stream, replace_children_if_necessary,
};
use futures::channel::oneshot;
use futures::future::Shared;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use pairs::{Pairing, Pairs, Pending, Step};
use parking_lot::Mutex;
use quiver_base::batch_bytes;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

/// The keys of up to this many outer rows are always passed to the inner scans.
pub(crate) const FEW_KEYS: usize = 1_000;
/// More keys are passed if the inner table has this many rows for each.
pub(crate) const ROWS_PER_KEY: usize = 16;
/// An outer side of up to this many rows is kept in memory, however small the inner side is.
const KEPT_ROWS_MIN: usize = 65_536;
/// The cost and the bytes of a loop that may run inline.
const INLINE_COST_MAX: usize = 200_000;
const INLINE_BYTES_MAX: usize = 4 << 20;

/// The cost of running a statement again as a stream, because the inner side of its join is too large to be read inline.
const RESTART_COST: usize = 60_000;

/// The most loops that a recursion keeps open. Some operators make new joins in each step.
const OPEN_LOOPS_MAX: usize = 8;

/// The inline loops that keep their filter and their indexes from one step of a recursion to the next, each with its join.
#[derive(Default)]
pub(crate) struct OpenLoops(Mutex<Vec<(Plan, Pairs)>>);

type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The rule that introduces index joins. It runs on the finished plan, so that all other rules see DataFusion's joins.
#[derive(Debug)]
pub(crate) struct IndexJoins;

impl PhysicalOptimizerRule for IndexJoins {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(with_index).data()
    }

    fn name(&self) -> &str {
        "index_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn with_index(node: Plan) -> Result<Transformed<Plan>> {
    let join = Join::of(&node).filter(|join| join.left.output_partitioning().partition_count() == 1);
    let Some((mut access, join)) = join.and_then(|join| Access::of(&join).zip(Some(join))) else {
        return Ok(Transformed::no(node));
    };
    access.condition = access.condition.filter(|_| promises_nothing(&node));
    let is_collected = |hash: &HashJoinExec| *hash.partition_mode() == PartitionMode::CollectLeft;
    if !node.downcast_ref().map_or(access.condition.is_some(), is_collected) {
        return Ok(Transformed::no(node));
    }
    let plan = replace_children_if_necessary(node, vec![join.left.clone(), access.marked(&join)?])?;
    Ok(Transformed::yes(IndexJoinExec::over(plan, Arc::new(Pairing::new(join, access)))))
}

/// A join one of whose sides has been confined to a few keys. If that is its right side, and an index finds the rows of the left one,
/// the sides are exchanged.
fn led_by(join: Plan, side: usize) -> Result<Plan> {
    let plain = access::plain_join(&join);
    let has_index = |parts: Join| Access::of(&parts.swapped()).is_some_and(|access| access.has_index);
    let may_swap = |hash: &&HashJoinExec| {
        hash.join_type().supports_swap() && hash.fetch().is_none() && promises_nothing(plain)
    };
    let hash = plain.downcast_ref().filter(|_| side == 1).filter(may_swap);
    let Some(hash) = hash.filter(|_| Join::of(plain).is_some_and(has_index)) else { return Ok(join) };
    let sides =
        vec![hash.left().clone(), Arc::new(CoalescePartitionsExec::new(hash.right().clone())) as Plan];
    let swapped = hash
        .builder()
        .reset_state()
        .with_new_children(sides)?
        .build()?
        .swap_inputs(PartitionMode::CollectLeft)?;
    // The new join may stand below a projection.
    let indexed =
        if swapped.is::<HashJoinExec>() { with_index(swapped)? } else { swapped.map_children(with_index)? };
    // The operators above have been planned for the join's number of partitions.
    Ok(match join.output_partitioning().partition_count() {
        _ if !indexed.transformed => join,
        1 => Arc::new(CoalescePartitionsExec::new(indexed.data)),
        count => Arc::new(RepartitionExec::try_new(indexed.data, Partitioning::RoundRobinBatch(count))?),
    })
}

/// Whether a join may return its rows in any order and in any partition.
fn promises_nothing(join: &Plan) -> bool {
    let partitioning = join.output_partitioning();
    join.output_ordering().is_none()
        && (partitioning.partition_count() == 1
            || matches!(partitioning, Partitioning::UnknownPartitioning(_)))
}

/// The index join operator. The first partition that is polled reads the outer side and runs the loop. If it falls back to
/// another join method, it passes that join to the other partitions.
#[derive(Clone, Debug)]
pub(crate) struct IndexJoinExec {
    /// The join that this operator replaces. Only copies of it are executed.
    pub(crate) join: Plan,
    pairing: Arc<Pairing>,
    sender: Arc<Mutex<Option<oneshot::Sender<Plan>>>>,
    receiver: Shared<oneshot::Receiver<Plan>>,
    /// The partitions that have been executed. A second execution would find the outer side gone.
    executed: Arc<Mutex<HashSet<usize>>>,
    metrics: ExecutionPlanMetricsSet,
}

impl IndexJoinExec {
    fn over(join: Plan, pairing: Arc<Pairing>) -> Plan {
        let (sender, receiver) = oneshot::channel();
        let (sender, receiver) = (Arc::new(Mutex::new(Some(sender))), receiver.shared());
        Arc::new(IndexJoinExec {
            join,
            pairing,
            sender,
            receiver,
            executed: Arc::default(),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// The result for these outer rows, if a short loop finds it without waiting for the network.
    pub(crate) fn loop_inline(
        &self,
        outer: &[RecordBatch],
        statement: Arc<dyn Statement>,
        open: Option<&OpenLoops>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let mut open = open.map(|open| open.0.lock());
        let known = open
            .as_mut()
            .and_then(|open| open.extract_if(.., |(join, _)| Arc::ptr_eq(join, &self.join)).next());
        let pairs = match known {
            Some((_, pairs)) => Some(pairs.restarted()),
            None => Pairs::open(self, statement)?.filter(|pairs| pairs.scan.is_local()).map(|mut pairs| {
                let is_large = pairs.scan.cost_of_whole_scan() > FOUND_AT_ONCE_MAX;
                let cost = pairs.budget.map(|cost| cost + if is_large { RESTART_COST } else { 0 });
                pairs.budget = Some(cost.map_or(INLINE_COST_MAX, |cost| cost.min(INLINE_COST_MAX)));
                pairs
            }),
        };
        let Some(mut pairs) = pairs else { return Ok(None) };
        outer.iter().for_each(|batch| pairs.pending.push_back(batch.clone()));
        pairs.pending.is_complete = true;
        let (mut found, mut bytes) = (Vec::new(), 0);
        while bytes <= INLINE_BYTES_MAX && pairs.scan.spent <= INLINE_COST_MAX {
            match pairs.step()? {
                Step::Rows(rows) => {
                    bytes += batch_bytes(&rows);
                    found.push(rows);
                }
                Step::NeedsRows => {
                    if let Some(mut open) = open.filter(|open| open.len() < OPEN_LOOPS_MAX) {
                        open.push((self.join.clone(), pairs));
                    }
                    return Ok(Some(found));
                }
                Step::TooCostly => break,
            }
        }
        Ok(None)
    }

    /// The inner side, confined to the keys of these outer rows if it can be.
    pub(crate) fn inner_for(&self, outer: &[RecordBatch]) -> Result<Plan> {
        let inner = self.children()[1];
        let Some((of_outer, key)) = self.pairing.access.key.map(|at| &self.pairing.join.on[at]) else {
            return Ok(inner.clone());
        };
        let empty = outer.is_empty().then(|| RecordBatch::new_empty(self.children()[0].schema()));
        let values =
            outer.iter().chain(&empty).map(|rows| of_outer.evaluate(rows)?.into_array(rows.num_rows()));
        let values = values.collect::<Result<Vec<_>>>()?;
        access::with_partners_of(
            inner,
            key,
            &concat(&values.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?,
            led_by,
        )
    }

    /// The rows of the inner side's tables when the join was planned.
    fn inner_table_rows(&self) -> Result<usize> {
        let mut rows = 0;
        self.children()[1].apply(|node| {
            rows += node.downcast_ref().and_then(CollectionScanExec::table_rows).unwrap_or(0) as usize;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(rows)
    }

    async fn partition(self, partition: usize, task: Arc<TaskContext>) -> Result<Batches> {
        let Some(sender) = self.sender.lock().take() else {
            return match self.receiver.await {
                Ok(join) => Ok(join.execute(partition, task)?.boxed()),
                Err(_) => Ok(stream::empty().boxed()),
            };
        };
        let mut pairs = Pairs::open(&self, running_statement(&task)?)?;
        pairs.iter_mut().for_each(|pairs| pairs.scan.measure());
        let outer = self.children()[0].execute(0, task.clone())?;
        let memory = MemoryConsumer::new("IndexJoin").register(task.memory_pool());
        let driver = Box::new(Driver { exec: self, partition, task, outer, memory, sender, pairs });
        Ok(stream::try_unfold(Some(driver), Driver::next).try_flatten().boxed())
    }
}

/// The state of the partition that reads the outer side.
struct Driver {
    exec: IndexJoinExec,
    partition: usize,
    task: Arc<TaskContext>,
    outer: SendableRecordBatchStream,
    memory: MemoryReservation,
    sender: oneshot::Sender<Plan>,
    pairs: Option<Pairs>,
}

impl Driver {
    /// The next batch of the loop, or all rows of the join that follows it.
    async fn next(driver: Option<Box<Driver>>) -> Result<Option<(Batches, Option<Box<Driver>>)>> {
        let Some(mut driver) = driver else { return Ok(None) };
        let mut pending = Pending::default();
        while let Some(mut pairs) = driver.pairs.take().map(Box::new) {
            if pairs.pending.batches.is_empty() && !pairs.pending.is_complete {
                driver.memory.try_resize(pairs.returned.len() * 32)?;
                driver.read(&mut pairs.pending).await?;
            }
            let stepped = SpawnedTask::spawn_blocking(move || (pairs.step(), pairs)).join_unwind().await;
            let (step, mut pairs) =
                stepped.map_err(|cause| DataFusionError::ExecutionJoin(Box::new(cause)))?;
            match step? {
                Step::Rows(rows) => {
                    driver.pairs = Some(*pairs);
                    return Ok(Some((stream::iter([Ok(rows)]).boxed(), Some(driver))));
                }
                Step::NeedsRows if pairs.pending.is_complete => return Ok(None),
                Step::NeedsRows if pairs.pending.batches.is_empty() => driver.pairs = Some(*pairs),
                Step::NeedsRows => {
                    driver.read(&mut pairs.pending).await?;
                    driver.pairs = Some(*pairs);
                }
                Step::TooCostly => pending = pairs.pending,
            }
        }
        Ok(Some((driver.whole_join(pending).await?, None)))
    }

    async fn read(&mut self, pending: &mut Pending) -> Result<()> {
        let batch = self.outer.try_next().await?;
        pending.is_complete = batch.is_none();
        self.memory.try_grow(batch.as_ref().map_or(0, batch_bytes))?;
        batch.into_iter().for_each(|batch| pending.push_back(batch));
        Ok(())
    }

    /// Joins the pending rows and the rest of the outer side.
    async fn whole_join(mut self: Box<Self>, mut pending: Pending) -> Result<Batches> {
        let inner_rows = self.exec.inner_table_rows()?;
        let bytes_max = build_bytes_max(budget_of(self.task.memory_pool()).spill_limit_bytes()) / 2;
        while !pending.is_complete
            && pending.rows <= inner_rows.max(KEPT_ROWS_MIN)
            && self.memory.size() <= bytes_max
        {
            self.read(&mut pending).await?;
        }
        let Driver { exec, partition, task, outer, sender, .. } = *self;
        MetricBuilder::new(&exec.metrics).counter("rows_without_index", partition).add(pending.rows);
        let (sides, rows) = (exec.children(), Vec::from(pending.batches));
        let mut inner = sides[1].clone();
        if pending.is_complete && pending.rows <= FEW_KEYS.max(inner_rows / ROWS_PER_KEY) {
            inner = exec.inner_for(&rows)?;
        }
        let outer =
            if pending.is_complete { in_memory(rows, sides[0]) } else { followed_by(rows, outer, sides[0]) };
        let [of_outer, of_inner] = sides_with_collected(&exec.join);
        let is_larger = !pending.is_complete && pending.rows > inner_rows;
        let may_swap =
            |hash: &&HashJoinExec| promises_nothing(&exec.join) && hash.join_type().supports_swap();
        if let Some(hash) = exec.join.downcast_ref().filter(|_| is_larger).filter(may_swap) {
            let sides = vec![outer, Arc::new(CoalescePartitionsExec::new(inner)) as Plan];
            let join = hash.builder().reset_state().with_new_children(sides)?.build()?;
            return Ok(execute_stream(
                spilling(join.swap_inputs(PartitionMode::CollectLeft)?, [of_inner, of_outer])?,
                task,
            )?
            .boxed());
        }
        let join = replace_children_if_necessary(exec.join.clone().reset_state()?, vec![outer, inner])?;
        let has_needless_pairs = join.downcast_ref().and_then(first_partner::condition).is_some();
        let join = match pending.is_complete && !of_outer && !of_inner && !has_needless_pairs {
            true => join,
            false => SpillingJoinExec::with_collected([of_outer, of_inner], join),
        };
        // The send fails if no other partition is waiting, which is fine.
        drop(sender.send(join.clone()));
        Ok(join.execute(partition, task)?.boxed())
    }
}

/// A join with exchanged sides, which may stand below a projection, as one that can spill.
fn spilling(swapped: Plan, has_collected: [bool; 2]) -> Result<Plan> {
    let over = |join| SpillingJoinExec::with_collected(has_collected, join);
    match swapped.is::<HashJoinExec>() {
        true => Ok(over(swapped)),
        false => swapped.map_children(|join| Ok(Transformed::yes(over(join)))).data(),
    }
}

impl DisplayAs for IndexJoinExec {
    fn fmt_as(&self, style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = fmt::from_fn(|f| self.join.fmt_as(style, f)).to_string();
        match text.split_once(": ").filter(|_| self.pairing.access.condition.is_some()) {
            Some((_, details)) => write!(f, "IndexJoinExec: {details}"),
            None => f.write_str(&text),
        }
    }
}

impl ExecutionPlan for IndexJoinExec {
    fn name(&self) -> &str {
        "IndexJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.join.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.join.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(IndexJoinExec::over(
            replace_children_if_necessary(self.join.clone(), children)?,
            self.pairing.clone(),
        ))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if !self.executed.lock().insert(partition) {
            return internal_err!("a join was executed twice without being reset");
        }
        let rows = stream::once(self.clone().partition(partition, task)).try_flatten();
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
