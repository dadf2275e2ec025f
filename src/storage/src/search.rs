//! The k nearest rows of a snapshot: each part finds its own k, then they are merged. Rows whose vector is NULL come
//! after all others, as PostgreSQL sorts them.

mod allowed;
mod cold;
mod filter_cost;
mod key_group;
mod memory;
mod memtable_index;
mod parallel;
mod partitions;
mod paused;
mod remote;
mod segment;
mod segment_cache;
mod source;
mod text;
mod traversals;

pub use filter_cost::{FilterMethod, FilteredQuery};
pub use partitions::{PartitionLayout, search_partitions};
pub use remote::{
    Blob, RemoteAnswer, RemoteQuery, RemoteSegment, ScanSegment, SegmentRequest, SegmentSize, SharedQuery,
    SharedShard, remote_segments,
};
pub use segment_cache::{RequestedShard, SegmentCache};
pub use text::{TextQuery, search_text_each, search_text_partitions};
pub use traversals::Traversals;

use crate::damage::surviving;
use crate::objects::RemoteReads;
use crate::snapshot::part::Part;
use crate::snapshot::{Locator, Snapshot};
use crate::visibility::Alive;
use crate::{RowFilter, TableLayout, VectorForm};
use allowed::{allowed_rows, filter_key};
use cold::concurrently;
use parallel::{Searching, is_helper};
pub use parallel::{search_without_helpers, side_by_side};
use paused::PausedSegment;
use quiver_base::{ColumnId, Error, IndexId, Result, RowId, SqlState};
use quiver_index::{AskedCodes, Effort, Metric, SparseVector, Strategy, VectorIndexKind};
use serde::{Deserialize, Serialize};
use source::Source;

use std::cell::{Cell, OnceCell};
use std::cmp::{Ordering, Reverse};
use std::fmt;
use std::sync::Arc;

/// A nearest-neighbour search.
#[derive(Clone, Debug)]
pub struct VectorQuery {
    /// The vector column; of no meaning if `index` is one over computed vectors.
    pub column: ColumnId,
    /// The index to search through; if none is named, any over the whole column. One over some rows must be named only with a
    /// filter that lets no other rows through.
    pub index: Option<IndexId>,
    /// The distance.
    pub metric: Metric,
    /// The query vector. For an index over lists of vectors, all query vectors one after another.
    pub query: Vec<f32>,
    /// The query vector, if vectors are sparse; `query` then says nothing.
    pub sparse: Option<SparseVector>,
    /// How many rows.
    pub k: usize,
    /// hnsw.ef_search and ivfflat.probes.
    pub effort: Effort,
    /// Ignore indexes.
    pub exact: bool,
    /// Rows to choose from.
    pub filter: Option<Arc<dyn RowFilter>>,
    /// The columns that the caller will fetch for the hits. A filtered search of a remote segment reads them ahead.
    pub fetched: Vec<ColumnId>,
    /// Set if searches for more rows may follow, or have come before.
    pub traversals: Option<Arc<Traversals>>,
}

/// A row that a search found.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hit {
    /// As SQL shows it. NULL vectors come last, with `None`, and only if fewer than k rows have one.
    pub distance: Option<f64>,
    /// The row.
    pub row_id: RowId,
    /// Where to fetch it.
    pub locator: Locator,
}

/// What a search did, for EXPLAIN ANALYZE.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SearchStats {
    /// Segments looked into.
    pub segments: u64,
    /// Segments skipped by statistics.
    pub segments_pruned: u64,
    /// Memtable rows looked at one by one, by codes or as they are.
    pub memtable_rows: u64,
    /// Vectors compared in segments, and by walks through graphs over memtable rows.
    pub rows_visited: u64,
    /// Rows that passed the filter, where it was counted.
    pub rows_passed: u64,
    /// What walking the graphs of segments was expected to cost where a filter left a choice, in vectors compared.
    pub walk_expected: u64,
    /// And what looking at every row that passed, in the same unit.
    pub exact_expected: u64,
    /// How segments were searched, and graphs over memtable rows.
    pub strategies: Strategies,
    /// Decoded-column and bitmap cache hits.
    pub cache_hits: u64,
    /// And misses.
    pub cache_misses: u64,
    /// An index that named rows for the filter, if one did.
    pub filtered_by: Option<IndexId>,
    /// Requests for parts of lists and vectors in a remote store.
    pub remote_reads: u64,
    /// Bytes that they brought.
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
    /// What it took.
    pub stats: SearchStats,
}

