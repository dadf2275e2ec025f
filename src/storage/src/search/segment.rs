//! Searches a sealed segment: through an index if it has one for the requested metric, and otherwise exactly.

use super::memory::Rows;
use super::parallel::{idle, side_by_side};
use super::source::Source;
use super::{Hit, PIECE_NS, Search, THREAD_WORTH, VectorQuery, filter_key};
use crate::chunk::code_cache::ColumnCodes;
use crate::snapshot::Locator;
use crate::snapshot::part::Part;
use crate::version::sealed::Sealed;
use crate::visibility::Alive;
use crate::{Opened, Segment, TableLayout, VectorForm, VectorIndexDef};
use arrow::array::Array;
use quiver_base::{Error, IndexId, Result};
use quiver_index::{
    CodedQuery, Cutoff, Effort, GatheredCodes, MaxSimIndex, Neighbor, RowSet, SearchAids, SearchOutcome,
    SparseIndex, Strategy, VectorColumn, VectorIndex, compare_scores, search_segment, sifted_search,
};
use std::sync::{Arc, OnceLock};

/// A segment with at most the total number of rows divided by this rarely holds any of the nearest rows.
const FEW_OF_ALL: u64 = 16;
/// The share of its candidates that a traversal still expands although they are farther than the results of other segments: in
/// such a small segment, and in any other.
const LOOKED_FROM_IN_FEW: f64 = 0.25;
const LOOKED_FROM: f64 = 0.5;

type AidedIndex<'a> = (&'a VectorIndex, SearchAids<'a>);

/// The hits for some neighbours in a segment.
pub(super) fn identified(
    part: u32,
    segment: &Segment,
    neighbors: &[Neighbor],
    mut distance: impl FnMut(&Neighbor) -> Option<f64>,
) -> Result<Vec<Hit>> {
    let rows: Vec<u32> = neighbors.iter().map(|neighbor| neighbor.row).collect();
    let hit = |(neighbor, row_id): (&Neighbor, _)| Hit {
        distance: distance(neighbor),
        row_id,
        locator: Locator { part, row: neighbor.row },
    };
    Ok(neighbors.iter().zip(segment.row_ids_at(&rows)?).map(hit).collect())
}

