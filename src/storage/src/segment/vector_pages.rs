//! Encodes a `vector(n)` column as uncompressed PLAIN pages of Parquet. The values of a page are the bytes of the Arrow arrays,
//! and begin at a multiple of 64 in the file, so that searches read them in place. Encoding does work for each row, not each
//! element.

use arrow::array::{Array, ArrayRef, AsArray, FixedSizeListArray};
use arrow::buffer::Buffer;
use arrow::datatypes::Float32Type;
use bytes::Bytes;
use parquet::basic::Encoding;
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, OffsetIndexBuilder};
use parquet::file::reader::{ChunkReader, Length};
use parquet::schema::types::ColumnDescPtr;
use quiver_index::RowRun;
use std::collections::VecDeque;
use std::io::{self, Read};

const PAGE_BYTES: usize = 4 << 20;
/// The alignment of the values in bytes. The row count of a full page is also a multiple of this number, which makes lookups in
/// [`quiver_index::RowPlaces`] fastest.
pub(super) const ALIGN: usize = 64;

/// Bytes of Thrift's compact protocol: an i32 with the next field id, a struct with the id after that, and the end of a struct.
const NEXT_I32: u8 = 0x15;
const SECOND_NEXT_STRUCT: u8 = 0x2c;
const STOP: u8 = 0;
/// A binary field with the id 32767, which Parquet reserves for extensions. Readers skip it.
const PADDING_FIELD: [u8; 4] = [0x08, 0xfe, 0xff, 0x03];
/// Parquet's numbers for a page type and two encodings.
const DATA_PAGE: usize = 0;
const PLAIN: usize = 0;
const RLE: usize = 3;

/// One column of a file that is being written.
pub(super) struct VectorPages {
    pub(super) dim: u16,
    /// The file offsets of the vectors that have been encoded so far.
    pub(super) runs: Vec<RowRun>,
    encoded_rows: u32,
    pending: VecDeque<FixedSizeListArray>,
}

/// The rows of one page.
#[derive(Default)]
struct Page {
    rows: usize,
    /// Stretches of adjacent rows: whether the rows of each have a vector, and how many rows it has.
    stretches: Vec<(bool, usize)>,
    values: Vec<Buffer>,
}

/// The bytes of a column chunk, most of which are still in their Arrow arrays.
#[derive(Clone, Default)]
pub(super) struct ChunkBytes(VecDeque<Buffer>);

impl VectorPages {
    pub(super) fn new(dim: u16) -> VectorPages {
        VectorPages { dim, runs: Vec::new(), encoded_rows: 0, pending: VecDeque::new() }
    }

    pub(super) fn row_bytes(&self) -> usize {
        usize::from(self.dim) * size_of::<f32>()
    }

    /// Adds rows to the current row group, without copying them.
    pub(super) fn push(&mut self, vectors: &ArrayRef) {
        self.pending.push_back(vectors.as_fixed_size_list().clone());
    }

    /// Encodes the current row group as a column chunk that will be written at the offset `start`.
    pub(super) fn take_chunk(
        &mut self,
        column: ColumnDescPtr,
        start: u64,
    ) -> Result<(ChunkBytes, ColumnCloseResult)> {
        let (mut chunk, mut index) = (ChunkBytes::default(), OffsetIndexBuilder::new());
        let (mut offset, mut levels, mut rows_written) = (start, 0, 0);
        while !self.pending.is_empty() {
            let (page, page_start) = (self.take_page(), offset);
            let (head, page_levels) = page.head(self.dim.into(), column.max_def_level() as u8, offset);
            offset += head.len() as u64;
            for (is_present, rows) in page.stretches {
                let first = self.encoded_rows;
                self.encoded_rows += rows as u32;
                if is_present {
                    self.runs.push(RowRun { first, end: self.encoded_rows, offset });
                    offset += (rows * self.row_bytes()) as u64;
                }
            }
            index.append_offset_and_size((page_start - start) as i64, (offset - page_start) as i32);
            index.append_row_count(page.rows as i64);
            (levels, rows_written) = (levels + page_levels, rows_written + page.rows as u64);
            chunk.0.push_back(Buffer::from_vec(head));
            chunk.0.extend(page.values);
        }
        let (bytes_written, offset_index) = (offset - start, Some(index.build()));
        let metadata = ColumnChunkMetaData::builder(column)
            .set_encodings(vec![Encoding::PLAIN, Encoding::RLE])
            .set_total_compressed_size(bytes_written as i64)
            .set_total_uncompressed_size(bytes_written as i64)
            .set_num_values(levels as i64)
            .build()?;
        Ok((
            chunk,
            ColumnCloseResult {
                bytes_written,
                rows_written,
                metadata,
                bloom_filter: None,
                column_index: None,
                offset_index,
            },
        ))
    }

