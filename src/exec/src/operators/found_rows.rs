//! A leaf operator for rows that have been found already, so that one of DataFusion's operators can process them.

use crate::plan_nodes::Plan;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::internal_err;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

/// An operator that returns the rows of a plan, and declares the same properties. The operator above may rely on an order that
/// holds only because two columns are equal or one is constant.
pub(crate) fn in_memory(rows: Vec<RecordBatch>, of: &Plan) -> Plan {
    of_stream(stream::iter(rows.into_iter().map(Ok)).boxed(), of)
}

/// The rows that a plan has returned so far, and then the rest of its stream.
pub(crate) fn followed_by(rows: Vec<RecordBatch>, rest: SendableRecordBatchStream, of: &Plan) -> Plan {
    of_stream(stream::iter(rows.into_iter().map(Ok)).chain(rest).boxed(), of)
}

/// Rows in one partition, of which nothing else is known.
pub(crate) fn without_promises(rows: BoxStream<'static, Result<RecordBatch>>, schema: SchemaRef) -> Plan {
    let promises = EquivalenceProperties::new(schema);
    let one = Partitioning::UnknownPartitioning(1);
    let properties = PlanProperties::new(promises, one, EmissionType::Incremental, Boundedness::Bounded);
    Arc::new(FoundRowsExec { rows: Mutex::new(Some(rows)), properties: Arc::new(properties) })
}

/// The rows of one partition of a plan.
pub(crate) fn of_stream(rows: BoxStream<'static, Result<RecordBatch>>, of: &Plan) -> Plan {
    let properties = match of.output_partitioning().partition_count() {
        1 => of.properties().clone(),
        _ => {
            let mut promises = of.equivalence_properties().clone();
            promises.clear_per_partition_constants();
            let one = Partitioning::UnknownPartitioning(1);
            Arc::new(PlanProperties::new(promises, one, EmissionType::Incremental, Boundedness::Bounded))
        }
    };
    Arc::new(FoundRowsExec { rows: Mutex::new(Some(rows)), properties })
}

/// The operator for rows that have been found. It can be executed only once.
struct FoundRowsExec {
    rows: Mutex<Option<BoxStream<'static, Result<RecordBatch>>>>,
    properties: Arc<PlanProperties>,
}

quiver_base::opaque_debug!(FoundRowsExec);

impl DisplayAs for FoundRowsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for FoundRowsExec {
    fn name(&self) -> &str {
        "FoundRowsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, _task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Some(rows) = self.rows.lock().take() else { return internal_err!("found rows were read twice") };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
