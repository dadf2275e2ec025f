//! The ids that `pg_current_xact_id()` gives to transactions, and the snapshots that tell which of them had ended.
//!
//! An id is a timestamp of the oracle, so ids are unique and rise across leaders and restarts. Only the leader knows which of
//! them are in use. The transactions of earlier leaders cannot commit any more, and their commits precede every snapshot of this
//! one.

use super::row_locks::TxnLocks;
use crate::data::DataGroup;
use crate::leases::Lease;
use crate::oracle::Oracle;
use crate::running::RunningTransactions;
use quiver_base::{Error, Result, SqlState, Term};
use std::sync::{Arc, Weak};

/// Allocates an id. The caller holds the lock of the group's ids, so that no snapshot is computed between the choice of an id and
/// its registration.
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
        ids.begin(id);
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

/// The moment of a snapshot. Unlike the snapshot itself, it keeps no old rows alive.
#[derive(Debug)]
pub struct SnapshotMoment {
    pub(super) locks: Weak<TxnLocks>,
    pub(super) lease: Weak<Lease>,
    /// The term in which the snapshot was taken on the leader, or 0.
    pub(super) term: Term,
}

impl SnapshotMoment {
    /// The transactions that had not ended at this moment.
    pub async fn running_transactions(&self) -> Result<RunningTransactions> {
        let ended = || Error::internal("a snapshot is used after its end");
        let (locks, lease) = self.locks.upgrade().zip(self.lease.upgrade()).ok_or_else(ended)?;
        if let Some(known) = lease.running.get() {
            return Ok(known.clone());
        }
        if locks.group.leader_term()? != self.term {
            let message = "the snapshot was not taken on the current leader, which alone knows the running transactions";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        locks.cluster.log.keep_bound_ahead().await?;
        let known = locks.group.transaction_ids.lock();
        let too_old = || Error::new(SqlState::SNAPSHOT_TOO_OLD, "snapshot too old");
        let ids = known.running_at(lease.read_ts).ok_or_else(too_old)?;
        let running = RunningTransactions { ids, next: next_id(&locks.group.oracle)? };
        Ok(lease.running.get_or_init(|| running).clone())
    }
}
