//! Builds an Arrow column from values in text or binary form.

use super::array::{parse_array, read_array};
use super::binary::{Reader, read_numeric, too_short, word};
use super::number::*;
use super::precision::rounded;
use super::record::RecordBuilder;
use super::vector::{DenseBuilder, list_end, nulls, offsets};
use super::{datetime, hstore, interval, json, range};
use crate::calendar::Zone;
use crate::calendar::{
    DAY_US, FIRST_DAY, LAST_DAY, POSTGRES_EPOCH_DAYS, POSTGRES_EPOCH_US, is_day, is_instant,
};
use crate::nan::{canonical_float4, canonical_float8};
use crate::snapshot::Snapshot;
use crate::vector::{BitLength, parse_sparse, read_sparse};
use crate::{geometry, mac_address, money, network};
use arrow::array::*;
use arrow::datatypes::DataType;
use datafusion::scalar::ScalarValue;
use quiver_base::numeric::NumericBuilder;
use quiver_base::{EnumType, Error, MultiArrays, Result, SqlState, SqlType};
use quiver_text::{Query, Vector};
use std::sync::Arc;

/// The order of the day, month and year in an ambiguous date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)] // DateStyle's words
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

/// The session state that affects how text input is interpreted.
#[derive(Clone, Copy, Debug)]
pub struct InputStyle {
    /// The zone of a timestamptz that names none.
    pub time_zone: Zone,
    /// What `now` and `today` mean: the transaction's start, in microseconds since 1970.
    pub now_us: i64,
    /// DateStyle's order.
    pub date_order: DateOrder,
    /// Whether an interval's only sign applies to all its fields, as under the IntervalStyle `sql_standard`.
    pub spreads_sign: bool,
}

impl Default for InputStyle {
    fn default() -> Self {
        InputStyle { time_zone: Zone::UTC, now_us: 0, date_order: DateOrder::Mdy, spreads_sign: false }
    }
}

/// Builds an array of one SQL type.
#[derive(Debug)]
pub struct ColumnBuilder {
    ty: SqlType,
    values: Values,
}

#[derive(Debug)]
enum Values {
    Bool(BooleanBuilder),
    Int2(Int16Builder),
    Int4(Int32Builder),
    Int8(Int64Builder),
    Float4(Float32Builder),
    Float8(Float64Builder),
    Numeric(NumericBuilder),
    Text(StringBuilder),
    Bytes(BinaryBuilder),
    Uuid(FixedSizeBinaryBuilder),
    Date(Date32Builder),
    Time(Time64MicrosecondBuilder),
    Timestamp(TimestampMicrosecondBuilder),
    Interval(IntervalMonthDayNanoBuilder),
    Sparse(BinaryBuilder, Option<u32>),
    Bits(BinaryBuilder, BitLength),
    Dense(DenseBuilder),
    // Only a `MultiArray` has the dimensions of its rows in `shapes`.
    List { items: Box<ColumnBuilder>, ends: Vec<i32>, valid: Vec<bool>, shapes: Vec<Vec<i32>> },
    Record(RecordBuilder),
}

