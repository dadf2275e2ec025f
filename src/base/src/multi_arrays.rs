//! Arrays in which each value has its own number of dimensions. A value is an Arrow struct of two lists: its items, with the last
//! subscript varying fastest, and the lengths of its dimensions. An empty array has no dimensions.

use crate::{Error, Result, SqlState, SqlType};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray, UInt32Array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Fields, Int32Type};
use std::ops::Range;
use std::sync::Arc;

/// The names of the struct's fields, which distinguish it from the struct of a row value.
const FIELD_NAMES: [&str; 2] = ["array items", "array dimensions"];

/// A column of arrays of any dimensions.
#[derive(Clone, Debug)]
pub struct MultiArrays {
    items: ListArray,
    dimensions: ListArray,
}

/// An array that is made of existing items.
#[derive(Debug, Default)]
pub struct ArrayPicks {
    /// The lengths of its dimensions.
    pub dimensions: Vec<i32>,
    /// The positions of its items among the existing ones.
    pub places: Vec<usize>,
}

impl MultiArrays {
    /// The maximum number of dimensions of an array, as in PostgreSQL.
    pub const DIMENSIONS_MAX: usize = 6;

    /// Reads a column of [`SqlType::MultiArray`], or of an array type whose items may be arrays themselves.
    pub fn of(arrays: &ArrayRef, ty: &SqlType) -> Result<MultiArrays> {
        match (ty, arrays.as_list_opt::<i32>(), arrays.as_struct_opt().map(StructArray::columns)) {
            (SqlType::MultiArray(_), _, Some([items, dimensions])) => {
                let (field, offsets, values, _) = items.as_list::<i32>().clone().into_parts();
                let items = ListArray::try_new(field, offsets, values, arrays.logical_nulls())?;
                Ok(MultiArrays { items, dimensions: dimensions.as_list().clone() })
            }
            (SqlType::Array(item), Some(lists), _) if item.is_array() => {
                let inner = MultiArrays::of(lists.values(), item)?;
                let stacked =
                    |row| lists.is_valid(row).then(|| inner.stacked(places(lists, row))).transpose();
                MultiArrays::gather(inner.values(), (0..lists.len()).map(stacked))
            }
            (SqlType::Array(_), Some(lists), _) => {
                let length = |row| Some(lists.value_length(row)).filter(|it| *it > 0 && lists.is_valid(row));
                Ok(MultiArrays::new(lists.clone(), (0..lists.len()).map(length)))
            }
            _ => Err(Error::internal(format!("{} does not carry {ty}", arrays.data_type()))),
        }
    }

    /// Arrays from the items and the dimensions of each row.
    pub fn new<D: IntoIterator<Item = i32>>(
        items: ListArray,
        dimensions: impl IntoIterator<Item = D>,
    ) -> Self {
        let lengths = dimensions.into_iter().map(|lengths| Some(lengths.into_iter().map(Some)));
        MultiArrays { items, dimensions: ListArray::from_iter_primitive::<Int32Type, _, _>(lengths) }
    }

