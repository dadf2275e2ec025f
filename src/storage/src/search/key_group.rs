//! Searches the rows of one partition key in a segment that is grouped by that key. The rows are adjacent, so they are searched
//! like a segment of their own: through their own graph if they have one, and otherwise exactly.

use super::{Hit, Search};
use crate::VectorForm;
use crate::indexes::lookup::listed_keys;
use crate::version::sealed::Sealed;
use crate::visibility::Alive;
use quiver_base::Result;
use quiver_index::{RowSet, SearchAids, VectorIndex, VectorIndexKind};
use std::ops::Range;

impl Search<'_> {
    /// The nearest rows of a segment, if the filter does nothing but select one key. That needs no bitmap of the whole segment.
    /// Returns `None` if the segment has to be searched with a bitmap.
    pub(super) fn of_one_key(&mut self, part: usize, sealed: &Sealed) -> Result<Option<Vec<Hit>>> {
        let Some(filter) = self.query.filter.as_deref().filter(|_| sealed.meta().grouped_by.is_some()) else {
            return Ok(None);
        };
        let is_all_of_filter = filter.is_exact() && filter.constraints().len() == 1;
        let key = listed_keys(self.layout, filter.constraints()).filter(|keys| keys.len() == 1);
        let Some(key) = key.filter(|_| is_all_of_filter && self.source.form() == VectorForm::Dense) else {
            return Ok(None);
        };
        if self.snapshot.is_known_empty(part) {
            return Ok(Some(Vec::new()));
        }
        let Some(groups) = sealed.segment.key_groups(self.layout)? else { return Ok(None) };
        let Some(group) = groups.of_keys(key)?.pop() else {
            self.stats.segments_pruned += 1;
            return Ok(Some(Vec::new()));
        };
        let index = self.index_for(&sealed.segment).filter(|_| !self.query.exact);
        let index = index.and_then(|index| self.layout.vector_index(index));
        // IVFFlat lists are faster than an exact search over a large group, and can be read in parts from a remote store.
        let is_large = group.len() >= sealed.segment.env().options.index_rows_min;
        let has_lists = index.is_some_and(|index| matches!(index.kind, VectorIndexKind::IvfFlat(_)));
        if has_lists && (is_large || !sealed.segment.is_local()) {
            return Ok(None);
        }
        let graphs = index.map(|index| sealed.segment.group_graphs(index.id)).transpose()?.flatten();
        let graph = graphs.as_ref().map(|graphs| graphs.containing(&group)).transpose()?.flatten();
        // A large group without a graph of its own is searched through the graph of all rows.
        if graphs.is_some() && graph.is_none() && is_large {
            return Ok(None);
        }
        let alive = self.snapshot.alive(part)?.as_filter().map(|alive| alive.window(group.clone()));
        let graph = graph.map(|(_, graph)| graph);
        let hits = self.in_group(part as u32, sealed, &group, graph, alive.as_ref())?;
        graphs.map_or(Ok(()), |graphs| graphs.intact())?;
        let passed = alive.map_or(group.len(), |alive| alive.len() as usize);
        // A short result is completed with rows whose vector is NULL, which only the bitmap search finds. That is unnecessary if
        // there is a bound, because other parts then have k rows.
        let hits = hits.filter(|hits| self.bound.is_some() || hits.len() >= self.query.k.min(passed));
        if hits.is_some() {
            self.stats.segments += 1;
            self.stats.rows_passed += passed as u64;
        }
        Ok(hits)
    }

    /// The nearest allowed rows of a segment, if they all belong to one group that has a graph. This serves filters with further
    /// conditions, and filters that reach a query node only as a bitmap.
    pub(super) fn in_group_of(
        &mut self,
        part: u32,
        sealed: &Sealed,
        allowed: &Alive,
    ) -> Result<Option<Vec<Hit>>> {
        let is_possible = sealed.meta().grouped_by.is_some() && !self.query.exact;
        let Some(allowed) = allowed.as_filter().filter(|_| is_possible) else { return Ok(None) };
        let index = self.index_for(&sealed.segment).and_then(|index| self.layout.vector_index(index));
        let Some(index) = index.filter(|index| matches!(index.kind, VectorIndexKind::Hnsw(_))) else {
            return Ok(None);
        };
        let Some((graphs, span)) = sealed.segment.group_graphs(index.id)?.zip(allowed.span()) else {
            return Ok(None);
        };
        let Some((group, graph)) = graphs.containing(&span)? else { return Ok(None) };
        let hits = self.in_group(part, sealed, &group, Some(graph), Some(&allowed.window(group.clone())))?;
        graphs.intact().map(|()| hits)
    }

    /// `allowed` is numbered from the start of the group. Returns `None` if the vectors have no flat file.
    fn in_group(
        &mut self,
        part: u32,
        sealed: &Sealed,
        group: &Range<u32>,
        graph: Option<&VectorIndex>,
        allowed: Option<&RowSet>,
    ) -> Result<Option<Vec<Hit>>> {
        let Some(vectors) = self.source.flat_file(&sealed.segment)? else { return Ok(None) };
        let window = vectors.window(group.clone());
        let allowed = allowed.filter(|allowed| allowed.len() < window.rows());
        let mut outcome = match graph {
            Some(graph) => {
                let saved = self.saved_traversals(sealed, Some(group.start));
                let aids = SearchAids { gathered: None, saved: saved.as_deref() };
                self.through_index(&window, (graph, aids), allowed)?
            }
            None => self.exact_outcome(&window, allowed)?,
        };
        outcome.neighbors.iter_mut().for_each(|neighbor| neighbor.row += group.start);
        self.count_outcome(&outcome);
        let hits = self.hits_of(part, sealed, &vectors, &outcome);
        vectors.intact().and(hits).map(Some)
    }
}
