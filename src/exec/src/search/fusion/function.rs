//! The window function behind `rrf`. It defines the result for any input, and runs where no search can take its place.

use crate::plan_nodes::Expression;
use arrow::array::{Array, ArrayRef, AsArray, Float64Array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Expr, LimitEffect, PartitionEvaluator, Signature, Volatility, WindowFunctionDefinition, WindowUDF,
    WindowUDFImpl, lit,
};
use quiver_base::numeric::{Fixed, Numerics};
use quiver_base::{Error, Result, SqlState, check_interrupts};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The arguments before the keys: k, the weights, the depth, and the LIMIT and OFFSET of the query.
pub(super) const PARAMETERS: usize = 5;
/// The constant k of the paper by Cormack, Clarke and Büttcher.
const DEFAULT_K: f64 = 60.0;
/// The least default depth. A graph search finds this many rows with the default `hnsw.ef_search`.
const DEFAULT_DEPTH_MIN: usize = 40;

/// The named arguments of `rrf`. A missing or NULL argument takes its default.
#[derive(Debug, Default)]
pub struct FusionOptions {
    /// A `float8`.
    pub k: Option<Expr>,
    /// A `float8[]` with an item for each key.
    pub weights: Option<Expr>,
    /// A `bigint`.
    pub depth: Option<Expr>,
}

/// The call `rrf(keys…)`, which is a window function over all rows.
pub fn rank_fusion(keys: Vec<Expr>, options: FusionOptions) -> Expr {
    let function = function(keys.iter().map(crate::bm25::is_bm25_score).collect());
    let parameters = [options.k, options.weights, options.depth, None, None];
    let args = parameters.into_iter().map(|it| it.unwrap_or(lit(ScalarValue::Null))).chain(keys).collect();
    Expr::from(WindowFunction::new(function, args))
}

/// Whether an expression is a call that [`rank_fusion`] has made.
pub fn is_rank_fusion(expr: &Expr) -> bool {
    let is_own = |function: &WindowFunctionDefinition| match function {
        WindowFunctionDefinition::WindowUDF(function) => Rrf::of(function).is_some(),
        WindowFunctionDefinition::AggregateUDF(_) => false,
    };
    matches!(expr, Expr::WindowFunction(call) if is_own(&call.fun))
}

/// A call of `rrf` with the LIMIT and OFFSET of its query, on which the default depth depends. Other expressions stay as they are.
pub fn with_fusion_limit(mut expr: Expr, limit: &Expr, offset: Option<&Expr>) -> Expr {
    if is_rank_fusion(&expr)
        && let Expr::WindowFunction(call) = &mut expr
    {
        call.params.args[3] = limit.clone();
        call.params.args[4] = offset.cloned().unwrap_or(lit(ScalarValue::Null));
    }
    expr
}

/// Records in a call of `rrf` which keys are BM25 scores, including those that a subquery or an aggregate computes.
pub(in crate::search) fn with_score_keys(mut expr: Expr, is_score: impl Fn(&Expr) -> bool) -> Expr {
    if let Expr::WindowFunction(call) = &mut expr {
        call.fun = function(call.params.args[PARAMETERS..].iter().map(is_score).collect()).into();
    }
    expr
}

fn function(are_scores: Vec<bool>) -> Arc<WindowUDF> {
    Arc::new(WindowUDF::new_from_impl(Rrf {
        are_scores,
        signature: Signature::variadic_any(Volatility::Immutable),
    }))
}

/// The checked values of the arguments before the keys.
#[derive(Clone, Debug)]
pub(super) struct Parameters {
    k: f64,
    pub(super) weights: Vec<f64>,
    /// The last rank that is added to those by other keys; `usize::MAX` if all are.
    pub(super) depth: usize,
    /// The last rank that counts at all. It is beyond the depth on a later page, whose scores must agree with those of the first.
    pub(super) reach: usize,
}

impl Parameters {
    pub(super) fn new(values: &[ScalarValue], keys: usize) -> Result<Parameters> {
        let invalid = |message: String| Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        let is_valid = |number: f64| number.is_finite() && number >= 0.0;
        let count = |at: usize| match values[at].cast_to(&DataType::Int64) {
            Ok(ScalarValue::Int64(count)) => count.map(|count| usize::try_from(count).unwrap_or(0)),
            _ => None,
        };
        let k = if let ScalarValue::Float64(Some(k)) = values[0] { k } else { DEFAULT_K };
        if !is_valid(k) {
            return invalid("k of rrf must be finite and not negative".to_owned());
        }
        let weights: Vec<f64> = match &values[1] {
            ScalarValue::List(list) if list.is_valid(0) => {
                let items = list.value(0);
                let items = items.as_primitive_opt::<Float64Type>().into_iter().flatten();
                items.map(|weight| weight.unwrap_or(f64::NAN)).collect()
            }
            _ => vec![1.0; keys],
        };
        if weights.len() != keys {
            return invalid(format!("rrf has {keys} keys but {} weights", weights.len()));
        }
        if !weights.iter().all(|weight| is_valid(*weight)) {
            return invalid("weights of rrf must be finite and not negative".to_owned());
        }
        let limit = count(3).unwrap_or(usize::MAX);
        let by_limit =
            [limit, limit.saturating_add(count(4).unwrap_or(0))].map(|it| it.max(DEFAULT_DEPTH_MIN));
        match count(2).map_or(by_limit, |depth| [depth; 2]) {
            [0, _] => invalid("depth of rrf must be greater than zero".to_owned()),
            [depth, reach] => Ok(Parameters { k, weights, depth, reach }),
        }
    }

