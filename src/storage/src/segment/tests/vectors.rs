//! Vectors that are read in place from the Parquet object are those that a Parquet reader finds there.

use super::*;
use arrow::array::{FixedSizeListArray, Int32Array};
use arrow::datatypes::Float32Type;

#[test]
fn vectors_are_the_same_in_place_and_as_earlier_releases_decode_them() {
    let fixture = fixture();
    let options = StorageOptions { row_group_rows: 170, ..StorageOptions::default() };
    let env = StorageEnv::new(fixture.env.objects.clone(), MemoryBudget::unlimited(), options);
    // The widest vectors fill a page with 128 rows.
    for (dim, null_every) in [(1, 3), (3, 1), (16, 1000), (8192, 97)] {
        let vectors = |dim: i32| -> ArrayRef {
            let vector = |row: i32| {
                ((row + 1) % null_every != 0).then(|| (0..dim).map(move |at| Some((row * dim + at) as f32)))
            };
            Arc::new(FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>((0..250).map(vector), dim))
        };
        let vector = |id, name, dim: i32| column(id, name, &SqlType::Vector(Some(dim as u16)));
        let layout = layout(vec![vector(1, "v", dim), column(2, "a", &SqlType::Int4), vector(3, "w", 2)]);
        let batch =
            batch(&layout, vec![vectors(dim), Arc::new(Int32Array::from_iter_values(0..250)), vectors(2)]);
        let meta = write(&env, &layout, &batch, 75);
        for meta in [&meta, &SegmentMeta { vectors: Vec::new(), ..meta.clone() }] {
            let (segment, columns) = (open(&env, meta), [1, 2, 3].map(ColumnId));
            assert!(segment.take(&layout, &columns, &[140]).unwrap() == batch.slice(140, 1), "{dim}");
            assert!(segment.read(&layout, &columns, 0..250).unwrap() == batch, "{dim}");
        }
        let window = open(&env, &meta).vectors(ColumnId(1)).unwrap().unwrap().window(100..250);
        for row in 0..150 {
            if let Some(vector) = window.get(row, &mut Vec::new()) {
                assert_eq!(vector[0], (100 + row) as f32 * dim as f32);
                assert!(dim % 16 != 0 || vector.as_ptr().addr().is_multiple_of(64));
            }
        }
    }
}
