//! Guards the input of a broadcast. datafusion-distributed keeps all broadcast rows in memory, however many they are, and takes a panic in
//! their input for the end of the rows.

use crate::plan_nodes::{Expression, Plan};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{internal_datafusion_err, internal_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::StreamExt;
use quiver_base::{Error, SqlState, batch_bytes};
use quiver_types::to_datafusion;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

/// Returns the rows of its input, and fails with 54000 if they are too many to broadcast.
#[derive(Debug)]
pub(super) struct BroadcastLimitExec {
    pub(super) input: Plan,
    pub(super) bytes_max: usize,
}

impl DisplayAs for BroadcastLimitExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BroadcastLimitExec: bytes={}", self.bytes_max)
    }
}

impl ExecutionPlan for BroadcastLimitExec {
    fn name(&self) -> &str {
        "BroadcastLimitExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        match <[Plan; 1]>::try_from(children) {
            Ok([input]) => Ok(Arc::new(BroadcastLimitExec { input, bytes_max: self.bytes_max })),
            Err(_) => internal_err!("BroadcastLimitExec has one child"),
        }
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut room = self.bytes_max;
        let batches =
            AssertUnwindSafe(self.input.execute(partition, task)?).catch_unwind().map(move |batch| {
                let batch = batch.map_err(|_| internal_datafusion_err!("a task panicked"))??;
                room = room.checked_sub(batch_bytes(&batch)).ok_or_else(|| {
                    let message = "the build side of a join is too large to broadcast";
                    to_datafusion(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
                })?;
                Ok(batch)
            });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
