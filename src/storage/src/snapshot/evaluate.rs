//! Evaluates a filter for some rows of a part, over their stored columns and the cached fields of their documents.

use super::part::Part;
use super::presence::Positions;
use crate::{FieldFilter, RowFilter, Segment, TableLayout, batch_of};
use arrow::array::{Array, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use quiver_base::{Error, Result};
use quiver_index::RowSet;
use std::ops::Range;
use std::sync::Arc;

/// The values that a filter tests in one batch take at most the memory limit divided by this.
const FILTERED_SHARE: usize = 32;
/// A read of this few rows is not worth an estimate of its size.
pub(super) const UNMEASURED_ROWS_MAX: usize = 32;
/// The fields of fewer rows are not worth a place in the cache.
const FIELD_ROWS_MIN: usize = 256;

/// The result of a filter for the listed rows, or for consecutive rows.
pub(super) struct Passes<'a> {
    mask: BooleanBuffer,
    first: u32,
    listed: Option<&'a [u32]>,
}

impl Passes<'_> {
    pub(super) fn append_to(&self, rows: &mut Vec<u32>) {
        match self.listed {
            Some(listed) => rows.extend(self.mask.set_indices().map(|at| listed[at])),
            None => rows.extend(self.mask.set_indices().map(|at| self.first + at as u32)),
        }
    }

    pub(super) fn add_to(&self, rows: &mut RowSet) {
        if let Some(listed) = self.listed {
            return rows.extend(self.mask.set_indices().map(|at| listed[at]));
        }
        for (at, bits) in self.mask.bit_chunks().iter_padded().enumerate() {
            rows.insert_bits(self.first + 64 * at as u32, bits);
        }
    }
}

/// Tests the rows of a range, or those of `seen` in it. A row that the reader cannot see is not tested, because the filter might
/// fail on it. The results come in steps, because a row group is bounded by its compressed size and may be too large to decode at
/// once.
pub(super) fn evaluate(
    container: &Part,
    layout: &TableLayout,
    filter: &dyn RowFilter,
    range: Range<u32>,
    seen: Option<&[u32]>,
    mut found: impl FnMut(Passes<'_>),
) -> Result<()> {
    let count = seen.map_or(range.len(), <[u32]>::len);
    let step = match container {
        Part::Segment(sealed) if count > UNMEASURED_ROWS_MAX => {
            let row_bytes: usize = filter.columns().iter().map(|id| container.value_bytes(*id)).sum();
            (sealed.segment.env().memory.limit_bytes() / FILTERED_SHARE / row_bytes.max(1)).max(1)
        }
        _ => count,
    };
    let step = if count <= step { range.len().max(1) } else { step };
    for first in range.clone().step_by(step) {
        let end = range.end.min(first.saturating_add(step as u32));
        let listed = seen.map(|rows| {
            &rows[rows.partition_point(|row| *row < first)..rows.partition_point(|row| *row < end)]
        });
        if listed.is_none_or(|rows| !rows.is_empty()) {
            found(Passes { mask: mask_of(container, layout, filter, first..end, listed)?, first, listed });
        }
    }
    Ok(())
}

fn mask_of(
    container: &Part,
    layout: &TableLayout,
    filter: &dyn RowFilter,
    range: Range<u32>,
    seen: Option<&[u32]>,
) -> Result<BooleanBuffer> {
    let rows = seen.map_or(Positions::Range(range.clone()), Positions::Listed);
    let read =
        |filter: &dyn RowFilter| container.read_tested(layout, filter.columns(), filter.null_tested(), &rows);
    let reads_most = range.len() >= FIELD_ROWS_MIN && seen.is_none_or(|rows| 2 * rows.len() >= range.len());
    let (filter, batch) = match container {
        // If a field cannot be extracted, fall back to the plain filter, which may never reach the offending document.
        Part::Segment(sealed)
            if reads_most
                && let Some(over) = filter.over_fields()
                && let Ok(batch) = read(over.test.as_ref()).and_then(|stored| {
                    with_fields(stored, (&sealed.segment, layout), over, &range, seen)
                }) =>
        {
            (over.test.as_ref(), batch)
        }
        _ => (filter, read(filter)?),
    };
    let mask = filter.evaluate(&batch)?;
    if mask.len() != batch.num_rows() {
        return Err(Error::internal("a row filter returned another number of rows"));
    }
    Ok(mask.nulls().map_or_else(|| mask.values().clone(), |nulls| mask.values() & nulls.inner()))
}

/// Appends the fields of a filter to the stored columns of a range of rows, or of `seen` in it.
fn with_fields(
    stored: RecordBatch,
    (segment, layout): (&Segment, &TableLayout),
    filter: &FieldFilter,
    range: &Range<u32>,
    seen: Option<&[u32]>,
) -> Result<RecordBatch> {
    let seen = seen.map(|rows| UInt32Array::from_iter_values(rows.iter().map(|row| row - range.start)));
    let (schema, mut columns, rows) = stored.into_parts();
    let mut fields = schema.fields().to_vec();
    for field in &filter.fields {
        let all = segment.field(layout, field, range.clone())?;
        fields.push(Arc::new(Field::new("field", all.data_type().clone(), true)));
        columns.push(seen.as_ref().map_or(Ok(all.clone()), |seen| take(&all, seen, None))?);
    }
    batch_of(Arc::new(Schema::new(fields)), columns, rows)
}
