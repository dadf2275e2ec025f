//! Reads and builds arrays of simple types directly. Most writes have one row, and Arrow's general functions spend more time
//! describing, boxing and validating an array than copying a few values.

use arrow::array::types::ByteArrayType;
use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, BooleanBufferBuilder, FixedSizeBinaryArray,
    FixedSizeListArray, GenericByteArray, PrimitiveArray, downcast_primitive, downcast_primitive_array,
};
use arrow::buffer::{Buffer, MutableBuffer, NullBuffer, OffsetBuffer};
use arrow::datatypes::{BinaryType, DataType, Utf8Type};
use std::ops::Range;
use std::sync::Arc;

/// The largest number of rows that counts as few.
pub(crate) const FEW_ROWS: usize = 64;

/// The size in bytes of each value of a fixed-width type, such as a number, a uuid or a vector.
pub(crate) fn fixed_width(ty: &DataType) -> Option<usize> {
    match ty {
        DataType::FixedSizeBinary(width) => usize::try_from(*width).ok(),
        DataType::FixedSizeList(item, length) => {
            Some(item.data_type().primitive_width()? * usize::try_from(*length).ok()?)
        }
        ty => ty.primitive_width(),
    }
}

/// The bytes of all values of an array that has a [fixed width](fixed_width), including whatever stands in the place of NULLs.
pub(crate) fn fixed_bytes(array: &dyn Array) -> Option<&[u8]> {
    let bytes = downcast_primitive_array!(
        array => array.values().inner().as_slice(),
        DataType::FixedSizeBinary(_) => array.as_fixed_size_binary().value_data(),
        DataType::FixedSizeList(..) => fixed_bytes(array.as_fixed_size_list().values())?,
        _ => return None,
    );
    bytes.get(..array.len() * fixed_width(array.data_type())?)
}

/// The bytes that make up a value which is not NULL. Returns `None` if they are not adjacent, as in a list of texts.
pub(crate) fn value_bytes(array: &dyn Array, row: usize) -> Option<&[u8]> {
    match array.data_type() {
        DataType::Utf8 => Some(array.as_string::<i32>().value(row).as_bytes()),
        DataType::Binary => Some(array.as_binary::<i32>().value(row)),
        _ if has_null_items(array) => None,
        ty => {
            let width = fixed_width(ty)?;
            fixed_bytes(array)?.get(row * width..(row + 1) * width)
        }
    }
}

fn has_null_items(array: &dyn Array) -> bool {
    array.as_fixed_size_list_opt().is_some_and(|lists| lists.values().null_count() > 0)
}

/// Some adjacent rows of one of several arrays: the number of the array, and the rows.
pub(crate) type Run = (usize, Range<usize>);

/// Concatenates runs of arrays of one type, which have `rows` rows together. Returns `None` for arrays that need Arrow's general
/// functions.
pub(super) fn joined(arrays: &[&dyn Array], runs: &[Run], rows: usize) -> Option<ArrayRef> {
    let ty = arrays.first()?.data_type();
    if arrays[1..].iter().any(|array| array.data_type() != ty) {
        return None;
    }
    let parts = || runs.iter().map(|(array, range)| (arrays[*array], range.clone()));
    let bits = |bit: fn(&dyn Array, usize) -> bool| {
        let mut bits = BooleanBufferBuilder::new(rows);
        parts().for_each(|(array, range)| range.for_each(|row| bits.append(bit(array, row))));
        bits.finish()
    };
    let nulls = || {
        let may_have_nulls = arrays.iter().any(|array| array.null_count() > 0);
        let nulls = may_have_nulls.then(|| NullBuffer::new(bits(|array, row| array.is_valid(row))));
        nulls.filter(|nulls| nulls.null_count() > 0)
    };
    match ty {
        DataType::Utf8 => joined_texts::<Utf8Type>(parts(), rows, nulls()),
        DataType::Binary => joined_texts::<BinaryType>(parts(), rows, nulls()),
        DataType::Boolean => {
            Some(Arc::new(BooleanArray::new(bits(|array, row| array.as_boolean().value(row)), nulls())))
        }
        _ if arrays.iter().any(|array| has_null_items(*array)) => None,
        _ => {
            let width = fixed_width(ty)?;
            let mut bytes = MutableBuffer::with_capacity(rows * width);
            for (array, range) in parts() {
                bytes.extend_from_slice(&fixed_bytes(array)?[range.start * width..range.end * width]);
            }
            of_bytes(ty, bytes.into(), nulls())
        }
    }
}

