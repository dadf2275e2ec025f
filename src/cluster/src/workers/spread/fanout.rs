//! Runs one distributed search. It sends requests to the owners of the segments, and meanwhile searches the rows in memory and
//! the small segments.
//!
//! A segment is done once any response covers it. If its node fails or is late, the request goes to the node that would own the
//! segment without that one. If no node is left, or all that were asked are overdue, the gateway searches the segment. The result
//! is therefore complete, whatever happens to the query nodes.

use super::latency::SearchKind;
use super::replies::Replies;
use super::{Description, NodeShare, QueryNodes, SpreadHits, SpreadSearch, SpreadStats};
use crate::workers::placement::owners;
use crate::workers::protocol::{SearchReply, SearchRequest, ShardRequest};
use quiver_base::{Error, Result, RowId, check_interrupts};
use quiver_storage::{
    RemoteAnswer, RemoteSegment, SearchedShard, SegmentSize, ShardHit, ShardHits, SharedShard, Snapshot,
};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;

/// The most nodes that are asked for a segment before the gateway searches it. An error counts as half of them, because the
/// search itself may cause it.
const TRIES_MAX: u8 = 8;
/// A node is overdue after this many times the time at which it is late, and not before `OVERDUE_MIN`.
const OVERDUE_FACTOR: u32 = 4;
const OVERDUE_MIN: Duration = Duration::from_secs(1);
/// Overdue nodes make the next search wait longer before a node counts as late, up to this limit.
const PATIENCE_MAX: Duration = Duration::from_secs(4);
/// A node that has to fetch segments gets extra time, calculated at this rate.
const FETCH_BYTES_PER_SECOND: f64 = 20e6;
/// The interval between checks for late nodes and for a cancellation.
const POLL: Duration = Duration::from_millis(5);

/// A segment that query nodes can search.
struct Wanted {
    segment: RemoteSegment,
    is_done: bool,
    tries: u8,
}

/// A request to a node. Dropping it closes the connection, which stops the search there.
struct Call {
    node: usize,
    /// The requested segments, as positions in [`Fanout::segments`]. It is empty once the node has replied.
    segments: Vec<usize>,
    sent: Instant,
    /// The bytes of the requested segments that the node is not known to have cached.
    cold_bytes: u64,
    /// Whether a hedged request may be sent to another node if this one is late.
    may_hedge: bool,
    /// Whether the request has the full data in place of its digests.
    is_complete: bool,
    task: AbortHandle,
}

impl Drop for Call {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Why a request is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// No node works on the segments.
    First,
    /// The segments' node is late.
    Late,
    /// The segments' node is late because it is fetching them. Only nodes that have a segment cached are asked, since others
    /// would be no faster.
    Fetching,
}

/// A distributed search in progress.
pub(super) struct Fanout<'a> {
    nodes: &'a QueryNodes,
    search: SpreadSearch<'a>,
    description: &'a Description<'a>,
    kind: SearchKind,
    segments: Vec<Wanted>,
    calls: Vec<Call>,
    /// For each node, whether it has failed or been late in this search.
    avoided: Vec<bool>,
    replies: Arc<Replies>,
    found: Vec<SpreadHits>,
    /// The rows found so far. The responses to a late request and to its hedged request may overlap.
    seen: HashSet<(usize, RowId)>,
    stats: SpreadStats,
}

impl<'a> Fanout<'a> {
    /// Searches `segments` on query nodes, and all other rows here. Blocks.
    pub(super) fn search(
        nodes: &'a QueryNodes,
        search: SpreadSearch<'a>,
        description: &'a Description<'a>,
        segments: Vec<RemoteSegment>,
    ) -> Result<(Vec<SpreadHits>, SpreadStats)> {
        let wanted = |segment: RemoteSegment| Wanted { is_done: segment.is_empty(), segment, tries: 0 };
        let mut fanout = Fanout {
            nodes,
            search,
            description,
            kind: SearchKind::of(&search, description.is_filter_new),
            segments: segments.into_iter().map(wanted).collect(),
            calls: Vec::new(),
            avoided: vec![false; nodes.links.len()],
            replies: Arc::default(),
            found: Vec::new(),
            seen: HashSet::new(),
            stats: SpreadStats::default(),
        };
        fanout.run()?;
        Ok((fanout.found, fanout.stats))
    }

    fn run(&mut self) -> Result<()> {
        let unasked = self.ask(self.open(0..self.segments.len()), Reason::First)?;
        let remote: HashSet<_> = (0..self.segments.len()).map(|at| self.place(at)).collect();
        self.search_here(true, |place| !remote.contains(&place))?;
        self.take_over(&unasked)?;
        let late_after = self.nodes.latencies.late_after(self.kind);
        while self.segments.iter().any(|wanted| !wanted.is_done) {
            check_interrupts()?;
            match self.replies.next(POLL) {
                Some((call, reply, at)) => self.take_reply(call, reply, at)?,
                None => {
                    self.hedge(late_after)?;
                    self.take_over_overdue(OVERDUE_MIN.max(late_after * OVERDUE_FACTOR))?;
                }
            }
        }
        Ok(())
    }

