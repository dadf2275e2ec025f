//! Runs a loop for many calls. They take their turns together, and each one waits at the end of the loop after its last turn.

use super::Lockstep;
use super::groups::Group;
use crate::routines::cell::Cell;
use crate::routines::control::null_not_allowed;
use crate::routines::value::{Value, repeated};
use arrow::array::{Array, AsArray, BooleanArray, Int32Array, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::Int32Type;
use quiver_base::{MultiArrays, Result, SqlType, check_interrupts};
use quiver_exec::scalar::{Kind, Scalar};
use quiver_parser::plpgsql::{Iteration, Query, Slot, Sql, Step, Target};
use std::ops::Range;
use std::sync::Arc;

/// A turn for fewer calls than this may take longer than their single turns.
const FEW_CALLS: usize = 8;
/// An attempt may take one such turn for so many of its calls.
const CALLS_PER_SMALL_TURN: usize = 4;

/// Calls that have run an EXIT or a CONTINUE.
pub(super) struct Exit<'a> {
    pub continues: bool,
    pub label: Option<&'a str>,
    pub group: Group,
}

/// The numbers that one call goes through.
#[derive(Clone, Copy, Default)]
struct Series {
    first: i64,
    step: i64,
    count: i64,
}

impl From<Range<usize>> for Series {
    fn from(positions: Range<usize>) -> Series {
        Series { first: positions.start as i64, step: 1, count: positions.len() as i64 }
    }
}

/// What begins each turn. There is a series for the position of each call.
enum Turns<'a> {
    While(Option<Sql>),
    Counter(Slot, Vec<Series>),
    /// The series are positions in the items of all arrays, or in the rows of all queries.
    Items(&'a [Target], Value, Vec<Series>),
}

