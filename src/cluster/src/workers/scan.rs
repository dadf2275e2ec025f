//! The gateway's end of a scan that query nodes share. Each node gets one task: the segments that it owns, and a plan fragment to run over them,
//! which is opaque here.
//!
//! A task's answer counts whole or not at all, so it is kept until it is complete. A task whose node fails or falls silent goes to another node, and at
//! last back to the caller. If its node is alive but makes no progress, the caller is told, and runs the task as a hedge.

use super::placement::owners;
use super::protocol::{MESSAGE_BYTES_MAX, ScanReply, ScanRequest};
use super::registry::Link;
use super::spread::{NodeShare, QueryNodes, SpreadMode};
use crate::nodes::Purpose;
use crate::nodes::ask::{lost, read_up_to, write};
use crate::threads::blocking;
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState};
use quiver_catalog::Table;
use quiver_storage::{SegmentSize, Snapshot};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// Scans of tables with fewer rows in large segments take too little time to be spread, unless they exceed the gateway's memory limit.
const TABLE_ROWS_MIN: u64 = 1_000_000;
/// Smaller segments are soon merged into others, and are scanned where the log is.
const SEGMENT_BYTES_MIN: u64 = 256 << 10;
/// Nodes that are asked for a task before the gateway does it.
const TRIES_MAX: usize = 3;
/// A node that scans sends a message ten times a second. One that is silent for so long is frozen, or busy with other scans.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A scan that has read nothing for this long, plus the time to fetch its largest segment, is stalled.
const STALL_MIN: Duration = Duration::from_secs(1);
/// The limit of that time, however large the segment is.
const STALL_MAX: Duration = Duration::from_secs(4);
/// The rate at which a node is expected to fetch segments.
const FETCH_BYTES_PER_SECOND: f64 = 20e6;
/// A node gets the time that a fragment takes to arrive at so many bytes a second, too.
const SENT_BYTES_PER_SECOND: f64 = 20e6;
/// The answers to one scan take up to this share of the memory limit.
const ANSWER_SHARE: usize = 4;
/// Between looks at whether a node is silent.
const POLL: Duration = Duration::from_millis(50);

/// A scan of one table, divided into a task for each query node that owns some of its segments.
#[derive(Debug)]
pub struct SpreadScan {
    nodes: Arc<QueryNodes>,
    table: Arc<Table>,
    snapshots: Vec<Arc<Snapshot>>,
    tasks: Vec<Task>,
    asked_again: AtomicUsize,
}

#[derive(Debug)]
struct Task {
    /// A position among the query nodes.
    owner: usize,
    /// In the order of their shards.
    segments: Vec<Segment>,
}

#[derive(Clone, Copy, Debug)]
struct Segment {
    shard: usize,
    part: u32,
    size: SegmentSize,
    data_bytes: u64,
}

/// When a task's nodes were last heard of.
#[derive(Debug)]
struct Liveness {
    /// The moment at which another node is asked. Each message moves it.
    due: Instant,
    /// Since when a node has reported nothing but that it is waiting.
    waiting_since: Option<Instant>,
}

/// A task's result.
#[derive(Debug)]
pub struct ScanAnswer {
    /// The encoded batches, each with its memory.
    pub batches: Vec<(Vec<u8>, Reservation)>,
    /// Who has answered.
    pub node: NodeShare,
}

impl QueryNodes {
    /// Divides a scan of a table with these snapshots. Returns `None` if it is not one to spread.
    pub fn scan(
        self: &Arc<Self>,
        table: &Arc<Table>,
        snapshots: Vec<Arc<Snapshot>>,
        mode: SpreadMode,
    ) -> Option<Arc<SpreadScan>> {
        let of_shard = |(shard, snapshot): (usize, &Arc<Snapshot>)| {
            let segment = |(part, size, data_bytes)| Segment { shard, part, size, data_bytes };
            snapshot.segments().map(segment).collect::<Vec<_>>()
        };
        let mut segments: Vec<Segment> = snapshots.iter().enumerate().flat_map(of_shard).collect();
        let is_spread = match mode {
            SpreadMode::Off => false,
            SpreadMode::On => !segments.is_empty(),
            SpreadMode::Auto => {
                segments.retain(|it| it.data_bytes + it.size.vector_bytes >= SEGMENT_BYTES_MIN);
                let rows: u64 = segments.iter().map(|it| u64::from(it.size.rows)).sum();
                let bytes: u64 = segments.iter().map(|it| it.data_bytes + it.size.vector_bytes).sum();
                // One segment would only move to another machine.
                (rows >= TABLE_ROWS_MIN && segments.len() > 1) || bytes > self.memory.limit_bytes() as u64
            }
        };
        if !is_spread {
            return None;
        }
        let sizes: Vec<SegmentSize> = segments.iter().map(|it| it.size).collect();
        let owners = owners(&sizes, &self.links.iter().map(|link| link.seed).collect::<Vec<_>>());
        let mut tasks: Vec<Task> =
            (0..self.links.len()).map(|owner| Task { owner, segments: Vec::new() }).collect();
        segments.into_iter().zip(owners).for_each(|(segment, owner)| tasks[owner].segments.push(segment));
        tasks.retain(|task| !task.segments.is_empty());
        let (nodes, table, asked_again) = (self.clone(), table.clone(), Default::default());
        Some(Arc::new(SpreadScan { nodes, table, snapshots, tasks, asked_again }))
    }
}