impl Search<'_> {
    /// The k nearest rows of a segment.
    pub(super) fn in_segment(&mut self, part: u32, sealed: &Sealed, allowed: &Alive) -> Result<Vec<Hit>> {
        self.stats.segments += 1;
        let segment = &sealed.segment;
        if self.source.form() != VectorForm::Dense {
            return self.in_index_file(part, sealed, allowed);
        }
        // The bound of the other segments rests on the rows of a paused traversal, so they have to be added below.
        if self.paused.is_none() {
            if let Some(hits) = self.in_cold_segment(part, sealed, allowed)? {
                return Ok(hits);
            }
            if let Some(hits) = self.in_group_of(part, sealed, allowed)? {
                return Ok(hits);
            }
        }
        let Some(vectors) = self.source.flat_file(segment)? else {
            return self.in_rows(part, sealed, allowed);
        };
        let graph = if self.query.exact { None } else { self.graph(segment)? };
        let allowed = allowed.as_filter();
        let saved = graph.as_ref().and_then(|_| self.saved_traversals(sealed, None));
        let mut outcome = match graph.as_ref().map(|graph| &***graph) {
            _ if let Some(outcome) = self.resume_traversal(allowed, saved.as_deref())? => outcome,
            None => match self.segment_codes(segment, &vectors) {
                Some((codes, asked)) => self.sifted(&vectors, &codes, asked, allowed),
                None => self.exact_outcome(&vectors, allowed)?,
            },
            Some(graph) => {
                // The pieces of a parallel scan count as one scan.
                let (layout, query, codes) = (self.layout, self.query, OnceLock::new());
                let gathered = || codes.get_or_init(|| gathered_codes(layout, query, sealed, graph)).clone();
                let aids = SearchAids { gathered: Some(&gathered), saved: saved.as_deref() };
                self.through_index(&vectors, (graph, aids), allowed)?
            }
        };
        if let Some(paused) = self.paused {
            paused.traversal.add_to(&mut outcome, self.query.k);
        }
        self.count_outcome(&outcome);
        let hits = self.hits_of(part, sealed, &vectors, &outcome);
        graph.map_or(Ok(()), |graph| graph.intact())?;
        vectors.intact().and(hits)
    }

    pub(super) fn count_outcome(&mut self, outcome: &SearchOutcome) {
        self.stats.rows_visited += outcome.visited;
        let expected = outcome.expected.unwrap_or_default();
        self.stats.walk_expected += expected.walk;
        self.stats.exact_expected += expected.exact;
        self.stats.strategies.note(outcome.strategy);
    }

    /// The codes of a segment that still waits for the index of this search. Other segments get none, because their codes would
    /// occupy memory permanently.
    fn segment_codes(
        &self,
        segment: &Segment,
        vectors: &VectorColumn,
    ) -> Option<(Arc<ColumnCodes>, &CodedQuery)> {
        let Source::Column(column) = self.source else { return None };
        if !self.waits_for_index(segment) || usize::from(vectors.dim()) != self.query.query.len() {
            return None;
        }
        let asked = self.coded_query()?;
        Some((segment.codes(column, vectors)?, asked))
    }

    /// Whether the search names an index that has not been built for this segment yet.
    pub(super) fn waits_for_index(&self, segment: &Segment) -> bool {
        self.index.is_some_and(|index| segment.meta().graph(index).is_none())
    }

    fn sifted(
        &self,
        vectors: &VectorColumn,
        codes: &ColumnCodes,
        asked: &CodedQuery,
        allowed: Option<&RowSet>,
    ) -> SearchOutcome {
        let VectorQuery { metric, query, k, .. } = self.query;
        sifted_search(vectors, (&codes.codes, asked), (*metric, query), *k, allowed, self.cutoff_score())
    }

    /// An upper bound on the scores of the best k rows so far, once there are k.
    pub(super) fn cutoff_score(&self) -> Option<f32> {
        self.bound.map(|distance| self.query.metric.score_bound(distance))
    }

    /// Compares all allowed rows, in parallel pieces if there are many.
    pub(super) fn exact_outcome(
        &self,
        vectors: &VectorColumn,
        allowed: Option<&RowSet>,
    ) -> Result<SearchOutcome> {
        let rows = allowed.map_or(vectors.rows(), RowSet::len);
        // The size of the vectors, counted in `f32` elements.
        let numbers = u64::from(rows) * vectors.element().row_bytes(vectors.dim()) as u64 / 4;
        self.in_pieces(numbers / THREAD_WORTH, self.query.effort, vectors, None, allowed)
    }

    /// Searches through an index. If the index would compare all rows that a filter leaves, that runs in parallel pieces;
    /// otherwise the index's walk runs as one piece.
    pub(super) fn through_index(
        &self,
        vectors: &VectorColumn,
        index: AidedIndex<'_>,
        allowed: Option<&RowSet>,
    ) -> Result<SearchOutcome> {
        let effort = self.effort_among(vectors.rows());
        match index.0.exact_cost(vectors, self.query.k, effort, allowed) {
            Some((nanos, expected)) => {
                let pieces = (nanos / PIECE_NS) as u64;
                let outcome = self.in_pieces(pieces, effort, vectors, Some(index), allowed)?;
                Ok(SearchOutcome { expected: allowed.map(|_| expected), ..outcome })
            }
            None => Ok(outcome(self.query, effort, vectors, Some(index), allowed)),
        }
    }

    /// The effort for a part with this many rows. It is lower than the query's, so that all parts together reach the recall of
    /// one graph, and the traversal ends early where other parts have k nearer rows.
    pub(super) fn effort_among(&self, rows: u32) -> Effort {
        let effort = self.query.effort;
        // A filter may leave all results in one part. Its traversal then goes on, because they are nearer than the cutoff.
        let ef = if self.whole.is_filtered { effort.ef } else { ef_among(effort.ef, rows, self.whole.rows) };
        let (rows_passed, is_of_other_shards) = (self.rows_passed, self.is_first_of_shard);
        let cutoff =
            |score| Cutoff { score, looked_from: self.looked_from(rows), rows_passed, is_of_other_shards };
        Effort { ef, cutoff: self.cutoff_score().map(cutoff), ..effort }
    }

    /// See [`Cutoff::looked_from`].
    pub(super) fn looked_from(&self, rows: u32) -> f64 {
        let largest = self.snapshot.parts().iter().map(Part::rows).max().unwrap_or(0);
        if is_minor(rows, self.whole.rows, largest) { LOOKED_FROM_IN_FEW } else { LOOKED_FROM }
    }

    /// Compares all allowed rows in up to `pieces` parallel pieces. It uses no more pieces than there are CPUs for them, because
    /// each piece has to find its own bound.
    fn in_pieces(
        &self,
        pieces: u64,
        effort: Effort,
        vectors: &VectorColumn,
        index: Option<AidedIndex<'_>>,
        allowed: Option<&RowSet>,
    ) -> Result<SearchOutcome> {
        let query = self.query;
        let pieces = pieces.min(idle() as u64 + 1) as u32;
        if pieces < 2 {
            return Ok(outcome(query, effort, vectors, index, allowed));
        }
        let all;
        let allowed = match allowed {
            Some(allowed) => allowed,
            None => {
                all = RowSet::full(vectors.rows());
                &all
            }
        };
        // Use the query's full `ef`, because a traversal is no shorter when only some rows are allowed.
        let effort = Effort { ef: query.effort.ef, ..effort };
        let found = side_by_side(pieces as usize, |piece| {
            Ok(outcome(query, effort, vectors, index, Some(&allowed.share(piece as u32, pieces))))
        })?;
        let mut found = found.into_iter();
        let mut all = found.next().ok_or_else(|| Error::internal("a search of no pieces"))?;
        for piece in found {
            all.visited += piece.visited;
            all.neighbors.extend(piece.neighbors);
        }
        all.neighbors.sort_by(|a, b| compare_scores(a.score, b.score).then(a.row.cmp(&b.row)));
        all.neighbors.truncate(query.k);
        Ok(all)
    }

    pub(super) fn hits_of(
        &self,
        part: u32,
        sealed: &Sealed,
        vectors: &VectorColumn,
        outcome: &SearchOutcome,
    ) -> Result<Vec<Hit>> {
        let mut buffer = Vec::new();
        let mut distance = |row| {
            let vector = vectors.get(row, &mut buffer)?;
            Some(self.query.metric.distance_between(&self.query.query, vector))
        };
        identified(part, &sealed.segment, &outcome.neighbors, |neighbor| distance(neighbor.row))
    }

    /// Searches an index whose file holds the vectors too, so that it also serves exact searches.
    fn in_index_file(&mut self, part: u32, sealed: &Sealed, allowed: &Alive) -> Result<Vec<Hit>> {
        let outcome = match self.in_index_ranges(&sealed.segment, allowed)? {
            None => self.in_whole_index_file(&sealed.segment, allowed)?,
            outcome => outcome,
        };
        let Some(outcome) = outcome else { return self.in_rows(part, sealed, allowed) };
        self.stats.rows_visited += outcome.visited;
        self.stats.strategies.note(outcome.strategy);
        let distance = |neighbor: &Neighbor| Some(self.query.metric.distance(neighbor.score));
        identified(part, &sealed.segment, &outcome.neighbors, distance)
    }

    /// Searches an index file by range. Returns `None` if there is none, or if it has to be opened whole.
    fn in_index_ranges(&self, segment: &Segment, allowed: &Alive) -> Result<Option<SearchOutcome>> {
        let VectorQuery { metric, query, sparse, k, effort, exact, .. } = self.query;
        let Some(file) = segment.ranged_index(|meta| meta.graph(self.index?))? else { return Ok(None) };
        let (read, allowed) = (|ranges: &[_]| file.read_into_memory(ranges), allowed.as_filter());
        match sparse {
            Some(query) => SparseIndex::search_ranges(file.directory(), read, (*metric, query), *k, allowed),
            None => MaxSimIndex::search_ranges(
                file.directory(),
                read,
                query,
                (*k, (!exact).then_some(*effort)),
                allowed,
            ),
        }
    }

    /// Returns `None` if the index has not been built.
    fn in_whole_index_file(&self, segment: &Segment, allowed: &Alive) -> Result<Option<SearchOutcome>> {
        let index = self.graph(segment)?;
        let VectorQuery { metric, query, sparse, k, effort, exact, .. } = self.query;
        let outcome = match (index.as_ref().map(|index| &***index), sparse) {
            (Some(VectorIndex::Sparse(lists)), Some(query)) => {
                lists.search(*metric, query, *k, allowed.as_filter())
            }
            (Some(VectorIndex::MaxSim(items)), _) => {
                items.search(query, *k, (!exact).then_some(*effort), allowed.as_filter())?
            }
            _ => return Ok(None),
        };
        index.as_ref().map_or(Ok(()), |index| index.intact())?;
        Ok(Some(outcome))
    }

    /// The requested index. If the query names none, a built index over the whole column with the query's metric.
    pub(super) fn index_for(&self, segment: &Segment) -> Option<IndexId> {
        let built = |index: &&VectorIndexDef| {
            index.whole_column() == Some(self.query.column)
                && index.metric == self.query.metric
                && segment.meta().graph(index.id).is_some()
        };
        self.index.or_else(|| Some(self.layout.vector_indexes.iter().find(built)?.id))
    }

    pub(super) fn graph(&self, segment: &Segment) -> Result<Option<Arc<Opened<VectorIndex>>>> {
        self.index_for(segment).map_or(Ok(None), |index| segment.graph(index))
    }

    /// Exact search over vectors that have no flat file: those that differ in dimension, belong to a column added after the
    /// segment was written, or are computed and not yet indexed.
    fn in_rows(&mut self, part: u32, sealed: &Sealed, allowed: &Alive) -> Result<Vec<Hit>> {
        self.stats.strategies.note(Strategy::Exact);
        let (mut all, container) = (Vec::new(), Part::Segment(sealed.clone()));
        if let Some(cached) = self.source.cached_vectors(&container, self.layout)? {
            let rows =
                Rows { part, first: 0, skipped: 0, ids: &sealed.segment.row_ids(0..container.rows())? };
            let (hits, compared) = self.exact_in_cache(&cached, &rows, allowed);
            self.stats.rows_visited += compared;
            return Ok(hits);
        }
        let groups = sealed.segment.row_groups()?.into_iter();
        let pieces = groups.flat_map(|range| self.source.pieces(range));
        for range in pieces.filter(|range| allowed.any(range.clone())) {
            let vectors = self.source.vectors(&container, self.layout, range.clone())?;
            let ids = sealed.segment.row_ids(range.clone())?;
            let rows = Rows { part, first: range.start, skipped: 0, ids: &ids };
            let (hits, compared) = self.exact(&vectors, &rows, allowed)?;
            self.stats.rows_visited += compared;
            all.extend(hits);
        }
        Ok(all)
    }

    /// The first k rows out of `allowed`, by position, whose vector is NULL.
    pub(super) fn null_rows(&self, container: &Part, allowed: &Alive) -> Result<Vec<u32>> {
        let mut rows = Vec::new();
        if let Part::Segment(sealed) = container {
            if let Some(rows) = self.cold_null_rows(&sealed.segment, allowed)? {
                return Ok(rows);
            }
            if let Some(vectors) = self.source.flat_file(&sealed.segment)? {
                let null = |row: &u32| !vectors.is_present(*row);
                let rows = match allowed.as_filter() {
                    Some(allowed) => allowed.iter().filter(null).take(self.query.k).collect(),
                    None => (0..allowed.len()).filter(null).take(self.query.k).collect(),
                };
                return vectors.intact().map(|()| rows);
            }
            let groups = sealed.segment.row_groups()?.into_iter();
            for range in groups.flat_map(|range| self.source.pieces(range)) {
                let vectors = self.source.vectors(container, self.layout, range.clone())?;
                let null =
                    |row: &u32| vectors.is_null((row - range.start) as usize) && allowed.contains(*row);
                rows.extend(range.clone().filter(null));
            }
            return Ok(rows);
        }
        for range in self.source.pieces(0..container.rows()) {
            let vectors = self.source.vectors(container, self.layout, range.clone())?;
            let null = |row: &u32| vectors.is_null((row - range.start) as usize) && allowed.contains(*row);
            rows.extend(range.clone().filter(null));
        }
        Ok(rows)
    }
}

