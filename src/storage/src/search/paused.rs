//! The first phase of a search over many graphs, in which all traversals begin and then agree on a bound. See
//! [`PausedTraversal`].

use super::parallel::side_by_side;
use super::table::{Place, TableSearch};
use super::{Search, VectorQuery};
use crate::Opened;
use crate::snapshot::part::Part;
use crate::visibility::Alive;
use quiver_base::Result;
use quiver_index::{
    Cutoff, Effort, PausedTraversal, RowSet, SavedTraversals, SearchOutcome, VectorColumn, VectorIndex,
};
use std::sync::Arc;

/// Whether one part has over a third of the given rows. Its search then gives a tight bound by itself.
fn is_dominated(rows: impl Iterator<Item = u32> + Clone) -> bool {
    rows.clone().max().is_none_or(|largest| 3 * u64::from(largest) > rows.map(u64::from).sum())
}

/// A paused traversal, with the files that it has to resume in.
pub(super) struct PausedSegment {
    pub(super) traversal: PausedTraversal,
    index: Arc<Opened<VectorIndex>>,
    vectors: Arc<Opened<VectorColumn>>,
}

impl TableSearch<'_> {
    /// Begins the traversals of the local segments in the shards that have many, and sets the bound if they have found k rows.
    pub(super) fn begin_traversals(&mut self) -> Result<()> {
        let mut places = self.segments.clone();
        let rows = |shard: usize| self.shards[shard].snapshot.parts().iter().map(Part::rows);
        let has_many: Vec<bool> = (0..self.shards.len()).map(|shard| !is_dominated(rows(shard))).collect();
        places.retain(|it| has_many[it.shard] && self.search(it.shard).has_local_graph(it.part));
        // Candidates with equal scores are taken in this order.
        places.sort_unstable_by_key(|it| (it.shard, it.part));
        let filtered = side_by_side(places.len(), |at| {
            self.step(places[at].shard, |search| search.allowed(places[at].part).map(|_| Vec::new()))
        })?;
        filtered.into_iter().for_each(|step| self.add(step));
        let passed = |it: &Place| self.allowed(*it).map_or(0, Alive::len);
        let of_shards = places.chunk_by(|a, b| a.shard == b.shard);
        let places: Vec<Place> =
            of_shards.filter(|own| !is_dominated(own.iter().map(passed))).flatten().copied().collect();
        let rows_passed = places.iter().map(|it| u64::from(passed(it))).sum();
        let mut segments = side_by_side(places.len(), |at| match self.allowed(places[at]) {
            Some(allowed) => {
                self.search(places[at].shard).begin_traversal(places[at].part, allowed, rows_passed)
            }
            None => Ok(None),
        })?;
        let mut traversals: Vec<_> =
            segments.iter_mut().flatten().map(|it| (&mut it.traversal, &**it.vectors)).collect();
        let VectorQuery { metric, query, k, .. } = self.query;
        let cutoff = PausedTraversal::common_cutoff(&mut traversals, *metric, query, *k);
        self.paused_bound = cutoff.filter(|score| score.is_finite()).map(|score| metric.distance(score));
        self.paused = places.into_iter().zip(segments).filter_map(|(at, it)| Some((at, it?))).collect();
        Ok(())
    }
}

impl Search<'_> {
    /// Whether a part is searched through the graph of all its rows, in files that are available locally. A filter may select the
    /// graph of one partition key instead.
    fn has_local_graph(&self, part: usize) -> bool {
        let Part::Segment(sealed) = &self.snapshot.parts()[part] else { return false };
        let (meta, objects) = (sealed.meta(), &sealed.segment.env().objects);
        let files = [self.source.flat_object(meta), self.index.and_then(|index| meta.graph(index))];
        !(self.whole.is_filtered && meta.grouped_by.is_some())
            && files.iter().all(|file| {
                file.is_some_and(|file| sealed.segment.is_local() || objects.is_at_hand(&file.path))
            })
    }

    fn begin_traversal(
        &self,
        part: usize,
        allowed: &Alive,
        rows_passed: u64,
    ) -> Result<Option<PausedSegment>> {
        let (Part::Segment(sealed), 1..) = (&self.snapshot.parts()[part], allowed.len()) else {
            return Ok(None);
        };
        let files = self.graph(&sealed.segment)?.zip(self.source.flat_file(&sealed.segment)?);
        Ok(files.and_then(|(index, vectors)| {
            let VectorIndex::Hnsw(graph) = &**index else { return None };
            let (query, rows) = (self.query, vectors.rows());
            // The more nodes lie within the bound, the more of them are hidden behind farther ones. With this factor, the recall
            // was the same for filters that pass 3 to 50 % of nine segments of a million rows.
            let width = (10.0 * f64::from(rows) / rows_passed as f64).cbrt().max(1.0);
            let cutoff = Cutoff {
                score: f32::INFINITY,
                looked_from: self.looked_from(rows) * width,
                rows_passed,
                is_of_other_shards: false,
            };
            let effort = Effort { cutoff: Some(cutoff), ..self.effort_among(rows) };
            let saved = self.saved_traversals(sealed, None);
            let rows = (allowed.as_filter(), saved.as_deref());
            let begin = || PausedTraversal::begin((graph, &vectors), &query.query, query.k, effort, rows);
            let traversal = (graph.metric() == query.metric).then(begin)??;
            Some(PausedSegment { traversal, index, vectors })
        }))
    }

    /// Resumes the traversal of this search's segment. Returns `None` if there is none, or if the segment has to be searched
    /// anew.
    pub(super) fn resume_traversal(
        &mut self,
        allowed: Option<&RowSet>,
        saved: Option<&SavedTraversals>,
    ) -> Result<Option<SearchOutcome>> {
        let Some(PausedSegment { traversal, index, vectors }) = self.paused else { return Ok(None) };
        let VectorIndex::Hnsw(graph) = &***index else { return Ok(None) };
        if traversal.has_most_results(self.query.k) {
            // The bound comes from this segment itself, and would end its search before its stopping rule does.
            self.bound = None;
            return Ok(None);
        }
        let effort = self.effort_among(vectors.rows());
        let outcome =
            traversal.resume((graph, vectors), &self.query.query, self.query.k, effort, (allowed, saved));
        index.intact().and(vectors.intact()).map(|()| outcome)
    }
}
