//! Answers `SELECT max(at) FROM events` from an ordered index, by passing only the last row to the aggregate. The least distance from
//! a vector is found likewise, by a search.

use super::indexed_keys::over_indexed_columns;
use crate::CollectionTable;
use crate::expressions::distances::is_distance_function;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{Aggregate, Expr, Filter, LogicalPlan, LogicalPlanBuilder, Sort, SortExpr};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quiver_catalog::IndexMethod;
use std::sync::Arc;

const RULE_NAME: &str = "extremes_by_order";

/// The rule that answers `min` and `max` from the first row in an order. [`extremes_of_expressions`] handles indexed expressions,
/// because a rule cannot reach the compiled keys of indexes.
#[derive(Debug)]
pub(crate) struct ExtremesByOrder;

impl OptimizerRule for ExtremesByOrder {
    fn name(&self) -> &str {
        RULE_NAME
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        rewritten(plan, &is_indexed_column)
    }
}

/// Applies the rule to the indexed expressions of an optimised plan. The other rules then have to run again.
pub(crate) fn extremes_of_expressions(
    state: &SessionState,
    plan: LogicalPlan,
) -> Result<Transformed<LogicalPlan>> {
    // The session may have turned the optional rules off.
    if state.optimizers().iter().all(|rule| rule.name() != RULE_NAME) {
        return Ok(Transformed::no(plan));
    }
    let is_indexed = |rows: &LogicalPlan, value: &Expr| {
        is_indexed_column(rows, value) || is_indexed_expression(rows, value, state)
    };
    plan.transform_down_with_subqueries(|node| rewritten(node, &is_indexed))
}

/// Tells whether a plan returns rows of a table with an index that may have the values of an expression in order.
type IsIndexed<'a> = &'a dyn Fn(&LogicalPlan, &Expr) -> bool;

fn rewritten(plan: LogicalPlan, is_indexed: IsIndexed<'_>) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
    if let Some(each) = each_alone(aggregate, is_indexed)? {
        return Ok(Transformed::yes(each));
    }
    if let Some(distance) = least_distance(aggregate) {
        let order = distance.clone().sort(true, false);
        let nearest = Sort { expr: vec![order], input: aggregate.input.clone(), fetch: Some(1) };
        let mut aggregate = aggregate.clone();
        aggregate.input = Arc::new(LogicalPlan::Sort(nearest));
        return Ok(Transformed::yes(LogicalPlan::Aggregate(aggregate)));
    }
    let Some((value, is_greatest)) = extreme(aggregate) else { return Ok(Transformed::no(plan)) };
    if is_one_row(&aggregate.input) || !is_indexed(&aggregate.input, value) {
        return Ok(Transformed::no(plan));
    }
    let known = Filter::try_new(value.clone().is_not_null(), aggregate.input.clone())?;
    let order = SortExpr { expr: value.clone(), asc: !is_greatest, nulls_first: false };
    let first = Sort { expr: vec![order], input: Arc::new(LogicalPlan::Filter(known)), fetch: Some(1) };
    let mut aggregate = aggregate.clone();
    aggregate.input = Arc::new(LogicalPlan::Sort(first));
    Ok(Transformed::yes(LogicalPlan::Aggregate(aggregate)))
}

/// The most aggregates of one query that are looked up separately.
const ALONE_MAX: usize = 4;

/// Splits `SELECT min(at), max(at)` into separate aggregates and joins their results. Returns `None` unless an index can
/// answer each of them.
fn each_alone(aggregate: &Aggregate, is_indexed: IsIndexed<'_>) -> Result<Option<LogicalPlan>> {
    let calls = &aggregate.aggr_expr;
    if !aggregate.group_expr.is_empty() || !(2..=ALONE_MAX).contains(&calls.len()) {
        return Ok(None);
    }
    let alone = |call: &Expr| Aggregate::try_new(aggregate.input.clone(), Vec::new(), vec![call.clone()]);
    let alone = calls.iter().map(alone).collect::<Result<Vec<_>>>()?;
    let is_known = |alone: &Aggregate| {
        extreme(alone).is_some_and(|(value, _)| is_indexed(&alone.input, value) && !is_one_row(&alone.input))
    };
    let is_volatile = aggregate.input.exists(|node| Ok(node.expressions().iter().any(Expr::is_volatile)))?;
    if is_volatile || !alone.iter().all(is_known) {
        return Ok(None);
    }
    let mut alone = alone.into_iter().map(LogicalPlan::Aggregate);
    let Some(first) = alone.next() else { return Ok(None) };
    let joined = alone.try_fold(LogicalPlanBuilder::from(first), LogicalPlanBuilder::cross_join)?;
    joined.build().map(Some)
}

