//! Encodes the writes of a transaction for the log, without the long values that its updates have left unchanged.

use super::buffer::has_row_over;
use super::{RowRef, Txn};
use bytes::Bytes;
use quiver_base::{Result, RowId, ShardId};
use quiver_storage::ShardWrite;

impl Txn {
    /// The bytes of one shard's write in a log entry.
    pub(super) fn encode_write(&self, id: ShardId, write: ShardWrite) -> Result<Bytes> {
        if self.may_inherit(id, &write)
            && let Some(shard) = self.group.shard(id)
            && let Some((_, table)) = self.catalog.owner_of(id)
        {
            let origin_of = |row: RowId| {
                let origin = self.locks.origin(RowRef { shard: id, row })?.row;
                (origin.shard == id && self.buffer.is_deleted(id, origin.row)).then_some(origin.row)
            };
            let unread = self.unread_columns.iter().filter(|(of, _)| *of == table.id);
            let unread: Vec<_> = unread.map(|(_, column)| *column).collect();
            return Ok(shard.omit_unchanged(write, &self.layout(table), origin_of, &unread).encode()?.into());
        }
        Ok(write.encode()?.into())
    }

    fn may_inherit(&self, shard: ShardId, write: &ShardWrite) -> bool {
        let replica = &self.cluster.replica;
        self.buffer.shard(shard).is_some_and(|written| !written.deletes.is_empty())
            && write.has_long_values()
            && !replica.has_mixed_releases()
            // The followers of a cluster with query nodes lack the segments, so their searches would wait for the store.
            && !(replica.has_other_nodes() && self.cluster.workers.query_nodes().is_some())
            // A row that is too long is refused by the size of its entry.
            && !write.inserts.iter().any(|rows| has_row_over(&rows.batch, replica.config.row_bytes_max))
    }
}
