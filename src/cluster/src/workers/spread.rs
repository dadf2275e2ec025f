//! Which searches are spread over query nodes, and what comes of them. The replica that spreads a search is its gateway.

mod fanout;
mod latency;

pub(super) use latency::Latencies;

use super::placement::owners;
use super::protocol::SearchRequest;
use super::registry::Link;
use super::run::Runs;
use fanout::{Fanout, Query};
use quiver_base::{ColumnId, MemoryBudget, Result};
use quiver_catalog::Table;
use quiver_rpc::Endpoint;
use quiver_storage::{
    Hit, JobControl, Publish, RemoteQuery, SearchStats, SegmentSize, Snapshot, TableLayout, VectorQuery,
    remote_segments,
};
use quiver_storage::{
    PartitionLayout, RemoteTextQuery, TextQuery, remote_partition_segments, remote_text_segments,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Smaller segments are soon merged into others, and are searched where the log is.
const SEGMENT_BYTES_MIN: u64 = 4 << 20;
/// Each node returns k rows with their columns, so a search for more stays on the gateway.
const K_MAX: usize = 16_384;
/// How long the publish of a merge waits for the owners of its segments to fetch them.
const PRELOAD_MAX: Duration = Duration::from_secs(30);
const PRELOAD_POLL: Duration = Duration::from_millis(100);

/// Which searches or scans are spread: `quiver.spread_searches`, `quiver.spread_scans`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SpreadMode {
    /// None.
    Off,
    /// Searches or scans of large tables.
    #[default]
    Auto,
    /// All, with segments of any size.
    On,
}

/// The query nodes that a replica has heard at some moment.
#[derive(Clone, Debug)]
pub struct QueryNodes {
    pub(super) links: Vec<Arc<Link>>,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) threads: Handle,
    pub(super) memory: Arc<MemoryBudget>,
    pub(super) latencies: Arc<Latencies>,
    pub(super) runs: Arc<Runs>,
}

/// A search of a table, by a vector or by BM25.
#[derive(Debug)]
pub struct SpreadSearch<'a, Q = VectorQuery> {
    /// The table.
    pub table: &'a Table,
    /// The table's layout.
    pub layout: &'a TableLayout,
    /// A snapshot of each of its shards.
    pub snapshots: &'a [&'a Arc<Snapshot>],
    /// The layout of each shard if they belong to several partitions, and otherwise empty.
    pub partitions: &'a [PartitionLayout],
    /// What is searched for.
    pub query: &'a Q,
    /// The columns that will be fetched of the rows found.
    pub fetched: &'a [ColumnId],
    /// The session's setting.
    pub mode: SpreadMode,
}

impl<'a, Q> SpreadSearch<'a, Q> {
    fn with_query<R>(&self, query: &'a R) -> SpreadSearch<'a, R> {
        let SpreadSearch { table, layout, snapshots, partitions, query: _, fetched, mode } = *self;
        SpreadSearch { table, layout, snapshots, partitions, query, fetched, mode }
    }

    /// The size from which a segment is searched on a query node.
    fn segment_bytes_min(&self) -> u64 {
        if self.mode == SpreadMode::On { 0 } else { SEGMENT_BYTES_MIN }
    }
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
        let Some(mut remote) = RemoteQuery::of(layout, query, search.fetched).filter(|_| is_spread) else {
            return Ok(None);
        };
        let bytes_min = search.segment_bytes_min();
        let (segments, stats) = match search.partitions {
            [] => remote_segments(snapshots, layout, query, bytes_min)?,
            partitions => remote_partition_segments(snapshots, partitions, query, &mut remote, bytes_min)?,
        };
        let query = Query::Vector(query, remote);
        let (found, mut spread) = Fanout::search(self, search.with_query(&query), segments)?;
        spread.search.add(&stats);
        Ok(Some((found, spread)))
    }

    /// As [`QueryNodes::search`], for the k rows with the highest BM25 scores.
    pub fn search_text(
        &self,
        search: SpreadSearch<'_, TextQuery>,
    ) -> Result<Option<(Vec<SpreadHits>, SpreadStats)>> {
        let SpreadSearch { layout, snapshots, partitions, query, fetched, mode, .. } = search;
        if query.k > K_MAX || !self.spreads(snapshots.iter().copied(), mode) {
            return Ok(None);
        }
        let (segments, stats) =
            remote_text_segments(snapshots, layout, partitions, query, search.segment_bytes_min())?;
        let query = Query::Text(query, RemoteTextQuery::of(snapshots.len(), partitions, query, fetched));
        let (found, mut spread) = Fanout::search(self, search.with_query(&query), segments)?;
        spread.search.add(&stats);
        Ok(Some((found, spread)))
    }

    /// Has the future owners of a job's segments fetch them before searches ask for them. `sizes` are the table's segments without the job's result.
    pub(crate) async fn preload(&self, mut sizes: Vec<SegmentSize>, publish: &Publish, control: &JobControl) {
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
        let (mut loaded, begun) = (std::pin::pin!(futures::future::join_all(loads)), Instant::now());
        while begun.elapsed() < PRELOAD_MAX && !control.cancel.load(Ordering::Acquire) {
            if tokio::time::timeout(PRELOAD_POLL, &mut loaded).await.is_ok() {
                return;
            }
        }
    }
}
