//! Reads which rows of a column have a value, for readers that only test the column for NULL. The values of a vector column are
//! thousands of times as large as that answer.

use super::part::Part;
use crate::columns::{batch_of, definition};
use crate::{Segment, TableLayout};
use arrow::array::{Array, ArrayRef, BooleanArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, Result};
use std::ops::Range;
use std::sync::Arc;

/// The *presence* of values: a column that is NULL where they are, and true elsewhere.
pub fn presence_of(values: &dyn Array) -> ArrayRef {
    presence(values.len(), values.logical_nulls())
}

/// The field of a column's [presence](presence_of).
pub fn presence_field(column: &Field) -> FieldRef {
    Arc::new(Field::new(column.name(), DataType::Boolean, true))
}

fn presence(rows: usize, nulls: Option<NullBuffer>) -> ArrayRef {
    Arc::new(BooleanArray::new(BooleanBuffer::new_set(rows), nulls))
}

/// Positions in a part.
#[derive(Clone)]
pub(super) enum Positions<'a> {
    Range(Range<u32>),
    Listed(&'a [u32]),
}

impl Positions<'_> {
    fn presence(&self, is_present: impl Fn(u32) -> bool) -> ArrayRef {
        let nulls: NullBuffer = match self {
            Positions::Range(range) => range.clone().map(is_present).collect(),
            Positions::Listed(rows) => rows.iter().copied().map(is_present).collect(),
        };
        presence(nulls.len(), Some(nulls))
    }
}

impl Part {
    /// Reads columns of some rows. Those among `null_tested` are replaced by their [presence](presence_of).
    pub(super) fn read_tested(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
        null_tested: &[ColumnId],
        rows: &Positions<'_>,
    ) -> Result<RecordBatch> {
        if null_tested.is_empty() {
            return self.read_at(layout, columns, rows);
        }
        let whole: Vec<ColumnId> = columns.iter().copied().filter(|id| !null_tested.contains(id)).collect();
        let (schema, mut arrays, count) = self.read_at(layout, &whole, rows)?.into_parts();
        let mut fields = schema.fields().to_vec();
        for (at, id) in columns.iter().enumerate().filter(|(_, id)| null_tested.contains(id)) {
            fields.insert(at, presence_field(&definition(layout, *id)?.field));
            arrays.insert(at, self.presence(layout, *id, rows)?);
        }
        batch_of(Arc::new(Schema::new(fields)), arrays, count)
    }

    fn read_at(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
        rows: &Positions<'_>,
    ) -> Result<RecordBatch> {
        match rows {
            Positions::Range(range) => self.read(layout, columns, range.clone()),
            Positions::Listed(rows) => self.take(layout, columns, rows),
        }
    }

    fn presence(&self, layout: &TableLayout, id: ColumnId, rows: &Positions<'_>) -> Result<ArrayRef> {
        let is_stored = match self {
            Part::Memory(own) => own.chunk.fields().any(|(stored, _)| stored == id),
            Part::Segment(sealed) => sealed.meta().columns.contains(&id),
        };
        if !is_stored {
            let has_default = definition(layout, id)?.missing.as_ref().is_some_and(|it| it.is_valid(0));
            return Ok(rows.presence(|_| has_default));
        }
        let Part::Segment(sealed) = self else {
            // A range of a chunk is not copied.
            let values = self.column(layout, id, 0..self.rows())?;
            return Ok(rows.presence(|row| values.is_valid(row as usize)));
        };
        match in_vector_file(&sealed.segment, id, rows)? {
            Some(found) => Ok(found),
            None => Ok(presence_of(self.read_at(layout, &[id], rows)?.column(0))),
        }
    }
}

/// The presence that a local vector file records. Returns `None` if the column has no such file.
fn in_vector_file(segment: &Segment, id: ColumnId, rows: &Positions<'_>) -> Result<Option<ArrayRef>> {
    if !segment.meta().vector_file(id).is_some_and(|file| segment.env().objects.is_at_hand(&file.path)) {
        return Ok(None);
    }
    let Some(vectors) = segment.vectors(id)? else { return Ok(None) };
    let found = rows.presence(|row| vectors.is_present(row));
    vectors.intact().map(|()| Some(found))
}
