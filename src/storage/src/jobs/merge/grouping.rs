//! Orders the rows of a new segment by the table's partition key, so that the rows of each key are adjacent.

use super::Source;
use crate::snapshot::part::Part;
use crate::{StorageEnv, TableLayout};
use hashbrown::HashMap;
use quiver_base::key::KeyEncoder;
use quiver_base::{ColumnId, Result};

/// The key column is read in batches of this many rows.
const BATCH_ROWS: u32 = 16 * 1024;

/// Sorts rows by the encoding of their key, with NULL first. Rows of one key keep their order.
pub(super) fn group_by_key(
    env: &StorageEnv,
    layout: &TableLayout,
    column: ColumnId,
    parts: &[Part],
    rows: &mut [Source],
) -> Result<()> {
    let all_rows: usize = parts.iter().map(|part| part.rows() as usize).sum();
    let mut memory = env.memory.reserve_unchecked(all_rows * size_of::<u32>() + size_of_val(rows));
    // Keys are numbered in the order of their first appearance. NULL has the empty encoding.
    let mut numbers: HashMap<Vec<u8>, u32> = HashMap::new();
    let mut number_of_row: Vec<Vec<u32>> = Vec::with_capacity(parts.len());
    let mut key = Vec::new();
    for part in parts {
        let mut of_part = Vec::with_capacity(part.rows() as usize);
        for start in (0..part.rows()).step_by(BATCH_ROWS as usize) {
            let values =
                [part.column(layout, column, start..part.rows().min(start.saturating_add(BATCH_ROWS)))?];
            let encoder = KeyEncoder::new(&values)?;
            for row in 0..values[0].len() {
                key.clear();
                encoder.encode(row, &mut key);
                let next = numbers.len() as u32;
                of_part.push(numbers.get(&key).copied().unwrap_or_else(|| {
                    memory.grow_unchecked(size_of::<(Vec<u8>, u32)>() + key.len());
                    numbers.insert(key.clone(), next);
                    next
                }));
            }
        }
        number_of_row.push(of_part);
    }
    let mut sorted: Vec<(Vec<u8>, u32)> = numbers.into_iter().collect();
    sorted.sort_unstable();
    let mut rank_of_number = vec![0u32; sorted.len()];
    for (rank, (_, number)) in (0..).zip(&sorted) {
        rank_of_number[*number as usize] = rank;
    }
    rows.sort_by_cached_key(|(_, part, row)| {
        rank_of_number[number_of_row[*part as usize][*row as usize] as usize]
    });
    Ok(())
}
