//! Writes to the shard of a temporary table. Its rows stay in memory or in mapped files. Only one session reads them, so it keeps
//! no history.

use super::Shard;
use crate::chunk::{Born, Chunk};
use crate::memtable::{MemChunk, Memtable};
use crate::version::Version;
use crate::{MappedRows, RowBatch, ShardWrite, StorageEnv};
use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use quiver_base::{DiskSpace, MemoryBudget, Result, RowId, ShardId, Timestamp};
use std::sync::Arc;

/// Where the rows of a session's temporary tables are kept.
#[derive(Clone, Copy, Debug)]
pub struct TemporaryStore<'a> {
    /// The budget for the rows in memory.
    pub memory: &'a Arc<MemoryBudget>,
    /// The session's mapped files.
    pub mapped: &'a MappedRows,
    /// The disk for further files.
    pub disk: &'a Arc<DiskSpace>,
}

impl Shard {
    /// Creates an empty shard that is not registered for background maintenance.
    pub fn temporary(id: ShardId, env: Arc<StorageEnv>) -> Arc<Shard> {
        Shard::of(id, env, Version::default())
    }

    /// Makes a write visible to every later snapshot, whatever its timestamp. Returns the bytes of all rows that are then in
    /// memory.
    pub fn commit_temporary(&self, write: ShardWrite, store: TemporaryStore<'_>) -> usize {
        self.change(|version| {
            for rows in write.inserts {
                version.memtable.append(store.chunk(rows), store.memory);
            }
            write.deletes.iter().for_each(|row| version.delete(*row, Timestamp::ZERO));
            // No flush ever removes the dead rows. They are dropped once they outnumber the live rows, which takes amortized
            // constant time per delete.
            if version.tombstones.len() * 2 > version.memtable.rows()
                && let Ok(memtable) = store.live_rows(version)
            {
                *version = Version { memtable, ..Version::default() };
            }
            // If the disk has no room, the rows stay in memory, and the memory limit then refuses further rows.
            drop(store.map_if_large(&mut version.memtable));
            version.memtable.chunks().iter().map(|it| it.chunk.resident_bytes()).sum()
        })
    }
}

impl TemporaryStore<'_> {
    fn chunk(self, rows: Arc<RowBatch>) -> Chunk {
        let new = if self.mapped.contains(&rows.batch) { Chunk::mapped } else { Chunk::new };
        new(rows, Born::All(Timestamp::ZERO), self.memory)
    }

    fn map_if_large(self, memtable: &mut Memtable) -> Result<()> {
        let resident = || memtable.chunks().iter().filter(|it| it.chunk.resident_bytes() == it.chunk.bytes());
        if resident().map(|it| it.chunk.bytes()).sum::<usize>() <= MappedRows::threshold_bytes(self.memory) {
            return Ok(());
        }
        let resident: Vec<MemChunk> = resident().cloned().collect();
        let batches =
            self.mapped.map(self.disk, resident.iter().map(|it| Ok(it.chunk.rows().batch.clone())))?;
        for (old, batch) in resident.chunks(1).zip(batches) {
            let rows = Arc::new(RowBatch { batch, row_ids: old[0].chunk.row_ids().to_vec() });
            memtable.join(old, &Arc::new(Chunk::mapped(rows, Born::All(Timestamp::ZERO), self.memory)));
        }
        Ok(())
    }

    fn live_rows(self, version: &Version) -> Result<Memtable> {
        let (mut live, is_live) = (Memtable::default(), |row: &RowId| !version.tombstones.contains(*row));
        for entry in version.memtable.chunks() {
            let RowBatch { batch, row_ids } = &*entry.chunk.rows();
            let batch = filter_record_batch(
                batch,
                &BooleanArray::from(row_ids.iter().map(is_live).collect::<Vec<_>>()),
            )?;
            let rows = RowBatch { batch, row_ids: row_ids.iter().copied().filter(is_live).collect() };
            live.append(self.chunk(Arc::new(rows)), self.memory);
            self.map_if_large(&mut live)?;
        }
        Ok(live)
    }
}
