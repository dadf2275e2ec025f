//! Puts the rows of a run for many outer rows in the order of those rows. If the plan keeps that order, a large result is passed on
//! while the plan runs. The last column of each batch is the number of the outer row.

use crate::operators::apply::{InnerRows, LateralApplyExec, Pieces};
use crate::plan_nodes::{GROWING_FILTER, Plan, Role, SCALAR_SUBQUERIES, role};
use arrow::array::{AsArray, UInt32Array};
use arrow::compute::{concat_batches, take};
use arrow::datatypes::{SchemaRef, UInt32Type};
use arrow::record_batch::RecordBatch;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::unnest::UnnestExec;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{RowStore, check_interrupts};
use quiver_types::to_datafusion;

/// The order in which a batched plan returns its rows, from the most to the least useful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Order {
    /// The rows come in the order of their outer rows.
    OfOuterRows,
    /// That holds within each branch of a union.
    WithinBranches,
    /// The plan sorts, groups, numbers or joins rows.
    Unknown,
}

impl Order {
    pub(super) fn of(plan: &Plan) -> Order {
        let inputs = plan.children();
        // Unless a join stands above it, a source is that of the outer rows.
        let Some(first) = inputs.first() else { return Order::OfOuterRows };
        match role(plan) {
            Role::Unites | Role::Moves => {
                inputs.iter().copied().map(Order::of).fold(Order::WithinBranches, Order::max)
            }
            Role::Passes | Role::Projects | Role::Filters => Order::of(first),
            _ if plan.is::<UnnestExec>()
                || plan.is::<LateralApplyExec>()
                || [SCALAR_SUBQUERIES, GROWING_FILTER, "RowByRowExec"].contains(&plan.name()) =>
            {
                Order::of(first)
            }
            _ => Order::Unknown,
        }
    }
}

/// The rows of a run that is still going on, in [`Order::OfOuterRows`].
pub(super) fn streamed(first: RowStore, rest: SendableRecordBatchStream) -> Pieces {
    let first = stream::iter(first.into_batches().map(|batch| batch.map_err(to_datafusion)));
    let piece = |batch: Result<RecordBatch>| -> Result<InnerRows> {
        check_interrupts().map_err(to_datafusion)?;
        Ok(numbered(&batch?))
    };
    first.chain(rest).map(piece).boxed()
}

/// The rows of a run that has ended. Rows that are out of order are sorted in memory.
pub(super) fn of_ended(rows: RowStore, schema: &SchemaRef, bytes_max: usize) -> Result<Pieces> {
    if rows.bytes() > bytes_max && ascend(&rows)? {
        let pieces =
            rows.into_batches().map(|batch| batch.map(|batch| numbered(&batch)).map_err(to_datafusion));
        return Ok(stream::iter(pieces).boxed());
    }
    let _copy = rows.reserve_copy().map_err(to_datafusion)?;
    let batches = rows.batches().collect::<quiver_base::Result<Vec<_>>>().map_err(to_datafusion)?;
    let InnerRows { mut of, mut columns } = numbered(&concat_batches(schema, &batches)?);
    if !of.is_sorted() {
        let mut order: Vec<u32> = (0..of.len() as u32).collect();
        order.sort_by_key(|at| of[*at as usize]);
        let order = UInt32Array::from(order);
        columns = columns.iter().map(|column| Ok(take(column, &order, None)?)).collect::<Result<_>>()?;
        of.sort_unstable();
    }
    Ok(stream::iter([Ok(InnerRows { of, columns })]).boxed())
}

fn numbered(batch: &RecordBatch) -> InnerRows {
    let mut columns = batch.columns().to_vec();
    let of = columns.pop().map(|of| of.as_primitive::<UInt32Type>().values().to_vec());
    InnerRows { of: of.unwrap_or_default(), columns }
}

fn ascend(rows: &RowStore) -> Result<bool> {
    let mut last = 0;
    for batch in rows.batches() {
        check_interrupts().map_err(to_datafusion)?;
        let of = numbered(&batch.map_err(to_datafusion)?).of;
        if !of.is_sorted() || of.first().is_some_and(|first| *first < last) {
            return Ok(false);
        }
        last = of.last().copied().unwrap_or(last);
    }
    Ok(true)
}

