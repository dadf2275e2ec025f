//! Encodes the values of one Arrow column into an output buffer, one at a time.

use super::float::put_rounded;
use super::scalar::*;
use super::styles::{DateStyle, IntervalStyle};
use super::vector::Floats;
use super::{binary, list, range, record, vector};
use crate::calendar::Zone;
use crate::snapshot::Snapshot;
use crate::{geometry, network};
use arrow::array::*;
use arrow::datatypes::{DataType, TimeUnit};
use quiver_base::numeric::{Numerics, convert};
use quiver_base::{
    Error, Hstore, MultiArrays, Network, Result, SqlType, ZonedTime, lsn_of_bytes, mac_address_text,
    money_text, show_lsn,
};
use quiver_text::{Query, Vector};
use std::fmt;
use std::io::Write;
use std::sync::Arc;

/// Names behind oids, for regclass, regproc and regnamespace values.
pub trait ObjectNames: fmt::Debug + Send + Sync {
    /// The name as PostgreSQL prints it: quoted if necessary, and qualified if its schema is not in the search path. For `None`,
    /// the oid is printed as a number.
    fn name(&self, ty: &SqlType, oid: i64) -> Option<String>;
}

/// How values print.
#[derive(Clone, Debug)]
pub struct OutputStyle {
    /// The zone that timestamptz is shown in.
    pub time_zone: Zone,
    /// The setting DateStyle.
    pub dates: DateStyle,
    /// The setting IntervalStyle.
    pub intervals: IntervalStyle,
    /// Whether bytea_output is `escape`, as opposed to `hex`.
    pub escape_bytea: bool,
    /// Floats are rounded to this many digits less than their type is sure of. `None` means the shortest exact form.
    pub fewer_float_digits: Option<u32>,
    /// Names behind oids.
    pub names: Option<Arc<dyn ObjectNames>>,
}

impl Default for OutputStyle {
    fn default() -> Self {
        OutputStyle {
            time_zone: Zone::UTC,
            dates: DateStyle::Iso,
            intervals: IntervalStyle::Postgres,
            escape_bytea: false,
            fewer_float_digits: None,
            names: None,
        }
    }
}

impl OutputStyle {
    /// This style with dates and intervals that every session reads back as the same values. A zone's abbreviation can be
    /// ambiguous.
    pub fn portable(self) -> OutputStyle {
        OutputStyle { dates: DateStyle::Iso, intervals: IntervalStyle::Postgres, ..self }
    }
}

/// A column about to be sent.
#[derive(Debug)]
pub struct ColumnEncoder {
    pub(super) ty: SqlType,
    array: ArrayRef,
    pub(super) source: Source,
    style: OutputStyle,
}

/// The array, downcast once.
#[derive(Debug)]
pub(super) enum Source {
    Null,
    Bool(BooleanArray),
    Int2(Int16Array),
    Int4(Int32Array),
    Int8(Int64Array),
    Float4(Float32Array),
    Float8(Float64Array),
    Numeric(Numerics),
    Text(StringArray),
    Bytes(BinaryArray),
    Fixed(FixedSizeBinaryArray),
    Date(Date32Array),
    Time(Time64MicrosecondArray),
    Timestamp(TimestampMicrosecondArray),
    Interval(IntervalMonthDayNanoArray),
    /// Flat values and the dimension.
    Dense(Floats, usize),
    DenseList(ListArray, Floats),
    List(ListArray, Box<ColumnEncoder>),
    MultiArray(Box<MultiArrays>, Box<ColumnEncoder>),
    /// The fields.
    Record(Vec<ColumnEncoder>),
}

impl ColumnEncoder {
    /// Fails if the array cannot carry the type.
    pub fn new(ty: &SqlType, array: &ArrayRef, style: &OutputStyle) -> Result<ColumnEncoder> {
        let source = match source_of(ty, array, style)? {
            Some(source) => source,
            // Some functions of the engine return an unusual Arrow type, which is converted to the usual one.
            None => {
                let usual = convert(array, &ty.arrow_type())?;
                source_of(ty, &usual, style)?
                    .ok_or_else(|| Error::internal(format!("{} does not carry {ty}", array.data_type())))?
            }
        };
        Ok(ColumnEncoder { ty: ty.clone(), array: array.clone(), source, style: style.clone() })
    }

