//! Reads NumPy's `.npy` format: a header that is a Python dictionary, and then a matrix with one vector in each row. A file
//! that is one column among others may also have one number, boolean or string in each row.

use super::{Batches, ReadOptions, batch_rows};
use crate::Input;
use crate::errors::{malformed, truncated, within};
use crate::input::{OpenFile, Stream, read_up_to};
use arrow::array::{
    ArrayData, ArrayRef, BooleanArray, FixedSizeListArray, Float32Array, RecordBatch, StringArray, make_array,
};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use quiver_base::{Error, MemoryBudget, Result, SqlType};
use std::sync::Arc;

/// The name of the only column of a NumPy file.
pub const NPY_COLUMN: &str = "embedding";
const HEADER_BYTES_MAX: usize = 1 << 20;
/// Strings are padded UTF-32.
const CHARACTER_BYTES: usize = 4;
const CHARACTERS_MAX: usize = 1 << 24;

pub(super) struct Npy {
    name: String,
    header: Header,
    values: Values,
    rows_read: usize,
}

enum Values {
    ByRow(Stream),
    /// Column-major (Fortran) order, which pandas uses for its values.
    ByColumn(Arc<OpenFile>),
}

struct Header {
    item: FieldRef,
    item_bytes: usize,
    /// Whether each row has one value, and not a vector.
    is_scalar: bool,
    is_big_endian: bool,
    is_by_column: bool,
    rows: usize,
    dimensions: usize,
}

impl Npy {
    pub(super) fn open(
        file: &Arc<OpenFile>,
        options: &ReadOptions,
        memory: &Arc<MemoryBudget>,
    ) -> Result<Npy> {
        let mut stream = file.stream()?;
        let length_bytes = match read_up_to(&mut stream, 8)?[..] {
            [0x93, b'N', b'U', b'M', b'P', b'Y', 1, _] => 2,
            [0x93, b'N', b'U', b'M', b'P', b'Y', 2 | 3, _] => 4,
            _ => return Err(malformed("the file does not begin with a NumPy header")),
        };
        let length =
            read_up_to(&mut stream, length_bytes)?.iter().rfold(0, |sum, byte| sum << 8 | usize::from(*byte));
        let text = read_up_to(&mut stream, length.min(HEADER_BYTES_MAX))?;
        if text.len() < length {
            return Err(truncated());
        }
        let header = Header::parse(&String::from_utf8_lossy(&text), options.npy_column.is_some())?;
        let name = options.npy_column.clone().unwrap_or_else(|| NPY_COLUMN.to_owned());
        if !header.is_by_column {
            return Ok(Npy { name, header, values: Values::ByRow(stream), rows_read: 0 });
        }
        let values = Input::spool("", stream, &options.scratch)?;
        if header.rows.checked_mul(header.dimensions * header.item_bytes) != Some(values.bytes() as usize) {
            return Err(malformed("the length of the file does not fit the shape in its NumPy header"));
        }
        Ok(Npy { name, header, values: Values::ByColumn(values.open(memory)?), rows_read: 0 })
    }

    fn read(&mut self, rows: usize) -> Result<Vec<u8>> {
        let Header { item_bytes, dimensions, .. } = self.header;
        let row_bytes = dimensions * item_bytes;
        match &mut self.values {
            Values::ByRow(stream) => {
                let bytes = read_up_to(stream, rows * row_bytes)?;
                if bytes.len() < rows * row_bytes {
                    return Err(within(
                        truncated(),
                        format_args!("row {}", self.rows_read + bytes.len() / row_bytes + 1),
                    ));
                }
                if rows == 0 && !read_up_to(stream, 1)?.is_empty() {
                    return Err(malformed("there is data after the end of the NumPy array")
                        .with_hint("Save each array to a file of its own."));
                }
                Ok(bytes)
            }
            Values::ByColumn(file) => {
                let mut bytes = vec![0; rows * row_bytes];
                for dimension in 0..dimensions {
                    let start = (dimension * self.header.rows + self.rows_read) * item_bytes;
                    let column = file.read(start as u64, rows * item_bytes)?;
                    for (row, item) in bytes.chunks_mut(row_bytes).zip(column.chunks(item_bytes)) {
                        row[dimension * item_bytes..][..item_bytes].copy_from_slice(item);
                    }
                }
                Ok(bytes)
            }
        }
    }
}

impl Batches for Npy {
    fn schema(&self) -> SchemaRef {
        let ty = match self.header.is_scalar {
            true => self.header.item.data_type().clone(),
            false => DataType::FixedSizeList(self.header.item.clone(), self.header.dimensions as i32),
        };
        Arc::new(Schema::new(vec![Field::new(&self.name, ty, true)]))
    }

    fn next(&mut self, _lines: &mut Vec<u64>) -> Result<Option<RecordBatch>> {
        let Header { item_bytes, dimensions, .. } = self.header;
        let rows = batch_rows(dimensions * item_bytes.max(4)).min(self.header.rows - self.rows_read);
        let bytes = self.read(rows)?;
        if rows == 0 {
            return Ok(None);
        }
        self.rows_read += rows;
        let mut column = self.header.decode(bytes)?;
        if !self.header.is_scalar {
            column = Arc::new(FixedSizeListArray::try_new(
                self.header.item.clone(),
                dimensions as i32,
                column,
                None,
            )?);
        }
        Ok(Some(RecordBatch::try_new(self.schema(), vec![column])?))
    }
}

