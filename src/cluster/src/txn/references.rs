//! Keys that rows of other tables refer to: held so that nobody takes them away, and looked for. Updates that leave a key as it is have
//! nothing to do with these locks.

use super::insert::{blocking, take_rows};
use super::{Isolation, RowLock, RowRef, Txn, concurrent_update};
use crate::Table;
use crate::keys::KeyValues;
use crate::locks::Resource;
use crate::txn::LOCK_BYTES;
use arrow::array::ArrayRef;
use quiver_base::{Error, IndexId, Result};
use quiver_storage::KeyDef;
use std::sync::Arc;

/// Above so many keys look-ups leave the async thread.
const INLINE_KEYS_MAX: usize = 256;

impl Txn {
    /// Locks keys of a unique index, one array a column: shared, so that they stay; exclusively, so that they may go.
    pub async fn lock_references(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
        lock: RowLock,
    ) -> Result<()> {
        let resources = self.reference_locks(table, index, keys)?;
        self.acquire(resources, lock.mode()).await?;
        Ok(())
    }

    /// Like [`Txn::lock_references`] without a wait: whether all the keys are locked.
    pub fn try_lock_references(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
        lock: RowLock,
    ) -> Result<bool> {
        let resources = self.reference_locks(table, index, keys)?;
        Ok(resources.into_iter().all(|resource| self.locks.try_acquire(resource, lock.mode())))
    }

    /// What stands for keys among the locks, in the order that all take them in.
    fn reference_locks(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
    ) -> Result<Vec<Resource>> {
        self.pin_term()?;
        let keys =
            KeyValues::of(&self.key_of(table, index)?, keys.to_vec(), keys.first().map_or(0, |it| it.len()))?;
        let hashes = keys
            .encoded
            .iter()
            .flatten()
            .map(|(_, hash)| Resource::reference(self.database_id, index, *hash));
        let mut resources: Vec<Resource> = hashes.collect();
        resources.sort_unstable();
        resources.dedup();
        self.lock_memory.try_grow("a transaction's locks", resources.len() * LOCK_BYTES)?;
        Ok(resources)
    }

    /// For each key whether some row has it, committed by now or written by this transaction. NULLs are in no key.
    pub async fn has_keys(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
    ) -> Result<Vec<bool>> {
        match table.is_partitioned() {
            true => self.partitions_have_keys(table, index, keys).await,
            false => self.stores_keys(table, index, keys).await,
        }
    }

    /// [`Txn::has_keys`] for a table that stores rows.
    pub(super) async fn stores_keys(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
    ) -> Result<Vec<bool>> {
        let def = self.key_of(table, index)?;
        let rows = keys.first().map_or(0, |it| it.len());
        let keys = Arc::new(KeyValues::of(&def, keys.to_vec(), rows)?);
        let layout = self.layout(table);
        self.own_keys.cover(&layout, &def, &table.shards, &self.buffer)?;
        let mut found = vec![false; rows];
        for (row, found) in found.iter_mut().enumerate() {
            *found = self.own_keys.find(&layout, &keys, row, &table.shards, &self.buffer)?.is_some();
        }
        let (source, shards) = (self.source(), table.shards.clone());
        let committed = move || {
            let newest = source.group.last_commit();
            for shard in shards.iter().filter(|shard| source.group.shard(**shard).is_some()) {
                let wanted: Vec<u32> = (0..rows as u32).filter(|row| !found[*row as usize]).collect();
                if wanted.is_empty() {
                    break;
                }
                let values = take_rows(&keys.values, &wanted, rows)?;
                let rows = source.find_keys(*shard, newest, &layout, &keys.def, &values)?;
                for (row, _) in wanted.iter().zip(rows).filter(|(_, row)| row.is_some()) {
                    found[*row as usize] = true;
                }
            }
            Ok(found)
        };
        if rows <= INLINE_KEYS_MAX { committed() } else { blocking(committed).await }
    }

    /// Refuses to change rows that are there but that the transaction's one snapshot does not show: 40001.
    pub fn refuse_unseen_rows(&self, rows: &[RowRef]) -> Result<()> {
        if self.options.isolation == Isolation::ReadCommitted {
            return Ok(());
        }
        let source = self.source();
        for row in rows.iter().filter(|row| !self.is_own(row)) {
            let snapshot = source.snapshot(row.shard, self.lease.read_ts);
            if snapshot.find(&[row.row])?.iter().any(Option::is_none) {
                return Err(concurrent_update());
            }
        }
        Ok(())
    }

    fn key_of(&self, table: &Arc<Table>, index: IndexId) -> Result<KeyDef> {
        let layout = self.layout(table);
        let key = layout.keys.iter().find(|key| key.id == index).cloned();
        key.ok_or_else(|| Error::internal(format!("table {} has no key {index}", table.id)))
    }
}