    /// Whether the value is NULL.
    pub fn is_null(&self, row: usize) -> bool {
        matches!(self.source, Source::Null) || self.array.is_null(row)
    }

    /// Appends the text form of a value that is not NULL.
    pub fn text(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        match &self.source {
            Source::Null => {}
            Source::Bool(array) => out.push(if array.value(row) { b't' } else { b'f' }),
            Source::Int2(array) => put_int(i64::from(array.value(row)), out),
            Source::Int4(array) => put_int(i64::from(array.value(row)), out),
            Source::Int8(array) => self.put_int8(array.value(row), out),
            Source::Float4(array) => match self.style.fewer_float_digits {
                Some(fewer) => put_rounded(array.value(row).into(), f32::DIGITS.saturating_sub(fewer), out),
                None => put_float4(array.value(row), out),
            },
            Source::Float8(array) => self.put_double(array.value(row), out),
            Source::Numeric(values) => {
                write!(out, "{}", values.get(row).unwrap_or_default()).expect(VEC_WRITES)
            }
            Source::Text(array) => out.extend_from_slice(array.value(row).as_bytes()),
            Source::Bytes(array) => match self.ty {
                SqlType::Sparsevec(_) => vector::put_sparse(array.value(row), out)?,
                SqlType::Bit(_) | SqlType::Varbit(_) => vector::put_bits(array.value(row), out)?,
                SqlType::Tsvector => write!(out, "{}", Vector::new(array.value(row))).expect(VEC_WRITES),
                SqlType::Tsquery => write!(out, "{}", Query::decode(array.value(row))?).expect(VEC_WRITES),
                SqlType::Inet | SqlType::Cidr => {
                    out.extend(Network::decode(array.value(row))?.text(self.ty == SqlType::Cidr).bytes())
                }
                SqlType::Range(ref kind) => range::text(kind, array.value(row), &self.style, out)?,
                SqlType::Multirange(ref kind) => {
                    range::text_of_several(kind, array.value(row), &self.style, out)?
                }
                SqlType::Macaddr | SqlType::Macaddr8 => {
                    out.extend(mac_address_text(array.value(row)).bytes())
                }
                SqlType::Geometry(shape) => {
                    geometry::put_text(shape, array.value(row), |it, out| self.put_double(it, out), out)?
                }
                SqlType::Hstore => write!(out, "{}", Hstore::decode(array.value(row))?).expect(VEC_WRITES),
                SqlType::Lsn => out.extend(show_lsn(lsn_of_bytes(array.value(row))).bytes()),
                SqlType::Snapshot | SqlType::TxidSnapshot => {
                    write!(out, "{}", Snapshot::decode(array.value(row))?).expect(VEC_WRITES)
                }
                _ => self.put_bytes(array.value(row), out),
            },
            Source::Fixed(array) if self.ty == SqlType::Uuid => put_uuid(array.value(row), out),
            Source::Fixed(array) => self.put_bytes(array.value(row), out),
            Source::Date(array) => self.style.dates.put_date(array.value(row), out),
            Source::Time(array) => put_time(array.value(row), out),
            Source::Timestamp(array) => {
                let zone = matches!(self.ty, SqlType::Timestamptz(_)).then_some(self.style.time_zone);
                self.style.dates.put_timestamp(array.value(row), zone, out)
            }
            Source::Interval(array) => {
                let value = array.value(row);
                self.style.intervals.put(value.months, value.days, value.nanoseconds / 1_000, out);
            }
            Source::Dense(floats, dim) => floats.text(row * dim..(row + 1) * dim, out),
            Source::DenseList(array, floats) => floats.text(list::range(array, row), out),
            Source::List(array, items) => list::text(&self.ty, array, items, row, out)?,
            Source::MultiArray(arrays, items) => {
                list::nested_text(arrays.dimensions(row), arrays.places(row), items, out)?
            }
            Source::Record(fields) => record::text(fields, row, out)?,
        }
        Ok(())
    }

