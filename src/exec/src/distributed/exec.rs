//! The gateway's operator for a region that runs on query nodes.

use super::attempts::Job;
use super::ipc::with_schema;
use crate::plan_nodes::{Expression, Plan};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput,
};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
};
use futures::{FutureExt, StreamExt, TryFutureExt};
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::Arc;

/// Runs a region once, and returns its rows in one partition.
#[derive(Debug)]
pub(super) struct SpreadExec {
    job: Arc<Job>,
    /// The stages that EXPLAIN shows. Each attempt builds its own, so only the inputs run as they stand here.
    stages: Plan,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SpreadExec {
    pub(super) fn new(job: Job, stages: Plan) -> SpreadExec {
        let mut promises = job.original.equivalence_properties().clone();
        promises.clear_per_partition_constants();
        let one = Partitioning::UnknownPartitioning(1);
        let properties =
            Arc::new(PlanProperties::new(promises, one, EmissionType::Final, Boundedness::Bounded));
        SpreadExec { job: Arc::new(job), stages, properties, metrics: ExecutionPlanMetricsSet::new() }
    }
}

impl DisplayAs for SpreadExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let segments: usize = self.job.region.scans().map(|(_, rows)| rows.segments()).sum();
        write!(f, "Spread: query_nodes={}, segments={segments}", self.job.nodes.sites().len())?;
        let report = self.job.report.lock();
        if report.repeats > 0 {
            write!(f, ", segments_asked_again={}", report.repeats * segments)?;
        }
        if let Some(failure) = &report.failure {
            write!(f, ", last_failure=\"{failure}\"")?;
        }
        report.nodes.iter().try_for_each(|it| {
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
        vec![&self.stages]
    }

    fn with_new_children(self: Arc<Self>, _children: Vec<Plan>) -> Result<Plan> {
        internal_err!("a plan is not changed once it has been spread")
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (schema, measured) = (self.schema(), BaselineMetrics::new(&self.metrics, partition));
        let batches = self.job.clone().run(task).boxed().try_flatten_stream();
        let batches = batches.map(move |batch| {
            Ok(with_schema(&batch.map_err(to_datafusion)?, &schema)?.record_output(&measured))
        });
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
