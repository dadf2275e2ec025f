//! Searches a segment whose vectors stay in a remote store, with a few rounds of range reads. It chooses between probing lists and
//! reading the allowed vectors by the bytes that each would fetch.

use super::parallel::side_by_side;
use super::source::Source;
use super::{Hit, Search, VectorQuery};
use crate::block_lru::Access;
use crate::io_threads::overlapped;
use crate::objects::{ObjectRef, RemoteReads};
use crate::sealed::Sealed;
use crate::segment::{ColdSource, ColdVectors, Reading};
use crate::snapshot::part::Part;
use crate::snapshot::{Locator, Snapshot};
use crate::visibility::Alive;
use crate::{Segment, TableLayout};
use quiver_base::Result;
use quiver_index::{Breadth, ColdLayout, SearchOutcome, Strategy, TopK, VectorIndexKind};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

/// So many bytes arrive in about the time of the round trip that lists need for reranking.
const ROUND_TRIP_BYTES: u64 = 2 << 20;
/// An exact search is a scan if it reads more than these bytes, and more than this share of the vectors.
const POINT_BYTES_MAX: u64 = 32 << 20;
const SCAN_SHARE: u64 = 2;

/// The files of a segment that is searched by range.
struct ColdFiles<'a> {
    object: &'a ObjectRef,
    vectors: Arc<ColdVectors>,
    dim: u16,
    /// Absent if the search is exact.
    index: Option<ColdIndex<'a>>,
}

#[derive(Clone, Copy)]
struct ColdIndex<'a> {
    /// The file that a warm search uses.
    warm: &'a ObjectRef,
    lists: &'a ObjectRef,
    /// The most lists that the file can have.
    count: u32,
    is_graph: bool,
}

/// Searches shards or segments concurrently: all of them if several are `cold`, and otherwise as far as CPUs are idle.
pub(super) fn concurrently<T: Send>(
    cold: usize,
    pieces: usize,
    work: impl Fn(usize) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    if cold > 1 { overlapped(pieces, work) } else { side_by_side(pieces, work) }
}

impl Snapshot {
    /// The number of segments whose searched vectors are in a remote store only.
    pub(super) fn cold_segments(&self, layout: &TableLayout, query: &VectorQuery) -> usize {
        let Some(Ok(source)) = (!self.is_local()).then(|| Source::of(layout, query)) else { return 0 };
        let is_cold = |(at, part): &(usize, &Part)| match part {
            Part::Segment(sealed) if !self.is_known_empty(*at) => source
                .flat_object(sealed.meta())
                .is_some_and(|it| !sealed.segment.env().objects.is_at_hand(&it.path)),
            _ => false,
        };
        self.parts().iter().enumerate().filter(is_cold).count()
    }
}