    /// A segment's shard and part.
    fn place(&self, at: usize) -> (usize, u32) {
        let segment = &self.segments[at].segment;
        (segment.shard, segment.part)
    }

    /// The segments among `segments` that no response covers yet.
    fn open(&self, segments: impl IntoIterator<Item = usize>) -> Vec<usize> {
        segments.into_iter().filter(|at| !self.segments[*at].is_done).collect()
    }

    fn is_cached(&self, node: usize, segment: usize) -> bool {
        self.nodes.links[node].digests.lock().contains(&self.segments[segment].segment.digest())
    }

    /// Asks the owners of some segments, among the nodes that are not avoided. Returns the segments that no node was asked for.
    fn ask(&mut self, segments: Vec<usize>, reason: Reason) -> Result<Vec<usize>> {
        let links = &self.nodes.links;
        let nodes: Vec<usize> =
            (0..links.len()).filter(|at| !self.avoided[*at] && !links[*at].is_gone()).collect();
        if nodes.is_empty() || segments.is_empty() {
            return Ok(segments);
        }
        let sizes: Vec<SegmentSize> = self.segments.iter().map(|wanted| wanted.segment.size()).collect();
        let owners = owners(&sizes, &nodes.iter().map(|node| links[*node].seed).collect::<Vec<_>>());
        let helps = |at: &usize| {
            self.segments[*at].tries < TRIES_MAX
                && (reason != Reason::Fetching || self.is_cached(nodes[owners[*at]], *at))
        };
        let (mut asked, left): (Vec<_>, _) = segments.into_iter().partition(helps);
        asked.sort_unstable_by_key(|at| (owners[*at], *at));
        for segments in asked.chunk_by(|a, b| owners[*a] == owners[*b]) {
            segments.iter().for_each(|at| self.segments[*at].tries += 1);
            self.call(nodes[owners[segments[0]]], segments.to_vec(), reason == Reason::First, false)?;
        }
        Ok(left)
    }

    fn call(&mut self, node: usize, segments: Vec<usize>, may_hedge: bool, is_complete: bool) -> Result<()> {
        let link = self.nodes.links[node].clone();
        let is_known = |digest| !is_complete && link.digests.lock().contains(&digest);
        let described = || segments.iter().map(|at| &self.segments[*at].segment);
        let cold_bytes =
            described().filter(|it| !is_known(it.digest())).map(|it| it.size().vector_bytes).sum();
        let Description { query, filter, shards, definitions, .. } = self.description;
        let of_shard = |segments: &[&RemoteSegment]| {
            let shard = segments[0].shard;
            Ok(ShardRequest {
                position: shard as u32,
                table: definitions[shard].unless_known(is_known),
                index: shards[shard].index,
                segments: segments.iter().map(|it| it.request(is_known)).collect::<Result<_>>()?,
            })
        };
        let described: Vec<_> = described().collect();
        let shards = described.chunk_by(|a, b| a.shard == b.shard).map(of_shard).collect::<Result<_>>()?;
        let request = SearchRequest::Search { query: query.clone(), filter: filter.clone(), shards };
        let (endpoint, replies, call) = (self.nodes.endpoint.clone(), self.replies.clone(), self.calls.len());
        let sent = Instant::now();
        replies.expect(!may_hedge);
        let task =
            self.nodes.threads.spawn(async move { replies.add(call, link.ask(&endpoint, &request).await) });
        self.calls.push(Call {
            node,
            segments,
            sent,
            cold_bytes,
            may_hedge,
            is_complete,
            task: task.abort_handle(),
        });
        Ok(())
    }

    /// Sends hedged requests for the segments of each node that is late. The first response counts.
    fn hedge(&mut self, late_after: Duration) -> Result<()> {
        let mut late = [(Reason::Late, Vec::new()), (Reason::Fetching, Vec::new())];
        for call in &mut self.calls {
            if call.may_hedge && !call.segments.is_empty() && call.sent.elapsed() >= late_after {
                (call.may_hedge, self.avoided[call.node]) = (false, true);
                late[usize::from(call.cold_bytes > 0)].1.extend_from_slice(&call.segments);
            }
        }
        for (reason, segments) in late {
            let open = self.open(segments);
            self.stats.asked_again += open.len() - self.ask(open.clone(), reason)?.len();
        }
        Ok(())
    }

    /// Searches on the gateway the segments whose nodes are all overdue.
    fn take_over_overdue(&mut self, overdue_after: Duration) -> Result<()> {
        let fetching = |call: &Call| Duration::from_secs_f64(call.cold_bytes as f64 / FETCH_BYTES_PER_SECOND);
        let awaited = self.calls.iter().filter(|call| call.sent.elapsed() < overdue_after + fetching(call));
        let awaited: HashSet<usize> = awaited.flat_map(|call| call.segments.iter().copied()).collect();
        let overdue = self.open((0..self.segments.len()).filter(|at| !awaited.contains(at)));
        if !overdue.is_empty() {
            self.nodes.latencies.note_overdue(self.kind, overdue_after.min(PATIENCE_MAX));
        }
        self.stats.asked_again += overdue.len();
        self.take_over(&overdue)
    }