/// A thread is worth it where it reads so many numbers that another would have to read otherwise: most of a millisecond. This crate's tests
/// have few rows and go both ways.
const THREAD_WORTH: u64 = if cfg!(test) { 100 } else { 4 << 20 };
/// As how many of these numbers a node of a graph counts beside what it is compared by, and how many numbers of its code count as one.
/// Measured: 40 ns a node with codes of 384 bytes, a fifth to a third of one a number.
const NODE_NUMBERS: u64 = 80;
const CODED_NUMBERS: u64 = 8;
/// By how much less a row takes that is looked at by a code of its own (24 ns of 68).
const ROW_CODED: u64 = 2;
/// Nanoseconds of work that are worth a thread which waits for work already.
const PIECE_NS: f64 = if cfg!(test) { 100.0 } else { 150_000.0 };
/// Vectors that the walk of a graph compares for each candidate that it keeps, or fewer.
const COMPARED_PER_CANDIDATE: u64 = 20;
/// A graph of more than this many numbers is far larger than the processor's caches. Its traversal is also longer, and takes about
/// this many times as long, or twice that with a filter. Measured with 580,000 rows of 384 dimensions.
const LARGE_GRAPH_NUMBERS: u64 = 100 << 20;
const LARGE_GRAPH_COST: u64 = 10;
/// The parts in the first wave of a concurrent search besides those that resume, and the factor by which each further wave is larger.
const FIRST_WAVE_PARTS: usize = 2;
const WAVE_GROWTH: usize = 4;

impl SearchStats {
    /// What two searches did together.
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

/// A search under way.
pub(crate) struct Search<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) layout: &'a TableLayout,
    pub(crate) query: &'a VectorQuery,
    source: Source<'a>,
    whole: WholeSearch,
    pub(crate) stats: SearchStats,
    hits: Vec<Hit>,
    /// Rows that qualify, by part, for a second look at NULLs.
    qualified: Vec<(usize, Alive)>,
    /// What was read of lists and vectors that stay in a remote store.
    remote: Cell<RemoteReads>,
    /// The query as codes of rows in memory are asked for it, once one has been.
    asked_codes: OnceCell<Option<AskedCodes>>,
    /// Rows in memory before this number have been searched through graphs.
    searched_to: u64,
    /// Rows that may be an answer, by part, as far as that is known before a part's turn comes.
    known: Vec<Option<Alive>>,
    /// The bound from the paused traversals, or from the parts that were searched before this search of one part began.
    earlier_bound: Option<f64>,
    /// The allowed rows of the parts from which the bound comes.
    rows_passed: u64,
    /// The traversal that this search of one part resumes.
    paused: Option<&'a PausedSegment>,
}

/// The k nearest rows of each of several shards, side by side as far as processors are idle. Blocking.
pub fn search_each(
    snapshots: &[&Snapshot],
    layout: &TableLayout,
    query: &VectorQuery,
) -> Result<Vec<SearchResult>> {
    let cold = snapshots.iter().filter(|snapshot| snapshot.cold_segments(layout, query) > 0).count();
    concurrently(cold, snapshots.len(), |shard| snapshots[shard].search(layout, query))
}

impl Snapshot {
    /// The k nearest rows. Blocking.
    pub fn search(&self, layout: &TableLayout, query: &VectorQuery) -> Result<SearchResult> {
        self.search_within(layout, query, self.whole_search(query.filter.is_some()))
    }

    fn whole_search(&self, is_filtered: bool) -> WholeSearch {
        let rows = self.parts().iter().map(|part| u64::from(part.rows())).sum();
        WholeSearch { rows, is_filtered }
    }

    fn search_within(
        &self,
        layout: &TableLayout,
        query: &VectorQuery,
        whole: WholeSearch,
    ) -> Result<SearchResult> {
        let source = Source::of(layout, query)?;
        source.check_dimensions(layout, query)?;
        let _searching = (!is_helper()).then(Searching::begin);
        let mut search = Search::new(self, layout, query, source, whole);
        if query.k > 0 {
            surviving(|| search.parts().and_then(|()| search.add_nulls()), || self.damage())??;
        }
        Ok(search.finish())
    }
}

