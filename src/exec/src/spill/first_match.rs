//! The nested loop of EXISTS and NOT EXISTS without an equality. It stops comparing an outer row soon after its first match, whereas
//! DataFusion's join compares all pairs. As in that join, the left side is in memory, and the partitions of the right side run in parallel.

use super::nested_loop::outer_side;
use super::stand_in::Batches;
use crate::operators::found_rows::without_promises;
use crate::plan_nodes::{Expression, Plan};
use arrow::array::{ArrayRef, AsArray, BooleanArray, UInt64Array};
use arrow::compute::{concat_batches, filter_record_batch, not, take};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{JoinSide, JoinType, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::batch_bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// With up to this many pairs of rows, the planned join is quick enough.
const PAIRS_MAX: usize = 1 << 18;
/// The same for a condition that calls a function, such as a distance or a pattern match, which takes far longer than a comparison.
const CALLED_PAIRS_MAX: usize = 1 << 13;
/// The first round compares this many inner rows, and each further round this many times more, up to a batch.
const GROWTH: usize = 4;

/// The condition of a join that only asks whether a row has a match.
pub(super) fn condition(join: &NestedLoopJoinExec) -> Option<&JoinFilter> {
    use JoinType::{Full, Inner, Left, Right};
    join.filter().filter(|_| !matches!(join.join_type(), Inner | Left | Right | Full))
}

/// The most pairs of rows for which the planned join with this condition is quick enough.
pub(super) fn pairs_max(condition: &JoinFilter) -> usize {
    let is_call = |part: &Expression| Ok(part.is::<ScalarFunctionExpr>() && !part.children().is_empty());
    if condition.expression().exists(is_call).unwrap_or(false) { CALLED_PAIRS_MAX } else { PAIRS_MAX }
}

/// One execution of such a join.
pub(super) struct FirstMatch {
    filter: JoinFilter,
    output: Output,
    left: Vec<RecordBatch>,
    right: Plan,
    task: Arc<TaskContext>,
    _memory: MemoryReservation,
}

/// A batch of outer rows, and which of them have a match so far.
struct Outer {
    rows: RecordBatch,
    matched: Vec<AtomicBool>,
}

impl Outer {
    fn new(rows: RecordBatch) -> Outer {
        Outer { matched: (0..rows.num_rows()).map(|_| AtomicBool::new(false)).collect(), rows }
    }

    fn unmatched(&self) -> impl Iterator<Item = u64> {
        (0..).zip(&self.matched).filter(|(_, it)| !it.load(Relaxed)).map(|(at, _)| at)
    }
}

pub(super) fn batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
}

fn repeated(column: &ArrayRef, row: usize, count: usize) -> Result<ArrayRef> {
    match column.data_type().is_primitive() {
        true => ScalarValue::try_from_array(column, row)?.to_array_of_size(count),
        false => Ok(take(column, &UInt64Array::from_value(row as u64, count), None)?),
    }
}

impl FirstMatch {
    pub(super) async fn new(
        join: &NestedLoopJoinExec,
        filter: JoinFilter,
        left: Batches,
        task: Arc<TaskContext>,
    ) -> Result<Arc<FirstMatch>> {
        let left: Vec<RecordBatch> = left.try_collect().await?;
        let left = concat_batches(&join.left().schema(), &left)?;
        let memory = MemoryConsumer::new("NestedLoopJoinLoad").register(task.memory_pool());
        memory.try_grow(batch_bytes(&left))?;
        let (count, size) = (left.num_rows(), task.session_config().batch_size());
        Ok(Arc::new(FirstMatch {
            filter,
            output: Output {
                kind: *join.join_type(),
                projection: join.projection().as_deref().map(<[usize]>::to_vec),
                schema: join.schema(),
            },
            left: (0..count).step_by(size).map(|at| left.slice(at, size.min(count - at))).collect(),
            right: join.right().clone(),
            task,
            _memory: memory,
        }))
    }

    /// The result if the outer rows are on the right. It keeps their partitions and their order.
    pub(super) fn right_rows(self: Arc<Self>) -> Result<Plan> {
        let partition = |at| {
            let (join, right, task) = (self.clone(), self.right.clone(), self.task.clone());
            let rows = stream::once(async move { right.execute(at, task) }).try_flatten();
            without_promises(
                rows.and_then(move |rows| join.clone().search_left(rows)).boxed(),
                self.output.schema.clone(),
            )
        };
        UnionExec::try_new((0..self.right.output_partitioning().partition_count()).map(partition).collect())
    }

    async fn search_left(self: Arc<Self>, rows: RecordBatch) -> Result<RecordBatch> {
        let (outer, mut round) = (Outer::new(rows), GROWTH);
        for inner in &self.left {
            if self.compare(&outer, inner, &mut round).await? {
                break;
            }
        }
        self.result(&outer)
    }

