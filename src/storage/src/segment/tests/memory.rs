//! The memory that a segment's writer reserves.

use super::*;
use arrow::array::Int64Array;

#[test]
fn a_flush_of_many_integer_columns_takes_no_memory_from_statements() {
    const LIMIT: usize = 16 << 20;
    let (fixture, memory) = (fixture(), MemoryBudget::new(LIMIT));
    let env = StorageEnv::new(fixture.env.objects.clone(), memory.clone(), StorageOptions::default());
    let layout = layout((1..=30).map(|id| column(id, &format!("c{id}"), &SqlType::Int8)).collect());
    let values: ArrayRef = Arc::new(Int64Array::from(vec![1]));
    let rows = batch(&layout, vec![values; 30]);
    let mut writer =
        SegmentWriter::new(&env, &memory.with_overdraft(), SHARD, SegmentId(1), &layout).unwrap();
    writer.append(&rows, &[RowId(1)], &[Timestamp(1)]).unwrap();
    assert!(memory.used_bytes() > 0);
    memory.try_reserve("a statement", LIMIT).unwrap();
}
