//! Reciprocal rank fusion. `rrf(key, …)` is a window function, and a sort by it with a limit, or a bound on it, needs only the first
//! rows by each key.
//!
//! | file | job |
//! |---|---|
//! | `function.rs` | the window function, and its parameters |
//! | `searches.rs` | replaces the function if each key is a search of one table |
//! | `candidates.rs` | replaces it for other inputs, with the first rows by each key |
//! | `keys.rs` | the keys of that operator, which an ordered index may serve |
//! | `first_rows.rs` | tells the scans below that operator which rows it needs |

mod candidates;
mod first_rows;
mod function;
mod keys;
mod searches;

pub(crate) use candidates::FusionCandidatesExec;
pub(crate) use first_rows::FirstRowsOfFusion;
pub(super) use function::with_score_keys;
pub use function::{FusionOptions, is_rank_fusion, rank_fusion, with_fusion_limit};
pub(super) use searches::{Fusion, Sums, fill};

use super::pattern::{NearestOrder, Pipeline, is_constant, under_order};
use super::ranking::Ranking;
use super::shards::Wanted;
use super::{Goal, SearchExec, branches};
use crate::expressions::columns::{Output, outputs_of, substitute};
use crate::expressions::resolve::{Unknowns, without_rows};
use crate::operators::rounds::is_repeatable;
use crate::plan_nodes::{Expression, Plan, windows_of};
use arrow::compute::SortOptions;
use arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{Column, Literal, lit};
use datafusion::physical_expr::utils::{collect_columns, conjunction_opt, split_conjunction};
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::windows::{WindowAggExec, WindowUDFExpr};
use function::{PARAMETERS, Parameters, Rrf};
use keys::Key;
use std::sync::Arc;

const ASCENDING: SortOptions = SortOptions { descending: false, nulls_first: false };

/// A plan whose rows include the first k of `plan` by `key`; `None` unless the key is a call of `rrf` that searches can serve.
pub(super) fn fused(plan: &Plan, key: &Expression, goal: Goal) -> Result<Option<Plan>> {
    Call::sorted_by(plan, key, goal)?.map_or(Ok(None), |call| call.searched(goal.wanted, lit(true)))
}

/// For a key that [`fused`] serves, a plan of all rows that needs no window, and a plan of the rows that have a rank.
pub(super) fn all_and_ranked(plan: &Plan, key: &Expression, goal: Goal) -> Result<[Option<Plan>; 2]> {
    let Some(call) = Call::sorted_by(plan, key, goal)? else { return Ok([None, None]) };
    let wanted = Wanted::first(usize::MAX, false);
    Ok([call.as_one_search(wanted, lit(true))?, call.searched(wanted, lit(false))?])
}

/// Whether a key follows the result of `rrf`, which the plan computes with only projections above it.
pub(super) fn is_fused_score(plan: &Plan, key: &Expression) -> Result<bool> {
    let Some(call) = Call::of(plan) else { return Ok(false) };
    let key = call.over_window(key)?;
    Ok(under_order(&key, false).0.downcast_ref().is_some_and(|it| call.is_score(it)))
}

/// A BM25 score over the input of a window, if `key` follows a fusion of that score with other searches of the same table.
pub(super) fn searched_score(window: &Plan, key: &Expression) -> Result<Option<Expression>> {
    let Some(call) = Call::of(window) else { return Ok(None) };
    let Some((score, _)) = call.keys.iter().find(|(_, is_score)| *is_score) else { return Ok(None) };
    let is_searched = is_fused_score(window, key)?
        && call.as_one_search(Wanted::first(usize::MAX, false), lit(true))?.is_some();
    Ok(is_searched.then(|| score.clone()))
}

