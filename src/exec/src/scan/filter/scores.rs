//! Finds the condition of a filter that BM25 indexes can answer, such as `title <@> $1 < 0 OR body <@> $1 < -2`.

use super::{ExprFilter, Narrow, passes};
use crate::bm25::Score;
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::short_circuit::{may_fail_on_ordinary_values, with_plain_logic};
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
        let exact = |(at, it): (usize, &Transformed<Expression>)| {
            Some((at, sides(&it.data, it.transformed, layout)?))
        };
        let any_of = match plain.iter().enumerate().find_map(exact) {
            Some((at, exact)) => {
                conditions.remove(at);
                exact
            }
            None => plain.iter().find_map(|condition| on_several_scores(&condition.data, layout))?,
        };
        let ids: Vec<_> = self.of.columns.iter().copied().map(Some).collect();
        let rest = conjunction_opt(conditions).map(|rest| Narrow::new(&rest, &self.of.schema, &ids));
        let rest =
            rest.transpose().ok()?.map(|rest| Arc::new(ExprFilter::of(rest, None)) as Arc<dyn RowFilter>);
        Some(ScoreFilter { any_of, rest })
    }
}

/// The sides of an OR, if an index can answer each of them. If the OR `was_lazy`, one side may protect another from a failure.
fn sides(condition: &Expression, was_lazy: bool, layout: &TableLayout) -> Option<Vec<ScoreCondition>> {
    if let Some(either) = condition.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::Or) {
        let [left, right] = [either.left(), either.right()].map(|side| sides(side, was_lazy, layout));
        return Some(left?.into_iter().chain(right?).collect());
    }
    let OverScores { condition, scores } = OverScores::of(condition)?;
    let schema = Schema::new(vec![Field::new("score", DataType::Float64, true)]);
    let [score] = scores.as_slice() else { return None };
    if was_lazy && may_fail_on_ordinary_values(&condition, &schema) {
        return None;
    }
    let test = move |scores| evaluate(&condition, vec![scores]);
    Some(vec![answered(score, Box::new(test), layout)?])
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