impl SpreadScan {
    /// How many tasks there are.
    pub fn tasks(&self) -> usize {
        self.tasks.len()
    }

    /// How many segments the tasks have.
    pub fn segments(&self) -> usize {
        self.tasks.iter().map(|task| task.segments.len()).sum()
    }

    /// How often a segment was asked for again, on another node or on the gateway.
    pub fn asked_again(&self) -> usize {
        self.asked_again.load(Ordering::Relaxed)
    }

    /// All rows of the table.
    pub fn all_rows(&self) -> Vec<Arc<Snapshot>> {
        self.snapshots.clone()
    }

    /// The rows that no task has: those in memory, and small segments.
    pub fn own_rows(&self) -> Vec<Arc<Snapshot>> {
        self.narrowed(true, |shard, part| !self.tasks.iter().any(|task| task.has(shard, part)))
    }

    /// The rows of a task.
    pub fn rows_of(&self, task: usize) -> Vec<Arc<Snapshot>> {
        self.narrowed(false, |shard, part| self.tasks[task].has(shard, part))
    }

    fn narrowed(&self, with_memory: bool, has_segment: impl Fn(usize, u32) -> bool) -> Vec<Arc<Snapshot>> {
        let narrowed = |(shard, snapshot): (usize, &Arc<Snapshot>)| {
            snapshot.narrowed(with_memory, |part| has_segment(shard, part)).map(Arc::new)
        };
        self.snapshots.iter().enumerate().filter_map(narrowed).collect()
    }

    /// Has a query node run a fragment over a task's segments. Returns `None` if the caller has to do that itself: no node has answered, the answer
    /// does not fit into `memory`, or the fragment fails, in which case the caller gets the whole error by running it.
    ///
    /// Notifies `stalled` once if the node stops making progress, and goes on waiting for its answer. No other node is asked then, because it
    /// would need the same object store.
    pub async fn ask(
        self: &Arc<Self>,
        task: usize,
        fragment: &Bytes,
        memory: &Arc<MemoryBudget>,
        stalled: &Notify,
    ) -> Option<ScanAnswer> {
        let (links, Task { owner, segments }) = (&self.nodes.links, &self.tasks[task]);
        let in_turn = links.iter().cycle().skip(*owner).take(links.len());
        let mut untried = in_turn.filter(|link| !link.is_gone()).take(TRIES_MAX);
        // Dropping it closes the connections, which stops the scans there.
        let mut running = JoinSet::new();
        let liveness = Arc::new(Mutex::new(Liveness { due: Instant::now(), waiting_since: None }));
        let (mut tries, mut is_hedged, stall_after) = (0, false, self.tasks[task].stall_after());
        loop {
            if !is_hedged && liveness.lock().waiting_since.is_some_and(|since| since.elapsed() > stall_after)
            {
                is_hedged = true;
                self.asked_again.fetch_add(segments.len(), Ordering::Relaxed);
                stalled.notify_one();
            }
            if running.is_empty() || Instant::now() > liveness.lock().due {
                if is_hedged {
                    return None;
                }
                self.asked_again.fetch_add(if tries > 0 { segments.len() } else { 0 }, Ordering::Relaxed);
                let link = untried.next()?;
                let sending = Duration::from_secs_f64(fragment.len() as f64 / SENT_BYTES_PER_SECOND);
                (tries, liveness.lock().due) = (tries + 1, Instant::now() + sending + SILENCE_MAX);
                let asked = self.clone().ask_node(
                    task,
                    link.clone(),
                    fragment.clone(),
                    memory.clone(),
                    liveness.clone(),
                );
                running.spawn_on(asked, &self.nodes.threads);
            }
            match tokio::time::timeout(POLL, running.join_next()).await {
                Ok(Some(Ok(Ok(answer)))) => return Some(answer),
                Ok(Some(Ok(Err(error)))) => {
                    tracing::debug!(%error, "a query node has not answered a scan");
                    if !is_of_node(&error) {
                        self.asked_again.fetch_add(segments.len(), Ordering::Relaxed);
                        return None;
                    }
                }
                _ => {}
            }
        }
    }

