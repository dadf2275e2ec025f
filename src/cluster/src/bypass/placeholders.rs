//! Placeholders for the vectors that a gateway withholds.
//!
//! A placeholder has the type and the dimension of the vector that it stands for, so it passes through code that only moves
//! values. Its first element is NaN, which no vector may contain, and the next three hold its ticket.
//!
//! Between nodes, a column with placeholders is *packed* as a binary one. Each value is a ticket, or the elements of a real
//! vector.

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, FixedSizeListArray, Float32Array, PrimitiveArray, RecordBatch,
};
use arrow::compute::cast;
use arrow::datatypes::{ArrowPrimitiveType, DataType, FieldRef, Float16Type, Float32Type, Schema};
use quiver_base::{ColumnId, Error, FIELD_ID_KEY, Result, array_bytes};
use quiver_storage::{TableLayout, batch_of};
use std::convert::identity;
use std::iter::repeat_n;
use std::ops::Range;
use std::sync::Arc;

type Half = <Float16Type as ArrowPrimitiveType>::Native;

/// Shorter vectors are never withheld.
pub const PLACEHOLDER_DIM_MIN: usize = 16;
/// A half-precision float represents every integer of this many bits exactly.
const DIGIT_BITS: u32 = 11;
/// The elements of a placeholder that have a meaning. The others may have any value.
const HEAD_ELEMENTS: usize = 4;

fn head(ticket: u32) -> [f32; HEAD_ELEMENTS] {
    let digit = |at: u32| ((ticket >> (at * DIGIT_BITS)) & ((1 << DIGIT_BITS) - 1)) as f32;
    [f32::NAN, digit(0), digit(1), digit(2)]
}

fn item_and_dimension(ty: &DataType) -> Result<(&FieldRef, i32)> {
    match ty {
        DataType::FixedSizeList(item, length) => Ok((item, *length)),
        _ => Err(Error::internal("a placeholder needs a dimension")),
    }
}

/// A column of the Arrow type of a `vector(n)` or a `halfvec(n)`, with a placeholder for each ticket and NULL for each `None`.
/// The dimension is at least [`PLACEHOLDER_DIM_MIN`].
pub fn placeholders(ty: &DataType, tickets: &[Option<u32>]) -> Result<FixedSizeListArray> {
    let (item, length) = item_and_dimension(ty)?;
    let elements: ArrayRef = match item.data_type() {
        DataType::Float16 => Arc::new(padded_heads::<Float16Type>(tickets, length as usize, Half::from_f32)),
        _ => Arc::new(padded_heads::<Float32Type>(tickets, length as usize, identity)),
    };
    let nulls = tickets.contains(&None).then(|| tickets.iter().map(Option::is_some).collect());
    Ok(FixedSizeListArray::try_new(item.clone(), length, elements, nulls)?)
}

fn padded_heads<T: ArrowPrimitiveType>(
    tickets: &[Option<u32>],
    dim: usize,
    convert: impl Fn(f32) -> T::Native,
) -> PrimitiveArray<T> {
    let mut all = vec![T::Native::default(); tickets.len() * dim];
    for (elements, ticket) in all.chunks_exact_mut(dim).zip(tickets) {
        let Some(ticket) = ticket else { continue };
        elements[..HEAD_ELEMENTS].copy_from_slice(&head(*ticket).map(&convert));
    }
    PrimitiveArray::new(all.into(), None)
}

/// Like [`placeholders`], but with a column of one row for each ticket. These overlap in memory, so that each costs only its head.
pub fn single_placeholders(ty: &DataType, tickets: Range<u32>) -> Result<Vec<FixedSizeListArray>> {
    let (item, length) = item_and_dimension(ty)?;
    let (count, dim) = (tickets.len(), length as usize);
    let floats = Float32Array::from_iter_values(tickets.flat_map(head).chain(repeat_n(0.0, dim)));
    let elements = cast(&floats, item.data_type())?;
    let single = |at: usize| {
        Ok(FixedSizeListArray::try_new(item.clone(), length, elements.slice(at * HEAD_ELEMENTS, dim), None)?)
    };
    (0..count).map(single).collect()
}

/// The ticket of a row of a `vector` or a `halfvec` column, if it is a placeholder.
pub fn ticket_of(column: &FixedSizeListArray, row: usize) -> Option<u32> {
    let (elements, dim) = (column.values(), column.value_length() as usize);
    let element = |at: usize| match elements.data_type() {
        DataType::Float32 => Some(elements.as_primitive::<Float32Type>().value(row * dim + at)),
        DataType::Float16 => Some(elements.as_primitive::<Float16Type>().value(row * dim + at).to_f32()),
        _ => None,
    };
    if dim < PLACEHOLDER_DIM_MIN || column.is_null(row) || !element(0)?.is_nan() {
        return None;
    }
    (1..HEAD_ELEMENTS).rev().try_fold(0, |ticket: u32, at| Some((ticket << DIGIT_BITS) | element(at)? as u32))
}

fn tickets_in(column: &dyn Array) -> impl Iterator<Item = u32> {
    let vectors = column.as_fixed_size_list_opt().into_iter();
    vectors.flat_map(|vectors| (0..vectors.len()).filter_map(|row| ticket_of(vectors, row)))
}

/// The tickets of all placeholders in a batch.
pub(super) fn tickets(batch: &RecordBatch) -> Vec<u32> {
    batch.columns().iter().flat_map(|column| tickets_in(column.as_ref())).collect()
}

/// The bytes of the vectors for which a batch has placeholders.
pub(crate) fn placeholder_bytes(batch: &RecordBatch) -> usize {
    let of_column = |column: &ArrayRef| {
        tickets_in(column.as_ref()).count() * (array_bytes(column.as_ref()) / column.len().max(1))
    };
    batch.columns().iter().map(of_column).sum()
}

