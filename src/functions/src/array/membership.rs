//! `x = ANY (array)` and `x <> ALL (array)` where each row has its own array, for the types whose values are equal only if their bytes
//! are. The items are compared where they lie, and the search of an array ends at the first match.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray};
use arrow::datatypes::{ArrowPrimitiveType, DataType, Int16Type, Int32Type, Int64Type};
use std::ops::Range;

/// Whether each value is in its array, or is not if `negated`. `None` for other types, and if an item is NULL.
pub(super) fn of(values: &ArrayRef, lists: &ListArray, negated: bool) -> Option<BooleanArray> {
    let items = lists.values();
    if items.data_type() != values.data_type() || items.null_count() > 0 {
        return None;
    }
    let has: Box<dyn Fn(usize, Range<usize>) -> bool> = match values.data_type() {
        DataType::Int16 => integers::<Int16Type>(values, items),
        DataType::Int32 => integers::<Int32Type>(values, items),
        DataType::Int64 => integers::<Int64Type>(values, items),
        DataType::Utf8 => {
            let (values, items) = (values.as_string::<i32>(), items.as_string::<i32>());
            Box::new(|row, mut places| places.any(|at| items.value(at) == values.value(row)))
        }
        DataType::FixedSizeBinary(_) => {
            let (values, items) = (values.as_fixed_size_binary(), items.as_fixed_size_binary());
            Box::new(|row, mut places| places.any(|at| items.value(at) == values.value(row)))
        }
        _ => return None,
    };
    let result = |(row, ends): (usize, &[i32])| {
        let places = ends[0] as usize..ends[1] as usize;
        // Even NULL is known to be absent from an empty array.
        let is_known = lists.is_valid(row) && (places.is_empty() || values.is_valid(row));
        is_known.then(|| has(row, places) != negated)
    };
    Some(lists.value_offsets().windows(2).enumerate().map(result).collect())
}

fn integers<'a, T: ArrowPrimitiveType>(
    values: &'a ArrayRef,
    items: &'a ArrayRef,
) -> Box<dyn Fn(usize, Range<usize>) -> bool + 'a> {
    let (values, items) = (values.as_primitive::<T>().values(), items.as_primitive::<T>().values());
    Box::new(|row, places| items[places].contains(&values[row]))
}
