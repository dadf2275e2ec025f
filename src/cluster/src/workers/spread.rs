//! A search that is spread over query nodes by segment. This node, the gateway, searches the rows in memory and the small segments meanwhile.
//!
//! A segment counts once some answer covers it. If its node fails, or is late, the node that would own it without that one is asked; if none is
//! left, the gateway searches it. So an answer is never short, whatever happens to query nodes.

use super::placement::owners;
use super::protocol::{SearchReply, SearchRequest};
use super::registry::Link;
use crate::Table;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, MemoryBudget, Result, RowId, TableId, check_interrupts};
use quiver_rpc::Endpoint;
use quiver_storage::{
    Hit, Publish, RemoteAnswer, RemoteQuery, RemoteSegment, SearchStats, SegmentSize, Snapshot, TableLayout,
    VectorQuery, search_each,
};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// Smaller segments are soon merged into others, and are searched where the log is.
const SEGMENT_BYTES_MIN: u64 = 4 << 20;
/// Each node returns k rows with their columns, so a search for more stays on the gateway.
const K_MAX: usize = 16_384;
/// A node is late after this many times the usual time of an answer for the table, and not before `LATE_MIN`.
const LATE_FACTOR: u32 = 4;
const LATE_MIN: Duration = Duration::from_millis(20);
/// When a node is late while no time is known.
const LATE_AT_FIRST: Duration = Duration::from_secs(1);
/// Nodes that are asked for a segment before the gateway searches it; an error counts as half of them, as it may lie in the search itself.
const TRIES_MAX: u8 = 8;
/// How long the publish of a merge waits for the owners of its segments to fetch them.
const PRELOAD_MAX: Duration = Duration::from_secs(30);
/// Tables whose usual times are remembered.
const LATENCIES_MAX: usize = 16_384;

/// Which searches are spread: `quiver.spread_searches`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SpreadMode {
    /// None.
    Off,
    /// Those of tables whose vectors and vector indexes exceed the gateway's memory limit.
    #[default]
    Auto,
    /// All, with segments of any size.
    On,
}

/// The query nodes that a replica has heard at some moment.
#[derive(Debug)]
pub struct QueryNodes {
    pub(super) links: Vec<Arc<Link>>,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) threads: Handle,
    pub(super) memory: Arc<MemoryBudget>,
    pub(super) latencies: Arc<Latencies>,
}

/// The usual time of an answer, by table and by whether the search is exact.
#[derive(Debug, Default)]
pub(super) struct Latencies(Mutex<HashMap<(TableId, bool), Duration>>);

/// A search of a table.
#[derive(Clone, Copy, Debug)]
pub struct SpreadSearch<'a> {
    /// The table.
    pub table: &'a Table,
    /// Its layout.
    pub layout: &'a TableLayout,
    /// A snapshot of each of its shards.
    pub snapshots: &'a [&'a Arc<Snapshot>],
    /// What is searched for.
    pub query: &'a VectorQuery,
    /// The columns that will be fetched of the rows found.
    pub fetched: &'a [ColumnId],
    /// The session's setting.
    pub mode: SpreadMode,
}

/// The rows that some node has found in one shard.
#[derive(Debug)]
pub struct SpreadHits {
    /// The shard's position in the table.
    pub shard: usize,
    /// Where the hits' columns are fetched.
    pub rows: Arc<Snapshot>,
    /// No row is in two lists.
    pub hits: Vec<Hit>,
}

/// What a spread search did, for EXPLAIN ANALYZE.
#[derive(Clone, Debug, Default)]
pub struct SpreadStats {
    /// Summed over all nodes.
    pub search: SearchStats,
    /// The answers of query nodes.
    pub nodes: Vec<NodeShare>,
    /// How often a segment was asked for again, on another node or on the gateway.
    pub asked_again: usize,
}

/// An answer of a query node.
#[derive(Clone, Debug)]
pub struct NodeShare {
    /// The node's address.
    pub address: String,
    /// The segments that it searched.
    pub segments: usize,
    /// How many of them it had in its cache.
    pub cached: usize,
}

