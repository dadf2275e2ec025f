//! Measures the memory that the rows of an Arrow array use.

use crate::Result;
use arrow::array::{Array, ArrayRef, AsArray, GenericByteViewArray};
use arrow::datatypes::{ByteViewType, DataType};
use arrow::record_batch::RecordBatch;
use std::sync::Arc;

/// The size of all columns of a batch, in bytes.
pub fn batch_bytes(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| array_bytes(column)).sum()
}

/// The size of an array's rows, in bytes. Only the used part of a shared buffer counts.
pub fn array_bytes(array: &dyn Array) -> usize {
    let nulls = array.nulls().map_or(0, |_| array.len().div_ceil(8));
    let of_values = |offsets: &[i32]| {
        let ends = offsets.first().zip(offsets.last()).map_or(0, |(first, last)| last - first);
        size_of_val(offsets) + ends as usize
    };
    // Rows often arrive one at a time, so the common types are measured without the cost of building an `ArrayData`.
    match array.data_type() {
        DataType::Utf8 => nulls + of_values(array.as_string::<i32>().value_offsets()),
        DataType::Binary => nulls + of_values(array.as_binary::<i32>().value_offsets()),
        DataType::Boolean => nulls + array.len().div_ceil(8),
        DataType::FixedSizeBinary(width) => nulls + array.len() * *width as usize,
        DataType::FixedSizeList(..) => nulls + array_bytes(array.as_fixed_size_list().values()),
        DataType::LargeBinary => {
            let offsets = array.as_binary::<i64>().value_offsets();
            nulls + size_of_val(offsets) + (offsets[array.len()] - offsets[0]) as usize
        }
        // Arrow would count the views alone.
        DataType::Utf8View => nulls + viewed_bytes(array.as_string_view()),
        DataType::BinaryView => nulls + viewed_bytes(array.as_binary_view()),
        // Arrow would count all items of the list that this one is a slice of.
        DataType::List(_) => {
            let (offsets, items) = (array.as_list::<i32>().value_offsets(), array.as_list::<i32>().values());
            let used = items.slice(offsets[0] as usize, (offsets[array.len()] - offsets[0]) as usize);
            nulls + size_of_val(offsets) + array_bytes(&used)
        }
        DataType::Struct(_) => {
            nulls + array.as_struct().columns().iter().map(|it| array_bytes(it)).sum::<usize>()
        }
        ty => match ty.primitive_width() {
            Some(width) => nulls + array.len() * width,
            None => {
                let data = array.to_data();
                data.get_slice_memory_size().unwrap_or_else(|_| array.get_array_memory_size())
            }
        },
    }
}

fn viewed_bytes<T: ByteViewType>(array: &GenericByteViewArray<T>) -> usize {
    size_of_val(array.views().as_ref()) + array.total_buffer_bytes_used()
}

/// Returns the same rows with views that point only into buffers of their own. Without this, rows that are taken out of a batch
/// keep all of its buffers alive.
pub fn with_compact_views(batch: &RecordBatch) -> Result<RecordBatch> {
    if !batch.columns().iter().any(|it| matches!(it.data_type(), DataType::Utf8View | DataType::BinaryView)) {
        return Ok(batch.clone());
    }
    let compact = |column: &ArrayRef| -> ArrayRef {
        match column.data_type() {
            DataType::Utf8View => Arc::new(column.as_string_view().gc()),
            DataType::BinaryView => Arc::new(column.as_binary_view().gc()),
            _ => column.clone(),
        }
    };
    Ok(RecordBatch::try_new(batch.schema(), batch.columns().iter().map(compact).collect())?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::{
        BinaryArray, BooleanArray, FixedSizeBinaryArray, FixedSizeListArray, Int64Array, StringArray,
    };
    use arrow::datatypes::Float32Type;

    #[test]
    fn bytes_are_those_of_the_slice() {
        let vectors = [1.0, 2.0, 3.0, 4.0].map(|item| Some([Some(item); 3]));
        let arrays: [ArrayRef; 6] = [
            Arc::new(FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(vectors, 3)),
            Arc::new(FixedSizeBinaryArray::try_from_iter([[7; 16]; 4].into_iter()).unwrap()),
            Arc::new(Int64Array::from_iter([Some(1), None, Some(3), Some(4)])),
            Arc::new(StringArray::from_iter([Some("one"), None, Some("three"), Some("four")])),
            Arc::new(BinaryArray::from_iter_values([b"a".as_slice(), b"bcd", b"", b"ef"])),
            Arc::new(BooleanArray::from_iter([Some(true), None, Some(false), None])),
        ];
        for array in arrays {
            for slice in [array.clone(), array.slice(1, 2), array.slice(4, 0)] {
                let expected = slice.to_data().get_slice_memory_size().unwrap();
                assert_eq!(array_bytes(&slice), expected, "{slice:?}");
            }
        }
    }
}
