//! Ranks rows by a weighted sum of BM25 scores, as in `2 * (title <@> $1) + (body <@> $1)`. Each index supplies the scores of all
//! its matches, so no text is parsed.

use super::WordRanking;
use crate::plan_nodes::{Expression, Plan};
use crate::search::Goal;
use crate::search::exec::SearchExec;
use crate::search::fusion::{Sums, fill};
use crate::search::hits::Hits;
use crate::search::pattern::{NearestOrder, Pipeline, number, operands, under_order};
use crate::search::ranking::Ranking;
use crate::search::run::Execution;
use crate::search::shards::Wanted;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{CaseExpr, IsNotNullExpr, NegativeExpr};
use quiver_base::Result;

/// The scores with their weights, which are positive.
#[derive(Clone, Debug)]
pub(in crate::search) struct WeightedWords(pub(in crate::search) Vec<(f64, WordRanking)>);

impl WeightedWords {
    /// The search for the rows of `plan`, which `pipeline` describes. It counts a NULL text as one without a query word, so the
    /// caller must reject the rows whose key is NULL. Returns `None` if the key is no such sum.
    pub(in crate::search) fn search(
        pipeline: Pipeline,
        plan: &Plan,
        key: &Expression,
        goal: Goal,
    ) -> DfResult<Option<SearchExec>> {
        let key = pipeline.over_table(key.clone())?;
        let (sum, descending) = under_order(&key, goal.options.descending);
        let (mut terms, mut rankings) = (Vec::new(), Vec::new());
        if goal.options.nulls_first
            || add_terms(sum, if descending { -1.0 } else { 1.0 }, &mut terms).is_none()
        {
            return Ok(None);
        }
        for (weight, order) in terms {
            let Some((_, Ranking::Words(words))) = pipeline.ranking(order, true)? else { return Ok(None) };
            rankings.push((weight, words));
        }
        goal.planned(pipeline, Ranking::WeightedWords(WeightedWords(rankings)), None, plan.schema()).map(Some)
    }

    /// The best rows, each with its sum as its distance.
    pub(in crate::search) fn hits(&self, run: &Execution<'_>, wanted: Wanted) -> Result<Hits> {
        let mut sums = Sums::default();
        for (weight, words) in &self.0 {
            let matches = words.hits(run, Wanted::first(usize::MAX, false))?.unwrap_or_default();
            run.reserve(matches.len())?;
            sums.add(&matches, (0..matches.len()).map(|at| weight * matches.distance(at).unwrap_or(0.0)));
        }
        fill(sums.into_hits(), run, wanted)
    }
}

/// Adds the scores of a sum. Returns `None` if it has anything else, or a weight that is not positive.
fn add_terms(sum: &Expression, weight: f64, terms: &mut Vec<(f64, NearestOrder)>) -> Option<()> {
    if let Some(negative) = sum.downcast_ref::<NegativeExpr>() {
        return add_terms(negative.arg(), -weight, terms);
    }
    // This is what `coalesce(score, 0)` has become.
    if let Some(case) = sum.downcast_ref::<CaseExpr>() {
        let [(when, then)] = case.when_then_expr() else { return None };
        let is_coalesce =
            when.downcast_ref::<IsNotNullExpr>()?.arg().eq(then) && number(case.else_expr()?)? == 0.0;
        // One NULL text makes a sum of several scores zero, whereas the search would still count the row's other texts.
        let before = terms.len();
        add_terms(then, weight, terms)?;
        return (is_coalesce && terms.len() == before + 1).then_some(());
    }
    let Some((op, left, right)) = operands(sum) else {
        let order = NearestOrder::of_call(sum, false).filter(|order| order.is_score() && weight > 0.0)?;
        terms.push((weight, order));
        return Some(());
    };
    match (op, number(left), number(right)) {
        (Operator::Plus, None, None) => add_terms(left, weight, terms).and(add_terms(right, weight, terms)),
        (Operator::Minus, None, None) => add_terms(left, weight, terms).and(add_terms(right, -weight, terms)),
        (Operator::Multiply, Some(factor), None) => add_terms(right, weight * factor, terms),
        (Operator::Multiply, None, Some(factor)) => add_terms(left, weight * factor, terms),
        (Operator::Divide, None, Some(divisor)) if divisor != 0.0 => add_terms(left, weight / divisor, terms),
        _ => None,
    }
}
