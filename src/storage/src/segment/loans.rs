//! Lets a merge write the vectors of its inputs straight from their mapped files.
//!
//! A writer holds the vectors of a whole row group. Copies of them would take tens of megabytes of new memory for each group, and
//! clearing that memory costs more than the copy itself.

use super::{Opened, Segment};
use crate::TableLayout;
use crate::columns::{batch_of, definition, schema_of};
use arrow::array::{ArrayRef, FixedSizeListArray, Float32Array};
use arrow::buffer::Buffer;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use quiver_base::{ColumnId, Error, Result};
use quiver_index::VectorColumn;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// Reads batches whose vectors remain in their files. A read of such a file can fail at any time and then yields zeros, so
/// nothing that is made from the batches may be used before [`Loans::finish`] has succeeded.
#[derive(Default)]
pub(crate) struct Loans {
    damage: Arc<OnceLock<Error>>,
}

/// The vectors of some adjacent rows. Their file is checked when the last array that refers to them is dropped.
struct Loan {
    vectors: Arc<Opened<VectorColumn>>,
    first_row: u32,
    damage: Arc<OnceLock<Error>>,
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        self.vectors.adjacent_from(self.first_row)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        if let Err(error) = self.vectors.intact() {
            self.damage.get_or_init(|| error);
        }
    }
}

impl Loans {
    /// Reads the first of some rows, up to the next NULL vector or the end of a page. Returns `None` if those are fewer than
    /// `rows_min`, or if no column has vectors in a local file.
    pub(crate) fn read_prefix(
        &self,
        segment: &Segment,
        layout: &TableLayout,
        columns: &[ColumnId],
        rows: Range<u32>,
        rows_min: usize,
    ) -> Result<Option<RecordBatch>> {
        let lend = |id: &ColumnId| self.lend(segment, layout, *id, rows.start);
        let lent = columns.iter().map(lend).collect::<Result<Vec<_>>>()?;
        let count = lent.iter().flatten().map(|array| array.len().min(rows.len())).min();
        let Some(count) = count.filter(|count| *count >= rows_min) else { return Ok(None) };
        let others: Vec<ColumnId> =
            columns.iter().zip(&lent).filter_map(|(id, array)| array.is_none().then_some(*id)).collect();
        let mut others =
            segment.read_arrays(layout, &others, rows.start..rows.start + count as u32)?.into_iter();
        let arrays =
            lent.into_iter().filter_map(|it| it.map(|it| it.slice(0, count)).or_else(|| others.next()));
        batch_of(schema_of(layout, columns)?, arrays.collect(), count).map(Some)
    }

    /// Fails with XX001 if a file could not be read. All batches must have been dropped.
    pub(crate) fn finish(self) -> Result<()> {
        let damage = Arc::into_inner(self.damage)
            .ok_or_else(|| Error::internal("the vectors of a merge are still in use"))?;
        damage.into_inner().map_or(Ok(()), Err)
    }

    /// The vectors that follow each other in their file from `first_row` on.
    fn lend(
        &self,
        segment: &Segment,
        layout: &TableLayout,
        id: ColumnId,
        first_row: u32,
    ) -> Result<Option<ArrayRef>> {
        let DataType::FixedSizeList(item, width) = definition(layout, id)?.field.data_type() else {
            return Ok(None);
        };
        let is_local = segment.meta.columns.contains(&id) && segment.cold_vector_file(id).is_none();
        let opened = if is_local { segment.vectors(id)? } else { None };
        let Some(vectors) = opened.filter(|it| i32::from(it.dim()) == *width) else { return Ok(None) };
        let loan = Loan { vectors, first_row, damage: self.damage.clone() };
        if loan.as_ref().is_empty() {
            return Ok(None);
        }
        let values = Float32Array::new(Buffer::from(Bytes::from_owner(loan)).into(), None);
        Ok(Some(Arc::new(FixedSizeListArray::try_new(item.clone(), *width, Arc::new(values), None)?)))
    }
}