    /// What a rank by key number `key` adds to the score of a row. Ranks begin at 1. A rank beyond the depth adds nothing, but
    /// the row's score is at least this much.
    pub(super) fn share(&self, key: usize, rank: usize) -> f64 {
        self.weights[key] / (self.k + rank as f64)
    }
}

/// What the ranks of one row amount to.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Score {
    /// The negated sum of the shares within the depth.
    within: f64,
    /// The negated best share beyond it.
    beyond: f64,
}

impl Score {
    pub(super) fn add(&mut self, parameters: &Parameters, key: usize, rank: usize) {
        let share = parameters.share(key, rank);
        match rank <= parameters.depth {
            true => self.within -= share,
            false => self.beyond = self.beyond.min(0.0 - share),
        }
    }

    pub(super) fn value(&self) -> f64 {
        self.within.min(self.beyond)
    }
}

/// The window function of one `rrf` call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Rrf {
    /// For each key, whether it is a `<@>`, by which only the texts with a query word are ranked.
    pub(super) are_scores: Vec<bool>,
    signature: Signature,
}

impl Rrf {
    pub(super) fn of(function: &WindowUDF) -> Option<&Rrf> {
        function.inner().downcast_ref()
    }

    fn scores(&self, values: &[ArrayRef], rows: usize) -> DfResult<Vec<f64>> {
        let first = values[..PARAMETERS].iter().map(|values| ScalarValue::try_from_array(values, 0));
        let parameters = Parameters::new(&first.collect::<DfResult<Vec<_>>>()?, self.are_scores.len());
        let parameters = parameters.map_err(to_datafusion)?;
        let mut scores = vec![Score::default(); rows];
        for (key, (values, is_score)) in values[PARAMETERS..].iter().zip(&self.are_scores).enumerate() {
            check_interrupts().map_err(to_datafusion)?;
            for (row, rank) in ranked_rows(values, *is_score, parameters.reach)? {
                scores[row].add(&parameters, key, rank);
            }
        }
        Ok(scores.iter().map(Score::value).collect())
    }
}

/// The rows whose rank by a key is at most `depth`, in order and with their ranks. Equal keys share a rank, as with `rank()`. NULL and
/// NaN have none, and neither has the score of a text without a query word.
pub(super) fn ranked_rows(keys: &ArrayRef, is_score: bool, depth: usize) -> DfResult<Vec<(usize, usize)>> {
    let keys = match keys.data_type().is_floating() {
        true => {
            let numbers = cast(keys, &DataType::Float64)?;
            let has_rank = |key: f64| !(key.is_nan() || is_score && key == 0.0);
            // Adding zero turns -0 into 0.
            let plain = |key: f64| has_rank(key).then_some(key + 0.0);
            Arc::new(numbers.as_primitive::<Float64Type>().unary_opt::<_, Float64Type>(plain))
        }
        false => keys.clone(),
    };
    let nulls = keys.logical_nulls();
    let mut order: Vec<usize> =
        (0..keys.len()).filter(|row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row))).collect();
    let ty = keys.data_type();
    if *ty == DataType::LargeBinary || Fixed::of(ty).is_some() || is_score && ty.is_integer() {
        let numerics = Numerics::new(keys.as_ref()).map_err(to_datafusion)?;
        order
            .retain(|row| numerics.get(*row).is_some_and(|key| !(key.is_nan() || is_score && key.is_zero())));
    }
    let keys = comparable(&[keys])?;
    order.sort_by(|a, b| keys.row(*a).cmp(&keys.row(*b)));
    let ranks = ranks(order.len(), |at| keys.row(order[at - 1]) == keys.row(order[at]));
    Ok(order.iter().copied().zip(ranks).take_while(|(_, rank)| *rank <= depth).collect())
}

/// The ranks of `count` sorted rows. `ties` tells whether a row equals the one before it.
pub(super) fn ranks(count: usize, ties: impl Fn(usize) -> bool) -> impl Iterator<Item = usize> {
    (0..count).scan(1, move |rank, at| {
        if at > 0 && !ties(at) {
            *rank = at + 1;
        }
        Some(*rank)
    })
}

/// Encodes rows as bytes that compare in the same order.
pub(super) fn comparable(columns: &[ArrayRef]) -> DfResult<Rows> {
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?.convert_columns(columns)?)
}

impl WindowUDFImpl for Rrf {
    fn name(&self) -> &str {
        "rrf"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(Field::new(args.name(), DataType::Float64, true)))
    }

    fn partition_evaluator(&self, _: PartitionEvaluatorArgs<'_>) -> DfResult<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(self.clone()))
    }

    fn limit_effect(&self, _: &[Expression]) -> LimitEffect {
        LimitEffect::Unknown
    }
}

impl PartitionEvaluator for Rrf {
    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        let scores = if rows == 0 { Vec::new() } else { self.scores(values, rows)? };
        Ok(Arc::new(Float64Array::from(scores)))
    }
}
