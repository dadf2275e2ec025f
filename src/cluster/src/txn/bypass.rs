//! Stages rows whose vectors their gateway has [withheld](crate::bypass).
//!
//! The call that buffers placeholders also stages them before it returns, so no reader and no commit ever sees one. The last row
//! of each shard goes through the log, which creates the shard, registers the transaction and tells every replica the highest row
//! id. The gateway uploads the other rows. If it cannot, the leader fetches their vectors and logs them too.

use super::Txn;
use super::buffer::{has_row_over, split_write};
use super::commit::ENTRY_BYTES;
use super::import::{Import, Unproposed, take_all_but_last_row};
use crate::bypass::{PLACEHOLDER_DIM_MIN, Parcel, STORE_WAIT_MAX, placeholder_bytes};
use crate::threads::blocking;
use arrow::array::RecordBatch;
use futures::{StreamExt, TryStreamExt};
use quiver_base::{Error, Result, ShardId, SqlState, SqlType, Term, TxnId, batch_bytes};
use quiver_catalog::{Column, Index, Table};
use quiver_storage::{JobControl, RowBatch, ShardWrite};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A shard whose share of a batch has fewer bytes of withheld vectors gets its rows through the log.
const SEGMENT_BYTES_MIN: usize = 64 << 10;
/// The shards for which one batch is uploaded concurrently.
const UPLOADS_MAX: usize = 8;

/// The rows of one shard that a gateway is to upload.
pub(super) struct Bypassed {
    parcel: Arc<Parcel>,
    shard: ShardId,
    rows: Vec<Arc<RowBatch>>,
}

/// Stops blocking work when the future that waits for it is dropped.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

impl Txn {
    /// Sets the parcel to which the placeholders in inserted and updated rows belong from now on.
    pub fn set_parcel(&mut self, parcel: Option<Arc<Parcel>>) {
        self.parcel = parcel;
    }

    /// The parcel of the current statement.
    pub fn parcel(&self) -> Option<&Arc<Parcel>> {
        self.parcel.as_ref()
    }

    /// Whether rows can be staged immediately, and nothing in the transaction keeps copies of them.
    fn can_bypass(&self) -> bool {
        self.savepoints.is_empty()
            && self.duplicates.is_empty()
            && self.footprint.is_none()
            && self.import == Import::Off
    }

    /// The positions of the live columns of a table in which the transaction accepts placeholders now, because it never reads
    /// them.
    pub fn bypassed_columns(&self, table: &Table) -> Vec<usize> {
        let Ok(expiry) = self.cluster.layouts.expiry(table, self.clock_us) else { return Vec::new() };
        if !self.can_bypass()
            || table.shards.is_empty()
            || table.is_temporary()
            || table.indexes.iter().any(|index| !index.deferral.is_never())
        {
            return Vec::new();
        }
        let is_bypassed = |column: &Column| {
            let id = column.id;
            let is_checked = |index: &Index| match index.is_vector() {
                true => index.texts().any(|text| text.columns.contains(&id)),
                false => index.reads(id),
            };
            matches!(column.ty, SqlType::Vector(Some(dim)) | SqlType::Halfvec(Some(dim)) if usize::from(dim) >= PLACEHOLDER_DIM_MIN)
                && !table.indexes.iter().any(is_checked)
                && !table.shard_key.contains(&id)
                && table.partition_key() != Some(id)
                && !table.foreign_keys().any(|(_, key)| key.columns.contains(&id))
                && expiry.as_ref().is_none_or(|expiry| !expiry.rule.columns().contains(&id))
        };
        let live = table.columns.iter().filter(|column| !column.dropped);
        live.enumerate().filter(|(_, column)| is_bypassed(column)).map(|(at, _)| at).collect()
    }

    /// Returns the rows with their vectors filled in, if a function that the statement called has made the bypass impossible
    /// since the statement began.
    pub(super) async fn filled_unless_bypassed(&self, rows: &RecordBatch) -> Result<Option<RecordBatch>> {
        match &self.parcel {
            Some(parcel) if !self.can_bypass() => Box::pin(parcel.filled(rows)).await.map(Some),
            _ => Ok(None),
        }
    }

