//! Commits a serializable transaction only if its reads would give the same rows at the commit. Such transactions are therefore
//! serialized in the order of their commits, and one that only reads is serialized at its snapshot without any check.

use super::{Prior, RowRef, Txn};
use crate::Cluster;
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::proposer::Stamp;
use crate::requests::{is_outcome_unknown, leader_changed};
use crate::serializable::{Footprint, ROWS_MAX, Verdict};
use arrow::array::UInt32Array;
use arrow::compute::take_record_batch;
use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quiver_base::{Error, Isolation, Result, SqlState, Term, Timestamp, TxnId};
use quiver_catalog::Table;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a validation waits for other commits.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The pause between two attempts to learn that a commit in doubt has ended.
const BARRIER_PAUSE: Duration = Duration::from_millis(100);

impl Txn {
    /// Whether the commit checks that no other transaction has changed what this one has read.
    pub fn is_serializable(&self) -> bool {
        self.options.isolation == Isolation::Serializable
    }

    pub(super) fn begin_footprint(&mut self) {
        if self.is_serializable() && !self.options.read_only && self.footprint.is_none() {
            self.footprint = Some(Arc::new(Mutex::new(Footprint {
                term: self.group.leader_term().ok(),
                database: self.database_id,
                ..Footprint::default()
            })));
        }
    }

    fn footprint_for(&self, table: &Table) -> Option<&Arc<Mutex<Footprint>>> {
        self.footprint.as_ref().filter(|_| !table.is_temporary())
    }

    pub(super) fn has_read_serializably(&self, table: &Table) -> bool {
        self.footprint_for(table).is_some_and(|it| it.lock().reads.contains_key(&table.id))
    }

    /// Records the `accepted` rows of a batch as written, and the existing rows with which others conflicted as read.
    pub(super) fn note_inserted(
        &self,
        table: &Table,
        rows: &RecordBatch,
        accepted: &[u32],
        conflicts: &[(usize, Prior)],
    ) -> Result<()> {
        let Some(mut footprint) = self.footprint_for(table).map(|it| it.lock()) else { return Ok(()) };
        for (_, prior) in conflicts {
            if let Prior::Row(row) = prior {
                footprint.reads_of(table).add_row((row.shard, row.row));
            }
        }
        if !accepted.is_empty() {
            let is_kept = accepted.len() <= ROWS_MAX && rows.num_columns() > 0;
            let versions = is_kept
                .then(|| take_record_batch(rows, &UInt32Array::from(accepted.to_vec())))
                .transpose()?;
            footprint.writes.entry(table.id).or_default().add(versions, std::iter::empty());
        }
        Ok(())
    }

    /// Records rows that are about to be deleted or replaced.
    pub(super) fn note_ended(&self, table: &Arc<Table>, rows: &[RowRef]) -> Result<()> {
        let Some(mut footprint) = self.footprint_for(table).filter(|_| !rows.is_empty()).map(|it| it.lock())
        else {
            return Ok(());
        };
        let writes = footprint.writes.entry(table.id).or_default();
        let versions =
            (!writes.is_whole && rows.len() <= ROWS_MAX).then(|| self.fetch(table, rows)).transpose()?;
        writes.add(versions, rows.iter().map(|row| (row.shard, row.row)));
        Ok(())
    }

    pub(super) async fn commit_validated(&mut self, footprint: Arc<Mutex<Footprint>>) -> Result<()> {
        let mut footprint = std::mem::take(&mut *footprint.lock());
        let edited = self.tables_edited_since(0);
        edited
            .iter()
            .for_each(|table| footprint.writes.entry(*table).or_default().add(None, std::iter::empty()));
        if footprint.writes.is_empty() {
            return self.commit_writes().await;
        }
        let term = self.pin_term()?;
        if footprint.term != Some(term) {
            return Err(leader_changed());
        }
        let footprint = Arc::new(footprint);
        let visibility = Some(self.validate(&footprint).await?);
        let mut pending =
            PendingCommit { cluster: self.cluster.clone(), group: self.group.clone(), term, visibility };
        // TRUNCATE and DROP have no commit timestamp by which the history could find them.
        let newest = self.cluster.catalog();
        let mut read = footprint
            .reads
            .iter()
            .filter(|(table, _)| !edited.contains(*table))
            .flat_map(|(_, it)| &it.shards);
        let is_replaced = read.any(|shard| newest.owner_of(*shard).is_none());
        let committed = if is_replaced { Err(dependency()) } else { self.commit_writes().await };
        match &committed {
            Ok(()) => pending.end(self.group.last_commit()),
            Err(error) if !is_outcome_unknown(error) => pending.end(Timestamp::ZERO),
            Err(_) => {}
        }
        committed
    }

    async fn validate(&self, footprint: &Arc<Footprint>) -> Result<watch::Sender<Option<Timestamp>>> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let mut history = self.group.serial_history.lock().await;
            let oldest = self.group.leases.oldest(|| self.group.last_commit());
            // The history is kept only for snapshots whose lease has not lapsed.
            self.lease.check()?;
            let mut other = match history.validate(footprint, self.lease.read_ts, oldest) {
                Verdict::Valid(visibility) => return Ok(visibility),
                Verdict::Conflict => return Err(dependency()),
                Verdict::Wait(other) => other,
            };
            drop(history);
            if !matches!(tokio::time::timeout_at(deadline, other.wait_for(Option::is_some)).await, Ok(Ok(_)))
            {
                return Err(dependency());
            }
        }
    }
}

/// A validated commit on its way to the log. If it is dropped without an outcome, it counts as committed from the time when it
/// can no longer take effect.
struct PendingCommit {
    cluster: Arc<Cluster>,
    group: Arc<DataGroup>,
    term: Term,
    visibility: Option<watch::Sender<Option<Timestamp>>>,
}

impl PendingCommit {
    fn end(&mut self, visible_from: Timestamp) {
        if let Some(visibility) = self.visibility.take() {
            visibility.send_replace(Some(visible_from));
        }
    }
}

impl Drop for PendingCommit {
    fn drop(&mut self) {
        let (Some(visibility), Ok(runtime)) = (self.visibility.take(), tokio::runtime::Handle::try_current())
        else {
            return;
        };
        let (cluster, group, term) = (self.cluster.clone(), self.group.clone(), self.term);
        runtime.spawn(async move {
            // An entry without any effect is applied after all that were proposed before it.
            let barrier = Command::new(Kind::Abort, TxnId(0));
            while !cluster.replica.is_stopping() && group.leader_term().is_ok_and(|it| it == term) {
                let has_passed =
                    cluster.log.propose_data(&group, &barrier, Stamp::checked_in(term)).await.is_ok();
                if has_passed && !group.unresolved().values().any(|it| it.prepared) {
                    break;
                }
                tokio::time::sleep(BARRIER_PAUSE).await;
            }
            visibility.send_replace(Some(group.last_commit()));
        });
    }
}

fn dependency() -> Error {
    Error::new(
        SqlState::SERIALIZATION_FAILURE,
        "could not serialize access due to read/write dependencies among transactions",
    )
    .with_hint("The transaction might succeed if retried.")
}
