//! Decides which searches are distributed over query nodes, and defines their results. The replica that distributes a search is
//! its gateway.

mod fanout;
mod latency;
mod replies;

pub(super) use latency::Latencies;

use super::placement::owners;
use super::protocol::SearchRequest;
use super::registry::Link;
use super::run::Runs;
use crate::layout::{Definition, Layouts};
use fanout::Fanout;
use quiver_base::{ColumnId, MemoryBudget, Result};
use quiver_catalog::Table;
use quiver_rpc::Endpoint;
use quiver_storage::{
    Blob, Hit, JobControl, PartitionLayout, Publish, RemoteQuery, SearchStats, SegmentSize, SharedQuery,
    SharedShard, Snapshot, TableLayout, remote_segments,
};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Smaller segments are soon merged into others, so the gateway searches them itself.
const SEGMENT_BYTES_MIN: u64 = 4 << 20;
/// Each node returns k rows with their columns, so a search for more stays on the gateway.
const K_MAX: usize = 16_384;
/// How long the publish of a merge waits for the owners of its segments to fetch them.
const PRELOAD_MAX: Duration = Duration::from_secs(30);
const PRELOAD_POLL: Duration = Duration::from_millis(100);

/// Which searches or scans are distributed: the settings `quiver.spread_searches` and `quiver.spread_scans`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SpreadMode {
    /// No searches or scans.
    Off,
    /// Searches or scans of large tables.
    #[default]
    Auto,
    /// All searches or scans, with segments of any size.
    On,
}

/// The query nodes that were connected to a replica at some moment.
#[derive(Clone, Debug)]
pub struct QueryNodes {
    pub(super) links: Vec<Arc<Link>>,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) threads: Handle,
    pub(super) memory: Arc<MemoryBudget>,
    pub(super) latencies: Arc<Latencies>,
    pub(super) runs: Arc<Runs>,
    pub(super) layouts: Arc<Layouts>,
}

/// A search of a table, by a vector or by BM25.
#[derive(Clone, Copy, Debug)]
pub struct SpreadSearch<'a> {
    /// The table, or the partitions in the order of their shards.
    pub tables: &'a [&'a Table],
    /// The layout of the first of them.
    pub layout: &'a Arc<TableLayout>,
    /// A snapshot of each of their shards.
    pub snapshots: &'a [&'a Arc<Snapshot>],
    /// The layout of each shard if they belong to several partitions, and otherwise empty.
    pub partitions: &'a [PartitionLayout],
    /// The query.
    pub query: SharedQuery<'a>,
    /// The columns that will be fetched for the rows that are found.
    pub fetched: &'a [ColumnId],
    /// The session's setting.
    pub mode: SpreadMode,
}

/// The parts from which the requests of a search are built.
#[derive(Debug)]
struct Description<'a> {
    query: RemoteQuery,
    /// The filter, if query nodes evaluate it.
    filter: Option<Blob>,
    /// Whether query nodes evaluate this filter for the first time, which takes longer.
    is_filter_new: bool,
    /// Each shard with the definition of its table.
    shards: Vec<SharedShard<'a>>,
    definitions: Vec<Arc<Definition>>,
}

/// The rows that some node has found in one shard.
#[derive(Debug)]
pub struct SpreadHits {
    /// The shard's position in the table.
    pub shard: usize,
    /// The snapshot from which the hits' columns are fetched.
    pub rows: Arc<Snapshot>,
    /// The hits. No row appears in the hits of two results.
    pub hits: Vec<Hit>,
}

/// The statistics of a distributed search, for EXPLAIN ANALYZE.
#[derive(Clone, Debug, Default)]
pub struct SpreadStats {
    /// The search statistics, summed over all nodes.
    pub search: SearchStats,
    /// The responses of the query nodes.
    pub nodes: Vec<NodeShare>,
    /// How often a segment's search was repeated, on another node or on the gateway.
    pub asked_again: usize,
    /// Whether the query nodes have evaluated the filter, and not the gateway.
    pub has_sent_filter: bool,
}

/// A summary of one response of a query node.
#[derive(Clone, Debug)]
pub struct NodeShare {
    /// The node's address.
    pub address: String,
    /// The number of segments that the node searched.
    pub segments: usize,
    /// How many of them it had in its cache.
    pub cached: usize,
}

impl QueryNodes {
    /// Whether searches of a table with these snapshots are distributed.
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

    /// Finds at least the k best rows of the table, in no order. Returns `None` if the search should not be distributed.
    /// `encode_filter` returns `None` if no other node can evaluate the filter. Blocks.
    pub fn search(
        &self,
        search: SpreadSearch<'_>,
        encode_filter: impl FnOnce() -> Option<Vec<u8>>,
    ) -> Result<Option<(Vec<SpreadHits>, SpreadStats)>> {
        let SpreadSearch { snapshots, query, mode, .. } = search;
        if query.k() > K_MAX || !self.spreads(snapshots.iter().copied(), mode) {
            return Ok(None);
        }
        let description = self.describe(search, encode_filter().map(Blob))?;
        let mut searched = description.shards.iter().zip(&description.definitions);
        if searched.any(|(shard, table)| shard.index.is_some_and(|index| table.left_out.contains(&index))) {
            return Ok(None);
        }
        let is_sent = description.filter.is_some();
        let bytes_min = if mode == SpreadMode::On { 0 } else { SEGMENT_BYTES_MIN };
        let (segments, stats) = remote_segments(&description.shards, query, is_sent, bytes_min)?;
        let (found, mut spread) = Fanout::search(self, search, &description, segments)?;
        if let Some(filter) = query.filter().filter(|_| description.is_filter_new && !spread.nodes.is_empty())
        {
            snapshots[0].note_sent(filter);
        }
        spread.search.add(&stats);
        spread.has_sent_filter = is_sent && !spread.nodes.is_empty();
        Ok(Some((found, spread)))
    }

    fn describe<'a>(&self, search: SpreadSearch<'a>, filter: Option<Blob>) -> Result<Description<'a>> {
        let SpreadSearch { tables, layout, snapshots, partitions, query, fetched, .. } = search;
        let (mut shards, mut definitions) = (Vec::new(), Vec::new());
        for table in tables {
            let own = partitions.get(shards.len());
            let (layout, index) = own.map_or((layout, query.index()), |own| (&own.layout, own.index));
            let definition = self.layouts.definition(table, layout)?;
            for snapshot in snapshots.iter().skip(shards.len()).take(table.shards.len()) {
                shards.push(SharedShard { snapshot, layout, index, table_digest: definition.digest });
                definitions.push(definition.clone());
            }
        }
        let is_filter_new = filter.is_some() && query.filter().is_some_and(|it| !snapshots[0].has_sent(it));
        Ok(Description { query: query.remote(fetched), filter, is_filter_new, shards, definitions })
    }

    /// Makes the future owners of a job's segments prefetch them before searches need them. `sizes` are the table's segments
    /// without the job's result.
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
        // A node that has not fetched them in time does so at the first search.
        let (mut loaded, begun) = (std::pin::pin!(futures::future::join_all(loads)), Instant::now());
        while begun.elapsed() < PRELOAD_MAX && !control.cancel.load(Ordering::Acquire) {
            if tokio::time::timeout(PRELOAD_POLL, &mut loaded).await.is_ok() {
                return;
            }
        }
    }
}
