//! Finds the condition of a filter that BM25 indexes can answer, such as `title <@> $1 < 0 OR body <@> $1 < -2`.

use super::{ExprFilter, Narrow, passes};
use crate::bm25::Score;
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use arrow::array::{ArrayRef, BooleanArray, Float64Array};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt, split_conjunction};
use quiver_base::Result;
use quiver_storage::{RowFilter, ScoreCondition, ScoreFilter, TableLayout};
use quiver_types::from_datafusion;
use std::sync::Arc;

impl ExprFilter {
    pub(super) fn split_at_scores(&self, layout: &TableLayout) -> Option<ScoreFilter> {
        // The other conditions of a policy must not be evaluated in another order.
        if layout.text_indexes.is_empty() || self.volatile || self.of.is_fenced {
            return None;
        }
        let mut conditions: Vec<Expression> =
            split_conjunction(&self.of.predicate).into_iter().cloned().collect();
        let (at, any_of) =
            conditions.iter().enumerate().find_map(|(at, it)| Some((at, sides(it, layout)?)))?;
        conditions.remove(at);
        let ids: Vec<_> = self.of.columns.iter().copied().map(Some).collect();
        let rest = conjunction_opt(conditions).map(|rest| Narrow::new(&rest, &self.of.schema, &ids));
        let rest =
            rest.transpose().ok()?.map(|rest| Arc::new(ExprFilter::of(rest, None)) as Arc<dyn RowFilter>);
        Some(ScoreFilter { any_of, rest })
    }
}

/// The sides of an OR, if an index can answer each of them.
fn sides(condition: &Expression, layout: &TableLayout) -> Option<Vec<ScoreCondition>> {
    let Some(either) = condition.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::Or) else {
        return on_one_score(condition, layout).map(|side| vec![side]);
    };
    Some(sides(either.left(), layout)?.into_iter().chain(sides(either.right(), layout)?).collect())
}

/// A condition that reads nothing but one score, and that fails for the texts without a query word.
fn on_one_score(condition: &Expression, layout: &TableLayout) -> Option<ScoreCondition> {
    let (mut found, mut reads_more) = (None::<Expression>, false);
    let over_score = condition.clone().transform_down(|part| {
        if part.downcast_ref::<ScalarFunctionExpr>().is_none_or(|call| Score::of(call.fun()).is_none()) {
            reads_more |= part.is::<Column>();
            return Ok(Transformed::no(part));
        }
        reads_more |= found.replace(part.clone()).is_some_and(|other| !other.eq(&part));
        Ok(Transformed::new(Arc::new(Column::new("score", 0)) as Expression, true, TreeNodeRecursion::Jump))
    });
    let (over_score, found) = (over_score.data().ok()?, found.filter(|_| !reads_more)?);
    let call = found.downcast_ref::<ScalarFunctionExpr>()?;
    let (score, [document, query]) = (Score::of(call.fun())?, call.args()) else { return None };
    if collect_columns(document).is_empty() || !collect_columns(query).is_empty() {
        return None;
    }
    let test = move |scores: Float64Array| -> Result<BooleanArray> {
        let scores =
            RecordBatch::try_from_iter_with_nullable([("score", Arc::new(scores) as ArrayRef, true)])?;
        passes(&over_score, &scores).map_err(from_datafusion)
    };
    if test(Float64Array::from(vec![Some(0.0), None])).ok()?.true_count() > 0 {
        return None;
    }
    let query = without_rows(query).ok()?;
    let (corpus, words) = score.resolved(query.try_as_str()??).ok()?;
    layout
        .text_index(corpus.index)
        .filter(|index| index.condition.is_none() && score.is_indexed_by(index.id))?;
    let scorer = score.prepared(&corpus, words).ok()?.scorer.clone();
    Some(ScoreCondition { index: corpus.index, scorer, test: Box::new(test) })
}
