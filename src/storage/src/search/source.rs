//! The source of the vectors that a search compares: a column, or an index that computes them.

use super::{VectorQuery, different_dimensions};
use crate::chunk::computed_cache::CachedVectors;
use crate::objects::ObjectRef;
use crate::snapshot::part::Part;
use crate::{ComputedVectors, Indexed, Opened, Segment, SegmentMeta, TableLayout, VectorForm};
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;
use quiver_base::{ColumnId, Error, IndexId, Result};
use quiver_index::VectorColumn;
use std::ops::Range;
use std::sync::Arc;

/// The vectors of a search.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source<'a> {
    /// The vectors of a stored column.
    Column(ColumnId),
    /// The vectors that an index computes.
    Computed(IndexId, &'a dyn ComputedVectors),
}

impl<'a> Source<'a> {
    /// The vectors of an index, or those of `column` without one.
    pub(super) fn of_index(
        layout: &'a TableLayout,
        index: Option<IndexId>,
        column: ColumnId,
    ) -> Result<Source<'a>> {
        let Some(id) = index else { return Ok(Source::Column(column)) };
        let index = layout.vector_index(id);
        match index.map(|index| &index.of) {
            Some(Indexed::Column { column, .. }) => Ok(Source::Column(*column)),
            Some(Indexed::Computed(computed)) => Ok(Source::Computed(id, computed.as_ref())),
            Some(Indexed::Unknown) | None => Err(Error::internal(format!("index {id} cannot be searched"))),
        }
    }

    /// The query must have as many dimensions as every vector, where that is known.
    pub(super) fn check_dimensions(&self, layout: &TableLayout, query: &VectorQuery) -> Result<()> {
        if query.sparse.is_some() != (self.form() == VectorForm::Sparse) {
            return Err(Error::internal("a sparse search over dense vectors, or the other way round"));
        }
        let asked = query.sparse.as_ref().map_or(query.query.len(), |sparse| sparse.dim as usize);
        let stored = match self {
            Source::Computed(_, computed) => Some(computed.dim() as usize),
            Source::Column(column) => match crate::columns::definition(layout, *column)?.field.data_type() {
                DataType::FixedSizeList(_, dim) => Some(*dim as usize),
                DataType::List(_) => None,
                other => {
                    return Err(Error::internal(format!("a vector search over a column of type {other}")));
                }
            },
        };
        match stored {
            Some(stored) if self.form() == VectorForm::Several && asked.is_multiple_of(stored) => Ok(()),
            Some(stored) if stored != asked => Err(different_dimensions(stored, asked)),
            _ => Ok(()),
        }
    }

    pub(super) fn form(&self) -> VectorForm {
        match self {
            Source::Column(_) => VectorForm::Dense,
            Source::Computed(_, computed) => computed.form(),
        }
    }

    /// Splits a range of rows into pieces whose vectors can be read or computed in one batch.
    pub(super) fn pieces(&self, rows: Range<u32>) -> Vec<Range<u32>> {
        let Source::Computed(_, computed) = self else { return std::iter::once(rows).collect() };
        let size = computed.batch_rows();
        let starts = rows.clone().step_by(size as usize);
        starts.map(|start| start..rows.end.min(start.saturating_add(size))).collect()
    }

    /// The vectors of a range of rows.
    pub(super) fn vectors(&self, part: &Part, layout: &TableLayout, rows: Range<u32>) -> Result<ArrayRef> {
        match self {
            Source::Column(column) => part.column(layout, *column, rows),
            Source::Computed(_, computed) => {
                computed.evaluate(&part.read(layout, computed.columns(), rows)?)
            }
        }
    }

    /// The vectors of all rows of a part, if they are computed, dense and worth caching.
    pub(super) fn cached_vectors(
        &self,
        part: &Part,
        layout: &TableLayout,
    ) -> Result<Option<Arc<CachedVectors>>> {
        let (Source::Computed(index, computed), VectorForm::Dense) = (self, self.form()) else {
            return Ok(None);
        };
        let (cache, memory) = match part {
            Part::Memory(own) => (&own.chunk.computed, own.chunk.budget()),
            Part::Segment(sealed) => (&*sealed.segment.computed, sealed.segment.budget()),
        };
        let compute = || {
            let groups = match part {
                Part::Memory(_) => std::iter::once(0..part.rows()).collect(),
                Part::Segment(sealed) => sealed.segment.row_groups()?,
            };
            let pieces = groups.into_iter().flat_map(|group| self.pieces(group));
            CachedVectors::new(
                *computed,
                part.rows(),
                pieces.map(|rows| self.vectors(part, layout, rows)),
                memory,
            )
        };
        cache.get(*index, |index| layout.vector_index(index).is_some(), compute)
    }

    /// The object that holds these vectors as a flat file, if the segment has one.
    pub(super) fn flat_object<'m>(&self, meta: &'m SegmentMeta) -> Option<&'m ObjectRef> {
        match self {
            Source::Column(column) => meta.vector_file(*column),
            Source::Computed(index, _) => meta.index_vector_file(*index),
        }
    }

    /// Opens the flat file of these vectors, if the segment has one.
    pub(super) fn flat_file(&self, segment: &Segment) -> Result<Option<Arc<Opened<VectorColumn>>>> {
        match self {
            Source::Column(column) => segment.vectors(*column),
            Source::Computed(index, _) => segment.index_vectors(*index),
        }
    }
}
