//! Decides which rows TABLESAMPLE keeps.

use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The name of the function that decides by a seed.
pub const SAMPLED_BY_SEED: &str = "sampled by seed";

/// `sampled(percent)` draws anew for each row. With `is_repeatable`, `sampled(percent, seed, shard, row)` hashes the row's place.
pub fn sampled(is_repeatable: bool) -> Function {
    match is_repeatable {
        true => Function::new(SAMPLED_BY_SEED, Volatility::Immutable, SqlType::Bool, by_place),
        false => Function::new("sampled", Volatility::Volatile, SqlType::Bool, |args| {
            kept(args, |_| rand::random())
        }),
    }
}

fn by_place(args: &Args<'_>) -> Result<ArrayRef> {
    let (seeds, shards, rows) = (args.float8(1)?, args.int8(2)?, args.int8(3)?);
    if seeds.null_count() > 0 {
        return Err(Error::new(
            SqlState::INVALID_TABLESAMPLE_REPEAT,
            "TABLESAMPLE REPEATABLE parameter cannot be null",
        ));
    }
    kept(args, |at| {
        let place = [shards.value(at).to_le_bytes(), rows.value(at).to_le_bytes()];
        xxh3_64_with_seed(place.as_flattened(), seeds.value(at).to_bits()) as u32
    })
}

/// `draw` gives a uniformly distributed number for a row.
fn kept(args: &Args<'_>, draw: impl Fn(usize) -> u32) -> Result<ArrayRef> {
    let invalid = |message| Err(Error::new(SqlState::INVALID_TABLESAMPLE_ARGUMENT, message));
    let is_kept = |(at, percent): (usize, Option<f64>)| match percent {
        Some(percent @ 0.0..=100.0) => Ok(Some(f64::from(draw(at)) < percent / 100.0 * 2_f64.powi(32))),
        Some(_) => invalid("sample percentage must be between 0 and 100"),
        None => invalid("TABLESAMPLE parameter cannot be null"),
    };
    Ok(Arc::new(args.float8(0)?.iter().enumerate().map(is_kept).collect::<Result<BooleanArray>>()?))
}
