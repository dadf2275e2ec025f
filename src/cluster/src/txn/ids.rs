//! The ids that `pg_current_xact_id()` gives to transactions, and the snapshots that tell which of them had ended.
//!
//! An id is a timestamp of the oracle, so ids are unique and rise across leaders and restarts. Only the leader knows which of them are in
//! use. The transactions of earlier leaders cannot commit any more, and their commits precede every snapshot of this one.

use super::row_locks::TxnLocks;
use crate::data::DataGroup;
use crate::oracle::Oracle;
use quiver_base::{Error, Result, SqlState, Term, Timestamp};
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

/// The most transactions that are remembered for snapshots which began before their end.
const ENDED_MAX: usize = 1 << 20;

/// The transactions of one data group that some snapshot may see as running.
#[derive(Debug, Default)]
pub(crate) struct TransactionIds {
    running: BTreeSet<i64>,
    /// In the order of their ends, each with the last commit at that time. A snapshot of that commit has all their writes.
    ended: VecDeque<(i64, Timestamp)>,
    /// Snapshots before this commit may need entries that have been dropped.
    complete_from: Timestamp,
}

impl TransactionIds {
    fn end(&mut self, id: i64, last_commit: Timestamp, oldest_snapshot: Timestamp) {
        self.running.remove(&id);
        self.ended.push_back((id, last_commit));
        while let Some((_, at)) =
            self.ended.front().filter(|(_, at)| *at <= oldest_snapshot || self.ended.len() > ENDED_MAX)
        {
            self.complete_from = *at;
            self.ended.pop_front();
        }
    }

    /// The ids whose writes a snapshot may lack, in ascending order. Returns `None` if they are not known any more.
    fn running_at(&self, read_ts: Timestamp) -> Option<Vec<i64>> {
        let later = self.ended.iter().rev().take_while(|(_, at)| *at > read_ts).map(|(id, _)| id);
        let mut ids: Vec<i64> = later.chain(&self.running).copied().collect();
        ids.sort_unstable();
        (read_ts >= self.complete_from).then_some(ids)
    }
}

/// The caller holds the lock of the group's ids, so that no snapshot is computed between the choice of an id and its registration.
fn next_id(oracle: &Oracle) -> Result<i64> {
    // PostgreSQL's snapshots have no id whose lower half is zero.
    let id = std::iter::from_fn(|| oracle.next()).find(|id| id.0 as u32 != 0);
    id.map(|id| id.0.cast_signed()).ok_or_else(crate::proposer::no_timestamp)
}

/// The id of a transaction. It counts as running until this value is dropped.
#[derive(Debug)]
pub(super) struct RunningId {
    pub(super) id: i64,
    group: Arc<DataGroup>,
}

impl RunningId {
    pub(super) fn new(group: &Arc<DataGroup>) -> Result<RunningId> {
        let mut ids = group.transaction_ids.lock();
        let id = next_id(&group.oracle)?;
        ids.running.insert(id);
        Ok(RunningId { id, group: group.clone() })
    }
}

impl Drop for RunningId {
    fn drop(&mut self) {
        let group = &self.group;
        let oldest = group.leases.oldest(|| group.last_commit());
        let mut ids = group.transaction_ids.lock();
        ids.end(self.id, group.last_commit(), oldest);
    }
}

/// The transactions whose writes a snapshot may lack.
#[derive(Clone, Debug)]
pub struct RunningTransactions {
    /// Their ids below `next`, in ascending order.
    pub ids: Vec<i64>,
    /// All transactions from this id on are among them.
    pub next: i64,
}

/// The moment of a snapshot. Unlike the snapshot itself, it keeps no old rows alive.
#[derive(Debug)]
pub struct SnapshotMoment {
    pub(super) locks: Weak<TxnLocks>,
    pub(super) read_ts: Timestamp,
    /// The term in which the snapshot was taken on the leader, or 0.
    pub(super) term: Term,
    /// Whether the snapshot lasts for the whole transaction.
    pub(super) lasts: bool,
}

impl SnapshotMoment {
    /// The transactions that had not ended at this moment.
    pub async fn running_transactions(&self) -> Result<RunningTransactions> {
        let locks =
            self.locks.upgrade().ok_or_else(|| Error::internal("a snapshot has outlived its transaction"))?;
        if let Some(known) = locks.running.get().filter(|_| self.lasts) {
            return Ok(known.clone());
        }
        if locks.group.leader_term()? != self.term {
            let message = "the snapshot was not taken on the current leader, which alone knows the running transactions";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        locks.cluster.log.keep_bound_ahead().await?;
        let known = locks.group.transaction_ids.lock();
        let too_old = || Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old");
        let ids = known.running_at(self.read_ts).ok_or_else(too_old)?;
        let running = RunningTransactions { ids, next: next_id(&locks.group.oracle)? };
        Ok(if self.lasts { locks.running.get_or_init(|| running).clone() } else { running })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_runs_for_the_snapshots_that_precede_its_end() {
        let mut ids = TransactionIds { running: [3, 4, 5].into(), ..TransactionIds::default() };
        ids.end(4, Timestamp(10), Timestamp(7));
        assert_eq!(ids.running_at(Timestamp(7)), Some(vec![3, 4, 5]));
        assert_eq!(ids.running_at(Timestamp(10)), Some(vec![3, 5]));
        ids.end(3, Timestamp(12), Timestamp(11));
        assert_eq!(ids.running_at(Timestamp(11)), Some(vec![3, 5]));
        assert_eq!(ids.running_at(Timestamp(7)), None);
    }
}