    /// Appends the binary form (without length word) of a value that is not NULL.
    pub fn binary(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        match &self.source {
            Source::Null => {}
            Source::Bool(array) => out.push(u8::from(array.value(row))),
            Source::Int2(array) => out.extend_from_slice(&array.value(row).to_be_bytes()),
            Source::Int4(array) => out.extend_from_slice(&array.value(row).to_be_bytes()),
            Source::Int8(array) if matches!(self.ty, SqlType::Int8 | SqlType::Money) => {
                out.extend_from_slice(&array.value(row).to_be_bytes());
            }
            Source::Int8(array) if matches!(self.ty, SqlType::Enum(_)) => {
                self.put_int8(array.value(row), out)
            }
            Source::Int8(array) if self.ty == SqlType::Tid => {
                out.extend(&array.value(row).to_be_bytes()[2..])
            }
            Source::Int8(array) if matches!(self.ty, SqlType::Timetz(_)) => {
                binary::put_timetz(ZonedTime::decode(array.value(row)), out)
            }
            // oids: four bytes.
            Source::Int8(array) => out.extend_from_slice(&(array.value(row) as u32).to_be_bytes()),
            Source::Float4(array) => out.extend_from_slice(&array.value(row).to_be_bytes()),
            Source::Float8(array) => out.extend_from_slice(&array.value(row).to_be_bytes()),
            Source::Numeric(values) => binary::put_numeric(&values.get(row).unwrap_or_default(), out),
            // Always one byte: an empty one is zero.
            Source::Text(array) if self.ty == SqlType::Char && array.value(row).is_empty() => out.push(0),
            Source::Text(array) => {
                if matches!(self.ty, SqlType::Jsonb | SqlType::Jsonpath) {
                    out.push(1);
                }
                out.extend_from_slice(array.value(row).as_bytes());
            }
            Source::Bytes(array) => match self.ty {
                SqlType::Sparsevec(_) => vector::send_sparse(array.value(row), out)?,
                SqlType::Bit(_) | SqlType::Varbit(_) => vector::send_bits(array.value(row), out)?,
                SqlType::Tsvector => Vector::new(array.value(row)).send(out),
                SqlType::Tsquery => Query::decode(array.value(row))?.send(out),
                SqlType::Inet | SqlType::Cidr => {
                    network::send(&self.ty, Network::decode(array.value(row))?, out)
                }
                SqlType::Range(ref kind) => range::binary(kind, array.value(row), out)?,
                SqlType::Multirange(ref kind) => range::binary_of_several(kind, array.value(row), out)?,
                SqlType::Hstore => binary::put_hstore(&Hstore::decode(array.value(row))?, out),
                _ => out.extend_from_slice(array.value(row)),
            },
            Source::Fixed(array) => out.extend_from_slice(array.value(row)),
            Source::Date(array) => binary::put_date(array.value(row), out),
            Source::Time(array) => out.extend_from_slice(&array.value(row).to_be_bytes()),
            Source::Timestamp(array) => binary::put_timestamp(array.value(row), out),
            Source::Interval(array) => binary::put_interval(array.value(row), out),
            Source::Dense(floats, dim) => floats.binary(row * dim..(row + 1) * dim, out),
            Source::DenseList(array, floats) => floats.binary(list::range(array, row), out),
            Source::List(array, items) => list::binary(&self.ty, array, items, row, out)?,
            Source::MultiArray(arrays, items) => {
                list::nested_binary(arrays.dimensions(row), arrays.places(row), items, out)?
            }
            Source::Record(fields) => record::binary(fields, row, out)?,
        }
        Ok(())
    }

    fn put_double(&self, value: f64, out: &mut Vec<u8>) {
        match self.style.fewer_float_digits {
            Some(fewer) => put_rounded(value, f64::DIGITS.saturating_sub(fewer), out),
            None => put_float8(value, out),
        }
    }

    fn put_bytes(&self, bytes: &[u8], out: &mut Vec<u8>) {
        if self.style.escape_bytea { put_bytea_escape(bytes, out) } else { put_bytea(bytes, out) }
    }

