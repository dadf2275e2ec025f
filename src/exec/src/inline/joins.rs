//! Inline joins of few rows. The rows of one side supply the keys that are looked up in the other.

use super::{Run, in_memory, polled, rows};
use crate::scan::CollectionScanExec;
use crate::scan::join_keys::{JOIN_KEYS_MAX, keys_of};
use crate::workarounds::join_input_order::UnorderedExec;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::common::NullEquality;
use datafusion::error::Result;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use std::sync::Arc;

/// Pairs of rows that are worth to be compared at once.
const PAIRS_MAX: usize = 100_000;
/// A hash join.
pub(super) fn joined(join: &HashJoinExec, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    // NULLs that have partners are none of the values that are looked up.
    if join.null_equality() != NullEquality::NullEqualsNothing {
        return Ok(None);
    }
    let Some(left) = rows(join.left(), run)? else { return Ok(None) };
    if left.iter().map(RecordBatch::num_rows).sum::<usize>() > JOIN_KEYS_MAX {
        return Ok(None);
    }
    // Rows without a partner are none of the result.
    let partners = match join.join_type().on_lr_is_preserved().1 && !join.null_aware {
        true => with_partners(join.right(), join, &concat_batches(&join.left().schema(), &left)?)?,
        false => None,
    };
    let right = rows(partners.as_ref().unwrap_or(join.right()), run)?;
    let Some(right) = right else { return Ok(None) };
    let sides = vec![in_memory(left, join.left()), in_memory(right, join.right())];
    polled(
        &join
            .builder()
            .reset_state()
            .with_partition_mode(PartitionMode::CollectLeft)
            .with_new_children(sides)?
            .build()?,
        run,
    )
}

/// A plan whose scan finds what a join can pair with the rows of its left side; `None` if it was not planned so.
fn with_partners(
    plan: &Arc<dyn ExecutionPlan>,
    join: &HashJoinExec,
    left: &RecordBatch,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let Some(keys) = &scan.join_keys else { return Ok(None) };
        let values = join.on()[keys.place].0.evaluate(left)?.into_array(left.num_rows())?;
        let scan = scan.with_partners_of(keys_of(&values)?)?;
        return Ok(scan.map(|scan| Arc::new(scan) as Arc<dyn ExecutionPlan>));
    }
    let [input] = plan.children()[..] else { return Ok(None) };
    // An inner join has told its keys to the scans below it.
    let is_between = plan.is::<ProjectionExec>()
        || plan.is::<FilterExec>()
        || plan.is::<CooperativeExec>()
        || plan.is::<UnorderedExec>()
        || plan.is::<RepartitionExec>()
        || plan.is::<AggregateExec>();
    let input = if is_between { with_partners(input, join, left)? } else { None };
    input.map(|input| replace_children_if_necessary(plan.clone(), vec![input])).transpose()
}

/// Pairs of few rows that are compared one by one.
pub(super) fn joined_by_loop(
    join: &Arc<dyn ExecutionPlan>,
    run: &Run<'_>,
) -> Result<Option<Vec<RecordBatch>>> {
    let (mut sides, mut pairs) = (Vec::with_capacity(2), 1);
    for side in join.children() {
        let Some(found) = rows(side, run)? else { return Ok(None) };
        pairs *= found.iter().map(RecordBatch::num_rows).sum::<usize>();
        sides.push(in_memory(found, side));
    }
    if pairs > PAIRS_MAX {
        return Ok(None);
    }
    let join = replace_children_if_necessary(join.clone().reset_state()?, sides)?;
    polled(join.as_ref(), run)
}
