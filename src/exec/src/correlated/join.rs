//! Rewrites lateral joins, and joins whose condition has correlated subqueries.

use super::flat::{Flat, Needed, column, flat, joined, renamed};
use super::grouped::only_row;
use super::guards::{Reach, SubqueryColumns};
use super::rule::in_filter;
use super::scope::free;
use super::values::{Wider, reads};
use super::{LateralApply, columns_of};
use crate::expressions::subqueries::has_subquery;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Expr, Filter, Join, JoinConstraint, LogicalPlan, Projection, Sort, SortExpr, lit,
};
use quiver_base::{Error, SqlState, SqlType};
use quiver_functions::label;
use std::sync::Arc;

/// Rewrites a join so that no subquery reads its rows. Returns `None` if it needs no change.
pub(super) fn without_subqueries(join: &Join) -> Result<Option<LogicalPlan>> {
    let read = free(&join.right);
    if !read.is_empty() && read.iter().all(|column| join.left.schema().has_column(column)) {
        return lateral(join).map(Some);
    }
    match &join.filter {
        Some(filter) if is_correlated(filter, join) => condition(join).map(Some),
        _ => Ok(None),
    }
}

fn is_correlated(filter: &Expr, join: &Join) -> bool {
    let known = |column: &Column| join.schema.has_column(column);
    has_subquery(filter) && reads(filter).iter().any(|read| !read.is_empty() && read.iter().all(known))
}

/// The whole join condition, or `None` if it is always true.
pub(super) fn on(join: &Join) -> Option<Expr> {
    let equalities = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    let on = conjunction(equalities.chain(join.filter.clone()));
    on.filter(|on| !matches!(on, Expr::Literal(value, _) if *value == true.into()))
}

/// Rewrites a lateral join.
fn lateral(join: &Join) -> Result<LogicalPlan> {
    let or_nulls = match join.join_type {
        JoinType::Inner => false,
        JoinType::Left => true,
        other => {
            return Err(quiver_types::to_datafusion(Error::unsupported(format!("a lateral {other} join"))));
        }
    };
    let on = on(join);
    let prefix = format!("__row{}", join.left.schema().fields().len());
    if on.is_none()
        && let Some((plan, values)) = only_row(&join.left, &join.right, &prefix)?
    {
        return beside(join, plan, values);
    }
    let right = match on {
        Some(on) => filtered(join, on)?,
        None => join.right.as_ref().clone(),
    };
    if let Some(rows) = flat(&right, Needed::Rows)
        && let Some(outputs) = rows.outputs.iter().cloned().collect::<Option<Vec<Expr>>>()
    {
        return rows_beside(join, rows, outputs, or_nulls, &prefix);
    }
    LateralApply::of_rows(join.left.as_ref().clone(), right, or_nulls, join.schema.clone())
}

/// The right side filtered by the join condition, which reads the left row through outer references.
fn filtered(join: &Join, on: Expr) -> Result<LogicalPlan> {
    let on = referring(on, &join.left, &join.right)?;
    Ok(LogicalPlan::Filter(Filter::try_new(on, join.right.clone())?))
}

/// Rewrites an expression over a pair of rows as an expression over the inner row with outer references.
pub(crate) fn referring(expr: Expr, outer: &LogicalPlan, inner: &LogicalPlan) -> Result<Expr> {
    let outer = outer.schema();
    let reference = |part: Expr| match &part {
        Expr::Column(column) if outer.has_column(column) && !inner.schema().has_column(column) => {
            let field = outer.qualified_field_from_column(column)?.1.clone();
            Ok(Transformed::new(
                Expr::OuterReferenceColumn(field, column.clone()),
                true,
                TreeNodeRecursion::Jump,
            ))
        }
        _ => Ok(Transformed::no(part)),
    };
    Ok(expr.transform_down(reference)?.data)
}

