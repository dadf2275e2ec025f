//! UNION ALL in the order of its branches. The operator returns one partition after the other, while the next ones are already
//! being computed.

use crate::plan_nodes::{Role, SCALAR_SUBQUERIES, role, runs_on_demand};
use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::Distribution;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements,
    Partitioning, PlanProperties, SendableRecordBatchStream,
};
use futures::{StreamExt, TryStreamExt, stream};
use std::fmt;
use std::sync::Arc;

/// Batches of a branch that may wait while an earlier branch is read.
const BATCHES_AHEAD: usize = 2;

/// Inserts [`AppendExec`] where a union's partitions would otherwise be merged in arrival order.
#[derive(Debug)]
pub(crate) struct UnionsInOrder;

impl PhysicalOptimizerRule for UnionsInOrder {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let changed = plan.transform_up(|node| {
            let Some(merge) = node.downcast_ref::<CoalescePartitionsExec>() else {
                return Ok(Transformed::no(node));
            };
            if !is_union(merge.input()) {
                return Ok(Transformed::no(node));
            }
            let append: Arc<dyn ExecutionPlan> = Arc::new(AppendExec::new(merge.input().clone()));
            Ok(Transformed::yes(match merge.fetch() {
                Some(rows) => Arc::new(GlobalLimitExec::new(append, 0, Some(rows))),
                None => append,
            }))
        })?;
        let plan = changed.data;
        // A query's result is merged when it is run.
        Ok(match plan.output_partitioning().partition_count() > 1 && is_union(&plan) {
            true => Arc::new(AppendExec::new(plan)),
            false => plan,
        })
    }

    fn name(&self) -> &str {
        "unions_in_order"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether a plan returns the partitions of a union, each with its rows in order, or a partial aggregate of each.
/// `array_agg` combines partial aggregates in the order of the partitions.
fn is_union(plan: &Arc<dyn ExecutionPlan>) -> bool {
    if plan.name() == SCALAR_SUBQUERIES {
        // Its other inputs are the subqueries.
        return is_union(plan.children()[0]);
    }
    let collects = |plan: &AggregateExec| *plan.mode() == AggregateMode::Partial;
    let passes_on = matches!(role(plan), Role::Projects | Role::Filters | Role::Passes)
        || plan.is::<LocalLimitExec>()
        || plan.downcast_ref::<AggregateExec>().is_some_and(collects);
    role(plan) == Role::Unites || (passes_on && plan.children().into_iter().all(is_union))
}

/// Concatenates the partitions of its input in order.
#[derive(Debug)]
pub(crate) struct AppendExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl AppendExec {
    fn new(input: Arc<dyn ExecutionPlan>) -> AppendExec {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        AppendExec { input, properties, metrics: ExecutionPlanMetricsSet::new() }
    }
}

impl DisplayAs for AppendExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AppendExec")
    }
}

impl ExecutionPlan for AppendExec {
    fn name(&self) -> &str {
        "AppendExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::UnspecifiedDistribution])
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match children.pop().filter(|_| children.is_empty()) {
            Some(input) => Ok(Arc::new(AppendExec::new(input))),
            None => internal_err!("AppendExec has one child"),
        }
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if partition != 0 {
            return internal_err!("AppendExec has one partition");
        }
        let (input, schema) = (self.input.clone(), self.input.schema());
        let branches = 0..input.output_partitioning().partition_count();
        let concurrency = task.session_config().target_partitions().max(1);
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let batches = if runs_on_demand(&input) {
            // A branch that ran ahead would lock rows that a LIMIT never takes.
            stream::iter(branches)
                .map(move |branch| input.execute(branch, task.clone()))
                .try_flatten()
                .boxed()
        } else {
            // Up to `concurrency` branches run ahead. Dropping a stream stops its branch.
            let begun = stream::iter(branches)
                .map(move |branch| std::future::ready(begin(&input, branch, task.clone())));
            begun.buffered(concurrency).flatten().boxed()
        };
        let batches = batches.inspect_ok(move |batch| metrics.record_output(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

/// Starts a branch in its own task, which runs at most a few batches ahead of its consumer.
fn begin(input: &Arc<dyn ExecutionPlan>, branch: usize, task: Arc<TaskContext>) -> SendableRecordBatchStream {
    let mut running = RecordBatchReceiverStreamBuilder::new(input.schema(), BATCHES_AHEAD);
    let (batches, input) = (running.tx(), input.clone());
    running.spawn(async move {
        let mut rows = input.execute(branch, task)?;
        while let Some(batch) = rows.next().await {
            let failed = batch.is_err();
            if batches.send(batch).await.is_err() || failed {
                break;
            }
        }
        Ok(())
    });
    running.build()
}