/// The input of a filter on the result of `rrf`. It has only the rows with a rank if the filter rejects the score of the others.
pub(super) fn within_bound(filter: &FilterExec) -> Result<Option<Plan>> {
    let Some(call) = Call::of(filter.input()) else { return Ok(None) };
    let mut at_zero = Vec::new();
    for condition in split_conjunction(filter.predicate()) {
        let condition = call.over_window(condition)?;
        let columns = collect_columns(&condition);
        if columns.len() == 1 && columns.iter().all(|it| call.is_score(it)) && !is_volatile(&condition) {
            let zeros = vec![(lit(0.0), String::new()); call.window.schema().fields().len()];
            at_zero.push(substitute(condition, &zeros)?);
        }
    }
    conjunction_opt(at_zero).map_or(Ok(None), |it| call.searched(Wanted::first(usize::MAX, false), it))
}

/// Whether an operator finds the rows of a fusion by searches.
pub(super) fn searches_for_fusion(plan: &Plan) -> bool {
    plan.is::<FusionCandidatesExec>() || plan.downcast_ref().is_some_and(SearchExec::is_fusion)
}

/// Whether the rows without a rank are wanted. A condition that fails on their score is left to fail on these rows.
fn wants_unranked(condition: &Expression) -> bool {
    without_rows(condition).map_or(true, |value| value == ScalarValue::from(true))
}

fn as_fusion(call: &Arc<dyn WindowExpr>) -> Option<&Rrf> {
    let function = call.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr();
    Rrf::of(function.as_any().downcast_ref::<WindowUDFExpr>()?.fun())
}

/// Whether an operator is a window with a call of `rrf`.
pub(super) fn computes_fusion(plan: &Plan) -> bool {
    windows_of(plan).is_some_and(|calls| calls.iter().any(|call| as_fusion(call).is_some()))
}

/// Whether a key is the constant NULL, as the distance from a NULL vector is.
fn is_null(key: &Expression) -> bool {
    key.downcast_ref::<Literal>().is_some_and(|constant| constant.value().is_null())
}

/// A call of `rrf` in a plan.
struct Call<'a> {
    top: &'a Plan,
    /// The projections from the top down to the window.
    projections: Vec<(&'a Plan, Vec<Output>)>,
    window: &'a Plan,
    input: &'a Plan,
    parameters: Vec<Expression>,
    /// Each key over `input`, and whether it is a `<@>`.
    keys: Vec<(Expression, bool)>,
}

impl<'a> Call<'a> {
    /// The call that a plan computes, perhaps below projections.
    fn of(top: &'a Plan) -> Option<Call<'a>> {
        let (mut plan, mut above) = (top, Vec::new());
        while let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            above.push((plan, projection));
            plan = projection.input();
        }
        let window = plan.downcast_ref::<WindowAggExec>()?;
        let [call] = window.window_expr() else { return None };
        let function = as_fusion(call)?;
        let projections: Vec<_> = above.into_iter().map(|(plan, it)| (plan, outputs_of(it))).collect();
        let mut parameters = call.expressions();
        let keys = parameters.split_off(PARAMETERS).into_iter().zip(function.are_scores.clone()).collect();
        Some(Call { top, projections, window: plan, input: window.input(), parameters, keys })
    }

