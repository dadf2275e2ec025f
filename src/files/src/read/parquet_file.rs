//! Reads Parquet page by page, so that a large row group need not fit into memory.

use super::{Batches, batch_rows, check_column_count};
use crate::errors::{malformed, truncated};
use crate::input::{Cursor, OpenFile};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::basic::Compression;
use parquet::errors::{ParquetError, Result as ParquetResult};
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::reader::{ChunkReader, Length};
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use std::fmt::Display;
use std::sync::Arc;

/// The library reads only the headers of pages as a stream.
const HEADER_BYTES: usize = 8 << 10;

pub(super) struct ParquetFile {
    file: Arc<OpenFile>,
    metadata: ArrowReaderMetadata,
    columns: ProjectionMask,
    reader: Option<ParquetRecordBatchReader>,
    rows: i64,
    memory: Reservation,
}

impl ParquetFile {
    pub(super) fn open(file: &Arc<OpenFile>, memory: &Arc<MemoryBudget>) -> Result<ParquetFile> {
        let memory = memory.try_reserve("the metadata of a Parquet file", 4 * check_footer(file)?)?;
        let metadata = ArrowReaderMetadata::load(&Ranges(file.clone()), Default::default())
            .map_err(|cause| failed(file, cause))?;
        let mut chunks = metadata.metadata().row_groups().iter().flat_map(RowGroupMetaData::columns);
        if chunks.any(|chunk| matches!(chunk.compression(), Compression::BROTLI(_) | Compression::LZO)) {
            return Err(Error::unsupported("Parquet with Brotli or LZO compression")
                .with_hint("Use Snappy, gzip, LZ4 or Zstandard."));
        }
        Ok(ParquetFile {
            file: file.clone(),
            metadata,
            columns: ProjectionMask::all(),
            reader: None,
            rows: 0,
            memory,
        })
    }

    fn start(&mut self) -> Result<ParquetRecordBatchReader> {
        let row_bytes = self.metadata.metadata().row_groups().iter().map(row_bytes).max().unwrap_or(0);
        let rows = batch_rows(row_bytes);
        self.memory.try_grow("the rows of a Parquet file", 2 * rows * row_bytes)?;
        ParquetRecordBatchReaderBuilder::new_with_metadata(Ranges(self.file.clone()), self.metadata.clone())
            .with_projection(self.columns.clone())
            .with_batch_size(rows)
            .build()
            .map_err(|cause| failed(&self.file, cause))
    }
}

impl Batches for ParquetFile {
    fn schema(&self) -> SchemaRef {
        self.metadata.schema().clone()
    }

    fn project(&mut self, columns: &[usize]) -> bool {
        self.columns = ProjectionMask::roots(self.metadata.parquet_schema(), columns.iter().copied());
        true
    }

    fn next(&mut self, _lines: &mut Vec<u64>) -> Result<Option<RecordBatch>> {
        if self.reader.is_none() {
            self.reader = Some(self.start()?);
        }
        let batch = self
            .reader
            .as_mut()
            .and_then(Iterator::next)
            .transpose()
            .map_err(|cause| failed(&self.file, cause))?;
        self.rows += batch.as_ref().map_or(0, |batch| batch.num_rows() as i64);
        let groups = self.metadata.metadata().row_groups();
        if batch.is_none()
            && self.rows != groups.iter().map(RowGroupMetaData::num_rows).fold(0, i64::saturating_add)
        {
            return Err(malformed("the Parquet file does not have as many rows as its footer says"));
        }
        Ok(batch)
    }
}

/// About how many bytes a decoded row of a group takes.
fn row_bytes(group: &RowGroupMetaData) -> usize {
    let decoded = |chunk: &ColumnChunkMetaData| {
        let strings = chunk.unencoded_byte_array_data_bytes().unwrap_or(0);
        chunk.uncompressed_size().max(chunk.num_values().saturating_mul(4)).max(strings)
    };
    (group.columns().iter().map(decoded).fold(0, i64::saturating_add) / group.num_rows().max(1))
        .clamp(0, 1 << 40) as usize
}

/// Returns the length of the footer. It limits the size of the schema, into which the library recurses without a limit.
fn check_footer(file: &OpenFile) -> Result<usize> {
    let end = file.bytes.checked_sub(8).ok_or_else(truncated)?;
    let length = match file.read(end, 8)?[..] {
        [a, b, c, d, b'P', b'A', b'R', b'1'] => u32::from_le_bytes([a, b, c, d]),
        [.., b'P', b'A', b'R', b'E'] => return Err(Error::unsupported("encrypted Parquet")),
        _ => {
            return Err(malformed(
                "the file is truncated or is not Parquet: it does not end with a Parquet footer",
            ));
        }
    };
    let start = end.checked_sub(length.into()).ok_or_else(truncated)?;
    // In Thrift's compact protocol, these are the version and the header of the schema's list, with a long or a short count.
    match &file.read(start, length.min(9) as usize)?[..] {
        [0x15, _, 0x19, 0xfc, count @ ..] => {
            let digits = count.split_inclusive(|byte| *byte < 0x80).next().unwrap_or_default();
            check_column_count(digits.iter().rfold(0, |sum, digit| sum << 7 | usize::from(digit & 0x7f)))?;
        }
        [0x15, _, 0x19, ..] => {}
        _ => return Err(malformed("the footer of the Parquet file is damaged")),
    }
    Ok(length as usize)
}

fn failed(file: &OpenFile, cause: impl Display) -> Error {
    let cause = cause.to_string().replace("Parquet argument error: ", "").replace("Parquet error: ", "");
    file.failure.lock().take().unwrap_or_else(|| malformed(format!("the Parquet file is damaged: {cause}")))
}

struct Ranges(Arc<OpenFile>);

impl Length for Ranges {
    fn len(&self) -> u64 {
        self.0.bytes
    }
}

impl ChunkReader for Ranges {
    type T = Cursor;

    fn get_read(&self, start: u64) -> ParquetResult<Cursor> {
        Ok(self.0.cursor(start, HEADER_BYTES))
    }

    fn get_bytes(&self, start: u64, length: usize) -> ParquetResult<Bytes> {
        self.0.read(start, length).map_err(|error| ParquetError::External(Box::new(error)))
    }
}
