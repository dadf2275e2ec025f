//! The array operators `@>`, `<@` and `&&`. A NULL item never matches an item of the other array.

use crate::ordering::{comparable, unsigned_zeros};
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, BooleanBuilder, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field};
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

    /// For a constant, the set of its items, which all rows share.
    fn constant(&self) -> Option<HashSet<&[u8]>> {
        self.is_constant.then(|| self.of(0).collect())
    }
}

/// The type of the items in an array's innermost dimension.
fn innermost(ty: &SqlType) -> &SqlType {
    match ty {
        SqlType::Array(item) => innermost(item),
        ty => ty,
    }
}

/// Flattens nested arrays, because containment ignores dimensions. A vector is one item, although it is stored as a list.
fn flat(lists: &ListArray, of_vectors: bool) -> Result<ListArray> {
    let inner = lists.values().as_list_opt::<i32>();
    let Some(inner) = inner.filter(|inner| !of_vectors || inner.value_type().is_nested()) else {
        return Ok(lists.clone());
    };
    let (field, offsets, items, _) = inner.clone().into_parts();
    let ends = lists.value_offsets().iter().map(|end| offsets[*end as usize]).collect::<Vec<_>>();
    flat(
        &ListArray::try_new(field, OffsetBuffer::new(ends.into()), items, lists.nulls().cloned())?,
        of_vectors,
    )
}

/// The innermost items of arrays, normalised so that equal items have the same representation.
fn in_one_form(lists: &ListArray, item: &SqlType) -> Result<ListArray> {
    let of_vectors = matches!(item, SqlType::Vector(_) | SqlType::Halfvec(_));
    let (_, offsets, items, nulls) = flat(lists, of_vectors)?.into_parts();
    let items = match item {
        _ if of_vectors => {
            let vectors = cast(&items, &DataType::new_list(DataType::Float32, true))?;
            let (field, offsets, elements, nulls) = vectors.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::try_new(field, offsets, unsigned_zeros(&elements), nulls)?)
        }
        SqlType::Jsonb
        | SqlType::Interval(_)
        | SqlType::Bpchar(_)
        | SqlType::Numeric(_)
        | SqlType::Citext
        | SqlType::Range(_)
        | SqlType::Multirange(_)
        | SqlType::Record(_) => comparable(items, item)?,
        // Some of DataFusion's functions return views of strings.
        _ if *items.data_type() == DataType::Utf8View => cast(&items, &DataType::Utf8)?,
        _ => unsigned_zeros(&items),
    };
    let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(ListArray::try_new(field, offsets, items, nulls)?)
}

/// Tests the two arrays of a row. Each side has its items and, if it is a constant, the set of those items.
type Check = fn(Side<'_>, Side<'_>, usize) -> bool;
type Side<'a> = (&'a Items<'a>, Option<&'a HashSet<&'a [u8]>>);

/// Applies `check` to the two arrays of each row. The result is NULL if either array is NULL.
fn pairs(args: &Args<'_>, check: Check) -> Result<ArrayRef> {
    let (left, right) = (args.array(0), args.array(1));
    let (Some(left), Some(right)) = (left.as_list_opt::<i32>(), right.as_list_opt::<i32>()) else {
        return Err(Error::internal("operands of @> or && are not arrays"));
    };
    // A constant may have lost the label of its items.
    let (one, other) = (innermost(args.ty(0)), innermost(args.ty(1)));
    let item = if matches!(one, SqlType::Text | SqlType::Float4) { other } else { one };
    let (left, right) = (&in_one_form(left, item)?, &in_one_form(right, item)?);
    let converter = RowConverter::new(vec![SortField::new(left.value_type())]);
    let converter =
        converter.map_err(|error| Error::unsupported(format!("comparing array items: {error}")))?;
    let items = |lists: &ListArray| {
        converter
            .convert_columns(std::slice::from_ref(lists.values()))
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

pub(crate) fn functions() -> Vec<Function> {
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