impl Values {
    fn new(ty: &SqlType, rows: usize) -> Values {
        if let Some(dense) = DenseBuilder::new(ty, rows) {
            return Values::Dense(dense);
        }
        let bytes = || BinaryBuilder::with_capacity(rows, rows * 16);
        if let Some(length) = BitLength::of(ty) {
            return Values::Bits(bytes(), length);
        }
        if let SqlType::Sparsevec(dim) = ty {
            return Values::Sparse(bytes(), *dim);
        }
        if let SqlType::Record(record) = ty {
            return Values::Record(RecordBuilder::new(record, rows));
        }
        match ty.arrow_type() {
            DataType::Boolean => Values::Bool(BooleanBuilder::with_capacity(rows)),
            DataType::Int16 => Values::Int2(Int16Builder::with_capacity(rows)),
            DataType::Int32 => Values::Int4(Int32Builder::with_capacity(rows)),
            DataType::Int64 => Values::Int8(Int64Builder::with_capacity(rows)),
            DataType::Float32 => Values::Float4(Float32Builder::with_capacity(rows)),
            DataType::Float64 => Values::Float8(Float64Builder::with_capacity(rows)),
            DataType::Decimal128(..) | DataType::Decimal256(..) | DataType::LargeBinary => {
                Values::Numeric(NumericBuilder::new(ty, rows))
            }
            DataType::Binary => Values::Bytes(bytes()),
            DataType::FixedSizeBinary(_) => Values::Uuid(FixedSizeBinaryBuilder::with_capacity(rows, 16)),
            DataType::Date32 => Values::Date(Date32Builder::with_capacity(rows)),
            DataType::Time64(_) => Values::Time(Time64MicrosecondBuilder::with_capacity(rows)),
            ty @ DataType::Timestamp(..) => {
                Values::Timestamp(TimestampMicrosecondBuilder::with_capacity(rows).with_data_type(ty))
            }
            DataType::Interval(_) => Values::Interval(IntervalMonthDayNanoBuilder::with_capacity(rows)),
            DataType::List(_) | DataType::Struct(_) => match ty {
                SqlType::Array(item) | SqlType::MultiArray(item) => Values::list(item, rows),
                SqlType::Int2Vector => Values::list(&SqlType::Int2, rows),
                _ => Values::list(&SqlType::Oid, rows),
            },
            _ => Values::Text(StringBuilder::with_capacity(rows, rows * 16)),
        }
    }

    fn list(item: &SqlType, rows: usize) -> Values {
        Values::List {
            items: Box::new(ColumnBuilder::new(item, rows)),
            ends: Vec::with_capacity(rows),
            valid: Vec::with_capacity(rows),
            shapes: Vec::new(),
        }
    }
}

impl ColumnBuilder {
    /// An empty column with room for `rows`.
    pub fn new(ty: &SqlType, rows: usize) -> ColumnBuilder {
        ColumnBuilder { ty: ty.clone(), values: Values::new(ty, rows) }
    }

    /// Appends NULL.
    pub fn append_null(&mut self) {
        match &mut self.values {
            Values::Bool(values) => values.append_null(),
            Values::Int2(values) => values.append_null(),
            Values::Int4(values) => values.append_null(),
            Values::Int8(values) => values.append_null(),
            Values::Float4(values) => values.append_null(),
            Values::Float8(values) => values.append_null(),
            Values::Numeric(values) => values.push_null(),
            Values::Text(values) => values.append_null(),
            Values::Bytes(values) => values.append_null(),
            Values::Uuid(values) => values.append_null(),
            Values::Date(values) => values.append_null(),
            Values::Time(values) => values.append_null(),
            Values::Timestamp(values) => values.append_null(),
            Values::Interval(values) => values.append_null(),
            Values::Sparse(values, _) | Values::Bits(values, _) => values.append_null(),
            Values::Dense(values) => values.append_null(),
            Values::List { items, ends, valid, shapes } => {
                shapes.extend(matches!(self.ty, SqlType::MultiArray(_)).then(Vec::new));
                ends.push(items.len() as i32);
                valid.push(false);
            }
            Values::Record(values) => values.append_null(),
        }
    }

