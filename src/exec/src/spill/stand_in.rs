//! The operator that takes the place of a planned one, such as a window. It has the plan's inputs and promises, and computes each
//! partition by a method that needs less memory or time.

use super::with_fitting_batches;
use crate::plan_nodes::{Expression, Plan, SMALL_BATCHES, SPILLING_AGGREGATE, SPILLING_WINDOW, windows_of};
use arrow::record_batch::RecordBatch;
use datafusion::common::Statistics;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_plan::coop::{CooperativeExec, make_cooperative};
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput, SpillMetrics,
};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
    replace_children_if_necessary,
};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use std::fmt;
use std::sync::Arc;

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// One partition of an execution.
pub(super) struct Partition {
    pub(super) planned: Plan,
    pub(super) input: SendableRecordBatchStream,
    pub(super) task: Arc<TaskContext>,
    pub(super) spills: SpillMetrics,
}

/// The operator. The planned one must have a single input.
#[derive(Clone)]
pub(super) struct StandInExec {
    planned: Plan,
    method: Arc<dyn Fn(Partition) -> Result<Batches> + Send + Sync>,
    /// Whether the input runs with a batch size for its own rows, which may be much wider than those above.
    fits_input: bool,
    metrics: ExecutionPlanMetricsSet,
}

quiver_base::opaque_debug!(StandInExec);

impl StandInExec {
    pub(super) fn over(
        planned: Plan,
        method: impl Fn(Partition) -> Result<Batches> + Send + Sync + 'static,
    ) -> Plan {
        let (method, metrics) = (Arc::new(method), ExecutionPlanMetricsSet::new());
        Arc::new(StandInExec { planned, method, fits_input: false, metrics })
    }

    /// As [`Self::over`], but the input gets smaller batches than the operators above if its rows are wider.
    pub(super) fn fitting_input(
        planned: Plan,
        method: impl Fn(Partition) -> Result<Batches> + Send + Sync + 'static,
    ) -> Plan {
        let (method, metrics) = (Arc::new(method), ExecutionPlanMetricsSet::new());
        Arc::new(StandInExec { planned, method, fits_input: true, metrics })
    }
}

/// The planned operator whose place this one has taken, or else the operator itself.
pub(crate) fn as_planned(plan: &Plan) -> &Plan {
    plan.downcast_ref::<StandInExec>().map_or(plan, |it| &it.planned)
}

/// The functions of a window. Any other operator has none.
pub(super) fn window_functions(plan: &Plan) -> &[Arc<dyn WindowExpr>] {
    windows_of(plan).unwrap_or_default()
}

impl DisplayAs for StandInExec {
    fn fmt_as(&self, style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |it: &Arc<dyn WindowExpr>| format!("{}, frame: {}", it.name(), it.get_window_frame());
        let functions: Vec<String> = window_functions(&self.planned).iter().map(describe).collect();
        match functions.is_empty() {
            true => self.planned.fmt_as(style, f),
            false => write!(f, "{}: wdw=[{}]", self.planned.name(), functions.join(", ")),
        }
    }
}

impl ExecutionPlan for StandInExec {
    fn name(&self) -> &str {
        match window_functions(&self.planned) {
            [] if self.planned.is::<CooperativeExec>() => SMALL_BATCHES,
            [] if self.planned.is::<SortExec>() || self.planned.is::<ProjectionExec>() => self.planned.name(),
            [] => SPILLING_AGGREGATE,
            _ => SPILLING_WINDOW,
        }
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.planned.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.planned.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let planned = replace_children_if_necessary(self.planned.clone(), children)?;
        Ok(Arc::new(StandInExec {
            planned,
            method: self.method.clone(),
            fits_input: self.fits_input,
            metrics: ExecutionPlanMetricsSet::new(),
        }))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.planned.apply_expressions(f)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let of_input = match self.fits_input {
            true => with_fitting_batches(&self.planned, task.clone()),
            false => task.clone(),
        };
        let input = self.children()[0].execute(partition, of_input)?;
        let spills = SpillMetrics::new(&self.metrics, partition);
        let rows = (self.method)(Partition { planned: self.planned.clone(), input, task, spills })?;
        let measured = BaselineMetrics::new(&self.metrics, partition);
        let rows = rows.map_ok(move |rows| rows.record_output(&measured));
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows))))
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.planned.child_stats_requests(partition)
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        // The limit of a sort is a certain bound. The other operators have only estimates, on which fitting a plan must not rely.
        match self.planned.is::<SortExec>() {
            true => self.planned.statistics_from_inputs(inputs, args),
            false => Ok(Arc::new(Statistics::new_unknown(&self.schema()))),
        }
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
