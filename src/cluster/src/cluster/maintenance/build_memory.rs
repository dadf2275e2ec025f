//! Limits the memory of concurrent graph builds. The build for a full-size segment takes two fifths of the memory limit, so
//! several concurrent builds would fail or leave no memory for statements.

use quiver_base::{Error, Result, SqlState};
use quiver_storage::JobControl;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The memory limit is divided into this many parts, in which builds are measured. A build that needs less than a part does not
/// wait.
const PARTS: usize = 32;
/// The parts that the builds of a node may take together.
const PARTS_MAX: usize = PARTS / 2;
const CANCEL_POLL: Duration = Duration::from_millis(50);

/// The share of the memory limit that is left to further builds.
#[derive(Debug)]
pub(super) struct BuildMemory(Semaphore);

impl Default for BuildMemory {
    fn default() -> BuildMemory {
        BuildMemory(Semaphore::new(PARTS_MAX))
    }
}

impl BuildMemory {
    /// Waits until earlier builds leave room for one of `bytes`, or until the job is cancelled.
    pub(super) async fn admit(
        &self,
        bytes: usize,
        limit_bytes: usize,
        control: &JobControl,
    ) -> Result<Option<SemaphorePermit<'_>>> {
        let parts = (bytes / (limit_bytes / PARTS).max(1)).min(PARTS_MAX);
        if parts == 0 {
            return Ok(None);
        }
        let mut turn = std::pin::pin!(self.0.acquire_many(parts as u32));
        while !control.cancel.load(Ordering::Acquire) {
            if let Ok(permit) = tokio::time::timeout(CANCEL_POLL, &mut turn).await {
                return Ok(permit.ok());
            }
        }
        Err(Error::new(SqlState::QUERY_CANCELED, "the job was cancelled while it waited for memory"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn a_large_build_waits_for_another_and_a_small_one_does_not() {
        let (memory, control, limit) = (BuildMemory::default(), JobControl::default(), 3_200);
        let first = memory.admit(limit / 3, limit, &control).await.unwrap();
        let mut second = Box::pin(memory.admit(limit / 3, limit, &control));
        assert!((&mut second).now_or_never().is_none());
        assert!(memory.admit(limit / 100, limit, &control).now_or_never().is_some());
        drop(first);
        let _second = second.await.unwrap();
        control.cancel.store(true, Ordering::Release);
        let cancelled = memory.admit(limit / 3, limit, &control).await.unwrap_err();
        assert_eq!(cancelled.state(), SqlState::QUERY_CANCELED);
    }
}
