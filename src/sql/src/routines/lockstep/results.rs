//! Gathers what the calls return, in whatever order they get there, and sorts it by call.

use super::Lockstep;
use super::groups::Group;
use crate::conform::joined;
use crate::routines::value::{Value, check_size, repeated};
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::DataType;
use quiver_analyzer::context::CallKind;
use quiver_base::{Result, array_bytes};
use quiver_parser::plpgsql::Sql;

/// The outcome of consecutive calls.
pub(in crate::routines) struct Returned {
    /// The results of the calls that have finished, in the order of those calls.
    pub results: ArrayRef,
    /// The number of results of each call, or `None` if it has yet to run by itself.
    pub counts: Vec<Option<usize>>,
    /// The size of the largest variable or of the results, divided by the number of their calls.
    pub bytes_per_call: usize,
}

/// The results so far. They include the first rows of calls that were dismissed later.
pub(super) struct Gathered {
    parts: Vec<ArrayRef>,
    /// The position of the call for each result.
    calls: Vec<u32>,
    bytes: usize,
    has_finished: Vec<bool>,
}

impl Gathered {
    pub(super) fn new(calls: usize) -> Gathered {
        Gathered { parts: Vec::new(), calls: Vec::new(), bytes: 0, has_finished: vec![false; calls] }
    }
}

impl Lockstep<'_, '_> {
    /// Adds a result for each of some calls, which may repeat.
    pub(super) fn add_results(&mut self, calls: UInt32Array, values: &Value) -> Result<()> {
        let values = Value { ty: values.ty.clone(), array: repeated(&values.array, calls.len())? };
        let part = match self.frame.callee.kind {
            CallKind::Rows => self.frame.as_rows(values)?,
            _ => values.array,
        };
        self.results.bytes += array_bytes(&part);
        self.results.parts.push(part);
        self.results.calls.extend(calls.values());
        check_size(self.results.bytes)
    }

    /// Ends some calls. The values are their results, unless the function returns a set.
    pub(super) fn finish(&mut self, calls: UInt32Array, values: &Value) -> Result<()> {
        calls.values().iter().for_each(|call| self.results.has_finished[*call as usize] = true);
        if self.frame.callee.routine.returns_set { Ok(()) } else { self.add_results(calls, values) }
    }

    /// Ends the current calls.
    pub(super) fn return_values(&mut self, values: &Value) -> Result<()> {
        let Group { calls, .. } = self.replace(Group::default());
        self.finish(calls, values)
    }

    pub(super) fn return_implicitly(&mut self) -> Result<()> {
        if self.calls.is_empty() { Ok(()) } else { self.return_values(&self.frame.implicit_result()?) }
    }

    /// Runs RETURN QUERY, or the last statement of an SQL function.
    pub(super) async fn return_query(&mut self, sql: Sql) -> Result<()> {
        if !self.frame.callee.routine.returns_set {
            let Some(statement) = self.prepare(sql).await? else { return Ok(()) };
            let Some(rows) = self.first_rows(sql, &statement, 1).await? else { return Ok(()) };
            return self.return_values(&self.results_of(rows)?);
        }
        let Some((rows, ranges)) = self.all_rows(sql).await? else { return Ok(()) };
        // Either each row belongs to one call, or all calls have all rows.
        let copies = ranges.iter().map(|it| it.len()).sum::<usize>() / rows.array.len().max(1);
        check_size((array_bytes(&rows.array) + rows.array.len() * size_of::<u32>()) * copies)?;
        let of_calls = || self.calls.values().iter().zip(&ranges);
        let calls = of_calls().flat_map(|(call, range)| range.clone().map(|_| *call)).collect();
        let places: UInt32Array = ranges.iter().cloned().flatten().map(|at| at as u32).collect();
        let array = take(&rows.array, &places, None)?;
        self.add_results(calls, &self.results_of(Value { array, ..rows })?)?;
        self.set_found(ranges.iter().map(|it| Some(!it.is_empty())).collect());
        Ok(())
    }

    fn results_of(&self, rows: Value) -> Result<Value> {
        self.frame.result(&if self.frame.returns_only_field(&rows.ty)? { rows.field(0)? } else { rows })
    }

    pub(super) fn returned(self) -> Result<Returned> {
        let Gathered { parts, calls, bytes, has_finished } = self.results;
        let mut counts: Vec<_> = has_finished.iter().map(|it| it.then_some(0)).collect();
        let mut order = Vec::with_capacity(calls.len());
        for (at, call) in calls.iter().enumerate() {
            if let Some(count) = &mut counts[*call as usize] {
                *count += 1;
                order.push(at as u32);
            }
        }
        let mut results = match &self.frame.compiled.value_type {
            DataType::List(row) if self.frame.callee.kind == CallKind::Rows => {
                joined(row.data_type(), &parts)?
            }
            ty => joined(ty, &parts)?,
        };
        if order.len() < calls.len() || !calls.is_sorted() {
            order.sort_by_key(|at| calls[*at as usize]);
            results = take(&results, &UInt32Array::from(order), None)?;
        }
        Ok(Returned { results, counts, bytes_per_call: self.bytes_per_call.max(bytes / self.total) })
    }
}
