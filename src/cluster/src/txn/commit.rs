//! Commits a transaction, and stages its rows ahead of the commit. A commit takes one log entry if the transaction changed either
//! rows or the catalog, and uses two-phase commit if it changed both.

use super::Txn;
use super::buffer::split_write;
use crate::command::{Command, Kind};
use crate::link_list::LinkList;
use crate::meta::{Stored, encode_content};
use crate::proposer::Stamp;
use crate::recovery::OwnTables;
use crate::requests::{Outcome, is_outcome_unknown};
use bytes::Bytes;
use futures::FutureExt;
use quiver_base::{Error, Result, ShardId, SqlState, Term, TxnId};
use quiver_catalog::CatalogEdit;
use quiver_storage::ShardWrite;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::runtime::Handle;

/// The size at which writes are split into several log entries. An entry with a single row may be larger.
pub(super) const ENTRY_BYTES: usize = 8 << 20;

/// The most locks that are released as part of applying the commit. A transaction with more locks releases them itself.
const LOCKS_PASSED_ON: u64 = 1_000;

impl Txn {
    /// Makes all changes durable and visible atomically.
    pub async fn commit(mut self) -> Result<()> {
        if !self.has_writes() {
            return Ok(());
        }
        let cluster = self.cluster.clone();
        // Locks must be held until the outcome is known, even if the caller stops waiting for it.
        let work = async move {
            match AssertUnwindSafe(self.commit_all()).catch_unwind().await {
                Ok(committed) => committed,
                Err(_) => Box::pin(self.settle()).await,
            }
        };
        let mut work = Some(Box::pin(work));
        // The work begins with the first poll, so a commit that is refused immediately leaves no trace.
        let commit = async { ToItsEnd { work: work.take(), runtime: Handle::current() }.await };
        cluster.bucket.unless_stalled(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, commit).await
    }

