//! Imports: a transaction writes its buffered rows as segments, and the log carries only their names.
//!
//! The last row of each segment is still staged through the log. That entry creates the shard, registers the transaction, and tells
//! every replica the highest row id in use. The segment then replaces that row as an ordinary spill does, so an import needs no command
//! that an older node would not know.

use super::Txn;
use crate::Cluster;
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::proposer::Stamp;
use crate::requests::{Outcome, leader_changed};
use crate::threads::blocking;
use bytes::Bytes;
use quiver_base::{Result, ShardId, Term, TxnId, batch_bytes, interrupt_flag};
use quiver_storage::{JobControl, Publish, RowBatch, Shard, ShardWrite, TableLayout};
use std::sync::Arc;

/// The most rows that an import buffers. The keys of short rows take more memory than the rows do.
const BUFFERED_ROWS_MAX: usize = 1 << 18;
/// A shard gets a segment if it has at least this fraction of a full buffer. Smaller parts go through the log.
const SMALLEST_SHARE: usize = 64;
/// A background spill of the same transaction can be published first, and the segment is then written again.
const ATTEMPTS_MAX: usize = 4;

/// How far an import has come.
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
struct Unproposed {
    group: Arc<DataGroup>,
    shard: Arc<Shard>,
    publish: Publish,
    may_be_in_log: bool,
}

impl Drop for Unproposed {
    fn drop(&mut self) {
        if !self.may_be_in_log {
            self.shard.abandon(&self.publish);
            self.group.changes.note(self.shard.id());
        }
    }
}

impl Txn {
    /// Lets the rows that are inserted from now on bypass the log. An archived log must hold every row, because a restore may have to
    /// do without the newest segments, so this has no effect on a node with an archive.
    pub fn begin_import(&mut self) {
        if self.cluster.archive().is_none() {
            self.import = Import::Running;
        }
    }

    /// Writes the last segments of an import.
    pub async fn end_import(&mut self) -> Result<()> {
        if self.import == Import::Off {
            return Ok(());
        }
        self.import = Import::Ending;
        let staged = self.stage_if_large().await;
        self.import = Import::Off;
        staged
    }

    /// The bytes that an import buffers before it writes segments.
    fn import_bytes(&self) -> usize {
        let config = &self.cluster.config;
        let affordable = self.memory.budget().least_limit_bytes() / 8;
        config.storage.memtable_bytes_max.min(affordable).min(16 * config.txn_stage_bytes)
    }

    /// Whether the buffered rows should leave the session's memory.
    pub(super) fn is_buffer_large(&self) -> bool {
        let bytes = self.buffer.pending_bytes();
        match self.import {
            Import::Off => bytes > self.cluster.config.txn_stage_bytes,
            Import::Running => bytes > self.import_bytes() || self.buffer.pending_rows() >= BUFFERED_ROWS_MAX,
            Import::Ending => bytes > self.import_bytes().min(self.cluster.config.txn_stage_bytes),
        }
    }

    /// Takes the rows that bypass the log out of `writes`.
    pub(super) fn take_imported(&self, writes: &mut [(ShardId, ShardWrite)]) -> Vec<Arc<Imported>> {
        if self.import == Import::Off {
            return Vec::new();
        }
        let take = |(shard, write): &mut (ShardId, ShardWrite)| {
            let sizes = || write.inserts.iter().map(|rows| batch_bytes(&rows.batch));
            // The path through the log refuses a row that is too long.
            let may_be_too_long = sizes().any(|bytes| bytes > self.cluster.config.row_bytes_max);
            if may_be_too_long || sizes().sum::<usize>() < self.import_bytes() / SMALLEST_SHARE {
                return None;
            }
            let layout = self.layout(self.catalog.owner_of(*shard)?.1);
            let last = write.inserts.pop()?;
            let part = |start: usize, rows: usize| {
                let row_ids = last.row_ids[start..start + rows].to_vec();
                Arc::new(RowBatch { batch: last.batch.slice(start, rows), row_ids })
            };
            let before = last.row_ids.len() - 1;
            let mut inserts = std::mem::replace(&mut write.inserts, vec![part(before, 1)]);
            inserts.extend((before > 0).then(|| part(0, before)));
            Some(Arc::new(Imported {
                shard: *shard,
                layout,
                write: ShardWrite { inserts, deletes: Vec::new() },
            }))
        };
        writes.iter_mut().filter_map(take).collect()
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
                Ok(Unproposed { group, shard, publish, may_be_in_log: false })
            };
            // A second thread would make the simulation depend on the system's scheduler.
            let mut segment = if cfg!(test) { write() } else { blocking(write).await }?;
            self.cluster.record_before_publish(&cancel).await?;
            let blobs = vec![(imported.shard.0, Bytes::from(segment.publish.encode()))];
            let command = Command { blobs, staged: true, ..Command::new(Kind::Publish, TxnId(0)) };
            segment.may_be_in_log = true;
            let outcome = self.cluster.propose_data(&self.group, &command, Stamp::checked_in(term)).await;
            segment.may_be_in_log =
                outcome.as_ref().map_or_else(Cluster::is_unknown, |it| *it == Outcome::Done);
            match outcome? {
                Outcome::Stale => {}
                outcome => return outcome.into_result(),
            }
        }
        Err(leader_changed())
    }
}
