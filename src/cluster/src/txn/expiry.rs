//! Deletes expired rows: those that hold a key which a new row needs, all of them before DDL, and a batch of them in the
//! background.
//!
//! Readers only hide expired rows. Writers delete an expired row before they reuse its key, so that the stored rows satisfy every
//! unique index, whatever the clocks of the nodes say.

use super::insert::blocking;
use super::{RowRef, Txn};
use crate::Locked;
use crate::keys::columns;
use crate::usage::now_us;
use arrow::record_batch::RecordBatch;
use quiver_base::Isolation;
use quiver_base::{LockWait, RowLock};
use quiver_base::{Result, RowId};
use quiver_catalog::Table;
use quiver_storage::TableLayout;
use std::sync::Arc;

/// DDL passes expired rows on to the log in pieces of this size.
const PIECE_ROWS: usize = 64 * 1024;

impl Txn {
    /// Sets the time at which rows count as expired. It advances together with the snapshot.
    pub(super) fn advance_clock(&mut self) {
        if !self.has_snapshot || self.options.isolation == Isolation::ReadCommitted {
            self.clock_us = now_us();
        }
    }

    /// Deletes all expired rows of a table that this transaction has locked exclusively. DDL calls it before it checks the rows
    /// or changes the time to live, so that no hidden row escapes the check or becomes visible again.
    pub async fn delete_expired(&mut self, table: &Table) -> Result<()> {
        if !table.is_expiring() {
            return Ok(());
        }
        // Other sessions have seen rows expire while this one waited for its lock.
        self.clock_us = self.clock_us.max(now_us());
        let rows = self.expired_rows(table, self.clock_us, usize::MAX).await?;
        self.end_expired_in_pieces(table, &rows).await
    }

    /// Returns how many rows of a new clone have expired since the time that `past` reads. If the clone's time to live is
    /// suspended, the rows that were already hidden at that time are deleted. The source's time to live must not be suspended.
    pub async fn age_clone(&mut self, clone: &Table, past: Option<&Txn>) -> Result<usize> {
        let then_us = past.map_or(self.clock_us, |past| past.clock_us);
        let hidden = self.expired_rows(clone, then_us, usize::MAX).await?;
        let expired = self.expired_rows(clone, self.clock_us, usize::MAX).await?.len();
        if !clone.is_expiring() {
            self.end_expired_in_pieces(clone, &hidden).await?;
        }
        Ok(expired.saturating_sub(hidden.len()))
    }

    async fn end_expired_in_pieces(&mut self, table: &Table, rows: &[RowRef]) -> Result<()> {
        for rows in rows.chunks(PIECE_ROWS) {
            self.begin_write(table).await?;
            self.end_expired(rows)?;
            self.stage_if_large().await?;
        }
        Ok(())
    }

    /// Deletes up to `limit` expired rows, except those that other transactions have locked. Returns how many it has deleted.
    pub(crate) async fn delete_some_expired(&mut self, table: &Arc<Table>, limit: usize) -> Result<usize> {
        if !table.is_expiring() {
            return Ok(0);
        }
        let rows = self.expired_rows(table, self.clock_us, limit).await?;
        if rows.is_empty() {
            return Ok(0);
        }
        self.begin_write(table).await?;
        let tried = self.lock_rows(table, &rows, RowLock::Remove, LockWait::Skip).await?;
        let locked = rows.into_iter().zip(tried).filter(|(_, tried)| *tried == Locked::Same);
        self.end_expired(&locked.map(|(row, _)| row).collect::<Vec<_>>())
    }

    /// Up to `limit` rows of the newest state whose time to live ends by `at_us`.
    async fn expired_rows(&self, table: &Table, at_us: i64, limit: usize) -> Result<Vec<RowRef>> {
        let expiry = self.cluster.layouts.expiry_even_if_suspended(table, at_us)?;
        let Some(expiry) = expiry else { return Ok(Vec::new()) };
        let (source, newest) = (self.source(), self.group.last_commit());
        let snapshots: Vec<_> =
            table.shards.iter().map(|shard| (*shard, source.snapshot(*shard, newest))).collect();
        let find = move || {
            let mut found = Vec::new();
            for (shard, snapshot) in snapshots {
                let rows = snapshot.expired_rows(&expiry, limit - found.len())?;
                found.extend(rows.into_iter().map(|row| RowRef { shard, row }));
            }
            Ok(found)
        };
        blocking(find).await
    }

    /// The expired rows among some that are locked or are this transaction's own, and have not been deleted.
    pub(super) fn expired_among(
        &self,
        table: &Table,
        rows: impl Iterator<Item = RowRef> + Clone,
    ) -> Result<Vec<RowRef>> {
        let Some(expiry) = self.cluster.layouts.expiry(table, self.clock_us)? else { return Ok(Vec::new()) };
        let mut expired = Vec::new();
        for shard in table.shards.iter().copied() {
            let ids: Vec<RowId> = rows.clone().filter(|row| row.shard == shard).map(|row| row.row).collect();
            if ids.is_empty() {
                continue;
            }
            let snapshot = self.source().snapshot(shard, self.group.last_commit()).without_expired(&expiry);
            let hidden = snapshot.find(&ids)?.into_iter().zip(ids).filter(|(found, _)| found.is_none());
            expired.extend(hidden.map(|(_, row)| RowRef { shard, row }));
        }
        Ok(expired)
    }

    /// Whether each row of a batch has expired before it is written. The list is empty for a table without a time to live.
    pub(super) fn expired_on_arrival(
        &self,
        table: &Table,
        layout: &TableLayout,
        batch: &RecordBatch,
    ) -> Result<Vec<bool>> {
        let Some(expiry) = self.cluster.layouts.expiry(table, self.clock_us)? else { return Ok(Vec::new()) };
        expiry.rule.are_expired(
            columns(layout, batch, expiry.rule.columns())?,
            batch.num_rows(),
            expiry.now_us,
        )
    }

    /// Deletes rows because they have expired, and counts them.
    pub(super) fn end_expired(&mut self, rows: &[RowRef]) -> Result<usize> {
        let ended = self.end_rows(rows)?;
        self.cluster.usage().expired(ended);
        Ok(ended)
    }
}
