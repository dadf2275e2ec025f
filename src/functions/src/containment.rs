//! Which arrays have items of others: `@>`, `<@` and `&&`. NULL is no item that another one has.

use super::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, BooleanBuilder, Float32Array, Float64Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlType};
use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

/// The items of a column of arrays, comparable with those of another. A constant is one row that stands for all.
struct Items<'a> {
    lists: &'a ListArray,
    rows: Rows,
    is_constant: bool,
}

impl Items<'_> {
    fn at(&self, row: usize) -> usize {
        if self.is_constant { 0 } else { row }
    }

    fn places(&self, row: usize) -> Range<usize> {
        let (offsets, row) = (self.lists.value_offsets(), self.at(row));
        offsets[row] as usize..offsets[row + 1] as usize
    }

    /// The non-NULL items of a row.
    fn of(&self, row: usize) -> impl Iterator<Item = &[u8]> {
        self.places(row).filter(|at| self.lists.values().is_valid(*at)).map(|at| self.rows.row(at).data())
    }

    fn is_known(&self, row: usize) -> bool {
        self.lists.is_valid(self.at(row))
    }

    fn has_null(&self, row: usize) -> bool {
        self.lists.values().null_count() > 0 && self.places(row).any(|at| self.lists.values().is_null(at))
    }

    /// The set of all rows.
    fn constant(&self) -> Option<HashSet<&[u8]>> {
        self.is_constant.then(|| self.of(0).collect())
    }
}

/// An array of arrays as that of its innermost items: dimensions do not count.
fn flat(lists: &ListArray) -> Result<ListArray> {
    let Some(inner) = lists.values().as_list_opt::<i32>() else { return Ok(lists.clone()) };
    let (field, offsets, items, _) = inner.clone().into_parts();
    let ends = lists.value_offsets().iter().map(|end| offsets[*end as usize]).collect::<Vec<_>>();
    flat(&ListArray::try_new(field, OffsetBuffer::new(ends.into()), items, lists.nulls().cloned())?)
}

/// Numerics of any precision compare.
fn of_one_precision(lists: ListArray) -> Result<ListArray> {
    let ty = SqlType::Numeric(None).arrow_type();
    if !lists.value_type().is_decimal() || lists.value_type() == ty {
        return Ok(lists);
    }
    let (field, offsets, items, nulls) = lists.into_parts();
    let field = Arc::new(field.as_ref().clone().with_data_type(ty.clone()));
    Ok(ListArray::try_new(field, offsets, cast(&items, &ty)?, nulls)?)
}

/// -0 as 0.
fn zeros_alike(values: &ArrayRef) -> ArrayRef {
    match values.data_type() {
        DataType::Float32 => {
            let sum: Float32Array = values.as_primitive::<Float32Type>().unary(|value| value + 0.0);
            Arc::new(sum)
        }
        DataType::Float64 => {
            let sum: Float64Array = values.as_primitive::<Float64Type>().unary(|value| value + 0.0);
            Arc::new(sum)
        }
        _ => values.clone(),
    }
}

/// Whether a row's items, and the set of them if it is one for all rows, have what the other row has.
type Check = fn(Side<'_>, Side<'_>, usize) -> bool;
type Side<'a> = (&'a Items<'a>, Option<&'a HashSet<&'a [u8]>>);

/// What `check` says of the items of each row's two arrays; NULL where one of them is.
fn pairs(args: &Args<'_>, check: Check) -> Result<ArrayRef> {
    let (left, right) = (args.array(0), args.array(1));
    let (Some(left), Some(right)) = (left.as_list_opt::<i32>(), right.as_list_opt::<i32>()) else {
        return Err(Error::internal("operands of @> or && are not arrays"));
    };
    let (left, right) = (&of_one_precision(flat(left)?)?, &of_one_precision(flat(right)?)?);
    let converter = RowConverter::new(vec![SortField::new(left.value_type())]);
    let converter =
        converter.map_err(|error| Error::unsupported(format!("comparing array items: {error}")))?;
    let items = |lists: &ListArray| {
        converter
            .convert_columns(&[zeros_alike(lists.values())])
            .map_err(|error| Error::internal(format!("array items do not compare: {error}")))
    };
    let left = Items { lists: left, rows: items(left)?, is_constant: args.is_constant(0) };
    let right = Items { lists: right, rows: items(right)?, is_constant: args.is_constant(1) };
    let (left_set, right_set) = (left.constant(), right.constant());
    let mut out = BooleanBuilder::with_capacity(args.rows());
    for row in 0..args.rows() {
        let known = left.is_known(row) && right.is_known(row);
        out.append_option(
            known.then(|| check((&left, left_set.as_ref()), (&right, right_set.as_ref()), row)),
        );
    }
    Ok(Arc::new(out.finish()))
}

fn has_all((left, set): Side<'_>, (right, _): Side<'_>, row: usize) -> bool {
    if right.has_null(row) {
        return false;
    }
    match set {
        Some(own) => right.of(row).all(|item| own.contains(item)),
        None => {
            let own: HashSet<&[u8]> = left.of(row).collect();
            right.of(row).all(|item| own.contains(item))
        }
    }
}

fn has_any((left, left_set): Side<'_>, (right, right_set): Side<'_>, row: usize) -> bool {
    match (left_set, right_set) {
        (_, Some(set)) => left.of(row).any(|item| set.contains(item)),
        (Some(set), None) => right.of(row).any(|item| set.contains(item)),
        (None, None) => {
            let own: HashSet<&[u8]> = left.of(row).collect();
            right.of(row).any(|item| own.contains(item))
        }
    }
}

pub(super) fn functions() -> Vec<Function> {
    let test = |name: &str, check: Check| {
        let test = Function::new(name, Volatility::Immutable, SqlType::Bool, move |args| pairs(args, check));
        test.keeping_constants()
    };
    vec![
        test("arraycontains", has_all),
        test("arraycontained", |left, right, row| has_all(right, left, row)),
        test("arrayoverlap", has_any),
    ]
}
