//! Turns a join with the single row of a collecting aggregate, such as `FROM docs, (SELECT array_agg(id) AS ids FROM …) c`, into a lateral
//! query of that row. A join would copy the collected value for each of the other rows. In a lateral query it is a parameter, which is
//! not copied, and which an index or a set can serve.

use super::top_k_pushdown::are_tables;
use crate::correlated::{for_one_row, referring, with_outer_row};
use crate::expressions::distances::is_distance;
use crate::expressions::subqueries::subquery_of;
use crate::scan::table::CollectionTable;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, JoinType};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{Aggregate, Expr, Join, LogicalPlan, Projection};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quiver_functions::is_collected;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct CollectedValuesAsParameters;

impl OptimizerRule for CollectedValuesAsParameters {
    fn name(&self) -> &str {
        "collected_values_as_parameters"
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        // Walking the plan rebuilds its nodes, which most statements should not pay for.
        let has_join = |node: &LogicalPlan| {
            Ok(matches!(node, LogicalPlan::Join(it) if collects(&it.left) || collects(&it.right)))
        };
        if plan.exists(has_join)? { rewritten(plan, false) } else { Ok(Transformed::no(plan)) }
    }
}

/// A join stays if a limit reads only its first rows, because a search or an index's order finds those through it.
fn rewritten(plan: LogicalPlan, is_limited: bool) -> Result<Transformed<LogicalPlan>> {
    let is_limited = match &plan {
        LogicalPlan::Limit(_) => true,
        LogicalPlan::Sort(sort) => is_limited || sort.fetch.is_some(),
        LogicalPlan::Aggregate(it) if it.group_expr.is_empty() => false,
        _ => is_limited,
    };
    let is_searched = is_limited || plan.expressions().iter().any(has_distance);
    match (!is_searched).then(|| as_lateral(&plan)).transpose()?.flatten() {
        Some(lateral) => Ok(Transformed::yes(lateral)),
        None => plan.map_children(|input| rewritten(input, is_searched)),
    }
}

fn has_distance(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::ScalarFunction(_)) && is_distance(part))).unwrap_or(true)
}

/// Whether a plan reads only stored tables. The rows of a recursion cannot be read in a lateral query.
fn are_stored(plan: &LogicalPlan) -> bool {
    let is_other = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan) => Ok(!source_as_provider(&scan.source)?.is::<CollectionTable>()),
        _ => Ok(false),
    };
    are_tables(plan) && !plan.exists(is_other).unwrap_or(true)
}

/// Rewrites a join, or a projection or an aggregate together with the join below it.
fn as_lateral(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let (mut below, has_reader) = match plan {
        LogicalPlan::Projection(Projection { input, .. })
        | LogicalPlan::Aggregate(Aggregate { input, .. }) => (&**input, true),
        _ => (plan, false),
    };
    while let LogicalPlan::Projection(kept) = below
        && kept.expr.iter().all(|it| it.try_as_col().is_some())
    {
        below = &kept.input;
    }
    let LogicalPlan::Join(join @ Join { join_type: JoinType::Inner, .. }) = below else { return Ok(None) };
    let mut sides = [(&join.left, &join.right), (&join.right, &join.left)].into_iter();
    let Some((one, rows)) = sides.find(|(one, rows)| join.on.is_empty() && collects(one) && are_stored(rows))
    else {
        return Ok(None);
    };
    let above = if has_reader { plan.expressions() } else { Vec::new() };
    let exprs = || above.iter().chain(&join.filter);
    let is_left_to_others = |part: &Expr| {
        Ok(subquery_of(part).is_some()
            || matches!(part, Expr::GroupingSet(_) | Expr::OuterReferenceColumn(..)))
    };
    let is_long = |column: &&Column| {
        let field = one.schema().qualified_field_from_column(column);
        field.is_ok_and(|(_, it)| {
            matches!(it.data_type(), DataType::List(_) | DataType::Utf8 | DataType::Binary)
        })
    };
    // A value that is only passed on has to be copied anyway.
    let computes =
        |it: &Expr| it.clone().unalias().try_as_col().is_none() && it.column_refs().iter().any(is_long);
    if !exprs().any(computes)
        || exprs().any(|it| it.is_volatile() || it.exists(is_left_to_others).unwrap_or(true))
    {
        return Ok(None);
    }
    let Some(LogicalPlan::Projection(pairs)) = with_outer_row(join, one, rows)? else { return Ok(None) };
    let inside =
        |exprs: &[Expr]| exprs.iter().map(|it| referring(it.clone(), one, rows)).collect::<Result<Vec<_>>>();
    let (outputs, input) = match plan {
        LogicalPlan::Projection(list) => (inside(&list.expr)?, pairs.input),
        LogicalPlan::Aggregate(groups) => {
            let groups =
                Aggregate::try_new(pairs.input, inside(&groups.group_expr)?, inside(&groups.aggr_expr)?)?;
            let outputs = groups.schema.columns().into_iter().map(Expr::Column).collect();
            (outputs, Arc::new(LogicalPlan::Aggregate(groups)))
        }
        _ => (pairs.expr, pairs.input),
    };
    let named = (outputs.into_iter().zip(plan.schema().columns()))
        .map(|(value, own)| value.unalias().alias_qualified(own.relation, own.name));
    for_one_row(one, LogicalPlan::Projection(Projection::try_new(named.collect(), input)?)).map(Some)
}

/// Whether a plan is exactly one row, which is computed from an aggregate that collects its values.
fn collects(plan: &LogicalPlan) -> bool {
    let is_named = |name: &str| name.contains("_agg") || is_collected(name);
    let is_collecting =
        |part: &Expr| Ok(matches!(part, Expr::AggregateFunction(call) if is_named(call.func.name())));
    match plan {
        LogicalPlan::Projection(list) => collects(&list.input),
        LogicalPlan::SubqueryAlias(alias) => collects(&alias.input),
        LogicalPlan::Aggregate(it) => {
            it.group_expr.is_empty()
                && it.aggr_expr.iter().any(|it| it.exists(is_collecting).unwrap_or(false))
        }
        _ => false,
    }
}
