//! Imports: a transaction writes its buffered rows as segments, and the log carries only their names.
//!
//! The last row of each segment is still staged through the log. That entry creates the shard, registers the transaction, and
//! tells every replica the highest row id in use. The segment then replaces that row as an ordinary spill does, so an import
//! needs no command that an older node would not know.
//!
//! Where it can, the transaction writes a segment early: in the background, before its last row is staged. The rows stay in the
//! buffer, where key checks and triggers find them, until the next segment's rows have arrived.

use super::Txn;
use super::buffer::{has_row_over, rows_after};
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::proposer::Stamp;
use crate::requests::{Outcome, is_outcome_unknown, leader_changed};
use crate::threads::blocking;
use bytes::Bytes;
use quiver_base::{Error, Result, RowId, ShardId, SqlType, Term, TxnId, batch_bytes, interrupt_flag};
use quiver_catalog::Table;
use quiver_storage::{JobControl, Publish, RowBatch, Shard, ShardWrite, TableLayout};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::oneshot;

/// The most rows that an import buffers. The keys of short rows take more memory than the rows do.
const BUFFERED_ROWS_MAX: usize = 1 << 18;
/// A shard gets a segment if it has at least this fraction of a full buffer. Smaller parts go through the log.
const SMALLEST_SHARE: usize = 64;
/// A background spill of the same transaction can be published first, and the segment is then written again.
const ATTEMPTS_MAX: usize = 4;

/// The phase of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Import {
    Off,
    Running,
    /// No more rows will come, so a buffer that is not full is written too.
    Ending,
}

/// The rows of one shard that bypass the log.
pub(super) struct Imported {
    shard: ShardId,
    layout: Arc<TableLayout>,
    write: ShardWrite,
}

/// A segment that has not been proposed. It becomes garbage if the statement fails or is cancelled before that.
pub(super) struct Unproposed {
    group: Arc<DataGroup>,
    shard: Arc<Shard>,
    publish: Publish,
    may_be_in_log: bool,
}

impl Unproposed {
    pub(super) fn new(group: Arc<DataGroup>, shard: Arc<Shard>, publish: Publish) -> Unproposed {
        #[cfg(test)]
        if crate::planted::has(crate::planted::Bug::UploadUnregistered) {
            shard.abandon(&publish);
        }
        Unproposed { group, shard, publish, may_be_in_log: false }
    }
}

impl Drop for Unproposed {
    fn drop(&mut self) {
        if !self.may_be_in_log {
            self.shard.abandon(&self.publish);
            self.group.changes.note(self.shard.id());
        }
    }
}

/// A segment that is written in the background while its rows are still buffered.
pub(super) struct EarlySegment {
    imported: Arc<Imported>,
    /// The last row, which is not among the imported ones, and its id.
    last: ShardWrite,
    last_id: RowId,
    written: oneshot::Receiver<Result<Unproposed>>,
    cancel: Arc<AtomicBool>,
}

quiver_base::opaque_debug!(EarlySegment);

impl EarlySegment {
    /// Also returns the blocking work that writes the segment. Returns `None` if no log entry has created the shard yet.
    fn new(
        group: &Arc<DataGroup>,
        txn: TxnId,
        imported: Arc<Imported>,
        last: ShardWrite,
    ) -> Option<(EarlySegment, impl FnOnce() + Send + use<>)> {
        let (shard, group, layout) = (group.shard(imported.shard)?, group.clone(), imported.layout.clone());
        let last_id = *last.inserts.last()?.row_ids.last()?;
        let (sender, written) = oneshot::channel();
        let control = JobControl { threads: 1, ..JobControl::default() };
        let segment = EarlySegment { imported, last, last_id, written, cancel: control.cancel.clone() };
        let rows = ShardWrite { inserts: segment.batches().cloned().collect(), deletes: Vec::new() };
        let write = move || {
            let publish = shard.import_early(txn, &rows, &layout, &control);
            if publish.is_err() {
                // The objects that were finished are garbage.
                group.changes.note(shard.id());
            }
            // If the receiver is gone, the segment is dropped here, which abandons it.
            drop(sender.send(publish.map(|publish| Unproposed::new(group, shard, publish))));
        };
        Some((segment, write))
    }

    fn batches(&self) -> impl Iterator<Item = &Arc<RowBatch>> {
        self.imported.write.inserts.iter().chain(&self.last.inserts)
    }
}

impl Drop for EarlySegment {
    fn drop(&mut self) {
        self.cancel.store(true, Ordering::Relaxed);
    }
}

