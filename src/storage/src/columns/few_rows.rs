//! Builds small arrays of simple types directly. Most writes have one row, and Arrow's general functions spend more time
//! describing, boxing and validating an array than copying a few values.

use arrow::array::types::ByteArrayType;
use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanBufferBuilder, GenericByteArray, PrimitiveArray,
};
use arrow::buffer::{Buffer, NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow::datatypes::{
    BinaryType, DataType, Date32Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, TimeUnit,
    TimestampMicrosecondType, Utf8Type,
};
use std::ops::Range;
use std::sync::Arc;

/// The largest number of rows that counts as few.
pub(crate) const FEW_ROWS: usize = 64;

/// Calls a generic function with the Arrow type of a number or a time. Evaluates to `$otherwise` for other types.
macro_rules! of_number {
    ($ty:expr, $function:ident $arguments:tt, $otherwise:expr) => {
        match $ty {
            DataType::Int16 => $function::<Int16Type> $arguments,
            DataType::Int32 => $function::<Int32Type> $arguments,
            DataType::Int64 => $function::<Int64Type> $arguments,
            DataType::Float32 => $function::<Float32Type> $arguments,
            DataType::Float64 => $function::<Float64Type> $arguments,
            DataType::Date32 => $function::<Date32Type> $arguments,
            DataType::Timestamp(TimeUnit::Microsecond, _) => $function::<TimestampMicrosecondType> $arguments,
            _ => $otherwise,
        }
    };
}

/// Part of an array.
pub(crate) type Part<'a> = (&'a ArrayRef, Range<usize>);

/// Concatenates parts of arrays of one type. Returns `None` for types that need Arrow's general functions.
pub(crate) fn joined(ty: &DataType, parts: &[Part<'_>]) -> Option<ArrayRef> {
    let of_texts = match ty {
        DataType::Utf8 => joined_bytes::<Utf8Type>,
        DataType::Binary => joined_bytes::<BinaryType>,
        _ => |_: &[Part<'_>]| None,
    };
    of_number!(ty, joined_primitives(ty, parts), of_texts(parts))
}

fn joined_nulls(parts: &[Part<'_>]) -> Option<NullBuffer> {
    if parts.iter().all(|(array, _)| array.null_count() == 0) {
        return None;
    }
    let mut valid = BooleanBufferBuilder::new(parts.iter().map(|(_, range)| range.len()).sum());
    for (array, range) in parts {
        range.clone().for_each(|row| valid.append(array.is_valid(row)));
    }
    Some(NullBuffer::new(valid.finish())).filter(|nulls| nulls.null_count() > 0)
}

fn joined_primitives<T: ArrowPrimitiveType>(ty: &DataType, parts: &[Part<'_>]) -> Option<ArrayRef> {
    let mut values = Vec::with_capacity(parts.iter().map(|(_, range)| range.len()).sum());
    for (array, range) in parts {
        values.extend_from_slice(&array.as_primitive_opt::<T>()?.values()[range.clone()]);
    }
    primitives::<T>(ty, values.into(), joined_nulls(parts))
}

fn joined_bytes<T: ByteArrayType<Offset = i32>>(parts: &[Part<'_>]) -> Option<ArrayRef> {
    let (mut ends, mut bytes) = (vec![0], Vec::new());
    for (array, range) in parts {
        let array = array.as_bytes_opt::<T>()?;
        for row in range.clone() {
            bytes.extend_from_slice(array.value(row).as_ref());
            ends.push(i32::try_from(bytes.len()).ok()?);
        }
    }
    texts::<T>(ends, Buffer::from_vec(bytes), joined_nulls(parts))
}

fn primitives<T: ArrowPrimitiveType>(
    ty: &DataType,
    values: ScalarBuffer<T::Native>,
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    let array = PrimitiveArray::<T>::try_new(values, nulls).ok()?;
    Some(Arc::new(if *ty == T::DATA_TYPE { array } else { array.with_data_type(ty.clone()) }))
}

fn texts<T: ByteArrayType<Offset = i32>>(
    ends: Vec<i32>,
    bytes: Buffer,
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    let ends = OffsetBuffer::new(ends.into());
    Some(Arc::new(GenericByteArray::<T>::try_new(ends, bytes, nulls).ok()?))
}

/// Builds an array from the bytes of consecutive values. Returns `None` for types other than numbers and times.
pub(crate) fn of_bytes(ty: &DataType, values: &[u8], nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    of_number!(ty, primitives_of_bytes(ty, values, nulls), None)
}

fn primitives_of_bytes<T: ArrowPrimitiveType>(
    ty: &DataType,
    values: &[u8],
    nulls: Option<NullBuffer>,
) -> Option<ArrayRef> {
    primitives::<T>(ty, Buffer::from(values).into(), nulls)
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
    use arrow::array::{BinaryArray, BooleanArray, Int32Array, StringArray, TimestampMicrosecondArray};
    use arrow::compute::concat;

    #[test]
    fn parts_are_joined_as_arrow_joins_them() {
        let times = TimestampMicrosecondArray::from(vec![Some(1), None, Some(3)]).with_timezone("+00:00");
        let arrays: [ArrayRef; 4] = [
            Arc::new(Int32Array::from(vec![Some(1), None, Some(3)])),
            Arc::new(times),
            Arc::new(StringArray::from(vec![Some("é"), None, Some("abc")])),
            Arc::new(BinaryArray::from(vec![Some(b"\xff".as_slice()), None, Some(b"")])),
        ];
        for array in &arrays {
            let sliced = array.slice(1, 2);
            let parts = [(array, 0..1), (&sliced, 1..2), (array, 1..3), (array, 2..2)];
            let slices: Vec<_> = parts.iter().map(|(it, range)| it.slice(range.start, range.len())).collect();
            let expected = concat(&slices.iter().map(AsRef::as_ref).collect::<Vec<_>>()).unwrap();
            assert_eq!(&joined(array.data_type(), &parts).unwrap(), &expected);
            assert!(joined(array.data_type(), &[(array, 0..1)]).unwrap().nulls().is_none());
        }
        let others: ArrayRef = Arc::new(BooleanArray::from(vec![true]));
        assert!(joined(others.data_type(), &[(&others, 0..1)]).is_none());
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
