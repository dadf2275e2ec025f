//! An aggregate or a window function over a sorted subquery takes its rows in that order, as in PostgreSQL. DataFusion drops such
//! a sort, so the rows are numbered where they are sorted, and the function is ordered by the numbers.

use super::inherited_order::{is_sort_key, with_sort_keys};
use super::positions::has_lookup;
use crate::bind::build::{columns, project};
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result as DfResult;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, FetchType, Limit, LogicalPlan, LogicalPlanBuilder, Projection, SkipType,
    Sort as SortPlan, SubqueryAlias, WindowFrameUnits,
};
use quiver_base::Result;
use quiver_functions::{called, is_collected};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The column with the number of a row in its subquery's order. No name in a statement is this long.
const PLACE: &str = "number of the row in the order of the subquery that it comes from";

/// Numbers the input rows of a node if its calls depend on their order, and orders those calls by the numbers. `is_total` means
/// that the calls are aggregates over all rows.
pub(super) fn numbered_for(input: LogicalPlan, calls: &mut [Expr], is_total: bool) -> Result<LogicalPlan> {
    let is_in_order = || is_total && is_top_k(&input) && !calls.iter().any(has_lookup);
    // Rows that already have hidden keys are sorted by them later, so the numbers that keep a row's items together need no order.
    let has_keys = || input.schema().fields().iter().any(|field| is_sort_key(field.name()));
    if !calls.iter().any(wants_order) || calls.iter().any(takes_peers) || is_in_order() || has_keys() {
        return Ok(input);
    }
    let (sorted, order) = match numbered(&input).map_err(from_datafusion)? {
        Some(sorted) => {
            let place = sorted.schema().iter().find(|(_, field)| field.name() == PLACE);
            let order = place.map(|place| Expr::from(place).sort(true, false)).into_iter().collect();
            (sorted, order)
        }
        // Numbering all rows of a joined subquery would keep the join from reading only some by an index.
        None => match with_sort_keys(&input, calls)? {
            Some(carried) => carried,
            None => return Ok(input),
        },
    };
    for call in calls {
        let is_wanted = wants_order(call);
        match call {
            Expr::WindowFunction(function) => function.params.order_by.clone_from(&order),
            Expr::AggregateFunction(function) if is_wanted => function.params.order_by.clone_from(&order),
            _ => {}
        }
    }
    Ok(sorted)
}

/// The plan without the columns that [`numbered_for`] has added.
pub(super) fn without_numbers(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut kept = columns(&plan);
    kept.retain(|column| {
        column.try_as_col().is_none_or(|column| column.name != PLACE && !is_sort_key(&column.name))
    });
    project(plan, kept)
}

/// Whether an aggregate's result is in the order of its rows.
fn is_ordered(name: &str) -> bool {
    name == "first_value" || is_collected(name)
}

/// Whether a plan is a top-k sort of stored rows, which arrive as one ordered stream regardless of their consumer. A subquery
/// that reads no table may be evaluated for many outer rows in one batch.
fn is_top_k(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(Projection { input, .. })
        | LogicalPlan::SubqueryAlias(SubqueryAlias { input, .. }) => is_top_k(input),
        LogicalPlan::Limit(limit) => {
            matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(_))))
                && matches!(limit.get_skip_type(), Ok(SkipType::Literal(0)))
                && limit.input.exists(|node| Ok(matches!(node, LogicalPlan::TableScan(_)))).unwrap_or(false)
        }
        _ => false,
    }
}

fn wants_order(expr: &Expr) -> bool {
    match expr {
        Expr::AggregateFunction(function) => {
            is_ordered(function.func.name())
                && function.params.order_by.is_empty()
                && !function.params.distinct
        }
        Expr::WindowFunction(function) => {
            ["row_number", "ntile", "lag", "lead", "first_value", "last_value", "nth_value"]
                .contains(&called(function.fun.name()))
                && function.params.order_by.is_empty()
        }
        _ => false,
    }
}

/// Whether adding an order would change the result of a window without one, in which all rows are peers. All windows of one node
/// have the same order.
fn takes_peers(expr: &Expr) -> bool {
    let Expr::WindowFunction(function) = expr else { return false };
    function.params.window_frame.units != WindowFrameUnits::Rows
        || ["rank", "dense_rank", "percent_rank", "cume_dist"].contains(&called(function.fun.name()))
}

/// Adds a column of row numbers to a plan over sorted rows.
fn numbered(plan: &LogicalPlan) -> DfResult<Option<LogicalPlan>> {
    let build = |input: &LogicalPlan| -> DfResult<Option<(LogicalPlanBuilder, Expr)>> {
        let Some(input) = numbered(input)? else { return Ok(None) };
        let place = input.schema().iter().find(|(_, field)| field.name() == PLACE).map(Expr::from);
        Ok(place.map(|place| (LogicalPlanBuilder::from(input), place)))
    };
    Ok(Some(match plan {
        LogicalPlan::Sort(sort) => {
            let number = row_number()
                .order_by(quiver_exec::with_equal_zeros(sort.expr.clone(), sort.input.schema())?)
                .build()?
                .alias(PLACE);
            let input = LogicalPlanBuilder::from((*sort.input).clone()).window(vec![number])?.build()?;
            match sort.fetch {
                Some(_) => LogicalPlan::Sort(SortPlan { input: Arc::new(input), ..sort.clone() }),
                None => input,
            }
        }
        LogicalPlan::Limit(limit) => match numbered(&limit.input)? {
            Some(input) => {
                // The limit must drop the rows with the highest numbers.
                let place = input.schema().iter().find(|(_, field)| field.name() == PLACE).map(Expr::from);
                let by: Vec<Sort> = place.into_iter().map(|place| place.sort(true, false)).collect();
                let input = LogicalPlanBuilder::from(input).sort(by)?.build()?;
                LogicalPlan::Limit(Limit { input: Arc::new(input), ..limit.clone() })
            }
            None => return Ok(None),
        },
        LogicalPlan::Filter(filter) => match build(&filter.input)? {
            Some((input, _)) => input.filter(filter.predicate.clone())?.build()?,
            None => return Ok(None),
        },
        LogicalPlan::SubqueryAlias(alias) => match build(&alias.input)? {
            Some((input, _)) => input.alias(alias.alias.clone())?.build()?,
            None => return Ok(None),
        },
        LogicalPlan::Projection(projection) => match build(&projection.input)? {
            Some((input, place)) => {
                let mut exprs = projection.expr.clone();
                exprs.push(place);
                input.project(exprs)?.build()?
            }
            None => return Ok(None),
        },
        _ => return Ok(None),
    }))
}