    /// Appends a value in text form. Invalid input fails with PostgreSQL's message and 22P02, 22003, 22007, 22008 or, for
    /// vectors, 22000. An error leaves the builder's rows unchanged.
    pub fn append_text(&mut self, text: &str, style: &InputStyle) -> Result<()> {
        match &mut self.values {
            Values::Bool(values) => values.append_value(parse_bool(text)?),
            Values::Int2(values) => {
                values.append_value(parse_int(text, "smallint", i16::MIN.into(), i16::MAX.into())? as i16);
            }
            Values::Int4(values) => {
                values.append_value(parse_int(text, "integer", i32::MIN.into(), i32::MAX.into())? as i32);
            }
            Values::Int8(values) => values.append_value(match &self.ty {
                SqlType::Int8 => parse_int(text, "bigint", i64::MIN, i64::MAX)?,
                SqlType::Enum(it) => parse_label(it, text)?,
                SqlType::Tid => parse_tid(text)?,
                SqlType::Money => money::parse(text)?,
                SqlType::Timetz(_) => datetime::parse_timetz(text, style)?.encode(),
                _ => parse_oid(text)?,
            }),
            Values::Float4(values) => values.append_value(canonical_float4(parse_float4(text)?)),
            Values::Float8(values) => values.append_value(canonical_float8(parse_float8(text)?)),
            Values::Numeric(values) => values.push(&text.parse()?)?,
            Values::Text(values) => match self.ty {
                SqlType::Json => {
                    json::check_json(text)?;
                    values.append_value(text);
                }
                SqlType::Jsonb => values.append_value(json::canonical_jsonb(text)?),
                SqlType::Jsonpath => values.append_value(super::jsonpath::normalize(text)?),
                _ => values.append_value(fitting_text(&self.ty, text)?),
            },
            Values::Bytes(values) => match self.ty {
                SqlType::Tsvector => append_carrier(values, |out| Vector::parse(text, out))?,
                SqlType::Tsquery => {
                    append_carrier(values, |out| Query::parse(text).map(|query| query.encode(out)))?
                }
                SqlType::Inet | SqlType::Cidr => {
                    values.append_value(network::parse(&self.ty, text)?.encode())
                }
                SqlType::Range(ref kind) => values.append_value(range::parse(kind, text, style)?.encode()),
                SqlType::Multirange(ref kind) => {
                    values.append_value(range::parse_several(kind, text, style)?.encode())
                }
                SqlType::Macaddr | SqlType::Macaddr8 => {
                    values.append_value(mac_address::parse(&self.ty, text)?)
                }
                SqlType::Geometry(shape) => values.append_value(geometry::parse(shape, text, parse_float8)?),
                SqlType::Hstore => values.append_value(hstore::parse(text)?.encode()),
                SqlType::Lsn => values.append_value(quiver_base::parse_lsn(text)?.to_be_bytes()),
                SqlType::Snapshot | SqlType::TxidSnapshot => {
                    values.append_value(Snapshot::parse(text)?.encode())
                }
                _ => values.append_value(parse_bytea(text)?),
            },
            Values::Uuid(values) => values.append_value(parse_uuid(text)?)?,
            Values::Date(values) => values.append_value(datetime::parse_date(text, style)?),
            Values::Time(values) => values.append_value(datetime::parse_time(text, style)?),
            Values::Timestamp(values) => values.append_value(match self.ty {
                SqlType::Timestamptz(_) => datetime::parse_timestamptz(text, style)?,
                _ => datetime::parse_timestamp(text, style)?,
            }),
            Values::Interval(values) => values.append_value(interval::parse_interval(
                text,
                self.ty.interval_fields(),
                style.spreads_sign,
            )?),
            Values::Sparse(values, dim) => values.append_value(parse_sparse(text, *dim)?),
            Values::Bits(values, length) => values.append_value(length.parse(text)?),
            Values::Dense(values) => values.append_text(text)?,
            Values::List { .. } => match self.ty {
                SqlType::Array(_) | SqlType::MultiArray(_) => {
                    self.append_items(|items| parse_array(text, items, style))?
                }
                _ => self.append_items(|items| {
                    text.split_ascii_whitespace().try_for_each(|item| items.append_text(item, style))?;
                    Ok(Vec::new())
                })?,
            },
            Values::Record(values) => values.append_text(text, style)?,
        }
        Ok(())
    }

