//! Indexes the keys of the rows that a transaction has inserted and still buffers. Later rows are checked against these keys, so
//! the buffer does not have to be indexed again for every statement.

use super::buffer::Buffer;
use super::{RowRef, Txn};
use crate::keys::KeyValues;
use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use hashbrown::HashMap;
use quiver_base::{ColumnId, Error, FIELD_ID_KEY, IndexId, Result, ShardId};
use quiver_storage::{KeyDef, TableLayout, conform, encode_key, key_hash};
use std::ops::Range;

/// Rows by index and key hash. An index either has no entry, or an entry with all buffered rows of its table.
#[derive(Debug, Default)]
pub(super) struct OwnKeys(HashMap<StoredIndex, HashMap<u64, Vec<OwnKey>>>);

/// An index, and the first shard of its table. A TRUNCATE or a rewrite replaces the shards, and a rollback brings them back.
type StoredIndex = (IndexId, Option<ShardId>);

fn stored_index(index: IndexId, shards: &[ShardId]) -> StoredIndex {
    (index, shards.first().copied())
}

#[derive(Clone, Copy, Debug)]
struct OwnKey {
    row: RowRef,
    /// The buffer's position before the row was inserted.
    position: usize,
}

impl OwnKeys {
    /// Ensures that the keys of all buffered rows are known for an index, which may have been created after they were inserted.
    pub(super) fn cover(
        &mut self,
        layout: &TableLayout,
        key: &KeyDef,
        shards: &[ShardId],
        buffer: &Buffer,
    ) -> Result<()> {
        let index = stored_index(key.id, shards);
        if self.0.contains_key(&index) {
            return Ok(());
        }
        let mut keys: HashMap<u64, Vec<OwnKey>> = HashMap::new();
        for shard in shards {
            let Some(part) = buffer.shard(*shard) else { continue };
            let positions = buffer.insert_positions(*shard);
            for batch in &part.inserts {
                let values = columns_by_id(layout, &batch.batch, &key.columns, &(0..batch.row_ids.len()))?;
                for (at, row) in batch.row_ids.iter().enumerate() {
                    let Some(key) = encode_key(&values, at)? else { continue };
                    let after = positions.partition_point(|(first, _)| first <= row);
                    let position = after.checked_sub(1).map_or(0, |at| positions[at].1);
                    let row = RowRef { shard: *shard, row: *row };
                    keys.entry(key_hash(&key)).or_default().push(OwnKey { row, position });
                }
            }
        }
        self.0.insert(index, keys);
        Ok(())
    }

    /// The buffered row that has the key, unless this transaction has deleted it.
    pub(super) fn find(
        &self,
        layout: &TableLayout,
        key: &KeyValues,
        row: usize,
        shards: &[ShardId],
        buffer: &Buffer,
    ) -> Result<Option<RowRef>> {
        self.find_nth(0, layout, key, row, shards, buffer)
    }

    /// As [`Self::find`], but skips the first `skipped` of the rows that share a deferrable key.
    pub(super) fn find_nth(
        &self,
        mut skipped: usize,
        layout: &TableLayout,
        key: &KeyValues,
        row: usize,
        shards: &[ShardId],
        buffer: &Buffer,
    ) -> Result<Option<RowRef>> {
        let Some((bytes, hash)) = &key.encoded[row] else { return Ok(None) };
        let candidates = self.0.get(&stored_index(key.def.id, shards)).and_then(|keys| keys.get(hash));
        for OwnKey { row, .. } in candidates.into_iter().flatten() {
            if buffer.is_deleted(row.shard, row.row) {
                continue;
            }
            let Some((batch, at)) = buffer.shard(row.shard).and_then(|part| part.find(row.row)) else {
                continue;
            };
            let values = columns_by_id(layout, &batch.batch, &key.def.columns, &(at..at + 1))?;
            if encode_key(&values, 0)?.as_ref() == Some(bytes) {
                if skipped == 0 {
                    return Ok(Some(*row));
                }
                skipped -= 1;
            }
        }
        Ok(None)
    }

    /// Records the key of a new row. If the index is not [covered](Self::cover) yet, the row is found in the buffer later.
    pub(super) fn add(
        &mut self,
        index: IndexId,
        shards: &[ShardId],
        hash: u64,
        row: RowRef,
        position: usize,
    ) {
        if let Some(keys) = self.0.get_mut(&stored_index(index, shards)) {
            keys.entry(hash).or_default().push(OwnKey { row, position });
        }
    }

    /// Forgets rows inserted at or after a position.
    pub(super) fn truncate(&mut self, position: usize) {
        for keys in self.0.values_mut() {
            keys.retain(|_, rows| {
                rows.retain(|own| own.position < position);
                !rows.is_empty()
            });
        }
    }

    /// Forgets the rows that have left the buffer. No rollback to a later savepoint removes the others.
    pub(super) fn keep_buffered(&mut self, buffer: &Buffer) {
        for keys in self.0.values_mut() {
            keys.retain(|_, rows| {
                rows.retain(|own| {
                    buffer.shard(own.row.shard).is_some_and(|part| part.find(own.row.row).is_some())
                });
                rows.iter_mut().for_each(|own| own.position = 0);
                !rows.is_empty()
            });
        }
    }

    /// Forgets the rows that have gone to the log. Those of temporary tables stay, and no rollback to a later savepoint removes
    /// them.
    pub(super) fn set_flushed(&mut self) {
        self.0.retain(|_, keys| {
            keys.values().flatten().next().is_some_and(|own| crate::data::is_temporary(own.row.shard))
        });
        self.0.values_mut().flat_map(HashMap::values_mut).flatten().for_each(|own| own.position = 0);
    }
}

/// Columns of some rows of a buffered batch, by id. The table may have been altered since the batch was written.
fn columns_by_id(
    layout: &TableLayout,
    batch: &RecordBatch,
    ids: &[ColumnId],
    rows: &Range<usize>,
) -> Result<Vec<ArrayRef>> {
    let schema = batch.schema_ref();
    let position = |id: &ColumnId| {
        let wanted = id.to_string();
        schema.fields().iter().position(|field| field.metadata().get(FIELD_ID_KEY) == Some(&wanted))
    };
    let column = |id: &ColumnId| {
        if let Some(computed) = layout.computed(*id) {
            let inputs = columns_by_id(layout, batch, computed.of.columns(), rows)?;
            return computed.evaluate(layout, inputs, rows.len());
        }
        let def = layout.column(*id).ok_or_else(|| Error::internal(format!("no column {id}")))?;
        conform(def, position(id).map(|at| batch.column(at).slice(rows.start, rows.len())), rows.len())
    };
    ids.iter().map(column).collect()
}

impl Txn {
    /// Ensures that the keys of the transaction's buffered rows are known for every unique index.
    pub(super) fn cover_own_keys(
        &mut self,
        layout: &TableLayout,
        keys: &[KeyValues],
        shards: &[ShardId],
    ) -> Result<()> {
        for key in keys {
            self.own_keys.cover(layout, &key.def, shards, &self.buffer)?;
        }
        Ok(())
    }
}
