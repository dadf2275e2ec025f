//! The hash join of EXISTS and NOT EXISTS with equal keys and a further condition, as in "no later row of the same tenant". It stops
//! testing an outer row soon after its first match. DataFusion's join tests all pairs with equal keys, which takes quadratic time if
//! there are few keys.

use super::first_match::{Output, batch};
use super::nested_loop::outer_side;
use super::stand_in::Batches;
use crate::plan_nodes::Expression;
use crate::scan::filter::passes;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{concat_batches, filter, take};
use arrow::datatypes::UInt32Type;
use datafusion::common::hash_utils::{QualityRandomState, create_hashes};
use datafusion::common::{HashMap, JoinSide, JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_expr_common::datum::compare_with_eq;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use futures::{StreamExt, TryStreamExt};
use quiver_base::batch_bytes;
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::Arc;

/// The planned join is quicker if a row of its build side shares its key with up to so many rows.
const EQUAL_KEYS_MAX: usize = 16;
/// The memory for an inner row besides its values.
const ENTRY_BYTES: usize = 48;

/// The condition of a join that only asks whether a row has a match, besides its keys.
pub(crate) fn condition(join: &HashJoinExec) -> Option<&JoinFilter> {
    use JoinType::{Full, Inner, Left, Right};
    let is_plain = !join.null_aware && join.null_equality() == NullEquality::NullEqualsNothing;
    join.filter().filter(|_| is_plain && !matches!(join.join_type(), Inner | Left | Right | Full))
}

/// Whether the rows of a join's left side often have equal keys.
pub(super) fn has_equal_keys(join: &HashJoinExec, left: &[RecordBatch]) -> Result<bool> {
    let (keys, mut counts) = (keys_of(join, 0), HashMap::<u64, usize>::default());
    for rows in left {
        hashed(&keys, rows)?.1.into_iter().flatten().for_each(|hash| *counts.entry(hash).or_default() += 1);
    }
    Ok(counts.values().map(|count| count * count).sum::<usize>()
        > counts.values().sum::<usize>() * EQUAL_KEYS_MAX)
}

fn keys_of(join: &HashJoinExec, side: usize) -> Vec<Expression> {
    join.on().iter().map(|(left, right)| [left, right][side].clone()).collect()
}

/// The keys of some rows, and the hash of each row that has no NULL among them.
fn hashed(keys: &[Expression], rows: &RecordBatch) -> Result<(Vec<ArrayRef>, Vec<Option<u64>>)> {
    let keys =
        keys.iter().map(|key| key.evaluate(rows)?.into_array(rows.num_rows())).collect::<Result<Vec<_>>>()?;
    let mut hashes = vec![0; rows.num_rows()];
    create_hashes(&keys, &QualityRandomState::default(), &mut hashes)?;
    let nulls: Vec<_> = keys.iter().filter_map(|key| key.logical_nulls()).collect();
    let known = |(row, hash)| nulls.iter().all(|nulls| nulls.is_valid(row)).then_some(hash);
    Ok((keys, hashes.into_iter().enumerate().map(known).collect()))
}

/// The inner rows of one execution.
pub(super) struct FirstPartner {
    filter: JoinFilter,
    outer_side: JoinSide,
    outer_keys: Vec<Expression>,
    output: Output,
    inner: RecordBatch,
    inner_keys: Vec<ArrayRef>,
    /// The positions of the inner rows, and the part of them that has each hash.
    order: Vec<u32>,
    candidates: HashMap<u64, Range<usize>>,
    batch_rows: usize,
    _memory: MemoryReservation,
}

impl FirstPartner {
    pub(super) fn new(
        join: &HashJoinExec,
        filter: JoinFilter,
        inner: Vec<RecordBatch>,
        task: &TaskContext,
    ) -> Result<Arc<FirstPartner>> {
        let (kind, outer) = (*join.join_type(), outer_side(*join.join_type()));
        let inner = concat_batches(&join.children()[1 - outer].schema(), &inner)?;
        let memory = MemoryConsumer::new("HashJoinInput").register(task.memory_pool());
        memory.try_grow(batch_bytes(&inner) + inner.num_rows() * ENTRY_BYTES)?;
        let (inner_keys, hashes) = hashed(&keys_of(join, 1 - outer), &inner)?;
        // The rows of a key are shuffled. They are often stored in the order of the compared value, and the matches might all come last.
        let shuffled = QualityRandomState::default();
        let entry = |(row, hash): (u32, Option<u64>)| Some((hash?, shuffled.hash_one(row) as u32, row));
        let mut entries: Vec<_> = (0..).zip(hashes).filter_map(entry).collect();
        entries.sort_unstable();
        let mut candidates = HashMap::<u64, Range<usize>>::default();
        for (at, (hash, ..)) in entries.iter().enumerate() {
            candidates.entry(*hash).or_insert(at..at).end += 1;
        }
        Ok(Arc::new(FirstPartner {
            filter,
            outer_side: [JoinSide::Left, JoinSide::Right][outer],
            outer_keys: keys_of(join, outer),
            output: Output {
                kind,
                projection: join.projection.as_deref().map(<[usize]>::to_vec),
                schema: join.schema(),
            },
            inner,
            inner_keys,
            order: entries.into_iter().map(|(.., row)| row).collect(),
            candidates,
            batch_rows: task.session_config().batch_size(),
            _memory: memory,
        }))
    }

    /// The results for some outer rows, in their order.
    pub(super) fn rows(self: Arc<Self>, outer: Batches) -> Batches {
        outer.and_then(move |rows| self.clone().tested(rows)).boxed()
    }

    /// Each round tests twice as many candidates of the rows that have no match yet.
    async fn tested(self: Arc<Self>, rows: RecordBatch) -> Result<RecordBatch> {
        let (keys, hashes) = hashed(&self.outer_keys, &rows)?;
        let untested = |(row, hash): (u32, Option<u64>)| Some((row, self.candidates.get(&hash?)?.clone()));
        let mut pending: Vec<_> = (0..).zip(hashes).filter_map(untested).collect();
        let (mut matched, mut quota) = (vec![false; rows.num_rows()], 1);
        while !pending.is_empty() {
            for part in pending.chunks_mut(self.batch_rows / quota) {
                tokio::task::coop::consume_budget().await;
                let (mut outer, mut inner) = (Vec::new(), Vec::new());
                for (row, untested) in part {
                    let end = untested.end.min(untested.start + quota);
                    inner.extend_from_slice(&self.order[std::mem::replace(&mut untested.start, end)..end]);
                    outer.resize(inner.len(), *row);
                }
                self.matches(&rows, &keys, outer.into(), inner.into())?
                    .iter()
                    .for_each(|row| matched[*row as usize] = true);
            }
            pending.retain(|(row, untested)| !matched[*row as usize] && !untested.is_empty());
            quota = self.batch_rows.min(2 * quota);
        }
        self.output.of(&rows, BooleanArray::from(matched))
    }

    /// The outer rows of those pairs that pass the condition and have equal keys, which a hash does not prove.
    fn matches(
        &self,
        rows: &RecordBatch,
        keys: &[ArrayRef],
        outer: UInt32Array,
        inner: UInt32Array,
    ) -> Result<Vec<u32>> {
        let columns = self.filter.column_indices().iter().map(|it| match it.side == self.outer_side {
            true => take(rows.column(it.index), &outer, None),
            false => take(self.inner.column(it.index), &inner, None),
        });
        let pairs = batch(self.filter.schema(), columns.collect::<Result<_, _>>()?, outer.len())?;
        let holds = passes(self.filter.expression(), &pairs)?;
        let passed = |positions: &UInt32Array| filter(positions, &holds);
        let (outer, inner) = (passed(&outer)?, passed(&inner)?);
        let equal = keys.iter().zip(&self.inner_keys).map(|(ours, theirs)| {
            compare_with_eq(
                &take(ours, &outer, None)?,
                &take(theirs, &inner, None)?,
                ours.data_type().is_nested(),
            )
        });
        let equal = equal.collect::<Result<Vec<_>>>()?;
        let outer = outer.as_primitive::<UInt32Type>().values().iter();
        Ok(outer
            .enumerate()
            .filter(|(at, _)| equal.iter().all(|it| it.value(*at)))
            .map(|(_, row)| *row)
            .collect())
    }
}
