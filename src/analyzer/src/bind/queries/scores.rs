//! The steps of a SELECT that distances, BM25 scores and `rrf` add to its plan.

use super::set_returning::has_set;
use crate::bind::build::{UniqueNames, collect, column, columns, contains, has_subquery, project, replace};
use crate::bind::types::keys;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Limit, LogicalPlan, Operator};
use quiver_base::Result;
use quiver_exec::{is_bm25_score, is_lock_rows, is_rank_fusion, with_fusion_limit};
use quiver_functions::called;
use quiver_functions::pgvector::Distance;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Adds a column to the plan for each score in `exprs`, and rewrites `exprs` to read these columns. A search supplies such a
/// column, whereas each sort and window above it would parse the texts again.
pub(super) fn lift_scores(plan: LogicalPlan, exprs: &mut [Expr]) -> Result<LogicalPlan> {
    let is_of_row = |part: &Expr| {
        let has_window = || contains(part, |part| matches!(part, Expr::WindowFunction(_)));
        is_bm25_score(part) && !has_window() && !has_set(part) && !part.is_volatile()
    };
    let mut scores = Vec::new();
    exprs.iter().for_each(|expr| collect(expr, is_of_row, &mut scores));
    if scores.is_empty() {
        return Ok(plan);
    }
    let (mut names, width) = (UniqueNames::beside(&plan), plan.schema().fields().len());
    let named = scores.iter().map(|score| score.clone().alias(names.claim("bm25 score")));
    let outputs = columns(&plan).into_iter().chain(named).collect();
    let plan = project(plan, outputs)?;
    for expr in exprs {
        replace(expr, |part| scores.iter().position(|it| it == part).map(|at| column(&plan, width + at)))?;
    }
    Ok(plan)
}

/// Makes `row_number() OVER ()` count the rows of a search in the order of `key`, if that is a rising distance and the query has
/// no other window. SQL leaves the order open. PostgreSQL numbers the rows as its index returns them, and programs take these
/// numbers for ranks.
pub(super) fn number_by_distance(exprs: &mut [Expr], key: &Sort, typing: &Typing<'_>) -> Result<()> {
    let is_window = |part: &Expr| matches!(part, Expr::WindowFunction(_));
    let mut windows = Vec::new();
    exprs.iter().for_each(|expr| collect(expr, is_window, &mut windows));
    let [window @ Expr::WindowFunction(call)] = windows.as_slice() else { return Ok(()) };
    let has_keys = !(call.params.order_by.is_empty() && call.params.partition_by.is_empty());
    let is_plain = !(contains(&key.expr, is_window) || has_set(&key.expr) || key.expr.is_volatile());
    let is_nearest_first = key.asc && is_distance(&key.expr) && key.expr.column_refs().len() == 1;
    if called(call.fun.name()) != "row_number" || has_keys || !is_plain || !is_nearest_first {
        return Ok(());
    }
    let mut ordered = call.as_ref().clone();
    ordered.params.order_by = vec![key.clone()];
    let ordered = Expr::from(keys::in_window(ordered, typing)?);
    exprs.iter_mut().try_for_each(|expr| replace(expr, |part| (part == window).then(|| ordered.clone())))
}

fn is_distance(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.inner().is::<Distance>())
}

/// Whether a sort key is a distance of one column of a join. As a column of its own it can come from a search, so that neither
/// the join nor the sort copies vectors.
pub(super) fn is_distance_over_join(key: &Expr, input: &LogicalPlan) -> bool {
    contains(key, is_distance)
        && key.column_refs().len() == 1
        && input.exists(|node| Ok(matches!(node, LogicalPlan::Join(_)))).unwrap_or(false)
}

/// Tells the calls of `rrf` in a query its LIMIT and OFFSET, so that their default depth covers the rows that it returns. A query
/// that only takes the best rows of a fusion in a subquery does the same for that call.
pub(super) fn with_limited_fusions(mut limit: Limit) -> Result<Limit> {
    let (Some(fetch), skip) = (limit.fetch.as_deref(), limit.skip.as_deref()) else { return Ok(limit) };
    let is_plain = |count: &Expr| !has_subquery(count) && !count.is_volatile();
    if (has_fusion(&limit.input) || is_sorted_by_fusion(&limit.input))
        && is_plain(fetch)
        && skip.is_none_or(is_plain)
    {
        let input = limited_within(Arc::unwrap_or_clone(limit.input), fetch, skip);
        limit.input = Arc::new(input.map_err(from_datafusion)?.data);
    }
    Ok(limit)
}

/// Whether a node returns each row of its input, or only cuts off the worst rows of a fusion.
fn keeps_rows(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => {
            split_conjunction(&filter.predicate).iter().all(|it| keeps_best(it, &filter.input))
        }
        _ => {
            matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::Sort(_) | LogicalPlan::SubqueryAlias(_))
        }
    }
}

