//! Tests batches whose vectors remain in the mapped file of their segment.

use super::*;
use crate::segment::Loans;
use arrow::array::{FixedSizeListArray, Int32Array};
use arrow::datatypes::Float32Type;
use quiver_base::SqlState;

const COLUMNS: [ColumnId; 3] = [ColumnId(1), ColumnId(2), ColumnId(3)];

/// 250 rows with two vector columns around an integer. The first is NULL in row 40, and the second in row 130.
fn table() -> (TableLayout, RecordBatch) {
    let vectors = |dim: i32, null_row: i32| -> ArrayRef {
        let vector = |row| (row != null_row).then(|| (0..dim).map(move |at| Some((row * dim + at) as f32)));
        Arc::new(FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>((0..250).map(vector), dim))
    };
    let layout = layout(vec![
        column(1, "v", &SqlType::Vector(Some(16))),
        column(2, "a", &SqlType::Int4),
        column(3, "w", &SqlType::Vector(Some(3))),
    ]);
    let numbers = Arc::new(Int32Array::from_iter_values(0..250));
    let batch = batch(&layout, vec![vectors(16, 40), numbers, vectors(3, 130)]);
    (layout, batch)
}

#[test]
fn a_prefix_ends_at_a_null_or_with_its_page() {
    let (fixture, (layout, rows)) = (fixture(), table());
    let (segment, loans) = (open(&fixture.env, &write(&fixture.env, &layout, &rows, 70)), Loans::default());
    let read = |range, rows_min| loans.read_prefix(&segment, &layout, &COLUMNS, range, rows_min).unwrap();
    for (start, end) in [(0, 40), (7, 40), (41, 100), (100, 130), (131, 200), (200, 240)] {
        let expected = rows.slice(start as usize, (end - start) as usize);
        assert_eq!(read(start..240, 1).unwrap().columns(), expected.columns());
    }
    assert!(read(0..240, 41).is_none());
    // The column with the NULL is copied, so only the other one ends the prefix.
    assert_eq!(read(40..240, 1).unwrap().columns(), rows.slice(40, 60).columns());
    loans.finish().unwrap();
}

#[test]
fn damage_after_the_read_is_reported_at_the_end() {
    let (fixture, (layout, rows)) = (fixture(), table());
    let meta = write(&fixture.env, &layout, &rows, 250);
    let (segment, loans) = (open(&fixture.env, &meta), Loans::default());
    let lent = loans.read_prefix(&segment, &layout, &COLUMNS, 200..250, 1).unwrap().unwrap();
    let path = fixture.dir.path().join(&meta.data.path);
    std::fs::File::options().write(true).open(path).unwrap().set_len(100).unwrap();
    assert_ne!(lent.column(0), rows.slice(200, 50).column(0));
    drop(lent);
    let error = loans.finish().unwrap_err();
    assert_eq!(error.state(), SqlState::DATA_CORRUPTED);
    assert!(error.message().contains(&meta.data.path), "{error}");
}
