//! Locks the sequences that a transaction uses, so that ALTER SEQUENCE and `nextval` wait for each other as they do in PostgreSQL.

use super::Txn;
use super::row_locks::TxnLocks;
use crate::locks::Resource;
use quiver_base::TableLock;
use quiver_base::{Result, TableId};
use std::sync::{Arc, Weak};

/// Takes locks for a transaction on behalf of a function, which has no access to the transaction itself. It does nothing once the
/// transaction has ended.
#[derive(Clone, Debug, Default)]
pub struct SequenceLocker(Weak<TxnLocks>);

impl Txn {
    /// A handle through which functions lock sequences until this transaction ends.
    pub fn sequence_locker(&self) -> SequenceLocker {
        SequenceLocker(Arc::downgrade(&self.locks))
    }
}

impl SequenceLocker {
    /// Locks a sequence, or returns false if that would need a wait.
    pub fn try_lock(&self, sequence: TableId) -> bool {
        self.0.upgrade().is_none_or(|locks| {
            let resource = Resource::Table(locks.database, sequence);
            locks.set.try_acquire(resource, TableLock::RowExclusive.into()).is_some()
        })
    }

    /// Locks a sequence, and waits for at most the transaction's `lock_timeout`.
    pub async fn lock(&self, sequence: TableId) -> Result<()> {
        let Some(locks) = self.0.upgrade() else { return Ok(()) };
        let resource = Resource::Table(locks.database, sequence);
        locks.set.acquire([resource], TableLock::RowExclusive.into(), locks.timeout()).await.map(drop)
    }
}
