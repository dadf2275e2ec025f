//! Finds the HNSW graphs of earlier segments that can seed the graph of a new segment, and maps their rows to their new
//! positions. `quiver_index` extends the graphs.

use super::{RowIds, Segment};
use crate::segment::reader::Opened;
use crate::{Indexed, VectorIndexDef};
use quiver_base::{Reservation, Result};
use quiver_index::{
    Earlier, EarlierGraph, HnswGraph, RowSet, VectorColumn, VectorIndex, VectorIndexKind, follow_vectors,
};
use std::cmp::Reverse;
use std::sync::Arc;

/// The rows over which an index is built, and the existing graphs that the build can reuse.
#[derive(Clone, Copy, Debug, Default)]
pub struct IndexedRows<'a> {
    /// The rows to index, or `None` for all rows.
    pub only: Option<&'a RowSet>,
    /// Segments whose graphs for this index may be reused in the new graph, the largest first.
    pub earlier: &'a [&'a Segment],
    /// Graphs that were built over these rows while they were in a memtable.
    pub memtable_index: &'a [Earlier<'a>],
}

/// A graph of an earlier segment, and the new position of each of its rows.
#[derive(Debug)]
pub(super) struct Heritage {
    index: Arc<Opened<VectorIndex>>,
    rows: Vec<u32>,
    _memory: Reservation,
}

impl Segment {
    /// The graphs of `earlier` that this segment can reuse, beginning with the graph that covers most of its `vectors`.
    pub(super) fn heritage(
        &self,
        earlier: &[&Segment],
        def: &VectorIndexDef,
        vectors: &VectorColumn,
    ) -> Vec<Heritage> {
        // A merge can do without a graph that it cannot read, and building the graph again may be what repairs the index.
        let inherit = |earlier: &&Segment| {
            self.inherit_from(earlier, def, vectors).unwrap_or_else(|error| {
                tracing::warn!(
                    %error, index = %def.id,
                    "merge: could not reuse the hnsw graph of an input segment; indexing its rows from \
                     scratch"
                );
                None
            })
        };
        let mut all: Vec<Heritage> = earlier.iter().filter_map(inherit).collect();
        all.sort_by_cached_key(|it| Reverse(it.rows.iter().filter(|row| **row != Earlier::NO_ROW).count()));
        all
    }

    /// Returns `None` if `earlier` has no graph, or if its graph does not match the current definition of the index.
    fn inherit_from(
        &self,
        earlier: &Segment,
        def: &VectorIndexDef,
        vectors: &VectorColumn,
    ) -> Result<Option<Heritage>> {
        let Some(index) = earlier.graph(def.id)? else { return Ok(None) };
        if Heritage::continuable(&index, def, vectors.dim()).is_none() {
            return Ok(None);
        }
        let budget = &self.parts.env.memory;
        let memory = budget.try_reserve("Building an hnsw index", earlier.meta().rows as usize * 4)?;
        let mut rows = match earlier.meta.row_ids.is_ascending() && self.meta.row_ids.is_ascending() {
            true => successors(&earlier.meta.row_ids, &self.meta.row_ids),
            false => self.positions(earlier.row_ids(0..earlier.rows())?, Earlier::NO_ROW)?,
        };
        let old_vectors = match &def.of {
            Indexed::Column { column, .. } => earlier.vectors(*column)?,
            Indexed::Computed(_) | Indexed::Unknown => earlier.index_vectors(def.id)?,
        };
        if let Some(old_vectors) = old_vectors {
            follow_vectors(&old_vectors, vectors, &mut rows, budget);
            old_vectors.intact()?;
        }
        Ok(Some(Heritage { index, rows, _memory: memory }))
    }
}

impl Heritage {
    /// The graph in an index file, if it was built with the current definition of the index.
    pub(super) fn continuable<'a>(
        index: &'a VectorIndex,
        def: &VectorIndexDef,
        dim: u16,
    ) -> Option<&'a HnswGraph> {
        let (VectorIndex::Hnsw(graph), VectorIndexKind::Hnsw(params)) = (index, def.kind) else {
            return None;
        };
        (graph.metric() == def.metric && graph.params() == params && graph.dim() == dim).then_some(graph)
    }

    /// Fails with XX001 if the graph's file is damaged. Call this after the graph has been reused in another graph.
    pub(super) fn intact(&self) -> Result<()> {
        self.index.intact()
    }

    pub(super) fn earlier(&self) -> Option<Earlier<'_>> {
        match &**self.index {
            VectorIndex::Hnsw(graph) => {
                Some(Earlier { graph: EarlierGraph::Frozen(graph), rows: &self.rows })
            }
            _ => None,
        }
    }
}

/// The position in `new` of each row of `old`. The ids of both ascend.
fn successors(old: &RowIds, new: &RowIds) -> Vec<u32> {
    let mut new = new.iter().zip(0u32..).peekable();
    let position = |id| {
        while new.next_if(|(other, _)| *other < id).is_some() {}
        new.next_if(|(other, _)| *other == id).map_or(Earlier::NO_ROW, |(_, position)| position)
    };
    old.iter().map(position).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use quiver_base::RowId;

    #[test]
    fn rows_are_found_again() {
        let ids = |ids: &[u64]| RowIds::from_ascending(ids.iter().copied().map(RowId)).unwrap();
        let gone = Earlier::NO_ROW;
        assert_eq!(successors(&ids(&[1, 4, 5, 9]), &ids(&[0, 1, 2, 5, 6])), [1, gone, 3, gone]);
        assert_eq!(successors(&ids(&[]), &ids(&[7])), [0u32; 0]);
        assert_eq!(successors(&ids(&[3, 4]), &ids(&[])), [gone, gone]);
    }
}
