//! Finds the condition of a filter that BM25 indexes can answer, such as `title <@> $1 < 0 OR body <@> $1 < -2`.

use super::{ExprFilter, Narrow, passes};
use crate::bm25::Score;
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::short_circuit::{in_order, may_fail_on_ordinary_values, with_plain_logic};
use arrow::array::{ArrayRef, BooleanArray, Float64Array};
use arrow::datatypes::{DataType, Field, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt, split_conjunction};
use quiver_base::Result;
use quiver_storage::{RowFilter, ScoreCondition, ScoreFilter, TableLayout};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// A condition on more scores than this is left to a scan.
const SCORES_MAX: usize = 8;

type ScoreTest = Box<dyn Fn(Float64Array) -> Result<BooleanArray> + Send + Sync>;

impl ExprFilter {
    pub(super) fn split_at_scores(&self, layout: &TableLayout) -> Option<ScoreFilter> {
        // The other conditions of a policy must not be evaluated in another order.
        if layout.text_indexes.is_empty() || self.volatile || self.of.is_fenced {
            return None;
        }
        let mut conditions: Vec<Expression> =
            split_conjunction(&self.of.predicate).into_iter().cloned().collect();
        let plain = conditions.iter().map(|it| with_plain_logic(it.clone()));
        let plain = plain.collect::<DfResult<Vec<_>>>().ok()?;
        let mut split: Vec<Sides> = plain.iter().map(|it| Sides::of(it, layout)).collect();
        let filter_of = |conditions: Vec<Expression>| {
            let ids: Vec<_> = self.of.columns.iter().copied().map(Some).collect();
            let all = conjunction_opt(conditions).map(|all| Narrow::new(&all, &self.of.schema, &ids));
            Some(all.transpose().ok()?.map(|all| Arc::new(ExprFilter::of(all, None)) as Arc<dyn RowFilter>))
        };
        let exact = split.iter().position(|sides| sides.others.is_empty());
        if exact.is_none()
            && let Some(any_of) = plain.iter().find_map(|it| on_several_scores(&it.data, layout))
        {
            return Some(ScoreFilter { any_of, otherwise: None, rest: filter_of(conditions)? });
        }
        let at = exact.or_else(|| split.iter().position(|sides| !sides.answered.is_empty()))?;
        let Sides { answered, others } = split.swap_remove(at);
        let either = |left, right| Arc::new(BinaryExpr::new(left, Operator::Or, right)) as Expression;
        let mut otherwise = None;
        if let Some(others) = others.into_iter().reduce(either) {
            conditions[at] = if plain[at].transformed { in_order(others, true).ok()? } else { others };
            otherwise = filter_of(conditions.clone())?;
        }
        conditions.remove(at);
        Some(ScoreFilter { any_of: answered, otherwise, rest: filter_of(conditions)? })
    }
}

/// The sides of an OR, divided by whether an index can answer them. Any other condition has one side.
#[derive(Default)]
struct Sides {
    answered: Vec<ScoreCondition>,
    others: Vec<Expression>,
}

impl Sides {
    fn of(plain: &Transformed<Expression>, layout: &TableLayout) -> Sides {
        let (mut sides, mut waiting) = (Sides::default(), vec![&plain.data]);
        while let Some(side) = waiting.pop() {
            if let Some(either) = side.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::Or) {
                waiting.extend([either.right(), either.left()]);
            } else if let Some(answered) = on_one_score(side, plain.transformed, layout) {
                sides.answered.push(answered);
            } else {
                sides.others.push(side.clone());
            }
        }
        sides
    }
}

/// A side of an OR as a condition on its index. If the OR `was_lazy`, one side may protect another from a failure.
fn on_one_score(condition: &Expression, was_lazy: bool, layout: &TableLayout) -> Option<ScoreCondition> {
    let OverScores { condition, scores } = OverScores::of(condition)?;
    let schema = Schema::new(vec![Field::new("score", DataType::Float64, true)]);
    let [score] = scores.as_slice() else { return None };
    if was_lazy && may_fail_on_ordinary_values(&condition, &schema) {
        return None;
    }
    answered(score, Box::new(move |scores| evaluate(&condition, vec![scores])), layout)
}

/// The rows with a query word in any of the scores that a condition reads, as for `2 * (title <@> $1) + (body <@> $1) < 0`. The
/// condition must still be checked for them, because an index does not tell a NULL text from one without a match.
fn on_several_scores(condition: &Expression, layout: &TableLayout) -> Option<Vec<ScoreCondition>> {
    let all = |scores: Float64Array| Ok(BooleanArray::from(vec![true; scores.len()]));
    OverScores::of(condition)?.scores.iter().map(|score| answered(score, Box::new(all), layout)).collect()
}

/// A condition that reads nothing but scores, and that fails for the rows without any query word.
struct OverScores {
    /// Its column `i` is `scores[i]`.
    condition: Expression,
    scores: Vec<Expression>,
}

impl OverScores {
    fn of(condition: &Expression) -> Option<OverScores> {
        let (mut scores, mut reads_more) = (Vec::<Expression>::new(), false);
        let condition = condition.clone().transform_down(|part| {
            if part.downcast_ref::<ScalarFunctionExpr>().is_none_or(|call| Score::of(call.fun()).is_none()) {
                reads_more |= part.is::<Column>();
                return Ok(Transformed::no(part));
            }
            let at = scores.iter().position(|other| other.eq(&part)).unwrap_or_else(|| {
                scores.push(part);
                scores.len() - 1
            });
            Ok(Transformed::new(
                Arc::new(Column::new("score", at)) as Expression,
                true,
                TreeNodeRecursion::Jump,
            ))
        });
        let condition = condition.data().ok()?;
        if reads_more || scores.is_empty() || scores.len() > SCORES_MAX {
            return None;
        }
        // Each score of such a row is zero or NULL, so the rows of this batch are all combinations.
        let unmatched =
            |at: usize| (0..1 << scores.len()).map(|row| (row >> at & 1 == 0).then_some(0.0)).collect();
        let passes = evaluate(&condition, (0..scores.len()).map(unmatched).collect()).ok()?;
        (passes.true_count() == 0).then_some(OverScores { condition, scores })
    }
}

fn evaluate(condition: &Expression, scores: Vec<Float64Array>) -> Result<BooleanArray> {
    let columns = scores.into_iter().map(|scores| ("score", Arc::new(scores) as ArrayRef, true));
    passes(condition, &RecordBatch::try_from_iter_with_nullable(columns)?).map_err(from_datafusion)
}

/// A test of a score as a condition on its index, if that has all rows and the query is the same for all of them.
fn answered(call: &Expression, test: ScoreTest, layout: &TableLayout) -> Option<ScoreCondition> {
    let call = call.downcast_ref::<ScalarFunctionExpr>()?;
    let (score, [document, query]) = (Score::of(call.fun())?, call.args()) else { return None };
    if collect_columns(document).is_empty() || !collect_columns(query).is_empty() {
        return None;
    }
    let query = without_rows(query).ok()?;
    let (corpus, words) = score.resolved(query.try_as_str()??).ok()?;
    layout
        .text_index(corpus.index)
        .filter(|index| index.condition.is_none() && score.is_indexed_by(index.id))?;
    let scorer = score.prepared(&corpus, words).ok()?.scorer.clone();
    Some(ScoreCondition { index: corpus.index, scorer, test })
}
