//! Ranks rows by a weighted sum of BM25 scores, as in `2 * (title <@> $1) + (body <@> $1)`. Each index supplies the scores of all
//! its matches, so no text is parsed.

use super::WordRanking;
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::{Expression, Plan};
use crate::search::Goal;
use crate::search::exec::SearchExec;
use crate::search::fusion::{Sums, fill};
use crate::search::hits::Hits;
use crate::search::pattern::{NearestOrder, Pipeline, is_constant, number, operands, under_order};
use crate::search::ranking::Ranking;
use crate::search::run::Execution;
use crate::search::shards::Wanted;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{CaseExpr, IsNotNullExpr, NegativeExpr};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use quiver_base::Result;

/// The weight of one score.
#[derive(Clone, Debug)]
pub(in crate::search) struct Weight {
    constant: f64,
    /// Further factors, which wait for a subquery. They read no column.
    pub(in crate::search) factors: Vec<Expression>,
}

impl Weight {
    fn times(&self, factor: f64) -> Weight {
        Weight { constant: self.constant * factor, ..self.clone() }
    }

    fn with_factor(&self, factor: &Expression) -> Weight {
        let mut weight = self.clone();
        weight.factors.push(factor.clone());
        weight
    }

    /// The value in this execution, if it is positive and finite. A factor that fails is left to fail in the sort key.
    fn positive(&self) -> Option<f64> {
        let mut weight = self.constant;
        for factor in &self.factors {
            let Ok(ScalarValue::Float64(Some(factor))) = without_rows(factor) else { return None };
            weight *= factor;
        }
        (weight > 0.0 && weight.is_finite()).then_some(weight)
    }
}

/// The order of a weighted sum of scores.
#[derive(Clone, Debug)]
pub(in crate::search) struct WeightedWords {
    /// The scores with their weights.
    pub(in crate::search) terms: Vec<(Weight, WordRanking)>,
    /// Whether the rows without a query word are left out.
    matches_only: bool,
}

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
        let weight = Weight { constant: if descending { -1.0 } else { 1.0 }, factors: Vec::new() };
        if goal.options.nulls_first || add_terms(sum, &weight, &mut terms).is_none() {
            return Ok(None);
        }
        for (weight, order) in terms {
            let Some((_, Ranking::Words(words))) = pipeline.ranking(order, true)? else { return Ok(None) };
            rankings.push((weight, words));
        }
        let sum = WeightedWords { terms: rankings, matches_only: goal.matches_only };
        goal.planned(pipeline, Ranking::WeightedWords(sum), None, plan.schema()).map(Some)
    }

    /// The best rows, each with its sum as its distance.
    pub(in crate::search) fn hits(&self, run: &Execution<'_>, wanted: Wanted) -> Result<Hits> {
        let weights: Option<Vec<f64>> = self.terms.iter().map(|(weight, _)| weight.positive()).collect();
        // With any other weight, the matches need not come first. Rounds without candidates leave the rows to their complete plan.
        let Some(weights) = weights else { return Ok(Hits::default()) };
        if !self.matches_only {
            return fill(self.matches(run, &weights)?, run, wanted);
        }
        let best = || -> Result<Option<Hits>> {
            let mut hits = self.matches(run, &weights)?;
            hits.keep_best_scores(wanted);
            Ok(Some(hits))
        };
        // The rounds must learn that there are no further matches, or they would go on to parse all texts.
        let hits = match &run.search.resumption {
            Some(rounds) => rounds.repeated_round(wanted.k, best)?,
            None => best()?,
        };
        Ok(hits.unwrap_or_default())
    }

    /// All rows that have a query word, in no order.
    fn matches(&self, run: &Execution<'_>, weights: &[f64]) -> Result<Hits> {
        let mut sums = Sums::default();
        for (weight, (_, words)) in weights.iter().zip(&self.terms) {
            let matches = words.hits(run, Wanted::first(usize::MAX, false))?.unwrap_or_default();
            run.reserve(matches.len())?;
            sums.add(&matches, (0..matches.len()).map(|at| weight * matches.distance(at).unwrap_or(0.0)));
        }
        Ok(sums.into_hits())
    }
}

/// Adds the scores of a sum. Returns `None` if it has anything else, or a constant weight that is not positive.
fn add_terms(sum: &Expression, weight: &Weight, terms: &mut Vec<(Weight, NearestOrder)>) -> Option<()> {
    if let Some(negative) = sum.downcast_ref::<NegativeExpr>() {
        return add_terms(negative.arg(), &weight.times(-1.0), terms);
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
        let may_be_positive = weight.constant > 0.0 || !weight.factors.is_empty();
        let order = NearestOrder::of_call(sum, false).filter(|order| order.is_score() && may_be_positive)?;
        terms.push((weight.clone(), order));
        return Some(());
    };
    match (op, number(left), number(right)) {
        (Operator::Plus, None, None) => add_terms(left, weight, terms).and(add_terms(right, weight, terms)),
        (Operator::Minus, None, None) => {
            add_terms(left, weight, terms).and(add_terms(right, &weight.times(-1.0), terms))
        }
        (Operator::Multiply, Some(factor), None) => add_terms(right, &weight.times(factor), terms),
        (Operator::Multiply, None, Some(factor)) => add_terms(left, &weight.times(factor), terms),
        (Operator::Divide, None, Some(divisor)) if divisor != 0.0 => {
            add_terms(left, &weight.times(1.0 / divisor), terms)
        }
        (Operator::Multiply, None, None) if waits_for_subquery(left) => {
            add_terms(right, &weight.with_factor(left), terms)
        }
        (Operator::Multiply, None, None) if waits_for_subquery(right) => {
            add_terms(left, &weight.with_factor(right), terms)
        }
        _ => None,
    }
}

/// Whether a value is the same for all rows, but unknown even to a plan that has the values of its parameters.
fn waits_for_subquery(value: &Expression) -> bool {
    is_constant(value) && value.exists(|part| Ok(part.is::<ScalarSubqueryExpr>())).unwrap_or(false)
}
