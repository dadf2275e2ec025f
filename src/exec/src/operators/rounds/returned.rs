//! Recognises the rows that earlier rounds have returned by their values. Rows that are equal in all columns can stand for each other, so
//! it is enough to count them.

use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use datafusion::error::Result;
use std::collections::HashMap;

/// The returned rows that the current round has not met yet.
pub(super) struct Returned {
    converter: RowConverter,
    counts: HashMap<Vec<u8>, usize>,
}

impl Returned {
    /// Whether rows with these columns can be recognised.
    pub(super) fn supports(schema: &Schema) -> bool {
        !schema.fields().is_empty() && RowConverter::supports_fields(&fields_of(schema))
    }

    pub(super) fn of(batches: &[RecordBatch]) -> Result<Returned> {
        let fields = batches.first().map_or_else(Vec::new, |batch| fields_of(&batch.schema()));
        let (converter, mut counts) = (RowConverter::new(fields)?, HashMap::<Vec<u8>, usize>::new());
        for batch in batches {
            for row in &converter.convert_columns(batch.columns())? {
                *counts.entry(row.data().to_vec()).or_default() += 1;
            }
        }
        Ok(Returned { converter, counts })
    }

    /// The rows of the round's next batch that have not been returned.
    pub(super) fn others(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        if self.counts.is_empty() {
            return Ok(batch.clone());
        }
        let rows = self.converter.convert_columns(batch.columns())?;
        let is_new: BooleanArray = rows.iter().map(|row| Some(!self.meet(row.data()))).collect();
        Ok(filter_record_batch(batch, &is_new)?)
    }

    /// Counts a row as met, and says whether it was among those that are left.
    fn meet(&mut self, row: &[u8]) -> bool {
        let Some(count) = self.counts.get_mut(row) else { return false };
        *count -= 1;
        if *count == 0 {
            self.counts.remove(row);
        }
        true
    }
}

fn fields_of(schema: &Schema) -> Vec<SortField> {
    schema.fields().iter().map(|field| SortField::new(field.data_type().clone())).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, Int32Array};
    use std::sync::Arc;

    #[test]
    fn equal_rows_are_skipped_as_often_as_they_were_returned() {
        let batch = |values: &[Option<i32>]| {
            let column: ArrayRef = Arc::new(Int32Array::from(values.to_vec()));
            RecordBatch::try_from_iter_with_nullable([("a", column, true)]).unwrap()
        };
        let mut returned = Returned::of(&[batch(&[Some(1), None]), batch(&[Some(1)])]).unwrap();
        assert_eq!(returned.others(&batch(&[Some(2), Some(1)])).unwrap(), batch(&[Some(2)]));
        assert_eq!(
            returned.others(&batch(&[None, Some(1), Some(1), None])).unwrap(),
            batch(&[Some(1), None])
        );
        assert_eq!(Returned::of(&[]).unwrap().others(&batch(&[None])).unwrap(), batch(&[None]));
    }
}
