//! Computes one window function for the rows whose frames have arrived, and keeps what later rows need.

use super::calls::{Call, Distance, Frames, Kind, Rank};
use super::layout::{Layout, Place};
use crate::plan_nodes::Expression;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, RecordBatch, Scalar, UInt64Array,
};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{cast, concat};
use arrow::datatypes::DataType;
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::window::StandardWindowFunctionExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::windows::WindowUDFExpr;
use quiver_base::array_bytes;
use quiver_functions::{Aggregation, HeldValues, Movement, RowFrame, nth_positions, nth_row, relabelled};
use std::ops::Range;
use std::sync::Arc;

/// One call over one sequence of rows.
#[derive(Debug)]
pub(super) struct Function {
    pub(super) call: Arc<Call>,
    values: HeldValues,
    aggregation: Option<Aggregation>,
    computed: ComputedFrames,
    /// Results that have been computed, but not yet returned.
    pub(super) pending: Option<ArrayRef>,
}

/// The state of [`Frames::Computed`].
#[derive(Debug, Default)]
struct ComputedFrames {
    arguments: HeldValues,
    /// The frames of the partitions whose rows are being returned, from the row `first` on.
    frames: Vec<Range<usize>>,
    first: usize,
}

impl Function {
    pub(super) fn new(call: Arc<Call>) -> Function {
        let aggregation = match &call.kind {
            Kind::Aggregate(aggregate) => Some(Aggregation::new(aggregate.clone(), call.movement())),
            _ => None,
        };
        Function {
            call,
            values: HeldValues::default(),
            aggregation,
            computed: ComputedFrames::default(),
            pending: None,
        }
    }

    /// Evaluates the arguments for the next rows, which have these numbers.
    pub(super) fn receive(&mut self, rows: &RecordBatch, numbers: Range<usize>) -> Result<()> {
        if let Frames::Computed(_, arguments) = &self.call.frames {
            self.computed.arguments.push(numbers.clone(), evaluated(arguments, rows)?, None)?;
        }
        let (filter, values) =
            (evaluated(&self.call.filter, rows)?.pop(), evaluated(&self.call.values, rows)?);
        let counted = match &self.aggregation {
            Some(aggregation) => aggregation.counted(&values, filter.as_ref().map(AsArray::as_boolean))?,
            None => None,
        };
        self.values.push(numbers, values, counted.as_ref())
    }

    /// The results for the next rows. There are fewer results than rows if they are long, and more if a whole partition is computed at once.
    pub(super) fn results(
        &mut self,
        rows: &RecordBatch,
        places: &[Place],
        layout: &Layout,
    ) -> Result<ArrayRef> {
        self.computed.extend(&self.call.frames, places)?;
        let (call, values, computed) = (&self.call, &self.values, &self.computed);
        let frames = places.iter().map(|place| RowFrame {
            pieces: match &call.frames {
                Frames::Plain(frame) => [layout.rows_of(*frame, place), 0..0, 0..0],
                Frames::Computed(frame, _) => {
                    frame.pieces(computed.frames[place.row - computed.first].clone(), place.row, &place.peers)
                }
            },
            partition_rows: place.is_partition_complete.then(|| place.partition.len()),
        });
        let ty = call.result.data_type();
        if let Some(aggregation) = &mut self.aggregation {
            return aggregation.results(values, frames);
        }
        match &call.kind {
            Kind::Rank(rank) => Ok(ranks(*rank, places)),
            Kind::Pick(nth) => values.picked(frames.map(|frame| nth_row(frame.pieces, *nth)), 0, ty),
            Kind::PickBy(nth) => {
                let positions = nth_positions(&nth.evaluate(rows)?.into_array(places.len())?)?;
                values.picked(frames.zip(&positions).map(|(frame, nth)| nth_row(frame.pieces, nth?)), 0, ty)
            }
            Kind::Shift { distance, default } => self.shifted(distance, default.as_ref(), rows, places),
            Kind::Other(function) => relabelled(self.of_partitions(function, places, layout)?, ty),
            Kind::Aggregate(_) => internal_err!("an aggregate has no state"),
        }
    }