    /// Resolves the commit after a panic. A transaction with both rows and DDL can be finished, because the meta group knows its
    /// outcome. The outcome of any other transaction is unknown.
    async fn settle(&mut self) -> Result<()> {
        if let Some(txn) = self.staged.filter(|_| !self.edits.is_empty()) {
            let outcome = self.cluster.recovery.resolve_prepared(&self.group, txn).await?;
            self.end_staged();
            return outcome.into_result();
        }
        let message = "a commit panicked, and its outcome is unknown";
        Err(Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, message))
    }

    async fn commit_all(&mut self) -> Result<()> {
        if self.has_placeholders {
            return Err(Error::internal("a transaction has rows without their vectors"));
        }
        self.check_deferred_keys(|_, _| true)?;
        self.check_mapped_rows()?;
        let temporary = self.take_temporary_changes()?;
        let committed = match self.footprint.take() {
            Some(footprint) => Box::pin(self.commit_validated(footprint)).await,
            None => self.commit_writes().await,
        };
        if let Some(changes) = temporary {
            self.end_temporary_changes(changes, committed.is_ok());
        }
        committed
    }

    pub(super) async fn commit_writes(&mut self) -> Result<()> {
        if self.buffer.pending_bytes() > ENTRY_BYTES {
            Box::pin(self.stage()).await?;
        }
        let has_rows =
            self.staged.is_some() || !self.buffer.unflushed_shards().all(crate::data::is_temporary);
        let links = self.announce_successors()?;
        // The rare cases are boxed, because every commit copies a future as large as its largest case several times.
        let result = match (has_rows, self.edits.is_empty()) {
            (true, true) => self.commit_rows().await,
            (false, false) => Box::pin(self.commit_edits()).await,
            (true, false) => Box::pin(self.commit_both()).await,
            (false, true) => Ok(()),
        };
        if !self.edits.is_empty() {
            self.cluster.scheduler.wake();
        }
        // A commit whose outcome is unknown may still take effect, so its links stay for the rest of the term.
        let group = &self.group;
        if !links.is_empty()
            && !result.as_ref().is_err_and(is_outcome_unknown)
            && group.successors.settle(links, group.last_commit(), self.cluster.memory())
        {
            group.trim_successors();
        }
        result
    }

    /// Lets other transactions follow the rows that this one has updated, with the locks that they hold or wait for.
    fn announce_successors(&self) -> Result<Arc<LinkList>> {
        let links = Arc::new(
            self.locks.replaced(|row| self.is_own(&row) && !self.buffer.is_deleted(row.shard, row.row)),
        );
        if !links.is_empty() {
            self.group.successors.announce(self.pin_term()?, &links);
            self.cluster.locks.pass_on(links.links().map(|(old, new)| (old, new.row)));
        }
        Ok(links)
    }

    async fn commit_rows(&mut self) -> Result<()> {
        let term = self.pin_term()?;
        let request = self.cluster.log.timestamp().await?.0;
        let command = Command {
            request,
            staged: self.staged.is_some(),
            blobs: self.encode_writes()?,
            ..Command::new(Kind::Commit, self.staged.unwrap_or_default())
        };
        let stamp = Stamp::checked_in(term).with_fresh_ts();
        // A transaction with many locks releases them itself, so as not to delay the other commits that the Raft thread applies.
        let locks = (self.locks.set.gained() <= LOCKS_PASSED_ON).then(|| self.locks.set.close());
        let outcome = self.cluster.log.propose_last(&self.group, &command, stamp, locks).await?;
        outcome.into_result()?;
        self.end_staged();
        Ok(())
    }

    async fn commit_edits(&mut self) -> Result<()> {
        let request = self.cluster.log.timestamp().await?.0;
        self.propose_edits(TxnId(0), request, false).await?.into_result()
    }

    /// Prepares the rows, logs the catalog change as the decision, and then commits the rows. See docs/internals/transactions.md.
    async fn commit_both(&mut self) -> Result<()> {
        let txn = self.name_in_log().await?;
        let term = self.pin_term()?;
        let prepare = Command { blobs: self.encode_writes()?, ..Command::new(Kind::Prepare, txn) };
        self.cluster.log.propose_data(&self.group, &prepare, Stamp::checked_in(term)).await?.into_result()?;
        self.cluster.replica.crash_point("prepared")?;
        let decision = self.propose_edits(txn, txn.0, true).await;
        self.cluster.replica.crash_point("decided")?;
        let cluster = self.cluster.clone();
        let outcome = match decision {
            Ok(outcome) => {
                cluster.recovery.finish_prepared(&self.group, txn, outcome).await.map(|()| outcome)
            }
            // The change was refused, or its outcome is unknown. In both cases, resolving the transaction finds the decision and
            // makes it final.
            Err(_) => cluster.recovery.resolve_prepared(&self.group, txn).await,
        };
        self.end_staged();
        match (outcome?, decision) {
            (Outcome::Refused, Err(error)) => Err(error),
            (outcome, _) => outcome.into_result(),
        }
    }

    async fn propose_edits(&mut self, txn: TxnId, request: u64, decides: bool) -> Result<Outcome> {
        let term = self.pin_meta_term()?;
        self.cluster.sequences.own.put_positions(self.options.session, &mut self.edits);
        let mut change = self.catalog_change();
        change.edits.push(self.cluster.ids.counters_edit());
        let command = Command {
            request,
            staged: decides,
            blobs: vec![(self.group.id.0, Bytes::from(encode_content(&change, change.format())?))],
            ..Command::new(Kind::Change, txn)
        };
        let _restarted = self.cluster.sequences.hold_restarted(self.options.session, &self.edits).await;
        let retains =
            |edit: &CatalogEdit| matches!(edit, CatalogEdit::PutDatabase(it) if it.retention_us() > 0);
        if self.edits.iter().any(retains) {
            self.cluster.replica.meta.oracle.raise_commits(crate::oracle::clock());
        }
        self.cluster.log.propose_meta(&command, Stamp::checked_in(term).with_fresh_ts()).await
    }

    fn encode_writes(&self) -> Result<Vec<(u64, Bytes)>> {
        let writes = self.buffer.to_writes()?;
        let encoded = writes
            .into_iter()
            .map(|(shard, write)| Ok((shard.0, self.encode_write(shard, write)?)))
            .collect();
        self.check_mapped_rows().and(encoded)
    }

    /// Stages the buffered rows if they are large, unless a rollback to a savepoint may have to undo some of them. Storage finds
    /// only one row for a key, so rows also stay buffered while a deferrable key has duplicates.
    pub(super) async fn stage_if_large(&mut self) -> Result<()> {
        let can_be_staged = self.savepoints.is_empty() && self.duplicates.is_empty();
        if self.has_placeholders
            || can_be_staged && self.is_buffer_large() && !Box::pin(self.write_early()).await?
        {
            Box::pin(self.stage()).await?;
        }
        self.map_if_large(can_be_staged);
        Ok(())
    }

    /// Registers the transaction as one that stages rows. Returns its id in the log and its term.
    pub(super) async fn begin_staging(&mut self) -> Result<(TxnId, Term)> {
        self.stagings += 1;
        let term = self.pin_term()?;
        let txn = self.name_in_log().await?;
        self.cluster.recovery.register(txn, self.own_tables());
        Ok((txn, term))
    }

    /// Sends everything buffered to the log, where it waits for the commit.
    async fn stage(&mut self) -> Result<()> {
        let (txn, term) = self.begin_staging().await?;
        Box::pin(self.stage_early_segments(txn, term)).await?;
        Box::pin(self.stage_mapped_rows(txn, term)).await?;
        let mut entries = Vec::new();
        let mut writes = self.buffer.to_writes()?;
        let shards: Vec<_> = writes.iter().filter_map(|(shard, _)| self.group.shard(*shard)).collect();
        for shard in shards {
            self.cluster.scheduler.keep_pace_with_spills(&shard, txn).await;
        }
        // The rows of an upload do not come into this node's memory.
        if !self.has_placeholders {
            self.cluster.scheduler.keep_pace_with_flushes(&self.cluster).await;
        }
        let imported = self.take_imported(&mut writes);
        let bypassed = match self.has_placeholders {
            true => Some(Box::pin(self.take_bypassed(&mut writes)).await?),
            false => None,
        };
        for (shard, write) in writes {
            for piece in split_write(write, ENTRY_BYTES) {
                entries.push(self.stage_entry(txn, term, shard.0, piece));
            }
        }
        let entries = futures::future::try_join_all(entries);
        for outcome in self.cluster.bucket.unless_stalled(SqlState::IO_ERROR, entries).await? {
            outcome.into_result()?;
        }
        self.stage_segments(txn, term, imported).await?;
        if let Some(bypassed) = bypassed {
            Box::pin(self.stage_bypassed(txn, term, bypassed)).await?;
        }
        self.has_placeholders = false;
        self.buffer.set_flushed();
        self.own_keys.set_flushed();
        self.release_buffer_memory();
        Ok(())
    }

    fn own_tables(&self) -> OwnTables {
        let table = |edit: &CatalogEdit| match edit {
            CatalogEdit::PutTable(database, table) => Some((*database, table.clone())),
            _ => None,
        };
        self.edits.iter().filter_map(table).collect()
    }

    pub(super) fn stage_entry(
        &self,
        txn: TxnId,
        term: Term,
        shard: u64,
        write: ShardWrite,
    ) -> impl Future<Output = Result<Outcome>> + Send + 'static {
        let (cluster, group) = (self.cluster.clone(), self.group.clone());
        let bytes = self.encode_write(ShardId(shard), write);
        async move {
            let bytes = bytes?;
            let limit = cluster.replica.config.row_bytes_max;
            if bytes.len() > limit {
                // An entry exceeds the usual size only if it holds a single long row.
                let message = format!("a row of {} bytes exceeds the maximum of {limit}", bytes.len());
                return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
            }
            let command = Command { blobs: vec![(shard, bytes)], ..Command::new(Kind::Stage, txn) };
            cluster.log.propose_data(&group, &command, Stamp::checked_in(term)).await
        }
    }

    /// The transaction's id in the log, which the first call assigns. It is a timestamp, so it is never reused.
    pub(super) async fn name_in_log(&mut self) -> Result<TxnId> {
        if let Some(txn) = self.staged {
            return Ok(txn);
        }
        let txn = TxnId(self.cluster.log.timestamp().await?.0);
        self.cluster.recovery.register(txn, Vec::new());
        self.staged = Some(txn);
        Ok(txn)
    }

    /// Unregisters the transaction once the log holds nothing of it that would have to be aborted.
    fn end_staged(&mut self) {
        if let Some(txn) = self.staged.take() {
            self.cluster.recovery.unregister(txn);
        }
    }
}

