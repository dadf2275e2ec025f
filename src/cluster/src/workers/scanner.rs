//! A query node's end of a shared scan: opens the segments, has the engine run a plan fragment over them, and sends the batches as they come.

use super::protocol::{MESSAGE_BYTES_MAX, ScanReply, ScanRequest};
use crate::layout::Layouts;
use crate::nodes::ask::{lost, read_up_to, write};
use crate::threads::blocking;
use futures::stream::BoxStream;
use futures::{FutureExt, TryStreamExt};
use parking_lot::Mutex;
use quiver_base::{Error, InterruptFlag, Interruptible, MemoryBudget, MemoryQuota, Result};
use quiver_catalog::Table;
use quiver_rpc::Stream;
use quiver_storage::{Blob, SegmentCache, Snapshot, TableLayout};
use std::collections::HashMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::sync::Semaphore;

/// Scans at once. Each uses all processors, so more would only take more memory.
const SCANS_MAX: usize = 8;
/// Between two messages of a scan, at most. They tell the gateway that it need not ask another node.
const NEWS_EVERY: Duration = Duration::from_millis(100);

/// The rows that a plan fragment reads.
#[derive(Debug)]
pub struct FragmentInput {
    /// The table.
    pub table: Arc<Table>,
    /// The table's layout.
    pub layout: Arc<TableLayout>,
    /// Some of its rows; at most one snapshot for each shard.
    pub snapshots: Vec<Arc<Snapshot>>,
    /// Set when the fragment is to stop.
    pub cancel: InterruptFlag,
    /// Incremented for each part of a segment that the fragment reads, so that a stalled scan can be told from a long one.
    pub progress: Arc<AtomicU64>,
}

/// Runs the plan fragments that gateways send.
pub trait FragmentRunner: Send + Sync + fmt::Debug {
    /// Starts an encoded fragment within `memory`, and returns the encoded batches of its result.
    fn run(
        &self,
        fragment: Vec<u8>,
        input: FragmentInput,
        memory: &Arc<MemoryBudget>,
    ) -> Result<BoxStream<'static, Result<Vec<u8>>>>;
}

/// Serves the scans that a query node is sent, and counts them.
#[derive(Debug)]
pub(crate) struct Scanner {
    runner: Arc<dyn FragmentRunner>,
    segments: Arc<SegmentCache>,
    memory: Arc<MemoryBudget>,
    /// What the running scans of each holder of a quota have reserved.
    reserved: Mutex<HashMap<String, Arc<AtomicUsize>>>,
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
        let (reserved, layouts, done) = Default::default();
        Scanner { runner, segments, memory, reserved, layouts, turns: Semaphore::new(SCANS_MAX), done }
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
            read_up_to(&mut from, MESSAGE_BYTES_MAX).await?.ok_or_else(|| lost("the peer closed it"))?;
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

    /// The node's memory, for a scan that shares quotas with other scans of the same holders.
    fn within(&self, quotas: Vec<(String, usize)>) -> Arc<MemoryBudget> {
        let mut reserved = self.reserved.lock();
        reserved.retain(|_, used| Arc::strong_count(used) > 1);
        let quota = |(holder, limit_bytes): (String, usize)| {
            let used_bytes = reserved.entry(holder.clone()).or_default().clone();
            MemoryQuota { holder, setting: "of the statement", limit_bytes, used_bytes }
        };
        self.memory.with_quotas(quotas.into_iter().map(quota).collect())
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
        let memory = self.within(request.quotas);
        let open = move || request.shards.into_iter().map(|shard| segments.snapshot(shard)).collect();
        let (snapshots, cached): (Vec<_>, Vec<usize>) = blocking(open).await?;
        let (layout, progress) = (self.layouts.of(&table), Arc::<AtomicU64>::default());
        let input = FragmentInput { layout, table, snapshots, cancel, progress: progress.clone() };
        let mut batches = self.runner.run(fragment, input, &memory)?;
        loop {
            let reply = match tokio::time::timeout(NEWS_EVERY, batches.try_next()).await {
                Err(_) if progress.swap(0, Ordering::Relaxed) > 0 => ScanReply::Working,
                Err(_) => ScanReply::Waiting,
                Ok(batch) => match batch? {
                    Some(batch) => ScanReply::Batch(Blob(batch)),
                    None => return Ok(cached.iter().sum()),
                },
            };
            write(to, &reply).await?;
        }
    }
}
