//! Splits the calls that run together at a branch, and merges them again after it.

use crate::conform::joined;
use crate::routines::cell::Cell;
use crate::routines::value::{Value, repeated};
use arrow::array::{Array, AsArray, BooleanArray, UInt32Array};
use arrow::compute::filter;
use quiver_base::{Error, Result, SqlType};
use std::sync::Arc;

/// Calls that are at the same statement.
pub(super) struct Group {
    /// The position of each call.
    pub calls: UInt32Array,
    /// The variables. Each has a value for each call, or a single one for all.
    pub values: Vec<Cell>,
}

impl Default for Group {
    fn default() -> Group {
        Group { calls: UInt32Array::from_iter_values([]), values: Vec::new() }
    }
}

impl Group {
    /// The calls for which a condition holds.
    pub(super) fn part(&self, holds: &BooleanArray) -> Result<Group> {
        let part = |cell: &Cell| match cell {
            Cell::Array(Value { ty, array }) if array.len() > 1 => {
                Ok(Cell::Array(Value { ty: ty.clone(), array: filter(array, holds)? }))
            }
            shared => Ok(shared.clone()),
        };
        let calls = filter(&self.calls, holds)?.as_primitive().clone();
        Ok(Group { calls, values: self.values.iter().map(part).collect::<Result<_>>()? })
    }

    /// All calls of some groups. It fails if a `record` has another type in each, or is assigned in only some.
    pub(super) fn merged(mut groups: Vec<Group>) -> Result<Group> {
        groups.retain(|group| !group.calls.is_empty());
        let [first, _, ..] = &groups[..] else { return Ok(groups.pop().unwrap_or_default()) };
        let variable = |(slot, own): (usize, &Cell)| {
            if groups.iter().all(|group| is_shared(own, &group.values[slot])) {
                return Ok(own.clone());
            }
            // The counter of a loop or the operand of a CASE that some calls have not entered is out of scope.
            let types = || groups.iter().map(|group| group.values[slot].ty());
            if types().any(|it| it.is_none())
                && types().flatten().all(|it| !matches!(**it, SqlType::Record(_)))
            {
                return Ok(Cell::Unassigned);
            }
            let differs = || Error::internal("a variable has another type in each branch");
            let ty = own.ty().ok_or_else(differs)?.clone();
            let values = |group: &Group| {
                let value = group.values[slot].value().filter(|it| it.ty == ty).ok_or_else(differs)?;
                repeated(&value.array, group.calls.len())
            };
            let array = joined(&ty.arrow_type(), &groups.iter().map(values).collect::<Result<Vec<_>>>()?)?;
            Ok(Cell::Array(Value { ty, array }))
        };
        let calls = groups.iter().flat_map(|group| group.calls.values().iter().copied()).collect();
        Ok(Group { calls, values: first.values.iter().enumerate().map(variable).collect::<Result<_>>()? })
    }
}

/// Whether two variables are known to have the same single value.
fn is_shared(a: &Cell, b: &Cell) -> bool {
    match (a, b) {
        (Cell::Unassigned, Cell::Unassigned) => true,
        (Cell::Native(_, a), Cell::Native(_, b)) => a == b,
        (Cell::Array(a), Cell::Array(b)) => a.array.len() == 1 && Arc::ptr_eq(&a.array, &b.array),
        _ => false,
    }
}