    fn put_int8(&self, value: i64, out: &mut Vec<u8>) {
        let name = match &self.ty {
            SqlType::Int8 | SqlType::Oid => None,
            SqlType::Enum(it) => it.label(value).map(str::to_owned),
            SqlType::Money => Some(money_text(value)),
            SqlType::Tid => Some(format!("({},{})", value >> 16, value & 0xffff)),
            SqlType::Timetz(_) => Some(ZonedTime::decode(value).to_string()),
            // Oid 0 stands for no object.
            _ if value == 0 => Some("-".to_owned()),
            _ => self.style.names.as_ref().and_then(|names| names.name(&self.ty, value)),
        };
        match name {
            Some(name) => out.extend_from_slice(name.as_bytes()),
            None => put_int(value, out),
        }
    }
}

/// `None`: the array is not of the Arrow type that usually carries `ty`.
fn source_of(ty: &SqlType, array: &ArrayRef, style: &OutputStyle) -> Result<Option<Source>> {
    let source = match array.data_type() {
        DataType::Null => Source::Null,
        DataType::Boolean => Source::Bool(array.as_boolean().clone()),
        DataType::Int16 => Source::Int2(array.as_primitive().clone()),
        DataType::Int32 => Source::Int4(array.as_primitive().clone()),
        DataType::Int64 => Source::Int8(array.as_primitive().clone()),
        DataType::Float32 => Source::Float4(array.as_primitive().clone()),
        DataType::Float64 => Source::Float8(array.as_primitive().clone()),
        DataType::Decimal128(..) | DataType::Decimal256(..) | DataType::LargeBinary => {
            Source::Numeric(Numerics::new(array)?)
        }
        DataType::Utf8 => Source::Text(array.as_string().clone()),
        DataType::Binary => Source::Bytes(array.as_binary().clone()),
        DataType::FixedSizeBinary(_) => Source::Fixed(array.as_fixed_size_binary().clone()),
        DataType::Date32 => Source::Date(array.as_primitive().clone()),
        DataType::Time64(TimeUnit::Microsecond) => Source::Time(array.as_primitive().clone()),
        DataType::Timestamp(TimeUnit::Microsecond, _) => Source::Timestamp(array.as_primitive().clone()),
        DataType::Interval(arrow::datatypes::IntervalUnit::MonthDayNano) => {
            Source::Interval(array.as_primitive().clone())
        }
        DataType::FixedSizeList(_, dim) => {
            let list = array.as_fixed_size_list();
            let Some(floats) = Floats::of(list.values()) else { return Ok(None) };
            // A sliced list has sliced values, so row r begins at r * dim.
            Source::Dense(floats, *dim as usize)
        }
        DataType::List(_) => {
            let list = array.as_list::<i32>();
            match ty {
                SqlType::Vector(_) | SqlType::Halfvec(_) => {
                    let Some(floats) = Floats::of(list.values()) else { return Ok(None) };
                    Source::DenseList(list.clone(), floats)
                }
                _ => {
                    let items = ColumnEncoder::new(&list::item_type(ty)?, list.values(), style)?;
                    Source::List(list.clone(), Box::new(items))
                }
            }
        }
        DataType::Struct(_) if let SqlType::MultiArray(item) = ty => {
            let arrays = MultiArrays::of(array, ty)?;
            let items = ColumnEncoder::new(item, arrays.values(), style)?;
            Source::MultiArray(Box::new(arrays), Box::new(items))
        }
        DataType::Struct(_) => {
            let SqlType::Record(record) = ty else { return Ok(None) };
            let columns = array.as_struct().columns().iter().zip(&record.fields);
            let fields = columns.map(|(column, (_, ty))| ColumnEncoder::new(ty, column, style));
            Source::Record(fields.collect::<Result<_>>()?)
        }
        _ => return Ok(None),
    };
    let usual = match (&source, ty) {
        (Source::Null | Source::Fixed(_) | Source::Record(_) | Source::MultiArray(..), _) => true,
        (Source::Numeric(_), SqlType::Numeric(_)) => true,
        (Source::List(..), SqlType::Array(_) | SqlType::Int2Vector | SqlType::OidVector) => true,
        (Source::Dense(floats, _) | Source::DenseList(_, floats), ty) => floats.carry(ty),
        _ => *array.data_type() == ty.arrow_type(),
    };
    Ok(usual.then_some(source))
}
