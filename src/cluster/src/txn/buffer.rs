//! Buffers the writes that a transaction has not yet sent to the log. They are kept by shard and in order, so that a rollback to
//! a savepoint can undo the later ones. The buffer does not deal with locks.

use crate::data::is_temporary;
use arrow::array::BooleanArray;
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::record_batch::RecordBatch;
use quiver_base::{Result, RowId, ShardId, batch_bytes};
use quiver_storage::{OwnRows, RowBatch, RowIdSet, ShardWrite};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Buffered writes of one transaction.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    written: Arc<Written>,
    ops: Vec<Op>,
    /// The deleted row versions whose deletes are not in the log yet.
    pending_deletes: BTreeMap<ShardId, Vec<RowId>>,
    bytes: usize,
    /// The part of `bytes` that belongs to temporary tables.
    temporary_bytes: usize,
    /// The bytes of all rows that have ever been added, wherever they are now.
    pub(super) added_bytes: usize,
}

/// The part of the buffer that the transaction's own reads see. A reader keeps a copy, so small batches are merged to keep
/// cloning cheap however many statements have run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Written {
    shards: BTreeMap<ShardId, ShardBuffer>,
}

/// The buffered writes to one shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShardBuffer {
    /// The inserted rows. The row ids ascend from one batch to the next.
    pub(crate) inserts: Vec<Arc<OwnRows>>,
    /// All row versions that this transaction has deleted, including those whose deletes are staged.
    pub(crate) deletes: Arc<RowIdSet>,
    /// The ascending ranges of the row ids that this transaction has inserted, including staged rows. Each range excludes its
    /// end.
    own_rows: Vec<(u64, u64)>,
    /// One entry for each of the leading batches of `inserts` that are in mapped files: the bytes of memory that the mapping
    /// saves.
    mapped: Vec<usize>,
}

#[derive(Clone, Debug)]
enum Op {
    /// An insert of rows into a shard, starting at the row id `first`.
    Insert {
        shard: ShardId,
        first: RowId,
        bytes: usize,
    },
    Delete {
        shard: ShardId,
        count: usize,
    },
}

/// Batches are merged up to this many rows.
const MERGED_ROWS_MAX: usize = 8_192;
/// Batches are merged up to about this many bytes.
const MERGED_BYTES_MAX: usize = 1 << 20;

impl Written {
    pub(crate) fn shard(&self, shard: ShardId) -> Option<&ShardBuffer> {
        self.shards.get(&shard)
    }
}

impl ShardBuffer {
    pub(crate) fn is_empty(&self) -> bool {
        self.inserts.is_empty() && self.deletes.is_empty()
    }

    /// Whether this transaction inserted the row.
    pub(crate) fn is_own(&self, row: RowId) -> bool {
        let after = self.own_rows.partition_point(|(start, _)| *start <= row.0);
        after > 0 && row.0 < self.own_rows[after - 1].1
    }

    /// The batch and position of a row that is still buffered.
    pub(crate) fn find(&self, row: RowId) -> Option<(&Arc<RowBatch>, usize)> {
        let starts_before = |batch: &Arc<OwnRows>| batch.row_ids.first().is_some_and(|first| *first <= row);
        let after = self.inserts.partition_point(starts_before);
        let batch = self.inserts.get(after.checked_sub(1)?)?;
        Some((&batch.rows, batch.row_ids.binary_search(&row).ok()?))
    }

    fn push(&mut self, rows: RowBatch) {
        let (Some(first), Some(last)) = (rows.row_ids.first(), rows.row_ids.last()) else { return };
        match self.own_rows.last_mut() {
            Some((_, end)) if *end == first.0 => *end = last.0 + 1,
            _ => self.own_rows.push((first.0, last.0 + 1)),
        }
        self.inserts.push(OwnRows::new(rows));
        while let [.., older, newer] = &self.inserts[self.mapped.len()..] {
            let Some(merged) = merged(older, newer) else { break };
            self.inserts.truncate(self.inserts.len() - 2);
            self.inserts.push(OwnRows::new(merged));
        }
    }

