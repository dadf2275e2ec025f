//! Cuts the input of an unnest, so that the rows that it makes at once are few. DataFusion's operator unnests all items of a row
//! together, and copies the row's other columns for each item. A row with long lists therefore becomes several rows with slices of them.
//!
//! The items are often much narrower than the rows that have them, so the plan below an unnest runs with a batch size of its own.

pub(crate) mod series;

use super::stand_in::{Batches, Partition, StandInExec};
use crate::memory::budget_of;
use crate::plan_nodes::{Plan, SMALL_BATCHES};
use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::unnest::UnnestExec;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::array_bytes;
use std::sync::Arc;

/// The rows that are made at once take about this share of the memory limit, or this size if that is more.
const OUTPUT_SHARE: usize = 256;
const OUTPUT_BYTES_MIN: usize = 256 << 10;

/// The columns that an operator unnests, if all of them can be cut.
pub(crate) fn list_columns(unnest: &UnnestExec) -> Option<Vec<usize>> {
    let (schema, lists) = (unnest.input().schema(), unnest.list_column_indices());
    let plain = lists.iter().map(|list| {
        let at = list.index_in_input_schema;
        (list.depth == 1 && matches!(schema.field(at).data_type(), DataType::List(_))).then_some(at)
    });
    plain.collect::<Option<Vec<_>>>().filter(|lists| !lists.is_empty())
}

/// The input of an unnest, with its long lists cut. `None` if the operator has lists of another kind.
pub(super) fn cut_input(unnest: &UnnestExec) -> Option<Plan> {
    let lists: Arc<[usize]> = list_columns(unnest)?.into();
    let cut = move |partition: Partition| -> Result<Batches> { Ok(rows(partition, lists.clone())) };
    Some(match series::input_in_pieces(unnest) {
        // The pieces of a series must have the batch size of the items, so their operator fits its own input.
        Some(pieces) => StandInExec::over(Arc::new(CooperativeExec::new(pieces)), cut),
        None => StandInExec::fitting_input(Arc::new(CooperativeExec::new(unnest.input().clone())), cut),
    })
}

/// Whether an operator is an unnest over [`cut_input`].
pub(super) fn is_fitted_unnest(plan: &Plan) -> bool {
    plan.downcast_ref::<UnnestExec>().is_some_and(|unnest| unnest.input().name() == SMALL_BATCHES)
}

/// About the bytes of the rows that an unnest makes of a batch.
pub(crate) fn unnested_bytes(unnest: &UnnestExec, batch: &RecordBatch) -> usize {
    let Some(lists) = list_columns(unnest) else { return 0 };
    let lists = Lists::new(batch.clone(), lists.into());
    lists.items.saturating_mul(lists.item_bytes())
}

/// The bytes of the rows that are made at once.
fn output_bytes_max(task: &TaskContext) -> usize {
    (budget_of(task.memory_pool()).spill_limit_bytes() / OUTPUT_SHARE).max(OUTPUT_BYTES_MIN)
}

fn rows(Partition { input, task, .. }: Partition, lists: Arc<[usize]>) -> Batches {
    let bytes_max = output_bytes_max(&task);
    let rows_max = task.session_config().batch_size();
    let pieces = input.map_ok(move |batch| {
        let lists = Lists::new(batch, lists.clone());
        let items_max = (bytes_max / lists.item_bytes()).clamp(1, rows_max);
        stream::iter(lists.pieces(items_max))
    });
    pieces.try_flatten().boxed()
}

/// A batch with the number of rows that each of its rows becomes.
struct Lists {
    batch: RecordBatch,
    columns: Arc<[usize]>,
    lengths: Vec<usize>,
    /// The sum of `lengths`.
    items: usize,
}