impl QueryNodes {
    /// Whether searches of a table with these snapshots are spread.
    pub fn spreads<'a>(
        &self,
        snapshots: impl IntoIterator<Item = &'a Arc<Snapshot>>,
        mode: SpreadMode,
    ) -> bool {
        let bytes = || snapshots.into_iter().map(|snapshot| snapshot.vector_bytes()).sum::<u64>();
        match mode {
            SpreadMode::Off => false,
            SpreadMode::Auto => bytes() > self.memory.limit_bytes() as u64,
            SpreadMode::On => bytes() > 0,
        }
    }

    /// Finds at least the k nearest rows of the table, in no order. Returns `None` if the search is not one to spread. Blocks.
    pub fn search(&self, search: SpreadSearch<'_>) -> Result<Option<(Vec<SpreadHits>, SpreadStats)>> {
        let SpreadSearch { layout, snapshots, query, mode, .. } = search;
        let is_spread = query.k <= K_MAX && self.spreads(snapshots.iter().copied(), mode);
        let Some(remote) = RemoteQuery::of(layout, query, search.fetched).filter(|_| is_spread) else {
            return Ok(None);
        };
        let (answers, answered) = mpsc::channel();
        let mut fanout = Fanout {
            nodes: self,
            search,
            remote,
            segments: Vec::new(),
            calls: Vec::new(),
            avoided: vec![false; self.links.len()],
            answers,
            found: Vec::new(),
            seen: HashSet::new(),
            stats: SpreadStats::default(),
        };
        let bytes_min = if mode == SpreadMode::On { 0 } else { SEGMENT_BYTES_MIN };
        for (shard, snapshot) in snapshots.iter().enumerate() {
            let (segments, stats) = snapshot.remote_segments(layout, query, bytes_min)?;
            fanout.stats.search.add(&stats);
            let wanted =
                |segment: RemoteSegment| Wanted { shard, is_done: segment.is_empty(), segment, tries: 0 };
            fanout.segments.extend(segments.into_iter().map(wanted));
        }
        fanout.run(&answered)?;
        Ok(Some((std::mem::take(&mut fanout.found), std::mem::take(&mut fanout.stats))))
    }

    /// Has the future owners of a job's segments fetch them before searches ask for them. `sizes` are the table's segments without the job's result.
    pub(crate) async fn preload(&self, mut sizes: Vec<SegmentSize>, publish: &Publish) {
        publish.apply_to_sizes(&mut sizes);
        if sizes.iter().map(|size| size.vector_bytes).sum::<u64>() <= self.memory.limit_bytes() as u64 {
            return;
        }
        sizes.retain(|size| size.vector_bytes >= SEGMENT_BYTES_MIN);
        let owners = owners(&sizes, &self.links.iter().map(|link| link.seed).collect::<Vec<_>>());
        let loads = publish.searched_by_segment().into_iter().filter_map(|(id, objects)| {
            let link = &self.links[owners[sizes.iter().position(|size| size.id == id)?]];
            Some(async move { link.ask(&self.endpoint, &SearchRequest::Load(objects)).await })
        });
        // A node that has not fetched them in time does so when it is asked.
        let _ = tokio::time::timeout(PRELOAD_MAX, futures::future::join_all(loads)).await;
    }
}

/// A segment that query nodes can search.
struct Wanted {
    shard: usize,
    segment: RemoteSegment,
    is_done: bool,
    tries: u8,
}

/// A request to a node. Dropping it closes the connection, which stops the search there.
struct Call {
    node: usize,
    /// Positions in [`Fanout::segments`].
    segments: Vec<usize>,
    sent: Instant,
    /// Another node may be asked if this one is late.
    may_hedge: bool,
    /// The request has all that its digests stand for.
    is_complete: bool,
    task: Option<AbortHandle>,
}

impl Drop for Call {
    fn drop(&mut self) {
        self.task.iter().for_each(AbortHandle::abort);
    }
}

/// A reply, with the position of its call and the moment at which it came.
type Answered = (usize, Result<SearchReply>, Instant);

/// A spread search under way.
struct Fanout<'a> {
    nodes: &'a QueryNodes,
    search: SpreadSearch<'a>,
    remote: RemoteQuery,
    segments: Vec<Wanted>,
    calls: Vec<Call>,
    /// By node: it has failed or been late in this search.
    avoided: Vec<bool>,
    answers: mpsc::Sender<Answered>,
    found: Vec<SpreadHits>,
    /// Answers of a late node and of its stand-in may overlap.
    seen: HashSet<(usize, RowId)>,
    stats: SpreadStats,
}

