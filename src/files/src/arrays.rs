//! Operations on Arrow arrays that the conversions share: strict casts, and one form for all kinds of lists.

use crate::file_types::list_item;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{CastOptions, cast_with_options, take};
use arrow::datatypes::{DataType, Field};
use quiver_base::{Error, Result, SqlState};
use std::sync::Arc;

/// Any kind of list as a `ListArray` that has only the items of its own rows, and none for a NULL.
pub(crate) fn compact_list(array: &ArrayRef) -> Result<ListArray> {
    let item = list_item(array.data_type()).ok_or_else(|| Error::internal("a list was expected"))?;
    let item = Arc::new(Field::new_list_field(item.data_type().clone(), true));
    let mut list = match array.as_fixed_size_list_opt() {
        Some(fixed) => {
            let offsets =
                OffsetBuffer::from_lengths(std::iter::repeat_n(fixed.value_length() as usize, fixed.len()));
            Arc::new(ListArray::try_new(
                item.clone(),
                offsets,
                fixed.values().clone(),
                fixed.nulls().cloned(),
            )?)
        }
        None => strict_cast(array, &DataType::List(item.clone()))?,
    };
    if list.null_count() > 0 {
        let valid: UInt32Array =
            (0..list.len()).map(|row| list.is_valid(row).then_some(row as u32)).collect();
        list = take(&list, &valid, None)?;
    }
    let list = list.as_list::<i32>();
    let (start, end) = (list.value_offsets()[0] as usize, list.value_offsets()[list.len()] as usize);
    let offsets = OffsetBuffer::from_lengths(list.offsets().lengths());
    Ok(ListArray::try_new(item, offsets, list.values().slice(start, end - start), list.nulls().cloned())?)
}

pub(crate) fn with_items(list: &ListArray, item: Field, items: ArrayRef) -> Result<ArrayRef> {
    Ok(Arc::new(ListArray::try_new(Arc::new(item), list.offsets().clone(), items, list.nulls().cloned())?))
}

/// Arrow's cast, which fails instead of returning NULL.
pub(crate) fn strict_cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })
        .map_err(|cause| Error::new(SqlState::DATA_EXCEPTION, cause.to_string()))
}