/// A future that always runs to its end. It runs inline in the task that awaits it, and continues in the background if that task
/// drops it.
struct ToItsEnd<F: Future<Output: Send> + Send + 'static> {
    work: Option<Pin<Box<F>>>,
    runtime: Handle,
}

impl<F: Future<Output: Send> + Send + 'static> Future for ToItsEnd<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Some(work) = &mut self.work else { return Poll::Pending };
        let output = std::task::ready!(work.as_mut().poll(context));
        self.work = None;
        Poll::Ready(output)
    }
}

impl<F: Future<Output: Send> + Send + 'static> Drop for ToItsEnd<F> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            self.runtime.spawn(work);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::ToItsEnd;
    use tokio::runtime::Handle;
    use tokio::sync::oneshot;

    fn to_its_end<F: Future<Output: Send> + Send + 'static>(work: F) -> ToItsEnd<F> {
        ToItsEnd { work: Some(Box::pin(work)), runtime: Handle::current() }
    }

    #[tokio::test]
    async fn what_nobody_waits_for_any_more_is_done_nevertheless() {
        let (go, wait) = oneshot::channel();
        let (done, is_done) = oneshot::channel();
        let mut work = to_its_end(async move {
            wait.await.unwrap();
            done.send(7).unwrap();
        });
        assert!(futures::poll!(&mut work).is_pending());
        drop(work);
        go.send(()).unwrap();
        assert_eq!(is_done.await, Ok(7));
        assert_eq!(to_its_end(async { 8 }).await, 8);
    }
}
