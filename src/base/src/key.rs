//! Encodes key values as bytes, and hashes them. Key files, shard routing and key locks rely on this encoding, so it must never
//! change. Equal values of a key have equal bytes, and different values have different bytes.
//!
//! The values of a key's columns are concatenated. Integers, dates and times take 8 bytes, floats 8 (as f64), numerics 32,
//! intervals 16, booleans 1 and uuids 16. Text, bytea, json, sparsevec and bit values are a u32 length followed by the bytes.
//! Arrays and vectors are a u32 length followed by the items, each either the byte 0 for NULL or the byte 1 and its value.
//! All numbers are big-endian, and signed integers have their sign bit flipped.
//!
//! A numeric in the variable-length form is encoded as the 32 bytes of [`Fixed::RELEASED`], whatever its scale. If that form
//! cannot represent it exactly, it is encoded as 32 bytes that no other value has, followed by its own key as a byte string.

use crate::numeric::{Fixed, bytes};
use crate::{Error, Result, SqlState};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Decimal256Type, Float16Type, Float32Type, Float64Type, Int16Type,
    Int32Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
    Time64MicrosecondType, TimeUnit, TimestampMicrosecondType, i256,
};

type Append<'a> = Box<dyn Fn(usize, &mut Vec<u8>) + 'a>;

/// Encodes the keys of many rows.
pub struct KeyEncoder<'a> {
    columns: &'a [ArrayRef],
    appends: Vec<Append<'a>>,
}

impl<'a> KeyEncoder<'a> {
    /// Creates an encoder for these key columns. Fails if a column's type cannot be part of a key.
    pub fn new(columns: &'a [ArrayRef]) -> Result<KeyEncoder<'a>> {
        let appends = columns.iter().map(|column| append(column)).collect::<Result<_>>()?;
        Ok(KeyEncoder { columns, appends })
    }

    /// Appends the bytes of a row's key to `out`. If a value is NULL, returns false and leaves `out` unchanged.
    pub fn encode(&self, row: usize, out: &mut Vec<u8>) -> bool {
        if self.columns.iter().any(|column| column.is_null(row)) {
            return false;
        }
        for append in &self.appends {
            append(row, out);
        }
        true
    }
}

impl std::fmt::Debug for KeyEncoder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "KeyEncoder({} columns)", self.columns.len())
    }
}

/// The bytes of a row's key, or `None` if a value is NULL. Fails if a column's type cannot be part of a key.
pub fn encode_key(columns: &[ArrayRef], row: usize) -> Result<Option<Vec<u8>>> {
    let mut key = Vec::new();
    Ok(KeyEncoder::new(columns)?.encode(row, &mut key).then_some(key))
}

/// The hash of a key's bytes.
pub fn key_hash(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}

