//! Reads the arguments of a call row by row, and builds its result. All functions of full-text search are strict.

use crate::Args;
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, ListArray, StringArray, StructArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field};
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_text::{Query, Vector};
use std::sync::Arc;

/// One argument of a call. A constant may come as a single row that stands for all.
pub(super) struct Argument<A> {
    values: A,
    is_constant: bool,
}

impl<A> Argument<A> {
    pub(super) fn new(args: &Args<'_>, index: usize, values: A) -> Argument<A> {
        Argument { values, is_constant: args.is_constant(index) }
    }

    /// The array, and the position of a row's value in it.
    pub(super) fn at(&self, row: usize) -> (&A, usize) {
        (&self.values, if self.is_constant { 0 } else { row })
    }
}

impl Argument<StringArray> {
    pub(super) fn texts(args: &Args<'_>, index: usize) -> Result<Self> {
        Ok(Argument::new(args, index, args.text(index)?))
    }

    pub(super) fn text(&self, row: usize) -> &str {
        let (values, at) = self.at(row);
        values.value(at)
    }
}

impl Argument<BinaryArray> {
    /// An argument of type tsvector or tsquery.
    pub(super) fn carriers(args: &Args<'_>, index: usize) -> Result<Self> {
        Ok(Argument::new(args, index, cast(args.array(index), &DataType::Binary)?.as_binary().clone()))
    }

    pub(super) fn bytes(&self, row: usize) -> &[u8] {
        let (values, at) = self.at(row);
        values.value(at)
    }

    pub(super) fn vector(&self, row: usize) -> Vector<'_> {
        Vector::new(self.bytes(row))
    }

    pub(super) fn query(&self, row: usize) -> Result<Query> {
        Query::decode(self.bytes(row))
    }

    /// Prepares a row's value, unless `last` already holds the result. Consecutive rows usually have the same query, whether it
    /// is a constant or a column of a join.
    pub(super) fn prepared<'a, 'l, T>(
        &'a self,
        row: usize,
        last: &'l mut Option<(&'a [u8], T)>,
        prepare: impl FnOnce(Query) -> T,
    ) -> Result<&'l mut T> {
        let bytes = self.bytes(row);
        if last.as_ref().is_some_and(|(known, _)| !self.is_constant && *known != bytes) {
            *last = None;
        }
        let (_, prepared) = match last {
            Some(known) => known,
            None => last.insert((bytes, prepare(Query::decode(bytes)?))),
        };
        Ok(prepared)
    }
}

impl Argument<ArrayRef> {
    /// The items of a row's array, of any number of dimensions. A value that is no array is its only item.
    pub(super) fn items(args: &Args<'_>, index: usize) -> Self {
        Argument::new(args, index, args.array(index).clone())
    }

