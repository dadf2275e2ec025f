//! Copies chosen rows of columns. Arrow's kernels compute an index for each element of a vector, which takes several times as
//! long as the copy.

use super::batch_of;
use super::few_rows::{self, FEW_ROWS, Run};
use arrow::array::{Array, ArrayRef, MutableArrayData, RecordBatch, UInt32Array, make_array};
use arrow::datatypes::DataType;
use quiver_base::{Error, Result};

/// The values of a column at some positions, as [`arrow::compute::take`] returns them.
pub fn take_values(column: &dyn Array, rows: &UInt32Array) -> Result<ArrayRef> {
    if !matches!(column.data_type(), DataType::FixedSizeList(..)) || rows.null_count() > 0 {
        return Ok(arrow::compute::take(column, rows, None)?);
    }
    if rows.values().iter().any(|row| *row as usize >= column.len()) {
        return Err(Error::internal("a row is taken from beyond the end of its column"));
    }
    let runs = rows.values().chunk_by(|row, next| next.checked_sub(*row) == Some(1));
    joined(&[column], &runs.map(|run| (0, run[0] as usize..run[0] as usize + run.len())).collect::<Vec<_>>())
}

/// The rows of a batch at some positions.
pub fn take_batch(batch: &RecordBatch, rows: &UInt32Array) -> Result<RecordBatch> {
    let columns = batch.columns().iter().map(|column| take_values(column, rows));
    batch_of(batch.schema(), columns.collect::<Result<_>>()?, rows.len())
}

/// Values of several arrays of one type. Each entry of `order` is the number of an array and a position in it.
pub(crate) fn spliced(arrays: &[ArrayRef], order: &[(usize, usize)]) -> Result<ArrayRef> {
    let runs = order.chunk_by(|(array, row), next| *next == (*array, row + 1));
    let runs: Vec<Run> = runs.map(|run| (run[0].0, run[0].1..run[0].1 + run.len())).collect();
    joined(&arrays.iter().map(AsRef::as_ref).collect::<Vec<_>>(), &runs)
}

/// Concatenates runs of several arrays of one type.
pub(crate) fn joined(arrays: &[&dyn Array], runs: &[Run]) -> Result<ArrayRef> {
    let rows = runs.iter().map(|(_, range)| range.len()).sum();
    if rows <= FEW_ROWS
        && let Some(values) = few_rows::joined(arrays, runs, rows)
    {
        return Ok(values);
    }
    let data: Vec<_> = arrays.iter().map(|array| array.to_data()).collect();
    let mut values = MutableArrayData::new(data.iter().collect(), false, rows);
    for (array, range) in runs {
        values.try_extend(*array, range.start, range.end)?;
    }
    Ok(make_array(values.freeze()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::FixedSizeListArray;
    use arrow::datatypes::Float32Type;

    #[test]
    fn vectors_are_taken_as_arrow_takes_them() {
        let vector = |row: u8| (row % 4 != 1).then(|| [Some(f32::from(row)), Some(0.5)]);
        let all = FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>((0..12).map(vector), 2);
        let column = all.slice(2, 9);
        for rows in [vec![], vec![Some(8)], [0, 1, 2, 3, 3, 7, 5, 6].map(Some).to_vec(), vec![Some(1), None]]
        {
            let rows = UInt32Array::from(rows);
            assert_eq!(
                &take_values(&column, &rows).unwrap(),
                &arrow::compute::take(&column, &rows, None).unwrap()
            );
        }
        assert!(take_values(&column, &UInt32Array::from(vec![8, 9])).is_err());
    }
}