impl Search<'_> {
    /// Fetches in one round trip the footers, heads and small files that the search of a segment would otherwise wait for one by
    /// one. Returns whether the segment is searched by range.
    pub(super) fn open_remote(&self, part: usize, segment: &Segment) -> Result<bool> {
        let snapshot = self.snapshot;
        let Some(vectors) =
            self.source.flat_object(segment.meta()).filter(|_| !snapshot.is_known_empty(part))
        else {
            return Ok(false);
        };
        let (objects, cold) = (&segment.env().objects, self.cold_files(segment)?);
        let is_due = match &cold {
            Some(cold) => cold.vectors.is_first_search(),
            None => !segment.is_ranged(vectors) && !objects.is_at_hand(&vectors.path),
        };
        if !is_due {
            return Ok(cold.is_some());
        }
        let reading = &Reading::default();
        let mut reads: Vec<Box<dyn Fn() -> Result<()> + Sync + '_>> =
            vec![Box::new(|| segment.row_groups().map(drop))];
        if segment.meta().deletes.is_some() {
            reads.push(Box::new(|| snapshot.alive(part).map(drop)));
        }
        if let Some(cold) = &cold {
            if let Some(index) = cold.index {
                reads.push(Box::new(move || {
                    segment.open_lists(index.lists, index.count, cold.dim, reading).map(drop)
                }));
            }
            if self.whole.is_filtered {
                reads.push(Box::new(move || cold.vectors.head(reading).map(drop)));
            }
        } else {
            let source = self.source;
            reads.push(Box::new(move || source.flat_file(segment).map(drop)));
            if let Some(index) = self.index_for(segment).filter(|_| !self.query.exact) {
                reads.push(Box::new(move || segment.graph(index).map(drop)));
            }
        }
        overlapped(reads.len(), |at| reads[at]())?;
        self.count(reading.total());
        Ok(cold.is_some())
    }

    /// The files to read by range. Returns `None` if the segment is searched in whole local files.
    fn cold_files<'s>(&self, segment: &'s Segment) -> Result<Option<ColdFiles<'s>>> {
        let (meta, objects) = (segment.meta(), &segment.env().objects);
        let object = self.source.flat_object(meta).filter(|object| segment.is_ranged(object));
        let (Some(object), Ok(dim)) = (object, u16::try_from(self.query.query.len())) else {
            return Ok(None);
        };
        let def =
            self.index_for(segment).filter(|_| !self.query.exact).and_then(|id| self.layout.vector_index(id));
        let index = match def.and_then(|def| Some((def.id, def.kind, meta.graph(def.id)?))) {
            Some((_, VectorIndexKind::IvfFlat(params), lists)) => {
                Some(ColdIndex { warm: lists, lists, count: params.lists.into(), is_graph: false })
            }
            Some((id, VectorIndexKind::Hnsw(_), warm)) => {
                let Some(lists) = meta.cold_lists(id) else { return Ok(None) };
                Some(ColdIndex {
                    warm,
                    lists,
                    count: ColdLayout::new(meta.rows, dim).lists(),
                    is_graph: true,
                })
            }
            None => None,
        };
        if objects.is_at_hand(&object.path) && index.is_none_or(|index| objects.is_at_hand(&index.warm.path))
        {
            return Ok(None);
        }
        Ok(Some(ColdFiles { object, vectors: segment.cold_vectors(object, dim)?, dim, index }))
    }

    /// The k nearest rows of a segment that is read by range. Returns `None` if it has to be searched in whole local files.
    pub(super) fn in_cold_segment(
        &mut self,
        part: u32,
        sealed: &Sealed,
        allowed: &Alive,
    ) -> Result<Option<Vec<Hit>>> {
        let segment = &sealed.segment;
        let Some(cold) = self.cold_files(segment)? else { return Ok(None) };
        cold.note_search(segment);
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
        let hit = |row: u32| {
            let row_id = sealed.meta().row_ids.row_id(row)?;
            Some(Hit { distance: distances.get(&row).copied(), row_id, locator: Locator { part, row } })
        };
        Ok(Some(outcome.neighbors.iter().filter_map(|neighbor| hit(neighbor.row)).collect()))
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
        let probed_share = effort.probes as f64 / f64::from(index.count.max(1));
        let breadth = if index.is_graph {
            Some(Breadth::like_graph(allowed.len(), *k, effort.ef))
        } else {
            // A warm search compares all allowed rows if they are fewer than the rows of the probed lists.
            let are_few = f64::from(allowed.len()) <= probed_share * f64::from(segment.rows());
            (are_few && probed_share < 1.0).then(|| Breadth::all(*k))
        };
        let list_bytes = breadth.map_or(probed_share, |breadth| breadth.share) * index.lists.bytes as f64;
        let filter = allowed.as_filter();
        if filter.is_some_and(|rows| cold.vectors.fit_in(rows.iter(), list_bytes as u64 + ROUND_TRIP_BYTES)) {
            return Ok(None);
        }
        let lists = segment.open_lists(index.lists, index.count, cold.dim, reading)?;
        let source = ColdSource { lists: &lists, vectors: &cold.vectors, reading, seen };
        match breadth {
            _ if lists.head.metric() != *metric => Ok(None),
            Some(breadth) => lists.head.search_share(&source, query, *k, breadth, filter),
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
        let is_scan = allowed.as_filter().is_none_or(|rows| !cold.vectors.fit_in(rows.iter(), bytes_max));
        if is_scan && cold.object.bytes <= segment.env().objects.spare_cache_bytes() {
            return Ok(None);
        }
        let access = if is_scan { Access::Scan } else { Access::Point };
        let (mut top, mut visited) = (TopK::new(self.query.k), 0);
        cold.vectors.each_vector(allowed.to_set().iter(), access, reading, |row, vector| {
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
        let Some(cold) = self.cold_files(segment)? else { return Ok(None) };
        let reading = Reading::default();
        let head = cold.vectors.head(&reading)?;
        self.count(reading.total());
        let null = |row: &u32| !head.is_present(*row) && allowed.contains(*row);
        Ok(Some((0..segment.rows()).filter(null).take(self.query.k).collect()))
    }

    pub(super) fn count(&self, reads: RemoteReads) {
        let before = self.remote.get();
        let (requests, bytes) = (before.requests + reads.requests, before.bytes + reads.bytes);
        self.remote.set(RemoteReads { requests, bytes });
    }
}

impl ColdFiles<'_> {
    /// Counts a search towards the promotion of the files that a warm search reads.
    fn note_search(&self, segment: &Segment) {
        let is_ivfflat = self.index.is_some_and(|index| !index.is_graph);
        if is_ivfflat && self.object.bytes >= segment.env().options.cold_bytes_min {
            return;
        }
        self.vectors.remote.note_use_with(Access::Point, || {
            let searched = self.index.map(|index| index.warm).into_iter().chain([self.object]);
            vec![searched.cloned().collect(), segment.meta().searched_rows().into_iter().cloned().collect()]
        });
    }
}

#[cfg(test)]
mod tests;
