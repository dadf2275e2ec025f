//! Skips the rows of an `OFFSET` in an ordered index, so that they are neither fetched nor sorted.
//!
//! Only an execution shows whether the index can find the rows, and how many of them it can tell from the page. The operator therefore
//! keeps the ordinary plan as its input, and runs a copy with the scan's rows and the rest of the offset filled in.

use crate::context::{Statement, running_statement};
use crate::operators::rounds::has_volatile;
use crate::plan_nodes::{Expression, INDEX_OFFSET, Plan, Role, role};
use crate::scan::CollectionScanExec;
use datafusion::common::config::ConfigOptions;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::limit::{GlobalLimitExec, LimitStream};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};
use futures::{TryStreamExt, stream};
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::Arc;

/// Fetching fewer rows costs less than copying the plan.
const SKIPPED_ROWS_MIN: usize = 16;
/// A larger offset is skipped on a thread of its own.
const INLINE_ROWS_MAX: usize = 32_768;

/// The rule. It runs on the finished plan, so that all other rules see DataFusion's limit.
#[derive(Debug)]
pub(crate) struct OffsetsByIndex;

impl PhysicalOptimizerRule for OffsetsByIndex {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let rewrite = |node: Plan| {
            let is_page = page_of(&node).is_some_and(|(limit, scan)| {
                limit.skip() >= SKIPPED_ROWS_MIN && scan.order_index().is_some()
            });
            Ok(match is_page && !has_volatile(&node) {
                true => Transformed::yes(IndexOffsetExec::over(node)),
                false => Transformed::no(node),
            })
        };
        plan.transform_up(rewrite).data()
    }

    fn name(&self) -> &str {
        "offsets_by_index"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The limit and the scan of a plan that does nothing but sort the first rows of a table, compute columns, and skip some rows.
fn page_of(plan: &Plan) -> Option<(&GlobalLimitExec, &CollectionScanExec)> {
    let limit = plan.downcast_ref::<GlobalLimitExec>()?;
    // A plan for several pages has limits for the last of them.
    let end = limit.fetch()?.checked_add(limit.skip())?;
    let (mut node, mut is_below_sort) = (limit.input(), false);
    while let [input] = node.children()[..] {
        let keeps_rows = match role(node) {
            Role::Projects | Role::Passes | Role::Moves => true,
            Role::Sorts | Role::Limits => !is_below_sort && !node.is::<GlobalLimitExec>(),
            _ => false,
        };
        if !keeps_rows || node.fetch().is_some_and(|fetch| fetch < end || is_below_sort) {
            return None;
        }
        is_below_sort |= node.is::<SortExec>();
        node = input;
    }
    let scan = node.downcast_ref::<CollectionScanExec>()?;
    (is_below_sort && scan.sorted_rows() >= Some(end)).then_some((limit, scan))
}

/// Returns the rows of its input.
#[derive(Clone, Debug)]
pub(crate) struct IndexOffsetExec {
    input: Plan,
    metrics: ExecutionPlanMetricsSet,
}

impl IndexOffsetExec {
    fn over(input: Plan) -> Plan {
        Arc::new(IndexOffsetExec { input, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// The plan of this execution, if it can be made without a thread of its own.
    pub(crate) fn plan_inline(&self, statement: &dyn Statement) -> Result<Option<Plan>> {
        let Some((limit, scan)) = page_of(&self.input) else { return Ok(None) };
        let is_quick = limit.skip() <= INLINE_ROWS_MAX && scan.is_local(statement).map_err(to_datafusion)?;
        is_quick.then(|| self.plan(statement)).transpose()
    }

    /// The plan of this execution. Blocks.
    fn plan(&self, statement: &dyn Statement) -> Result<Plan> {
        let Some((limit, scan)) = page_of(&self.input) else { return Ok(self.input.clone()) };
        let page = limit.skip()..limit.skip() + limit.fetch().unwrap_or(0);
        let (scan, skipped) = scan.of_page(statement, page).map_err(to_datafusion)?;
        let scan: Plan = Arc::new(scan);
        let rows = limit.input().clone().transform_up(|node| {
            let is_scan = node.is::<CollectionScanExec>();
            Ok(if is_scan { Transformed::yes(scan.clone()) } else { Transformed::no(node) })
        })?;
        Ok(Arc::new(GlobalLimitExec::new(rows.data, limit.skip() - skipped, limit.fetch())))
    }
}

impl DisplayAs for IndexOffsetExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IndexOffset")
    }
}

impl ExecutionPlan for IndexOffsetExec {
    fn name(&self) -> &str {
        INDEX_OFFSET
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        let Ok([input]) = <[Plan; 1]>::try_from(inputs) else {
            return internal_err!("{INDEX_OFFSET} has one input");
        };
        Ok(IndexOffsetExec::over(input))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(inputs[0].clone())
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (operator, statement) = (self.clone(), running_statement(&task)?);
        let rows = stream::once(async move {
            let plan =
                SpawnedTask::spawn_blocking(move || operator.plan(statement.as_ref())).join_unwind().await;
            plan.map_err(|cause| DataFusionError::ExecutionJoin(Box::new(cause)))??.execute(partition, task)
        });
        let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten()));
        Ok(Box::pin(LimitStream::new(rows, 0, None, BaselineMetrics::new(&self.metrics, partition))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
