//! Grand totals. ROLLUP, CUBE and GROUPING SETS return a row for the empty grouping set even if there is no input. DataFusion
//! omits that row, so a single row that is joined to the groups supplies it.

use crate::bind::build::UniqueNames;
use datafusion::common::{JoinType, NullEquality, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::{
    Aggregate, Expr, GroupingSet, Join, JoinConstraint, LogicalPlan, LogicalPlanBuilder, lit,
};
use std::sync::Arc;

/// The aggregate, with its grand total if it has one.
pub(in crate::bind) fn with_grand_total(aggregate: Aggregate) -> DfResult<LogicalPlan> {
    if !has_empty_set(&aggregate) {
        return LogicalPlan::Aggregate(aggregate).recompute_schema();
    }
    // DataFusion puts an internal column between the keys and the aggregates, and removes it once it has resolved `grouping`.
    let keys = aggregate.schema.fields().len() - aggregate.aggr_expr.len() - 1;
    let mut names = UniqueNames::beside(&LogicalPlan::Aggregate(aggregate.clone()));
    let rows = count(lit(1)).alias(names.claim("rows"));
    let with_rows = aggregate.aggr_expr.iter().cloned().chain([rows]).collect();
    let groups = Aggregate::try_new(aggregate.input, aggregate.group_expr, with_rows)?;
    let schema = groups.schema.clone();
    let column = |at: usize| Expr::from(schema.qualified_field(at));
    // A real group always has a count, even if it is 0.
    let nothing = column(schema.fields().len() - 1).is_null();
    let mut columns: Vec<Expr> = (0..keys).map(column).collect();
    for (at, expr) in aggregate.aggr_expr.iter().enumerate() {
        let at = keys + 1 + at;
        let (qualifier, field) = schema.qualified_field(at);
        columns.push(match of_nothing(expr) {
            Some(value) => {
                let none = vec![(Box::new(nothing.clone()), Box::new(lit(value)))];
                let either = Expr::Case(Case::new(None, none, Some(Box::new(column(at)))));
                either.alias_qualified(qualifier.cloned(), field.name())
            }
            None => column(at),
        });
    }
    let one =
        LogicalPlanBuilder::empty(true).project(vec![lit(true).alias(names.claim("total"))])?.build()?;
    // The join may become a lateral one, which does not notice when that column goes.
    let lasting = (0..schema.fields().len()).filter(|at| *at != keys).map(column);
    let groups = LogicalPlanBuilder::from(LogicalPlan::Aggregate(groups)).project(lasting)?.build()?;
    let joined = Join::try_new(
        Arc::new(one),
        Arc::new(groups),
        Vec::new(),
        None,
        JoinType::Left,
        JoinConstraint::On,
        NullEquality::NullEqualsNothing,
        false,
    )?;
    LogicalPlanBuilder::from(LogicalPlan::Join(joined)).project(columns)?.build()
}

fn has_empty_set(aggregate: &Aggregate) -> bool {
    match aggregate.group_expr.as_slice() {
        [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => sets.iter().any(Vec::is_empty),
        [Expr::GroupingSet(_)] => true,
        _ => false,
    }
}

/// The result of an aggregate over no rows, if that is not NULL.
fn of_nothing(expr: &Expr) -> Option<ScalarValue> {
    let Expr::AggregateFunction(function) = expr.clone().unalias() else { return None };
    match function.func.name() {
        "count" | "regr_count" => Some(ScalarValue::Int64(Some(0))),
        // The empty grouping set contains none of the keys.
        "grouping" => Some(ScalarValue::Int32(Some((1 << function.params.args.len()) - 1))),
        _ => None,
    }
}
