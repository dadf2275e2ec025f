//! Decodes the forms in which Milvus writes vectors: 16-bit floats and bits as lists of bytes, and sparse vectors as JSON
//! objects.

use crate::arrays::compact_list;
use crate::errors::malformed;
use crate::file_types::list_item;
use crate::json;
use arrow::array::{Array, ArrayRef, AsArray, Float16Array, Float32Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{ArrowPrimitiveType, DataType, Field, Float16Type, UInt8Type};
use quiver_base::Result;
use std::sync::Arc;

type Half = <Float16Type as ArrowPrimitiveType>::Native;

/// Whether a type is a list of bytes.
pub fn is_byte_list(ty: &DataType) -> bool {
    list_item(ty).is_some_and(|item| *item.data_type() == DataType::UInt8)
}

/// Whether lists of bytes have two for each of so many dimensions.
pub(crate) fn has_pairs(lists: &ListArray, dimensions: u16) -> bool {
    let mut lengths = lists.offsets().lengths().enumerate().filter(|(row, _)| lists.is_valid(*row));
    is_byte_list(lists.data_type()) && lengths.all(|(_, length)| length == 2 * usize::from(dimensions))
}

/// Reads lists of bytes as lists of IEEE floats of 16 bits.
pub(crate) fn float16_lists(bytes: &ArrayRef) -> Result<ArrayRef> {
    of_pairs(bytes, |bits| Arc::new(Float16Array::from_iter_values(bits.map(Half::from_bits))))
}

/// Reads lists of bytes as lists of bfloat16, which are the upper halves of 32-bit floats.
pub fn bfloat16_lists(bytes: &ArrayRef) -> Result<ArrayRef> {
    of_pairs(bytes, |bits| {
        Arc::new(Float32Array::from_iter_values(bits.map(|bits| f32::from_bits(u32::from(bits) << 16))))
    })
}

fn of_pairs(
    bytes: &ArrayRef,
    decode: impl Fn(&mut dyn Iterator<Item = u16>) -> ArrayRef,
) -> Result<ArrayRef> {
    let lists = compact_list(bytes)?;
    let are_pairs =
        lists.values().null_count() == 0 && lists.offsets().lengths().all(|length| length % 2 == 0);
    let bytes = lists.values().as_primitive_opt::<UInt8Type>().filter(|_| are_pairs);
    let bytes =
        bytes.ok_or_else(|| malformed("a vector of 16-bit floats must have two bytes for each dimension"))?;
    let items = decode(&mut bytes.values().as_chunks().0.iter().map(|pair| u16::from_le_bytes(*pair)));
    let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    let offsets = OffsetBuffer::from_lengths(lists.offsets().lengths().map(|length| length / 2));
    Ok(Arc::new(ListArray::try_new(item, offsets, items, lists.nulls().cloned())?))
}

/// The text of a bit string that is written as a JSON array of bytes, the highest bit first.
pub(crate) fn bit_string(text: &str) -> Option<String> {
    let bits = |byte: &str| byte.parse::<u8>().ok().map(|byte| format!("{byte:08b}"));
    json::items(text).ok()?.into_iter().map(bits).collect()
}

/// The text of a `sparsevec` that is written as `{"7": 0.5}` or `{"indices": [7], "values": [0.5]}`. These count from 0, and
/// pgvector from 1.
pub(crate) fn sparse_vector(text: &str, dimensions: u32) -> Option<String> {
    let members = json::members(text).ok()?;
    let list = |name: &str| json::items(members.iter().find(|(key, _)| key == name)?.1).ok();
    let pairs: Vec<(&str, &str)> = match list("indices").zip(list("values")) {
        Some((indices, values)) if indices.len() == values.len() && members.len() == 2 => {
            indices.into_iter().zip(values).collect()
        }
        _ => members.iter().map(|(index, value)| (index.as_str(), *value)).collect(),
    };
    let entry =
        |(index, value): (&str, &str)| Some(format!("{}:{value}", u64::from(index.parse::<u32>().ok()?) + 1));
    let entries = pairs.into_iter().map(entry).collect::<Option<Vec<_>>>()?;
    Some(format!("{{{}}}/{dimensions}", entries.join(",")))
}