impl Fanout<'_> {
    fn run(&mut self, answered: &mpsc::Receiver<Answered>) -> Result<()> {
        let unasked = self.ask(self.open(0..self.segments.len()), true)?;
        let remote = self.open(0..self.segments.len()).into_iter().filter(|at| !unasked.contains(at));
        let remote: HashSet<_> = remote.map(|at| self.place(at)).collect();
        unasked.iter().for_each(|at| self.segments[*at].is_done = true);
        self.search_here(true, |place| !remote.contains(&place))?;
        let late_after = self.nodes.latencies.late_after(self.kind());
        while self.segments.iter().any(|wanted| !wanted.is_done) {
            check_interrupts()?;
            let awaited = self.calls.iter().filter(|call| call.may_hedge && call.task.is_some());
            let next_late = awaited.map(|call| late_after.saturating_sub(call.sent.elapsed())).min();
            match answered.recv_timeout(next_late.unwrap_or(LATE_MIN).min(LATE_MIN)) {
                Ok((call, reply, at)) => self.take_reply(call, reply, at)?,
                Err(_) => self.hedge(late_after)?,
            }
        }
        Ok(())
    }

    fn kind(&self) -> (TableId, bool) {
        (self.search.table.id, self.search.query.exact || self.search.query.index.is_none())
    }

    /// A segment's shard and part.
    fn place(&self, at: usize) -> (usize, u32) {
        (self.segments[at].shard, self.segments[at].segment.part)
    }

    /// Those of some segments that no answer covers yet.
    fn open(&self, segments: impl IntoIterator<Item = usize>) -> Vec<usize> {
        segments.into_iter().filter(|at| !self.segments[*at].is_done).collect()
    }

    /// Asks the owners of some segments, among the nodes that are not avoided. Returns the segments that no node is left for.
    fn ask(&mut self, segments: Vec<usize>, may_hedge: bool) -> Result<Vec<usize>> {
        let links = &self.nodes.links;
        let nodes: Vec<usize> =
            (0..links.len()).filter(|at| !self.avoided[*at] && !links[*at].is_gone()).collect();
        if nodes.is_empty() || segments.is_empty() {
            return Ok(segments);
        }
        let sizes: Vec<SegmentSize> = self.segments.iter().map(|wanted| wanted.segment.size()).collect();
        let owners = owners(&sizes, &nodes.iter().map(|node| links[*node].seed).collect::<Vec<_>>());
        let (mut asked, left): (Vec<_>, _) =
            segments.into_iter().partition(|at| self.segments[*at].tries < TRIES_MAX);
        asked.sort_unstable_by_key(|at| (owners[*at], *at));
        for segments in asked.chunk_by(|a, b| owners[*a] == owners[*b]) {
            segments.iter().for_each(|at| self.segments[*at].tries += 1);
            self.call(nodes[owners[segments[0]]], segments.to_vec(), may_hedge, false)?;
        }
        Ok(left)
    }

    fn call(&mut self, node: usize, segments: Vec<usize>, may_hedge: bool, is_complete: bool) -> Result<()> {
        let link = self.nodes.links[node].clone();
        let is_known = |digest| !is_complete && link.digests.lock().contains(&digest);
        let requests =
            segments.iter().map(|at| self.segments[*at].segment.request(self.segments[*at].shard, is_known));
        let is_read = |id: ColumnId| id == self.remote.column || self.search.fetched.contains(&id);
        let request = SearchRequest::Search {
            columns: self.search.table.columns.iter().filter(|column| is_read(column.id)).cloned().collect(),
            query: self.remote.clone(),
            segments: requests.collect::<Result<_>>()?,
        };
        let (endpoint, answers, call) = (self.nodes.endpoint.clone(), self.answers.clone(), self.calls.len());
        let sent = Instant::now();
        let task = self.nodes.threads.spawn(async move {
            let reply = link.ask(&endpoint, &request).await;
            // The search may be over.
            let _ = answers.send((call, reply, Instant::now()));
        });
        self.calls.push(Call {
            node,
            segments,
            sent,
            may_hedge,
            is_complete,
            task: Some(task.abort_handle()),
        });
        Ok(())
    }

    /// Asks a second node for the segments of each node that is late. The first answer counts.
    fn hedge(&mut self, late_after: Duration) -> Result<()> {
        let mut late = Vec::new();
        for call in &mut self.calls {
            if call.may_hedge && call.task.is_some() && call.sent.elapsed() >= late_after {
                (call.may_hedge, self.avoided[call.node]) = (false, true);
                late.extend_from_slice(&call.segments);
            }
        }
        let late = self.open(late);
        self.stats.asked_again += late.len() - self.ask(late.clone(), false)?.len();
        Ok(())
    }

    fn take_reply(&mut self, at: usize, reply: Result<SearchReply>, came: Instant) -> Result<()> {
        let call = &mut self.calls[at];
        call.task = None;
        let (node, may_hedge, took) = (call.node, call.may_hedge, came.duration_since(call.sent));
        let (is_complete, segments) = (call.is_complete, std::mem::take(&mut call.segments));
        let error = match reply {
            Ok(SearchReply::Found(answer)) => return self.take_answer(node, &segments, &answer, took),
            Ok(SearchReply::UnknownDigest) if !is_complete => {
                return self.call(node, segments, may_hedge, true);
            }
            Ok(SearchReply::Failed(failure)) => {
                segments.iter().for_each(|at| self.segments[*at].tries += TRIES_MAX / 2);
                failure.into()
            }
            Ok(SearchReply::Loaded | SearchReply::UnknownDigest) => {
                Error::internal("a reply to another request")
            }
            Err(error) => error,
        };
        tracing::debug!(node = self.nodes.links[node].address, %error, "a query node has not answered");
        self.avoided[node] = true;
        let mut open = self.open(segments);
        open.retain(|at| !self.calls.iter().any(|call| call.segments.contains(at)));
        self.stats.asked_again += open.len();
        let left = self.ask(open, true)?;
        left.iter().for_each(|at| self.segments[*at].is_done = true);
        let places: HashSet<_> = left.into_iter().map(|at| self.place(at)).collect();
        if places.is_empty() { Ok(()) } else { self.search_here(false, |place| places.contains(&place)) }
    }

    fn take_answer(
        &mut self,
        node: usize,
        segments: &[usize],
        answer: &RemoteAnswer,
        took: Duration,
    ) -> Result<()> {
        let link = &self.nodes.links[node];
        link.note_known(segments.iter().flat_map(|at| self.segments[*at].segment.digests()));
        segments.iter().for_each(|at| self.segments[*at].is_done = true);
        let cached = answer.cached_segments as usize;
        if cached == segments.len() {
            self.nodes.latencies.note(self.kind(), took);
        }
        self.stats.nodes.push(NodeShare { address: link.address.clone(), segments: segments.len(), cached });
        self.stats.search.add(&answer.stats);
        drop(self.nodes.memory.try_reserve("rows of a query node", answer.bytes())?);
        let (rows, mut hits) = answer.open(&self.nodes.memory)?;
        hits.sort_by_key(|(shard, _)| *shard);
        for hits in hits.chunk_by(|a, b| a.0 == b.0) {
            self.add(hits[0].0, &rows, hits.iter().map(|(_, hit)| *hit));
        }
        Ok(())
    }

    /// Searches the segments that `has_segment` names by shard and part on this node, and the rows in memory if `with_memory` is set.
    fn search_here(&mut self, with_memory: bool, has_segment: impl Fn((usize, u32)) -> bool) -> Result<()> {
        let SpreadSearch { snapshots, layout, query, .. } = self.search;
        // Filters are not evaluated once more on segments that no row of passes.
        let empty = (0..self.segments.len()).filter(|at| self.segments[*at].segment.is_empty());
        let empty: HashSet<_> = empty.map(|at| self.place(at)).collect();
        let narrowed = |(shard, snapshot): (usize, &&Arc<Snapshot>)| {
            snapshot
                .narrowed(with_memory, |part| has_segment((shard, part)) && !empty.contains(&(shard, part)))
        };
        let narrowed: Vec<Snapshot> = snapshots.iter().enumerate().map(narrowed).collect();
        let shards: Vec<usize> =
            (0..narrowed.len()).filter(|shard| narrowed[*shard].row_count() > 0).collect();
        let found =
            search_each(&shards.iter().map(|shard| &narrowed[*shard]).collect::<Vec<_>>(), layout, query)?;
        for (shard, result) in shards.into_iter().zip(found) {
            self.stats.search.add(&result.stats);
            self.add(shard, snapshots[shard], result.hits.into_iter());
        }
        Ok(())
    }

    fn add(&mut self, shard: usize, rows: &Arc<Snapshot>, hits: impl Iterator<Item = Hit>) {
        let hits: Vec<Hit> = hits.filter(|hit| self.seen.insert((shard, hit.row_id))).collect();
        self.found.push(SpreadHits { shard, rows: rows.clone(), hits });
    }
}

impl Latencies {
    fn late_after(&self, kind: (TableId, bool)) -> Duration {
        self.0.lock().get(&kind).map_or(LATE_AT_FIRST, |usual| LATE_MIN.max(*usual * LATE_FACTOR))
    }

    /// The average falls quickly and rises slowly, so that one slow answer does not put off the second question for the next.
    fn note(&self, kind: (TableId, bool), took: Duration) {
        let mut all = self.0.lock();
        if all.len() >= LATENCIES_MAX {
            all.clear();
        }
        let usual = all.entry(kind).or_insert(took);
        *usual =
            if took < *usual { (*usual * 3 + took) / 4 } else { (*usual * 7 + took.min(*usual * 2)) / 8 };
    }
}
