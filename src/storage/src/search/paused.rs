//! The first phase of a search over many graphs, in which all traversals begin and then agree on a bound. See [`PausedTraversal`].

use super::Search;
use super::parallel::side_by_side;
use crate::Opened;
use crate::snapshot::part::Part;
use crate::visibility::Alive;
use quiver_base::Result;
use quiver_index::{
    Effort, PausedTraversal, Rival, RowSet, SavedTraversals, SearchOutcome, VectorColumn, VectorIndex,
};
use std::sync::Arc;

/// Whether one part has over a third of some rows. Its search then gives a close bound by itself.
fn is_dominated(rows: impl Iterator<Item = u32> + Clone) -> bool {
    rows.clone().max().is_none_or(|largest| 3 * u64::from(largest) > rows.map(u64::from).sum())
}

/// A paused traversal, with the files that it has to resume in.
pub(super) struct PausedSegment {
    pub(super) traversal: PausedTraversal,
    index: Arc<Opened<VectorIndex>>,
    vectors: Arc<Opened<VectorColumn>>,
}

impl Search<'_> {
    /// Begins the traversals of the local segments, and sets the bound if they have found k rows. Returns them by part.
    pub(super) fn begin_traversals(&mut self) -> Result<Vec<Option<PausedSegment>>> {
        let (snapshot, layout, query, source, whole) =
            (self.snapshot, self.layout, self.query, self.source, self.whole);
        let parts = snapshot.parts();
        if is_dominated(parts.iter().map(Part::rows)) {
            return Ok(Vec::new());
        }
        let filtered = side_by_side(parts.len(), |part| {
            let mut search = Search::new(snapshot, layout, query, source, whole);
            Ok((search.has_local_graph(part).then(|| search.allowed(part)).transpose()?, search.stats))
        })?;
        self.known.resize(parts.len(), None);
        for ((allowed, stats), known) in filtered.iter().zip(&mut self.known) {
            *known = allowed.clone().or(known.take());
            self.stats.add(stats);
        }
        let passed = filtered.iter().filter_map(|(allowed, _)| allowed.as_ref().map(Alive::len));
        if is_dominated(passed.clone()) {
            return Ok(Vec::new());
        }
        let rows_passed = passed.map(u64::from).sum();
        let mut segments = side_by_side(parts.len(), |part| match &filtered[part].0 {
            Some(allowed) => Search::new(snapshot, layout, query, source, whole).begin_traversal(
                part,
                allowed,
                rows_passed,
            ),
            None => Ok(None),
        })?;
        let mut traversals: Vec<_> =
            segments.iter_mut().flatten().map(|it| (&mut it.traversal, &**it.vectors)).collect();
        let rival = PausedTraversal::common_rival(&mut traversals, query.metric, &query.query, query.k);
        self.earlier_bound =
            rival.filter(|score| score.is_finite()).map(|score| query.metric.distance(score));
        Ok(segments)
    }

    /// Whether a part is searched through the graph of all its rows, in files that are at hand. A filter may select the graph of one partition key instead.
    fn has_local_graph(&self, part: usize) -> bool {
        let Part::Segment(sealed) = &self.snapshot.parts()[part] else { return false };
        let (meta, objects) = (sealed.meta(), &sealed.segment.env().objects);
        let files = [self.source.flat_object(meta), self.query.index.and_then(|index| meta.graph(index))];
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
            // The more nodes lie within the bound, the more of them are hidden behind farther ones. With this factor, the recall was
            // the same for filters that pass 3 to 50 % of nine segments of a million rows.
            let width = (10.0 * f64::from(rows) / rows_passed as f64).cbrt().max(1.0);
            let rival =
                Rival { score: f32::INFINITY, looked_from: self.looked_from(rows) * width, rows_passed };
            let effort = Effort { rival: Some(rival), ..self.effort_among(rows) };
            let saved = self.saved_traversals(sealed, None);
            let rows = (allowed.as_filter(), saved.as_deref());
            let begin = || PausedTraversal::begin((graph, &vectors), &query.query, query.k, effort, rows);
            let traversal = (graph.metric() == query.metric).then(begin)??;
            Some(PausedSegment { traversal, index, vectors })
        }))
    }

    /// Resumes the traversal of this search's segment. Returns `None` if there is none, or if the segment has to be searched anew.
    pub(super) fn resume_traversal(
        &mut self,
        allowed: Option<&RowSet>,
        saved: Option<&SavedTraversals>,
    ) -> Result<Option<SearchOutcome>> {
        let Some(PausedSegment { traversal, index, vectors }) = self.paused else { return Ok(None) };
        let VectorIndex::Hnsw(graph) = &***index else { return Ok(None) };
        if traversal.has_most_results(self.query.k) {
            // The bound comes from this segment itself, and would end its search before its stopping rule does.
            self.earlier_bound = None;
            return Ok(None);
        }
        let effort = self.effort_among(vectors.rows());
        let outcome =
            traversal.resume((graph, vectors), &self.query.query, self.query.k, effort, (allowed, saved));
        index.intact().and(vectors.intact()).map(|()| outcome)
    }
}

#[cfg(test)]
mod tests;
