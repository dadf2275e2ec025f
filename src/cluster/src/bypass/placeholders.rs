//! A placeholder has the type and the dimension of the vector that it stands for, so it passes through code that only moves values.
//! Its first element is NaN, which no vector may contain, and the next three hold its ticket.
//!
//! Between nodes, a column with placeholders is *packed* as a binary one. Each value is a ticket, or the elements of a real vector.

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, FixedSizeListArray, Float32Array, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, FieldRef, Float16Type, Float32Type, Schema};
use quiver_base::{ColumnId, Error, FIELD_ID_KEY, Result, array_bytes};
use quiver_storage::{TableLayout, batch_of};
use std::sync::Arc;

/// Shorter vectors are never withheld.
pub const PLACEHOLDER_DIM_MIN: usize = 16;
/// A half float holds every integer of this many bits.
const DIGIT_BITS: u32 = 11;

/// The elements of the placeholder for a ticket. `dim` is at least [`PLACEHOLDER_DIM_MIN`].
pub fn placeholder(ticket: u32, dim: usize) -> Vec<f32> {
    let digit = |at: u32| ((ticket >> (at * DIGIT_BITS)) & ((1 << DIGIT_BITS) - 1)) as f32;
    let mut elements = vec![0.0; dim];
    elements[..4].copy_from_slice(&[f32::NAN, digit(0), digit(1), digit(2)]);
    elements
}

/// The ticket of a `vector` or a `halfvec` with these elements, if it is a placeholder.
pub fn ticket_of(elements: &dyn Array) -> Option<u32> {
    let element = |at: usize| match elements.data_type() {
        DataType::Float32 => Some(elements.as_primitive::<Float32Type>().value(at)),
        DataType::Float16 => Some(elements.as_primitive::<Float16Type>().value(at).to_f32()),
        _ => None,
    };
    if elements.len() < PLACEHOLDER_DIM_MIN || !element(0)?.is_nan() {
        return None;
    }
    (1..4).rev().try_fold(0, |ticket: u32, at| Some((ticket << DIGIT_BITS) | element(at)? as u32))
}

fn tickets_in(column: &dyn Array) -> impl Iterator<Item = u32> {
    let vectors = column.as_fixed_size_list_opt().into_iter().flat_map(FixedSizeListArray::iter);
    vectors.filter_map(|vector| ticket_of(vector?.as_ref()))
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

/// `None` for a column without placeholders.
fn pack_column(column: &dyn Array) -> Result<Option<BinaryArray>> {
    if tickets_in(column).next().is_none() {
        return Ok(None);
    }
    let pack = |vector: ArrayRef| -> Result<Vec<u8>> {
        Ok(match ticket_of(vector.as_ref()) {
            Some(ticket) => ticket.to_le_bytes().to_vec(),
            None => to_bytes(cast(&vector, &DataType::Float32)?.as_primitive::<Float32Type>().values()),
        })
    };
    let values = column.as_fixed_size_list().iter().map(|vector| vector.map(pack).transpose());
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
        for ticket in [0, 1, 2_047, 2_048, 5_000_000, u32::MAX] {
            for ty in [DataType::Float32, DataType::Float16] {
                let elements = Float32Array::from(placeholder(ticket, PLACEHOLDER_DIM_MIN));
                assert_eq!(ticket_of(cast(&elements, &ty).unwrap().as_ref()), Some(ticket));
            }
        }
        assert_eq!(ticket_of(&Float32Array::from(vec![0.0; PLACEHOLDER_DIM_MIN])), None);
    }
}