    /// `lag` and `lead`. As in PostgreSQL, the default is evaluated only for the rows that get it.
    fn shifted(
        &self,
        distance: &Distance,
        default: Option<&Expression>,
        rows: &RecordBatch,
        places: &[Place],
    ) -> Result<ArrayRef> {
        let (distances, sign) = match distance {
            Distance::Constant(distance) => (Int64Array::from_value(1, places.len()), *distance),
            Distance::Computed(count, sign) => {
                let counts = cast(&count.evaluate(rows)?.into_array(places.len())?, &DataType::Int64)?;
                (counts.as_primitive().clone(), *sign)
            }
        };
        let source = |(place, distance): (&Place, Option<i64>)| {
            place
                .row
                .checked_add_signed(sign * distance? as isize)
                .filter(|row| place.partition.contains(row))
        };
        let (sources, ty) = (|| places.iter().zip(&distances).map(source), self.call.result.data_type());
        let Some(default) = default else { return self.values.picked(sources(), 0, ty) };
        // A NULL distance gives NULL instead of the default.
        let lacks =
            sources().zip(&distances).map(|(source, distance)| Some(source.is_none() && distance.is_some()));
        let lacks = BooleanArray::from_iter(lacks);
        if lacks.true_count() == 0 {
            return self.values.picked(sources(), 0, ty);
        }
        if collect_columns(default).is_empty() && !is_volatile(default) {
            let constant = relabelled(default.evaluate(&rows.slice(0, 1))?.into_array(1)?, ty)?;
            let found = self.values.picked(sources(), array_bytes(&constant), ty)?;
            return Ok(zip(&lacks.slice(0, found.len()), &Scalar::new(constant), &found)?);
        }
        let found = self.values.picked(sources(), 0, ty)?;
        let (rows, lacks) = (rows.slice(0, found.len()), lacks.slice(0, found.len()));
        let defaults = match default.is::<Column>() {
            true => default.evaluate(&rows)?,
            false => default.evaluate_selection(&rows, &lacks)?,
        };
        Ok(zip(&lacks, &relabelled(defaults.into_array(found.len())?, ty)?, &found)?)
    }