/// The number of candidates that a traversal of `rows` rows needs for the recall that `ef` has in one graph over `all` rows.
/// Traversals grow with the logarithm of the rows. Measured on WordNet (docs/internals/vector-index.md), 1,300 to 41,600 of
/// 115,659 rows need 0.5 to 0.8 of the candidates, and this formula gives 0.5 to 0.87.
fn ef_among(ef: usize, rows: u32, all: u64) -> usize {
    let log = |rows: u64| (rows.max(3) as f64).ln();
    let share = log(rows.into()) / log(all.max(rows.into()));
    (ef as f64 * share.powf(1.5)).ceil() as usize
}

/// Whether a part is unlikely to hold a result. The full segments of a large table do not count, although each is a small share
/// of it.
fn is_minor(rows: u32, all: u64, largest: u32) -> bool {
    rows <= largest / 4 && u64::from(rows) * FEW_OF_ALL <= all
}

/// Counts a scan of the filter's rows, and returns their codes if they are cached.
fn gathered_codes(
    layout: &TableLayout,
    query: &VectorQuery,
    sealed: &Sealed,
    index: &VectorIndex,
) -> Option<Arc<GatheredCodes>> {
    let VectorIndex::Hnsw(graph) = index else { return None };
    sealed.filters.gathered(&filter_key(layout, query.filter.as_deref()?)?, graph)
}