    /// Removes all rows from the id `from` on.
    fn cut(&mut self, from: RowId) {
        while let Some(last) = self.inserts.last() {
            let keep = last.row_ids.partition_point(|row| *row < from);
            if keep == last.row_ids.len() {
                break;
            }
            let kept = RowBatch { batch: last.batch.slice(0, keep), row_ids: last.row_ids[..keep].to_vec() };
            if let Some(saved) = self.mapped.get_mut(self.inserts.len() - 1) {
                *saved =
                    saved.saturating_sub(batch_bytes(&last.batch).saturating_sub(batch_bytes(&kept.batch)));
            }
            self.inserts.pop();
            if keep > 0 {
                self.inserts.push(OwnRows::new(kept));
            }
        }
        self.mapped.truncate(self.inserts.len());
        self.own_rows.retain(|(start, _)| *start < from.0);
        if let Some((_, end)) = self.own_rows.last_mut() {
            *end = (*end).min(from.0);
        }
    }

    /// The write that must be made durable. Rows that the transaction has both inserted and deleted are left out, except from the
    /// first `whole` batches.
    fn to_write(&self, pending_deletes: &[RowId], whole: usize) -> Result<ShardWrite> {
        let (whole, others) = self.inserts.split_at(whole);
        let mut write = ShardWrite::default();
        write.inserts.extend(whole.iter().map(|batch| batch.rows.clone()));
        let last_whole = whole.last().and_then(|batch| batch.row_ids.last());
        for batch in others {
            write.inserts.extend(without(&batch.rows, &self.deletes)?);
        }
        let is_written = |row: &&RowId| Some(*row) <= last_whole || self.find(**row).is_none();
        write.deletes = pending_deletes.iter().filter(is_written).copied().collect();
        // A shard keeps the deletes of a commit compact if they arrive in order.
        write.deletes.sort_unstable();
        Ok(write)
    }
}

/// Merges two adjacent batches, unless the older one is larger. This rule ensures that each row is copied only a few times.
fn merged(older: &RowBatch, newer: &RowBatch) -> Option<RowBatch> {
    let rows = older.row_ids.len() + newer.row_ids.len();
    let fits = older.row_ids.len() <= newer.row_ids.len() && rows <= MERGED_ROWS_MAX;
    if !fits || older.batch.schema_ref() != newer.batch.schema_ref() {
        return None;
    }
    if batch_bytes(&older.batch) + batch_bytes(&newer.batch) > MERGED_BYTES_MAX {
        return None;
    }
    // If the merge fails, the two batches stay separate, which is still correct.
    let batch = concat_batches(older.batch.schema_ref(), [&older.batch, &newer.batch]).ok()?;
    let row_ids = older.row_ids.iter().chain(&newer.row_ids).copied().collect();
    Some(RowBatch { batch, row_ids })
}

/// The rows of a batch that are not in `gone`, or `None` if there are no such rows.
fn without(batch: &Arc<RowBatch>, gone: &RowIdSet) -> Result<Option<Arc<RowBatch>>> {
    let keep: Vec<bool> = match gone.is_empty() {
        true => return Ok(Some(batch.clone())),
        false => batch.row_ids.iter().map(|row| !gone.contains(row)).collect(),
    };
    match keep.iter().filter(|keep| **keep).count() {
        0 => Ok(None),
        all if all == keep.len() => Ok(Some(batch.clone())),
        _ => {
            let row_ids = batch.row_ids.iter().zip(&keep).filter(|(_, keep)| **keep).map(|(row, _)| *row);
            let row_ids = row_ids.collect();
            let batch = filter_record_batch(&batch.batch, &BooleanArray::from(keep))?;
            Ok(Some(Arc::new(RowBatch { batch, row_ids })))
        }
    }
}

/// The rows of a batch whose ids are above `last`, unless there are none.
pub(super) fn rows_after(rows: &RowBatch, last: RowId) -> Option<RowBatch> {
    let start = rows.row_ids.partition_point(|row| *row <= last);
    let row_ids = rows.row_ids[start..].to_vec();
    (!row_ids.is_empty()).then(|| RowBatch { batch: rows.batch.slice(start, row_ids.len()), row_ids })
}

impl Buffer {
    /// The current writes, for a reader.
    pub(crate) fn written(&self) -> &Arc<Written> {
        &self.written
    }

    pub(crate) fn shard(&self, shard: ShardId) -> Option<&ShardBuffer> {
        self.written.shard(shard)
    }

