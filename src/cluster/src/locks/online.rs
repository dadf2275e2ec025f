//! The lock waits of statements that PostgreSQL runs concurrently with writers, such as CREATE INDEX CONCURRENTLY. They need
//! exclusive use of their tables, but only briefly, so they give way to the writers instead of blocking them.
//!
//! - A request lets later ones pass until the holders that it has found are gone. It then keeps its place for a limited time, and
//!   yields again if that is not enough.
//! - If a statement that needs several tables becomes part of a deadlock, it releases its locks, and no transaction fails.

use super::{LockSet, Mode, Resource, Waiting};
use quiver_base::{Result, TableLock};
use std::time::Duration;
use tokio::sync::oneshot::{Receiver, error::RecvError};

/// The time for which a request first makes later ones wait. It doubles whenever that was not long enough to get the lock.
pub(super) const FIRST_INSISTENCE: Duration = Duration::from_millis(100);

impl LockSet {
    /// As [`LockSet::acquire`], for such a statement. It may retreat to `mark`, if that is given. Returns false if it has done
    /// so. It then holds only the table that it was waiting for, and must begin again.
    pub(crate) async fn acquire_online(
        &self,
        resources: impl IntoIterator<Item = Resource, IntoIter: Send>,
        mode: Mode,
        timeout: Option<Duration>,
        mark: Option<usize>,
    ) -> Result<bool> {
        let mut resources = resources.into_iter();
        while let Some(busy) = self.try_acquire_each(&mut resources, mode, drop) {
            let mark = mark.filter(|mark| *mark < self.mark());
            let waiting = match (busy, mark) {
                (Resource::Table(..), Some(_)) => Waiting::Retreating,
                (Resource::Table(..), None) => Waiting::Yielding,
                _ => Waiting::InTurn,
            };
            if self.wait(busy, mode, timeout, waiting).await?.is_none() {
                // The statement may run in a routine, beside a part of the calling query that locks rows.
                let is_for_rows = |resource, mode| {
                    matches!(resource, Resource::Row(_))
                        || mode == Mode::from(TableLock::RowShare)
                        || mode == Mode::from(TableLock::RowExclusive)
                };
                self.release_since(mark.unwrap_or(usize::MAX), |resource, mode| !is_for_rows(resource, mode));
                self.wait(busy, mode, timeout, Waiting::Yielding).await?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits for the grant of a queued request that yields.
    pub(super) async fn yielding(
        &self,
        resource: Resource,
        mut granted: Receiver<()>,
    ) -> Result<(), RecvError> {
        let mut insistence = FIRST_INSISTENCE / 2;
        loop {
            if self.locks.table.lock().give_way(self.owner, resource) {
                insistence *= 2;
            }
            if let Ok(granted) = tokio::time::timeout(insistence, &mut granted).await {
                return granted;
            }
        }
    }
}
