//! Writes to the shard of a temporary table. Its rows stay in memory, and only one session reads them, so it keeps no history.

use super::Shard;
use crate::chunk::{Born, Chunk};
use crate::memtable::Memtable;
use crate::version::Version;
use crate::{RowBatch, ShardWrite, StorageEnv};
use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use quiver_base::{MemoryBudget, Result, RowId, ShardId, Timestamp};
use std::sync::Arc;

impl Shard {
    /// An empty shard of which background maintenance is not told.
    pub fn temporary(id: ShardId, env: Arc<StorageEnv>) -> Arc<Shard> {
        Shard::of(id, env, Version::default())
    }

    /// Makes a write visible to every later snapshot, whatever its timestamp. The rows are counted against `memory`.
    pub fn commit_temporary(&self, write: ShardWrite, memory: &Arc<MemoryBudget>) {
        self.change(|version| {
            for rows in write.inserts {
                version.memtable.append(Chunk::new(rows, Born::All(Timestamp::ZERO), memory), memory);
            }
            write.deletes.iter().for_each(|row| version.delete(*row, Timestamp::ZERO));
            // No flush ever removes the dead rows. They are dropped once they outnumber the others, which costs a constant per delete.
            if version.tombstones.len() * 2 > version.memtable.rows()
                && let Ok(memtable) = live_rows(version, memory)
            {
                *version = Version { memtable, ..Version::default() };
            }
        });
    }
}

fn live_rows(version: &Version, memory: &Arc<MemoryBudget>) -> Result<Memtable> {
    let (mut live, is_live) = (Memtable::default(), |row: &RowId| !version.tombstones.contains(*row));
    for entry in version.memtable.chunks() {
        let RowBatch { batch, row_ids } = entry.chunk.rows().as_ref();
        let batch =
            filter_record_batch(batch, &BooleanArray::from(row_ids.iter().map(is_live).collect::<Vec<_>>()))?;
        let rows = RowBatch { batch, row_ids: row_ids.iter().copied().filter(is_live).collect() };
        live.append(Chunk::new(Arc::new(rows), Born::All(Timestamp::ZERO), memory), memory);
    }
    Ok(live)
}
