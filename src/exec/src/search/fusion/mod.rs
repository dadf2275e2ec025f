//! Reciprocal rank fusion. `rrf(key, …)` is a window function, and a sort by it with a limit needs only the first rows by each key.
//!
//! | file | job |
//! |---|---|
//! | `function.rs` | the window function, and its parameters |
//! | `searches.rs` | replaces the function if each key is a search of one table |
//! | `candidates.rs` | narrows the function's input otherwise |

mod candidates;
mod function;
mod searches;

pub(super) use function::with_score_keys;
pub use function::{FusionOptions, is_rank_fusion, rank_fusion, with_fusion_limit};
pub(super) use searches::{Fusion, Sums, fill};

use super::pattern::{NearestOrder, Pipeline, is_constant, under_order};
use super::ranking::Ranking;
use super::shards::Wanted;
use super::{Goal, branches};
use crate::expressions::columns::{Output, outputs_of, substitute};
use crate::expressions::resolve::{Unknowns, without_rows};
use crate::index_plans::first_rows::windows_of;
use crate::operators::rounds::{Step, has_volatile};
use crate::plan_nodes::{Expression, Plan};
use arrow::compute::SortOptions;
use arrow::row::{RowConverter, SortField};
use candidates::FusionCandidatesExec;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::windows::{WindowAggExec, WindowUDFExpr};
use function::{PARAMETERS, Parameters, Rrf};
use std::sync::Arc;

/// A plan whose rows include the first k of `plan` by `key`; `None` unless the key is a call of `rrf` that searches can serve.
pub(super) fn fused(plan: &Plan, key: &Expression, goal: Goal) -> Result<Option<Plan>> {
    let Some(call) = Call::of(plan, key, goal)? else { return fused_below(plan, key, goal) };
    let parameters = call.known_parameters();
    // Every row has a rank then.
    if parameters.as_ref().is_some_and(|it| it.depth == usize::MAX) || has_volatile(call.window) {
        return Ok(None);
    }
    match (call.as_one_search(plan, goal)?, parameters) {
        (Some(search), _) => Ok(Some(search)),
        (None, Some(parameters)) => call.over_candidates(&parameters, goal),
        (None, None) => Ok(None),
    }
}

/// Looks for the call below an operator that keeps all its rows, such as the join for a subquery in the select list.
fn fused_below(plan: &Plan, key: &Expression, goal: Goal) -> Result<Option<Plan>> {
    let Some(step) = Step::of(plan, std::slice::from_ref(key))?.filter(|step| step.keeps_rows) else {
        return Ok(None);
    };
    // The sort above decides among equal scores, and must do so alike for every page.
    let goal = Goal { wanted: goal.wanted.with_all_ties(), ..goal };
    fused(step.input(), &step.keys[0], goal)?.map(|input| step.over(input)).transpose()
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

/// A call of `rrf` that a sort orders by.
struct Call<'a> {
    /// The projections between the sort and the window, the highest first.
    projections: Vec<(&'a Plan, Vec<Output>)>,
    window: &'a Plan,
    input: &'a Plan,
    parameters: Vec<Expression>,
    /// Each key over `input`, and whether it is a `<@>`.
    keys: Vec<(Expression, bool)>,
}

impl<'a> Call<'a> {
    fn of(mut plan: &'a Plan, key: &Expression, goal: Goal) -> Result<Option<Call<'a>>> {
        let mut above = Vec::new();
        while let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            above.push((plan, projection));
            plan = projection.input();
        }
        let Some(window) = plan.downcast_ref::<WindowAggExec>() else { return Ok(None) };
        let [call] = window.window_expr() else { return Ok(None) };
        let Some(function) = as_fusion(call) else { return Ok(None) };
        let projections: Vec<_> = above.into_iter().map(|(plan, it)| (plan, outputs_of(it))).collect();
        let key = projections.iter().try_fold(key.clone(), |key, (_, outputs)| substitute(key, outputs))?;
        let (key, descending) = under_order(&key, goal.options.descending);
        let input = window.input();
        if descending || key.downcast_ref().map(Column::index) != Some(input.schema().fields().len()) {
            return Ok(None);
        }
        let mut parameters = call.expressions();
        let keys = parameters.split_off(PARAMETERS).into_iter().zip(function.are_scores.clone()).collect();
        Ok(Some(Call { projections, window: plan, input, parameters, keys }))
    }

    /// The parameters, if they are valid and the same in every execution.
    fn known_parameters(&self) -> Option<Parameters> {
        let value = |expr: &Expression| {
            (is_constant(expr) && !Unknowns::of(expr).ok()?.any()).then(|| without_rows(expr).ok())?
        };
        let values = self.parameters.iter().map(value).collect::<Option<Vec<_>>>()?;
        Parameters::new(&values, self.keys.len()).ok()
    }

    /// One operator in the place of `plan`, if the input is one table and each key is a search.
    fn as_one_search(&self, plan: &Plan, goal: Goal) -> Result<Option<Plan>> {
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
            pipeline.project(outputs)?;
        }
        let search =
            goal.planned(pipeline, Ranking::Fusion(Fusion { rankings, parameters }), None, plan.schema())?;
        Ok(Some(Arc::new(search)))
    }

    /// The window and the projections over the rows that have a rank.
    fn over_candidates(&self, parameters: &Parameters, goal: Goal) -> Result<Option<Plan>> {
        let schema = self.input.schema();
        let fields: Vec<_> =
            schema.fields().iter().map(|it| SortField::new(it.data_type().clone())).collect();
        if fields.is_empty() || !RowConverter::supports_fields(&fields) {
            return Ok(None);
        }
        // A key without weight adds nothing to any score.
        let weighted = self
            .keys
            .iter()
            .zip(&parameters.weights)
            .filter(|((key, _), weight)| **weight > 0.0 && !is_null(key));
        let keys: Vec<(Expression, bool)> = weighted.map(|(key, _)| key.clone()).collect();
        let (depth, mut inputs, mut has_search) = (parameters.reach, Vec::new(), false);
        for (key, is_score) in &keys {
            let options = SortOptions { descending: false, nulls_first: false };
            let wanted = Wanted::paged(depth, parameters.depth, true);
            let searched =
                branches::searched(self.input, key, Goal { options, wanted, matches_only: *is_score })?;
            has_search |= searched.is_some();
            // The copies of an operator must not share its state.
            inputs.push(searched.map_or_else(|| reset_plan_states(self.input.clone()), Ok)?);
        }
        if !has_search {
            return Ok(None);
        }
        inputs.push(self.input.clone());
        let candidates: Plan = Arc::new(FusionCandidatesExec::new(inputs, keys, depth, goal.wanted.k));
        let mut above =
            std::iter::once(self.window).chain(self.projections.iter().rev().map(|(plan, _)| *plan));
        above
            .try_fold(candidates, |input, plan| replace_children_if_necessary(plan.clone(), vec![input]))
            .map(Some)
    }
}
