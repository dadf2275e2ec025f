//! Rewrites correlated subqueries that return one row as joins with groups. `(SELECT max(x) FROM b WHERE b.k = a.k)` computes the
//! maximum for each `b.k` and joins on `a.k`. Each condition must equate an outer value with an expression over the inner row.

use super::flat::{Flat, Needed, column, flat, joined, name, over};
use crate::expressions::distances::is_distance;
use crate::expressions::float_order::with_equal_zeros;
use crate::short_circuit::{Failure, failure};
use arrow::array::{Array, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, JoinType, NullEquality, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, Case, ScalarFunction, Sort};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, ColumnarValue, Distinct, Expr, ExprSchemable, FetchType, Join, JoinConstraint,
    Limit, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, SkipType,
    Volatility, lit,
};
use std::sync::{Arc, LazyLock};

/// The outer plan joined to the groups, and the subquery's columns as expressions over that join.
pub(super) type Joined = (LogicalPlan, Vec<Expr>);

/// Joins the subquery's only row to each row of `outer`. Returns `None` if the subquery has another shape.
pub(super) fn only_row(outer: &LogicalPlan, subquery: &LogicalPlan, prefix: &str) -> Result<Option<Joined>> {
    match aggregated(subquery) {
        Some((outputs, aggregate)) => of_aggregate(outer, outputs, aggregate, prefix),
        None => Ok(None),
    }
}

/// Joins the subquery's value to each row of `outer`. Several rows raise error 21000 at run time. Returns `None` if the
/// subquery has another shape.
pub(super) fn only_value(
    outer: &LogicalPlan,
    subquery: &LogicalPlan,
    prefix: &str,
) -> Result<Option<Joined>> {
    if let Some(joined) = only_row(outer, subquery, prefix)? {
        return Ok(Some(joined));
    }
    let Some(Wanted { value, order, first, plan }) = wanted(subquery) else { return Ok(None) };
    let Some(rows) = flat(plan, Needed::Rows) else { return Ok(None) };
    let source = rows.source.schema().clone();
    // The rows of every key are evaluated, even if no outer row has that key, so nothing may fail.
    let over_source = |expr: &Expr| {
        let found = over(expr, plan.schema(), &rows.outputs).filter(|expr| !expr.contains_outer());
        found.filter(|expr| failure(expr, &source) < Failure::Common && !is_distance(expr))
    };
    let key = |sort: &Sort| Some(Sort { expr: over_source(&sort.expr)?, ..sort.clone() });
    let order = order.iter().map(key).collect::<Option<Vec<Sort>>>();
    let (Some(value), Some(order)) = (over_source(&value), order) else { return Ok(None) };
    let order = with_equal_zeros(order, &source)?;
    let value = AggregateFunction::new_udf(first_value_udaf(), vec![value], false, None, order, None);
    let mut aggregates = vec![Expr::AggregateFunction(value)];
    if !first {
        aggregates.push(count(lit(1)));
    }
    let Some((plan, columns)) = left_join(outer, rows, aggregates, prefix)? else { return Ok(None) };
    let value = match columns.get(1) {
        None => columns[0].clone(),
        Some(rows) => {
            let checked = ScalarFunction::new_udf(ONE_ROW.clone(), vec![rows.clone()]);
            let found = (Box::new(Expr::ScalarFunction(checked)), Box::new(columns[0].clone()));
            Expr::Case(Case::new(None, vec![found], None))
        }
    };
    Ok(Some((plan, vec![value])))
}

/// Matches an ungrouped aggregate below projections. Returns their outputs over the aggregate's columns, and the aggregate.
fn aggregated(plan: &LogicalPlan) -> Option<(Vec<Option<Expr>>, &Aggregate)> {
    match plan {
        LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
            let columns = aggregate.schema.columns().into_iter();
            Some((columns.map(|column| Some(Expr::Column(column))).collect(), aggregate))
        }
        LogicalPlan::Projection(projection) => {
            let (below, aggregate) = aggregated(&projection.input)?;
            let outputs = projection.expr.iter().map(|expr| over(expr, projection.input.schema(), &below));
            Some((outputs.collect(), aggregate))
        }
        LogicalPlan::SubqueryAlias(alias) => aggregated(&alias.input),
        LogicalPlan::Subquery(lateral) => aggregated(&lateral.subquery),
        LogicalPlan::Sort(sort) if sort.fetch != Some(0) => aggregated(&sort.input),
        LogicalPlan::Distinct(Distinct::All(input)) => aggregated(input),
        LogicalPlan::Limit(limit) if first_row(limit) => aggregated(&limit.input),
        _ => None,
    }
}

