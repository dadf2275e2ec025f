//! The compact encoding of rows in the log: the id and type of each column, followed by the values of each column in turn. For a
//! few rows it takes a tenth of the bytes and time of an Arrow IPC stream, whose schema would be longer than the rows.

use crate::columns::few_rows::{self, fixed_bytes, fixed_width};
use crate::columns::{batch_of, column_id};
use crate::frame::Reader;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::{DataType, Field, IntervalUnit, Schema, SchemaRef, TimeUnit};
use arrow::record_batch::RecordBatch;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{Error, FIELD_ID_KEY, Result, SqlType};
use std::sync::{Arc, LazyLock};

/// The bytes that describe a column: its id, its type number and the type's parameter.
const COLUMN_BYTES: usize = 2 + 1 + 4;

/// The number of a type, and its length or its precision and scale. The numbers are stored in the log, so never reuse one.
/// Returns `None` for types that are encoded as Arrow IPC.
fn type_number(ty: &DataType) -> Option<(u8, u32)> {
    let digits = |precision: u8, scale: i8| u32::from(precision) << 8 | u32::from(scale.cast_unsigned());
    Some(match ty {
        DataType::Boolean => (1, 0),
        DataType::Int16 => (2, 0),
        DataType::Int32 => (3, 0),
        DataType::Int64 => (4, 0),
        DataType::Float32 => (5, 0),
        DataType::Float64 => (6, 0),
        DataType::Date32 => (7, 0),
        DataType::Time64(TimeUnit::Microsecond) => (8, 0),
        DataType::Timestamp(TimeUnit::Microsecond, None) => (9, 0),
        DataType::Timestamp(TimeUnit::Microsecond, Some(zone)) if **zone == *"+00:00" => (10, 0),
        DataType::Interval(IntervalUnit::MonthDayNano) => (11, 0),
        DataType::Utf8 => (12, 0),
        DataType::Binary => (13, 0),
        DataType::FixedSizeBinary(width) => (14, u32::try_from(*width).ok()?),
        DataType::Decimal128(precision, scale) => (15, digits(*precision, *scale)),
        DataType::Decimal256(precision, scale) => (16, digits(*precision, *scale)),
        // Only the item field that `SqlType` gives to vectors qualifies, because Arrow treats items with another name as another
        // type.
        DataType::FixedSizeList(item, length)
            if item.name() == "item" && item.is_nullable() && item.metadata().is_empty() =>
        {
            let number = match item.data_type() {
                DataType::Float32 => 17,
                DataType::Float16 => 18,
                _ => return None,
            };
            (number, u32::from(u16::try_from(*length).ok()?))
        }
        _ => return None,
    })
}

/// The type that [`type_number`] gives these numbers.
fn type_of(number: u8, detail: u32) -> Option<DataType> {
    let [scale, precision, ..] = detail.to_le_bytes();
    let length = || u16::try_from(detail).ok();
    Some(match number {
        1 => DataType::Boolean,
        2 => DataType::Int16,
        3 => DataType::Int32,
        4 => DataType::Int64,
        5 => DataType::Float32,
        6 => DataType::Float64,
        7 => DataType::Date32,
        8 => DataType::Time64(TimeUnit::Microsecond),
        9 => DataType::Timestamp(TimeUnit::Microsecond, None),
        10 => DataType::Timestamp(TimeUnit::Microsecond, Some("+00:00".into())),
        11 => DataType::Interval(IntervalUnit::MonthDayNano),
        12 => DataType::Utf8,
        13 => DataType::Binary,
        14 => DataType::FixedSizeBinary(i32::try_from(detail).ok()?),
        15 => DataType::Decimal128(precision, scale.cast_signed()),
        16 => DataType::Decimal256(precision, scale.cast_signed()),
        17 => SqlType::Vector(Some(length()?)).arrow_type(),
        18 => SqlType::Halfvec(Some(length()?)).arrow_type(),
        _ => return None,
    })
}

/// Whether a batch can be written in this encoding.
pub(crate) fn fits(batch: &RecordBatch) -> bool {
    let mut columns = batch.schema_ref().fields().iter().zip(batch.columns());
    columns.all(|(field, values)| {
        // The encoding cannot represent NULL items, except within a vector that is NULL as a whole.
        let has_items = values.as_fixed_size_list_opt().is_none_or(|lists| {
            lists.values().null_count() <= lists.null_count() * lists.value_length() as usize
        });
        has_items && column_id(field).is_some() && type_number(field.data_type()).is_some()
    })
}