/// An inner join that keeps only the first `k` partners of each `outer` row in an order. `None` if it cannot run that way.
pub(crate) fn first_for_each(
    join: &Join,
    outer: &LogicalPlan,
    inner: &Arc<LogicalPlan>,
    order: Vec<SortExpr>,
    k: usize,
) -> Result<Option<LogicalPlan>> {
    let on = on(join);
    if join.null_equality != NullEquality::NullEqualsNothing
        || order.iter().map(|key| &key.expr).chain(&on).any(has_subquery)
    {
        return Ok(None);
    }
    let input = match on {
        Some(on) => {
            Arc::new(LogicalPlan::Filter(Filter::try_new(referring(on, outer, inner)?, inner.clone())?))
        }
        None => inner.clone(),
    };
    let key = |key: SortExpr| Ok(SortExpr { expr: referring(key.expr, outer, inner)?, ..key });
    let first = Sort { expr: order.into_iter().map(key).collect::<Result<_>>()?, input, fetch: Some(k) };
    let both = Arc::new(outer.schema().join(inner.schema())?);
    let pairs = LateralApply::of_rows(outer.clone(), LogicalPlan::Sort(first), false, both)?;
    let columns = join.schema.columns().into_iter().map(Expr::Column).collect();
    Ok(Some(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(pairs))?)))
}

/// An inner join as a plan over its `inner` side alone, which refers to one row of `outer`; `None` if it cannot run so.
pub(crate) fn with_outer_row(
    join: &Join,
    outer: &LogicalPlan,
    inner: &Arc<LogicalPlan>,
) -> Result<Option<LogicalPlan>> {
    let on = on(join);
    if join.null_equality != NullEquality::NullEqualsNothing || on.iter().any(has_subquery) {
        return Ok(None);
    }
    let filter = |on| Filter::try_new(referring(on, outer, inner)?, inner.clone()).map(LogicalPlan::Filter);
    let input = on.map(filter).transpose()?.map_or_else(|| inner.clone(), Arc::new);
    let output = |column: Column| {
        Ok(referring(Expr::Column(column.clone()), outer, inner)?
            .alias_qualified(column.relation, column.name))
    };
    let outputs = join.schema.columns().into_iter().map(output).collect::<Result<_>>()?;
    Ok(Some(LogicalPlan::Projection(Projection::try_new(outputs, input)?)))
}

/// The rows of a plan that refers to the only row of `outer`.
pub(crate) fn for_one_row(outer: &LogicalPlan, inner: LogicalPlan) -> Result<LogicalPlan> {
    // The plan's columns may have the names of those of `outer`.
    const PREFIX: &str = "__for_one_row";
    let output = |(at, own): (usize, Column)| column(PREFIX, at).alias_qualified(own.relation, own.name);
    let outputs = inner.schema().columns().into_iter().enumerate().map(output).collect();
    let inner = renamed(inner, PREFIX)?;
    let both = Arc::new(outer.schema().join(inner.schema())?);
    let pairs = LateralApply::of_rows(outer.clone(), inner, false, both)?;
    Ok(LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(pairs))?))
}

fn rows_beside(
    join: &Join,
    rows: Flat,
    outputs: Vec<Expr>,
    or_nulls: bool,
    prefix: &str,
) -> Result<LogicalPlan> {
    let source = rows.source.schema().clone();
    let over_both = |expr| joined(expr, &source, &|at| column(prefix, at));
    let conditions = rows.conditions.into_iter().map(over_both).collect::<Result<Vec<_>>>()?;
    let mut inner = renamed(rows.source, prefix)?;
    let found = format!("{prefix}_found");
    if let LogicalPlan::Projection(columns) = &mut inner
        && or_nulls
    {
        columns.expr.push(lit(true).alias(&found));
        inner = inner.recompute_schema()?;
    }
    let found = Expr::Column(Column::new_unqualified(found));
    let value = |output: Expr| {
        // Without an inner row its columns are NULL, but an expression over them need not be.
        let computed = or_nulls && !matches!(output, Expr::Column(_));
        let value = over_both(output)?;
        Ok(match computed {
            true => Expr::Case(Case::new(None, vec![(Box::new(found.clone()), Box::new(value))], None)),
            false => value,
        })
    };
    let values = outputs.into_iter().map(value).collect::<Result<Vec<Expr>>>()?;
    let plan = Join::try_new(
        join.left.clone(),
        Arc::new(inner),
        Vec::new(),
        conjunction(conditions),
        join.join_type,
        JoinConstraint::On,
        NullEquality::NullEqualsNothing,
        false,
    )?;
    beside(join, LogicalPlan::Join(plan), values)
}

