//! `width_bucket(value, thresholds)` for values of any type that has an order.

use crate::ordering::comparable;
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, make_comparator};
use arrow::compute::SortOptions;
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::without_modifier;
use std::sync::Arc;

pub(crate) fn function() -> Function {
    Function::new("width_bucket_array", Volatility::Immutable, SqlType::Int4, buckets).keeping_constants()
}

fn buckets(args: &Args<'_>) -> Result<ArrayRef> {
    let ty = without_modifier(args.ty(0));
    let values = comparable(args.cast(0, &ty)?, &ty)?;
    let lists = args.cast(1, &SqlType::Array(Box::new(ty.clone())))?;
    let lists = lists.as_list::<i32>();
    let thresholds = comparable(lists.values().clone(), &ty)?;
    let compare = make_comparator(&values, &thresholds, SortOptions::default())?;
    let bucket = |row: usize| {
        let [value, list] = [0, 1].map(|arg| if args.is_constant(arg) { 0 } else { row });
        if values.is_null(value) || lists.is_null(list) {
            return Ok(None);
        }
        let [first, end] = [list, list + 1].map(|at| lists.value_offsets()[at] as usize);
        if thresholds.nulls().is_some_and(|nulls| nulls.slice(first, end - first).null_count() > 0) {
            let message = "thresholds array must not contain NULLs";
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        // These are the steps of PostgreSQL's binary search, so thresholds that are out of order give the same answer.
        let (mut low, mut high) = (first, end);
        while low < high {
            let middle = low.midpoint(high);
            if compare(value, middle).is_lt() { high = middle } else { low = middle + 1 }
        }
        Ok(i32::try_from(low - first).ok())
    };
    Ok(Arc::new((0..args.rows()).map(bucket).collect::<Result<Int32Array>>()?))
}
