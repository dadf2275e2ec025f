//! The handle through which SQL functions reach the open transaction, to lock its sequences and to give it an id.

use super::Txn;
use super::ids::RunningId;
use super::row_locks::TxnLocks;
use crate::locks::Resource;
use quiver_base::TableLock;
use quiver_base::{Error, Result, TableId};
use std::sync::{Arc, Weak};

/// Acts for a transaction on behalf of a function, which has no access to the transaction itself. It takes no locks once the
/// transaction has ended.
#[derive(Clone, Debug, Default)]
pub struct TxnHandle(Weak<TxnLocks>);

impl Txn {
    /// A handle that is valid until this transaction ends.
    pub fn handle(&self) -> TxnHandle {
        TxnHandle(Arc::downgrade(&self.locks))
    }
}

impl TxnHandle {
    /// The transaction's id. The first call assigns it.
    pub async fn id(&self) -> Result<i64> {
        let locks =
            self.0.upgrade().ok_or_else(|| Error::internal("a transaction that has ended needs an id"))?;
        if let Some(id) = self.id_if_assigned() {
            return Ok(id);
        }
        // The next leader regards the transaction as ended, so it must not commit in a later term.
        locks.pin_term(&locks.group)?;
        locks.cluster.log.keep_bound_ahead().await?;
        // Two partitions of one statement may ask concurrently. The first id is kept.
        let mut own = locks.id.lock();
        let running = own.take().map_or_else(|| RunningId::new(&locks.group), Ok)?;
        Ok(own.insert(running).id)
    }

    /// The transaction's id, if it has asked for one.
    pub fn id_if_assigned(&self) -> Option<i64> {
        self.0.upgrade()?.id.lock().as_ref().map(|running| running.id)
    }

    /// Locks a sequence, so that ALTER SEQUENCE and `nextval` wait for each other. Returns false if that would need a wait.
    pub fn try_lock_sequence(&self, sequence: TableId) -> bool {
        self.0.upgrade().is_none_or(|locks| {
            let resource = Resource::Table(locks.database, sequence);
            locks.set.try_acquire(resource, TableLock::RowExclusive.into()).is_some()
        })
    }

    /// Locks a sequence, and waits for at most the transaction's `lock_timeout`.
    pub async fn lock_sequence(&self, sequence: TableId) -> Result<()> {
        let Some(locks) = self.0.upgrade() else { return Ok(()) };
        let resource = Resource::Table(locks.database, sequence);
        locks.set.acquire([resource], TableLock::RowExclusive.into(), locks.timeout()).await.map(drop)
    }
}
