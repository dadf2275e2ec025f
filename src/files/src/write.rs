//! Encodes the rows of a query as Parquet, Arrow, JSON Lines or NumPy. A type that these formats lack is written as its text.

use crate::arrays::{compact_list, strict_cast, with_items};
use crate::file_types::{exported_field, list_item};
use crate::{Format, Input, Rows, Scratch, convert_column};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringArray, new_empty_array};
use arrow::datatypes::{DataType, Field, Float32Type, Schema, SchemaRef};
use arrow::ipc::writer::{FileWriter, StreamWriter};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::schema::types::ColumnPath;
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState, SqlType};
use quiver_types::{CastStyle, is_number, to_text_array};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// A row group stays in memory until it is full.
const ROW_GROUP_BYTES_MAX: usize = 64 << 20;
const NPY_HEADER_BYTES: usize = 128;

/// The options of a Parquet file.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// The name of the codec; Snappy by default.
    pub compression: Option<String>,
    /// The most rows of a row group.
    pub row_group_rows: Option<usize>,
}

/// Turns batches into the bytes of one file.
pub struct Encoder {
    types: Vec<SqlType>,
    schema: SchemaRef,
    style: Arc<CastStyle>,
    writer: Writer,
    memory: Reservation,
}

quiver_base::opaque_debug!(Encoder);

enum Writer {
    Parquet(Box<ArrowWriter<Vec<u8>>>),
    Arrow(Box<FileWriter<Vec<u8>>>),
    ArrowStream(Box<StreamWriter<Vec<u8>>>),
    JsonLines(Vec<u8>),
}

impl Encoder {
    /// Begins a file for the columns of a result.
    pub fn new(
        format: Format,
        result: &Schema,
        options: &WriteOptions,
        style: Arc<CastStyle>,
        memory: &Arc<MemoryBudget>,
    ) -> Result<Encoder> {
        let (mut types, mut fields) = (Vec::new(), Vec::<Field>::new());
        for field in result.fields() {
            if fields.iter().any(|other| other.name() == field.name()) {
                return Err(Error::new(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{}\" specified more than once", field.name()),
                ));
            }
            let ty = SqlType::of_field(field).unwrap_or(SqlType::Text);
            let stored = portable(&new_empty_array(&ty.arrow_type()), &ty, &style)?;
            fields.push(exported_field(field.name(), stored.data_type().clone(), &ty));
            types.push(ty);
        }
        let schema = Arc::new(Schema::new(fields));
        let writer = match format {
            _ if types.is_empty() => return Err(Error::unsupported("a file without columns")),
            Format::Parquet => {
                let properties = parquet_properties(&schema, options, memory)?;
                Writer::Parquet(Box::new(
                    ArrowWriter::try_new(Vec::new(), schema.clone(), Some(properties)).map_err(failed)?,
                ))
            }
            Format::Arrow => Writer::Arrow(Box::new(FileWriter::try_new(Vec::new(), &schema)?)),
            Format::ArrowStream => Writer::ArrowStream(Box::new(StreamWriter::try_new(Vec::new(), &schema)?)),
            Format::JsonLines => Writer::JsonLines(Vec::new()),
            Format::Csv | Format::Npy => {
                return Err(Error::unsupported(format!("COPY TO in the format {}", format.name()))
                    .with_hint("Use quiver export."));
            }
        };
        Ok(Encoder { types, schema, style, writer, memory: memory.empty() })
    }

    /// Adds rows, and returns the bytes that are ready.
    pub fn write(&mut self, batch: &RecordBatch) -> Result<Vec<u8>> {
        let columns = || batch.columns().iter().zip(&self.types);
        let stored = || -> Result<RecordBatch> {
            let columns = columns().map(|(array, ty)| portable(array, ty, &self.style));
            Ok(RecordBatch::try_new(self.schema.clone(), columns.collect::<Result<_>>()?)?)
        };
        match &mut self.writer {
            Writer::Parquet(writer) => {
                writer.write(&stored()?).map_err(failed)?;
                self.memory.try_grow(
                    "a row group of a Parquet file",
                    writer.memory_size().saturating_sub(self.memory.bytes()),
                )?;
            }
            Writer::Arrow(writer) => writer.write(&stored()?)?,
            Writer::ArrowStream(writer) => writer.write(&stored()?)?,
            Writer::JsonLines(out) => {
                let values = columns()
                    .map(|(array, ty)| json_values(array, ty, &self.style))
                    .collect::<Result<Vec<_>>>()?;
                let keys: Vec<String> =
                    self.schema.fields().iter().map(|field| json_string(field.name())).collect();
                for row in 0..batch.num_rows() {
                    for (at, (key, values)) in keys.iter().zip(&values).enumerate() {
                        for part in [if at == 0 { "{" } else { "," }, key, ":", values.value(row)] {
                            out.extend_from_slice(part.as_bytes());
                        }
                    }
                    out.extend_from_slice(b"}\n");
                }
            }
        }
        Ok(std::mem::take(match &mut self.writer {
            Writer::Parquet(writer) => writer.inner_mut(),
            Writer::Arrow(writer) => writer.get_mut(),
            Writer::ArrowStream(writer) => writer.get_mut(),
            Writer::JsonLines(out) => out,
        }))
    }

    /// Returns the rest of the file.
    pub fn finish(self) -> Result<Vec<u8>> {
        match self.writer {
            Writer::Parquet(writer) => writer.into_inner().map_err(failed),
            Writer::Arrow(writer) => Ok(writer.into_inner()?),
            Writer::ArrowStream(writer) => Ok(writer.into_inner()?),
            Writer::JsonLines(out) => Ok(out),
        }
    }
}