/// Rewrites a join whose condition has subqueries that read its rows.
fn condition(join: &Join) -> Result<LogicalPlan> {
    let mut left = Wider::new(join.left.as_ref().clone(), "__left");
    let mut right = Wider::new(join.right.as_ref().clone(), "__right");
    let mut conditions = Vec::new();
    for condition in join.filter.iter().cloned().flat_map(split_conjunction_owned) {
        // A subquery that reads only one side becomes a column of that side.
        let condition = left.with_values(condition, &Reach::UNKNOWN_ROWS)?;
        conditions.push(right.with_values(condition, &Reach::UNKNOWN_ROWS)?);
    }
    let (of_pairs, plain): (Vec<Expr>, Vec<Expr>) =
        conditions.into_iter().partition(|condition| is_correlated(condition, join));
    if !of_pairs.is_empty() && join.join_type != JoinType::Inner {
        return of_each_pair(join);
    }
    let wider = Join::try_new(
        Arc::new(left.plan),
        Arc::new(right.plan),
        join.on.clone(),
        conjunction(plain),
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    )?;
    let mut plan = LogicalPlan::Join(wider);
    if let Some(of_pairs) = conjunction(of_pairs) {
        plan = in_filter(&Filter::try_new(of_pairs, Arc::new(plan))?)?;
    }
    columns_of(&join.schema, plan)
}

/// Rewrites an outer join with a subquery that reads both sides. The other side is filtered for each preserved row.
fn of_each_pair(join: &Join) -> Result<LogicalPlan> {
    let on = on(join).unwrap_or_else(|| lit(true));
    match join.join_type {
        JoinType::Left => {
            let right = filtered(join, on)?;
            LateralApply::of_rows(join.left.as_ref().clone(), right, true, join.schema.clone())
        }
        JoinType::Right => {
            let turned = Join::try_new(
                join.right.clone(),
                join.left.clone(),
                Vec::new(),
                Some(on),
                JoinType::Left,
                JoinConstraint::On,
                join.null_equality,
                false,
            )?;
            let columns = join.schema.columns().into_iter().map(Expr::Column).collect();
            let plan = of_each_pair(&turned)?;
            Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?))
        }
        _ => {
            let message = "FULL JOIN is only supported with merge-joinable or hash-joinable join conditions";
            Err(quiver_types::to_datafusion(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)))
        }
    }
}

/// Projects the left side's columns and `values` under the names of the join's columns.
fn beside(join: &Join, plan: LogicalPlan, values: Vec<Expr>) -> Result<LogicalPlan> {
    let columns = join.schema.columns();
    let (left, right) = columns.split_at(join.left.schema().fields().len());
    let mut exprs: Vec<Expr> = left.iter().cloned().map(Expr::Column).collect();
    for (at, (value, column)) in values.into_iter().zip(right).enumerate() {
        let field = join.schema.field(left.len() + at);
        let metadata = field.metadata();
        // CASE has no SQL type, and that of its alias is lost when the projection is merged into another.
        let value = match (&value, SqlType::of_field(field)) {
            (Expr::Case(_), Some(ty)) if !metadata.is_empty() => label(&ty).call(vec![value]),
            _ => value,
        };
        let metadata = (!metadata.is_empty()).then(|| FieldMetadata::from(metadata));
        exprs.push(value.alias_qualified_with_metadata(column.relation.clone(), &column.name, metadata));
    }
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?))
}
