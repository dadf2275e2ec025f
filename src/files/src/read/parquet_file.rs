//! Reads Parquet page by page, so that a large row group need not fit into memory.

use super::parquet_types::{interval_columns, intervals, with_exact_types};
use super::parquet_vectors::{VectorChunk, VectorType};
use super::{Batches, batch_rows, check_column_count};
use crate::errors::{malformed, truncated};
use crate::group_filter::GroupFilter;
use crate::input::{Cursor, OpenFile};
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, IntervalUnit, Schema, SchemaRef};
use bytes::Bytes;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::basic::Compression;
use parquet::errors::{ParquetError, Result as ParquetResult};
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

/// The library reads only the headers of pages as a stream.
const HEADER_BYTES: usize = 8 << 10;
/// Consecutive row groups are read together if each has at most this fraction of a batch.
const SMALL_GROUP_SHARE: usize = 16;

pub(super) struct ParquetFile {
    file: Arc<OpenFile>,
    metadata: ArrowReaderMetadata,
    /// The columns as they are returned.
    schema: SchemaRef,
    /// The columns that are intervals, and those that have intervals inside.
    intervals: Vec<usize>,
    nested_intervals: Vec<usize>,
    /// The columns that are read, in ascending order.
    columns: Vec<usize>,
    /// Which row groups are read, unless all are.
    needed: Option<Vec<bool>>,
    skipped_rows: u64,
    /// The current row groups, and how many of their rows have been returned.
    groups: Range<usize>,
    rows: usize,
    readers: Option<GroupReaders>,
    memory: Reservation,
}

/// The readers of one row group, or of several small ones.
struct GroupReaders {
    schema: SchemaRef,
    /// The columns of vectors, each with its position in the batches.
    vectors: Vec<(usize, VectorChunk)>,
    others: ParquetRecordBatchReader,
    _memory: Reservation,
}

impl GroupReaders {
    /// Adds the vectors to a batch of the other columns. Returns `None` if they are left to the library.
    fn with_vectors(&mut self, others: RecordBatch) -> Option<RecordBatch> {
        if self.vectors.is_empty() {
            return Some(others);
        }
        let (_, mut columns, rows) = others.into_parts();
        for (at, chunk) in &mut self.vectors {
            columns.insert(*at, chunk.take(rows)?);
        }
        RecordBatch::try_new(self.schema.clone(), columns).ok()
    }
}

impl ParquetFile {
    pub(super) fn open(file: &Arc<OpenFile>, memory: &Arc<MemoryBudget>) -> Result<ParquetFile> {
        let memory = memory.try_reserve("the metadata of a Parquet file", 4 * check_footer(file)?)?;
        let metadata = ArrowReaderMetadata::load(&Ranges(file.clone()), Default::default())
            .map_err(|cause| failed(file, cause))?;
        let mut chunks = metadata.metadata().row_groups().iter().flat_map(RowGroupMetaData::columns);
        if chunks.any(|chunk| chunk.compression() == Compression::LZO) {
            return Err(Error::unsupported("Parquet with LZO compression")
                .with_hint("Use Snappy, gzip, Brotli, LZ4 or Zstandard."));
        }
        let (intervals, nested_intervals) = interval_columns(metadata.parquet_schema());
        let metadata = with_exact_types(metadata).map_err(|cause| failed(file, cause))?;
        let mut fields = metadata.schema().fields().to_vec();
        for at in &intervals {
            Arc::make_mut(&mut fields[*at]).set_data_type(DataType::Interval(IntervalUnit::MonthDayNano));
        }
        Ok(ParquetFile {
            schema: Arc::new(Schema::new_with_metadata(fields, metadata.schema().metadata().clone())),
            intervals,
            nested_intervals,
            file: file.clone(),
            columns: (0..metadata.schema().fields().len()).collect(),
            metadata,
            needed: None,
            skipped_rows: 0,
            groups: 0..0,
            rows: 0,
            readers: None,
            memory,
        })
    }

    fn current(&self) -> &[RowGroupMetaData] {
        &self.metadata.metadata().row_groups()[self.groups.clone()]
    }

    /// Refuses the columns that cannot be read, and announces the chunks of the others.
    fn begin(&self) -> Result<()> {
        if let Some(at) = self.nested_intervals.iter().find(|at| self.columns.contains(at)) {
            return Err(Error::unsupported("a Parquet interval inside a list, a map or a struct")
                .with_hint("Write the intervals as text, or leave the column out with --ignore.")
                .with_whereabouts(format!("column {}", self.schema.field(*at).name())));
        }
        let is_read = |(leaf, _): &(usize, &ColumnChunkMetaData)| {
            self.columns.binary_search(&self.metadata.parquet_schema().get_column_root_idx(*leaf)).is_ok()
        };
        let range = |(_, chunk): (usize, &ColumnChunkMetaData)| {
            let (start, bytes) = chunk.byte_range();
            start..start.saturating_add(bytes)
        };
        self.file.plan(|| {
            let groups = self.metadata.metadata().row_groups().iter().enumerate();
            let needed = groups.filter(|(at, _)| self.needed.as_ref().is_none_or(|needed| needed[*at]));
            needed
                .map(|(_, group)| group.columns().iter().enumerate().filter(is_read).map(range).collect())
                .collect()
        });
        Ok(())
    }

