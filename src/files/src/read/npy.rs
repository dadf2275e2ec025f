//! Reads NumPy's `.npy` format: a header that is a Python dictionary, and then a matrix with one vector in each row.

use super::{Batches, batch_rows};
use crate::errors::{malformed, truncated, within};
use crate::input::{OpenFile, Stream, read_up_to};
use crate::{Input, Scratch};
use arrow::array::{ArrayData, FixedSizeListArray, RecordBatch, make_array};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use quiver_base::{Error, MemoryBudget, Result, SqlType};
use std::sync::Arc;

/// The name of the only column of a NumPy file.
pub const NPY_COLUMN: &str = "embedding";
const HEADER_BYTES_MAX: usize = 1 << 20;

pub(super) struct Npy {
    header: Header,
    values: Values,
    rows_read: usize,
}

enum Values {
    ByRow(Stream),
    /// Fortran's order, in which pandas hands out its values.
    ByColumn(Arc<OpenFile>),
}

struct Header {
    item: FieldRef,
    item_bytes: usize,
    is_big_endian: bool,
    is_by_column: bool,
    rows: usize,
    dimensions: usize,
}

impl Npy {
    pub(super) fn open(file: &Arc<OpenFile>, scratch: &Scratch, memory: &Arc<MemoryBudget>) -> Result<Npy> {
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
        let header = Header::parse(&String::from_utf8_lossy(&text))?;
        if !header.is_by_column {
            return Ok(Npy { header, values: Values::ByRow(stream), rows_read: 0 });
        }
        let values = Input::spool("", stream, scratch)?;
        if header.rows.checked_mul(header.dimensions * header.item_bytes) != Some(values.bytes() as usize) {
            return Err(malformed("the length of the file does not fit the shape in its NumPy header"));
        }
        Ok(Npy { header, values: Values::ByColumn(values.open(memory)?), rows_read: 0 })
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
        let vectors = DataType::FixedSizeList(self.header.item.clone(), self.header.dimensions as i32);
        Arc::new(Schema::new(vec![Field::new(NPY_COLUMN, vectors, true)]))
    }

    fn next(&mut self, _lines: &mut Vec<u64>) -> Result<Option<RecordBatch>> {
        let Header { item_bytes, dimensions, .. } = self.header;
        let rows = batch_rows(dimensions * item_bytes.max(4)).min(self.header.rows - self.rows_read);
        let mut bytes = self.read(rows)?;
        if rows == 0 {
            return Ok(None);
        }
        self.rows_read += rows;
        if self.header.is_big_endian {
            bytes.chunks_mut(item_bytes).for_each(<[u8]>::reverse);
        }
        let items = ArrayData::builder(self.header.item.data_type().clone()).len(rows * dimensions);
        let items = make_array(items.add_buffer(Buffer::from_vec(bytes)).align_buffers(true).build()?);
        let vectors = FixedSizeListArray::try_new(self.header.item.clone(), dimensions as i32, items, None)?;
        Ok(Some(RecordBatch::try_new(self.schema(), vec![Arc::new(vectors)])?))
    }
}

impl Header {
    fn parse(text: &str) -> Result<Header> {
        let text = text.replace('"', "'").replace(char::is_whitespace, "");
        let damaged = || malformed("the NumPy header is damaged");
        let value = |key: &str, end: &[char]| {
            text.split_once(key).and_then(|(_, rest)| rest.split(end).next()).ok_or_else(damaged)
        };
        let dtype = value("'descr':", &[',', '}'])?.trim_matches('\'');
        let item = item_type(dtype).ok_or_else(|| {
            Error::unsupported(format!("the NumPy type \"{dtype}\""))
                .with_hint("Save a numeric matrix, such as the result of numpy.stack(vectors).")
        })?;
        let is_by_column =
            value("'fortran_order':", &[',', '}'])?.to_lowercase().parse().map_err(|_| damaged())?;
        let shape = value("'shape':(", &[')'])?;
        let sizes =
            shape.split_terminator(',').map(|size| size.trim_end_matches('L').parse().map_err(|_| damaged()));
        match sizes.collect::<Result<Vec<usize>>>()?[..] {
            [rows, dimensions] | [rows, 1, dimensions]
                if (1..=SqlType::VECTOR_DIM_MAX.into()).contains(&dimensions) =>
            {
                Ok(Header {
                    item_bytes: item.primitive_width().ok_or_else(damaged)?,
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

fn item_type(dtype: &str) -> Option<DataType> {
    Some(match dtype.strip_prefix(['<', '>', '|', '='])? {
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
        _ => return None,
    })
}
