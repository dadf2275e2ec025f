//! Turns NOT IN into an ordinary anti join, which can run in parts. A NULL in any part of the subquery decides the result of all parts,
//! so the subquery is read first.

use super::stand_in::Batches;
use crate::context::row_store;
use crate::plan_nodes::{Expression, Plan};
use arrow::array::{Array, ArrayRef};
use arrow::compute::{filter_record_batch, is_not_null};
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::joins::HashJoinExec;
use futures::{StreamExt, TryStreamExt, future, stream};
use quiver_types::to_datafusion;

fn keys(key: &Expression, rows: &RecordBatch) -> Result<ArrayRef> {
    key.evaluate(rows)?.into_array(rows.num_rows())
}

/// The join and its two inputs that give the rows of `join`, whose build side has the outer rows and whose probe side is the subquery.
pub(super) async fn as_anti_join(
    join: &HashJoinExec,
    outer: Batches,
    mut subquery: Batches,
    task: &TaskContext,
) -> Result<(Plan, Batches, Batches)> {
    let plain = join.builder().reset_state().with_null_aware(false).build_exec()?;
    let ((outer_key, key), mut values) = (join.on()[0].clone(), row_store(task, "the subquery of NOT IN"));
    while let Some(rows) = subquery.try_next().await? {
        if keys(&key, &rows)?.logical_null_count() > 0 {
            return Ok((plain, stream::empty().boxed(), stream::empty().boxed()));
        }
        if rows.num_rows() > 0 {
            values.push(rows).map_err(to_datafusion)?;
        }
    }
    // NULL NOT IN (…) is true only if the subquery has no row.
    let without_nulls =
        move |rows: RecordBatch| Ok(filter_record_batch(&rows, &is_not_null(&keys(&outer_key, &rows)?)?)?);
    let outer = if values.is_empty() {
        outer
    } else {
        outer.and_then(move |rows| future::ready(without_nulls(rows))).boxed()
    };
    Ok((plain, outer, stream::iter(values.into_batches()).map_err(to_datafusion).boxed()))
}