fn joined_texts<'a, T: ByteArrayType<Offset = i32>>(
    parts: impl Iterator<Item = (&'a dyn Array, Range<usize>)>,
    rows: usize,
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    let (mut ends, mut pieces, mut length) = (Vec::with_capacity(rows + 1), Vec::new(), 0_i32);
    ends.push(0);
    for (array, range) in parts {
        let array = array.as_bytes_opt::<T>()?;
        let offsets = &array.value_offsets()[range.start..=range.end];
        let (first, last, before) = (offsets[0], offsets[range.len()], length);
        length = length.checked_add(last - first)?;
        ends.extend(offsets[1..].iter().map(|end| end - first + before));
        pieces.push(&array.value_data()[first as usize..last as usize]);
    }
    texts::<T>(ends, Buffer::from_vec(pieces.concat()), nulls)
}

fn texts<T: ByteArrayType<Offset = i32>>(
    ends: Vec<i32>,
    bytes: Buffer,
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    let ends = OffsetBuffer::new(ends.into());
    Some(Arc::new(GenericByteArray::<T>::try_new(ends, bytes, nulls).ok()?))
}

/// Builds an array of a type with a [fixed width](fixed_width) from the bytes of its values, which must be aligned for the type.
/// Returns `None` for other types.
pub(crate) fn of_bytes(ty: &DataType, bytes: Buffer, nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    macro_rules! of_primitive {
        ($primitive:ty) => {
            primitives::<$primitive>(ty, bytes, nulls)
        };
    }
    downcast_primitive! {
        ty => (of_primitive),
        DataType::FixedSizeBinary(width @ 1..) => {
            Some(Arc::new(FixedSizeBinaryArray::try_new(*width, bytes, nulls).ok()?))
        }
        DataType::FixedSizeList(item, length @ 1..) => {
            let items = of_bytes(item.data_type(), bytes, None)?;
            Some(Arc::new(FixedSizeListArray::try_new(item.clone(), *length, items, nulls).ok()?))
        }
        _ => None,
    }
}

fn primitives<T: ArrowPrimitiveType>(
    ty: &DataType,
    bytes: Buffer,
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    let array = PrimitiveArray::<T>::try_new(bytes.into(), nulls).ok()?;
    Some(Arc::new(if *ty == T::DATA_TYPE { array } else { array.with_data_type(ty.clone()) }))
}

/// Builds an array of zeros or empty texts. Returns `None` for types that need Arrow's general functions.
pub(crate) fn zeros(ty: &DataType, rows: usize) -> Option<ArrayRef> {
    match fixed_width(ty) {
        Some(width) => of_bytes(ty, MutableBuffer::from_len_zeroed(rows * width).into(), None),
        None => of_texts(ty, vec![0; rows + 1], &[], None),
    }
}

