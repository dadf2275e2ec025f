//! Compares documents with queries: the operator `@@`, `ts_rank` and `ts_rank_cd`.

use super::rows::{self, Argument};
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float32Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float32Type};
use datafusion::logical_expr::Volatility::Immutable;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_text::{Matcher, RankWeights, Vector};

type Ranking = fn(&mut Matcher, Vector<'_>, &RankWeights, i32) -> Result<f32>;

pub(super) fn functions() -> Vec<Function> {
    let ranking = |name, ranking: Ranking| {
        Function::new(name, Immutable, SqlType::Float4, move |args| rank(args, ranking)).keeping_constants()
    };
    vec![
        Function::new("ts_match_vq", Immutable, SqlType::Bool, matches).operator("@@").keeping_constants(),
        ranking("ts_rank", Matcher::rank),
        ranking("ts_rank_cd", Matcher::rank_cd),
    ]
}

fn matches(args: &Args<'_>) -> Result<ArrayRef> {
    let (vectors, queries) = (Argument::carriers(args, 0)?, Argument::carriers(args, 1)?);
    let mut last = None;
    rows::values::<BooleanArray, _>(args, |row| {
        queries.prepared(row, &mut last, |query| Matcher::new(&query))?.matches(vectors.vector(row))
    })
}

/// The arguments are `[weights,] vector, query [, normalization]`.
fn rank(args: &Args<'_>, ranking: Ranking) -> Result<ArrayRef> {
    let first = usize::from(matches!(args.ty(0), SqlType::Array(_)));
    let (vectors, queries) = (Argument::carriers(args, first)?, Argument::carriers(args, first + 1)?);
    let normalizations = (args.count() > first + 2).then(|| args.int8(first + 2)).transpose()?;
    let normalizations = normalizations.map(|values| Argument::new(args, first + 2, values));
    let (mut last, mut weights, mut weights_row) = (None, RankWeights::default(), None);
    rows::values::<Float32Array, _>(args, |row| {
        if first == 1 {
            let at = if args.is_constant(0) { 0 } else { row };
            if weights_row.replace(at) != Some(at) {
                weights = rank_weights(&args.array(0).as_list::<i32>().value(at))?;
            }
        }
        let normalization = normalizations.as_ref().map(|it| it.at(row)).map_or(0, |(all, at)| all.value(at));
        let matcher = queries.prepared(row, &mut last, |query| Matcher::new(&query))?;
        ranking(matcher, vectors.vector(row), &weights, normalization as i32)
    })
}

fn rank_weights(items: &ArrayRef) -> Result<RankWeights> {
    // An empty array has no dimensions.
    if items.is_empty() || matches!(items.data_type(), DataType::List(_)) {
        return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array of weight must be one-dimensional"));
    }
    if items.len() >= 4 && items.null_count() > 0 {
        return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array of weight must not contain nulls"));
    }
    RankWeights::new(cast(items, &DataType::Float32)?.as_primitive::<Float32Type>().values())
}