    /// The result if the outer rows are on the left, as one partition.
    pub(super) async fn left_rows(self: Arc<Self>) -> Result<Plan> {
        let outer: Arc<Vec<Outer>> = Arc::new(self.left.iter().cloned().map(Outer::new).collect());
        let mut searches = vec![];
        for at in 1..self.right.output_partitioning().partition_count() {
            let search = SpawnedTask::spawn(self.clone().search_right(outer.clone(), at));
            searches.push(async move {
                search.join_unwind().await.map_err(|it| DataFusionError::ExecutionJoin(Box::new(it)))?
            });
        }
        futures::future::try_join(self.clone().search_right(outer.clone(), 0), try_join_all(searches))
            .await?;
        let schema = self.output.schema.clone();
        Ok(without_promises(
            stream::iter(0..outer.len()).map(move |at| self.result(&outer[at])).boxed(),
            schema,
        ))
    }

    async fn search_right(self: Arc<Self>, outer: Arc<Vec<Outer>>, partition: usize) -> Result<()> {
        let mut batches = self.right.execute(partition, self.task.clone())?;
        let (mut rounds, mut is_done) = (vec![GROWTH; outer.len()], false);
        while !is_done && let Some(inner) = batches.try_next().await? {
            is_done = true;
            for (outer, round) in outer.iter().zip(&mut rounds) {
                is_done &= self.compare(outer, &inner, round).await?;
            }
        }
        Ok(())
    }

    /// Compares the unmatched outer rows with `round` inner rows at a time. Returns whether all outer rows have a match.
    async fn compare(&self, outer: &Outer, inner: &RecordBatch, round: &mut usize) -> Result<bool> {
        let mut start = 0;
        loop {
            let pending = UInt64Array::from_iter_values(outer.unmatched().collect::<Vec<_>>());
            let count = (inner.num_rows() - start).min(*round);
            if pending.is_empty() || count == 0 {
                return Ok(pending.is_empty());
            }
            let columns = self.compared_columns(&outer.rows, &pending, &inner.slice(start, count))?;
            // Each row of the shorter side meets all rows of the longer side in one evaluation.
            let (repeats_outer, length) = (pending.len() < count, pending.len().max(count));
            for row in 0..pending.len().min(count) {
                tokio::task::coop::consume_budget().await;
                let side = |(is_outer, column): &(bool, ArrayRef)| match *is_outer == repeats_outer {
                    true => repeated(column, row, length),
                    false => Ok(column.clone()),
                };
                let pairs =
                    batch(self.filter.schema(), columns.iter().map(side).collect::<Result<_>>()?, length)?;
                let holds = self.filter.expression().evaluate(&pairs)?.into_array(length)?;
                let mut matches = holds.as_boolean().values().set_indices().filter(|at| holds.is_valid(*at));
                let mark = |at| outer.matched[pending.value(at) as usize].store(true, Relaxed);
                if !repeats_outer {
                    matches.for_each(mark);
                } else if matches.next().is_some() {
                    mark(row);
                }
            }
            (start, *round) = (start + count, round.saturating_mul(GROWTH));
        }
    }

    /// The columns that the condition reads, each with whether it is of the outer side.
    fn compared_columns(
        &self,
        outer: &RecordBatch,
        pending: &UInt64Array,
        inner: &RecordBatch,
    ) -> Result<Vec<(bool, ArrayRef)>> {
        let side = [JoinSide::Left, JoinSide::Right][outer_side(self.output.kind)];
        let columns = self.filter.column_indices().iter().map(|it| match it.side == side {
            true => Ok((true, take(outer.column(it.index), pending, None)?)),
            false => Ok((false, inner.column(it.index).clone())),
        });
        columns.collect()
    }

    fn result(&self, outer: &Outer) -> Result<RecordBatch> {
        self.output
            .of(&outer.rows, outer.matched.iter().map(|it| it.load(Relaxed)).collect::<Vec<_>>().into())
    }
}

/// What a join returns of its outer rows.
pub(super) struct Output {
    pub(super) kind: JoinType,
    pub(super) projection: Option<Vec<usize>>,
    pub(super) schema: SchemaRef,
}

impl Output {
    /// The result for some outer rows, given which of them have a match.
    pub(super) fn of(&self, outer: &RecordBatch, marks: BooleanArray) -> Result<RecordBatch> {
        let mut columns = outer.columns().to_vec();
        let kept = match self.kind {
            JoinType::LeftSemi | JoinType::RightSemi => Some(marks),
            JoinType::LeftAnti | JoinType::RightAnti => Some(not(&marks)?),
            _ => {
                columns.push(Arc::new(marks));
                None
            }
        };
        if let Some(projection) = &self.projection {
            columns = projection.iter().map(|at| columns[*at].clone()).collect();
        }
        let rows = batch(&self.schema, columns, outer.num_rows())?;
        Ok(match kept {
            Some(kept) => filter_record_batch(&rows, &kept)?,
            None => rows,
        })
    }
}
