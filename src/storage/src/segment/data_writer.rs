//! Writes the Parquet object of a segment, one row group at a time. `vector(n)` columns bypass the Parquet library's encoders.

use super::encodings::writer_properties;
use super::vector_pages::{ALIGN, VectorPages};
use crate::objects::ObjectWriter;
use arrow::datatypes::{DataType, SchemaRef};
use arrow::record_batch::RecordBatch;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::{ArrowColumnWriter, ArrowRowGroupWriterFactory, compute_leaves};
use parquet::errors::Result;
use parquet::file::metadata::KeyValue;
use parquet::file::writer::SerializedFileWriter;
use std::collections::BTreeMap;

/// The size limit of a row group. Its rows are buffered in memory until it is full.
const ROW_GROUP_BYTES_MAX: usize = 128 << 20;
/// The vectors of a row group take at most this share of the memory limit, and so do its other columns. The share is small
/// because several jobs write concurrently, and none of them is refused memory.
const ROW_GROUP_SHARE: usize = 16;
/// The approximate overhead of an encoder beyond its encoded values. The encoder for 64-bit integers reports a megabyte, but
/// never touches that memory.
const ENCODER_BYTES_MAX: usize = 64 << 10;

pub(super) struct DataWriter {
    file: SerializedFileWriter<ObjectWriter>,
    factory: ArrowRowGroupWriterFactory,
    /// The encoders of the current row group, one for each leaf column. The encoders of vector columns stay unused.
    leaves: Vec<ArrowColumnWriter>,
    /// The vector columns, by their position in the schema.
    vectors: BTreeMap<usize, VectorPages>,
    vector_row_bytes: usize,
    group_rows: usize,
    group_rows_max: usize,
    /// The size limit that applies separately to the vectors of a row group and to its other columns.
    group_bytes: usize,
    chunks: Vec<WrittenChunk>,
}

/// A column chunk, which begins where the previous one ends.
pub(super) struct WrittenChunk {
    pub(super) end: u64,
    pub(super) has_vectors: bool,
}

/// A complete file that is not durable yet.
pub(super) struct WrittenData {
    pub(super) object: ObjectWriter,
    pub(super) vectors: BTreeMap<usize, VectorPages>,
    pub(super) chunks: Vec<WrittenChunk>,
}

impl DataWriter {
    pub(super) fn new(
        object: ObjectWriter,
        schema: &SchemaRef,
        group_rows: usize,
        memory_limit_bytes: usize,
    ) -> Result<DataWriter> {
        let properties = writer_properties(schema)?;
        let (file, factory) =
            ArrowWriter::try_new(object, schema.clone(), Some(properties))?.into_serialized_writer()?;
        let dims = schema.fields().iter().map(|field| vector_dim(field.data_type())).enumerate();
        let vectors: BTreeMap<_, _> =
            dims.filter_map(|(at, dim)| Some((at, VectorPages::new(dim?)))).collect();
        let vector_row_bytes: usize = vectors.values().map(VectorPages::row_bytes).sum();
        let group_bytes =
            (memory_limit_bytes / ROW_GROUP_SHARE).clamp(ROW_GROUP_BYTES_MAX / 32, ROW_GROUP_BYTES_MAX);
        let group_rows_max = group_rows.min(group_bytes / vector_row_bytes.max(1) / ALIGN * ALIGN).max(1);
        Ok(DataWriter {
            file,
            factory,
            leaves: Vec::new(),
            vectors,
            vector_row_bytes,
            group_rows: 0,
            group_rows_max,
            group_bytes,
            chunks: Vec::new(),
        })
    }

    pub(super) fn path(&self) -> &str {
        self.file.inner().path()
    }

    /// The bytes that the current row group holds.
    pub(super) fn memory_size(&self) -> usize {
        let used = |leaf: &ArrowColumnWriter| {
            leaf.memory_size().min(leaf.get_estimated_total_bytes() + ENCODER_BYTES_MAX)
        };
        self.leaves.iter().map(used).sum::<usize>() + self.group_rows * self.vector_row_bytes
    }

    pub(super) fn append_key_value_metadata(&mut self, entry: KeyValue) {
        self.file.append_key_value_metadata(entry);
    }

    pub(super) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        let mut start = 0;
        while start < batch.num_rows() {
            let rows = (batch.num_rows() - start).min(self.group_rows_max - self.group_rows);
            self.add_to_group(&batch.slice(start, rows))?;
            let encoded: usize = self.leaves.iter().map(ArrowColumnWriter::get_estimated_total_bytes).sum();
            if self.group_rows == self.group_rows_max
                || encoded >= self.group_bytes
                || encoded + self.group_rows * self.vector_row_bytes >= ROW_GROUP_BYTES_MAX
            {
                self.end_group()?;
            }
            start += rows;
        }
        Ok(())
    }

    /// Writes the last row group and the footer.
    pub(super) fn finish(mut self) -> Result<WrittenData> {
        if self.group_rows > 0 {
            self.end_group()?;
        }
        Ok(WrittenData { object: self.file.into_inner()?, vectors: self.vectors, chunks: self.chunks })
    }

    fn add_to_group(&mut self, batch: &RecordBatch) -> Result<()> {
        if self.group_rows == 0 {
            self.leaves = self.factory.create_column_writers(self.file.flushed_row_groups().len())?;
        }
        let mut leaves = self.leaves.iter_mut();
        for (at, (field, array)) in batch.schema_ref().fields().iter().zip(batch.columns()).enumerate() {
            if let Some(vectors) = self.vectors.get_mut(&at) {
                vectors.push(array);
                leaves.next();
                continue;
            }
            compute_leaves(field, array)?
                .iter()
                .zip(&mut leaves)
                .try_for_each(|(values, leaf)| leaf.write(values))?;
        }
        self.group_rows += batch.num_rows();
        Ok(())
    }

    fn end_group(&mut self) -> Result<()> {
        let (schema, mut end) = (self.file.schema_descr().clone(), self.file.bytes_written() as u64);
        let mut group = self.file.next_row_group()?;
        for (at, leaf) in self.leaves.drain(..).enumerate() {
            let vectors = self.vectors.get_mut(&schema.get_column_root_idx(at));
            let has_vectors = vectors.is_some();
            if let Some(vectors) = vectors {
                let (bytes, chunk) = vectors.take_chunk(schema.column(at), end)?;
                end += chunk.bytes_written;
                group.append_column(&bytes, chunk)?;
            } else {
                let chunk = leaf.close()?;
                end += chunk.close().metadata.compressed_size() as u64;
                chunk.append_to_row_group(&mut group)?;
            }
            self.chunks.push(WrittenChunk { end, has_vectors });
        }
        group.close()?;
        self.group_rows = 0;
        if end != self.file.bytes_written() as u64 {
            return Err(parquet::errors::ParquetError::External(
                "a row group has an unexpected length".into(),
            ));
        }
        Ok(())
    }
}

/// The n of a `vector(n)` column.
fn vector_dim(data_type: &DataType) -> Option<u16> {
    match data_type {
        DataType::FixedSizeList(item, dim) if *item.data_type() == DataType::Float32 => {
            u16::try_from(*dim).ok()
        }
        _ => None,
    }
}