    pub(super) fn strings(&self, row: usize) -> Result<StringArray> {
        let (values, at) = self.at(row);
        let mut items = values.slice(at, 1);
        while let Some(lists) = items.as_list_opt::<i32>() {
            let offsets = lists.value_offsets();
            let (start, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
            items = lists.values().slice(start, end - start);
        }
        Ok(cast(&items, &DataType::Utf8)?.as_string().clone())
    }
}

/// The rows in which no argument is NULL, or `None` if these are all rows.
fn complete_rows(args: &Args<'_>) -> Option<NullBuffer> {
    (0..args.count()).fold(None, |all, index| {
        let nulls = args.array(index).logical_nulls().filter(|nulls| nulls.null_count() > 0);
        let nulls = nulls.map(|nulls| match args.is_constant(index) {
            true => NullBuffer::new_null(args.rows()),
            false => nulls,
        });
        NullBuffer::union(all.as_ref(), nulls.as_ref())
    })
}

/// An array with a value for each row in which no argument is NULL.
pub(super) fn values<A, T>(args: &Args<'_>, mut value: impl FnMut(usize) -> Result<T>) -> Result<ArrayRef>
where
    A: Array + From<Vec<Option<T>>> + 'static,
{
    let complete = complete_rows(args);
    let mut all = Vec::with_capacity(args.rows());
    for row in 0..args.rows() {
        all.push(complete.as_ref().is_none_or(|it| it.is_valid(row)).then(|| value(row)).transpose()?);
    }
    Ok(Arc::new(A::from(all)))
}

/// Calls `append` for each row in which no argument is NULL. It returns the length that the result's values have then.
fn offsets(
    args: &Args<'_>,
    mut append: impl FnMut(usize) -> Result<usize>,
) -> Result<(OffsetBuffer<i32>, Option<NullBuffer>)> {
    let complete = complete_rows(args);
    let (mut ends, mut end) = (Vec::with_capacity(args.rows() + 1), 0);
    ends.push(end);
    for row in 0..args.rows() {
        if complete.as_ref().is_none_or(|it| it.is_valid(row)) {
            end = i32::try_from(append(row)?).map_err(|_| too_large())?;
        }
        ends.push(end);
    }
    Ok((OffsetBuffer::new(ends.into()), complete))
}

pub(super) fn too_large() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the result of a text search function is too large")
}

/// An array of the bytes that `append` writes for each row.
pub(super) fn carriers(
    args: &Args<'_>,
    mut append: impl FnMut(usize, &mut Vec<u8>) -> Result<()>,
) -> Result<ArrayRef> {
    let mut bytes = Vec::new();
    let (offsets, nulls) = offsets(args, |row| append(row, &mut bytes).map(|()| bytes.len()))?;
    Ok(Arc::new(BinaryArray::try_new(offsets, bytes.into(), nulls)?))
}

/// An array of the query that `make` returns for each row.
pub(super) fn queries(args: &Args<'_>, mut make: impl FnMut(usize) -> Result<Query>) -> Result<ArrayRef> {
    carriers(args, |row, out| make(row).map(|query| query.encode(out)))
}

/// An array of the text that `append` writes for each row.
pub(super) fn texts(
    args: &Args<'_>,
    mut append: impl FnMut(usize, &mut String) -> Result<()>,
) -> Result<ArrayRef> {
    let mut text = String::new();
    let (offsets, nulls) = offsets(args, |row| append(row, &mut text).map(|()| text.len()))?;
    Ok(Arc::new(StringArray::try_new(offsets, text.into_bytes().into(), nulls)?))
}

/// The boundaries of a list for each row, whose items the caller collects.
pub(super) struct Lists(OffsetBuffer<i32>, Option<NullBuffer>);

impl Lists {
    /// `append` adds the items of a row, and returns the number of all items so far.
    pub(super) fn new(args: &Args<'_>, append: impl FnMut(usize) -> Result<usize>) -> Result<Lists> {
        offsets(args, append).map(|(offsets, nulls)| Lists(offsets, nulls))
    }

    pub(super) fn of(self, items: ArrayRef) -> Result<ArrayRef> {
        let field = Arc::new(Field::new("item", items.data_type().clone(), true));
        Ok(Arc::new(ListArray::try_new(field, self.0, items, self.1)?))
    }

    /// Lists of records. The fields get their names and SQL types from the function's result type.
    pub(super) fn of_records(self, columns: Vec<ArrayRef>) -> Result<ArrayRef> {
        let field =
            |(at, column): (usize, &ArrayRef)| Field::new(at.to_string(), column.data_type().clone(), true);
        let fields = columns.iter().enumerate().map(field).collect();
        self.of(Arc::new(StructArray::try_new(fields, columns, None)?))
    }
}

pub(super) fn array_of(item: SqlType) -> SqlType {
    SqlType::Array(Box::new(item))
}

/// The result type of a function that returns a set of records as a list.
pub(super) fn set_of(fields: &[(&str, SqlType)]) -> SqlType {
    let fields = fields.iter().map(|(name, ty)| ((*name).to_owned(), ty.clone())).collect();
    array_of(SqlType::Record(Box::new(RecordType { oid: None, fields })))
}
