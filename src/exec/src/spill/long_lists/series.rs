//! Makes the lists of `generate_series` in pieces, in place of the projection that would make them whole for an unnest. A row with a long
//! series becomes several rows, and the other lists of that unnest are cut at the same places.

use super::{length, list_columns, output_bytes_max};
use crate::expressions::columns::{Output, outputs_of, substitute};
use crate::plan_nodes::{Expression, Plan, SMALL_BATCHES};
use crate::spill::copied_constants::copies_too_much;
use crate::spill::stand_in::{Partition, StandInExec};
use arrow::array::{ArrayRef, AsArray, Int64Array, ListArray, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::take;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::NullHandling;
use datafusion::error::{DataFusionError, Result};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_functions::{Series, relabelled};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The input columns of an unnest, of which at least one is a series.
pub(crate) struct SeriesColumns {
    outputs: Vec<Output>,
    /// The positions of the columns that are unnested.
    lists: Vec<usize>,
    schema: SchemaRef,
    /// The operators that would otherwise compute the columns.
    replaced: Vec<Plan>,
}

impl SeriesColumns {
    /// The columns, and the plan over whose rows they are computed. `None` if the projections below the operator make no series for it.
    pub(crate) fn of(unnest: &UnnestExec) -> Option<(SeriesColumns, &Plan)> {
        let mut projection = projection_at(unnest.input())?;
        let mut projections = std::iter::successors(Some(projection), |&above| projection_at(above.input()));
        if unnest.options().null_handling != NullHandling::Drop
            || !projections.any(|it| it.expr().iter().any(|output| Series::is_call(&output.expr)))
        {
            return None;
        }
        let (lists, schema) = (list_columns(unnest)?, unnest.input().schema());
        let replaced = vec![unnest.input().clone()];
        let mut columns = SeriesColumns { outputs: outputs_of(projection), lists, schema, replaced };
        // A series whose items are also numbered is computed one projection further down.
        while !columns.lists.iter().any(|at| Series::is_call(&columns.outputs[*at].0)) {
            columns.replaced.push(projection.input().clone());
            projection = projection_at(projection.input())?;
            columns.outputs = columns.merged_with(&outputs_of(projection))?;
        }
        Some((columns, projection.input()))
    }

    /// Whether a column numbers the items. The analyser gives such a call all the other lists of its unnest, so the numbers go as far as
    /// the longest of them.
    fn is_ordinals(&self, at: usize) -> bool {
        let call = self.outputs[at].0.downcast_ref::<ScalarFunctionExpr>();
        self.lists.contains(&at) && call.is_some_and(|call| call.name() == "ordinals_list")
    }

    /// The outputs over the input of the projection below them, unless one of its values would be computed more or less often.
    fn merged_with(&self, below: &[Output]) -> Option<Vec<Output>> {
        let mut is_taken = vec![false; below.len()];
        for (_, (expr, _)) in self.outputs.iter().enumerate().filter(|(at, _)| !self.is_ordinals(*at)) {
            for at in collect_columns(expr).iter().map(Column::index) {
                let was_taken = std::mem::replace(&mut is_taken[at], true);
                if !below[at].0.is::<Column>() && (was_taken || !expr.is::<Column>()) {
                    return None;
                }
            }
        }
        let merged = |(expr, name): &Output| Some((substitute(expr.clone(), below).ok()?, name.clone()));
        self.outputs.iter().map(merged).collect()
    }

    /// The columns for a batch, or `None` if they are too large to be made at once.
    pub(crate) fn if_short(&self, batch: &RecordBatch) -> Result<Option<RecordBatch>> {
        if self.replaced.iter().any(|it| copies_too_much(it.as_ref(), batch.num_rows())) {
            return Ok(None);
        }
        let mut pieces = self.pieces(batch, Series::SHORT_BYTES, usize::MAX)?;
        // An error is left to the stream, which may end before the item that overflows.
        Ok(pieces.piece().ok().filter(|_| pieces.row == pieces.rows))
    }

    /// The columns for a batch, in pieces in which each series has at most so many bytes and items.
    fn pieces(&self, batch: &RecordBatch, bytes_max: usize, items_max: usize) -> Result<Pieces> {
        let rows = batch.num_rows();
        let source = |(at, (expr, _)): (usize, &Output)| -> Result<Source> {
            let values = |expr: &Expression| -> Result<ArrayRef> { expr.evaluate(batch)?.into_array(rows) };
            Ok(if !self.lists.contains(&at) {
                Source::Values(values(expr)?)
            } else if self.is_ordinals(at) {
                Source::Ordinals(Vec::new())
            } else if let Some(series) = Series::of(expr, batch)? {
                Source::Series(series)
            } else {
                Source::Lists(values(expr)?.as_list::<i32>().clone(), Vec::new())
            })
        };
        let sources = self.outputs.iter().enumerate().map(source).collect::<Result<Vec<_>>>()?;
        let items_max = sources.iter().fold(items_max, |items, source| match source {
            Source::Series(series) => items.min(bytes_max / series.item_bytes()),
            _ => items,
        });
        Ok(Pieces {
            schema: self.schema.clone(),
            sources,
            items_max: items_max.max(1),
            rows,
            row: 0,
            item: 0,
        })
    }
}

/// The projection at the top of a plan, or below the operator that cuts its batches.
fn projection_at(plan: &Plan) -> Option<&ProjectionExec> {
    let plan = if plan.name() == SMALL_BATCHES { plan.children()[0] } else { plan };
    plan.downcast_ref()
}

/// The input of an unnest, with its series made in pieces. `None` if it has no series.
pub(super) fn input_in_pieces(unnest: &UnnestExec) -> Option<Plan> {
    let (columns, input) = SeriesColumns::of(unnest)?;
    let planned =
        ProjectionExec::try_new_with_schema_metadata(columns.outputs.clone(), input.clone(), &columns.schema);
    let columns = Arc::new(columns);
    let planned: Plan = Arc::new(planned.ok()?);
    Some(StandInExec::fitting_input(planned, move |Partition { input, task, .. }: Partition| {
        let (bytes_max, items_max) = (output_bytes_max(&task), task.session_config().batch_size());
        let columns = columns.clone();
        let pieces = input.map(move |batch| -> Result<_> {
            let mut pieces = columns.pieces(&batch?, bytes_max, items_max)?;
            Ok(stream::iter(std::iter::from_fn(move || (pieces.row < pieces.rows).then(|| pieces.piece()))))
        });
        Ok(pieces.try_flatten().boxed())
    }))
}

/// A column for the rows of a batch, with the items that the next piece has so far.
enum Source {
    /// A column that is not unnested.
    Values(ArrayRef),
    Series(Series),
    /// Lists that already exist, and the positions of the items among their values.
    Lists(ListArray, Vec<u32>),
    Ordinals(Vec<i64>),
}

/// The rows of a batch that have not been returned yet.
struct Pieces {
    schema: SchemaRef,
    sources: Vec<Source>,
    items_max: usize,
    rows: usize,
    /// The row with which the next piece begins, and the number of its items that earlier pieces have had.
    row: usize,
    item: usize,
}

impl Pieces {
    /// The next rows. The first may continue a row of the last piece, and the last may be incomplete.
    fn piece(&mut self) -> Result<RecordBatch> {
        let (first, mut rows, mut room) = (self.row, 0, self.items_max);
        let mut lengths: Vec<Vec<usize>> = vec![Vec::new(); self.sources.len()];
        while room > 0 && self.row < self.rows {
            room -= self.add_row(room, &mut lengths)?;
            rows += 1;
        }
        let mut columns: Vec<ArrayRef> = Vec::new();
        for ((source, lengths), field) in
            self.sources.iter_mut().zip(lengths).zip(self.schema.fields().iter())
        {
            let items: ArrayRef = match source {
                Source::Values(values) => {
                    columns.push(values.slice(first, rows));
                    continue;
                }
                Source::Series(series) => series.take_items().map_err(to_datafusion)?,
                Source::Lists(lists, places) => {
                    take(lists.values(), &UInt32Array::from(std::mem::take(places)), None)?
                }
                Source::Ordinals(numbers) => Arc::new(Int64Array::from(std::mem::take(numbers))),
            };
            let DataType::List(item) = field.data_type() else {
                return Err(DataFusionError::Internal("an unnested column is not a list".to_owned()));
            };
            let (offsets, items) =
                (OffsetBuffer::from_lengths(lengths), relabelled(items, item.data_type())?);
            columns.push(Arc::new(ListArray::try_new(item.clone(), offsets, items, None)?));
        }
        Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
    }

    /// Adds up to `room` items of each list of the current row, notes their numbers in `lengths`, and returns the greatest.
    fn add_row(&mut self, room: usize, lengths: &mut [Vec<usize>]) -> Result<usize> {
        let (row, item) = (self.row, self.item);
        let (mut longest, mut has_more) = (0_usize, false);
        for (source, lengths) in self.sources.iter_mut().zip(lengths.iter_mut()) {
            let count = match source {
                Source::Series(series) => {
                    let count = series.advance(row, room).map_err(to_datafusion)?;
                    has_more |= series.has_more(row);
                    count
                }
                Source::Lists(lists, places) => {
                    let left = length(lists, row).saturating_sub(item);
                    let start = lists.value_offsets()[row] as usize + item;
                    places.extend((start..start + left.min(room)).map(|place| place as u32));
                    has_more |= left > room;
                    left.min(room)
                }
                Source::Values(_) | Source::Ordinals(_) => continue,
            };
            lengths.push(count);
            longest = longest.max(count);
        }
        for (source, lengths) in self.sources.iter_mut().zip(lengths) {
            if let Source::Ordinals(numbers) = source {
                numbers.extend((item + 1..=item + longest).map(|number| number as i64));
                lengths.push(longest);
            }
        }
        (self.row, self.item) = if has_more { (row, item + longest) } else { (row + 1, 0) };
        Ok(longest)
    }
}
