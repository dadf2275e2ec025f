//! Keys of ordered indexes: the values of a row as bytes that compare as the values do.
//!
//! Each value is a marker followed by its bytes, which are inverted if the key is DESC. No encoded value is a prefix of another,
//! so the next key decides only between equal values.

use super::OrderKey;
use crate::indexes::lookup::of_float;
use arrow::array::{Array, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int16Type, Int32Type,
    Int64Type, IntervalMonthDayNanoType, IntervalUnit, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType, i256,
};
use quiver_base::key::interval_nanos;
use quiver_base::numeric::{self, Fixed};
use quiver_base::{Error, Result};

/// Longer keys are truncated. They still fall in the right ranges, and a query that needs the order of the truncated part has to
/// sort.
pub(super) const KEY_BYTES_MAX: usize = 512;

/// The marker of a NULL that comes before all values.
const NULL_FIRST: u8 = 0;
/// The marker of a value.
pub(super) const VALUE: u8 = 1;
/// The marker of a NULL that comes after all values.
pub(super) const NULL_LAST: u8 = 2;
/// A byte above all markers. Appended to a prefix of values, it sorts after every key that begins with that prefix.
pub(super) const PAST: u8 = 3;
/// Introduces the rest of a numeric that lies between two values of [`Fixed::RELEASED`], and sorts it after the first of them.
const EXTENSION: u8 = 4;

/// How many bytes follow a marker.
#[derive(Clone, Copy, Debug)]
pub(super) enum Width {
    /// A fixed number of bytes, which are zeros for NULL.
    Fixed(usize),
    /// The bytes up to a terminating zero, or none for NULL.
    Terminated,
    /// The bytes of [`Fixed::RELEASED`], optionally followed by an [`EXTENSION`] up to a terminating zero.
    Numeric,
}

impl Width {
    /// `None` for types that keys cannot have.
    pub(super) fn of(data_type: &DataType) -> Option<Width> {
        match data_type {
            DataType::Boolean => Some(Width::Fixed(1)),
            DataType::Float32 => Some(Width::Fixed(8)),
            DataType::Utf8 | DataType::Binary => Some(Width::Terminated),
            DataType::LargeBinary => Some(Width::Numeric),
            DataType::FixedSizeBinary(bytes) => usize::try_from(*bytes).ok().map(Width::Fixed),
            DataType::Int16
            | DataType::Int32
            | DataType::Int64
            | DataType::Date32
            | DataType::Time64(TimeUnit::Microsecond)
            | DataType::Timestamp(TimeUnit::Microsecond, _)
            | DataType::Float64
            | DataType::Interval(IntervalUnit::MonthDayNano)
            | DataType::Decimal128(..)
            | DataType::Decimal256(..) => data_type.primitive_width().map(Width::Fixed),
            _ => None,
        }
    }

    /// The length of the value at the start of `bytes`, including its marker. Returns `None` if the value was truncated.
    pub(super) fn len(self, bytes: &[u8], descending: bool) -> Option<usize> {
        let end = if descending { u8::MAX } else { 0 };
        let terminated =
            |from: usize| bytes[from..].iter().position(|byte| *byte == end).map(|at| from + at + 1);
        match self {
            Width::Fixed(width) => (width < bytes.len()).then_some(width + 1),
            Width::Terminated if *bytes.first()? != VALUE => Some(1),
            Width::Terminated => terminated(0),
            Width::Numeric => {
                let fixed = Width::Fixed(size_of::<i256>()).len(bytes, descending)?;
                if bytes.get(fixed) == Some(&EXTENSION) { terminated(fixed) } else { Some(fixed) }
            }
        }
    }
}

/// Whether values share a key only if they are stored alike. Both zeros share one, and so do a day and 24 hours,
/// or 1.0 and 1.00.
pub(super) fn is_lossless(data_type: &DataType) -> bool {
    !matches!(
        data_type,
        DataType::Float32 | DataType::Float64 | DataType::Interval(_) | DataType::LargeBinary
    )
}

/// Appends a NULL.
pub(super) fn encode_null(key: &OrderKey, data_type: &DataType, out: &mut Vec<u8>) {
    out.push(if key.nulls_first { NULL_FIRST } else { NULL_LAST });
    match Width::of(data_type) {
        Some(Width::Fixed(width)) => out.resize(out.len() + width, 0),
        Some(Width::Numeric) => out.resize(out.len() + size_of::<i256>(), 0),
        Some(Width::Terminated) | None => {}
    }
}