impl<'a> Search<'a> {
    fn new(
        snapshot: &'a Snapshot,
        layout: &'a TableLayout,
        query: &'a VectorQuery,
        source: Source<'a>,
        whole: WholeSearch,
    ) -> Search<'a> {
        Search {
            snapshot,
            layout,
            query,
            source,
            whole,
            stats: SearchStats::default(),
            hits: Vec::new(),
            qualified: Vec::with_capacity(snapshot.parts().len()),
            remote: Cell::default(),
            asked_codes: OnceCell::new(),
            searched_to: 0,
            known: Vec::new(),
            earlier_bound: None,
            rows_passed: 0,
            paused: None,
        }
    }

    /// All parts: one after the other, or side by side where that saves enough to be worth a thread.
    fn parts(&mut self) -> Result<()> {
        let parts = self.snapshot.parts();
        let linked_to_row =
            self.memtable_index().last().map_or(0, |memtable_index| memtable_index.numbers().end);
        let searched = || (0..parts.len()).filter(|at| !self.snapshot.is_known_empty(*at));
        let costs = || searched().map(|at| self.cost(&parts[at], linked_to_row));
        let saved = costs().sum::<u64>() - costs().max().unwrap_or(0);
        let cold = self.snapshot.cold_segments(self.layout, self.query);
        if saved < THREAD_WORTH && cold < 2 {
            let order = largest_first(parts);
            let is_segment = |part: &usize| matches!(parts[*part], Part::Segment(_));
            let (segments, memory) = order.split_at(order.partition_point(is_segment));
            segments.iter().try_for_each(|part| self.part(*part))?;
            self.in_memtable_indexes()?;
            return memory.iter().try_for_each(|part| self.part(*part));
        }
        self.in_memtable_indexes()?;
        // The parts of a wave get the bound of the waves before it. A bound that threads shared would make the answer depend on
        // their timing. Remote segments form one wave, because each wave would wait for its round trips.
        let mut order = largest_first(parts);
        let index = self.query.index.and_then(|index| self.layout.vector_index(index));
        let is_graph = index.is_some_and(|index| matches!(index.kind, VectorIndexKind::Hnsw(_)));
        let uses_bounds =
            is_graph && self.source.form() == VectorForm::Dense && !self.query.exact && cold < 2;
        let paused = if uses_bounds { self.begin_traversals()? } else { Vec::new() };
        order.sort_by_key(|part| paused.get(*part).is_none_or(Option::is_none));
        let first_wave = paused.iter().flatten().count() + FIRST_WAVE_PARTS;
        let (mut rest, mut size) = (order.as_slice(), if uses_bounds { first_wave } else { order.len() });
        while !rest.is_empty() {
            let (wave, later) = rest.split_at(size.min(rest.len()));
            self.wave(wave, cold, &paused)?;
            (rest, size) = (later, size * WAVE_GROWTH);
        }
        Ok(())
    }

    /// Searches some parts concurrently.
    fn wave(&mut self, parts: &[usize], cold: usize, paused: &[Option<PausedSegment>]) -> Result<()> {
        let (snapshot, layout, query, source) = (self.snapshot, self.layout, self.query, self.source);
        let (whole, searched_to, known, bound) = (self.whole, self.searched_to, &self.known, self.bound());
        let rows_passed = self.rows_passed;
        let searched = concurrently(cold, parts.len(), |at| {
            let (part, mut search) = (parts[at], Search::new(snapshot, layout, query, source, whole));
            (search.searched_to, search.earlier_bound, search.rows_passed) =
                (searched_to, bound, rows_passed);
            search.known.resize(part, None);
            search.known.push(known.get(part).cloned().flatten());
            search.paused = paused.get(part).and_then(Option::as_ref);
            search.part(part)?;
            Ok((search.hits, search.qualified, search.stats, search.remote.get()))
        })?;
        for (hits, qualified, stats, remote) in searched {
            self.count(remote);
            self.hits.extend(hits);
            self.rows_passed += qualified.iter().map(|(_, allowed)| u64::from(allowed.len())).sum::<u64>();
            self.qualified.extend(qualified);
            self.stats.add(&stats);
            self.shorten();
        }
        Ok(())
    }

    /// About how many numbers a part's search reads. Rows in memory before `linked_to_row` have a graph, which takes little.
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

    /// Whether a part's rows, which no index has, are looked at by codes of theirs, if there is memory for these.
    fn has_row_codes(&self, part: &Part) -> bool {
        let waits = match part {
            Part::Memory(_) => true,
            Part::Segment(sealed) => self.waits_for_index(&sealed.segment),
        };
        waits && matches!(self.source, Source::Column(_)) && self.asked_codes().is_some()
    }

    fn part(&mut self, part: usize) -> Result<()> {
        let container = &self.snapshot.parts()[part];
        if let Part::Segment(sealed) = container
            && (sealed.segment.is_local() || !self.open_remote(part, &sealed.segment)?)
            && let Some(hits) = self.of_one_key(part, sealed)?
        {
            self.hits.extend(hits);
            self.shorten();
            return Ok(());
        }
        let known = self.known.get_mut(part).and_then(Option::take);
        let allowed = known.map_or_else(|| self.allowed(part), Ok)?;
        if allowed.len() > 0 {
            let hits = match container {
                Part::Memory(chunk) => {
                    let from = chunk.searched(self.searched_to);
                    self.in_memory(part as u32, container, from, &allowed)?
                }
                Part::Segment(sealed) => self.in_segment(part as u32, sealed, &allowed)?,
            };
            self.hits.extend(hits);
            self.shorten();
        }
        self.rows_passed += u64::from(allowed.len());
        self.qualified.push((part, allowed));
        Ok(())
    }

    /// Rows of a part that are visible and pass the filter.
    fn allowed(&mut self, part: usize) -> Result<Alive> {
        allowed_rows(self.snapshot, self.layout, self.query.filter.as_deref(), part, &mut self.stats)
    }

    /// How far the farthest of the best k so far is, once there are k.
    fn bound(&self) -> Option<f64> {
        let distances = self.hits.iter().map(|hit| hit.distance.unwrap_or(f64::NAN));
        let farthest = |a: f64, b: f64| if a > b || a.is_nan() { a } else { b };
        let own = (self.hits.len() >= self.query.k).then(|| distances.reduce(farthest)).flatten();
        own.into_iter().chain(self.earlier_bound).reduce(f64::min)
    }

    /// Keeps the best k.
    fn shorten(&mut self) {
        if self.hits.len() > self.query.k {
            self.hits.sort_unstable_by(compare_hits);
            self.hits.truncate(self.query.k);
        }
    }

    /// Fills up with rows whose vector is NULL.
    fn add_nulls(&mut self) -> Result<()> {
        self.hits.sort_unstable_by(compare_hits);
        let missing = self.query.k - self.hits.len();
        if missing == 0 {
            return Ok(());
        }
        let mut nulls: Vec<(RowId, Locator)> = Vec::new();
        for (part, allowed) in self.qualified.iter().filter(|(_, allowed)| allowed.len() > 0) {
            let container = &self.snapshot.parts()[*part];
            let rows = self.null_rows(container, allowed)?;
            let located = rows.iter().map(|row| Locator { part: *part as u32, row: *row });
            nulls.extend(container.row_ids(&rows)?.into_iter().zip(located));
        }
        nulls.sort_unstable_by_key(|(row, _)| *row);
        nulls.truncate(missing);
        let hits = nulls.into_iter().map(|(row_id, locator)| Hit { distance: None, row_id, locator });
        self.hits.extend(hits);
        Ok(())
    }

    fn finish(mut self) -> SearchResult {
        let RemoteReads { requests, bytes } = self.remote.get();
        (self.stats.remote_reads, self.stats.remote_bytes) = (requests, bytes);
        SearchResult { hits: self.hits, stats: self.stats }
    }
}

/// Segments before rows in memory, large ones before small: what is found in one tells what is too far in the next.
fn largest_first(parts: &[Part]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..parts.len()).collect();
    order.sort_by_key(|part| match &parts[*part] {
        Part::Segment(sealed) => (false, Reverse(sealed.meta().rows)),
        Part::Memory(rows) => (true, Reverse(rows.chunk.len() as u32)),
    });
    order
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
