//! Nearest-neighbour searches: their queries and results, and the search of one part of a shard. [`table`] combines the parts of
//! all shards. Rows whose vector is NULL come after all others, as PostgreSQL sorts them.

mod allowed;
mod by_id;
mod cold;
mod filter_cost;
mod key_group;
mod memory;
mod memtable_index;
mod parallel;
mod paused;
mod remote;
mod segment;
mod segment_cache;
mod shards;
mod source;
mod table;
mod text;
mod traversals;

pub use filter_cost::{FilterMethod, FilterSample, FilteredQuery};
pub use remote::{
    Blob, RemoteAnswer, RemoteQuery, RemoteSegment, ScanSegment, SegmentRequest, SegmentSize, SharedQuery,
    SharedShard, remote_segments,
};
pub use segment_cache::{RequestedShard, SegmentCache};
pub use shards::{PartitionLayout, SearchedShard, ShardHit, ShardHits};
pub use text::TextQuery;
pub use traversals::Traversals;

use crate::objects::RemoteReads;
use crate::snapshot::part::Part;
use crate::snapshot::{Locator, Snapshot};
use crate::visibility::Alive;
use crate::{RowFilter, TableLayout};
use allowed::{allowed_rows, filter_key};
pub use parallel::{search_without_helpers, side_by_side};
use paused::PausedSegment;
use quiver_base::{ColumnId, Error, IndexId, Result, RowId, SqlState};
use quiver_index::{CodedQuery, Effort, Metric, SparseVector, Strategy};
use serde::{Deserialize, Serialize};
use source::Source;
use table::TableSearch;

use std::cell::Cell;
use std::cmp::{Ordering, Reverse};
use std::fmt;
use std::sync::{Arc, OnceLock};

/// A nearest-neighbour search.
#[derive(Clone, Debug)]
pub struct VectorQuery {
    /// The vector column. It is ignored if `index` is over computed vectors.
    pub column: ColumnId,
    /// The index to search, or `None` for any index over the whole column. A partial index may be named only with a filter that
    /// passes no rows outside that index.
    pub index: Option<IndexId>,
    /// The distance metric.
    pub metric: Metric,
    /// The query vector. For an index over lists of vectors, all query vectors one after another.
    pub query: Vec<f32>,
    /// The query vector, if vectors are sparse. `query` is then ignored.
    pub sparse: Option<SparseVector>,
    /// The number of rows to return.
    pub k: usize,
    /// hnsw.ef_search and ivfflat.probes.
    pub effort: Effort,
    /// Ignore indexes.
    pub exact: bool,
    /// The filter that returned rows must pass.
    pub filter: Option<Arc<dyn RowFilter>>,
    /// The columns that the caller will fetch for the hits. A filtered search of a remote segment reads them ahead.
    pub fetched: Vec<ColumnId>,
    /// Set if searches for more rows may follow, or have come before.
    pub traversals: Option<Arc<Traversals>>,
}

/// A row that a search found.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hit {
    /// The distance as SQL shows it, or `None` for a NULL vector. Such rows come last, and only if fewer than k rows have a
    /// vector.
    pub distance: Option<f64>,
    /// The row.
    pub row_id: RowId,
    /// Where to fetch it.
    pub locator: Locator,
}

/// The work that a search has done, for EXPLAIN ANALYZE.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SearchStats {
    /// Segments searched.
    pub segments: u64,
    /// Segments skipped by statistics.
    pub segments_pruned: u64,
    /// Memtable rows scanned, by their quantized codes or their full vectors.
    pub memtable_rows: u64,
    /// Vectors compared in segments and in traversals of the memtable's graphs.
    pub rows_visited: u64,
    /// Rows that passed the filter, where it was counted.
    pub rows_passed: u64,
    /// The estimated cost of traversing the graphs of segments, in vector comparisons, where a filter allowed a choice of
    /// strategy.
    pub walk_expected: u64,
    /// The estimated cost of comparing every row that passed the filter instead, in the same unit.
    pub exact_expected: u64,
    /// The strategies with which segments and the memtable's graphs were searched.
    pub strategies: Strategies,
    /// Decoded-column and bitmap cache hits.
    pub cache_hits: u64,
    /// Decoded-column and bitmap cache misses.
    pub cache_misses: u64,
    /// An index that selected rows for the filter, if any did.
    pub filtered_by: Option<IndexId>,
    /// Requests for parts of lists and vectors in a remote store.
    pub remote_reads: u64,
    /// The bytes that those requests returned.
    pub remote_bytes: u64,
}

/// How many segments were searched in each way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Strategies([u64; Strategy::ALL.len()]);

impl Strategies {
    pub(crate) fn note(&mut self, strategy: Strategy) {
        self.0[strategy as usize] += 1;
    }

    fn add(&mut self, other: &Strategies) {
        self.0.iter_mut().zip(other.0).for_each(|(count, more)| *count += more);
    }