impl Lists {
    fn new(batch: RecordBatch, columns: Arc<[usize]>) -> Lists {
        let mut lengths = vec![0; batch.num_rows()];
        for lists in columns.iter().map(|at| batch.column(*at).as_list::<i32>()) {
            lengths
                .iter_mut()
                .enumerate()
                .for_each(|(row, longest)| *longest = length(lists, row).max(*longest));
        }
        Lists { items: lengths.iter().sum(), batch, columns, lengths }
    }

    /// The average bytes of an unnested row.
    fn item_bytes(&self) -> usize {
        let share = |(at, column): (usize, &ArrayRef)| {
            let among = if self.columns.contains(&at) { self.items } else { column.len() };
            array_bytes(column) / among.max(1)
        };
        self.batch.columns().iter().enumerate().map(share).sum::<usize>().max(1)
    }

    /// The same items in batches of at most `items_max` each.
    fn pieces(self, items_max: usize) -> impl Iterator<Item = Result<RecordBatch>> {
        let (mut row, mut item) = (0, 0);
        std::iter::from_fn(move || {
            let length = *self.lengths.get(row)?;
            if length > items_max {
                let piece = self.slice_of_row(row, item, items_max);
                (row, item) = if item + items_max < length { (row, item + items_max) } else { (row + 1, 0) };
                return Some(piece);
            }
            let mut items = 0;
            let fitting = self.lengths[row..].iter().take_while(|length| {
                items += **length;
                items <= items_max
            });
            let piece = self.batch.slice(row, fitting.count());
            row += piece.num_rows();
            Some(Ok(piece))
        })
    }

    /// One row with up to `count` items of each list, from the item `first` on.
    fn slice_of_row(&self, row: usize, first: usize, count: usize) -> Result<RecordBatch> {
        let (schema, mut columns, _) = self.batch.slice(row, 1).into_parts();
        for at in self.columns.iter() {
            let lists = self.batch.column(*at).as_list::<i32>();
            let (start, end) = (first.min(length(lists, row)), (first + count).min(length(lists, row)));
            let (field, ..) = lists.clone().into_parts();
            let (offsets, items) =
                (OffsetBuffer::from_lengths([end - start]), lists.value(row).slice(start, end - start));
            columns[*at] = Arc::new(ListArray::try_new(field, offsets, items, None)?);
        }
        Ok(RecordBatch::try_new(schema, columns)?)
    }
}

/// The number of items in a row, of which NULL has none.
pub(crate) fn length(lists: &ListArray, row: usize) -> usize {
    if lists.is_null(row) { 0 } else { lists.value_length(row) as usize }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::Int32Array;
    use arrow::datatypes::Int32Type;

    #[test]
    fn lists_side_by_side_are_cut_in_step() {
        let lists = |lengths: [Option<i32>; 4]| -> ArrayRef {
            let lists = lengths.map(|length| length.map(|length| (0..length).map(Some)));
            Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists))
        };
        let (left, right) =
            (lists([Some(1), Some(2), Some(7), None]), lists([None, Some(0), Some(4), Some(3)]));
        let ids: ArrayRef = Arc::new(Int32Array::from(vec![0, 1, 2, 3]));
        let batch = RecordBatch::try_from_iter([("id", ids), ("left", left), ("right", right)]).unwrap();
        let describe = |piece: Result<RecordBatch>| {
            let piece = piece.unwrap();
            let items = |at: usize| {
                piece.column(at).as_list::<i32>().value(0).as_primitive::<Int32Type>().values().to_vec()
            };
            (piece.column(0).as_primitive::<Int32Type>().values().to_vec(), items(1), items(2))
        };
        let pieces: Vec<_> = Lists::new(batch, [1, 2].into()).pieces(3).map(describe).collect();
        let expected = [
            (vec![0, 1], vec![0], vec![]),
            (vec![2], vec![0, 1, 2], vec![0, 1, 2]),
            (vec![2], vec![3, 4, 5], vec![3]),
            (vec![2], vec![6], vec![]),
            (vec![3], vec![], vec![0, 1, 2]),
        ];
        assert_eq!(pieces, expected);
    }
}