/// Appends the value of a row. A long text is appended only up to the length at which the key is truncated.
pub(super) fn encode(key: &OrderKey, values: &dyn Array, row: usize, out: &mut Vec<u8>) -> Result<()> {
    if values.is_null(row) {
        encode_null(key, values.data_type(), out);
        return Ok(());
    }
    out.push(VALUE);
    let start = out.len();
    macro_rules! value {
        ($type:ty) => {
            values.as_primitive::<$type>().value(row)
        };
    }
    match values.data_type() {
        DataType::Boolean => out.push(u8::from(values.as_boolean().value(row))),
        DataType::Int16 => signed(value!(Int16Type).to_be_bytes(), out),
        DataType::Int32 => signed(value!(Int32Type).to_be_bytes(), out),
        DataType::Int64 => signed(value!(Int64Type).to_be_bytes(), out),
        DataType::Date32 => signed(value!(Date32Type).to_be_bytes(), out),
        DataType::Time64(TimeUnit::Microsecond) => signed(value!(Time64MicrosecondType).to_be_bytes(), out),
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            signed(value!(TimestampMicrosecondType).to_be_bytes(), out);
        }
        DataType::Decimal128(..) => signed(value!(Decimal128Type).to_be_bytes(), out),
        DataType::Decimal256(..) => signed(value!(Decimal256Type).to_be_bytes(), out),
        DataType::LargeBinary => put_numeric(values.as_binary::<i64>().value(row), key.descending, out),
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            signed(interval_nanos(value!(IntervalMonthDayNanoType)).to_be_bytes(), out);
        }
        DataType::Float32 => out.extend(of_float(value!(Float32Type).into()).to_be_bytes()),
        DataType::Float64 => out.extend(of_float(value!(Float64Type)).to_be_bytes()),
        DataType::Utf8 => terminated(values.as_string::<i32>().value(row).as_bytes(), out),
        DataType::Binary => terminated(values.as_binary::<i32>().value(row), out),
        DataType::FixedSizeBinary(_) => out.extend(values.as_fixed_size_binary().value(row)),
        other => return Err(Error::internal(format!("an ordered index over values of type {other}"))),
    }
    if key.descending {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    Ok(())
}

/// Appends a numeric, of which all bytes are inverted afterwards if the key is descending.
fn put_numeric(stored: &[u8], descending: bool, out: &mut Vec<u8>) {
    let (value, fixed) = (numeric::bytes::read(stored), Fixed::RELEASED);
    let before = if descending { fixed.ceiling(&value) } else { fixed.floor(&value) };
    signed(before.to_be_bytes(), out);
    if fixed.value(before) != value {
        out.push(if descending { !EXTENSION } else { EXTENSION });
        terminated(numeric::bytes::key(stored), out);
    }
}

fn signed<const N: usize>(mut big_endian: [u8; N], out: &mut Vec<u8>) {
    big_endian[0] ^= 0x80;
    out.extend_from_slice(&big_endian);
}

/// Appends bytes and a terminating zero. The bytes 0 and 1 are escaped as 1, 1 and 1, 2.
fn terminated(bytes: &[u8], out: &mut Vec<u8>) {
    let mut rest = &bytes[..bytes.len().min(KEY_BYTES_MAX)];
    while let Some(at) = rest.iter().position(|byte| *byte < 2) {
        out.extend_from_slice(&rest[..at]);
        out.extend([1, rest[at] + 1]);
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(0);
}

/// Decodes the bytes that [`terminated`] has written at the beginning of a key. Returns `None` if the key was truncated.
pub(super) fn unterminated(key: &[u8]) -> Option<Vec<u8>> {
    let (mut rest, mut bytes) = (key.iter(), Vec::with_capacity(key.len()));
    loop {
        match *rest.next()? {
            0 => return Some(bytes),
            1 => bytes.push(rest.next()?.checked_sub(1)?),
            byte => bytes.push(byte),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, BinaryArray, Decimal128Array, Int64Array, make_comparator};
    use arrow::compute::SortOptions;
    use proptest::prelude::*;
    use proptest::{array::uniform2, collection::vec, option::of, sample::select};
    use quiver_base::ColumnId;
    use std::sync::Arc;

    proptest! {
        #[test]
        fn keys_compare_as_their_values(
            bytes in uniform2(of(vec(select(vec![0u8, 1, 2, 254, 255]), 0..3))),
            numbers in uniform2(of(select(vec![i64::MIN, -256, -1, 0, 1, 255, i64::MAX]))),
            decimals in uniform2(of(any::<i128>())),
            numerics in uniform2("-?[01]\\.(0{20})?[019]{0,2}(e99)?|NaN|-?inf"),
            descending: bool,
            nulls_first: bool,
        ) {
            let key = OrderKey { column: ColumnId(1), descending, nulls_first };
            let numerics = crate::columns::numerics::tests::numerics(&[&numerics[0], &numerics[1]]);
            let arrays: [ArrayRef; 4] = [
                Arc::new(numeric::bytes::keys(numerics.as_binary())),
                Arc::new(BinaryArray::from_iter(bytes)),
                Arc::new(Int64Array::from_iter(numbers)),
                Arc::new(Decimal128Array::from_iter(decimals)),
            ];
            for array in arrays {
                let [mut a, mut b] = [Vec::new(), Vec::new()];
                encode(&key, &array, 0, &mut a).unwrap();
                encode(&key, &array, 1, &mut b).unwrap();
                let expected = make_comparator(&array, &array, SortOptions { descending, nulls_first }).unwrap();
                prop_assert_eq!(a.cmp(&b), expected(0, 1));
                let width = Width::of(array.data_type()).unwrap();
                prop_assert_eq!(width.len(&[&a[..], &b[..]].concat(), descending), Some(a.len()));
                prop_assert_eq!(width.len(&a[..a.len() - 1], descending), None);
            }
        }
    }
}