    /// Arrays whose items are taken from `values`. A row without picks is NULL.
    pub fn gather(
        values: &ArrayRef,
        rows: impl Iterator<Item = Result<Option<ArrayPicks>>>,
    ) -> Result<MultiArrays> {
        let (mut places, mut lengths, mut valid, mut shapes) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for row in rows {
            let row = row?;
            valid.push(row.is_some());
            let picks = row.filter(|picks| !picks.places.is_empty()).unwrap_or_default();
            MultiArrays::check_dimensions(picks.dimensions.len())?;
            lengths.push(picks.places.len());
            places.extend(picks.places.into_iter().map(|place| place as u32));
            shapes.push(picks.dimensions);
            if i32::try_from(places.len()).is_err() {
                return Err(Error::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    "array size exceeds the maximum allowed",
                ));
            }
        }
        let items = take(values, &UInt32Array::from(places), None)?;
        let field = Arc::new(Field::new_list_field(items.data_type().clone(), true));
        let (offsets, nulls) = (OffsetBuffer::from_lengths(lengths), Some(NullBuffer::from(valid)));
        Ok(MultiArrays::new(ListArray::try_new(field, offsets, items, nulls)?, shapes))
    }

    /// Fails with 54000 if `count` exceeds the maximum number of dimensions.
    pub fn check_dimensions(count: usize) -> Result<()> {
        let max = MultiArrays::DIMENSIONS_MAX;
        if count <= max {
            return Ok(());
        }
        let message = format!("number of array dimensions ({count}) exceeds the maximum allowed ({max})");
        Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
    }

    /// The error 0A000 for a multidimensional array where a type or a function accepts only one dimension.
    pub fn refusal() -> Error {
        Error::unsupported("a multidimensional array in place of a one-dimensional one").with_hint(
            "A column holds multidimensional arrays if its type is written with two pairs of brackets, such as integer[][].",
        )
    }

    /// The array whose sub-arrays are these rows.
    fn stacked(&self, rows: Range<usize>) -> Result<ArrayPicks> {
        let Some(inner) = rows.clone().next().map(|first| self.dimensions(first)) else {
            return Ok(ArrayPicks::default());
        };
        if rows.clone().any(|row| self.dimensions(row) != inner) {
            let message = "multidimensional arrays must have array expressions with matching dimensions";
            return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        let dimensions = std::iter::once(rows.len() as i32).chain(inner.iter().copied()).collect();
        Ok(ArrayPicks { dimensions, places: rows.flat_map(|row| self.places(row)).collect() })
    }

    /// The items of each row as one list, which is NULL where the array is.
    pub fn items(&self) -> &ListArray {
        &self.items
    }

    /// The items of all rows.
    pub fn values(&self) -> &ArrayRef {
        self.items.values()
    }

    /// Whether the array of a row is not NULL.
    pub fn is_valid(&self, row: usize) -> bool {
        self.items.is_valid(row)
    }

    /// The positions of a row's items in [`MultiArrays::values`].
    pub fn places(&self, row: usize) -> Range<usize> {
        if self.is_valid(row) { places(&self.items, row) } else { 0..0 }
    }

    /// The lengths of a row's dimensions. NULL has none.
    pub fn dimensions(&self, row: usize) -> &[i32] {
        let lengths = self.dimensions.values().as_primitive::<Int32Type>().values();
        if self.is_valid(row) { &lengths[places(&self.dimensions, row)] } else { &[] }
    }

    /// Returns the arrays as lists. Fails with 0A000 if an array has several dimensions.
    pub fn one_dimensional(self) -> Result<ListArray> {
        match (0..self.items.len()).all(|row| self.dimensions(row).len() <= 1) {
            true => Ok(self.items),
            false => Err(MultiArrays::refusal()),
        }
    }

    /// Arrays of the same dimensions with other items.
    pub fn with_items(self, items: ListArray) -> MultiArrays {
        MultiArrays { items, ..self }
    }

    /// The column in the Arrow type that carries [`SqlType::MultiArray`] of `item`.
    pub fn into_array(self, item: &SqlType) -> Result<ArrayRef> {
        let nulls = self.items.nulls().cloned();
        let labelled = |lists: ListArray, item: &SqlType| -> Result<ArrayRef> {
            let (_, offsets, values, nulls) = lists.into_parts();
            Ok(Arc::new(ListArray::try_new(Arc::new(item.field("item", true)), offsets, values, nulls)?))
        };
        let columns = vec![labelled(self.items, item)?, labelled(self.dimensions, &SqlType::Int4)?];
        Ok(Arc::new(StructArray::try_new(arrow_fields(item), columns, nulls)?))
    }
}

fn places(lists: &ListArray, row: usize) -> Range<usize> {
    lists.value_offsets()[row] as usize..lists.value_offsets()[row + 1] as usize
}

/// The fields of the struct that carries arrays of `item`.
pub(crate) fn arrow_fields(item: &SqlType) -> Fields {
    let list = |(name, item): (&str, &SqlType)| Field::new_list(name, item.field("item", true), true);
    FIELD_NAMES.into_iter().zip([item, &SqlType::Int4]).map(list).collect()
}

/// The type of the items, if a struct with these fields carries arrays.
pub(crate) fn item_type(fields: &Fields) -> Option<SqlType> {
    let [items, dimensions] = &fields[..] else { return None };
    match (items.data_type(), dimensions.data_type()) {
        (DataType::List(item), DataType::List(length))
            if [items.name().as_str(), dimensions.name().as_str()] == FIELD_NAMES
                && *length.data_type() == DataType::Int32 =>
        {
            SqlType::of_field(item)
        }
        _ => None,
    }
}