    fn with_intervals(&self, batch: RecordBatch) -> Result<RecordBatch> {
        let mut positions =
            self.intervals.iter().filter_map(|at| self.columns.binary_search(at).ok()).peekable();
        if positions.peek().is_none() {
            return Ok(batch);
        }
        let mut columns = batch.columns().to_vec();
        for at in positions {
            columns[at] =
                intervals(&columns[at]).ok_or_else(|| malformed("an interval does not have 12 bytes"))?;
        }
        Ok(RecordBatch::try_new(Arc::new(self.schema.project(&self.columns)?), columns)?)
    }

    /// Moves on to the next needed row groups. Returns false at the end of the file.
    fn advance(&mut self) -> Result<bool> {
        let all = self.metadata.metadata().row_groups();
        let is_needed = |at: usize| self.needed.as_ref().is_none_or(|needed| needed[at]);
        let is_small =
            |at: usize| all[at].num_rows() as usize <= batch_rows(row_bytes(&all[at])) / SMALL_GROUP_SHARE;
        let Some(first) = (self.groups.end..all.len()).find(|at| is_needed(*at)) else { return Ok(false) };
        let small = (first..all.len()).take_while(|at| is_needed(*at) && is_small(*at)).count();
        self.skipped_rows += row_count(&all[self.groups.end..first])? as u64;
        (self.groups, self.rows) = (first..first + small.max(1), 0);
        row_count(self.current()).map(|_| true)
    }

    /// Begins the current row groups.
    fn start(&self) -> Result<GroupReaders> {
        let [group] = self.current() else { return self.readers_beside(Vec::new()) };
        let stored = self.metadata.parquet_schema();
        let vectors = |(leaf, chunk): (usize, &ColumnChunkMetaData)| {
            let column = stored.get_column_root_idx(leaf);
            let at = self.columns.binary_search(&column).ok()?;
            let ty = VectorType::of(
                self.metadata.schema().fields().get(column)?.data_type(),
                chunk.column_descr(),
            )?;
            let file = Arc::new(Ranges(self.file.clone()));
            let pages = SerializedPageReader::new(file, chunk, group.num_rows() as usize, None).ok()?;
            Some((at, VectorChunk::new(ty, Box::new(pages), self.memory.budget().empty())))
        };
        self.readers_beside(group.columns().iter().enumerate().filter_map(vectors).collect())
    }

    /// Lets the library read the rest of the current row groups, apart from `vectors`.
    fn readers_beside(&self, vectors: Vec<(usize, VectorChunk)>) -> Result<GroupReaders> {
        let row_bytes = self.current().iter().map(row_bytes).max().unwrap_or(0);
        let rows = batch_rows(row_bytes);
        let memory = self.memory.budget().try_reserve("the rows of a Parquet file", 2 * rows * row_bytes)?;
        let others = (0..self.columns.len()).filter(|at| vectors.iter().all(|vector| vector.0 != *at));
        let others = ProjectionMask::roots(self.metadata.parquet_schema(), others.map(|at| self.columns[at]));
        let mut builder = ParquetRecordBatchReaderBuilder::new_with_metadata(
            Ranges(self.file.clone()),
            self.metadata.clone(),
        )
        .with_row_groups(self.groups.clone().collect())
        .with_projection(others)
        .with_batch_size(rows);
        if self.rows > 0 {
            builder = builder.with_offset(self.rows);
        }
        let others = builder.build().map_err(|cause| failed(&self.file, cause))?;
        let schema = Arc::new(self.metadata.schema().project(&self.columns)?);
        Ok(GroupReaders { schema, vectors, others, _memory: memory })
    }

    /// The next batch of the current row groups.
    fn next_of_groups(&mut self) -> Result<Option<RecordBatch>> {
        let mut readers = self.readers.take().map_or_else(|| self.start(), Ok)?;
        while let Some(others) = readers.others.next() {
            if let Some(batch) = readers.with_vectors(others.map_err(|cause| failed(&self.file, cause))?) {
                self.rows += batch.num_rows();
                self.readers = Some(readers);
                return Ok(Some(batch));
            }
            drop(readers);
            readers = self.readers_beside(Vec::new())?;
        }
        match self.rows == row_count(self.current())?
            && readers.vectors.iter().all(|(_, chunk)| chunk.is_drained())
        {
            true => Ok(None),
            false => Err(wrong_row_count()),
        }
    }
}

impl Batches for ParquetFile {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn row_count(&self) -> Option<u64> {
        row_count(self.metadata.metadata().row_groups()).ok().map(|rows| rows as u64)
    }

    fn project(&mut self, columns: &[usize]) -> bool {
        self.columns = columns.to_vec();
        true
    }

    fn filter(&mut self, filter: &GroupFilter) {
        self.needed = filter.needed(&self.metadata);
    }

    fn skipped_rows(&self) -> u64 {
        self.skipped_rows
    }

    fn next(&mut self, _lines: &mut Vec<u64>) -> Result<Option<RecordBatch>> {
        if self.groups.end == 0 {
            self.begin()?;
        }
        while self.readers.is_some() || self.advance()? {
            if let Some(batch) = self.next_of_groups()? {
                return self.with_intervals(batch).map(Some);
            }
        }
        Ok(None)
    }
}

fn row_count(groups: &[RowGroupMetaData]) -> Result<usize> {
    let rows = |group: &RowGroupMetaData| u32::try_from(group.num_rows()).map_err(|_| wrong_row_count());
    groups.iter().map(|group| Ok(rows(group)? as usize)).sum()
}

fn wrong_row_count() -> Error {
    malformed("the Parquet file does not have as many rows as its footer says")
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
