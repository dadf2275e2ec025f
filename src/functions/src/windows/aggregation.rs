//! Computes an aggregate for a sequence of frames. Consecutive rows with the same frame share one result, which is computed in one of
//! two ways:
//!
//! - The values of many short frames are copied one after another, and are aggregated as groups. So are all frames of an aggregate
//!   that collects its values, whose results are as large as the frames anyway.
//! - For longer frames, one accumulator moves from each frame to the next.

use super::held_values::{HeldValues, Part, RESULT_BYTES, joined};
use super::sliding::AggregateCall;
use crate::{is_collected, relabelled};
use arrow::array::{Array, ArrayRef, BooleanArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{and, is_not_null};
use arrow::datatypes::Field;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{Accumulator, EmitTo};
use quiver_base::{array_bytes, check_interrupts};
use quiver_types::to_datafusion;
use std::ops::Range;
use std::sync::Arc;

/// A step of an accumulator costs about as much as copying and aggregating so many rows, or so many bytes.
const SHORT_ROWS_MAX: usize = 32;
const SHORT_BYTES_MAX: usize = 4 << 10;
/// The memory that a row of a collected frame needs besides its values.
const COLLECTED_ROW_BYTES: usize = 40;

/// The arrays from which the results of rows are copied.
const OF_GROUPS: usize = 0;
const OF_ACCUMULATOR: usize = 1;
const OF_LAST_BATCH: usize = 2;

/// A frame as three ranges of rows, in order. Without EXCLUDE, only the first has rows.
pub type Pieces = [Range<usize>; 3];

/// How the frames of one partition are related.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Movement {
    /// All begin with the partition.
    Growing,
    /// Rows leave them in the order in which they came.
    Sliding,
    /// They have gaps.
    Excluding,
}

/// The frame of one row.
#[derive(Clone, Debug)]
pub struct RowFrame {
    /// Its rows.
    pub pieces: Pieces,
    /// The size of its partition, if that is known.
    pub partition_rows: Option<usize>,
}

/// An accumulator and the rows that it has.
#[derive(Debug)]
struct Running {
    accumulator: Box<dyn Accumulator>,
    can_retract: bool,
    rows: Range<usize>,
}

/// The short frames of one batch.
#[derive(Default)]
struct Groups {
    parts: Vec<Part>,
    lengths: Vec<usize>,
}

/// One call of an aggregate over one sequence of rows.
#[derive(Debug)]
pub struct Aggregation {
    call: AggregateCall,
    movement: Movement,
    collects: bool,
    has_groups: bool,
    running: Option<Running>,
    /// The frame and the result of the last row so far.
    last: Option<(Pieces, ArrayRef)>,
    /// The result for a frame without rows, once that has been needed.
    empty: Option<ScalarValue>,
}

impl Aggregation {
    /// The state before the first row.
    pub fn new(call: AggregateCall, movement: Movement) -> Aggregation {
        let has_groups = call.aggregate.groups_accumulator_supported(call.args());
        let collects = has_groups && is_collected(call.aggregate.name()) && !call.ignores_nulls;
        let has_groups = has_groups && !call.is_distinct && !call.ignores_nulls;
        Aggregation { call, movement, collects, has_groups, running: None, last: None, empty: None }
    }