/// Builds an array of texts or byte strings from their offsets and bytes. Returns `None` if these are invalid, and for other
/// types.
pub(crate) fn of_texts(
    ty: &DataType,
    ends: Vec<i32>,
    bytes: &[u8],
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    if ends.first() != Some(&0) || !ends.is_sorted() {
        return None;
    }
    match ty {
        DataType::Utf8 => texts::<Utf8Type>(ends, Buffer::from(bytes), nulls),
        DataType::Binary => texts::<BinaryType>(ends, Buffer::from(bytes), nulls),
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::{BinaryArray, Int32Array, ListArray, StringArray, TimestampMicrosecondArray};
    use arrow::compute::concat;
    use arrow::datatypes::Float32Type;
    use quiver_base::SqlType;

    /// Arrays of three rows, of which the second is NULL.
    fn simple_arrays() -> Vec<ArrayRef> {
        let times = TimestampMicrosecondArray::from(vec![Some(1), None, Some(3)]).with_timezone("+00:00");
        let nulls = || Some(NullBuffer::from(vec![true, false, true]));
        let items = Buffer::from_vec(vec![1.0_f32, 2.0, 0.0, 0.0, 5.0, 6.0]);
        vec![
            Arc::new(Int32Array::from(vec![Some(1), None, Some(3)])),
            Arc::new(times),
            Arc::new(StringArray::from(vec![Some("é"), None, Some("abc")])),
            Arc::new(BinaryArray::from(vec![Some(b"\xff".as_slice()), None, Some(b"")])),
            Arc::new(FixedSizeBinaryArray::new(2, Buffer::from(b"ab..cd"), nulls())),
            of_bytes(&SqlType::Vector(Some(2)).arrow_type(), items, nulls()).unwrap(),
            Arc::new(BooleanArray::from(vec![Some(true), None, Some(false)])),
        ]
    }

    #[test]
    fn runs_are_joined_as_arrow_joins_them() {
        for array in simple_arrays() {
            let sliced = array.slice(1, 2);
            let (arrays, runs) = ([&*array, &*sliced], [(0, 0..1), (1, 1..2), (0, 1..3), (0, 2..2)]);
            let slices = runs.clone().map(|(at, range)| arrays[at].slice(range.start, range.len()));
            let expected = concat(&slices.each_ref().map(AsRef::as_ref)).unwrap();
            assert_eq!(&joined(&arrays, &runs, 4).unwrap(), &expected);
            assert!(joined(&arrays, &[(0, 0..1)], 1).unwrap().nulls().is_none());
            assert_eq!(&joined(&arrays, &[], 0).unwrap(), &array.slice(0, 0));
        }
    }

    #[test]
    fn lists_and_null_items_are_left_to_arrow() {
        let rows = [Some([Some(1.0), None])];
        let vectors = FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(rows, 2);
        let lists = ListArray::from_iter_primitive::<Float32Type, _, _>(rows);
        for array in [&vectors as &dyn Array, &lists] {
            assert!(joined(&[array], &[(0, 0..1)], 1).is_none());
            assert!(value_bytes(array, 0).is_none());
        }
    }

    #[test]
    fn the_bytes_of_a_value_do_not_depend_on_its_position() {
        for array in simple_arrays().iter().filter(|array| *array.data_type() != DataType::Boolean) {
            let last = value_bytes(array, 2).unwrap();
            assert_eq!(value_bytes(&array.slice(1, 2), 1), Some(last));
            assert_ne!(value_bytes(array, 0), Some(last));
            let zeros = zeros(array.data_type(), 2).unwrap();
            assert_eq!((zeros.data_type(), zeros.len(), zeros.null_count()), (array.data_type(), 2, 0));
            assert!(value_bytes(&zeros, 1).unwrap().iter().all(|byte| *byte == 0));
        }
    }

    #[test]
    fn texts_whose_ends_are_wrong_are_none() {
        let texts = |ends, bytes| of_texts(&DataType::Utf8, ends, bytes, None);
        assert_eq!(texts(vec![0, 1, 3], b"abc").unwrap().as_string::<i32>().value(1), "bc");
        assert!(texts(vec![0, 2, 1], b"ab").is_none());
        assert!(texts(vec![0, 4], b"abc").is_none());
        assert!(texts(vec![0, 1], b"\xff").is_none());
    }
}
