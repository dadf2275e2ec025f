//! Tests files that another program truncates while a segment has them open. The error must name the file, and reads must work
//! again once the file is restored.

use super::*;
use crate::ObjectRef;
use arrow::array::{FixedSizeListArray, Int32Array};
use arrow::datatypes::Float32Type;
use quiver_base::{Result, SqlState};

#[test]
fn every_file_of_a_segment_may_become_shorter_at_any_time() {
    let dir = tempfile::tempdir().unwrap();
    let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
    let options = StorageOptions { row_group_rows: 100, column_cache_bytes: 0, ..StorageOptions::default() };
    let env = StorageEnv::new(objects, MemoryBudget::unlimited(), options);
    let mut layout = layout(vec![column(1, "a", &SqlType::Int4), column(2, "v", &SqlType::Vector(Some(16)))]);
    layout.keys = vec![key(50, &[1])];
    let vector = |row: i32| Some((0..16).map(|at| Some((row * 16 + at) as f32)).collect::<Vec<_>>());
    let vectors = FixedSizeListArray::from_iter_primitive::<Float32Type, _, _>((0..5000).map(vector), 16);
    let batch = batch(&layout, vec![Arc::new(Int32Array::from_iter_values(0..5000)), Arc::new(vectors)]);
    let meta = write(&env, &layout, &batch, 500);
    let segment = open(&env, &meta);
    let wanted = EncodedKeys::new(&[batch.column(0).slice(321, 1)]).unwrap();
    let read_rows = || segment.read(&layout, &[ColumnId(1)], 0..5000).map(|read| read.num_rows());
    let read_vectors = || segment.read(&layout, &[ColumnId(2)], 4000..5000).map(|read| read.num_rows());
    let find = || segment.find_keys(&layout, &layout.keys[0], &wanted).map(|found| found.len());
    type Case<'a> = (&'a ObjectRef, &'a dyn Fn() -> Result<usize>, usize);
    let cases: [Case<'_>; 3] =
        [(&meta.data, &read_rows, 5000), (&meta.data, &read_vectors, 1000), (&meta.keys[0].2, &find, 1)];
    for (object, read, expected) in cases {
        assert_eq!(read().unwrap(), expected);
        let path = dir.path().join(&object.path);
        let content = std::fs::read(&path).unwrap();
        for left in [content.len() - 1, content.len() / 2, 4096, 100, 0] {
            let file = std::fs::File::options().write(true).open(&path).unwrap();
            file.set_len(left as u64).unwrap();
            for _ in 0..2 {
                let error = read().unwrap_err();
                assert_eq!(error.state(), SqlState::DATA_CORRUPTED, "{error}");
                assert!(error.message().contains(&object.path), "{error}");
            }
            // Restore the file as from a backup, either in place or as a new file with the same name.
            if left % 2 == 0 {
                std::fs::remove_file(&path).unwrap();
            }
            std::fs::write(&path, &content).unwrap();
            assert_eq!(read().unwrap(), expected, "{left} bytes were left");
        }
    }
}
