//! Searches a segment whose vectors stay in a remote store, with a few rounds of range reads. It chooses between probing lists
//! and reading the allowed vectors by the bytes that each would fetch.

use super::allowed::allowed_rows;
use super::segment::identified;
use super::source::Source;
use super::{Hit, Search, SearchStats, VectorQuery};
use crate::Segment;
use crate::caches::block_lru::Access;
use crate::io_threads::overlapped;
use crate::objects::{ObjectRef, RemoteReads};
use crate::segment::{ColdSource, ColdVectors, Prefetch, Reading};
use crate::snapshot::part::Part;
use crate::version::sealed::Sealed;
use crate::visibility::Alive;
use quiver_base::{ColumnId, Result};
use quiver_index::{Breadth, ColdLayout, SearchOutcome, Strategy, TopK, VectorIndexKind};
use std::cell::RefCell;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// This many bytes arrive in about the time of the extra round trip that lists need for reranking.
const ROUND_TRIP_BYTES: u64 = 1 << 20;
/// The bytes that are fetched for the columns of candidates, before it is known which of them are hits.
const CANDIDATE_BYTES_MAX: u64 = 4 << 20;
/// Lists are chosen by the allowed rows that they hold if a filter leaves at most this share of the rows.
const SELECTIVE_SHARE: f64 = 0.8;
/// An exact search is a scan if it reads more than these bytes, and more than this share of the vectors.
const POINT_BYTES_MAX: u64 = 32 << 20;
const SCAN_SHARE: u64 = 2;

/// The files of a segment that is searched by range.
struct ColdFiles<'a> {
    object: &'a ObjectRef,
    /// The column, unless the index has vectors of its own.
    column: Option<ColumnId>,
    dim: u16,
    /// `None` if the search is exact.
    index: Option<ColdIndex<'a>>,
}

#[derive(Clone, Copy)]
struct ColdIndex<'a> {
    /// The file that a warm search uses.
    warm: &'a ObjectRef,
    lists: &'a ObjectRef,
    /// An upper bound on the number of lists in the file.
    count: u32,
    kind: VectorIndexKind,
}