pub(super) fn to_bytes(elements: &[f32]) -> Vec<u8> {
    elements.iter().flat_map(|element| element.to_le_bytes()).collect()
}

pub(super) fn from_bytes(bytes: &[u8]) -> impl Iterator<Item = f32> {
    bytes.as_chunks::<4>().0.iter().map(|element| f32::from_le_bytes(*element))
}

/// Packs a column. Returns `None` if it has no placeholders.
fn pack_column(column: &dyn Array) -> Result<Option<BinaryArray>> {
    if tickets_in(column).next().is_none() {
        return Ok(None);
    }
    let vectors = column.as_fixed_size_list();
    let pack = |row: usize| -> Result<Vec<u8>> {
        Ok(match ticket_of(vectors, row) {
            Some(ticket) => ticket.to_le_bytes().to_vec(),
            None => to_bytes(
                cast(&vectors.value(row), &DataType::Float32)?.as_primitive::<Float32Type>().values(),
            ),
        })
    };
    let values = (0..vectors.len()).map(|row| vectors.is_valid(row).then(|| pack(row)).transpose());
    Ok(Some(values.collect::<Result<Vec<_>>>()?.into_iter().collect()))
}

fn unpack_column<'a>(
    packed: &BinaryArray,
    ty: &DataType,
    vector: &impl Fn(u32) -> Option<&'a [f32]>,
) -> Result<ArrayRef> {
    let mismatch = || Error::internal("a withheld vector does not match its placeholder");
    let DataType::FixedSizeList(item, length) = ty else { return Err(mismatch()) };
    let dim = *length as usize;
    let mut floats = Vec::with_capacity(packed.len() * dim);
    for value in packed {
        let end = floats.len() + dim;
        match value.map(|bytes| (<[u8; 4]>::try_from(bytes), bytes)) {
            None => floats.resize(end, 0.0),
            Some((Ok(ticket), _)) => {
                floats.extend_from_slice(vector(u32::from_le_bytes(ticket)).ok_or_else(mismatch)?);
            }
            Some((Err(_), elements)) => floats.extend(from_bytes(elements)),
        }
        if floats.len() != end {
            return Err(mismatch());
        }
    }
    let elements = cast(&Float32Array::from(floats), item.data_type())?;
    Ok(Arc::new(FixedSizeListArray::try_new(item.clone(), *length, elements, packed.nulls().cloned())?))
}

/// Replaces the columns for which `replace` returns another one. Their fields keep their names and metadata.
fn with_columns(
    batch: &RecordBatch,
    replace: impl Fn(&FieldRef, &ArrayRef) -> Result<Option<ArrayRef>>,
) -> Result<RecordBatch> {
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        let column = replace(field, column)?.unwrap_or_else(|| column.clone());
        fields.push(field.as_ref().clone().with_data_type(column.data_type().clone()));
        columns.push(column);
    }
    let schema = Schema::new_with_metadata(fields, batch.schema_ref().metadata().clone());
    batch_of(Arc::new(schema), columns, batch.num_rows())
}

/// Packs the columns that have placeholders.
pub(super) fn pack(batch: &RecordBatch) -> Result<RecordBatch> {
    with_columns(batch, |_, column| Ok(pack_column(column.as_ref())?.map(|it| Arc::new(it) as ArrayRef)))
}

/// Turns the packed columns of a table's rows into vectors.
pub(super) fn unpack<'a>(
    batch: &RecordBatch,
    layout: &TableLayout,
    vector: impl Fn(u32) -> Option<&'a [f32]>,
) -> Result<RecordBatch> {
    with_columns(batch, |field, column| {
        let id = field.metadata().get(FIELD_ID_KEY).and_then(|id| id.parse().ok()).map(ColumnId);
        let ty = id.and_then(|id| layout.column(id)).map(|it| it.field.data_type());
        let packed =
            column.as_binary_opt::<i32>().zip(ty.filter(|it| matches!(it, DataType::FixedSizeList(..))));
        packed.map(|(packed, ty)| unpack_column(packed, ty, &vector)).transpose()
    })
}

/// Replaces the placeholders of a batch with their vectors.
pub(super) fn fill<'a>(
    batch: &RecordBatch,
    vector: impl Fn(u32) -> Option<&'a [f32]>,
) -> Result<RecordBatch> {
    with_columns(batch, |field, column| {
        pack_column(column.as_ref())?.map(|it| unpack_column(&it, field.data_type(), &vector)).transpose()
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn a_ticket_survives_both_element_types() {
        let tickets = [Some(0), Some(1), None, Some(2_047), Some(2_048), Some(5_000_000), Some(u32::MAX)];
        for item in [DataType::Float32, DataType::Float16] {
            let ty = DataType::new_fixed_size_list(item, PLACEHOLDER_DIM_MIN as i32, true);
            let column = placeholders(&ty, &tickets).unwrap();
            for (row, ticket) in tickets.into_iter().enumerate() {
                assert_eq!(ticket_of(&column, row), ticket);
                assert_eq!(ticket_of(&column.slice(row, 1), 0), ticket);
            }
            let singles = single_placeholders(&ty, 2_040..2_050).unwrap();
            let singles: Vec<&dyn Array> = singles.iter().map(|it| it as &dyn Array).collect();
            let column = arrow::compute::concat(&singles).unwrap();
            assert_eq!(*column.data_type(), ty);
            assert!(tickets_in(&column).eq(2_040..2_050));
        }
        let zeros = [Some([Some(0.0); PLACEHOLDER_DIM_MIN])];
        let column =
            FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(zeros, PLACEHOLDER_DIM_MIN as i32);
        assert_eq!(ticket_of(&column, 0), None);
    }
}