    fn take_reply(&mut self, at: usize, reply: Result<SearchReply>, came: Instant) -> Result<()> {
        let call = &mut self.calls[at];
        let (node, may_hedge, took) = (call.node, call.may_hedge, came.duration_since(call.sent));
        let (is_complete, segments) = (call.is_complete, std::mem::take(&mut call.segments));
        let error = match reply {
            Ok(SearchReply::Found(answer)) => return self.take_answer(node, &segments, &answer, took),
            Ok(SearchReply::UnknownDigest) if !is_complete => {
                return self.call(node, segments, may_hedge, true);
            }
            Ok(SearchReply::Failed(failure)) if failure.is_of_data() => return Err(failure.into()),
            Ok(SearchReply::Failed(failure)) => {
                segments.iter().for_each(|at| self.segments[*at].tries += TRIES_MAX / 2);
                failure.into()
            }
            Ok(SearchReply::Loaded | SearchReply::UnknownDigest) => {
                Error::internal("received the response to a different request")
            }
            Err(error) => error,
        };
        tracing::debug!(node = self.nodes.links[node].address, %error, "a query node has not answered");
        self.avoided[node] = true;
        let mut open = self.open(segments);
        open.retain(|at| !self.calls.iter().any(|call| call.segments.contains(at)));
        self.stats.asked_again += open.len();
        let left = self.ask(open, Reason::First)?;
        self.take_over(&left)
    }

    fn take_answer(
        &mut self,
        node: usize,
        segments: &[usize],
        answer: &RemoteAnswer,
        took: Duration,
    ) -> Result<()> {
        let link = &self.nodes.links[node];
        let table = |segment: &RemoteSegment| self.description.definitions[segment.shard].digest;
        let answered = segments.iter().map(|at| &self.segments[*at].segment);
        link.note_known(answered.flat_map(|segment| segment.digests().chain([table(segment)])));
        segments.iter().for_each(|at| self.segments[*at].is_done = true);
        let cached = answer.cached_segments as usize;
        if cached == segments.len() {
            self.nodes.latencies.note(self.kind, took);
        }
        self.stats.nodes.push(NodeShare { address: link.address.clone(), segments: segments.len(), cached });
        self.stats.search.add(&answer.stats);
        // This only checks the memory limit, because `open` reserves memory for the rows regardless of it.
        drop(self.nodes.memory.try_reserve("rows of a query node", answer.bytes())?);
        let (rows, mut hits) = answer.open(&self.nodes.memory)?;
        hits.sort_by_key(|it| it.shard);
        for hits in hits.chunk_by(|a, b| a.shard == b.shard) {
            self.add(&rows, hits);
        }
        Ok(())
    }

    /// Searches on the gateway segments that were meant for query nodes.
    fn take_over(&mut self, segments: &[usize]) -> Result<()> {
        segments.iter().for_each(|at| self.segments[*at].is_done = true);
        let places: HashSet<_> = segments.iter().map(|at| self.place(*at)).collect();
        if places.is_empty() { Ok(()) } else { self.search_here(false, |place| places.contains(&place)) }
    }

    /// Searches the segments that `has_segment` names by shard and part on this node, and the rows in memory if `with_memory` is
    /// set.
    fn search_here(&mut self, with_memory: bool, has_segment: impl Fn((usize, u32)) -> bool) -> Result<()> {
        let SpreadSearch { snapshots, query, .. } = self.search;
        let narrowed = |(shard, snapshot): (usize, &&Arc<Snapshot>)| {
            Some((shard, snapshot.narrowed(with_memory, |part| has_segment((shard, part)))?))
        };
        let (shards, narrowed): (Vec<usize>, Vec<Snapshot>) =
            snapshots.iter().enumerate().filter_map(narrowed).unzip();
        let searched = shards.iter().zip(&narrowed).map(|(shard, snapshot)| {
            let SharedShard { layout, index, .. } = self.description.shards[*shard];
            SearchedShard { snapshot, layout, index }
        });
        let ShardHits { mut hits, stats } = query.search_separately(&searched.collect::<Vec<_>>())?;
        self.stats.search.add(&stats);
        hits.iter_mut().for_each(|it| it.shard = shards[it.shard]);
        hits.sort_by_key(|it| it.shard);
        for hits in hits.chunk_by(|a, b| a.shard == b.shard) {
            self.add(snapshots[hits[0].shard], hits);
        }
        Ok(())
    }

    /// Adds the hits of one shard, whose columns `rows` has.
    fn add(&mut self, rows: &Arc<Snapshot>, hits: &[ShardHit]) {
        let shard = hits[0].shard;
        let hits = hits.iter().map(|it| it.hit).filter(|hit| self.seen.insert((shard, hit.row_id))).collect();
        self.found.push(SpreadHits { shard, rows: rows.clone(), hits });
    }
}