impl Search<'_> {
    /// Whether a part is a segment whose searched vectors are in a remote store only.
    pub(super) fn is_cold(&self, part: usize) -> bool {
        let Part::Segment(sealed) = &self.snapshot.parts()[part] else { return false };
        let file = || self.source.flat_object(sealed.meta()).or_else(|| sealed.meta().graph(self.index?));
        !sealed.segment.is_local()
            && !self.snapshot.is_known_empty(part)
            && file().is_some_and(|it| !sealed.segment.env().objects.is_at_hand(&it.path))
    }

    /// Fetches in one round trip the footers, heads and small files that the search of a segment would otherwise wait for one by
    /// one. The filter is evaluated while the heads arrive. Returns whether the segment is searched by range.
    pub(super) fn open_remote(&mut self, part: usize, segment: &Segment) -> Result<bool> {
        let snapshot = self.snapshot;
        let Some(vectors) =
            self.source.flat_object(segment.meta()).filter(|_| !snapshot.is_known_empty(part))
        else {
            return Ok(false);
        };
        let (objects, cold) = (&segment.env().objects, self.cold_files(segment));
        // The rows of one partition key are mostly read without lists.
        let needs_owners = self.whole.is_filtered
            && !self.query.filter.as_deref().is_some_and(|filter| {
                filter.constraints().iter().any(|it| Some(it.column) == segment.meta().grouped_by)
            });
        let is_due = match &cold {
            Some(ColdFiles { index: Some(index), .. }) => {
                !segment.has_opened(index.lists, needs_owners && index.has_cold_lists())
            }
            Some(cold) => !segment.has_cold_vectors(cold.object, cold.column),
            None => !segment.is_ranged(vectors) && !objects.is_at_hand(&vectors.path),
        };
        if !is_due {
            return Ok(cold.is_some());
        }
        let (reading, filtered) = (&Reading::default(), OnceLock::new());
        let (layout, source, is_filtered) = (self.layout, self.source, self.whole.is_filtered);
        let filter = self.query.filter.as_deref().filter(|_| cold.is_some());
        let mut reads: Vec<Box<dyn Fn() -> Result<()> + Sync + '_>> = vec![Box::new(|| {
            segment.row_groups()?;
            if filter.is_some() {
                let mut stats = SearchStats::default();
                let allowed = allowed_rows(snapshot, layout, filter, part, &mut stats)?;
                filtered.get_or_init(|| (allowed, stats));
            }
            Ok(())
        })];
        if segment.meta().deletes.is_some() || segment.reads_row_ids() {
            reads.push(Box::new(|| snapshot.alive(part).map(drop)));
        }
        if let Some(cold) = &cold {
            reads.push(Box::new(move || {
                let vectors = cold.vectors(segment)?;
                if is_filtered { vectors.head(reading).map(drop) } else { Ok(()) }
            }));
            if let Some(index) = cold.index {
                let open = move || segment.open_lists(index.lists, index.count, cold.dim, reading);
                reads.push(Box::new(move || open().map(drop)));
                if needs_owners && index.has_cold_lists() {
                    reads.push(Box::new(move || segment.list_owners(index.lists, open, reading).map(drop)));
                }
            }
        } else {
            reads.push(Box::new(move || source.flat_file(segment).map(drop)));
            reads.push(Box::new(move || objects.map(vectors).map(drop)));
            if let Some(index) = self.index_for(segment).filter(|_| !self.query.exact) {
                reads.push(Box::new(move || segment.graph(index).map(drop)));
            }
        }
        overlapped(reads.len(), |at| reads[at]())?;
        drop(reads);
        self.count(reading.total());
        if let Some((allowed, stats)) = filtered.into_inner() {
            self.stats.add(&stats);
            self.filtered.push((part, allowed));
        }
        Ok(cold.is_some())
    }

    /// The files to read by range. Returns `None` if the segment is searched in whole local files.
    fn cold_files<'s>(&self, segment: &'s Segment) -> Option<ColdFiles<'s>> {
        let (meta, objects) = (segment.meta(), &segment.env().objects);
        let object = self.source.flat_object(meta).filter(|object| segment.is_ranged(object));
        let (Some(object), Ok(dim)) = (object, u16::try_from(self.query.query.len())) else {
            return None;
        };
        let def =
            self.index_for(segment).filter(|_| !self.query.exact).and_then(|id| self.layout.vector_index(id));
        let index = match def.and_then(|def| Some((def.id, def.kind, meta.graph(def.id)?))) {
            Some((id, kind, warm)) => {
                let (lists, count) = match (meta.cold_lists(id), kind) {
                    (Some(lists), _) => (lists, ColdLayout::new(meta.rows, dim).lists()),
                    (None, VectorIndexKind::IvfFlat(params)) => (warm, params.lists.into()),
                    (None, VectorIndexKind::Hnsw(_)) => return None,
                };
                Some(ColdIndex { warm, lists, count, kind })
            }
            None => None,
        };
        if objects.is_at_hand(&object.path) && index.is_none_or(|index| objects.is_at_hand(&index.warm.path))
        {
            return None;
        }
        let column = if let Source::Column(column) = self.source { Some(column) } else { None };
        Some(ColdFiles { object, column, dim, index })
    }

    /// The k nearest rows of a segment that is read by range. Returns `None` if it has to be searched in whole local files.
    pub(super) fn in_cold_segment(
        &mut self,
        part: u32,
        sealed: &Sealed,
        allowed: &Alive,
    ) -> Result<Option<Vec<Hit>>> {
        let segment = &sealed.segment;
        let Some(cold) = self.cold_files(segment) else { return Ok(None) };
        cold.note_search(segment)?;
        let (reading, distances) = (Reading::default(), RefCell::new(HashMap::new()));
        let VectorQuery { metric, query, .. } = self.query;
        let seen = |row: u32, vector: &[f32]| {
            distances.borrow_mut().insert(row, metric.distance_between(query, vector));
        };
        let found = match self.through_lists(segment, &cold, allowed, &reading, &seen)? {
            None => self.by_blocks(segment, &cold, allowed, &reading, &seen)?,
            found => found,
        };
        self.count(reading.total());
        let Some(outcome) = found else { return Ok(None) };
        self.count_outcome(&outcome);
        let distances = distances.into_inner();
        identified(part, segment, &outcome.neighbors, |neighbor| distances.get(&neighbor.row).copied())
            .map(Some)
    }

    /// Returns `None` if lists cannot answer, or if the allowed vectors take fewer bytes than the lists to probe.
    fn through_lists(
        &self,
        segment: &Segment,
        cold: &ColdFiles<'_>,
        allowed: &Alive,
        reading: &Reading,
        seen: &dyn Fn(u32, &[f32]),
    ) -> Result<Option<SearchOutcome>> {
        let Some(index) = cold.index else { return Ok(None) };
        let VectorQuery { metric, query, k, effort, .. } = self.query;
        let probed_share = match index.kind {
            VectorIndexKind::IvfFlat(params) => effort.probes as f64 / f64::from(params.lists.max(1)),
            VectorIndexKind::Hnsw(_) => 0.0,
        };
        // Probing all lists asks for the exact answer.
        if probed_share >= 1.0 {
            return Ok(None);
        }
        let breadth = if index.has_cold_lists() {
            // A filter may leave all results in one small segment.
            let all_rows = if self.whole.is_filtered { segment.rows().into() } else { self.whole.rows };
            let mut breadth = Breadth::like_graph(allowed.len(), segment.rows(), all_rows, *k, effort.ef);
            breadth.share = breadth.share.max(probed_share);
            Some(breadth)
        } else {
            // A warm search compares all allowed rows if they are fewer than the rows of the probed lists.
            let are_few = f64::from(allowed.len()) <= probed_share * f64::from(segment.rows());
            are_few.then(|| Breadth::all(*k))
        };
        let list_bytes = breadth.map_or(probed_share, |breadth| breadth.share) * index.lists.bytes as f64;
        let (filter, vectors) = (allowed.as_filter(), cold.vectors(segment)?);
        if filter.is_some_and(|rows| vectors.fit_in(rows.iter(), list_bytes as u64 + ROUND_TRIP_BYTES)) {
            return Ok(None);
        }
        let lists = segment.open_lists(index.lists, index.count, cold.dim, reading)?;
        let is_selective = f64::from(allowed.len()) <= SELECTIVE_SHARE * f64::from(segment.rows());
        let owners = if is_selective && lists.head.has_owners() {
            segment.list_owners(index.lists, || Ok(lists.clone()), reading)?
        } else {
            None
        };
        // The filter's columns have cost a round trip. Fetching the rows together with their vectors wins it back.
        let fetched = &self.query.fetched;
        let prefetch = |rows: &[Range<u32>]| segment.prefetch_pages(fetched, rows, CANDIDATE_BYTES_MAX);
        let prefetch = (!fetched.is_empty() || segment.reads_row_ids()).then_some::<Prefetch<'_>>(&prefetch);
        let source = ColdSource { lists: &lists, vectors: &vectors, reading, seen, prefetch };
        match breadth {
            _ if lists.head.metric() != *metric => Ok(None),
            Some(breadth) => lists.head.search_share(&source, query, *k, breadth, filter, owners.as_ref()),
            None => lists.head.search(&source, query, *k, effort.probes, filter),
        }
    }

    /// Compares all allowed rows. Returns `None` if that reads most of a file for which the cache has room.
    fn by_blocks(
        &self,
        segment: &Segment,
        cold: &ColdFiles<'_>,
        allowed: &Alive,
        reading: &Reading,
        seen: &dyn Fn(u32, &[f32]),
    ) -> Result<Option<SearchOutcome>> {
        let bytes_max = POINT_BYTES_MAX.max(cold.object.bytes / SCAN_SHARE);
        let vectors = cold.vectors(segment)?;
        let is_scan = allowed.as_filter().is_none_or(|rows| !vectors.fit_in(rows.iter(), bytes_max));
        if is_scan && cold.object.bytes <= segment.env().objects.spare_cache_bytes() {
            return Ok(None);
        }
        let access = if is_scan { Access::Scan } else { Access::Point };
        let (mut top, mut visited) = (TopK::new(self.query.k), 0);
        vectors.each_vector(allowed.to_set().iter(), access, reading, |row, vector| {
            let score = self.query.metric.score(&self.query.query, vector);
            // Rows come in ascending order, so a row that only ties with the k-th does not displace it.
            if top.bound().is_none_or(|bound| quiver_index::compare_scores(score, bound).is_lt()) {
                seen(row, vector);
                top.push(score, row);
            }
            visited += 1;
        })?;
        Ok(Some(SearchOutcome {
            neighbors: top.into_neighbors(),
            visited,
            strategy: Strategy::Exact,
            expected: None,
        }))
    }

    /// The first k rows out of `allowed` whose vector is NULL, in a segment that is read by range.
    pub(super) fn cold_null_rows(&self, segment: &Segment, allowed: &Alive) -> Result<Option<Vec<u32>>> {
        let Some(cold) = self.cold_files(segment) else { return Ok(None) };
        let reading = Reading::default();
        let vectors = cold.vectors(segment)?;
        let head = vectors.head(&reading)?;
        self.count(reading.total());
        let null = |row: &u32| head.place(*row).is_none() && allowed.contains(*row);
        Ok(Some((0..segment.rows()).filter(null).take(self.query.k).collect()))
    }

    pub(super) fn count(&self, reads: RemoteReads) {
        let before = self.remote.get();
        let (requests, bytes) = (before.requests + reads.requests, before.bytes + reads.bytes);
        self.remote.set(RemoteReads { requests, bytes });
    }
}

impl ColdIndex<'_> {
    fn has_cold_lists(&self) -> bool {
        self.lists != self.warm
    }
}

impl ColdFiles<'_> {
    fn vectors(&self, segment: &Segment) -> Result<Arc<ColdVectors>> {
        segment.cold_vectors(self.object, self.column, self.dim)
    }

    /// Counts a search towards the promotion of the files that a warm search reads.
    fn note_search(&self, segment: &Segment) -> Result<()> {
        let is_ivfflat = self.index.is_some_and(|index| matches!(index.kind, VectorIndexKind::IvfFlat(_)));
        if is_ivfflat && self.object.bytes >= segment.env().options.cold_bytes_min {
            return Ok(());
        }
        self.vectors(segment)?.remote.note_use_with(Access::Point, || {
            let searched = self.index.map(|index| index.warm).into_iter().chain([self.object]);
            vec![searched.cloned().collect(), segment.meta().searched_rows().into_iter().cloned().collect()]
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests;
