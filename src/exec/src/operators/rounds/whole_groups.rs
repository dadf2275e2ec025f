//! Drops the last rows of a sorted input, which tie with each other.
//!
//! The candidates of a round are cut off after some number of rows, perhaps among rows with equal keys. If further sort keys or an
//! aggregate tell such rows apart, the round needs all of them or none.

use super::sorted::sort_keys;
use crate::plan_nodes::{Expression, Plan, WHOLE_GROUPS};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{TreeNodeIterator, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning,
    PlanProperties, StatisticsArgs,
};
use futures::{TryStreamExt, stream};
use quiver_base::batch_bytes;
use std::fmt;
use std::sync::Arc;

/// Returns the rows whose keys come before those of the last row.
#[derive(Clone, Debug)]
pub(crate) struct WholeGroupsExec {
    input: Plan,
    order: LexOrdering,
    properties: Arc<PlanProperties>,
}

impl WholeGroupsExec {
    pub(crate) fn new(input: Plan, order: LexOrdering) -> WholeGroupsExec {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Final,
            Boundedness::Bounded,
        ));
        WholeGroupsExec { input, order, properties }
    }

    /// The operator's rows, given all rows of its input.
    pub(crate) fn of_input(&self, mut batches: Vec<RecordBatch>) -> Result<Vec<RecordBatch>> {
        let mut last = None;
        batches.retain(|batch| batch.num_rows() > 0);
        while let Some(batch) = batches.pop() {
            let keys = sort_keys(&self.order, &batch)?;
            let last = last.get_or_insert_with(|| keys.row(batch.num_rows() - 1).data().to_vec());
            let before = keys.iter().take_while(|key| key.data() < last.as_slice()).count();
            if before > 0 {
                batches.push(batch.slice(0, before));
                break;
            }
        }
        Ok(batches)
    }
}

impl DisplayAs for WholeGroupsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WholeGroups: [{}]", self.order)
    }
}

impl ExecutionPlan for WholeGroupsExec {
    fn name(&self) -> &str {
        WHOLE_GROUPS
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![Some(self.order.clone().into())]
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        let Ok([input]) = <[Plan; 1]>::try_from(inputs) else {
            return internal_err!("{WHOLE_GROUPS} has one input");
        };
        Ok(Arc::new(WholeGroupsExec::new(input, self.order.clone())))
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.order.iter().map(|key| &key.expr).apply_until_stop(visit)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(Arc::new(inputs[0].as_ref().clone().to_inexact()))
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let memory = MemoryConsumer::new("WholeGroups").register(task.memory_pool());
        let (operator, mut input) = (self.clone(), self.input.execute(partition, task)?);
        let rows = stream::once(async move {
            let mut batches = Vec::new();
            while let Some(batch) = input.try_next().await? {
                memory.try_grow(batch_bytes(&batch))?;
                batches.push(batch);
            }
            operator.of_input(batches).map(|rows| stream::iter(rows.into_iter().map(Ok)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())))
    }
}