    /// Sends a task to one node, and records the node's messages in `liveness`.
    async fn ask_node(
        self: Arc<Self>,
        task: usize,
        link: Arc<Link>,
        fragment: Bytes,
        memory: Arc<MemoryBudget>,
        liveness: Arc<Mutex<Liveness>>,
    ) -> Result<ScanAnswer> {
        let (scan, fragment_bytes) = (self.clone(), fragment.len());
        let mut room = memory.least_limit_bytes() / ANSWER_SHARE / self.tasks.len();
        let quotas = memory.quotas().iter().map(|quota| (quota.holder.clone(), quota.limit_bytes)).collect();
        let request = blocking(move || scan.request(task, fragment_bytes, quotas)).await?;
        let exchange = async {
            let stream = self.nodes.endpoint.call(&link.address, Purpose::Scan as u8, Vec::new()).await?;
            let (mut stream, mut batches) = (BufReader::new(stream), Vec::new());
            write(&mut stream, &request).await?;
            stream.write_all(&fragment).await.map_err(lost)?;
            stream.flush().await.map_err(lost)?;
            loop {
                let reply = read_up_to(&mut stream, MESSAGE_BYTES_MAX).await?;
                liveness.lock().note_message(matches!(reply, Some(ScanReply::Waiting)));
                match reply.ok_or_else(|| lost("the peer closed it"))? {
                    ScanReply::Working | ScanReply::Waiting => {}
                    ScanReply::Batch(batch) => {
                        room = room.checked_sub(batch.0.len()).ok_or_else(too_large)?;
                        let reserved = memory.try_reserve("rows of a query node", batch.0.len());
                        batches.push((batch.0, reserved.map_err(|_| too_large())?));
                    }
                    ScanReply::End(cached) => return Ok((batches, cached)),
                    ScanReply::Failed(failure) => return Err(failure.into()),
                }
            }
        };
        let (batches, cached) = link.while_heard(exchange).await?;
        let node =
            NodeShare { address: link.address.clone(), segments: self.tasks[task].segments.len(), cached };
        Ok(ScanAnswer { batches, node })
    }

    /// Blocks.
    fn request(
        &self,
        task: usize,
        fragment_bytes: usize,
        quotas: Vec<(String, usize)>,
    ) -> Result<ScanRequest> {
        // To compile an index over an expression or over some rows takes a catalog.
        let mut table = Table::clone(&self.table);
        table.indexes.retain(|index| index.is_plain());
        let table = serde_json::to_string(&table)
            .map_err(|cause| Error::internal(format!("a scan's table: {cause}")))?;
        let described = |it: &Segment| self.snapshots[it.shard].scan_segment(it.part);
        let shards = self.tasks[task].segments.chunk_by(|a, b| a.shard == b.shard);
        let shards = shards.map(|shard| shard.iter().map(described).collect()).collect::<Result<_>>()?;
        Ok(ScanRequest { table, shards, fragment_bytes, quotas })
    }
}

impl Liveness {
    fn note_message(&mut self, is_waiting: bool) {
        let now = Instant::now();
        self.due = now + SILENCE_MAX;
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(now));
    }
}

impl Task {
    fn stall_after(&self) -> Duration {
        let largest = self.segments.iter().map(|it| it.data_bytes).max().unwrap_or(0);
        STALL_MAX.min(STALL_MIN + Duration::from_secs_f64(largest as f64 / FETCH_BYTES_PER_SECOND))
    }

    fn has(&self, shard: usize, part: u32) -> bool {
        self.segments.iter().any(|it| (it.shard, it.part) == (shard, part))
    }
}

/// Whether another node may do better: the error is of the connection, of the node's resources, or of its files.
fn is_of_node(error: &Error) -> bool {
    ["08", "53", "57", "58", "F0", "XX"].iter().any(|class| error.state().code().starts_with(class))
}

fn too_large() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the response of a query node does not fit into memory")
}