fn append(column: &ArrayRef) -> Result<Append<'_>> {
    macro_rules! integers {
        ($type:ty) => {{
            let values = column.as_primitive::<$type>();
            Box::new(move |row, out: &mut Vec<u8>| put_i64(i64::from(values.value(row)), out))
        }};
    }
    Ok(match column.data_type() {
        DataType::Boolean => {
            let values = column.as_boolean();
            Box::new(move |row, out| out.push(u8::from(values.value(row))))
        }
        DataType::Int16 => integers!(Int16Type),
        DataType::Int32 => integers!(Int32Type),
        DataType::Int64 => integers!(Int64Type),
        DataType::Date32 => integers!(Date32Type),
        DataType::Time64(TimeUnit::Microsecond) => integers!(Time64MicrosecondType),
        DataType::Timestamp(TimeUnit::Microsecond, _) => integers!(TimestampMicrosecondType),
        DataType::Float16 => {
            let values = column.as_primitive::<Float16Type>();
            Box::new(move |row, out| put_f64(values.value(row).into(), out))
        }
        DataType::Float32 => {
            let values = column.as_primitive::<Float32Type>();
            Box::new(move |row, out| put_f64(f64::from(values.value(row)), out))
        }
        DataType::Float64 => {
            let values = column.as_primitive::<Float64Type>();
            Box::new(move |row, out| put_f64(values.value(row), out))
        }
        DataType::Decimal128(..) => {
            let values = column.as_primitive::<Decimal128Type>();
            Box::new(move |row, out| put_i256(i256::from_i128(values.value(row)), out))
        }
        DataType::Decimal256(..) => {
            let values = column.as_primitive::<Decimal256Type>();
            Box::new(move |row, out| put_i256(values.value(row), out))
        }
        DataType::LargeBinary => {
            let values = column.as_binary::<i64>();
            Box::new(move |row, out| match Fixed::RELEASED.exact(&bytes::read(values.value(row))) {
                Some(digits) => put_i256(digits, out),
                None => {
                    put_i256(Fixed::RELEASED.absent(), out);
                    put_bytes(bytes::key(values.value(row)), out);
                }
            })
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            let values = column.as_primitive::<IntervalMonthDayNanoType>();
            Box::new(move |row, out| {
                out.extend((interval_nanos(values.value(row)) ^ i128::MIN).to_be_bytes());
            })
        }
        DataType::Utf8 => {
            let values = column.as_string::<i32>();
            Box::new(move |row, out| put_bytes(values.value(row).as_bytes(), out))
        }
        DataType::Binary => {
            let values = column.as_binary::<i32>();
            Box::new(move |row, out| put_bytes(values.value(row), out))
        }
        DataType::FixedSizeBinary(_) => {
            let values = column.as_fixed_size_binary();
            Box::new(move |row, out| out.extend(values.value(row)))
        }
        DataType::List(_) => {
            let lists = column.as_list::<i32>();
            let (items, item) = (lists.values(), append(lists.values())?);
            let offsets = lists.value_offsets();
            Box::new(move |row, out| {
                put_items(items, &item, offsets[row] as usize..offsets[row + 1] as usize, out);
            })
        }
        DataType::FixedSizeList(_, _) => {
            let lists = column.as_fixed_size_list();
            let (items, item, width) =
                (lists.values(), append(lists.values())?, lists.value_length() as usize);
            Box::new(move |row, out| put_items(items, &item, row * width..(row + 1) * width, out))
        }
        DataType::Struct(_) => {
            let fields = column.as_struct().columns();
            let appends = fields.iter().map(append).collect::<Result<Vec<_>>>()?;
            Box::new(move |row, out| {
                // Trailing NULLs are left out, so that a key survives ALTER TYPE … ADD ATTRIBUTE.
                let count = fields.iter().rposition(|field| field.is_valid(row)).map_or(0, |last| last + 1);
                out.extend((count as u32).to_be_bytes());
                for (field, append) in fields[..count].iter().zip(&appends) {
                    out.push(u8::from(field.is_valid(row)));
                    if field.is_valid(row) {
                        append(row, out);
                    }
                }
            })
        }
        other => {
            let message = format!("a column of type {other} cannot be part of a key");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    })
}

/// An interval's length in nanoseconds, as PostgreSQL compares intervals: a month has 30 days, and a day has 24 hours.
pub fn interval_nanos(value: IntervalMonthDayNano) -> i128 {
    let days = i128::from(value.months) * 30 + i128::from(value.days);
    days * 86_400_000_000_000 + i128::from(value.nanoseconds)
}

fn put_i64(value: i64, out: &mut Vec<u8>) {
    out.extend((value ^ i64::MIN).to_be_bytes());
}

/// Appends a float. All NaNs get the same bytes, and so do positive and negative zero.
fn put_f64(value: f64, out: &mut Vec<u8>) {
    let value = if value.is_nan() { f64::NAN } else { value + 0.0 };
    out.extend(value.to_bits().to_be_bytes());
}

fn put_i256(value: i256, out: &mut Vec<u8>) {
    let mut bytes = value.to_be_bytes();
    bytes[0] ^= 0x80;
    out.extend(bytes);
}

fn put_bytes(value: &[u8], out: &mut Vec<u8>) {
    // Arrow's 32-bit offsets bound the length.
    out.extend((value.len() as u32).to_be_bytes());
    out.extend(value);
}

fn put_items(items: &ArrayRef, item: &Append<'_>, range: std::ops::Range<usize>, out: &mut Vec<u8>) {
    out.extend((range.len() as u32).to_be_bytes());
    for at in range {
        out.push(u8::from(items.is_valid(at)));
        if items.is_valid(at) {
            item(at, out);
        }
    }
}

#[cfg(test)]
mod tests;
