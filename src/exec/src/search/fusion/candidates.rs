//! Finds the rows that have a rank by any key of `rrf`, for inputs such as joins. Each row before such a row has a rank too, so the
//! window function computes the same scores over these candidates as over all rows.

use super::function::{comparable, ranked_rows};
use super::wants_unranked;
use crate::context::BATCH_ROWS;
use crate::plan_nodes::{Expression, Plan};
use crate::search::exec::properties;
use arrow::array::{BooleanArray, UInt32Array};
use arrow::compute::{concat_batches, filter_record_batch, take_record_batch};
use arrow::record_batch::RecordBatch;
use datafusion::common::internal_err;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, execute_stream,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::batch_bytes;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

/// Returns the rows whose rank by some key is at most the depth, or all rows if those are too few.
#[derive(Clone, Debug)]
pub(super) struct FusionCandidatesExec {
    /// For each key a plan whose rows include its first ones, and then the plan of all rows.
    inputs: Vec<Plan>,
    /// Each key, and whether it is a `<@>`.
    keys: Vec<(Expression, bool)>,
    depth: usize,
    /// The number of rows that the sort above needs.
    k: usize,
    /// Whether rows without a rank are wanted too. It reads no column.
    wants_all: Expression,
    properties: Arc<PlanProperties>,
}

impl FusionCandidatesExec {
    pub(super) fn new(
        inputs: Vec<Plan>,
        keys: Vec<(Expression, bool)>,
        depth: usize,
        k: usize,
        wants_all: Expression,
    ) -> Self {
        let properties = properties(EquivalenceProperties::new(inputs[keys.len()].schema()));
        FusionCandidatesExec { inputs, keys, depth, k, wants_all, properties }
    }

    async fn rows(self, task: Arc<TaskContext>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let (mut found, mut seen) = (Vec::new(), HashSet::<Box<[u8]>>::new());
        for key in 0..self.keys.len() {
            // Rows that are equal in all columns tie by each key, so a list has all of them or none.
            let rows = self.first_rows(key, &task).await?;
            let values = comparable(rows.columns())?;
            let is_new: BooleanArray = values.iter().map(|row| Some(!seen.contains(row.data()))).collect();
            seen.extend(values.iter().map(|row| row.data().into()));
            found.push(filter_record_batch(&rows, &is_new)?);
        }
        if found.iter().map(RecordBatch::num_rows).sum::<usize>() < self.k && wants_unranked(&self.wants_all)
        {
            return Ok(crate::spill::execute(self.inputs[self.keys.len()].clone(), task)?.boxed());
        }
        Ok(stream::iter(found.into_iter().map(Ok)).boxed())
    }

    /// The rows that have a rank by key number `key`.
    async fn first_rows(&self, key: usize, task: &Arc<TaskContext>) -> Result<RecordBatch> {
        let (expr, is_score) = &self.keys[key];
        let ranked = |batches: &[RecordBatch]| -> Result<RecordBatch> {
            let rows = concat_batches(&self.schema(), batches)?;
            let keys = expr.evaluate(&rows)?.into_array(rows.num_rows())?;
            let first = ranked_rows(&keys, *is_score, self.depth)?.into_iter().map(|(row, _)| row as u32);
            Ok(take_record_batch(&rows, &UInt32Array::from_iter_values(first))?)
        };
        let memory = MemoryConsumer::new("FusionCandidates").register(task.memory_pool());
        let mut input = execute_stream(self.inputs[key].clone(), task.clone())?;
        let (mut batches, mut rows, mut room) = (Vec::new(), 0, BATCH_ROWS);
        while let Some(batch) = input.try_next().await? {
            memory.try_grow(batch_bytes(&batch))?;
            rows += batch.num_rows();
            batches.push(batch);
            if rows > room {
                let kept = ranked(&batches)?;
                memory.try_resize(batch_bytes(&kept))?;
                (rows, room) = (kept.num_rows(), 2 * kept.num_rows() + BATCH_ROWS);
                batches = vec![kept];
            }
        }
        ranked(&batches)
    }
}

impl DisplayAs for FusionCandidatesExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FusionCandidates: depth={}", self.depth)?;
        if self.k < usize::MAX { write!(f, ", k={}", self.k) } else { Ok(()) }
    }
}

impl ExecutionPlan for FusionCandidatesExec {
    fn name(&self) -> &str {
        "FusionCandidatesExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        self.inputs.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        if inputs.len() != self.inputs.len() {
            return internal_err!("FusionCandidatesExec has an input for each key, and one more");
        }
        Ok(Arc::new(FusionCandidatesExec { inputs, ..self.as_ref().clone() }))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        for key in self.keys.iter().map(|(key, _)| key).chain([&self.wants_all]) {
            if f(key)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = stream::once(self.clone().rows(task)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
