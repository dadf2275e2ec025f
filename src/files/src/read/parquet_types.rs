//! Reads the two Parquet types whose values the library would change: INT96 timestamps, which overflow as nanoseconds, and
//! intervals, which lose their months.

use arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray};
use arrow::datatypes::{DataType, FieldRef, IntervalMonthDayNano, Schema, TimeUnit};
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::basic::{ConvertedType, Type as PhysicalType};
use parquet::errors::Result;
use parquet::file::metadata::{FileMetaData, ParquetMetaData};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use std::sync::Arc;

/// Months, days and milliseconds have four bytes each.
const INTERVAL_BYTES: i32 = 12;

/// The positions of the columns that are intervals, and of those that contain some.
pub(super) fn interval_columns(stored: &SchemaDescriptor) -> (Vec<usize>, Vec<usize>) {
    let leaves = (0..stored.num_columns()).filter(|at| is_interval(stored.column(*at).self_type()));
    let roots = leaves.map(|leaf| stored.get_column_root_idx(leaf));
    roots.partition(|root| is_interval(&stored.root_schema().get_fields()[*root]))
}

fn is_interval(ty: &Type) -> bool {
    ty.is_primitive() && ty.get_basic_info().converted_type() == ConvertedType::INTERVAL
}

/// The metadata by which the library returns intervals as bytes, and INT96 as microseconds.
pub(super) fn with_exact_types(mut metadata: ArrowReaderMetadata) -> Result<ArrowReaderMetadata> {
    if !interval_columns(metadata.parquet_schema()).0.is_empty() {
        metadata = ArrowReaderMetadata::try_new(without_intervals(metadata.metadata())?, Default::default())?;
    }
    let leaves = metadata.parquet_schema().columns().iter();
    let mut are_int96 = leaves.map(|leaf| leaf.physical_type() == PhysicalType::INT96);
    if !are_int96.clone().any(|is_int96| is_int96) {
        return Ok(metadata);
    }
    let schema = metadata.schema();
    let fields: Vec<_> = schema.fields().iter().map(|field| in_microseconds(field, &mut are_int96)).collect();
    let schema = Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()));
    ArrowReaderMetadata::try_new(metadata.metadata().clone(), ArrowReaderOptions::new().with_schema(schema))
}

fn without_intervals(metadata: &ParquetMetaData) -> Result<Arc<ParquetMetaData>> {
    let file = metadata.file_metadata();
    let plain = |column: &TypePtr| match is_interval(column) {
        true => Type::primitive_type_builder(column.name(), PhysicalType::FIXED_LEN_BYTE_ARRAY)
            .with_repetition(column.get_basic_info().repetition())
            .with_length(INTERVAL_BYTES)
            .build()
            .map(Arc::new),
        false => Ok(column.clone()),
    };
    let columns = file.schema().get_fields().iter().map(plain).collect::<Result<_>>()?;
    let root = Type::group_type_builder(file.schema().name()).with_fields(columns).build()?;
    let file = FileMetaData::new(
        file.version(),
        file.num_rows(),
        file.created_by().map(str::to_owned),
        file.key_value_metadata().cloned(),
        Arc::new(SchemaDescriptor::new(Arc::new(root))),
        file.column_orders().cloned(),
    );
    Ok(Arc::new(ParquetMetaData::new(file, metadata.row_groups().to_vec())))
}

/// `are_int96` has one item for each leaf, in the order of the schema.
fn in_microseconds(field: &FieldRef, are_int96: &mut dyn Iterator<Item = bool>) -> FieldRef {
    let ty = match field.data_type() {
        DataType::List(item) => DataType::List(in_microseconds(item, are_int96)),
        DataType::LargeList(item) => DataType::LargeList(in_microseconds(item, are_int96)),
        DataType::ListView(item) => DataType::ListView(in_microseconds(item, are_int96)),
        DataType::LargeListView(item) => DataType::LargeListView(in_microseconds(item, are_int96)),
        DataType::FixedSizeList(item, size) => {
            DataType::FixedSizeList(in_microseconds(item, are_int96), *size)
        }
        DataType::Map(entries, is_sorted) => DataType::Map(in_microseconds(entries, are_int96), *is_sorted),
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().map(|field| in_microseconds(field, are_int96)).collect())
        }
        leaf => match (are_int96.next(), leaf) {
            (Some(true), DataType::Timestamp(_, zone)) => {
                DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
            }
            (Some(true), DataType::Dictionary(..)) => DataType::Timestamp(TimeUnit::Microsecond, None),
            _ => leaf.clone(),
        },
    };
    Arc::new(field.as_ref().clone().with_data_type(ty))
}

/// Decodes a column of intervals that was read as bytes.
pub(super) fn intervals(stored: &ArrayRef) -> Option<ArrayRef> {
    let decode = |bytes: &[u8]| {
        let [months, days, milliseconds] = *bytes.as_chunks().0 else { return None };
        let nanoseconds = i64::from(u32::from_le_bytes(milliseconds)) * 1_000_000;
        Some(IntervalMonthDayNano::new(i32::from_le_bytes(months), i32::from_le_bytes(days), nanoseconds))
    };
    let values = stored.as_fixed_size_binary_opt()?.iter().map(|bytes| bytes.and_then(decode));
    Some(Arc::new(values.collect::<IntervalMonthDayNanoArray>()))
}