fn first_row(limit: &Limit) -> bool {
    matches!(limit.get_skip_type(), Ok(SkipType::Literal(0)))
        && matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(rows))) if rows > 0)
}

fn of_aggregate(
    outer: &LogicalPlan,
    outputs: Vec<Option<Expr>>,
    aggregate: &Aggregate,
    prefix: &str,
) -> Result<Option<Joined>> {
    let Some(outputs) = outputs.into_iter().collect::<Option<Vec<Expr>>>() else { return Ok(None) };
    if collects_in_order(aggregate) {
        return Ok(None);
    }
    let Some(rows) = flat(&aggregate.input, Needed::Rows) else { return Ok(None) };
    let source = rows.source.schema().clone();
    let mut aggregates = Vec::with_capacity(aggregate.aggr_expr.len());
    let mut empty = Vec::with_capacity(aggregate.aggr_expr.len());
    for expr in &aggregate.aggr_expr {
        let expr = expr.clone().unalias();
        let Some(of_nothing) = of_no_rows(&expr) else { return Ok(None) };
        let over_source = over(&expr, aggregate.input.schema(), &rows.outputs);
        let Some(expr) = over_source.filter(|expr| is_safe(expr, &source)) else { return Ok(None) };
        aggregates.push(expr);
        empty.push(of_nothing);
    }
    let Some((plan, columns)) = left_join(outer, rows, aggregates, prefix)? else { return Ok(None) };
    let or_empty = |at: usize| match &empty[at] {
        ScalarValue::Null => columns[at].clone(),
        value => {
            let none = (Box::new(columns[at].clone().is_null()), Box::new(lit(value.clone())));
            Expr::Case(Case::new(None, vec![none], Some(Box::new(columns[at].clone()))))
        }
    };
    let outputs = outputs.into_iter().map(|output| joined(output, &aggregate.schema, &or_empty));
    Ok(Some((plan, outputs.collect::<Result<_>>()?)))
}

/// Whether an aggregate's result may depend on the order of its input.
fn collects_in_order(aggregate: &Aggregate) -> bool {
    let shows = |expr: &Expr| match expr.clone().unalias() {
        Expr::AggregateFunction(function) => !matches!(
            function.func.name(),
            "count"
                | "sum"
                | "total"
                | "avg"
                | "min"
                | "max"
                | "min_interval"
                | "max_interval"
                | "bool_and"
                | "bool_or"
        ),
        _ => true,
    };
    aggregate.aggr_expr.iter().any(shows) && has_sort(&aggregate.input)
}

fn has_sort(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(matches!(node, LogicalPlan::Sort(_)))).unwrap_or(true)
}

/// The result of an aggregate over no rows, or `None` if that is unknown.
pub(super) fn of_no_rows(expr: &Expr) -> Option<ScalarValue> {
    const NULL: [&str; 23] = [
        "array_agg",
        "avg",
        "bit_and",
        "bit_or",
        "bit_xor",
        "bool_and",
        "bool_or",
        "first_value",
        "last_value",
        "max",
        "max_interval",
        "min",
        "min_interval",
        "stddev",
        "stddev_pop",
        "stddev_samp",
        "string_agg",
        "sum",
        "total",
        "var",
        "var_pop",
        "var_samp",
        "variance",
    ];
    let Expr::AggregateFunction(function) = expr else { return None };
    match function.func.name() {
        "count" => Some(ScalarValue::Int64(Some(0))),
        name if NULL.contains(&name) => Some(ScalarValue::Null),
        _ => None,
    }
}

/// Whether an aggregate may be computed for groups that no outer row asks for.
fn is_safe(aggregate: &Expr, source: &DFSchema) -> bool {
    let Expr::AggregateFunction(AggregateFunction { params, .. }) = aggregate else { return false };
    let order = params.order_by.iter().map(|sort| &sort.expr);
    let mut parts = params.args.iter().chain(params.filter.as_deref()).chain(order);
    parts.all(|part| !part.contains_outer() && failure(part, source) < Failure::Common)
}

/// Describes how a subquery's value is chosen.
struct Wanted<'a> {
    /// The value, over `plan`.
    value: Expr,
    plan: &'a LogicalPlan,
    /// Whether the value comes from the first row in `order`, rather than from the only row.
    first: bool,
    order: Vec<Sort>,
}