/// Takes all inserted rows but the last one out of a write. `None` if it inserts nothing.
pub(super) fn take_all_but_last_row(write: &mut ShardWrite) -> Option<Vec<Arc<RowBatch>>> {
    let last = write.inserts.pop()?;
    let part = |start: usize, rows: usize| {
        let row_ids = last.row_ids[start..start + rows].to_vec();
        Arc::new(RowBatch { batch: last.batch.slice(start, rows), row_ids })
    };
    let before = last.row_ids.len() - 1;
    let mut inserts = std::mem::replace(&mut write.inserts, vec![part(before, 1)]);
    inserts.extend((before > 0).then(|| part(0, before)));
    Some(inserts)
}

impl Txn {
    /// Lets the rows that are inserted from now on bypass the log. This has no effect after a savepoint, or on a node with an
    /// archive: an archived log must hold every row, because a restore may have to do without the newest segments. Returns
    /// whether this call has begun an import. A statement in a trigger may find one running already.
    pub fn begin_import(&mut self) -> bool {
        let was_off = self.import == Import::Off;
        if self.cluster.archive().is_none() && self.savepoints.is_empty() {
            self.import = Import::Running;
        }
        was_off && self.import == Import::Running
    }

    /// Begins an import for a statement that is about to replace rows of `bytes` in all, if that keeps many vectors out of the
    /// log. Returns whether the statement has to [end](Txn::end_import) one.
    pub fn begin_import_of_versions(&mut self, table: &Table, bytes: usize) -> bool {
        let is_vector = |ty: &SqlType| matches!(ty, SqlType::Vector(_) | SqlType::Halfvec(_));
        let pays = bytes > self.cluster.replica.config.txn_stage_bytes
            && table.columns.iter().any(|column| !column.dropped && is_vector(&column.ty));
        pays && self.begin_import()
    }

    /// Writes the last segments of an import.
    pub async fn end_import(&mut self) -> Result<()> {
        if self.import == Import::Off {
            return Ok(());
        }
        self.import = Import::Ending;
        let staged = self.stage_if_large().await;
        self.import = Import::Off;
        self.early_segments.clear();
        staged
    }

    /// The bytes that an import buffers before it writes segments. The rows of early segments may take as much again.
    fn import_bytes(&self) -> usize {
        let config = &self.cluster.replica.config;
        let affordable = self.memory.budget().least_limit_bytes() / 16;
        config.storage.memtable_bytes_max.min(affordable).min(16 * config.txn_stage_bytes)
    }

    /// Whether the buffered rows should leave the session's memory.
    pub(super) fn is_buffer_large(&self) -> bool {
        let bytes = self.buffer.pending_bytes();
        match self.import {
            Import::Off => bytes > self.cluster.replica.config.txn_stage_bytes,
            Import::Running => {
                let early = || self.early_segments.iter().flat_map(EarlySegment::batches);
                let early_bytes: usize = early().map(|rows| batch_bytes(&rows.batch)).sum();
                let early_rows: usize = early().map(|rows| rows.row_ids.len()).sum();
                bytes > early_bytes + self.import_bytes()
                    || self.buffer.pending_rows() >= early_rows + BUFFERED_ROWS_MAX
            }
            Import::Ending if !self.early_segments.is_empty() => true,
            Import::Ending => bytes > self.import_bytes().min(self.cluster.replica.config.txn_stage_bytes),
        }
    }

    /// Takes the rows that bypass the log out of `writes`.
    pub(super) fn take_imported(&self, writes: &mut [(ShardId, ShardWrite)]) -> Vec<Arc<Imported>> {
        if self.import == Import::Off {
            return Vec::new();
        }
        let take = |(shard, write): &mut (ShardId, ShardWrite)| {
            let batches = || write.inserts.iter().map(|rows| &rows.batch);
            // The path through the log refuses a row that is too long.
            let is_too_long =
                batches().any(|batch| has_row_over(batch, self.cluster.replica.config.row_bytes_max));
            if is_too_long || batches().map(batch_bytes).sum::<usize>() < self.import_bytes() / SMALLEST_SHARE
            {
                return None;
            }
            let layout = self.layout(self.catalog.owner_of(*shard)?.1);
            let inserts = take_all_but_last_row(write)?;
            Some(Arc::new(Imported {
                shard: *shard,
                layout,
                write: ShardWrite { inserts, deletes: Vec::new() },
            }))
        };
        writes.iter_mut().filter_map(take).collect()
    }