fn failed(cause: parquet::errors::ParquetError) -> Error {
    Error::internal(format!("could not encode Parquet: {cause}"))
}

fn parquet_properties(
    schema: &Schema,
    options: &WriteOptions,
    memory: &MemoryBudget,
) -> Result<WriterProperties> {
    let compression = match options.compression.as_deref().unwrap_or("snappy") {
        "snappy" => Compression::SNAPPY,
        "gzip" => Compression::GZIP(Default::default()),
        "zstd" => Compression::ZSTD(Default::default()),
        "lz4" | "lz4_raw" | "lz4raw" => Compression::LZ4_RAW,
        "uncompressed" => Compression::UNCOMPRESSED,
        other => {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("COPY compression \"{other}\" not recognized"),
            )
            .with_hint("Use snappy, gzip, zstd, lz4 or uncompressed."));
        }
    };
    let mut properties = WriterProperties::builder()
        .set_compression(compression)
        .set_max_row_group_row_count(options.row_group_rows.or(Some(122_880)))
        .set_max_row_group_bytes(Some((memory.least_limit_bytes() / 8).clamp(1, ROW_GROUP_BYTES_MAX)));
    for field in schema.fields() {
        // The numbers of embeddings do not repeat, and no reader filters by them.
        if let Some(item) = list_item(field.data_type()).filter(|item| item.data_type().is_floating()) {
            let path = ColumnPath::new(vec![field.name().clone(), "list".to_owned(), item.name().clone()]);
            properties = properties
                .set_column_dictionary_enabled(path.clone(), false)
                .set_column_statistics_enabled(path, EnabledStatistics::None);
        }
    }
    Ok(properties.build())
}

/// A column in an Arrow type that other programs understand.
fn portable(array: &ArrayRef, ty: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    use SqlType::{
        Bool, Bytea, Date, Float4, Float8, Halfvec, Int2, Int4, Int8, Text, Time, Timestamp, Timestamptz,
        Vector,
    };
    match ty {
        Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Text | Bytea | Date | Time(_) | Timestamp(_)
        | Timestamptz(_) | Vector(_) | Halfvec(_) => strict_cast(array, &ty.arrow_type()),
        SqlType::Array(item) => {
            let list = compact_list(array)?;
            let items = portable(list.values(), item, style)?;
            with_items(&list, Field::new_list_field(items.data_type().clone(), true), items)
        }
        _ => match ty.fixed().filter(|fixed| fixed.precision <= 38) {
            Some(fixed) => strict_cast(
                &to_text_array(array, ty, style)?,
                &DataType::Decimal128(fixed.precision, fixed.scale as i8),
            )
            .map_err(|error| {
                error.with_hint(
                    "A decimal in a file cannot be NaN. Cast the column to numeric without a precision.",
                )
            }),
            None => Ok(Arc::new(to_text_array(array, ty, style)?)),
        },
    }
}