    /// A buffer that shows the same writes and has none of them to undo or to log.
    pub(crate) fn for_reader(&self) -> Buffer {
        Buffer { written: self.written.clone(), ..Buffer::default() }
    }

    fn shard_mut(&mut self, shard: ShardId) -> &mut ShardBuffer {
        Arc::make_mut(&mut self.written).shards.entry(shard).or_default()
    }

    /// The approximate size of the writes that still have to go to the log.
    pub(crate) fn pending_bytes(&self) -> usize {
        let deletes: usize = self
            .pending_deletes
            .iter()
            .filter(|(shard, _)| !is_temporary(**shard))
            .map(|(_, rows)| rows.len())
            .sum();
        self.bytes - self.temporary_bytes + deletes * size_of::<RowId>()
    }

    /// Bytes of buffered rows.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part of [`Buffer::bytes`] that takes memory.
    pub(crate) fn resident_bytes(&self) -> usize {
        self.bytes.saturating_sub(self.written.shards.values().flat_map(|part| &part.mapped).sum())
    }

    /// Replaces the in-memory rows of some shards with the copies that `map` makes, if they exceed `threshold` bytes. Each row
    /// still takes `row_bytes` of memory afterwards.
    pub(crate) fn map_rows(
        &mut self,
        is_wanted: impl Fn(ShardId) -> bool,
        threshold: usize,
        row_bytes: impl Fn(ShardId) -> usize,
        map: impl FnOnce(Vec<RecordBatch>) -> Result<Vec<RecordBatch>>,
    ) -> Result<()> {
        let parts = self.written.shards.iter().filter(|(shard, _)| is_wanted(**shard));
        let resident = parts.flat_map(|(_, part)| &part.inserts[part.mapped.len()..]).map(|rows| &rows.batch);
        if resident.clone().map(batch_bytes).sum::<usize>() <= threshold {
            return Ok(());
        }
        let mut copies = map(resident.cloned().collect())?.into_iter();
        for (shard, part) in
            Arc::make_mut(&mut self.written).shards.iter_mut().filter(|(it, _)| is_wanted(**it))
        {
            for (rows, batch) in part.inserts[part.mapped.len()..].iter_mut().zip(&mut copies) {
                part.mapped
                    .push(batch_bytes(&rows.batch).saturating_sub(batch.num_rows() * row_bytes(*shard)));
                *rows = OwnRows::new(RowBatch { batch, row_ids: rows.row_ids.clone() });
            }
        }
        Ok(())
    }

    /// The mapped rows of each shard of a permanent table that has some.
    pub(crate) fn mapped_rows(&self) -> Vec<(ShardId, Vec<Arc<RowBatch>>)> {
        let parts =
            self.written.shards.iter().filter(|(shard, it)| !is_temporary(**shard) && !it.mapped.is_empty());
        let rows =
            |part: &ShardBuffer| part.inserts[..part.mapped.len()].iter().map(|it| it.rows.clone()).collect();
        parts.map(|(shard, part)| (*shard, rows(part))).collect()
    }

    /// The number of buffered rows of permanent tables.
    pub(crate) fn pending_rows(&self) -> usize {
        let parts = self.written.shards.iter().filter(|(shard, _)| !is_temporary(**shard));
        parts.flat_map(|(_, part)| &part.inserts).map(|rows| rows.row_ids.len()).sum()
    }

    /// Whether there are deletes in permanent tables that are not in the log yet.
    pub(crate) fn has_pending_deletes(&self) -> bool {
        self.pending_deletes.iter().any(|(shard, rows)| !is_temporary(*shard) && !rows.is_empty())
    }

    /// Whether nothing is buffered.
    pub(crate) fn is_flushed(&self) -> bool {
        self.unflushed_shards().next().is_none()
    }

    /// The shards that have buffered writes. A shard may appear twice.
    pub(crate) fn unflushed_shards(&self) -> impl Iterator<Item = ShardId> {
        let inserted =
            self.written.shards.iter().filter(|(_, part)| !part.inserts.is_empty()).map(|(shard, _)| *shard);
        inserted
            .chain(self.pending_deletes.iter().filter(|(_, rows)| !rows.is_empty()).map(|(shard, _)| *shard))
    }

    /// The current position in the sequence of writes, to which a rollback can return.
    pub(crate) fn position(&self) -> usize {
        self.ops.len()
    }