    /// Whether no segment was searched.
    pub fn is_empty(&self) -> bool {
        self.0 == [0; Strategy::ALL.len()]
    }
}

/// "exact: 1, graph: 3".
impl fmt::Display for Strategies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let used = Strategy::ALL.iter().zip(self.0).filter(|(_, count)| *count > 0);
        for (at, (strategy, count)) in used.enumerate() {
            write!(f, "{}{strategy}: {count}", if at > 0 { ", " } else { "" })?;
        }
        Ok(())
    }
}

/// Hits in ascending order of distance, NULLs last.
#[derive(Clone, Debug, Default)]
pub struct SearchResult {
    /// At most k; fewer only if fewer rows qualify.
    pub hits: Vec<Hit>,
    /// The work that the search has done.
    pub stats: SearchStats,
}

/// The work that justifies another thread, counted in vector elements read. It takes most of a millisecond. This crate's tests
/// have few rows, so they use a low value to cover both paths.
const THREAD_WORTH: u64 = if cfg!(test) { 100 } else { 4 << 20 };
/// The fixed cost of visiting a graph node, in vector elements, and how many elements of a quantized code cost as much as one
/// full element. Measured: 40 ns per node with codes of 384 bytes, and 0.2 to 0.33 ns per full element.
const NODE_NUMBERS: u64 = 80;
const CODED_NUMBERS: u64 = 8;
/// How many times faster a row is compared by its quantized code than by its full vector (24 ns instead of 68).
const ROW_CODED: u64 = 2;
/// The nanoseconds of work that justify using a thread that is already idle.
const PIECE_NS: f64 = if cfg!(test) { 100.0 } else { 150_000.0 };
/// An upper estimate of the vectors that a graph traversal compares for each candidate that it keeps.
const COMPARED_PER_CANDIDATE: u64 = 20;
/// A graph of more than this many vector elements is far larger than the CPU's caches. Its traversal is also longer, and takes
/// about `LARGE_GRAPH_COST` times as long, or twice that with a filter. Measured with 580,000 rows of 384 dimensions.
const LARGE_GRAPH_NUMBERS: u64 = 100 << 20;
const LARGE_GRAPH_COST: u64 = 10;

impl SearchStats {
    /// Adds the counts of another search.
    pub fn add(&mut self, other: &SearchStats) {
        self.segments += other.segments;
        self.segments_pruned += other.segments_pruned;
        self.memtable_rows += other.memtable_rows;
        self.rows_visited += other.rows_visited;
        self.rows_passed += other.rows_passed;
        self.walk_expected += other.walk_expected;
        self.exact_expected += other.exact_expected;
        self.cache_hits += other.cache_hits;
        self.cache_misses += other.cache_misses;
        self.filtered_by = self.filtered_by.or(other.filtered_by);
        self.remote_reads += other.remote_reads;
        self.remote_bytes += other.remote_bytes;
        self.strategies.add(&other.strategies);
    }
}

/// The facts about a shard's whole search that decide how hard each segment is searched.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct WholeSearch {
    /// Rows of all parts, dead ones included.
    rows: u64,
    is_filtered: bool,
}

/// The search of one part of a shard, or of the graphs over its rows in memory.
struct Search<'a> {
    snapshot: &'a Snapshot,
    layout: &'a TableLayout,
    /// Takes the place of [`VectorQuery::index`].
    index: Option<IndexId>,
    query: &'a VectorQuery,
    source: Source<'a>,
    whole: WholeSearch,
    stats: SearchStats,
    /// The reads of lists and vectors that stay in a remote store.
    remote: Cell<RemoteReads>,
    /// The query in the form that the codes of unindexed rows need. All parts share it.
    coded_query: &'a OnceLock<Option<CodedQuery>>,
    /// Memtable rows with sequence numbers below this have been searched through graphs.
    searched_to: u64,
    /// The allowed rows of the shard's parts, as far as they were known before this search began.
    known: &'a [Option<Alive>],
    /// The allowed rows of the parts for which this search has found them.
    filtered: Vec<(usize, Alive)>,
    /// The distance of the k-th nearest row found in other parts.
    bound: Option<f64>,
    /// The allowed rows of the parts from which the bound comes.
    rows_passed: u64,
    /// Whether there are several shards, and this is the first part of its shard to be searched.
    is_first_of_shard: bool,
    /// The traversal that this search resumes.
    paused: Option<&'a PausedSegment>,
}

impl Snapshot {
    /// Returns the k nearest rows of this shard alone. Blocks the thread.
    pub fn search(&self, layout: &TableLayout, query: &VectorQuery) -> Result<SearchResult> {
        let shard = SearchedShard { snapshot: self, layout, index: query.index };
        shard.nearest_rows(query, self.whole_search(query.filter.is_some()))
    }