    /// Starts early segments for the buffered rows that have none, and stages the previous ones. Returns false, without doing
    /// either, if a part of the buffer must go through the log.
    pub(super) async fn write_early(&mut self) -> Result<bool> {
        if self.import != Import::Running
            || self.buffer.has_pending_deletes()
            || !self.buffer.mapped_rows().is_empty()
        {
            return Ok(false);
        }
        let (txn, term) = self.begin_staging().await?;
        let mut writes = self.buffer.to_writes()?;
        writes.retain_mut(|(shard, write)| {
            if let Some(early) = self.early_segments.iter().find(|early| early.imported.shard == *shard) {
                let later = write.inserts.iter().filter_map(|rows| rows_after(rows, early.last_id));
                write.inserts = later.map(Arc::new).collect();
            }
            !write.is_empty()
        });
        let imported = self.take_imported(&mut writes);
        if imported.len() < writes.len() {
            return Ok(false);
        }
        let next: Option<(Vec<_>, Vec<_>)> = std::iter::zip(imported, writes)
            .map(|(imported, (_, last))| EarlySegment::new(&self.group, txn, imported, last))
            .collect();
        let Some((next, work)) = next else { return Ok(false) };
        let write = move || work.into_iter().for_each(|write| write());
        // A second thread would make the simulation depend on the system's scheduler.
        if cfg!(test) {
            write();
        } else {
            tokio::task::spawn_blocking(write);
        }
        self.stage_early_segments(txn, term).await?;
        self.early_segments = next;
        Ok(true)
    }

    /// Waits for the early segments, publishes them, and removes their rows from the buffer.
    pub(super) async fn stage_early_segments(&mut self, txn: TxnId, term: Term) -> Result<()> {
        if self.early_segments.is_empty() {
            return Ok(());
        }
        for mut early in std::mem::take(&mut self.early_segments) {
            let shard = early.imported.shard;
            self.stage_entry(txn, term, shard.0, std::mem::take(&mut early.last)).await?.into_result()?;
            let written = (&mut early.written).await;
            let mut segment =
                written.map_err(|_| Error::internal("the writer of a segment has failed"))??;
            let fits = segment.shard.replace_staged_row(&mut segment.publish);
            if !(fits && self.publish_segment(term, segment).await?) {
                self.stage_segment(txn, term, early.imported.clone()).await?;
            }
            self.buffer.set_staged(shard, early.last_id);
        }
        self.own_keys.keep_buffered(&self.buffer);
        self.release_buffer_memory();
        Ok(())
    }

    /// Writes and publishes the segments, once their last rows are staged.
    pub(super) async fn stage_segments(&self, txn: TxnId, term: Term, all: Vec<Arc<Imported>>) -> Result<()> {
        for imported in all {
            Box::pin(self.stage_segment(txn, term, imported)).await?;
        }
        Ok(())
    }

    async fn stage_segment(&self, txn: TxnId, term: Term, imported: Arc<Imported>) -> Result<()> {
        let cancel = interrupt_flag().unwrap_or_default();
        for _ in 0..ATTEMPTS_MAX {
            let shard = self.group.shard(imported.shard).ok_or_else(leader_changed)?;
            let control = JobControl { threads: 1, cancel: cancel.clone(), ..JobControl::default() };
            let (group, rows) = (self.group.clone(), imported.clone());
            let write = move || {
                let publish = shard.import(txn, &rows.write, &rows.layout, &control)?;
                Ok(Unproposed::new(group, shard, publish))
            };
            // A second thread would make the simulation depend on the system's scheduler.
            let segment = if cfg!(test) { write() } else { blocking(write).await }?;
            if self.publish_segment(term, segment).await? {
                return Ok(());
            }
        }
        Err(leader_changed())
    }

    /// Returns false if another spill of the transaction was published first.
    async fn publish_segment(&self, term: Term, segment: Unproposed) -> Result<bool> {
        self.cluster.history.record_before_publish(&interrupt_flag().unwrap_or_default()).await?;
        self.propose_segment(term, segment).await
    }

    /// As [`Txn::publish_segment`], for a caller that has renewed the history record.
    pub(super) async fn propose_segment(&self, term: Term, mut segment: Unproposed) -> Result<bool> {
        let blobs = vec![(segment.shard.id().0, Bytes::from(segment.publish.encode()))];
        let command = Command { blobs, staged: true, ..Command::new(Kind::Publish, TxnId(0)) };
        segment.may_be_in_log = true;
        let outcome = self.cluster.log.propose_data(&self.group, &command, Stamp::checked_in(term)).await;
        segment.may_be_in_log = outcome.as_ref().map_or_else(is_outcome_unknown, |it| *it == Outcome::Done);
        match outcome? {
            Outcome::Stale => Ok(false),
            outcome => outcome.into_result().map(|()| true),
        }
    }
}
