//! Traces the key of a search through the operators that keep the best rows of each group: `DISTINCT`, `DISTINCT ON`, `min` and
//! `max` of groups, ranking windows, and any aggregate whose groups each stem from one row of the searched table.
//!
//! What such an operator computes for a row depends only on the nearer rows of its group. Over the nearest rows of a table, it
//! therefore returns the nearest rows of its whole result, and the search can look for more rows until it has enough groups.

use super::Goal;
use super::keys::are_unique;
use super::pattern::NearestOrder;
use crate::expressions::columns::{Output, same, substitute};
use crate::index_plans::first_rows::{deciding_order, is_lag, looks_back};
use crate::operators::rounds::Step;
use crate::plan_nodes::{Expression, Plan, windows_of};
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode, AggregateMode};
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;

/// An operator over groups, and the search that it needs of its input.
pub(super) struct Grouped<'a> {
    /// The operator. An aggregate has two stages, the upper of which comes first.
    stages: Vec<&'a Plan>,
    pub(super) input: &'a Plan,
    /// The sort key over `input`.
    pub(super) key: Expression,
    pub(super) goal: Goal,
    /// Whether the operator returns at least k rows when its input is the result of that search.
    pub(super) keeps_rows: bool,
}

impl<'a> Grouped<'a> {
    /// `None` if the operator is of another kind, or orders its groups' rows by something other than `key`.
    pub(super) fn of(plan: &'a Plan, key: &Expression, goal: Goal) -> Result<Option<Grouped<'a>>> {
        let [input] = plan.children()[..] else { return Ok(None) };
        let unchanged = Grouped { stages: vec![plan], input, key: key.clone(), goal, keeps_rows: true };
        if let Some(sort) = plan.downcast_ref::<SortExec>() {
            // This is the ORDER BY that a subquery has for its DISTINCT ON.
            return Ok(sort.fetch().is_none().then_some(unchanged));
        }
        if let Some(windows) = windows_of(plan) {
            let own = input.schema().fields().len();
            if !windows.iter().all(|window| looks_back(window) || is_lag(window))
                || collect_columns(key).iter().any(|it| it.index() >= own)
            {
                return Ok(None);
            }
            let mut grouped = Some(unchanged);
            for window in windows {
                let Some(so_far) = grouped else { break };
                grouped = so_far.ordered_by(window.order_by(), window.partition_by())?;
            }
            return Ok(grouped);
        }
        let Some(last) = plan.downcast_ref::<AggregateExec>() else { return Ok(None) };
        let stages = match last.mode().input_mode() {
            AggregateInputMode::Raw if *last.mode() == AggregateMode::Partial => return Ok(None),
            AggregateInputMode::Raw => vec![plan],
            AggregateInputMode::Partial => vec![plan, input],
        };
        let Some(first) = stages[stages.len() - 1].downcast_ref::<AggregateExec>() else { return Ok(None) };
        if !first.group_expr().is_single() || first.limit_options().is_some() {
            return Ok(None);
        }
        let (input, groups) = (first.input(), first.group_expr().input_exprs());
        let grouped = |key, goal| Grouped { stages, input, key, goal, keeps_rows: false };
        if collect_columns(key).iter().all(|it| it.index() < groups.len()) {
            let below = substitute(key.clone(), first.group_expr().expr())?;
            if are_unique(&groups, &below, input)? {
                return Ok(Some(grouped(below, goal)));
            }
            // All rows of a group have the same distance if that is one of the group's keys.
            let is_distance = NearestOrder::of(key, goal.options.descending).is_none();
            return Ok(deciding_order(first).filter(|_| is_distance).map(|order| match order.is_empty() {
                true => grouped(below, goal),
                false => grouped(below, Goal { wanted: goal.wanted.with_all_ties(), ..goal }),
            }));
        }
        let Some((order, best_row)) = deciding_order(first).zip(best_row(first)) else { return Ok(None) };
        grouped(substitute(key.clone(), &best_row)?, goal).ordered_by(&order, &groups)
    }

    /// Checks that `order` puts the nearest rows of each group first. `groups` are the keys that the rows of a group share.
    fn ordered_by(mut self, order: &[PhysicalSortExpr], groups: &[Expression]) -> Result<Option<Self>> {
        let Some(first) = order.iter().find(|key| !groups.iter().any(|group| same(group, &key.expr))) else {
            return Ok(None);
        };
        let descending = [self.goal.options.descending, first.options.descending];
        if !are_in_step(self.input, [self.key.clone(), first.expr.clone()], descending)? {
            return Ok(None);
        }
        // Further keys may prefer any row that is as near as the last one found.
        self.goal.wanted = self.goal.wanted.with_all_ties();
        if first.options.nulls_first != self.goal.options.nulls_first {
            // No prefix of the rows decides a result that has NULLs at one end of its groups and at the other end of its sort.
            (self.goal.options.nulls_first, self.goal.wanted.stops_at_nulls) = (true, true);
            self.keeps_rows = false;
        }
        Ok(Some(self))
    }

    /// The operator over another input.
    pub(super) fn over(&self, input: Plan) -> Result<Plan> {
        let mut stages = self.stages.iter().rev();
        stages.try_fold(input, |input, stage| replace_children_if_necessary((*stage).clone(), vec![input]))
    }
}

/// The columns of an aggregate's result as expressions over the row of each group that decides them.
fn best_row(aggregate: &AggregateExec) -> Option<Vec<Output>> {
    let calls = aggregate.aggr_expr().iter();
    let values = calls.map(|call| Some((call.expressions().first()?.clone(), call.name().to_owned())));
    aggregate.group_expr().expr().iter().cloned().map(Some).chain(values).collect()
}

/// Whether two keys put the rows of a plan in the same order, apart from NULLs.
fn are_in_step(plan: &Plan, keys: [Expression; 2], descending: [bool; 2]) -> Result<bool> {
    let orders = NearestOrder::of(&keys[0], descending[0]).zip(NearestOrder::of(&keys[1], descending[1]));
    if orders.is_some_and(|(a, b)| a.is_same(&b))
        || descending[0] == descending[1] && same(&keys[0], &keys[1])
    {
        return Ok(true);
    }
    let Some(step) = Step::of(plan, &keys)? else { return Ok(false) };
    let input = step.input();
    step.keys.try_into().map_or(Ok(false), |keys| are_in_step(input, keys, descending))
}