    /// For each insert into a shard that is still buffered, its first row id and the position before it, in ascending order.
    pub(crate) fn insert_positions(&self, shard: ShardId) -> Vec<(RowId, usize)> {
        let position = |(position, op): (usize, &Op)| match op {
            Op::Insert { shard: at, first, .. } if *at == shard => Some((*first, position)),
            _ => None,
        };
        self.ops.iter().enumerate().filter_map(position).collect()
    }

    pub(crate) fn insert(&mut self, shard: ShardId, rows: RowBatch) {
        let Some(first) = rows.row_ids.first().copied() else { return };
        let bytes = batch_bytes(&rows.batch);
        self.shard_mut(shard).push(rows);
        self.bytes += bytes;
        self.added_bytes += bytes;
        self.temporary_bytes += if is_temporary(shard) { bytes } else { 0 };
        self.ops.push(Op::Insert { shard, first, bytes });
    }

    /// Deletes rows, and returns how many of them had not been deleted before.
    pub(crate) fn delete(&mut self, shard: ShardId, rows: impl IntoIterator<Item = RowId>) -> usize {
        let pending = self.pending_deletes.entry(shard).or_default();
        let before = pending.len();
        let part = Arc::make_mut(&mut self.written).shards.entry(shard).or_default();
        let deletes = Arc::make_mut(&mut part.deletes);
        pending.extend(rows.into_iter().filter(|row| deletes.insert(*row)));
        let count = pending.len() - before;
        if count > 0 {
            self.ops.push(Op::Delete { shard, count });
        }
        count
    }

    /// The memory of the sets of deleted rows, and of the deletes that are not in the log yet.
    pub(crate) fn delete_bytes(&self) -> usize {
        let pending: usize = self.pending_deletes.values().map(|rows| size_of_val(&rows[..])).sum();
        pending + self.written.shards.values().map(|part| part.deletes.memory_bytes()).sum::<usize>()
    }

    /// Whether this transaction has deleted the row.
    pub(crate) fn is_deleted(&self, shard: ShardId, row: RowId) -> bool {
        self.shard(shard).is_some_and(|part| part.deletes.contains(&row))
    }

    /// Undoes everything after a position.
    pub(crate) fn truncate(&mut self, position: usize) {
        for op in self.ops.split_off(position.min(self.ops.len())).into_iter().rev() {
            match op {
                Op::Insert { shard, first, bytes } => {
                    self.shard_mut(shard).cut(first);
                    self.bytes -= bytes;
                    self.temporary_bytes -= if is_temporary(shard) { bytes } else { 0 };
                }
                Op::Delete { shard, count } => {
                    let pending = self.pending_deletes.entry(shard).or_default();
                    let undone = pending.split_off(pending.len() - count);
                    let deletes = Arc::make_mut(&mut self.shard_mut(shard).deletes);
                    for row in undone {
                        deletes.remove(&row);
                    }
                }
            }
        }
    }

    /// The writes that have to go to the log, by shard.
    pub(crate) fn to_writes(&self) -> Result<Vec<(ShardId, ShardWrite)>> {
        self.writes_to(|shard| !is_temporary(shard))
    }

    /// The writes to some shards.
    pub(crate) fn writes_to(
        &self,
        is_wanted: impl Fn(ShardId) -> bool,
    ) -> Result<Vec<(ShardId, ShardWrite)>> {
        let mut writes = Vec::new();
        for (shard, part) in self.written.shards.iter().filter(|(shard, _)| is_wanted(**shard)) {
            let pending = self.pending_deletes.get(shard).map_or(&[][..], Vec::as_slice);
            // Leaving rows out of a mapped batch would copy the others into memory.
            let write = part.to_write(pending, if is_temporary(*shard) { part.mapped.len() } else { 0 })?;
            if !write.is_empty() {
                writes.push((*shard, write));
            }
        }
        Ok(writes)
    }

