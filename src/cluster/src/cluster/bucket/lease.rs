//! Keeps a single server that has been fenced from answering strong reads.
//!
//! A request that finds no fence shows that no successor had begun when it was sent. A successor waits for longer than the lease
//! before it acknowledges anything, so reads need no request until then. Only reads renew the lease, and they write nothing.

use super::store::RecoveryStore;
use super::writer::OpenLog;
use super::{Bucket, BucketHandle, STALL};
#[cfg(test)]
use crate::planted::{self, Bug};
use crate::threads::blocking;
use quiver_base::{Error, Result, SqlState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Lease {
    /// The end of the lease, in microseconds since the machine started.
    until: AtomicU64,
    renewing: Arc<tokio::sync::Mutex<()>>,
}

impl Lease {
    pub(super) const TIME: Duration = Duration::from_secs(1);

    /// How long a successor waits. The excess is for clocks that run at different speeds.
    pub(super) fn wait() -> Duration {
        #[cfg(test)]
        if planted::has(Bug::LeaseNotAwaited) {
            return Duration::ZERO;
        }
        Lease::TIME + Lease::TIME / 20
    }

    /// Records that there was no fence at this time.
    pub(super) fn extend(&self, asked: Duration) {
        self.until.fetch_max((asked + Lease::TIME).as_micros() as u64, Ordering::AcqRel);
    }

    pub(super) fn holds_at(&self, time: Duration) -> bool {
        (time.as_micros() as u64) < self.until.load(Ordering::Acquire)
    }
}

impl OpenLog {
    /// Returns false if the bucket has a fence after this writer's last object. Blocks.
    pub(super) fn renew_lease(&self, store: &RecoveryStore) -> Result<bool> {
        let (asked, last) = ((self.clock)(), self.end.lock().0);
        let is_fenced = store.has_fence_after(last)?;
        #[cfg(test)]
        let is_fenced = is_fenced && !planted::has(Bug::LeaseIgnoresFence);
        if !is_fenced {
            self.lease.extend(asked);
        }
        Ok(!is_fenced)
    }
}

impl Bucket {
    /// Fails if the bucket has a fence after this writer's last object. Blocks.
    pub(super) fn confirm(&self, log: &OpenLog) -> Result<()> {
        if log.renew_lease(&self.store)? { Ok(()) } else { Err(self.fenced()) }
    }
}

impl BucketHandle {
    /// Returns once it is certain that no successor of this single server has acknowledged a commit before the call.
    pub(crate) async fn wait_unfenced(&self) -> Result<()> {
        let Some((bucket, log)) = self.get().zip(self.log()) else { return Ok(()) };
        let now = (log.clock)();
        if log.lease.holds_at(now + Lease::TIME / 4) {
            return Ok(());
        }
        bucket.failure().map_or(Ok(()), Err)?;
        let (bucket, renewing) = (bucket.clone(), log.lease.renewing.clone());
        if log.lease.holds_at(now) {
            if let Ok(turn) = renewing.try_lock_owned() {
                // A failure is reported once the lease has ended.
                drop(tokio::task::spawn_blocking(move || (bucket.confirm(&log), turn).0));
            }
            return Ok(());
        }
        let renewed = async {
            let turn = renewing.lock_owned().await;
            if log.lease.holds_at(now) {
                return Ok(());
            }
            blocking(move || (bucket.confirm(&log), turn).0).await
        };
        let silent = |_| Err(Error::new(SqlState::IO_ERROR, "the object store does not respond"));
        match Box::pin(tokio::time::timeout(STALL, renewed)).await.unwrap_or_else(silent) {
            // The cause may name the endpoint and the key, which clients must not see.
            Err(error) if error.state() != SqlState::CANNOT_CONNECT_NOW => {
                let message = "could not confirm that no other server has taken over the object store";
                tracing::warn!(%error, "object store: {message}");
                Err(Error::new(SqlState::IO_ERROR, message)
                    .with_hint("Retry when the store is available again. The server log has the details."))
            }
            confirmed => confirmed,
        }
    }

    /// Whether the log in the bucket shows that this server has the newest history, whatever the history records say. Blocks.
    pub(in crate::cluster) fn is_proven_newest(&self) -> Result<bool> {
        let log = self.log().filter(|log| log.proves_history);
        let Some((bucket, log)) = self.get().zip(log) else { return Ok(false) };
        match self.replica.is_sole_voter() {
            true => bucket.confirm(&log).map(|()| true),
            // The fence may be that of the cluster's next leader, which is no reason for this node to stop.
            false => log.renew_lease(&bucket.store),
        }
    }
}
