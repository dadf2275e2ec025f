//! Declares the order of rows that need no sort, where DataFusion cannot derive it. The windows, aggregates and merges above
//! were planned for that order, and look it up again when they run.

use crate::plan_nodes::{Expression, IN_ORDER, Plan};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};
use std::fmt;
use std::sync::Arc;

/// Passes on its input, with the properties of the sort that it replaces.
#[derive(Debug)]
pub(crate) struct InOrderExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl InOrderExec {
    /// `input` must have the columns, the partitions and the order of `sort`.
    pub(crate) fn in_place_of(sort: &Plan, input: Plan) -> Plan {
        Arc::new(InOrderExec { input, properties: sort.properties().clone() })
    }
}

impl DisplayAs for InOrderExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(IN_ORDER)
    }
}

impl ExecutionPlan for InOrderExec {
    fn name(&self) -> &str {
        IN_ORDER
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        let Ok([input]) = <[Plan; 1]>::try_from(inputs) else {
            return internal_err!("{IN_ORDER} has one input");
        };
        Ok(Arc::new(InOrderExec { input, properties: self.properties.clone() }))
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
        self.input.execute(partition, task)
    }
}
