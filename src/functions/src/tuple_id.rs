//! The `ctid` of a row. It numbers the rows of a table's shards alternately, in blocks of 256, so it can be turned back into a row id.

use crate::Function;
use arrow::array::Int64Array;
use arrow::compute::binary;
use datafusion::logical_expr::Volatility;
use quiver_base::SqlType;
use std::sync::Arc;

/// The name of the function of a shard, a row id and the number of the table's shards. These shards have consecutive identifiers.
pub const TUPLE_ID: &str = "tuple id";

const ROWS_PER_BLOCK: i64 = 256;
/// A `tid` is carried as `block << OFFSET_BITS | offset`, and its offsets begin at 1.
const OFFSET_BITS: u32 = 16;

pub(crate) fn function() -> Function {
    Function::new(TUPLE_ID, Volatility::Immutable, SqlType::Tid, |args| {
        let count = args.int8(2)?.iter().flatten().next().unwrap_or(1).max(1);
        let of_row = |shard: i64, row: i64| {
            let position = row.wrapping_mul(count).wrapping_add(shard % count - 1);
            ((position / ROWS_PER_BLOCK) << OFFSET_BITS) + position % ROWS_PER_BLOCK + 1
        };
        let ids: Int64Array = binary(&args.int8(0)?, &args.int8(1)?, of_row)?;
        Ok(Arc::new(ids))
    })
}

/// The id of the only rows that can have a `ctid`, in a table with `shards` shards.
pub fn row_id_of(tuple_id: i64, shards: i64) -> i64 {
    let (block, offset) = (tuple_id >> OFFSET_BITS, tuple_id & ((1 << OFFSET_BITS) - 1));
    (block * ROWS_PER_BLOCK + offset) / shards.max(1)
}