fn outcome(
    query: &VectorQuery,
    effort: Effort,
    vectors: &VectorColumn,
    index: Option<AidedIndex<'_>>,
    allowed: Option<&RowSet>,
) -> SearchOutcome {
    let VectorQuery { metric, query, k, exact, .. } = query;
    if let Some((VectorIndex::Hnsw(graph), aids)) = index.filter(|_| !exact)
        && (graph.metric(), graph.rows()) == (*metric, vectors.rows())
    {
        return graph.search_with(vectors, query, *k, effort, allowed, aids);
    }
    search_segment(vectors, index.map(|(index, _)| index), *metric, query, *k, effort, allowed, *exact)
}

#[cfg(test)]
mod tests {
    use super::{ef_among, is_minor};

    #[test]
    fn a_full_segment_of_a_large_table_is_searched_thoroughly() {
        assert!(!is_minor(588_000, 10_000_000, 612_000) && !is_minor(40_000, 1_000_000, 46_000));
        assert!(is_minor(5_880, 100_000, 80_000) && !is_minor(10_000, 100_000, 80_000));
    }

    #[test]
    fn small_segments_need_fewer_candidates() {
        assert_eq!(ef_among(80, 100_000, 100_000), 80);
        assert_eq!(ef_among(80, 100_000, 7), 80);
        let some: Vec<usize> =
            [0, 1_300, 2_600, 10_400, 41_600].map(|rows| ef_among(80, rows, 115_659)).into();
        assert_eq!(some, [3, 39, 45, 57, 70]);
    }
}
