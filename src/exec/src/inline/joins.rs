//! Inline joins of few rows.

use super::{JOINED_BYTES_MAX, Run, limited, polled, rows};
use crate::context::BATCH_ROWS;
use crate::joins::index_join::{FEW_KEYS, IndexJoinExec};
use crate::operators::found_rows::in_memory;
use crate::plan_nodes::Plan;
use crate::spill::widths::has_large_copies;
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, PartitionMode};
use datafusion::physical_plan::replace_children_if_necessary;
use quiver_base::batch_bytes;

/// The most pairs that a nested loop without an index compares inline.
const PAIRS_MAX: usize = 100_000;

/// The rows of a join of any kind.
pub(super) fn joined(plan: &Plan, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    let (sides, by_index) = (plan.children(), plan.downcast_ref::<IndexJoinExec>());
    let count = |rows: &[RecordBatch]| rows.iter().map(RecordBatch::num_rows).sum::<usize>();
    let Some(left) = rows(sides[0], run)? else { return Ok(None) };
    if let Some(join) = by_index
        && let Some(found) = join.loop_inline(&left, run.context.clone(), run.loops)?
    {
        return Ok(Some(limited(found, 0, plan.fetch())));
    }
    let join = by_index.map_or(plan, |it| &it.join);
    let hash = join.downcast_ref::<HashJoinExec>();
    if hash.is_some() && count(&left) > FEW_KEYS {
        return Ok(None);
    }
    let confined = by_index.map(|it| it.inner_for(&left)).transpose()?;
    let Some(right) = rows(confined.as_ref().unwrap_or(sides[1]), run)? else { return Ok(None) };
    let pairs = count(&left) * count(&right);
    let left_bytes: usize = left.iter().map(batch_bytes).sum();
    if join.is::<CrossJoinExec>() && left_bytes.saturating_mul(count(&right)) > JOINED_BYTES_MAX {
        return Ok(None);
    }
    if [&left, &right].iter().any(|side| has_large_copies(side, pairs.min(BATCH_ROWS))) {
        return Ok(None);
    }
    let sides = vec![in_memory(left, sides[0]), in_memory(right, sides[1])];
    match hash.map(|hash| hash.builder().reset_state().with_partition_mode(PartitionMode::CollectLeft)) {
        Some(hash) => polled(&hash.with_new_children(sides)?.build()?, run),
        None if pairs > PAIRS_MAX => Ok(None),
        None => polled(replace_children_if_necessary(join.clone().reset_state()?, sides)?.as_ref(), run),
    }
}