/// Each value as JSON on one line, with `null` for NULL.
fn json_values(array: &ArrayRef, ty: &SqlType, style: &CastStyle) -> Result<StringArray> {
    if let SqlType::Array(item) = ty {
        let list = compact_list(array)?;
        let items = json_values(list.values(), item, style)?;
        let value = |(row, ends): (usize, &[i32])| match list.is_valid(row) {
            true => format!(
                "[{}]",
                (ends[0]..ends[1]).map(|at| items.value(at as usize)).collect::<Vec<_>>().join(",")
            ),
            false => "null".to_owned(),
        };
        return Ok(StringArray::from_iter_values(list.value_offsets().windows(2).enumerate().map(value)));
    }
    let value = |text: Option<&str>| match (text, ty) {
        (None, _) => "null".to_owned(),
        (Some(text), SqlType::Json | SqlType::Jsonb) => text.replace(['\n', '\r'], " "),
        (Some(text), SqlType::Bool | SqlType::Vector(_) | SqlType::Halfvec(_)) => text.to_owned(),
        (Some(text), _) if is_number(ty) && text.ends_with(|c: char| c.is_ascii_digit()) => text.to_owned(),
        (Some(text), _) => json_string(text),
    };
    Ok(StringArray::from_iter_values(to_text_array(array, ty, style)?.iter().map(value)))
}

fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Collects vectors in a temporary NumPy file, whose header needs their number.
#[derive(Debug)]
pub struct NpyWriter {
    file: File,
    rows: u64,
    dimensions: Option<u16>,
}

impl NpyWriter {
    /// Begins an empty matrix.
    pub fn new() -> Result<NpyWriter> {
        let mut file = Scratch::default().file()?;
        Scratch::default().append(&mut file, &[0; NPY_HEADER_BYTES])?;
        Ok(NpyWriter { file, rows: 0, dimensions: None })
    }

    /// Adds rows, which must have one column of vectors.
    pub fn write(&mut self, rows: &Rows) -> Result<()> {
        check_one_list(rows.batch.schema_ref())?;
        let lists = compact_list(rows.batch.column(0))?;
        if let Some(row) = (0..lists.len()).find(|row| lists.is_null(*row)) {
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "a NumPy file cannot hold NULL")
                .with_whereabouts(rows.place(row)));
        }
        let dimensions = *self
            .dimensions
            .get_or_insert(lists.value_length(0).clamp(1, SqlType::VECTOR_DIM_MAX.into()) as u16);
        let vectors = convert_column(rows, 0, &SqlType::Vector(Some(dimensions)), &CastStyle::utc())?;
        self.rows += lists.len() as u64;
        Scratch::default().append(
            &mut self.file,
            vectors.as_fixed_size_list().values().as_primitive::<Float32Type>().values().inner(),
        )
    }

    /// Completes the file. `schema` gives the dimensions if there were no rows.
    pub fn finish(self, schema: &Schema) -> Result<Input> {
        check_one_list(schema)?;
        let dimensions = match schema.field(0).data_type() {
            DataType::FixedSizeList(_, size) => *size,
            _ => self.dimensions.map_or(0, i32::from),
        };
        let text =
            format!("{{'descr': '<f4', 'fortran_order': False, 'shape': ({}, {dimensions}), }}", self.rows);
        let mut header =
            [b"\x93NUMPY\x01\x00".as_slice(), &[NPY_HEADER_BYTES as u8 - 10, 0], text.as_bytes()].concat();
        header.resize(NPY_HEADER_BYTES - 1, b' ');
        header.push(b'\n');
        self.file
            .write_all_at(&header, 0)
            .map_err(|cause| Error::io("could not write a temporary file", cause))?;
        Input::temporary("vectors.npy", self.file)
    }
}

fn check_one_list(schema: &Schema) -> Result<()> {
    match &schema.fields()[..] {
        [only] if list_item(only.data_type()).is_some() => Ok(()),
        _ => Err(Error::new(SqlState::DATATYPE_MISMATCH, "a NumPy file holds exactly one column of vectors")
            .with_hint("Select it with --query \"SELECT embedding FROM … ORDER BY …\".")),
    }
}