/// The argument of the only aggregate, and whether its greatest value is wanted or its least.
fn extreme(aggregate: &Aggregate) -> Option<(&Expr, bool)> {
    let ([], [expr]) = (aggregate.group_expr.as_slice(), aggregate.aggr_expr.as_slice()) else { return None };
    let expr = if let Expr::Alias(alias) = expr { alias.expr.as_ref() } else { expr };
    let Expr::AggregateFunction(function) = expr else { return None };
    let is_greatest = match function.func.name() {
        "max" => true,
        "min" => false,
        _ => return None,
    };
    match function.params.args.as_slice() {
        [value] if function.params.filter.is_none() && !value.is_volatile() => Some((value, is_greatest)),
        _ => None,
    }
}

/// The argument of the only aggregate, if that is the `min` of a distance over the rows of a table.
fn least_distance(aggregate: &Aggregate) -> Option<&Expr> {
    let ([], [expr]) = (aggregate.group_expr.as_slice(), aggregate.aggr_expr.as_slice()) else { return None };
    let expr = if let Expr::Alias(alias) = expr { alias.expr.as_ref() } else { expr };
    let Expr::AggregateFunction(function) = expr else { return None };
    let [distance @ Expr::ScalarFunction(call)] = function.params.args.as_slice() else { return None };
    let has_constant = call.args.iter().any(|arg| !arg.any_column_refs());
    let is_least = function.func.name() == "min" && function.params.filter.is_none();
    let is_search = is_distance_function(&call.func) && has_constant && !distance.is_volatile();
    (is_least && is_search && is_table(&aggregate.input)).then_some(distance)
}

fn is_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(sort) => sort.fetch == Some(1),
        LogicalPlan::Projection(projection) => is_one_row(&projection.input),
        _ => false,
    }
}

fn is_indexed_column(plan: &LogicalPlan, value: &Expr) -> bool {
    value.try_as_col().is_some_and(|column| has_key(plan, column))
}

fn is_indexed_expression(plan: &LogicalPlan, value: &Expr, state: &SessionState) -> bool {
    let Some((key, scan)) = over_indexed_columns(value, plan).filter(|_| is_table(plan)) else {
        return false;
    };
    let provider = source_as_provider(&scan.source).ok();
    let table = provider.as_ref().and_then(|it| it.downcast_ref::<CollectionTable>());
    table.is_some_and(|table| table.has_in_order(unnormalize_col(key), state))
}

fn has_key(plan: &LogicalPlan, column: &Column) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => has_key(&projection.input, column),
        LogicalPlan::Filter(filter) => has_key(&filter.input, column),
        LogicalPlan::SubqueryAlias(alias) => has_key(&alias.input, column),
        LogicalPlan::TableScan(scan) => source_as_provider(&scan.source).is_ok_and(|provider| {
            let Some(CollectionTable { table, .. }) = provider.downcast_ref::<CollectionTable>() else {
                return false;
            };
            let named = table.columns.iter().find(|it| !it.dropped && it.name == column.name);
            let mut indexes = table.indexes.iter().filter(|index| index.method == IndexMethod::BTree);
            named.is_some_and(|named| {
                indexes.any(|index| index.columns.iter().any(|key| key.column == named.id))
            })
        }),
        _ => false,
    }
}

/// Whether a plan returns rows of one table, which a search can find.
pub(crate) fn is_table(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => scan.fetch.is_none(),
        LogicalPlan::Projection(projection) => is_table(&projection.input),
        LogicalPlan::Filter(filter) => is_table(&filter.input),
        LogicalPlan::SubqueryAlias(alias) => is_table(&alias.input),
        _ => false,
    }
}