    /// Appends a value in binary form; 22P03 and 08P01. After an error the builder holds the rows it had.
    pub fn append_binary(&mut self, bytes: &[u8]) -> Result<()> {
        match &mut self.values {
            Values::Bool(values) => values.append_value(word::<1>(bytes)?[0] != 0),
            Values::Int2(values) => values.append_value(i16::from_be_bytes(word(bytes)?)),
            Values::Int4(values) => values.append_value(i32::from_be_bytes(word(bytes)?)),
            Values::Int8(values) => values.append_value(match &self.ty {
                SqlType::Int8 | SqlType::Money => i64::from_be_bytes(word(bytes)?),
                SqlType::Enum(it) => parse_label(it, utf8(bytes)?)?,
                SqlType::Tid => word::<6>(bytes)?.into_iter().fold(0, |tid, byte| tid << 8 | i64::from(byte)),
                SqlType::Timetz(_) => datetime::read_timetz(bytes)?.encode(),
                _ => i64::from(u32::from_be_bytes(word(bytes)?)),
            }),
            Values::Float4(values) => values.append_value(canonical_float4(f32::from_be_bytes(word(bytes)?))),
            Values::Float8(values) => values.append_value(canonical_float8(f64::from_be_bytes(word(bytes)?))),
            Values::Numeric(values) => values.push(&read_numeric(bytes)?)?,
            Values::Text(_) if self.ty == SqlType::Char && bytes == [0] => self.append_text_bytes(&[])?,
            Values::Text(_) => self.append_text_bytes(bytes)?,
            Values::Bytes(values) => match self.ty {
                SqlType::Tsvector => append_carrier(values, |out| Vector::receive(bytes, out))?,
                SqlType::Tsquery => {
                    append_carrier(values, |out| Query::receive(bytes).map(|query| query.encode(out)))?
                }
                SqlType::Inet | SqlType::Cidr => {
                    values.append_value(network::receive(&self.ty, bytes)?.encode())
                }
                SqlType::Range(ref kind) => values.append_value(range::receive(kind, bytes)?.encode()),
                SqlType::Multirange(ref kind) => {
                    values.append_value(range::receive_several(kind, bytes)?.encode())
                }
                SqlType::Macaddr | SqlType::Macaddr8 => {
                    values.append_value(mac_address::receive(&self.ty, bytes)?)
                }
                SqlType::Geometry(shape) => values.append_value(geometry::receive(shape, bytes)?),
                SqlType::Hstore => values.append_value(hstore::receive(bytes)?.encode()),
                SqlType::Lsn => values.append_value(word::<8>(bytes)?),
                SqlType::Snapshot | SqlType::TxidSnapshot => {
                    values.append_value(Snapshot::decode(bytes)?.encode())
                }
                _ => values.append_value(bytes),
            },
            Values::Uuid(values) => values.append_value(word::<16>(bytes)?)?,
            Values::Date(values) => {
                let sent = i32::from_be_bytes(word(bytes)?);
                let days = sent.checked_add(POSTGRES_EPOCH_DAYS);
                let days = days.filter(|days| (FIRST_DAY..=LAST_DAY).contains(&i64::from(*days)));
                let days = if is_day(sent) { days } else { Some(sent) };
                values.append_value(days.ok_or_else(|| out_of_range("date"))?);
            }
            Values::Time(values) => {
                let time_us = i64::from_be_bytes(word(bytes)?);
                if !(0..=DAY_US).contains(&time_us) {
                    return Err(out_of_range("time"));
                }
                values.append_value(time_us);
            }
            Values::Timestamp(values) => {
                let sent = i64::from_be_bytes(word(bytes)?);
                let timestamp_us = sent.checked_add(POSTGRES_EPOCH_US);
                let timestamp_us = timestamp_us.filter(|us| *us >= FIRST_DAY * DAY_US);
                let timestamp_us = if is_instant(sent) { timestamp_us } else { Some(sent) };
                values.append_value(timestamp_us.ok_or_else(|| out_of_range("timestamp"))?);
            }
            Values::Interval(values) => {
                let mut reader = Reader::new(bytes);
                let (micros, days, months) = (reader.i64()?, reader.i32()?, reader.i32()?);
                reader.end()?;
                let value = interval::interval_value(months.into(), days.into(), micros);
                values.append_value(value.ok_or_else(|| out_of_range("interval"))?);
            }
            Values::Sparse(values, dim) => values.append_value(read_sparse(bytes, *dim)?),
            Values::Bits(values, length) => values.append_value(length.read(bytes)?),
            Values::Dense(values) => values.append_binary(bytes)?,
            Values::List { .. } => self.append_items(|items| read_array(bytes, items))?,
            Values::Record(values) => values.append_binary(bytes)?,
        }
        Ok(())
    }