    /// The results of a function's own evaluator for the partitions of some rows, of which the first begins one.
    fn of_partitions(&self, function: &WindowUDFExpr, places: &[Place], layout: &Layout) -> Result<ArrayRef> {
        let mut results = Vec::new();
        for place in places.iter().filter(|place| place.row == place.partition.start) {
            let (mut evaluator, values) =
                (function.create_evaluator()?, self.values.of_rows(place.partition.clone())?);
            results.push(match self.call.frames {
                Frames::Plain(frame) if evaluator.uses_window_frame() => {
                    let mut of_row = |rows: Range<usize>| {
                        evaluator.evaluate(&values, &(rows.start - place.row..rows.end - place.row))
                    };
                    let each = layout.places_of_partition(place).map(|it| of_row(layout.rows_of(frame, &it)));
                    ScalarValue::iter_to_array(each.collect::<Result<Vec<_>>>()?)?
                }
                _ => evaluator.evaluate_all(&values, place.partition.len())?,
            });
        }
        Ok(concat(&results.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?)
    }

    /// Forgets the values that neither the row at a place nor any later one needs.
    pub(super) fn forget(&mut self, next: &Place, layout: &Layout) -> Result<()> {
        let partition = &next.partition;
        let frame = match self.call.frames {
            Frames::Plain(frame) if !self.call.is_opaque() => layout.rows_of(frame, next),
            _ => partition.start..partition.start,
        };
        let is_plain = matches!(self.call.frames, Frames::Plain(_));
        let (first, except) = match (&self.call.kind, &mut self.aggregation) {
            (_, Some(aggregation)) => (aggregation.prepare(&self.values, frame)?, None),
            (Kind::Shift { distance: Distance::Constant(distance), .. }, _) => {
                (next.row.saturating_add_signed(*distance).max(partition.start), None)
            }
            (Kind::Pick(nth @ 1..), _) if is_plain && self.call.movement() == Movement::Growing => {
                (partition.end, Some(partition.start + nth.unsigned_abs() as usize - 1))
            }
            (Kind::Pick(nth @ ..=0), _) => {
                (frame.end.saturating_sub(nth.unsigned_abs() as usize).max(frame.start), None)
            }
            (Kind::Shift { .. }, _) => (partition.start, None),
            _ => (frame.start, None),
        };
        self.values.forget(first, except);
        self.computed.arguments.forget(partition.start, None);
        self.computed.frames = Vec::new();
        Ok(())
    }

    /// The memory that is held, or that will be needed at the end of the partition of the next row.
    pub(super) fn bytes(&self, next: &Place) -> usize {
        let (values, rows) = (self.values.earlier_bytes(), next.partition.len());
        // The arguments of a whole partition are copied into one array.
        let at_end = match self.call.frames {
            Frames::Computed(..) => {
                2 * self.computed.arguments.earlier_bytes() + rows * size_of::<Range<usize>>()
            }
            Frames::Plain(_) if self.call.is_opaque() => values + rows * size_of::<u64>(),
            Frames::Plain(_) => 0,
        };
        values + at_end + self.aggregation.as_ref().map_or(0, Aggregation::bytes)
    }
}

impl ComputedFrames {
    /// Makes sure that the frames of some consecutive rows are known.
    fn extend(&mut self, frames: &Frames, places: &[Place]) -> Result<()> {
        let (Frames::Computed(frame, _), Some(first)) = (frames, places.first()) else { return Ok(()) };
        if first.row >= self.first + self.frames.len() {
            self.frames.clear();
            self.first = first.row;
        }
        for Place { row, partition, .. } in places {
            if *row == self.first + self.frames.len() {
                let ranges = frame.ranges(&self.arguments.of_rows(partition.clone())?, partition.len())?;
                let moved = ranges.into_iter().map(|it| row + it.start..row + it.end);
                match self.frames.is_empty() {
                    true => self.frames = moved.collect(),
                    false => self.frames.extend(moved),
                }
            }
        }
        Ok(())
    }
}

/// Some expressions for each row of a batch.
pub(super) fn evaluated<'a>(
    values: impl IntoIterator<Item = &'a Expression>,
    rows: &RecordBatch,
) -> Result<Vec<ArrayRef>> {
    values.into_iter().map(|value| value.evaluate(rows)?.into_array(rows.num_rows())).collect()
}

fn ranks(rank: Rank, places: &[Place]) -> ArrayRef {
    let numbers = |before: fn(&Place) -> usize| -> ArrayRef {
        Arc::new(UInt64Array::from_iter_values(places.iter().map(|place| before(place) as u64 + 1)))
    };
    let shares = |share: fn(&Place) -> (usize, usize)| -> ArrayRef {
        let quotient = |(part, whole): (usize, usize)| part as f64 / whole.max(1) as f64;
        Arc::new(Float64Array::from_iter_values(places.iter().map(share).map(quotient)))
    };
    match rank {
        Rank::RowNumber => numbers(|it| it.row - it.partition.start),
        Rank::WithGaps => numbers(|it| it.peers.start - it.partition.start),
        Rank::Dense => numbers(|it| it.group - it.first_group),
        Rank::Percent => shares(|it| (it.peers.start - it.partition.start, it.partition.len() - 1)),
        Rank::Cumulative => shares(|it| (it.peers.end - it.partition.start, it.partition.len())),
    }
}