/// Appends a batch that [`fits`] accepts.
pub(crate) fn put_rows(out: &mut Vec<u8>, batch: &RecordBatch) -> Result<()> {
    let unfit = || Error::internal("a column type cannot be encoded in the log");
    out.extend_from_slice(&(batch.num_columns() as u32).to_le_bytes());
    for field in batch.schema_ref().fields() {
        let (number, detail) = type_number(field.data_type()).ok_or_else(unfit)?;
        out.extend_from_slice(&column_id(field).ok_or_else(unfit)?.0.to_le_bytes());
        out.push(number);
        out.extend_from_slice(&detail.to_le_bytes());
    }
    for column in batch.columns() {
        match column.nulls().filter(|nulls| nulls.null_count() > 0) {
            None => out.push(0),
            Some(nulls) => {
                out.push(1);
                out.extend_from_slice(&nulls.inner().sliced());
            }
        }
        put_values(out, column)?;
    }
    Ok(())
}

fn put_values(out: &mut Vec<u8>, column: &ArrayRef) -> Result<()> {
    if let Some(values) = column.as_boolean_opt() {
        out.extend_from_slice(&values.values().sliced());
        return Ok(());
    }
    let (offsets, bytes) = match column.data_type() {
        DataType::Utf8 => {
            let texts = column.as_string::<i32>();
            (texts.value_offsets(), texts.value_data())
        }
        DataType::Binary => {
            let values = column.as_binary::<i32>();
            (values.value_offsets(), values.value_data())
        }
        ty => {
            let bytes =
                fixed_bytes(column).ok_or_else(|| Error::internal(format!("{ty} has no fixed length")))?;
            out.extend_from_slice(bytes);
            return Ok(());
        }
    };
    let (first, last) = (offsets[0], offsets[column.len()]);
    for end in &offsets[1..] {
        out.extend_from_slice(&(end - first).to_le_bytes());
    }
    out.extend_from_slice(&bytes[first as usize..last as usize]);
    Ok(())
}

/// Reads a batch of `rows` rows that [`put_rows`] has written.
pub(crate) fn take_rows(reader: &mut Reader<'_>, rows: usize) -> Result<RecordBatch> {
    let columns = reader.u32()? as usize;
    let schema = schema_of(reader.bytes(columns.saturating_mul(COLUMN_BYTES))?)?;
    let column = |field: &Arc<Field>| take_column(reader, field.data_type(), rows);
    let columns = schema.fields().iter().map(column).collect::<Result<_>>()?;
    batch_of(schema.clone(), columns, rows)
}

fn take_column(reader: &mut Reader<'_>, ty: &DataType, rows: usize) -> Result<ArrayRef> {
    let nulls = match reader.bytes(1)? {
        [0] => None,
        _ => Some(NullBuffer::new(bits(reader, rows)?)),
    };
    match ty {
        DataType::Utf8 | DataType::Binary => {
            let (ends, bytes) = take_texts(reader, rows)?;
            few_rows::of_texts(ty, ends, bytes, nulls)
                .ok_or_else(|| Error::corrupt("row batch: invalid text data"))
        }
        DataType::Boolean => Ok(Arc::new(BooleanArray::new(bits(reader, rows)?, nulls))),
        ty => {
            let invalid = || Error::corrupt(format!("row batch: {ty}"));
            let bytes = reader.bytes(rows.saturating_mul(fixed_width(ty).ok_or_else(invalid)?))?;
            few_rows::of_bytes(ty, Buffer::from(bytes), nulls).ok_or_else(invalid)
        }
    }
}

/// Reads the offsets and the bytes of a column of texts.
fn take_texts<'a>(reader: &mut Reader<'a>, rows: usize) -> Result<(Vec<i32>, &'a [u8])> {
    let ends = reader.bytes(rows.saturating_mul(size_of::<i32>()))?;
    let ends = ends.as_chunks::<4>().0.iter().map(|end| i32::from_le_bytes(*end));
    let ends: Vec<i32> = std::iter::once(0).chain(ends).collect();
    let bytes = usize::try_from(ends[rows]).unwrap_or(usize::MAX);
    Ok((ends, reader.bytes(bytes)?))
}

fn bits(reader: &mut Reader<'_>, rows: usize) -> Result<BooleanBuffer> {
    Ok(BooleanBuffer::new(Buffer::from(reader.bytes(rows.div_ceil(8))?), 0, rows))
}

/// The number of decoded schemas that are cached.
const SCHEMAS_MAX: usize = 1_024;

/// All threads share the schemas, because any session's thread may apply an entry. The chunks of a table then have the same
/// schema object, and need not compare their fields before they are merged.
static SCHEMAS: LazyLock<Mutex<HashMap<Box<[u8]>, SchemaRef>>> = LazyLock::new(Mutex::default);