impl<'a> Lockstep<'_, 'a> {
    pub(super) async fn repeat(
        &mut self,
        label: Option<&str>,
        over: &'a Iteration,
        steps: &'a [Step],
    ) -> Result<()> {
        let Some(turns) = self.turns(over).await? else {
            self.dismiss();
            return Ok(());
        };
        let found = self.frame.found_slot();
        let set_found = |group: &mut Group, value: bool| {
            if !matches!(turns, Turns::While(_)) && !group.calls.is_empty() {
                group.values[found] = Cell::Native(Kind::Bool, Scalar::Bool(value));
            }
        };
        let is_own = |exit: &Exit| exit.label.is_none() || exit.label == label;
        let (earlier, mut ended, mut turn) = (std::mem::take(&mut self.exits), Vec::new(), 0);
        while !self.calls.is_empty() {
            check_interrupts()?;
            tokio::task::consume_budget().await;
            let mut done = self.begin_turn(&turns, turn).await?;
            set_found(&mut done, turn > 0);
            ended.extend(Some(done).filter(|it| !it.calls.is_empty()));
            if (1..FEW_CALLS).contains(&self.calls.len()) {
                self.small_turns += 1;
                if self.small_turns > self.total / CALLS_PER_SMALL_TURN {
                    self.dismiss();
                }
            }
            self.steps(steps).await?;
            let continuing = self.take_exits(|it| it.continues && is_own(it));
            self.rejoin(continuing)?;
            turn += 1;
        }
        self.exits.iter_mut().for_each(|it| set_found(&mut it.group, true));
        ended.extend(self.take_exits(is_own));
        self.exits.extend(earlier);
        self.rejoin(ended)
    }

    /// Removes the calls that have arrived at the target of their EXIT or CONTINUE.
    pub(super) fn take_exits(&mut self, has_arrived: impl Fn(&Exit) -> bool) -> Vec<Group> {
        self.exits.extract_if(.., |it| has_arrived(it)).map(|it| it.group).collect()
    }

    /// Evaluates the head of a loop. Returns `None` if the calls cannot take its turns together, or if none remains.
    async fn turns(&mut self, over: &'a Iteration) -> Result<Option<Turns<'a>>> {
        let mut series = vec![Series::default(); self.total];
        match over {
            Iteration::While(condition) => Ok(Some(Turns::While(*condition))),
            Iteration::Range { slot, is_reverse, from, to, by } => {
                let (from, to) = (self.integers(*from).await?, self.integers(*to).await?);
                let by = if let Some(by) = by { self.integers(*by).await? } else { vec![1; self.total] };
                let sign = if *is_reverse { -1 } else { 1 };
                self.keep(&self.for_each_call(|call| by[call] > 0))?;
                for call in self.positions() {
                    let count = ((to[call] - from[call]) * sign).div_euclid(by[call]) + 1;
                    series[call] = Series { first: from[call], step: by[call] * sign, count };
                }
                Ok(Some(Turns::Counter(*slot, series)))
            }
            Iteration::Items(targets, array, 0) => {
                let Some(Value { ty, array }) = self.value(*array).await? else { return Ok(None) };
                if !ty.is_array() || array.logical_null_count() > 0 {
                    return Ok(None);
                }
                let arrays = MultiArrays::of(&array, &ty)?;
                for (at, call) in self.positions().enumerate() {
                    series[call] = arrays.places(at.min(array.len() - 1)).into();
                }
                Ok(Some(Turns::Items(
                    targets,
                    Value::new(ty.leaf().clone(), arrays.values().clone()),
                    series,
                )))
            }
            Iteration::Rows(targets, Query::Static(sql)) => {
                let Some((rows, ranges)) = self.all_rows(*sql).await? else { return Ok(None) };
                if ranges.iter().any(Range::is_empty) {
                    self.frame.assign_row(targets, &Value::without_row(&rows.ty)?)?;
                }
                self.positions().zip(ranges).for_each(|(call, range)| series[call] = range.into());
                Ok(Some(Turns::Items(targets, rows, series)))
            }
            Iteration::Items(..) | Iteration::Rows(..) => Ok(None),
        }
    }

    /// The values of a bound or a step, at the positions of the current calls.
    async fn integers(&mut self, sql: Sql) -> Result<Vec<i64>> {
        let mut integers = vec![0; self.total];
        let Some(value) = self.value(sql).await? else { return Ok(integers) };
        let values = repeated(&value.cast(&SqlType::Int4, &self.frame.ctx)?, self.calls.len())?;
        for (call, value) in self.positions().zip(values.as_primitive::<Int32Type>()) {
            integers[call] = value.ok_or_else(|| null_not_allowed("a bound of a FOR loop"))?.into();
        }
        Ok(integers)
    }

    /// Continues with the calls that have another turn, assigns their loop variables, and returns the other calls.
    async fn begin_turn(&mut self, turns: &Turns<'a>, turn: i64) -> Result<Group> {
        let series = match turns {
            Turns::While(condition) => return self.keep_where(*condition).await,
            Turns::Counter(_, series) | Turns::Items(.., series) => series,
        };
        let done = self.keep(&self.for_each_call(|call| turn < series[call].count))?;
        let numbers = self.positions().map(|call| series[call].first + turn * series[call].step);
        match turns {
            Turns::Counter(slot, _) if !self.calls.is_empty() => {
                let counters = Int32Array::from_iter_values(numbers.map(|it| it as i32));
                self.frame.values[*slot] = Cell::Array(Value::new(SqlType::Int4, Arc::new(counters)));
            }
            Turns::Items(targets, all, _) if !self.calls.is_empty() => {
                let places: Vec<u32> = numbers.map(|it| it as u32).collect();
                let is_shared = places.iter().all(|it| *it == places[0]);
                let places = UInt32Array::from(if is_shared { vec![places[0]] } else { places });
                let array = take(&all.array, &places, None)?;
                match (Value { ty: all.ty.clone(), array }) {
                    items if items.is_record() => self.frame.assign_row(targets, &items)?,
                    items => self.frame.assign(&targets[0], &items)?,
                }
            }
            _ => {}
        }
        Ok(done)
    }

    fn positions(&self) -> impl Iterator<Item = usize> + use<> {
        let calls = self.calls.values().clone();
        (0..calls.len()).map(move |at| calls[at] as usize)
    }

    fn for_each_call(&self, holds: impl Fn(usize) -> bool) -> BooleanArray {
        BooleanBuffer::from_iter(self.positions().map(holds)).into()
    }
}
