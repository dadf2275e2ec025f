//! Unnests the lists of a few rows. DataFusion's operator takes several times as long to set up, which a subquery over an array or a JSON
//! document would pay for each outer row.

use crate::spill::long_lists::{length, list_columns};
use arrow::array::{ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::compute::take;
use arrow::record_batch::RecordBatch;
use datafusion::common::NullHandling;
use datafusion::error::Result;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::unnest::UnnestExec;

/// The rows that the operator makes of some batches, or `None` if it does more than put lists side by side.
pub(super) fn unnested(unnest: &UnnestExec, batches: &[RecordBatch]) -> Result<Option<Vec<RecordBatch>>> {
    let is_plain = unnest.options().null_handling == NullHandling::Drop
        && unnest.struct_column_indices().is_empty()
        && unnest.schema().fields().len() == unnest.input().schema().fields().len();
    let Some(lists) = list_columns(unnest).filter(|_| is_plain) else { return Ok(None) };
    let rows =
        batches.iter().map(|batch| Ok(RecordBatch::try_new(unnest.schema(), columns(batch, &lists)?)?));
    rows.filter(|rows| !matches!(rows, Ok(rows) if rows.num_rows() == 0)).collect::<Result<_>>().map(Some)
}

/// Each row becomes as many rows as its longest list has items.
fn columns(batch: &RecordBatch, lists: &[usize]) -> Result<Vec<ArrayRef>> {
    let longest = |row| lists.iter().map(|at| length(batch.column(*at).as_list(), row)).max().unwrap_or(0);
    let counts: Vec<usize> = (0..batch.num_rows()).map(longest).collect();
    let repeated = (0..).zip(&counts).flat_map(|(row, count)| std::iter::repeat_n(row, *count));
    let repeated = UInt32Array::from_iter_values(repeated.collect::<Vec<u32>>());
    let column = |(at, column): (usize, &ArrayRef)| match lists.contains(&at) {
        true => padded_items(column.as_list(), &counts),
        false => Ok(take(column, &repeated, None)?),
    };
    batch.columns().iter().enumerate().map(column).collect()
}

/// The items of each list, followed by NULLs up to the count of its row.
fn padded_items(lists: &ListArray, counts: &[usize]) -> Result<ArrayRef> {
    if let [count] = *counts
        && length(lists, 0) == count
    {
        return Ok(lists.value(0).slice(0, count));
    }
    let places = counts.iter().enumerate().flat_map(|(row, count)| {
        let (start, own) = (lists.value_offsets()[row] as u32, length(lists, row));
        (0..*count).map(move |item| (item < own).then(|| start + item as u32))
    });
    Ok(take(lists.values(), &places.collect::<UInt32Array>(), None)?)
}