    /// Appends text that need not be parsed: strings and the types carried by them.
    fn append_text_bytes(&mut self, bytes: &[u8]) -> Result<()> {
        let bytes = match (&self.ty, bytes) {
            (SqlType::Jsonb | SqlType::Jsonpath, [1, text @ ..]) => text,
            (ty @ (SqlType::Jsonb | SqlType::Jsonpath), [version, ..]) => {
                return Err(Error::internal(format!("unsupported {ty} version number {version}")));
            }
            (SqlType::Jsonb | SqlType::Jsonpath, []) => return Err(too_short()),
            _ => bytes,
        };
        self.append_text(utf8(bytes)?, &InputStyle::default())
    }

    /// Appends an array whose items `read` appends, and whose dimensions it returns.
    fn append_items(&mut self, read: impl FnOnce(&mut ColumnBuilder) -> Result<Vec<i32>>) -> Result<()> {
        let Values::List { items, ends, valid, shapes } = &mut self.values else {
            return Err(Error::internal("not an array column"));
        };
        let (before, is_multi) = (items.len(), matches!(self.ty, SqlType::MultiArray(_)));
        let fitting =
            |it: Vec<i32>| if is_multi || it.len() <= 1 { Ok(it) } else { Err(MultiArrays::refusal()) };
        let dimensions = read(items).and_then(fitting).inspect_err(|_| items.truncate(before))?;
        shapes.extend(is_multi.then_some(dimensions));
        ends.push(list_end(items.len())?);
        valid.push(true);
        Ok(())
    }

    /// Keeps the first rows: undoes the beginning of an array or a row that turned out to be malformed.
    pub(super) fn truncate(&mut self, rows: usize) {
        if self.len() > rows {
            let array = self.finish();
            // Only after an error, so that copying does not matter.
            for row in 0..rows {
                self.append_from(&array, row).unwrap_or_else(|_| self.append_null());
            }
        }
    }

    /// Appends a value of an array that has the builder's type.
    pub fn append_from(&mut self, array: &ArrayRef, row: usize) -> Result<()> {
        use crate::encode::{ColumnEncoder, OutputStyle};
        let (mut bytes, style) = (Vec::new(), OutputStyle::default());
        let encoder = ColumnEncoder::new(&self.ty, array, &style)?;
        if encoder.is_null(row) {
            self.append_null();
            return Ok(());
        }
        encoder.binary(row, &mut bytes)?;
        self.append_binary(&bytes)
    }

    /// The type of its values.
    pub fn ty(&self) -> &SqlType {
        &self.ty
    }

    /// Rows so far.
    pub fn len(&self) -> usize {
        match &self.values {
            Values::Bool(values) => values.len(),
            Values::Int2(values) => values.len(),
            Values::Int4(values) => values.len(),
            Values::Int8(values) => values.len(),
            Values::Float4(values) => values.len(),
            Values::Float8(values) => values.len(),
            Values::Numeric(values) => values.rows(),
            Values::Text(values) => values.len(),
            Values::Bytes(values) => values.len(),
            Values::Uuid(values) => values.len(),
            Values::Date(values) => values.len(),
            Values::Time(values) => values.len(),
            Values::Timestamp(values) => values.len(),
            Values::Interval(values) => values.len(),
            Values::Sparse(values, _) | Values::Bits(values, _) => values.len(),
            Values::Dense(values) => values.len(),
            Values::List { valid, .. } => valid.len(),
            Values::Record(values) => values.valid.len(),
        }
    }