    fn take_page(&mut self) -> Page {
        let (mut page, row_bytes) = (Page::default(), self.row_bytes());
        let rows_max = (PAGE_BYTES / row_bytes.max(1)).next_multiple_of(ALIGN);
        while page.rows < rows_max
            && let Some(array) = self.pending.pop_front()
        {
            let count = array.len().min(rows_max - page.rows);
            let (values, mut row) = (array.values().as_primitive::<Float32Type>().values().inner(), 0);
            while row < count {
                let is_present = array.is_valid(row);
                let rows = (row..count).take_while(|row| array.is_valid(*row) == is_present).count();
                match page.stretches.last_mut() {
                    Some((last, length)) if *last == is_present => *length += rows,
                    _ => page.stretches.push((is_present, rows)),
                }
                page.values
                    .extend(is_present.then(|| values.slice_with_length(row * row_bytes, rows * row_bytes)));
                row += rows;
            }
            page.rows += count;
            if count < array.len() {
                self.pending.push_front(array.slice(count, array.len() - count));
            }
        }
        page
    }
}

impl Page {
    /// The header and the levels of a page at `offset`, and the number of levels. `defined` is the definition level of an
    /// element.
    fn head(&self, dim: usize, defined: u8, offset: u64) -> (Vec<u8>, usize) {
        let (mut repetitions, mut definitions, mut levels) = (Vec::new(), Vec::new(), 0);
        for &(is_present, rows) in &self.stretches {
            let count = if is_present { rows * dim } else { rows };
            put_run(&mut definitions, count, if is_present { defined } else { 0 });
            levels += count;
            if count == rows {
                put_run(&mut repetitions, rows, 0);
                continue;
            }
            for _ in 0..rows {
                put_run(&mut repetitions, 1, 0);
                put_run(&mut repetitions, dim - 1, 1);
            }
        }
        let length = |levels: &[u8]| (levels.len() as u32).to_le_bytes();
        let body = [&length(&repetitions)[..], &repetitions, &length(&definitions), &definitions].concat();
        let (mut head, size) = (Vec::new(), body.len() + self.values.iter().map(Buffer::len).sum::<usize>());
        put_fields(&mut head, &[DATA_PAGE, size, size]);
        head.push(SECOND_NEXT_STRUCT);
        put_fields(&mut head, &[levels, PLAIN, RLE, RLE]);
        head.push(STOP);
        head.extend(PADDING_FIELD);
        // The length of the padding and the end of the header take one byte each.
        let unpadded = offset as usize + head.len() + 2 + body.len();
        let padding = unpadded.next_multiple_of(ALIGN) - unpadded;
        head.push(padding as u8);
        head.resize(head.len() + padding, 0);
        head.push(STOP);
        head.extend(body);
        (head, levels)
    }
}

/// Appends a run of equal levels in the RLE encoding.
fn put_run(out: &mut Vec<u8>, count: usize, level: u8) {
    put_varint(out, count << 1);
    out.push(level);
}

/// Appends consecutive i32 fields in their zigzag form.
fn put_fields(out: &mut Vec<u8>, values: &[usize]) {
    for value in values {
        out.push(NEXT_I32);
        put_varint(out, value << 1);
    }
}

fn put_varint(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

impl Read for ChunkBytes {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some(piece) = self.0.front_mut() else { return Ok(0) };
        let count = piece.as_slice().read(out)?;
        piece.advance(count);
        if piece.is_empty() {
            self.0.pop_front();
        }
        Ok(count)
    }
}

impl Length for ChunkBytes {
    fn len(&self) -> u64 {
        self.0.iter().map(|piece| piece.len() as u64).sum()
    }
}

impl ChunkReader for ChunkBytes {
    type T = ChunkBytes;

    fn get_read(&self, start: u64) -> Result<ChunkBytes> {
        let mut skipped = self.clone().take(start);
        io::copy(&mut skipped, &mut io::sink())?;
        Ok(skipped.into_inner())
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        let mut bytes = vec![0; length];
        self.get_read(start)?.read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}
