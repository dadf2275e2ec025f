//! Traces the keys of a sort down through unnests and lateral joins, to the rows whose order gives the items theirs.
//!
//! The keys may read only the columns of those rows, with one exception. The analyser states the order of a select list with
//! set-returning functions by the query's keys, the number of the row and the position of the item. An unnest returns the items of a row
//! by position, so that key can be dropped if the number leaves no two rows tied.

use crate::expressions::columns::{outputs_of, shifted, substitute};
use crate::expressions::effects::calls;
use crate::expressions::has_items::HasItems;
use crate::operators::apply::LateralApplyExec;
use crate::operators::rounds::{Step, may_vary};
use crate::plan_nodes::{Expression, Plan, Role, has_expression, role, windows_of};
use crate::spill::long_lists::list_columns;
use crate::spill::long_lists::series::SeriesColumns;
use crate::windows::own_function;
use arrow::compute::SortOptions;
use datafusion::common::NullHandling;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use quiver_functions::{Effect, Fails, Properties, Series};
use std::sync::Arc;

/// The operators between a sort and the input of the lowest expansion below it. Each of them keeps the order of its input.
pub(super) struct Path<'a> {
    /// The operators from the top down, without those that move rows between partitions.
    steps: Vec<Step<'a>>,
    pub(super) rows: &'a Plan,
    /// The keys over `rows`.
    pub(super) keys: Vec<Expression>,
    /// Whether the sort is that of a select list with set-returning functions. The last key is then the number of the row.
    pub(super) is_numbered: bool,
    /// The condition over `rows` under which a row has items in the result, if it is known.
    pub(super) has_items: Option<Expression>,
}

impl<'a> Path<'a> {
    /// Returns `None` if a plan has no expansion, or if a sort below it could change the result.
    pub(super) fn of(
        plan: &'a Plan,
        keys: &[Expression],
        options: &[SortOptions],
    ) -> Result<Option<Path<'a>>> {
        let mut path =
            Path { steps: Vec::new(), rows: plan, keys: keys.to_vec(), is_numbered: false, has_items: None };
        let mut is_below_unnest = false;
        // The projections that make the lists stay with their unnest, which takes a series from them in pieces.
        while leads_to_expansion(path.rows)
            || is_below_unnest && (role(path.rows) == Role::Projects || is_exchange(path.rows))
        {
            if is_expansion(path.rows) {
                is_below_unnest = path.rows.is::<UnnestExec>();
            }
            if !path.descend(options)? {
                return Ok(None);
            }
        }
        if path.is_numbered {
            let Some(number) = path.keys.iter().position(|key| is_row_number(key, path.rows)) else {
                return Ok(None);
            };
            path.keys.truncate(number + 1);
        }
        Ok(path.is_safe().then_some(path))
    }

    /// Adds the top operator of `rows` to the path. Returns whether the keys can pass it.
    fn descend(&mut self, options: &[SortOptions]) -> Result<bool> {
        let plan = self.rows;
        if is_exchange(plan) {
            self.rows = plan.children()[0];
            return Ok(true);
        }
        let Some(step) = step_of(plan, &self.keys)? else { return Ok(false) };
        let unnest = plan.downcast_ref::<UnnestExec>();
        // The step's keys end before the first one that reads an item.
        match self.keys.iter().zip(options).nth(step.keys.len()) {
            Some((key, direction))
                if !direction.descending && unnest.is_some_and(|it| is_position(key, it)) =>
            {
                self.is_numbered = true;
            }
            Some(_) => return Ok(false),
            // The items of this expansion tie, so those that are made of them would have to be merged by position.
            None if self.is_numbered && is_expansion(plan) => return Ok(false),
            None => {}
        }
        self.has_items = match plan.downcast_ref::<ProjectionExec>().map(outputs_of) {
            Some(outputs) => self.has_items.take().map(|it| substitute(it, &outputs)).transpose()?,
            None => unnest.filter(|_| self.steps.iter().all(|above| above.keeps_rows)).and_then(has_items),
        };
        self.rows = step.input();
        self.keys.clone_from(&step.keys);
        self.steps.push(step);
        Ok(true)
    }

    /// Whether the keys may be computed for all rows, and the operators may see fewer rows in another order. PostgreSQL does both
    /// for the select list of a sorted query, but makes the calls of a subquery or a join before it sorts.
    fn is_safe(&self) -> bool {
        if self.is_numbered && !self.any(|it| it.is::<LateralApplyExec>()) && !self.has_filter() {
            !self.keys.iter().any(is_volatile)
        } else {
            !self.steps.is_empty() && !self.has_effects() && self.keys.iter().all(never_fails)
        }
    }

    fn any(&self, test: impl Fn(&Plan) -> bool) -> bool {
        self.steps.iter().any(|step| test(step.plan))
    }

    /// Whether an operator generates a series on demand.
    pub(super) fn has_series(&self) -> bool {
        self.any(|plan| {
            plan.downcast_ref::<UnnestExec>().and_then(SeriesColumns::of).is_some()
                || plan
                    .downcast_ref::<LateralApplyExec>()
                    .is_some_and(|it| it.is_join() && streams_series(it.inner()))
        })
    }

    /// Whether an operator makes calls whose number and order can be observed.
    pub(super) fn has_effects(&self) -> bool {
        self.any(|plan| {
            plan.downcast_ref::<LateralApplyExec>().is_some_and(LateralApplyExec::has_effects)
                || has_expression(plan, |expr| calls(expr, Effect::Changes) && may_vary(expr))
        })
    }

    /// Whether an operator rejects items.
    pub(super) fn has_filter(&self) -> bool {
        self.any(|plan| {
            role(plan) == Role::Filters
                || plan.downcast_ref::<LateralApplyExec>().is_some_and(|it| tests_items(it.inner()))
        })
    }

    /// The operators over another plan for their rows.
    pub(super) fn over(&self, rows: Plan) -> Result<Plan> {
        self.steps.iter().rev().try_fold(rows, |input, step| step.over(input))
    }
}

