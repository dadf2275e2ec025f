//! The contents of a shard at one log position. A change copies whatever a snapshot or a job still holds.

pub(crate) mod gc;
mod inheritance;
pub(crate) mod manifest;
mod pinned_segment;
pub(crate) mod pins;
pub(crate) mod sealed;
pub(crate) mod tombstones;

use crate::chunk::{Born, Chunk};
use crate::columns::few_rows::FEW_ROWS;
use crate::memtable::Memtable;
use crate::rows::RowBatch;
use crate::{LoggedWrite, ShardWrite, StorageEnv};
use inheritance::InheritingCommits;
use quiver_base::{Result, RowId, SegmentId, Timestamp, TxnId};
use roaring::RoaringTreemap;
use sealed::Sealed;
use std::collections::BTreeMap;
use std::sync::Arc;
use tombstones::Tombstones;

/// The most bytes of rows that a commit copies while readers wait.
const QUICK_COMMIT_BYTES: usize = 32 << 10;

/// Everything that apply changes. A clone shares what did not change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Version {
    /// Sealed rows, in the order in which the segments were published.
    pub(crate) segments: Vec<Sealed>,
    /// Committed rows that no segment holds.
    pub(crate) memtable: Memtable,
    /// The deletion timestamps of rows that are still stored and are not yet in a published delete bitmap.
    pub(crate) tombstones: Tombstones,
    /// The staged writes of open transactions.
    pub(crate) staged: BTreeMap<TxnId, Staged>,
    /// The newest commit.
    pub(crate) newest_ts: Timestamp,
    /// Rows committed at or before it are in segments.
    pub(crate) flushed_ts: Timestamp,
    /// The largest row id seen.
    pub(crate) max_row_id: RowId,
    /// Rows deleted at or before this timestamp may have been removed, so no read may use an earlier one.
    pub(crate) horizon: Timestamp,
    /// Set while rows in the memtable have inherited values.
    pub(crate) inheriting: Option<InheritingCommits>,
}

/// The writes that one transaction has staged.
#[derive(Clone, Debug, Default)]
pub(crate) struct Staged {
    /// Rows that were written out before the transaction ended.
    pub(crate) segments: Vec<Sealed>,
    /// How many batches those rows came in.
    pub(crate) spilled_batches: u64,
    /// The later rows, one chunk for each batch. Only the transaction sees them.
    pub(crate) chunks: Vec<Arc<Chunk>>,
    /// The ids of the rows that it deletes. Its snapshots share this set.
    pub(crate) deletes: Arc<RoaringTreemap>,
    /// Whether `chunks` may have inherited values.
    pub(crate) inherits: bool,
}

impl Staged {
    /// Bytes of the rows in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes()).sum()
    }
}

impl Version {
    /// Makes a write visible, together with the writes that its transaction has staged.
    pub(crate) fn commit(
        &mut self,
        ts: Timestamp,
        LoggedWrite { write, inherited }: &LoggedWrite,
        staged: Option<TxnId>,
        env: &Arc<StorageEnv>,
    ) {
        self.newest_ts = self.newest_ts.max(ts);
        let staged = staged.and_then(|txn| self.staged.remove(&txn)).unwrap_or_default();
        for sealed in staged.segments {
            let mut meta = sealed.meta().clone();
            meta.commit_override = Some(ts);
            self.segments.push(sealed.with_meta(meta));
        }
        if staged.inherits || !inherited.is_empty() {
            self.inheriting = Some(InheritingCommits::including(self.inheriting, ts));
        }
        for chunk in staged.chunks {
            let chunk = self.adopt(&chunk, chunk.len(), Born::All(ts));
            self.memtable.append(chunk, &env.memory);
        }
        for rows in &write.inserts {
            self.note_ids(rows);
            let chunk = self.with_inherited(Chunk::new(rows.clone(), Born::All(ts), &env.memory), inherited);
            self.memtable.append(chunk, &env.memory);
        }
        for row in staged.deletes.iter().map(RowId).chain(write.deletes.iter().copied()) {
            self.delete(row, ts);
        }
    }