/// Whether a condition is a bound that accepts the best scores of a fusion, which are the lowest.
fn keeps_best(condition: &Expr, plan: &LogicalPlan) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return false };
    let (lesser, greater) = match op {
        Operator::Lt | Operator::LtEq => (left, right),
        Operator::Gt | Operator::GtEq => (right, left),
        _ => return false,
    };
    let is_constant = |expr: &Expr| !expr.any_column_refs() && !has_subquery(expr) && !expr.is_volatile();
    is_negated_score(lesser, plan) == Some(false) && is_constant(greater)
        || is_negated_score(greater, plan) == Some(true) && is_constant(lesser)
}

/// Whether an expression over the columns of a plan is the negated result of `rrf` or that result itself; `None` if it is
/// neither.
fn is_negated_score(expr: &Expr, plan: &LogicalPlan) -> Option<bool> {
    match expr {
        Expr::Alias(alias) => is_negated_score(&alias.expr, plan),
        // This is how a float is negated.
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Multiply, right })
            if matches!(**right, Expr::Literal(ScalarValue::Float64(Some(-1.0)), _)) =>
        {
            is_negated_score(left, plan).map(|is_negated| !is_negated)
        }
        Expr::Column(column) => {
            let (at, input) = (plan.schema().maybe_index_of_column(column)?, *plan.inputs().first()?);
            match (plan, at.checked_sub(input.schema().fields().len())) {
                (LogicalPlan::Projection(projection), _) => is_negated_score(&projection.expr[at], input),
                (LogicalPlan::Window(window), Some(own)) => {
                    contains(&window.window_expr[own], is_rank_fusion).then_some(false)
                }
                (_, None) if keeps_rows(plan) => {
                    is_negated_score(&input.schema().qualified_field(at).into(), input)
                }
                _ => None,
            }
        }
        _ => None,
    }
}

/// Whether the rows of a plan come in the order of a fusion's score.
fn is_sorted_by_fusion(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(sort) => {
            sort.expr.first().is_some_and(|key| is_fused_score(&key.expr, &sort.input))
        }
        _ => keeps_rows(plan) && is_sorted_by_fusion(plan.inputs()[0]),
    }
}

/// Whether an expression over the columns of a plan depends only on the result of `rrf`.
fn is_fused_score(expr: &Expr, plan: &LogicalPlan) -> bool {
    let read: Vec<_> = expr.column_refs().into_iter().collect();
    let (&[column], false) = (read.as_slice(), expr.is_volatile()) else { return false };
    let (Some(at), &[input]) = (plan.schema().maybe_index_of_column(column), plan.inputs().as_slice()) else {
        return false;
    };
    let own = at.checked_sub(input.schema().fields().len());
    match (plan, own) {
        (LogicalPlan::Projection(projection), _) => is_fused_score(&projection.expr[at], input),
        (LogicalPlan::Window(window), Some(own)) => contains(&window.window_expr[own], is_rank_fusion),
        (LogicalPlan::Filter(_), None) if !keeps_rows(plan) => false,
        (
            LogicalPlan::Window(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Filter(_),
            None,
        ) => is_fused_score(&Expr::Column(input.schema().qualified_field(at).into()), input),
        _ => false,
    }
}

fn limited_within(
    plan: LogicalPlan,
    fetch: &Expr,
    skip: Option<&Expr>,
) -> datafusion::error::Result<Transformed<LogicalPlan>> {
    match keeps_rows(&plan) {
        true => plan.map_children(|input| limited_within(input, fetch, skip)),
        false => limited(plan, fetch, skip),
    }
}

/// The input of a node that can stand above the windows of its own SELECT.
fn input_in_select(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    use LogicalPlan::{Distinct, Filter, Projection, Sort, Unnest, Window};
    let is_above = matches!(plan, Distinct(_) | Filter(_) | Projection(_) | Sort(_) | Unnest(_) | Window(_));
    (is_above || is_lock_rows(plan)).then(|| plan.inputs()[0])
}

pub(super) fn has_fusion(plan: &LogicalPlan) -> bool {
    std::iter::successors(Some(plan), |plan| input_in_select(plan)).any(|plan| {
        matches!(plan, LogicalPlan::Window(window) if window.window_expr.iter().any(|it| contains(it, is_rank_fusion)))
    })
}

fn limited(
    plan: LogicalPlan,
    fetch: &Expr,
    skip: Option<&Expr>,
) -> datafusion::error::Result<Transformed<LogicalPlan>> {
    if input_in_select(&plan).is_none() {
        return Ok(Transformed::no(plan));
    }
    let plan = plan.map_children(|input| limited(input, fetch, skip))?.data;
    if !matches!(plan, LogicalPlan::Window(_)) {
        return Ok(Transformed::yes(plan));
    }
    let names = NamePreserver::new(&plan);
    plan.map_expressions(|call| {
        let name = names.save(&call);
        Ok(Transformed::yes(name.restore(with_fusion_limit(call.unalias(), fetch, skip))))
    })
}