/// The pieces of a run, which another run may complete if it fails. `again` gets the error and the last outer row that has been reached.
/// It returns the inner rows from the start of that row on, and numbers the outer rows from there.
pub(super) fn resumed<F>(pieces: Pieces, again: F) -> Pieces
where
    F: FnOnce(DataFusionError, usize) -> Result<Pieces> + Send + 'static,
{
    let start = (pieces, Some(again), Returned::default());
    let pieces = stream::try_unfold(start, |(mut pieces, mut again, mut returned)| async move {
        loop {
            let error = match pieces.try_next().await {
                Ok(Some(piece)) => {
                    returned.add(&piece);
                    return Ok(Some((piece, (pieces, again, returned))));
                }
                Ok(None) => return Ok(None),
                Err(error) => error,
            };
            let Some(run) = again.take() else { return Err(error) };
            pieces = returned.rest_of(run(error, returned.row as usize)?);
        }
    });
    pieces.boxed()
}

/// How far the pieces of a run have come.
#[derive(Clone, Copy, Default)]
struct Returned {
    /// The last outer row.
    row: u32,
    /// The number of its inner rows.
    count: usize,
}

impl Returned {
    fn add(&mut self, piece: &InnerRows) {
        let Some(&row) = piece.of.last() else { return };
        let earlier = if row == self.row { self.count } else { 0 };
        *self = Returned { row, count: earlier + piece.of.len() - piece.of.partition_point(|it| *it < row) };
    }

    /// The pieces of a run that starts at the last outer row, without the rows that have been returned.
    fn rest_of(self, pieces: Pieces) -> Pieces {
        let Returned { row, mut count } = self;
        let rest = move |InnerRows { mut of, columns }: InnerRows| {
            // For EXISTS, the second run has only one of the rows that the first has returned.
            let skipped = count.min(of.partition_point(|it| *it == 0));
            count -= skipped;
            of.drain(..skipped);
            let columns = columns.iter().map(|column| column.slice(skipped, of.len())).collect();
            InnerRows { of, columns }.after(row)
        };
        pieces.map_ok(rest).boxed()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::ArrayRef;
    use futures::FutureExt;
    use std::sync::Arc;

    fn piece(of: &[u32], values: &[u32]) -> InnerRows {
        let values: ArrayRef = Arc::new(UInt32Array::from(values.to_vec()));
        InnerRows { of: of.to_vec(), columns: vec![values] }
    }

    /// The outer rows and values of a run that fails after three inner rows of outer row 2, and of the `second` run.
    fn completed_by(second: Vec<InnerRows>) -> (Vec<u32>, Vec<u32>) {
        let failure = DataFusionError::ResourcesExhausted("rows".to_owned());
        let first = [Ok(piece(&[0, 2], &[1, 2])), Ok(piece(&[2, 2], &[3, 4])), Err(failure)];
        let pieces = resumed(stream::iter(first).boxed(), move |_, row| {
            assert_eq!(row, 2);
            Ok(stream::iter(second).map(Ok).boxed())
        });
        let (mut of, mut values) = (Vec::new(), Vec::<u32>::new());
        for piece in pieces.try_collect::<Vec<_>>().now_or_never().unwrap().unwrap() {
            values.extend_from_slice(piece.columns[0].as_primitive::<UInt32Type>().values());
            of.extend(piece.of);
        }
        (of, values)
    }

    #[test]
    fn a_second_run_continues_within_the_row_at_which_the_first_failed() {
        let found = completed_by(vec![piece(&[0, 0], &[2, 3]), piece(&[0, 0, 1], &[4, 5, 6])]);
        assert_eq!(found, (vec![0, 2, 2, 2, 2, 3], vec![1, 2, 3, 4, 5, 6]));
    }

    #[test]
    fn a_second_run_that_ends_at_each_first_row_keeps_the_later_outer_rows() {
        let found = completed_by(vec![piece(&[0, 1], &[2, 6]), piece(&[2], &[7])]);
        assert_eq!(found, (vec![0, 2, 2, 2, 3, 4], vec![1, 2, 3, 4, 6, 7]));
    }
}