    /// Forgets a shard's inserts up to the one whose last row is `last`, because they are staged. Deletes of these rows become
    /// deletes of staged rows. Earlier savepoints become invalid.
    pub(crate) fn set_staged(&mut self, shard: ShardId, last: RowId) {
        let part = self.shard_mut(shard);
        let before = part.inserts.len();
        part.inserts =
            part.inserts.iter().filter_map(|rows| rows_after(rows, last)).map(OwnRows::new).collect();
        part.mapped.drain(..part.mapped.len().min(before - part.inserts.len()));
        self.ops.retain(|op| match op {
            Op::Insert { shard: at, first, bytes } if *at == shard && *first <= last => {
                self.bytes -= bytes;
                false
            }
            _ => true,
        });
    }

    /// Records that all writes are in the log, except those to temporary tables, which stay buffered. Earlier savepoints become
    /// invalid.
    pub(crate) fn set_flushed(&mut self) {
        for (_, part) in
            Arc::make_mut(&mut self.written).shards.iter_mut().filter(|(shard, _)| !is_temporary(**shard))
        {
            part.inserts.clear();
            part.mapped.clear();
        }
        self.pending_deletes.retain(|shard, _| is_temporary(*shard));
        self.ops.retain(|op| matches!(op, Op::Insert { shard, .. } if is_temporary(*shard)));
        self.bytes = self.temporary_bytes;
    }
}

/// Splits rows into runs of at most `bytes_max`, and returns each run with its size. A larger row forms a run of its own. Runs
/// are measured because a few rows may be far longer than the others.
fn runs(batch: &RecordBatch, rows: Range<usize>, bytes_max: usize) -> Vec<(Range<usize>, usize)> {
    if rows.is_empty() {
        return Vec::new();
    }
    let bytes = batch_bytes(&batch.slice(rows.start, rows.len()));
    if bytes <= bytes_max || rows.len() == 1 {
        return vec![(rows, bytes)];
    }
    let middle = rows.start + rows.len() / 2;
    let mut both = runs(batch, rows.start..middle, bytes_max);
    both.extend(runs(batch, middle..rows.end, bytes_max));
    both
}

/// Whether a single row of a batch has more than `bytes_max`.
pub(super) fn has_row_over(batch: &RecordBatch, bytes_max: usize) -> bool {
    batch_bytes(batch) > bytes_max
        && runs(batch, 0..batch.num_rows(), bytes_max).iter().any(|(_, bytes)| *bytes > bytes_max)
}