    fn whole_search(&self, is_filtered: bool) -> WholeSearch {
        let rows = self.parts().iter().map(|part| u64::from(part.rows())).sum();
        WholeSearch { rows, is_filtered }
    }
}

impl SearchedShard<'_> {
    fn nearest_rows(self, query: &VectorQuery, whole: WholeSearch) -> Result<SearchResult> {
        let ShardHits { hits, stats } = TableSearch::new(&[self], |_| whole, query)?.run()?;
        Ok(SearchResult { hits: hits.into_iter().map(|it| it.hit).collect(), stats })
    }
}

impl Search<'_> {
    /// Estimates how many vector elements the search of a part reads. Memtable rows before `linked_to_row` are left out, because
    /// their graph is cheap to search.
    fn cost(&self, part: &Part, linked_to_row: u64) -> u64 {
        let row = self.query.query.len().max(1) as u64;
        match part {
            Part::Segment(sealed) if !self.query.exact && !sealed.meta().graphs.is_empty() => {
                let compared = (self.query.effort.ef as u64).saturating_mul(COMPARED_PER_CANDIDATE);
                let index = self.index_for(&sealed.segment).and_then(|index| self.layout.vector_index(index));
                let is_coded = index.is_some_and(|index| index.kind.has_codes());
                let node = NODE_NUMBERS + if is_coded { row / CODED_NUMBERS } else { row };
                let is_large = u64::from(part.rows()) * row > LARGE_GRAPH_NUMBERS;
                let factor = if is_large { LARGE_GRAPH_COST << u8::from(self.whole.is_filtered) } else { 1 };
                compared.min(part.rows().into()).saturating_mul(node * factor)
            }
            part => {
                let searched = if let Part::Memory(chunk) = part { chunk.searched(linked_to_row) } else { 0 };
                let numbers = u64::from(part.rows() - searched) * row;
                if self.has_row_codes(part) { numbers / ROW_CODED } else { numbers }
            }
        }
    }

    /// Whether a part's unindexed rows are compared by their quantized codes, provided that there is memory for the codes.
    fn has_row_codes(&self, part: &Part) -> bool {
        let waits = match part {
            Part::Memory(_) => true,
            Part::Segment(sealed) => self.waits_for_index(&sealed.segment),
        };
        waits && matches!(self.source, Source::Column(_)) && self.coded_query().is_some()
    }

    /// The nearest rows of a part, or those of them that are within the bound.
    fn part(&mut self, part: usize) -> Result<Vec<Hit>> {
        let container = &self.snapshot.parts()[part];
        if let Part::Segment(sealed) = container
            && (sealed.segment.is_local() || !self.open_remote(part, &sealed.segment)?)
            && let Some(hits) = self.of_one_key(part, sealed)?
        {
            return Ok(hits);
        }
        let allowed = self.allowed(part)?;
        match container {
            _ if allowed.len() == 0 => Ok(Vec::new()),
            Part::Memory(chunk) => {
                self.in_memory(part as u32, container, chunk.searched(self.searched_to), &allowed)
            }
            Part::Segment(sealed) => self.in_segment(part as u32, sealed, &allowed),
        }
    }

    /// The rows of a part that are visible and pass the filter.
    fn allowed(&mut self, part: usize) -> Result<Alive> {
        let own = self.filtered.last().filter(|(at, _)| *at == part).map(|(_, allowed)| allowed);
        if let Some(known) = own.or(self.known[part].as_ref()) {
            return Ok(known.clone());
        }
        let filter = self.query.filter.as_deref();
        let allowed = allowed_rows(self.snapshot, self.layout, filter, part, &mut self.stats)?;
        self.filtered.push((part, allowed.clone()));
        Ok(allowed)
    }
}

/// The sort key for the order in which parts are searched: segments before rows in memory, and large parts first, because they
/// give the tightest bound.
fn largest_first(part: &Part) -> (bool, Reverse<u32>) {
    (matches!(part, Part::Memory(_)), Reverse(part.rows()))
}

/// Ascending distance, NaN after all numbers; equal distances by row id, so that the answer does not depend on where
/// rows are stored.
fn compare_hits(a: &Hit, b: &Hit) -> Ordering {
    compare_distances(a, b).then_with(|| a.row_id.cmp(&b.row_id))
}

/// Ascending, with NaN after all numbers and NULL last.
fn compare_distances(a: &Hit, b: &Hit) -> Ordering {
    let distance = |hit: &Hit| hit.distance.unwrap_or(f64::NAN);
    let rank = |hit: &Hit| (distance(hit).is_nan(), hit.distance.is_none());
    distance(a).partial_cmp(&distance(b)).unwrap_or_else(|| rank(a).cmp(&rank(b)))
}

/// pgvector's error.
fn different_dimensions(stored: usize, asked: usize) -> Error {
    Error::new(SqlState::DATA_EXCEPTION, format!("different vector dimensions {stored} and {asked}"))
}
