//! Removes from a slice of a column the list items that belong to its other rows.
//!
//! Arrow slices a list by its offsets alone, so one row of a batch still refers to the items of all. Code that converts the items
//! together would then take time in proportion to the batch for each row, as in a trigger or a loop.

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::DataType;
use quiver_base::Result;
use std::sync::Arc;

/// The same rows, whose lists at any depth have only their own items. No item is copied.
pub fn with_own_items(array: &ArrayRef) -> Result<ArrayRef> {
    if !has_other_items(array) {
        return Ok(array.clone());
    }
    if let Some(rows) = array.as_struct_opt() {
        let columns = rows.columns().iter().map(with_own_items).collect::<Result<_>>()?;
        return Ok(Arc::new(StructArray::try_new(rows.fields().clone(), columns, rows.nulls().cloned())?));
    }
    let (field, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
    let (start, end) = (offsets[0] as usize, offsets[array.len()] as usize);
    let items = with_own_items(&items.slice(start, end - start))?;
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(offsets.lengths()), items, nulls)?))
}

fn has_other_items(array: &ArrayRef) -> bool {
    match array.data_type() {
        DataType::Struct(_) => array.as_struct().columns().iter().any(has_other_items),
        DataType::List(_) => {
            let lists = array.as_list::<i32>();
            let used = lists.value_offsets()[lists.len()] - lists.value_offsets()[0];
            used as usize != lists.values().len() || has_other_items(lists.values())
        }
        _ => false,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::datatypes::{Field, Int32Type};

    #[test]
    fn lists_within_rows_within_lists_lose_the_items_of_other_rows() {
        let inner = [Some(vec![Some(1), Some(2)]), None, Some(vec![Some(3)]), Some(vec![Some(4), None])];
        let inner: ArrayRef = Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(inner));
        let rows = StructArray::try_from(vec![("a", inner)]).unwrap();
        let field = Arc::new(Field::new_list_field(rows.data_type().clone(), true));
        let all: ArrayRef =
            Arc::new(ListArray::new(field, OffsetBuffer::from_lengths([1, 2, 1]), Arc::new(rows), None));
        assert!(Arc::ptr_eq(&with_own_items(&all).unwrap(), &all));
        for (first, count, items) in [(0, 1, 2), (1, 1, 1), (1, 2, 3), (2, 0, 0)] {
            let own = with_own_items(&all.slice(first, count)).unwrap();
            assert_eq!(*own, *all.slice(first, count));
            assert_eq!(
                own.as_list::<i32>().values().as_struct().column(0).as_list::<i32>().values().len(),
                items
            );
        }
    }
}