    /// Whether there is no value yet.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The array, of type `ty.arrow_type()`; the builder is empty again.
    pub fn finish(&mut self) -> ArrayRef {
        rounded(self.finish_values(), &self.ty)
    }

    fn finish_values(&mut self) -> ArrayRef {
        match &mut self.values {
            Values::Bool(values) => Arc::new(values.finish()),
            Values::Int2(values) => Arc::new(values.finish()),
            Values::Int4(values) => Arc::new(values.finish()),
            Values::Int8(values) => Arc::new(values.finish()),
            Values::Float4(values) => Arc::new(values.finish()),
            Values::Float8(values) => Arc::new(values.finish()),
            Values::Numeric(values) => values.finish(),
            Values::Text(values) => Arc::new(values.finish()),
            Values::Bytes(values) => Arc::new(values.finish()),
            Values::Uuid(values) => Arc::new(values.finish()),
            Values::Date(values) => Arc::new(values.finish()),
            Values::Time(values) => Arc::new(values.finish()),
            Values::Timestamp(values) => Arc::new(values.finish()),
            Values::Interval(values) => Arc::new(values.finish()),
            Values::Sparse(values, _) | Values::Bits(values, _) => Arc::new(values.finish()),
            Values::Dense(values) => values.finish(&self.ty),
            Values::List { items, ends, valid, shapes } => {
                let field = Arc::new(items.ty.field("item", true));
                let lists = ListArray::new(field, offsets(ends), items.finish(), nulls(valid));
                match &self.ty {
                    SqlType::MultiArray(item) => MultiArrays::new(lists, shapes.drain(..))
                        .into_array(item)
                        .expect("the items were built with this type"),
                    _ => Arc::new(lists),
                }
            }
            Values::Record(values) => values.finish(&self.ty),
        }
    }
}

/// Appends the bytes that `write` produces, unless it fails.
fn append_carrier(values: &mut BinaryBuilder, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let mut carrier = Vec::new();
    write(&mut carrier)?;
    values.append_value(carrier);
    Ok(())
}

fn out_of_range(type_name: &str) -> Error {
    Error::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{type_name} out of range"))
}

/// Validates bytes as UTF-8. Fails with 22021, naming the invalid bytes, also for NUL, which PostgreSQL's text cannot hold.
pub fn utf8(bytes: &[u8]) -> Result<&str> {
    let invalid = |bytes: &[u8]| {
        let shown: Vec<String> = bytes.iter().map(|byte| format!("0x{byte:02x}")).collect();
        Error::new(
            SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" ")),
        )
    };
    match std::str::from_utf8(bytes) {
        Ok(_) if bytes.contains(&0) => Err(invalid(&[0])),
        Ok(text) => Ok(text),
        Err(error) => {
            // The message shows as many bytes as the leading byte announces.
            let rest = &bytes[error.valid_up_to()..];
            let length = match rest.first() {
                Some(0xc0..=0xdf) => 2,
                Some(0xe0..=0xef) => 3,
                Some(0xf0..=0xf7) => 4,
                _ => 1,
            };
            Err(invalid(&rest[..length.min(rest.len())]))
        }
    }
}

/// Fits text to the type's length. Excess spaces are dropped, and any other excess character fails with 22001.
pub(super) fn fitting_text<'a>(ty: &SqlType, text: &'a str) -> Result<std::borrow::Cow<'a, str>> {
    let (limit, pad) = match ty {
        SqlType::Name => return Ok(text[..text.floor_char_boundary(NAME_BYTES_MAX)].into()),
        SqlType::Char => return Ok(first_byte(text)),
        SqlType::Varchar(Some(n)) => (*n as usize, false),
        SqlType::Bpchar(Some(n)) => (*n as usize, true),
        _ => return Ok(text.into()),
    };
    if text.len() <= limit && !pad {
        return Ok(text.into());
    }
    match text.char_indices().nth(limit) {
        Some((end, _)) if text[end..].chars().all(|c| c == ' ') => Ok(text[..end].into()),
        Some(_) => {
            Err(Error::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, format!("value too long for type {ty}")))
        }
        None if pad => Ok(format!("{text}{}", " ".repeat(limit - text.chars().count())).into()),
        None => Ok(text.into()),
    }
}