    /// Which of some rows must be held, given their arguments and the condition of FILTER. `None` stands for all.
    pub fn counted(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Option<BooleanArray>> {
        if self.call.aggregate.name() != "string_agg" || values[0].logical_null_count() == 0 {
            return Ok(filter.cloned());
        }
        let has_value = is_not_null(&values[0])?;
        Ok(Some(filter.map_or(Ok(has_value.clone()), |filter| and(filter, &has_value))?))
    }

    /// The results for the next frames. They end early once they are large enough for a batch.
    pub fn results(
        &mut self,
        values: &HeldValues,
        frames: impl Iterator<Item = RowFrame>,
    ) -> Result<ArrayRef> {
        let (mut groups, mut singles, mut rows, mut bytes) = (Groups::default(), Vec::new(), Vec::new(), 0);
        let earlier = self.last.take();
        // The last frame, where its result is, and how large that is.
        let mut last = (earlier.as_ref())
            .map(|(pieces, result)| (pieces.clone(), Part::one(Some(OF_LAST_BATCH), 0), array_bytes(result)));
        for frame in frames {
            let (result, result_bytes) =
                match last.filter(|(known, ..)| self.is_same(values, known, &frame.pieces)) {
                    Some((_, result, result_bytes)) => (result, result_bytes),
                    None => match self.add_group(values, &frame, &mut groups) {
                        Some(copied @ 1..) => {
                            let (at, length) =
                                (groups.lengths.len() - 1, groups.lengths[groups.lengths.len() - 1]);
                            bytes += if self.collects { length * COLLECTED_ROW_BYTES } else { copied };
                            (Part::one(Some(OF_GROUPS), at), if self.collects { copied } else { 0 })
                        }
                        copied => {
                            let result = if copied.is_some() {
                                self.of_no_rows()?
                            } else {
                                self.moved(values, &frame.pieces)?
                            };
                            singles.push(result);
                            (
                                Part::one(Some(OF_ACCUMULATOR), singles.len() - 1),
                                singles[singles.len() - 1].size(),
                            )
                        }
                    },
                };
            result.clone().append_to(&mut rows);
            last = Some((frame.pieces, result, result_bytes));
            bytes += result_bytes;
            if bytes > RESULT_BYTES {
                break;
            }
        }
        let ty = self.call.result.data_type();
        let none = arrow::array::new_empty_array(ty);
        let sources = [
            if groups.lengths.is_empty() {
                none.clone()
            } else {
                relabelled(self.of_groups(values, &groups)?, ty)?
            },
            if singles.is_empty() {
                none.clone()
            } else {
                relabelled(ScalarValue::iter_to_array(singles)?, ty)?
            },
            earlier.map_or(none, |(_, result)| result),
        ];
        let results = joined(&rows, |at| &sources[at], ty)?;
        self.last = last
            .filter(|_| !results.is_empty())
            .map(|(pieces, ..)| (pieces, results.slice(results.len() - 1, 1)));
        Ok(results)
    }

    /// Prepares for a next frame that begins no earlier than `frame` and ends no earlier. Returns the first row that may still be read.
    /// A growing frame is aggregated as far as it is known, so that none of its values has to wait for its end.
    pub fn prepare(&mut self, values: &HeldValues, frame: Range<usize>) -> Result<usize> {
        if self.movement == Movement::Growing && !self.collects && !frame.is_empty() {
            self.move_to(values, frame.clone())?;
            return Ok(frame.end);
        }
        self.running.take_if(|running| running.rows.end <= frame.start);
        Ok(self.running.as_ref().map_or(frame.start, |running| running.rows.start.min(frame.start)))
    }

    /// The memory of the accumulator.
    pub fn bytes(&self) -> usize {
        self.running.as_ref().map_or(0, |running| running.accumulator.size())
    }

    /// Whether two consecutive frames have the same result.
    fn is_same(&self, values: &HeldValues, earlier: &Pieces, later: &Pieces) -> bool {
        let adds_nothing = || {
            let ([earlier, ..], [later, ..]) = (earlier, later);
            earlier.start == later.start
                && earlier.end <= later.end
                && values.parts(earlier.end..later.end).next().is_none()
        };
        earlier == later || self.collects && self.movement == Movement::Growing && adds_nothing()
    }

    /// Makes a group of a frame, and returns the size of its values. A frame without values needs no group. The result is `None` if the
    /// frame is left to the accumulator.
    fn add_group(&self, values: &HeldValues, frame: &RowFrame, groups: &mut Groups) -> Option<usize> {
        // The frames of one partition do not change their method if they grow, because an accumulator that catches up with many floats
        // at once would round them differently.
        let longest = match self.movement {
            Movement::Growing
                if self.running.as_ref().is_some_and(|it| it.rows.start == frame.pieces[0].start) =>
            {
                None
            }
            Movement::Growing => frame.partition_rows,
            _ => Some(frame.pieces.iter().map(Range::len).sum()),
        };
        let is_short = self.has_groups && longest.is_some_and(|rows| rows <= SHORT_ROWS_MAX);
        if !is_short && !self.collects {
            return None;
        }
        let (known, mut length, mut bytes) = (groups.parts.len(), 0, 0);
        for part in frame.pieces.iter().filter(|it| !it.is_empty()).flat_map(|it| values.parts(it.clone())) {
            length += part.positions.len();
            bytes += values.bytes_of(&part) + part.positions.len();
            groups.parts.push(part);
        }
        if !self.collects && bytes > SHORT_BYTES_MAX {
            groups.parts.truncate(known);
            return None;
        }
        groups.lengths.extend(Some(length).filter(|it| *it > 0));
        Some(bytes)
    }

    fn of_groups(&self, values: &HeldValues, Groups { parts, lengths }: &Groups) -> Result<ArrayRef> {
        let values = values.gathered(parts)?;
        // An array of arrays needs the checks of its aggregate.
        if self.call.aggregate.name() == "array_agg"
            && !self.call.is_distinct
            && !values[0].data_type().is_nested()
        {
            let item = Arc::new(Field::new_list_field(values[0].data_type().clone(), true));
            let offsets = OffsetBuffer::from_lengths(lengths.iter().copied());
            return Ok(Arc::new(ListArray::try_new(item, offsets, values[0].clone(), None)?));
        }
        let mut groups = Vec::with_capacity(lengths.iter().sum());
        lengths.iter().enumerate().for_each(|(group, length)| groups.resize(groups.len() + length, group));
        let mut all = self.call.aggregate.create_groups_accumulator(self.call.args())?;
        all.update_batch(&values, &groups, None, lengths.len())?;
        all.evaluate(EmitTo::All)
    }

    fn of_no_rows(&mut self) -> Result<ScalarValue> {
        Ok(match &self.empty {
            Some(empty) => empty.clone(),
            None => self.empty.insert(self.call.accumulator()?.evaluate()?).clone(),
        })
    }

    /// The result of the accumulator for a frame.
    fn moved(&mut self, values: &HeldValues, frame: &Pieces) -> Result<ScalarValue> {
        if frame.iter().all(Range::is_empty) {
            return self.of_no_rows();
        }
        if self.movement != Movement::Excluding {
            return self.move_to(values, frame[0].clone())?.evaluate();
        }
        // An accumulator can retract only its oldest rows, so a frame with a gap is computed from the start.
        check_interrupts().map_err(to_datafusion)?;
        let mut accumulator = self.call.accumulator()?;
        frame.iter().try_for_each(|piece| values.read(piece.clone(), |it| accumulator.update_batch(it)))?;
        accumulator.evaluate()
    }

    fn move_to(&mut self, values: &HeldValues, frame: Range<usize>) -> Result<&mut dyn Accumulator> {
        self.running.take_if(|Running { rows, can_retract, .. }| {
            let can_start = rows.start == frame.start || *can_retract && rows.contains(&frame.start);
            !can_start || rows.end > frame.end
        });
        let running = match &mut self.running {
            Some(running) => running,
            none => {
                check_interrupts().map_err(to_datafusion)?;
                let retracting =
                    if self.movement == Movement::Sliding { self.call.retracting()? } else { None };
                let can_retract = retracting.is_some();
                let accumulator = retracting.map_or_else(|| self.call.accumulator(), Ok)?;
                none.insert(Running { accumulator, can_retract, rows: frame.start..frame.start })
            }
        };
        let Running { accumulator, rows, .. } = running;
        values.read(rows.end..frame.end, |it| accumulator.update_batch(it))?;
        if rows.start < frame.start {
            values.read(rows.start..frame.start, |it| accumulator.retract_batch(it))?;
        }
        *rows = frame;
        Ok(accumulator.as_mut())
    }
}