    /// Whether the commit of a write whose rows take `bytes` is so quick that readers may wait for it. Copying the version, with
    /// the tombstones and deletes that the commit changes, would take a large share of its time.
    pub(crate) fn commits_quickly(&self, write: &ShardWrite, bytes: usize) -> bool {
        let rows = match &write.inserts[..] {
            [] => 0,
            [only] => only.row_ids.len(),
            _ => return false,
        };
        rows + write.deletes.len() <= FEW_ROWS
            && bytes + self.memtable.bytes_merged_with(rows, bytes) <= QUICK_COMMIT_BYTES
    }

    /// Stores a part of an open transaction's writes.
    pub(crate) fn stage(
        &mut self,
        txn: TxnId,
        LoggedWrite { write, inherited }: &LoggedWrite,
        env: &Arc<StorageEnv>,
    ) {
        write.inserts.iter().for_each(|rows| self.note_ids(rows));
        let chunks = write
            .inserts
            .iter()
            .map(|rows| Chunk::new(rows.clone(), Born::All(Timestamp::ZERO), &env.memory));
        let chunks: Vec<_> = chunks.map(|chunk| Arc::new(self.with_inherited(chunk, inherited))).collect();
        let staged = self.staged.entry(txn).or_default();
        staged.chunks.extend(chunks);
        staged.inherits |= !inherited.is_empty();
        if !write.deletes.is_empty() {
            Arc::make_mut(&mut staged.deletes).extend(write.deletes.iter().map(|row| row.0));
        }
    }

    /// Whether a committed row is stored and not deleted. Blocks if its segment has a published bitmap.
    pub(crate) fn is_live(&self, row: RowId) -> Result<bool> {
        if self.tombstones.contains(row) {
            return Ok(false);
        }
        let Some((at, _)) = self.sealed_slot(row) else { return Ok(self.memtable.position(row).is_some()) };
        let Some(dead) = self.segments[at].segment.deletes()? else { return Ok(true) };
        // A bitmap has only rows that no current snapshot sees, and the caller has seen this one. So a failed read must not hide
        // it.
        let position = self.segments[at].segment.position(row).ok().flatten();
        Ok(position.is_none_or(|position| !dead.contains(position)))
    }

    /// The segment that holds a row, and the row's slot.
    fn sealed_slot(&self, row: RowId) -> Option<(usize, u32)> {
        self.segments.iter().enumerate().find_map(|(at, sealed)| Some((at, sealed.slot(row)?)))
    }

    /// The memory of the deletes, which no chunk or segment has reserved.
    pub(crate) fn delete_bytes(&self) -> usize {
        let staged: usize = self.staged.values().map(|staged| staged.deletes.serialized_size()).sum();
        self.tombstones.memory_bytes() + staged
    }

    /// The segment with this id.
    pub(crate) fn segment(&self, id: SegmentId) -> Option<&Sealed> {
        self.segments.iter().find(|sealed| sealed.meta().id == id)
    }

    /// All segments, including those of open transactions.
    pub(crate) fn all_segments(&self) -> impl Iterator<Item = &Sealed> {
        self.segments.iter().chain(self.staged.values().flat_map(|staged| &staged.segments))
    }

    /// Marks a row as deleted at `ts`. Does nothing if the row is unknown or already deleted.
    pub(crate) fn delete(&mut self, row: RowId, ts: Timestamp) {
        if self.tombstones.contains(row) {
            return;
        }
        if !self.memtable.delete(row, ts) {
            let Some((segment, slot)) = self.sealed_slot(row) else { return };
            self.segments[segment].deletes.push(slot, ts);
        }
        self.tombstones.insert(row, ts);
    }

    fn note_ids(&mut self, rows: &RowBatch) {
        if let Some(newest) = rows.row_ids.iter().max() {
            self.max_row_id = self.max_row_id.max(*newest);
        }
    }
}
