//! Computes `rrf` from the first rows by each key, for inputs such as joins.
//!
//! A row is ranked only within the list that has it. If all candidates were ranked by all keys, a row that an approximate search has
//! missed would change the ranks of the others as soon as a later page finds it by another key.

use super::function::{Parameters, Score, comparable, ranked_rows};
use super::keys::Key;
use super::wants_unranked;
use crate::context::BATCH_ROWS;
use crate::index_plans::first_rows::Needed;
use crate::plan_nodes::{Expression, Plan};
use crate::search::exec::properties;
use arrow::array::{BooleanArray, Float64Array, UInt32Array};
use arrow::compute::{concat_batches, filter_record_batch, take_record_batch};
use arrow::datatypes::SchemaRef;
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
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

/// Returns the rows that have a rank by some key, or all rows if those are too few. The last column has their scores.
#[derive(Clone, Debug)]
pub(crate) struct FusionCandidatesExec {
    /// For each key a plan whose rows include its first ones, and then the plan of all rows.
    inputs: Vec<Plan>,
    keys: Vec<Key>,
    parameters: Parameters,
    /// The number of rows that the sort above needs.
    k: usize,
    /// Whether rows without a rank are wanted too. It reads no column.
    wants_all: Expression,
    properties: Arc<PlanProperties>,
}

/// The scores of the rows that have a rank, by all their values.
type Scores = HashMap<Box<[u8]>, Score>;

impl FusionCandidatesExec {
    pub(super) fn new(
        inputs: Vec<Plan>,
        keys: Vec<Key>,
        parameters: Parameters,
        k: usize,
        wants_all: Expression,
        schema: SchemaRef,
    ) -> Self {
        let properties = properties(EquivalenceProperties::new(schema));
        FusionCandidatesExec { inputs, keys, parameters, k, wants_all, properties }
    }

    /// The rows that are needed of an input, which are the first ones by its key and their ties.
    pub(super) fn needed(&self, input: usize) -> Option<Needed> {
        let order = self.keys.get(input)?.column_order(&self.inputs[input].schema())?;
        Some(Needed { has_more_keys: true, ..Needed::of_sort(vec![order], self.parameters.reach) })
    }

    async fn rows(self, task: Arc<TaskContext>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let (mut found, mut scores) = (Vec::new(), Scores::new());
        for (at, key) in self.keys.iter().enumerate() {
            let (rows, ranks) = self.first_rows(at, &task).await?;
            let values = comparable(rows.columns())?;
            let is_new: BooleanArray =
                values.iter().map(|row| Some(!scores.contains_key(row.data()))).collect();
            // Rows that are equal in all columns tie by each key, and share one score.
            let mut seen = HashSet::new();
            for (row, rank) in values.iter().zip(ranks).filter(|(row, _)| seen.insert(row.data())) {
                scores.entry(row.data().into()).or_default().add(&self.parameters, key.number, rank);
            }
            found.push(filter_record_batch(&rows, &is_new)?);
        }
        let are_few = found.iter().map(RecordBatch::num_rows).sum::<usize>() < self.k;
        let rows = match are_few && wants_unranked(&self.wants_all) {
            true => crate::spill::execute(self.inputs[self.keys.len()].clone(), task)?.boxed(),
            false => stream::iter(found.into_iter().map(Ok)).boxed(),
        };
        let schema = self.schema();
        Ok(rows.map(move |rows| with_scores(&rows?, &scores, &schema)).boxed())
    }

    /// The rows that have a rank by the key at a position, and their ranks.
    async fn first_rows(&self, key: usize, task: &Arc<TaskContext>) -> Result<(RecordBatch, Vec<usize>)> {
        let Key { expr, is_score, outputs, .. } = &self.keys[key];
        let ranked = |batches: &[RecordBatch]| -> Result<(RecordBatch, Vec<usize>)> {
            let rows = concat_batches(&self.inputs[key].schema(), batches)?;
            let keys = expr.evaluate(&rows)?.into_array(rows.num_rows())?;
            let first = ranked_rows(&keys, *is_score, self.parameters.reach)?;
            let positions = UInt32Array::from_iter_values(first.iter().map(|(row, _)| *row as u32));
            Ok((take_record_batch(&rows, &positions)?, first.into_iter().map(|(_, rank)| rank).collect()))
        };
        let memory = MemoryConsumer::new("FusionCandidates").register(task.memory_pool());
        let mut input = execute_stream(self.inputs[key].clone(), task.clone())?;
        let (mut batches, mut rows, mut room) = (Vec::new(), 0, BATCH_ROWS);
        while let Some(batch) = input.try_next().await? {
            memory.try_grow(batch_bytes(&batch))?;
            rows += batch.num_rows();
            batches.push(batch);
            if rows > room {
                let (kept, _) = ranked(&batches)?;
                memory.try_resize(batch_bytes(&kept))?;
                (rows, room) = (kept.num_rows(), 2 * kept.num_rows() + BATCH_ROWS);
                batches = vec![kept];
            }
        }
        let (rows, ranks) = ranked(&batches)?;
        let values = |output: &Expression| output.evaluate(&rows)?.into_array(rows.num_rows());
        let columns = match outputs {
            Some(outputs) => outputs.iter().map(values).collect::<Result<_>>()?,
            None => rows.columns().to_vec(),
        };
        Ok((RecordBatch::try_new(self.inputs[self.keys.len()].schema(), columns)?, ranks))
    }
}

fn with_scores(rows: &RecordBatch, scores: &Scores, schema: &SchemaRef) -> Result<RecordBatch> {
    let values = comparable(rows.columns())?;
    let scores = values.iter().map(|row| scores.get(row.data()).map_or(0.0, Score::value));
    let mut columns = rows.columns().to_vec();
    columns.push(Arc::new(Float64Array::from_iter_values(scores)));
    Ok(RecordBatch::try_new(schema.clone(), columns)?)
}

impl DisplayAs for FusionCandidatesExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FusionCandidates: depth={}", self.parameters.reach)?;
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
        let outputs = self.keys.iter().flat_map(|key| key.outputs.iter().flatten());
        for key in self.keys.iter().map(|key| &key.expr).chain(outputs).chain([&self.wants_all]) {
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