/// Splits a write into pieces of about `bytes_max`, so that each fits into a log entry.
pub(crate) fn split_write(write: ShardWrite, bytes_max: usize) -> Vec<ShardWrite> {
    let mut pieces = Vec::new();
    let mut piece = ShardWrite::default();
    let mut piece_bytes = 0;
    for batch in write.inserts {
        for (range, bytes) in runs(&batch.batch, 0..batch.row_ids.len(), bytes_max) {
            if piece_bytes + bytes > bytes_max && !piece.is_empty() {
                pieces.push(std::mem::take(&mut piece));
                piece_bytes = 0;
            }
            piece.inserts.push(Arc::new(RowBatch {
                batch: batch.batch.slice(range.start, range.len()),
                row_ids: batch.row_ids[range].to_vec(),
            }));
            piece_bytes += bytes;
        }
    }
    for deletes in write.deletes.chunks((bytes_max / 8).max(1)) {
        if piece_bytes + deletes.len() * 8 > bytes_max && !piece.is_empty() {
            pieces.push(std::mem::take(&mut piece));
            piece_bytes = 0;
        }
        piece.deletes.extend_from_slice(deletes);
        piece_bytes += deletes.len() * 8;
    }
    if !piece.is_empty() {
        pieces.push(piece);
    }
    pieces
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use arrow::array::{ArrayRef, Int64Array, StringArray};

    fn rows(ids: Range<u64>) -> RowBatch {
        let values: ArrayRef = Arc::new(Int64Array::from_iter_values(ids.clone().map(|id| id as i64)));
        RowBatch {
            batch: RecordBatch::try_from_iter([("v", values)]).unwrap(),
            row_ids: ids.map(RowId).collect(),
        }
    }

    const SHARD: ShardId = ShardId(1);

    #[test]
    fn a_rollback_leaves_what_was_before() {
        let mut buffer = Buffer::default();
        buffer.insert(SHARD, rows(10..20));
        assert_eq!(buffer.delete(SHARD, [RowId(1), RowId(12), RowId(1)]), 2);
        let position = buffer.position();
        let (seen, bytes) = (buffer.written().clone(), buffer.bytes());
        buffer.insert(SHARD, rows(20..30));
        buffer.delete(SHARD, [RowId(2), RowId(13), RowId(25), RowId(12)]);
        buffer.truncate(position);
        let (part, before) = (buffer.shard(SHARD).unwrap(), seen.shard(SHARD).unwrap());
        assert_eq!(part.deletes, before.deletes);
        assert_eq!(part.inserts.len(), 1);
        assert_eq!(buffer.bytes(), bytes);
        assert!(part.is_own(RowId(19)) && !part.is_own(RowId(20)) && !part.is_own(RowId(9)));
        let [(shard, write)] = &buffer.to_writes().unwrap()[..] else { panic!("one shard") };
        assert_eq!((*shard, write.deletes.as_slice()), (SHARD, &[RowId(1)][..]));
        assert_eq!(write.inserts[0].row_ids.len(), 9);
        buffer.set_flushed();
        assert!(buffer.is_flushed() && buffer.is_deleted(SHARD, RowId(12)));
        assert!(buffer.shard(SHARD).unwrap().is_own(RowId(11)));
    }

    #[test]
    fn many_small_inserts_stay_a_short_list_that_can_be_cut_anywhere() {
        let mut buffer = Buffer::default();
        let mut positions = Vec::new();
        for id in 0..1_000 {
            positions.push(buffer.position());
            // Another transaction takes an id now and then.
            buffer.insert(SHARD, rows(id + id / 100..id + id / 100 + 1));
        }
        assert!(buffer.shard(SHARD).unwrap().inserts.len() <= 10);
        assert_eq!(buffer.insert_positions(SHARD).len(), 1_000);
        for keep in [999, 640, 639, 101, 1, 0] {
            buffer.truncate(positions[keep]);
            let part = buffer.shard(SHARD).unwrap();
            let ids: Vec<u64> =
                part.inserts.iter().flat_map(|batch| &batch.row_ids).map(|row| row.0).collect();
            let expected: Vec<u64> = (0..keep as u64).map(|id| id + id / 100).collect();
            assert_eq!(ids, expected);
            assert!((0..1_010).all(|row| part.is_own(RowId(row)) == expected.contains(&row)), "{keep}");
            assert!(expected.iter().all(|row| part.find(RowId(*row)).is_some()));
        }
        assert_eq!(buffer.bytes(), 0);
    }

    #[test]
    fn long_rows_among_short_ones_stand_apart() {
        let texts = (0..100).map(|row| "x".repeat(if row == 40 || row == 41 { 5_000 } else { 1 }));
        let texts: ArrayRef = Arc::new(StringArray::from_iter_values(texts));
        let batch = RecordBatch::try_from_iter([("t", texts)]).unwrap();
        let rows = RowBatch { batch, row_ids: (0..100).map(RowId).collect() };
        let pieces = split_write(ShardWrite { inserts: vec![Arc::new(rows)], deletes: vec![] }, 6_000);
        let bytes =
            |piece: &ShardWrite| piece.inserts.iter().map(|rows| batch_bytes(&rows.batch)).sum::<usize>();
        assert!(pieces.iter().all(|piece| bytes(piece) <= 6_000));
        let count = |piece: &ShardWrite| piece.inserts.iter().map(|rows| rows.row_ids.len()).sum::<usize>();
        assert_eq!(pieces.iter().map(count).sum::<usize>(), 100);
    }

    #[test]
    fn pieces_hold_every_row_and_delete_once() {
        let write = ShardWrite {
            inserts: vec![Arc::new(rows(0..100)), Arc::new(rows(100..101)), Arc::new(rows(101..140))],
            deletes: (500..600).map(RowId).collect(),
        };
        let pieces = split_write(write, 256);
        assert!(pieces.len() > 5);
        let ids: Vec<u64> =
            pieces.iter().flat_map(|p| &p.inserts).flat_map(|b| b.row_ids.iter().map(|id| id.0)).collect();
        assert_eq!(ids, (0..140).collect::<Vec<_>>());
        for batch in pieces.iter().flat_map(|piece| &piece.inserts) {
            assert_eq!(batch.batch.num_rows(), batch.row_ids.len());
        }
        assert_eq!(pieces.iter().map(|piece| piece.deletes.len()).sum::<usize>(), 100);
    }
}
