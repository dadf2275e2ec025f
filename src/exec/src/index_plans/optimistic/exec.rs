//! The operator: runs attempts with more and more rows, and the complete query if these have too few results.

use super::ROWS_PER_RESULT;
use crate::index_plans::first_rows::with_first_rows;
use crate::joins::index_join::FEW_KEYS;
use crate::scan::CollectionScanExec;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalExpr,
};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, reset_plan_states};
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning, PlanProperties,
    collect,
};
use futures::TryStreamExt;
use futures::stream::once;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct OptimisticTopKExec {
    pub(crate) attempt: Arc<dyn ExecutionPlan>,
    pub(crate) complete: Arc<dyn ExecutionPlan>,
    pub(crate) fetch: usize,
    /// Runs that begin with the complete query: an earlier one has needed it, and it was over at once.
    skips: Arc<AtomicU32>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl OptimisticTopKExec {
    pub(super) fn new(
        attempt: Arc<dyn ExecutionPlan>,
        complete: Arc<dyn ExecutionPlan>,
        fetch: usize,
    ) -> OptimisticTopKExec {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new_with_orderings(complete.schema(), ordering(&complete)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Final,
            Boundedness::Bounded,
        ));
        let (skips, metrics) = Default::default();
        OptimisticTopKExec { attempt, complete, fetch, skips, properties, metrics }
    }

    /// The rows, if `run` finds those of each plan that is tried.
    pub(crate) fn rows_inline(
        &self,
        run: impl Fn(&Arc<dyn ExecutionPlan>) -> Result<Option<Vec<RecordBatch>>>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        if self.skips.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok() {
            // It may fail on a row that no attempt looks at.
            if let Ok(Some(rows)) = run(&self.complete) {
                return Ok(Some(rows));
            }
            self.skips.store(0, Ordering::Relaxed);
        }
        let mut next = Some(self.first_attempt());
        while let Some(attempt) = next {
            let Some(rows) = run(&attempt.plan)? else { return Ok(None) };
            if count(&rows) >= self.fetch {
                return Ok(Some(rows));
            }
            next = self.next_attempt(&attempt, count(&rows))?;
        }
        let rows = run(&self.complete)?;
        self.skips.store(if rows.is_some() { SKIPS_AFTER_FAILURE } else { 0 }, Ordering::Relaxed);
        Ok(rows)
    }

    /// Rows of the first attempt that has enough.
    async fn attempted(&self, task: Arc<TaskContext>) -> Result<Option<Vec<RecordBatch>>> {
        let tried: Count = MetricBuilder::new(&self.metrics).counter("first_rows_tried", 0);
        let mut next = Some(self.first_attempt());
        while let Some(attempt) = next {
            tried.add(attempt.rows);
            let rows = collect(attempt.plan.clone(), task.clone()).await?;
            if count(&rows) >= self.fetch {
                return Ok(Some(rows));
            }
            next = self.next_attempt(&attempt, count(&rows))?;
        }
        Ok(None)
    }

    fn first_attempt(&self) -> Attempt {
        Attempt {
            plan: self.attempt.clone(),
            rows: self.fetch.saturating_mul(ROWS_PER_RESULT),
            found_before: None,
        }
    }

    /// An attempt with as many rows as the share that found a partner calls for; `None` if the complete query is the better way.
    fn next_attempt(&self, last: &Attempt, found: usize) -> Result<Option<Attempt>> {
        let first = self.first_attempt().rows;
        let growth = first.checked_div(found).unwrap_or(GROWTH_MAX).min(GROWTH_MAX);
        let rows = last.rows.saturating_mul(growth).min(FEW_KEYS);
        // The attempt's limit is told by its number, which the query itself must not have.
        let is_ambiguous = self.complete.exists(|node| Ok(node.fetch() == Some(first)))?;
        if rows <= last.rows || last.found_before == Some(found) || is_ambiguous {
            return Ok(None);
        }
        let mut is_widened = true;
        let wider = self.attempt.clone().transform_up(|node| {
            if node.fetch() != Some(first) {
                return Ok(Transformed::no(node));
            }
            let wider = node.with_fetch(Some(rows));
            is_widened &= wider.is_some();
            Ok(Transformed::yes(wider.unwrap_or(node)))
        });
        let plan = with_first_rows(reset_plan_states(wider.data()?)?)?;
        Ok(is_widened.then_some(Attempt { plan, rows, found_before: Some(found) }))
    }
}

/// Runs without attempts after one whose attempts were lost.
const SKIPS_AFTER_FAILURE: u32 = 16;

/// An attempt has at most so many times the rows of the one before.
const GROWTH_MAX: usize = 12;

/// The query over the first rows of the sorted table.
struct Attempt {
    plan: Arc<dyn ExecutionPlan>,
    /// Of that table.
    rows: usize,
    /// Results of the attempt before.
    found_before: Option<usize>,
}

fn count(rows: &[RecordBatch]) -> usize {
    rows.iter().map(RecordBatch::num_rows).sum()
}

fn ordering(plan: &Arc<dyn ExecutionPlan>) -> Option<LexOrdering> {
    plan.properties().output_ordering().cloned()
}

/// Takes attempts away that would read a whole table for its first rows. Once scans know which rows are needed.
#[derive(Debug)]
pub(crate) struct NoSlowAttempts;

impl PhysicalOptimizerRule for NoSlowAttempts {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        without_slow_attempts(plan)
    }

    fn name(&self) -> &str {
        "no_slow_attempts"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn without_slow_attempts(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let without = |node: Arc<dyn ExecutionPlan>| {
        let Some(top) = node.downcast_ref::<OptimisticTopKExec>() else { return Ok(Transformed::no(node)) };
        let pays = top.attempt.exists(|node| Ok(finds_first(node)))?;
        Ok(if pays { Transformed::no(node) } else { Transformed::yes(top.complete.clone()) })
    };
    plan.transform_up(without).data()
}

/// Whether it has an index that knows the first rows, or takes any.
fn finds_first(plan: &Arc<dyn ExecutionPlan>) -> bool {
    let in_order = |scan: &CollectionScanExec| scan.limit().is_some() || scan.order_index().is_some();
    plan.downcast_ref().is_some_and(in_order)
}

impl DisplayAs for OptimisticTopKExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OptimisticTopK: fetch={}, first rows, then all", self.fetch)
    }
}

impl ExecutionPlan for OptimisticTopKExec {
    fn name(&self) -> &str {
        "OptimisticTopKExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.attempt, &self.complete]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![ordering(&self.complete).map(OrderingRequirements::from); 2]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true; 2]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match <[Arc<dyn ExecutionPlan>; 2]>::try_from(children) {
            Ok([attempt, complete]) => Ok(Arc::new(OptimisticTopKExec::new(attempt, complete, self.fetch))),
            Err(_) => internal_err!("OptimisticTopKExec has two children"),
        }
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let schema: SchemaRef = self.schema();
        let (top, own) = (self.clone(), schema.clone());
        let enough: Count = MetricBuilder::new(&self.metrics).counter("attempts_enough", 0);
        let rows = async move {
            let memory = MemoryConsumer::new("OptimisticTopK").register(task.memory_pool());
            match top.attempted(task.clone()).await? {
                Some(rows) => {
                    enough.add(1);
                    memory.try_grow(rows.iter().map(RecordBatch::get_array_memory_size).sum())?;
                    let rows = MemoryStream::try_new(rows, own, None)?.with_reservation(memory);
                    Ok(Box::pin(rows) as SendableRecordBatchStream)
                }
                None => top.complete.execute(0, task),
            }
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, once(rows).try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
