//! The rows that a transaction writes to a shard, and their serialized form.

pub(crate) mod format;
mod joined_array;
pub(crate) mod logged;
pub(crate) mod mapped_rows;

use crate::columns::numerics::{with_companions, without_companions};
use crate::frame::{Format, Reader, put_block_of, put_u64s};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use format::{fits, put_rows, take_rows};
use quiver_base::{Error, Result, RowId, batch_bytes};
use std::ops::Range;
use std::sync::Arc;

/// Rows as Arrow IPC streams.
const IPC_FORMAT: Format = Format { magic: *b"QVSW", version: 1, name: "shard write" };
/// Rows in the compact encoding of the `format` module.
const ROWS_FORMAT: Format = Format { magic: *b"QVSR", version: 1, name: "shard write" };

/// Rows without a commit timestamp yet: as a transaction holds them and as the log carries them.
#[derive(Clone, Debug)]
pub struct RowBatch {
    /// User columns only; each field's metadata holds its column id under [`quiver_base::FIELD_ID_KEY`].
    pub batch: RecordBatch,
    /// One id for each row, in ascending order.
    pub row_ids: Vec<RowId>,
}

impl RowBatch {
    /// Some adjacent rows, which share the buffers of these.
    pub(crate) fn slice(&self, rows: Range<usize>) -> RowBatch {
        RowBatch { batch: self.batch.slice(rows.start, rows.len()), row_ids: self.row_ids[rows].to_vec() }
    }
}

/// The changes that one transaction makes to one shard.
#[derive(Clone, Debug, Default)]
pub struct ShardWrite {
    /// New row versions.
    pub inserts: Vec<Arc<RowBatch>>,
    /// The row versions to delete.
    pub deletes: Vec<RowId>,
}

impl ShardWrite {
    /// Whether the write changes nothing.
    pub fn is_empty(&self) -> bool {
        self.inserts.is_empty() && self.deletes.is_empty()
    }

    /// Serializes the write, with a format version and a checksum.
    pub fn encode(&self) -> Result<Vec<u8>> {
        let batches = self.inserts.iter().map(|rows| with_companions(&rows.batch));
        let batches = batches.collect::<Result<Vec<_>>>()?;
        let in_rows = batches.iter().all(|batch| fits(batch));
        let format = if in_rows { ROWS_FORMAT } else { IPC_FORMAT };
        let mut out = format.start();
        put_u64s(&mut out, self.deletes.iter().map(|row| row.0));
        out.extend_from_slice(&(self.inserts.len() as u32).to_le_bytes());
        for (rows, batch) in self.inserts.iter().zip(&batches) {
            put_u64s(&mut out, rows.row_ids.iter().map(|row| row.0));
            if in_rows { put_rows(&mut out, batch)? } else { put_batch(&mut out, batch)? }
        }
        Ok(format.finish(out))
    }

    /// Reads [`ShardWrite::encode`]'s bytes back; damage is XX001.
    pub fn decode(bytes: &[u8]) -> Result<ShardWrite> {
        let in_rows = bytes.starts_with(&ROWS_FORMAT.magic);
        let mut reader = if in_rows { ROWS_FORMAT.open(bytes)? } else { IPC_FORMAT.open(bytes)? };
        let deletes = reader.u64s()?.into_iter().map(RowId).collect();
        let count = reader.u32()?;
        let mut inserts = Vec::new();
        for _ in 0..count {
            let row_ids: Vec<RowId> = reader.u64s()?.into_iter().map(RowId).collect();
            let batch = match in_rows {
                true => take_rows(&mut reader, row_ids.len())?,
                false => take_batch(&mut reader)?,
            };
            if row_ids.len() != batch.num_rows() {
                return Err(Error::corrupt("shard write: row ids and rows differ in number"));
            }
            inserts.push(Arc::new(RowBatch { batch: without_companions(batch)?, row_ids }));
        }
        reader.end()?;
        Ok(ShardWrite { inserts, deletes })
    }
}

/// The approximate overhead of an Arrow IPC stream in bytes, per batch and per column, so that one allocation is enough.
const AROUND_BATCH: usize = 1024;
const AROUND_COLUMN: usize = 512;

/// Appends a batch as an Arrow IPC stream with its length before it.
pub(crate) fn put_batch(out: &mut Vec<u8>, batch: &RecordBatch) -> Result<()> {
    out.reserve(batch_bytes(batch) + AROUND_BATCH + AROUND_COLUMN * batch.num_columns());
    put_block_of(out, |out| {
        let mut writer = StreamWriter::try_new(out, batch.schema_ref())?;
        writer.write(batch)?;
        Ok(writer.finish()?)
    })
}

/// Reads [`put_batch`]'s bytes back.
pub(crate) fn take_batch(reader: &mut Reader<'_>) -> Result<RecordBatch> {
    let broken = |cause: arrow::error::ArrowError| Error::corrupt(format!("row batch: {cause}"));
    let mut stream = StreamReader::try_new(reader.block()?, None).map_err(broken)?;
    let batch = stream.next().ok_or_else(|| Error::corrupt("row batch: empty"))?.map_err(broken)?;
    Ok(batch)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::testing::{Row, rows};

    #[test]
    fn a_write_comes_back_and_damage_is_found() {
        let write = ShardWrite {
            inserts: vec![rows(&[Row::new(7, 1), Row::new(9, 2).without_vector()]), rows(&[])],
            deletes: vec![RowId(3), RowId(u64::MAX)],
        };
        let bytes = write.encode().unwrap();
        let back = ShardWrite::decode(&bytes).unwrap();
        assert_eq!(back.deletes, write.deletes);
        assert_eq!(back.inserts.len(), 2);
        for (a, b) in back.inserts.iter().zip(&write.inserts) {
            assert_eq!((a.batch.columns(), &a.row_ids), (b.batch.columns(), &b.row_ids));
        }
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 0x40;
            assert!(ShardWrite::decode(&bad).is_err(), "byte {at}");
            assert!(ShardWrite::decode(&bytes[..at]).is_err(), "cut to {at}");
        }
    }

    #[test]
    fn rows_without_columns_are_rows() {
        let schema = Arc::new(arrow::datatypes::Schema::empty());
        let batch = crate::columns::batch_of(schema, Vec::new(), 3).unwrap();
        let rows = RowBatch { batch, row_ids: vec![RowId(1), RowId(2), RowId(3)] };
        let write = ShardWrite { inserts: vec![Arc::new(rows)], deletes: Vec::new() };
        let back = ShardWrite::decode(&write.encode().unwrap()).unwrap();
        assert_eq!(back.inserts[0].batch.num_rows(), 3);
    }
}