    /// Takes the rows that the gateway is to upload out of `writes`, and fetches the vectors of the others.
    pub(super) async fn take_bypassed(&self, writes: &mut [(ShardId, ShardWrite)]) -> Result<Vec<Bypassed>> {
        let parcel = self.parcel.as_ref().ok_or_else(|| Error::internal("placeholders without a parcel"))?;
        let mut bypassed = Vec::new();
        for (shard, write) in writes {
            let bytes: usize = write.inserts.iter().map(|rows| placeholder_bytes(&rows.batch)).sum();
            // The path through the log refuses a row that is too long.
            let row_bytes_max = self.cluster.replica.config.row_bytes_max;
            let is_too_long = write.inserts.iter().any(|rows| has_row_over(&rows.batch, row_bytes_max));
            if bytes >= SEGMENT_BYTES_MIN && !is_too_long {
                let rows = take_all_but_last_row(write).filter(|rows| !rows.is_empty());
                bypassed.extend(rows.map(|rows| Bypassed { parcel: parcel.clone(), shard: *shard, rows }));
            }
            fill(parcel, &mut write.inserts).await?;
        }
        Ok(bypassed)
    }

    /// Stages the rows, once the last rows of their shards are staged.
    pub(super) async fn stage_bypassed(&self, txn: TxnId, term: Term, all: Vec<Bypassed>) -> Result<()> {
        let mut staged = Vec::with_capacity(all.len());
        for bypassed in all {
            staged.push(Box::pin(self.stage_upload(txn, term, bypassed)));
        }
        let staged = futures::stream::iter(staged).buffer_unordered(UPLOADS_MAX).try_collect::<()>();
        self.cluster.bucket.unless_stalled(SqlState::IO_ERROR, staged).await
    }

    async fn stage_upload(&self, txn: TxnId, term: Term, mut bypassed: Bypassed) -> Result<()> {
        let shard = bypassed.shard;
        match self.upload(txn, &bypassed).await {
            Ok(segments) => {
                if self.propose_segment(term, segments).await? {
                    return Ok(());
                }
            }
            Err(error) => tracing::debug!(%shard, %error, "withheld rows go through the log"),
        }
        fill(&bypassed.parcel, &mut bypassed.rows).await?;
        for piece in split_write(ShardWrite { inserts: bypassed.rows, deletes: Vec::new() }, ENTRY_BYTES) {
            self.stage_entry(txn, term, shard.0, piece).await?.into_result()?;
        }
        Ok(())
    }

    async fn upload(&self, txn: TxnId, bypassed: &Bypassed) -> Result<Unproposed> {
        let gone = || Error::internal("the shard of an upload no longer exists");
        let shard = self.group.shard(bypassed.shard).ok_or_else(gone)?;
        let table = self.catalog.owner_of(bypassed.shard).ok_or_else(gone)?.1.clone();
        let (group, parcel, rows) = (self.group.clone(), bypassed.parcel.clone(), bypassed.rows.clone());
        let bytes: usize = rows.iter().map(|it| batch_bytes(&it.batch)).sum();
        let control = JobControl::default();
        let cancel = CancelOnDrop(control.cancel.clone());
        let uploaded = blocking(move || {
            let upload = || parcel.upload(&table, shard.id(), txn, &rows, &control.cancel);
            // The objects of a gateway that has died are left to garbage collection.
            let publish = shard
                .import_elsewhere(txn, bytes, &control, upload)
                .inspect_err(|_| group.changes.note(shard.id()))?;
            Ok(Unproposed::new(group, shard, publish))
        });
        let late = |_| Error::new(SqlState::IO_ERROR, "the object store has not responded in time");
        // The upload has its own deadline, but the key files are fetched after it.
        let patience = 2 * STORE_WAIT_MAX + Duration::from_secs((bytes >> 20) as u64);
        let segments = tokio::time::timeout(patience, uploaded).await.map_err(late)??;
        tokio::time::timeout(STORE_WAIT_MAX, self.cluster.history.record_upload(&cancel.0))
            .await
            .map_err(late)??;
        self.cluster.archive_monitor.note_written(bytes);
        Ok(segments)
    }
}

async fn fill(parcel: &Parcel, inserts: &mut [Arc<RowBatch>]) -> Result<()> {
    for rows in inserts {
        let batch = parcel.filled(&rows.batch).await?;
        *rows = Arc::new(RowBatch { batch, row_ids: rows.row_ids.clone() });
    }
    Ok(())
}