    /// The call whose best rows a sort key puts first.
    fn sorted_by(plan: &'a Plan, key: &Expression, goal: Goal) -> Result<Option<Call<'a>>> {
        let Some(call) = Call::of(plan) else { return Ok(None) };
        let key = call.over_window(key)?;
        let (key, descending) = under_order(&key, goal.options.descending);
        Ok((!descending && key.downcast_ref().is_some_and(|it| call.is_score(it))).then_some(call))
    }

    /// An expression over the top's columns as one over the window's.
    fn over_window(&self, expr: &Expression) -> Result<Expression> {
        self.projections.iter().try_fold(expr.clone(), |expr, (_, outputs)| substitute(expr, outputs))
    }

    fn is_score(&self, column: &Column) -> bool {
        column.index() == self.input.schema().fields().len()
    }

    /// A plan with the wanted rows of the top. It has rows without a rank only if `wants_all`, which reads no column, is true.
    fn searched(&self, wanted: Wanted, wants_all: Expression) -> Result<Option<Plan>> {
        let parameters = self.known_parameters();
        // With an unlimited depth every row has a rank, so searches would save nothing.
        if parameters.as_ref().is_some_and(|it| it.depth == usize::MAX) || !is_repeatable(self.window) {
            return Ok(None);
        }
        match (self.as_one_search(wanted, wants_all.clone())?, parameters) {
            (Some(search), _) => Ok(Some(search)),
            (None, Some(parameters)) => self.over_candidates(parameters, wanted, wants_all),
            (None, None) => Ok(None),
        }
    }

    /// The parameters, if they are valid and the same in every execution.
    fn known_parameters(&self) -> Option<Parameters> {
        let value = |expr: &Expression| {
            (is_constant(expr) && !Unknowns::of(expr).ok()?.any()).then(|| without_rows(expr).ok())?
        };
        let values = self.parameters.iter().map(value).collect::<Option<Vec<_>>>()?;
        Parameters::new(&values, self.keys.len()).ok()
    }

    /// One operator in the place of the top, if the input is one table and each key is a search.
    fn as_one_search(&self, wanted: Wanted, wants_all: Expression) -> Result<Option<Plan>> {
        let Some(mut pipeline) = Pipeline::below(self.input)? else { return Ok(None) };
        let over_table = |expr: &Expression| pipeline.over_table(expr.clone());
        let parameters = self.parameters.iter().map(over_table).collect::<Result<Vec<_>>>()?;
        let mut rankings = Vec::with_capacity(self.keys.len());
        for (key, is_score) in &self.keys {
            let key = over_table(key)?;
            if is_null(&key) {
                rankings.push(None);
                continue;
            }
            let Some(order) = NearestOrder::of(&key, false) else { return Ok(None) };
            let Some(ranking) = pipeline.ranking(order, *is_score)? else { return Ok(None) };
            rankings.push(Some(ranking.1));
        }
        if !parameters.iter().all(is_constant) {
            return Ok(None);
        }
        pipeline.outputs.push((super::shards::score_column(&pipeline.scan.table_schema), "rrf".to_owned()));
        for (_, outputs) in self.projections.iter().rev() {
            let Some(projected) = pipeline.projected(outputs)? else { return Ok(None) };
            pipeline = projected;
        }
        let ranking = Ranking::Fusion(Fusion { rankings, parameters, wants_all });
        let goal = Goal { options: ASCENDING, wanted, matches_only: false };
        Ok(Some(Arc::new(goal.planned(pipeline, ranking, None, self.top.schema())?)))
    }

    /// The projections over the rows that have a rank.
    fn over_candidates(
        &self,
        parameters: Parameters,
        wanted: Wanted,
        wants_all: Expression,
    ) -> Result<Option<Plan>> {
        let schema = self.input.schema();
        let fields: Vec<_> =
            schema.fields().iter().map(|it| SortField::new(it.data_type().clone())).collect();
        if fields.is_empty() || !RowConverter::supports_fields(&fields) {
            return Ok(None);
        }
        // A key without weight adds nothing to any score.
        let keys = self.keys.iter().cloned().enumerate().map(|(number, (expr, is_score))| Key {
            number,
            expr,
            is_score,
            outputs: None,
        });
        let mut keys: Vec<Key> =
            keys.filter(|key| parameters.weights[key.number] > 0.0 && !is_null(&key.expr)).collect();
        let (mut inputs, mut has_search) = (Vec::new(), false);
        for key in &mut keys {
            let wanted = Wanted::paged(parameters.reach, parameters.depth, true);
            let searched = branches::searched(
                self.input,
                &key.expr,
                Goal { options: ASCENDING, wanted, matches_only: key.is_score },
            )?;
            has_search |= searched.is_some();
            // The copies of an operator must not share its state.
            inputs.push(searched.map_or_else(|| reset_plan_states(key.below_projections(self.input)?), Ok)?);
        }
        if !has_search {
            return Ok(None);
        }
        inputs.push(self.input.clone());
        let candidates =
            FusionCandidatesExec::new(inputs, keys, parameters, wanted.k, wants_all, self.window.schema());
        let (candidates, mut above): (Plan, _) =
            (Arc::new(candidates), self.projections.iter().rev().map(|(plan, _)| *plan));
        above
            .try_fold(candidates, |input, plan| replace_children_if_necessary(plan.clone(), vec![input]))
            .map(Some)
    }
}