fn schema_of(description: &[u8]) -> Result<SchemaRef> {
    let mut known = SCHEMAS.lock();
    if let Some(schema) = known.get(description) {
        return Ok(schema.clone());
    }
    let field = |column: &[u8; COLUMN_BYTES]| {
        let [low, high, number, detail @ ..] = *column;
        let ty = type_of(number, u32::from_le_bytes(detail));
        let ty = ty.ok_or_else(|| Error::unsupported(format!("a column of type {number} in the log")))?;
        let id = u16::from_le_bytes([low, high]).to_string();
        Ok(Field::new(&id, ty, true).with_metadata([(FIELD_ID_KEY.to_owned(), id)].into()))
    };
    let fields = description.as_chunks().0.iter().map(field).collect::<Result<Vec<_>>>()?;
    let schema = Arc::new(Schema::new(fields));
    if known.len() >= SCHEMAS_MAX {
        known.clear();
    }
    known.insert(description.into(), schema.clone());
    Ok(schema)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::frame::Format;
    use crate::testing::column;
    use arrow::array::{
        BinaryArray, Decimal128Array, FixedSizeBinaryArray, FixedSizeListArray, Float16Array, Int32Array,
        Int64Array, IntervalMonthDayNanoArray, StringArray, TimestampMicrosecondArray, new_null_array,
    };
    use arrow::compute::concat;
    use arrow::datatypes::{Float32Type, IntervalMonthDayNano};
    use quiver_base::ColumnId;

    const FORMAT: Format = Format { magic: *b"TEST", version: 1, name: "test" };

    fn columns() -> Vec<(SqlType, ArrayRef)> {
        let vectors = [Some(vec![Some(1.5), Some(-2.0)]), None, Some(vec![Some(0.0), Some(f32::MAX)])];
        let halves: ArrayRef =
            Arc::new(Float16Array::from_iter_values([1.0, 2.0, 3.0].map(half::f16::from_f32)));
        let DataType::FixedSizeList(item, _) = SqlType::Halfvec(Some(1)).arrow_type() else { unreachable!() };
        let interval = IntervalMonthDayNano::new(1, -2, 3);
        vec![
            (SqlType::Bool, Arc::new(BooleanArray::from(vec![Some(true), None, Some(false)]))),
            (SqlType::Int4, Arc::new(Int32Array::from(vec![None, Some(i32::MIN), Some(7)]))),
            (SqlType::Int8, Arc::new(Int64Array::from(vec![i64::MAX, 0, -1]))),
            (SqlType::Text, Arc::new(StringArray::from(vec![Some("é"), None, Some("")]))),
            (SqlType::Bytea, Arc::new(BinaryArray::from(vec![b"\0\xff".as_slice(), b"", b"abc"]))),
            (
                SqlType::Uuid,
                Arc::new(
                    FixedSizeBinaryArray::try_from_iter([[1; 16], [2; 16], [3; 16]].into_iter()).unwrap(),
                ),
            ),
            (SqlType::Interval(None), Arc::new(IntervalMonthDayNanoArray::from(vec![interval; 3]))),
            (
                SqlType::Timestamptz(None),
                Arc::new(TimestampMicrosecondArray::from(vec![1, 2, 3]).with_timezone("+00:00")),
            ),
            (
                SqlType::Numeric(Some((9, 2))),
                Arc::new(Decimal128Array::from(vec![-123, 4, 5]).with_precision_and_scale(9, 2).unwrap()),
            ),
            (
                SqlType::Vector(Some(2)),
                Arc::new(FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>(vectors, 2)),
            ),
            (SqlType::Halfvec(Some(1)), Arc::new(FixedSizeListArray::new(item, 1, halves, None))),
        ]
    }

    #[test]
    fn values_of_all_types_come_back_from_any_part_of_an_array() {
        let columns = columns();
        let fields = columns.iter().zip(1_u16..).map(|((ty, _), id)| column(ColumnId(id), "c", ty).field);
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let arrays = columns.iter().map(|(ty, values)| {
            let none = new_null_array(&ty.arrow_type(), 2);
            concat(&[values.as_ref(), none.as_ref()]).unwrap()
        });
        let whole = RecordBatch::try_new(schema.clone(), arrays.collect()).unwrap();
        for (from, rows) in [(0, 5), (0, 1), (1, 2), (2, 1), (3, 2), (5, 0)] {
            let part = whole.slice(from, rows);
            assert!(fits(&part), "{from}");
            let mut bytes = FORMAT.start();
            put_rows(&mut bytes, &part).unwrap();
            let frame = FORMAT.finish(bytes);
            let mut reader = FORMAT.open(&frame).unwrap();
            let back = take_rows(&mut reader, rows).unwrap();
            reader.end().unwrap();
            assert_eq!(back.columns(), part.columns(), "{rows} rows from {from}");
            let ids = |batch: &RecordBatch| crate::columns::column_ids(batch.schema_ref());
            assert_eq!(ids(&back), ids(&part));
        }
    }

    #[test]
    fn lists_of_any_length_go_another_way() {
        let ty = SqlType::Array(Box::new(SqlType::Int4));
        let schema = Schema::new(vec![column(ColumnId(1), "a", &ty).field]);
        let batch =
            RecordBatch::try_new(Arc::new(schema), vec![new_null_array(&ty.arrow_type(), 1)]).unwrap();
        assert!(!fits(&batch));
    }
}