impl Header {
    fn decode(&self, mut bytes: Vec<u8>) -> Result<ArrayRef> {
        let ty = self.item.data_type();
        if self.is_big_endian {
            let unit = if *ty == DataType::Utf8 { CHARACTER_BYTES } else { self.item_bytes };
            bytes.chunks_mut(unit).for_each(<[u8]>::reverse);
        }
        Ok(match (ty, self.item_bytes) {
            (DataType::Boolean, _) => {
                Arc::new(bytes.iter().map(|byte| Some(*byte != 0)).collect::<BooleanArray>())
            }
            (DataType::Utf8, width) => {
                let text = |padded: &[u8]| {
                    let codes =
                        padded.as_chunks().0.iter().map(|code| char::from_u32(u32::from_le_bytes(*code)));
                    let text: Option<String> = codes.collect();
                    let text =
                        text.ok_or_else(|| malformed("a string of the NumPy array is not valid Unicode"))?;
                    Ok(Some(text.trim_end_matches('\0').to_owned()))
                };
                Arc::new(bytes.chunks(width).map(text).collect::<Result<StringArray>>()?)
            }
            (DataType::Float32, 2) => {
                let upper_halves =
                    bytes.as_chunks().0.iter().map(|pair| u32::from(u16::from_le_bytes(*pair)) << 16);
                Arc::new(Float32Array::from_iter_values(upper_halves.map(f32::from_bits)))
            }
            (_, width) => {
                let items = ArrayData::builder(ty.clone()).len(bytes.len() / width);
                make_array(items.add_buffer(Buffer::from_vec(bytes)).align_buffers(true).build()?)
            }
        })
    }

    fn parse(text: &str, allows_scalars: bool) -> Result<Header> {
        let text = text.replace('"', "'").replace(char::is_whitespace, "");
        let damaged = || malformed("the NumPy header is damaged");
        let value = |key: &str, end: &[char]| {
            text.split_once(key).and_then(|(_, rest)| rest.split(end).next()).ok_or_else(damaged)
        };
        let dtype = value("'descr':", &[',', '}'])?.trim_matches('\'');
        let is_allowed = |(item, _): &(DataType, usize)| allows_scalars || item.is_numeric();
        let (item, item_bytes) = item_type(dtype).filter(is_allowed).ok_or_else(|| {
            Error::unsupported(format!("the NumPy type \"{dtype}\""))
                .with_hint("Save a numeric matrix, such as the result of numpy.stack(vectors).")
        })?;
        let is_by_column =
            value("'fortran_order':", &[',', '}'])?.to_lowercase().parse().map_err(|_| damaged())?;
        let shape = value("'shape':(", &[')'])?;
        let sizes =
            shape.split_terminator(',').map(|size| size.trim_end_matches('L').parse().map_err(|_| damaged()));
        let mut sizes = sizes.collect::<Result<Vec<usize>>>()?;
        let is_scalar = allows_scalars && sizes.len() == 1;
        sizes.extend(is_scalar.then_some(1));
        match sizes[..] {
            [rows, dimensions] | [rows, 1, dimensions]
                if (1..=SqlType::VECTOR_DIM_MAX.into()).contains(&dimensions) =>
            {
                Ok(Header {
                    item_bytes,
                    is_scalar,
                    item: Arc::new(Field::new_list_field(item, true)),
                    is_big_endian: dtype.starts_with('>'),
                    is_by_column,
                    rows,
                    dimensions,
                })
            }
            _ => Err(malformed(format!("the NumPy array has the shape ({shape})")).with_hint(format!(
                "It must have the shape (rows, dimensions), with 1 to {} dimensions.",
                SqlType::VECTOR_DIM_MAX
            ))),
        }
    }
}

/// The type of the items, and the bytes that each takes in the file.
fn item_type(dtype: &str) -> Option<(DataType, usize)> {
    let ty = match dtype.strip_prefix(['<', '>', '|', '='])? {
        "b1" => return Some((DataType::Boolean, 1)),
        // NumPy has no code for bfloat16, and saves it as two opaque bytes.
        "V2" => return Some((DataType::Float32, 2)),
        "f2" => DataType::Float16,
        "f4" => DataType::Float32,
        "f8" => DataType::Float64,
        "i1" => DataType::Int8,
        "i2" => DataType::Int16,
        "i4" => DataType::Int32,
        "i8" => DataType::Int64,
        "u1" => DataType::UInt8,
        "u2" => DataType::UInt16,
        "u4" => DataType::UInt32,
        "u8" => DataType::UInt64,
        other => {
            let length =
                other.strip_prefix('U')?.parse().ok().filter(|it| (1..=CHARACTERS_MAX).contains(it))?;
            return Some((DataType::Utf8, length * CHARACTER_BYTES));
        }
    };
    ty.primitive_width().map(|bytes| (ty, bytes))
}