/// Whether a key may be computed for a row without items. Even an overflow would be a new error, and could reveal a row that a view hides.
fn never_fails(key: &Expression) -> bool {
    let is_safe = match key.downcast_ref::<ScalarFunctionExpr>() {
        Some(call) => matches!(Properties::of(call.fun()).fails, Fails::Never) && !is_volatile(key),
        None => key.is::<Column>() || key.is::<Literal>(),
    };
    is_safe && key.children().into_iter().all(never_fails)
}

/// Whether an operator may make several rows of each row of its input.
pub(super) fn is_expansion(plan: &Plan) -> bool {
    plan.is::<UnnestExec>() || plan.downcast_ref::<LateralApplyExec>().is_some_and(LateralApplyExec::is_join)
}

/// Whether an operator only moves rows between partitions.
pub(super) fn is_exchange(plan: &Plan) -> bool {
    (plan.is::<CoalescePartitionsExec>() || plan.is::<RepartitionExec>()) && plan.fetch().is_none()
}

fn leads_to_expansion(plan: &Plan) -> bool {
    let is_rowwise = matches!(role(plan), Role::Projects | Role::Filters) || plan.is::<LateralApplyExec>();
    is_expansion(plan)
        || (is_rowwise && plan.fetch().is_none() || is_exchange(plan))
            && leads_to_expansion(plan.children()[0])
}

/// As [`Step::of`], also for a filter that has taken over a projection.
fn step_of<'a>(plan: &'a Plan, keys: &[Expression]) -> Result<Option<Step<'a>>> {
    let Some(kept) = plan.downcast_ref::<FilterExec>().and_then(|it| it.projection().as_ref()) else {
        return Step::of(plan, keys);
    };
    let keys = keys.iter().map(|key| shifted(key, |at| kept[at])).collect::<Result<Vec<_>>>()?;
    Ok(Some(Step { plan, side: 0, keys, keeps_rows: false }))
}

/// Whether a lateral query calls `generate_series`, and may return its first rows before the series has ended.
fn streams_series(query: &LogicalPlan) -> bool {
    let is_call = |part: &Expr| matches!(part, Expr::ScalarFunction(call) if Series::is_function(&call.func));
    let has_call = |expr: &Expr| expr.exists(|part| Ok(is_call(part))).unwrap_or(false);
    !matches!(query, LogicalPlan::Aggregate(_) | LogicalPlan::Sort(_))
        && (query.expressions().iter().any(has_call) || query.inputs().into_iter().any(streams_series))
}

/// Whether a lateral query has a condition above a set-returning function.
fn tests_items(query: &LogicalPlan) -> bool {
    let has_unnest = |rows: &LogicalPlan| rows.exists(|it| Ok(matches!(it, LogicalPlan::Unnest(_))));
    let is_test = |node: &LogicalPlan| Ok(matches!(node, LogicalPlan::Filter(_)) && has_unnest(node)?);
    query.exists(is_test).unwrap_or(false)
}

/// The condition over the input of an unnest under which it makes any rows.
fn has_items(unnest: &UnnestExec) -> Option<Expression> {
    let schema = unnest.input().schema();
    let column = |at: usize| Arc::new(Column::new(schema.field(at).name(), at)) as Expression;
    let lists: Vec<Expression> =
        list_columns(unnest)?.into_iter().map(column).filter(|it| !is_ordinals(it, unnest.input())).collect();
    let is_known = unnest.options().null_handling == NullHandling::Drop && !lists.is_empty();
    is_known.then(|| Arc::new(HasItems(lists)) as Expression)
}

/// Whether a key over an unnest numbers the items of each row.
fn is_position(key: &Expression, unnest: &UnnestExec) -> bool {
    let is_list = |column: &Column| list_columns(unnest).is_some_and(|lists| lists.contains(&column.index()));
    key.downcast_ref::<Column>().is_some_and(is_list) && is_ordinals(key, unnest.input())
}

/// Whether a list over a plan counts from 1 to the length of the longest list beside it.
fn is_ordinals(list: &Expression, plan: &Plan) -> bool {
    match (list.downcast_ref::<Column>(), plan.downcast_ref::<ProjectionExec>()) {
        (Some(column), Some(below)) => is_ordinals(&below.expr()[column.index()].expr, below.input()),
        _ => list.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| call.name() == "ordinals_list"),
    }
}

/// Whether a key is a `row_number()` over all rows. Such a plan has a single partition.
fn is_row_number(key: &Expression, plan: &Plan) -> bool {
    let Some(column) = key.downcast_ref::<Column>() else { return false };
    let [input] = plan.children()[..] else { return false };
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return is_row_number(&projection.expr()[column.index()].expr, input);
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let at = filter.projection().as_ref().map_or(column.index(), |kept| kept[column.index()]);
        return is_row_number(&(Arc::new(Column::new(column.name(), at)) as Expression), input);
    }
    match (windows_of(plan), column.index().checked_sub(input.schema().fields().len())) {
        (Some(windows), Some(at)) => {
            windows[at].partition_by().is_empty()
                && own_function(&windows[at]).is_some_and(|call| call.fun().name() == "row_number")
        }
        (Some(_), None) => is_row_number(key, input),
        (None, _) => false,
    }
}
