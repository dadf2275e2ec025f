//! A query node's end of a shared scan: opens the segments, has the engine run a plan fragment over them, and sends the batches as they come.

use super::protocol::{MESSAGE_BYTES_MAX, ScanReply, ScanRequest};
use crate::Table;
use crate::layout::Layouts;
use crate::nodes::ask::{lost, read_up_to, write};
use crate::threads::blocking;
use futures::stream::BoxStream;
use futures::{FutureExt, TryStreamExt};
use quiver_base::{Error, InterruptFlag, Interruptible, MemoryBudget, Result};
use quiver_rpc::Stream;
use quiver_storage::{Blob, SegmentCache, Snapshot, TableLayout};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::sync::Semaphore;

/// Scans at once. Each uses all processors, so more would only take more memory.
const SCANS_MAX: usize = 8;

/// The rows that a plan fragment reads.
#[derive(Debug)]
pub struct FragmentInput {
    /// The table.
    pub table: Arc<Table>,
    /// Its layout.
    pub layout: Arc<TableLayout>,
    /// Some of its rows; at most one snapshot for each shard.
    pub snapshots: Vec<Arc<Snapshot>>,
    /// Set when the fragment is to stop.
    pub cancel: InterruptFlag,
}

/// Runs the plan fragments that gateways send.
pub trait FragmentRunner: Send + Sync + fmt::Debug {
    /// Starts an encoded fragment, and returns the encoded batches of its result.
    fn run(&self, fragment: Vec<u8>, input: FragmentInput) -> Result<BoxStream<'static, Result<Vec<u8>>>>;
}

/// Serves the scans that a query node is sent, and counts them.
#[derive(Debug)]
pub(crate) struct Scanner {
    runner: Arc<dyn FragmentRunner>,
    segments: Arc<SegmentCache>,
    memory: Arc<MemoryBudget>,
    layouts: Layouts,
    turns: Semaphore,
    done: AtomicU64,
}

impl Scanner {
    pub(crate) fn new(
        runner: Arc<dyn FragmentRunner>,
        segments: Arc<SegmentCache>,
        memory: Arc<MemoryBudget>,
    ) -> Scanner {
        let (layouts, done) = Default::default();
        Scanner { runner, segments, memory, layouts, turns: Semaphore::new(SCANS_MAX), done }
    }

    /// Scans that it has answered.
    pub(crate) fn scans_done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// Serves the connection of one scan. A gateway that closes it has given up on the scan.
    pub(crate) async fn serve(&self, stream: Stream) -> Result<()> {
        let _turn = self.turns.acquire().await;
        let (mut from, mut to) = tokio::io::split(stream);
        let request: ScanRequest =
            read_up_to(&mut from, MESSAGE_BYTES_MAX).await?.ok_or_else(|| lost("it was closed"))?;
        // Decoding makes a second copy of the rows that a fragment carries.
        let _memory = self.memory.try_reserve("a plan fragment", request.fragment_bytes.saturating_mul(2))?;
        let mut fragment = vec![0; request.fragment_bytes];
        from.read_exact(&mut fragment).await.map_err(lost)?;
        let cancel = InterruptFlag::default();
        let ended = {
            let scan = Box::pin(
                AssertUnwindSafe(self.scan(request, fragment, cancel.clone(), &mut to)).catch_unwind(),
            );
            tokio::select! {
                ended = Interruptible::new(Some(cancel.clone()), scan) => Some(ended),
                _ = from.read_u8() => None,
            }
        };
        cancel.store(true, Ordering::Relaxed);
        let reply = match ended {
            None => return Ok(()),
            Some(Ok(Ok(cached))) => {
                self.done.fetch_add(1, Ordering::Relaxed);
                ScanReply::End(cached)
            }
            Some(Ok(Err(error))) => ScanReply::Failed(error.into()),
            Some(Err(_)) => ScanReply::Failed(Error::internal("a scan panicked").into()),
        };
        write(&mut to, &reply).await
    }

    /// Sends all batches of the result, and returns how many of the segments were in the cache.
    async fn scan(
        &self,
        request: ScanRequest,
        fragment: Vec<u8>,
        cancel: InterruptFlag,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<usize> {
        let table: Table = serde_json::from_str(&request.table)
            .map_err(|cause| Error::internal(format!("a scan's table cannot be read: {cause}")))?;
        let (table, segments) = (Arc::new(table), self.segments.clone());
        let (snapshot, cached) = blocking(move || segments.snapshot(request.segments)).await?;
        let input =
            FragmentInput { layout: self.layouts.of(&table), table, snapshots: vec![snapshot], cancel };
        let mut batches = self.runner.run(fragment, input)?;
        while let Some(batch) = batches.try_next().await? {
            write(to, &ScanReply::Batch(Blob(batch))).await?;
        }
        Ok(cached)
    }
}
