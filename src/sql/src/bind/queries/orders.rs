//! What DataFusion's plans lose on the way: the order of a subquery's rows under an aggregate or a window.

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result as DfResult;
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{
    Expr, ExprFunctionExt, FetchType, Limit, LogicalPlan, LogicalPlanBuilder, Projection, SkipType,
    Sort as SortPlan, SubqueryAlias, WindowFrameUnits,
};
use quiver_base::{Error, SqlState};
use quiver_functions::{called, is_collected};
use std::sync::Arc;

/// Whether an aggregate's result is in the order of its rows.
fn is_ordered(name: &str) -> bool {
    matches!(name, "array_agg" | "first_value") || is_collected(name)
}

/// The number of a row in its subquery's order.
const PLACE: &str = "\u{1}place";

/// An aggregate or a window over a sorted subquery takes its rows in that order: they are numbered where they are sorted.
pub(in crate::bind) fn pass_on(mut plan: LogicalPlan) -> DfResult<(LogicalPlan, Option<Sort>)> {
    let (input, exprs) = match &mut plan {
        LogicalPlan::Aggregate(aggregate)
            if aggregate.group_expr.is_empty() && is_top_k(&aggregate.input) =>
        {
            return Ok((plan, None));
        }
        LogicalPlan::Aggregate(aggregate) => (&mut aggregate.input, &aggregate.aggr_expr),
        LogicalPlan::Window(window) => (&mut window.input, &window.window_expr),
        _ => return Ok((plan, None)),
    };
    let exprs: Vec<Expr> = exprs.iter().map(|expr| expr.clone().unalias()).collect();
    if !exprs.iter().any(wants_order) || exprs.iter().any(takes_peers) {
        return Ok((plan, None));
    }
    let Some(sorted) = numbered(input)? else { return Ok((plan, None)) };
    let place = sorted.schema().iter().find(|(_, field)| field.name() == PLACE);
    let place = place.map(|(qualifier, field)| Expr::from((qualifier, field)).sort(true, false));
    *input = Arc::new(sorted);
    Ok((plan, place))
}

/// Whether these are the first rows of a sort of stored ones: they come as one stream in their order, whatever reads them. A subquery that reads no
/// table may run for many outer rows at once.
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

/// The plan without the numbers of its rows.
pub(in crate::bind) fn without_places(plan: LogicalPlan) -> DfResult<LogicalPlan> {
    let schema = plan.schema().clone();
    let columns = schema.iter().filter(|(_, field)| field.name() != PLACE).map(Expr::from);
    LogicalPlanBuilder::from(plan).project(columns.collect::<Vec<_>>())?.build()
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
                && function.params.partition_by.is_empty()
        }
        _ => false,
    }
}

/// Whether a window without an order, all of whose rows are peers, would give something else if it had one. Those of one node have the same.
fn takes_peers(expr: &Expr) -> bool {
    let Expr::WindowFunction(function) = expr else { return false };
    function.params.window_frame.units != WindowFrameUnits::Rows
        || ["rank", "dense_rank", "percent_rank", "cume_dist"].contains(&called(function.fun.name()))
}

/// The aggregate or the window in the order of its input.
pub(in crate::bind) fn ordered(expr: Expr, place: &Sort) -> Expr {
    match expr {
        Expr::Alias(mut alias) => {
            alias.expr = Box::new(ordered(*alias.expr, place));
            Expr::Alias(alias)
        }
        Expr::WindowFunction(mut function) => {
            function.params.order_by = vec![place.clone()];
            Expr::WindowFunction(function)
        }
        expr if !wants_order(&expr) => expr,
        Expr::AggregateFunction(mut function) => {
            function.params.order_by = vec![place.clone()];
            Expr::AggregateFunction(function)
        }
        other => other,
    }
}

/// A plan over sorted rows with one more column: their numbers.
fn numbered(plan: &LogicalPlan) -> DfResult<Option<LogicalPlan>> {
    let build = |input: &LogicalPlan| -> DfResult<Option<(LogicalPlanBuilder, Expr)>> {
        let Some(input) = numbered(input)? else { return Ok(None) };
        let place = input.schema().iter().find(|(_, field)| field.name() == PLACE).map(Expr::from);
        Ok(place.map(|place| (LogicalPlanBuilder::from(input), place)))
    };
    Ok(Some(match plan {
        LogicalPlan::Sort(sort) => {
            let number = row_number().order_by(sort.expr.clone()).build()?.alias(PLACE);
            let input = LogicalPlanBuilder::from((*sort.input).clone()).window(vec![number])?.build()?;
            match sort.fetch {
                Some(_) => LogicalPlan::Sort(SortPlan { input: Arc::new(input), ..sort.clone() }),
                None => input,
            }
        }
        LogicalPlan::Limit(limit) => match numbered(&limit.input)? {
            Some(input) => {
                // What is cut off is what comes last by the numbers.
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

/// The clause that counts less than no rows.
pub(in crate::bind) fn is_negative(limit: &Limit) -> Option<&'static str> {
    fn is_below_zero(count: &Expr) -> bool {
        match count {
            Expr::Cast(cast) => is_below_zero(&cast.expr),
            Expr::Literal(value, _) => matches!(
                value,
                ScalarValue::Int16(Some(..0)) | ScalarValue::Int32(Some(..0)) | ScalarValue::Int64(Some(..0))
            ),
            _ => false,
        }
    }
    let negative = |count: &Option<Box<Expr>>| count.as_deref().is_some_and(is_below_zero);
    if negative(&limit.fetch) {
        return Some("LIMIT");
    }
    negative(&limit.skip).then_some("OFFSET")
}

/// 2201W, 2201X.
pub(in crate::bind) fn negative_count(limit: &Limit) -> Error {
    let (state, clause) = match is_negative(limit) {
        Some("OFFSET") => (SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET"),
        _ => (SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT"),
    };
    Error::new(state, format!("{clause} must not be negative"))
}