fn wanted(subquery: &LogicalPlan) -> Option<Wanted<'_>> {
    let column = |plan: &LogicalPlan| Some(Expr::Column(plan.schema().columns().into_iter().next()?));
    let whole = Wanted { value: column(subquery)?, plan: subquery, first: false, order: Vec::new() };
    let LogicalPlan::Limit(limit) = subquery else { return Some(whole) };
    if !matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(1)))) || !first_row(limit) {
        return Some(whole);
    }
    let (under, value) = match limit.input.as_ref() {
        // The sort keys may have been projected away above the sort.
        LogicalPlan::Projection(list) => (&list.input, list.expr.first()?.clone().unalias()),
        other => (&limit.input, column(other)?),
    };
    Some(match under.as_ref() {
        LogicalPlan::Sort(sort) => Wanted { value, plan: &sort.input, first: true, order: sort.expr.clone() },
        // A sorted subquery in FROM decides which row is the first, and groups would lose that order.
        other if has_sort(other) => return None,
        _ => Wanted { value: column(&limit.input)?, plan: &limit.input, first: true, order: Vec::new() },
    })
}

/// Left-joins `outer` to the aggregates of its groups. Returns `None` if the conditions cannot serve as join keys.
fn left_join(outer: &LogicalPlan, rows: Flat, aggregates: Vec<Expr>, prefix: &str) -> Result<Option<Joined>> {
    if rows.may_fail {
        return Ok(None);
    }
    let source = rows.source.schema().clone();
    let mut groups = Vec::new();
    let mut on = Vec::new();
    for condition in rows.conditions {
        if !condition.any_column_refs() {
            on.push(joined(condition, &source, &|at| column(prefix, at))?);
            continue;
        }
        let Some((of_outer, of_source)) = key(condition, &source) else { return Ok(None) };
        let group = column(prefix, groups.len());
        groups.push(of_source.alias(name(prefix, groups.len())));
        on.push(joined(of_outer, &source, &|at| column(prefix, at))?.eq(group));
    }
    if groups.is_empty() {
        return Ok(None);
    }
    let first = groups.len();
    let named = aggregates.into_iter().enumerate().map(|(at, expr)| expr.alias(name(prefix, first + at)));
    let named: Vec<Expr> = named.collect();
    let columns = (0..named.len()).map(|at| column(prefix, first + at)).collect();
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(rows.source), groups, named)?);
    let join = Join::try_new(
        Arc::new(outer.clone()),
        Arc::new(groups),
        Vec::new(),
        conjunction(on),
        JoinType::Left,
        JoinConstraint::On,
        NullEquality::NullEqualsNothing,
        false,
    )?;
    Ok(Some((LogicalPlan::Join(join), columns)))
}

/// The outer and inner sides of an equality. Floats cannot be keys, because 0 and -0 are equal but form different groups.
fn key(condition: Expr, source: &DFSchema) -> Option<(Expr, Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    let (of_outer, of_source) = match (left.any_column_refs(), right.any_column_refs()) {
        (false, true) => (*left, *right),
        (true, false) => (*right, *left),
        _ => return None,
    };
    let ty = of_source.get_type(source).ok()?;
    let fails = failure(&of_source, source) == Failure::Common;
    let is_key = !of_source.contains_outer() && !fails && !ty.is_floating() && !ty.is_nested();
    is_key.then_some((of_outer, of_source))
}

/// The function that checks that a count is at most one, and raises error 21000 otherwise.
static ONE_ROW: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    let signature = Signature::exact(vec![DataType::Int64], Volatility::Immutable);
    Arc::new(ScalarUDF::new_from_impl(OneRow { signature }))
});

#[derive(Debug, PartialEq, Eq, Hash)]
struct OneRow {
    signature: Signature,
}

impl ScalarUDFImpl for OneRow {
    fn name(&self) -> &str {
        "one_row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let counts = args.args[0].to_array(args.number_rows)?;
        let counts = counts.as_primitive::<Int64Type>();
        if counts.iter().flatten().any(|rows| rows > 1) {
            return Err(super::several_rows());
        }
        let found: BooleanArray = (0..counts.len()).map(|row| Some(counts.is_valid(row))).collect();
        Ok(ColumnarValue::Array(Arc::new(found)))
    }
}
