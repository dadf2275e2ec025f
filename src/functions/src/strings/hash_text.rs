//! `hashtext` and `hashtextextended`. Applications make keys of advisory locks and shard numbers from them, so the values are PostgreSQL's.

use crate::Function;
use arrow::array::{Int32Array, Int64Array};
use datafusion::logical_expr::Volatility::Immutable;
use quiver_base::{SqlType, hash_bytes};
use std::sync::Arc;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        Function::new("hashtext", Immutable, SqlType::Int4, |args| {
            Ok(Arc::new(
                args.text(0)?
                    .iter()
                    .map(|text| Some(hash_bytes(text?.as_bytes(), 0) as i32))
                    .collect::<Int32Array>(),
            ))
        }),
        Function::new("hashtextextended", Immutable, SqlType::Int8, |args| {
            let (texts, seeds) = (args.text(0)?, args.int8(1)?);
            let hashes = texts
                .iter()
                .zip(&seeds)
                .map(|(text, seed)| Some(hash_bytes(text?.as_bytes(), seed? as u64) as i64));
            Ok(Arc::new(hashes.collect::<Int64Array>()))
        }),
    ]
}
