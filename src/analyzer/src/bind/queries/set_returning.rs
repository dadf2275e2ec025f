//! Moves the calls of set-returning functions out of expressions into plan nodes. Calls at the same level produce their rows in
//! lockstep, and shorter sets are padded with NULL. A nested call is evaluated first.

use super::windows::lift_windows;
use crate::bind::build::{
    UniqueNames, collect, columns, computed_once, contains, position_among, project, replace,
};
use crate::bind::expressions::set_returning::shared_argument;
use datafusion::common::{Column, UnnestOptions};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::builder::unnest_with_options;
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr};
use quiver_base::{Error, Result};
use quiver_functions::{Properties, exact};
use quiver_types::from_datafusion;

/// Begins the names of the columns that number the items of sets. No name in a statement is this long.
const POSITION: &str = "position of the item among those that the sets of its row have produced";

/// Whether an expression calls a set-returning function.
pub(in crate::bind) fn has_set(expr: &Expr) -> bool {
    contains(expr, |part| matches!(part, Expr::Unnest(_)))
}

/// Adds a column to the plan for each call in `exprs`, and rewrites `exprs` to read these columns.
pub(in crate::bind) fn lift_sets(plan: LogicalPlan, exprs: &mut [Expr]) -> Result<LogicalPlan> {
    lift(plan, exprs, None)
}

/// As [`lift_sets`]. Also returns sort keys that keep the items of each input row together and in their order: the number of the
/// row, and the position of the item at each level of calls.
pub(super) fn lift_sets_in_order(plan: LogicalPlan, exprs: &mut [Expr]) -> Result<(LogicalPlan, Vec<Expr>)> {
    // The query's own `row_number() OVER ()` is used if it has one. DataFusion cannot plan the same call in two windows.
    let own = Column::new_unqualified(row_number().schema_name().to_string());
    let is_numbered = plan.schema().columns().contains(&own);
    let mut keys = vec![if is_numbered { Expr::Column(own) } else { row_identity() }];
    let plan = lift(lift_windows(plan, &mut keys)?, exprs, Some(&mut keys))?;
    Ok((plan, keys))
}

/// The keys of a sort without those that [`lift_sets_in_order`] has added at their end.
pub(super) fn without_item_order(keys: &[SortExpr]) -> &[SortExpr] {
    let is_position = |key: &SortExpr| key.expr.try_as_col().is_some_and(|it| it.name.starts_with(POSITION));
    // The number of the row precedes the first position.
    keys.iter().position(is_position).map_or(keys, |at| &keys[..at.saturating_sub(1)])
}

/// `row_number() OVER ()`, marked as a number that only tells rows apart. A plan may then number just the rows that a limit
/// needs.
fn row_identity() -> Expr {
    row_number_udwf().as_ref().clone().with_aliases([Properties::ROW_IDENTITY]).call(Vec::new())
}

/// Adds a column for each volatile argument that the columns of one call share, and lets its consecutive copies read that column.
fn with_shared_arguments(
    mut plan: LogicalPlan,
    calls: &mut [Expr],
    names: &mut UniqueNames,
) -> Result<LogicalPlan> {
    let (mut last_mark, mut value, mut copies_left) = (None, Expr::default(), 0);
    for call in calls {
        let mut marks = Vec::new();
        collect(call, |part| shared_argument(part).is_some(), &mut marks);
        let Some(mark) = marks.first() else { continue };
        if (copies_left == 0 || last_mark.as_ref() != Some(mark))
            && let Some((argument, copies)) = shared_argument(mark)
        {
            (last_mark, value, copies_left) = (Some(mark.clone()), argument.clone(), copies);
            plan = computed_once(plan, &mut value, &names.claim("set argument"))?;
        }
        copies_left -= 1;
        replace(call, |part| (part == mark).then(|| value.clone()))?;
    }
    Ok(plan)
}

fn lift(
    mut plan: LogicalPlan,
    exprs: &mut [Expr],
    mut positions: Option<&mut Vec<Expr>>,
) -> Result<LogicalPlan> {
    loop {
        let mut calls = Vec::new();
        for expr in exprs.iter() {
            collect(expr, |part| matches!(part, Expr::Unnest(call) if !has_set(&call.expr)), &mut calls);
        }
        if calls.is_empty() {
            return Ok(plan);
        }
        let (mut names, mut outputs, mut lists) = (UniqueNames::beside(&plan), columns(&plan), Vec::new());
        let mut computed = calls.clone();
        plan = with_shared_arguments(plan, &mut computed, &mut names)?;
        for call in &computed {
            let Expr::Unnest(call) = call else { continue };
            let name = names.claim("set item");
            outputs.push(call.expr.as_ref().clone().alias(&name));
            lists.push(Column::new_unqualified(name));
        }
        plan = project(plan, outputs)?;
        if let Some(positions) = &mut positions {
            let ordinals =
                exact("ordinals_list").ok_or_else(|| Error::internal("ordinals_list is missing"))?;
            let mut position = ordinals.call(lists.iter().cloned().map(Expr::Column).collect());
            plan = computed_once(plan, &mut position, &names.claim(POSITION))?;
            lists.extend(position.try_as_col().cloned());
            positions.push(position);
        }
        let options = UnnestOptions::new().with_preserve_nulls(false);
        plan = unnest_with_options(plan, lists.clone(), options).map_err(from_datafusion)?;
        let mut position = position_among(&calls);
        for expr in exprs.iter_mut() {
            replace(expr, |part| position(part).map(|at| Expr::Column(lists[at].clone())))?;
        }
    }
}
