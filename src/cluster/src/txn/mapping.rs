//! Moves buffered rows that cannot go to the log into memory-mapped files. These are the rows of temporary tables, and the rows
//! that a rollback to a savepoint may undo.

use super::Txn;
use super::buffer::split_write;
use crate::data::is_temporary;
use crate::layout::unique_indexes;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::DataType;
use quiver_base::{Error, Result, RowId, RowStore, Term, TxnId};
use quiver_storage::{MappedRows, ShardWrite};

/// The memory of one entry of [`OwnKeys`](super::own_keys::OwnKeys), in bytes.
const OWN_KEY_BYTES: usize = 112;

impl Txn {
    /// Returns the same rows in a [mapped file](MappedRows), where they take no memory. The session fails if the file cannot be
    /// read.
    pub fn map_rows(&self, rows: impl IntoIterator<Item = Result<RecordBatch>>) -> Result<Vec<RecordBatch>> {
        self.mapped()?.map(self.cluster.disk(), rows)
    }

    /// Returns the values of a store as [one array](MappedRows::join) in such a file.
    pub fn map_values(&self, ty: &DataType, values: &RowStore) -> Result<ArrayRef> {
        self.mapped()?.join(self.cluster.disk(), ty, values)
    }

    /// Whether the transaction belongs to a session, which can map rows.
    pub fn can_map(&self) -> bool {
        self.mapped.is_some()
    }

    fn mapped(&self) -> Result<&MappedRows> {
        self.mapped.as_deref().ok_or_else(|| Error::internal("only a session can map rows"))
    }

    /// Maps the buffered rows of temporary tables if they are many, and those of the other tables too unless these
    /// `can_be_staged`.
    pub(super) fn map_if_large(&mut self, can_be_staged: bool) {
        let threshold = MappedRows::threshold_bytes(self.memory.budget());
        let Some(mapped) = self.mapped.as_ref().filter(|_| self.buffer.bytes() > threshold) else { return };
        let keys = |shard| self.catalog.owner_of(shard).map_or(0, |(_, table)| unique_indexes(table).count());
        let row_bytes = |shard| size_of::<RowId>() + keys(shard) * OWN_KEY_BYTES;
        let is_wanted = |shard| !can_be_staged || is_temporary(shard);
        let map = |rows: Vec<RecordBatch>| mapped.map(self.cluster.disk(), rows.into_iter().map(Ok));
        // Rows for which the disk has no room stay in memory, whose limit then applies.
        if self.buffer.map_rows(is_wanted, threshold, row_bytes, map).is_ok() {
            self.release_buffer_memory();
        }
    }

    /// Releases the memory of the rows that the buffer no longer holds in memory.
    pub(super) fn release_buffer_memory(&mut self) {
        self.memory.shrink(self.memory.bytes().saturating_sub(self.buffer.resident_bytes()));
    }

    /// Fails with XX001 if mapped rows of the session could not be read.
    pub(super) fn check_mapped_rows(&self) -> Result<()> {
        self.mapped.as_ref().map_or(Ok(()), |mapped| mapped.check())
    }

    /// Sends the mapped rows of permanent tables to the log, one entry at a time so that flushes can keep up.
    pub(super) async fn stage_mapped_rows(&mut self, txn: TxnId, term: Term) -> Result<()> {
        for (shard, batches) in self.buffer.mapped_rows() {
            let Some(last) = batches.last().and_then(|rows| rows.row_ids.last()).copied() else { continue };
            let write = ShardWrite { inserts: batches, deletes: Vec::new() };
            for piece in split_write(write, super::commit::ENTRY_BYTES) {
                self.cluster.scheduler.admit_write(&self.cluster).await?;
                self.stage_entry(txn, term, shard.0, piece).await?.into_result()?;
            }
            self.check_mapped_rows()?;
            self.buffer.set_staged(shard, last);
        }
        Ok(())
    }
}