/// The maximum length of a `name`. Longer text is truncated.
const NAME_BYTES_MAX: usize = 63;

/// Converts text to `"char"`, which keeps one byte. A byte outside ASCII is written in octal, as in `\\303`.
fn first_byte(text: &str) -> std::borrow::Cow<'_, str> {
    let written = match text.as_bytes() {
        [b'\\', digits @ ..]
            if digits.len() == 3 && digits.iter().all(|digit| (b'0'..=b'7').contains(digit)) =>
        {
            u8::from_str_radix(&text[1..], 8).ok()
        }
        _ => None,
    };
    match written.or(text.bytes().next()) {
        None | Some(0) => "".into(),
        Some(byte) if byte.is_ascii() => char::from(byte).to_string().into(),
        Some(byte) => format!("\\{byte:03o}").into(),
    }
}

fn parse_label(ty: &EnumType, text: &str) -> Result<i64> {
    ty.value(text).ok_or_else(|| {
        let message = format!("invalid input value for enum {}: \"{text}\"", ty.name);
        Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })
}

/// Reads `(block,offset)`.
fn parse_tid(text: &str) -> Result<i64> {
    let read = || {
        // PostgreSQL ignores what surrounds the parentheses, and DuckDB sends quotes there.
        let (block, offset) = text.split_once('(')?.1.split_once(')')?.0.split_once(',')?;
        Some(parse_oid(block).ok()? << 16 | i64::from(offset.trim_start().parse::<u16>().ok()?))
    };
    read().ok_or_else(|| {
        Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type tid: \"{text}\""),
        )
    })
}

/// An oid from digits.
pub(crate) fn parse_oid(text: &str) -> Result<i64> {
    // Negative numbers wrap, as in PostgreSQL.
    let value = parse_int(text, "oid", i32::MIN.into(), u32::MAX.into())?;
    Ok(if value < 0 { i64::from(value as i32 as u32) } else { value })
}

/// One value from its text form.
pub fn value_from_text(ty: &SqlType, text: &str, style: &InputStyle) -> Result<ScalarValue> {
    // Most parameters are integers, and creating a builder costs more than parsing one.
    match ty {
        SqlType::Int4 => {
            let value = parse_int(text, "integer", i32::MIN.into(), i32::MAX.into())?;
            return Ok(ScalarValue::Int32(Some(value as i32)));
        }
        SqlType::Int8 => return Ok(ScalarValue::Int64(Some(parse_int(text, "bigint", i64::MIN, i64::MAX)?))),
        _ => {}
    }
    let mut column = ColumnBuilder::new(ty, 1);
    column.append_text(text, style)?;
    crate::only_value(&column.finish()).map_err(crate::from_datafusion)
}

/// One value from its binary form.
pub fn value_from_binary(ty: &SqlType, bytes: &[u8]) -> Result<ScalarValue> {
    // The same fast path for integers. The builder reports values of the wrong length.
    match (ty, bytes.len()) {
        (SqlType::Int2, 2) => return Ok(ScalarValue::Int16(bytes.try_into().ok().map(i16::from_be_bytes))),
        (SqlType::Int4, 4) => return Ok(ScalarValue::Int32(bytes.try_into().ok().map(i32::from_be_bytes))),
        (SqlType::Int8, 8) => return Ok(ScalarValue::Int64(bytes.try_into().ok().map(i64::from_be_bytes))),
        _ => {}
    }
    let mut column = ColumnBuilder::new(ty, 1);
    column.append_binary(bytes)?;
    crate::only_value(&column.finish()).map_err(crate::from_datafusion)
}
