//! Flattens a correlated subquery to `SELECT outputs FROM source WHERE conditions`, where only the outputs and conditions
//! refer to the outer row. It can then become a join, in which a source row matches an outer row if the conditions hold for
//! the pair. A filter below an outer join, an aggregate, a LIMIT or a set operation cannot be pulled out.

use super::scope::{free, free_in};
use crate::expressions::effects::varies_in_statement;
use crate::expressions::subqueries::has_subquery;
use crate::short_circuit::{Failure, failure};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Distinct, Expr, FetchType, Filter, Limit, LogicalPlan, Projection, SkipType};
use std::sync::Arc;

/// The parts of a flattened subquery.
#[derive(Debug)]
pub(super) struct Flat {
    /// The source plan, which reads no outer row.
    pub(super) source: LogicalPlan,
    /// The conditions, over the columns of the source and of the outer row.
    pub(super) conditions: Vec<Expr>,
    /// One expression for each column of the subquery, over the same columns. `None` if it cannot be evaluated outside.
    pub(super) outputs: Vec<Option<Expr>>,
    /// Whether the source has conditions that can fail on rows that match no outer row.
    pub(super) may_fail: bool,
}

/// The result that the outer query needs from a subquery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needed {
    /// The subquery's rows, in any order.
    Rows,
    /// Whether the subquery has any row.
    Existence,
}

pub(super) fn flat(plan: &LogicalPlan, needed: Needed) -> Option<Flat> {
    if free(plan).is_empty() {
        let outputs = plan.schema().columns().into_iter().map(|column| Some(Expr::Column(column))).collect();
        return Some(Flat { source: plan.clone(), conditions: Vec::new(), outputs, may_fail: false });
    }
    match plan {
        LogicalPlan::SubqueryAlias(alias) => flat(&alias.input, needed),
        LogicalPlan::Subquery(lateral) => flat(&lateral.subquery, needed),
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => flat(&sort.input, needed),
        LogicalPlan::Distinct(Distinct::All(input)) if needed == Needed::Existence => flat(input, needed),
        LogicalPlan::Limit(limit) if needed == Needed::Existence && keeps_any(limit) => {
            flat(&limit.input, needed)
        }
        LogicalPlan::Projection(projection) => {
            let below = flat(&projection.input, needed)?;
            let outputs = projection.expr.iter();
            let outputs = outputs.map(|expr| over(expr, projection.input.schema(), &below.outputs)).collect();
            Some(Flat { outputs, ..below })
        }
        LogicalPlan::Filter(filter) => filtered(plan, filter),
        _ => None,
    }
}

/// Whether a limit keeps at least one row of any non-empty input.
fn keeps_any(limit: &Limit) -> bool {
    matches!(limit.get_skip_type(), Ok(SkipType::Literal(0)))
        && matches!(limit.get_fetch_type(), Ok(FetchType::Literal(rows)) if rows != Some(0))
}

fn filtered(plan: &LogicalPlan, filter: &Filter) -> Option<Flat> {
    // A volatile condition is tested again for each outer row, even if it reads none.
    let is_own = |condition: &&Expr| free_in(condition, plan).is_empty() && !varies_in_statement(condition);
    let (own, correlated): (Vec<&Expr>, Vec<&Expr>) =
        split_conjunction(&filter.predicate).into_iter().partition(is_own);
    if !free(&filter.input).is_empty() {
        let mut below = flat(&filter.input, Needed::Rows)?;
        for condition in own.into_iter().chain(correlated) {
            let condition = over(condition, filter.input.schema(), &below.outputs)?;
            below.conditions.push(condition);
        }
        return Some(below);
    }
    // A condition that reads the outer row and has a subquery of its own must run for each outer row.
    if correlated.iter().any(|condition| has_subquery(condition)) {
        return None;
    }
    let fails = |condition: &&Expr| failure(condition, filter.input.schema()) == Failure::Common;
    let may_fail = own.iter().any(fails);
    let source = match conjunction(own.into_iter().cloned()) {
        Some(own) => LogicalPlan::Filter(Filter::try_new(own, filter.input.clone()).ok()?),
        None => filter.input.as_ref().clone(),
    };
    let outputs = source.schema().columns().into_iter().map(|column| Some(Expr::Column(column))).collect();
    let conditions = correlated.into_iter().cloned().collect();
    Some(Flat { source, conditions, outputs, may_fail })
}

/// Replaces the columns of `schema` in an expression with `outputs`. Returns `None` unless it is a plain function of one row.
pub(super) fn over(expr: &Expr, schema: &DFSchema, outputs: &[Option<Expr>]) -> Option<Expr> {
    if has_subquery(expr) || expr.is_volatile() {
        return None;
    }
    let mut whole = true;
    let replaced = expr.clone().transform_down(|part| {
        let output = match &part {
            Expr::Column(column) => schema.index_of_column(column).ok().map(|at| outputs[at].clone()),
            Expr::WindowFunction(_) | Expr::Unnest(_) | Expr::GroupingSet(_) => Some(None),
            _ => return Ok(Transformed::no(part)),
        };
        Ok(match output.flatten() {
            Some(output) => Transformed::new(output.unalias(), true, TreeNodeRecursion::Jump),
            None => {
                whole = false;
                Transformed::no(part)
            }
        })
    });
    replaced.ok().filter(|_| whole).map(|replaced| replaced.data)
}

/// The plan's columns under names that no other plan has: `prefix_0`, `prefix_1`, …
pub(super) fn renamed(source: LogicalPlan, prefix: &str) -> Result<LogicalPlan> {
    let columns = source.schema().columns().into_iter().enumerate();
    let exprs = columns.map(|(at, column)| Expr::Column(column).alias(name(prefix, at))).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(source))?))
}

pub(super) fn name(prefix: &str, at: usize) -> String {
    format!("{prefix}_{at}")
}

/// Rewrites an expression over a source and the outer row as one over their join. `columns` maps the source's columns to it.
pub(super) fn joined(expr: Expr, source: &DFSchema, columns: &dyn Fn(usize) -> Expr) -> Result<Expr> {
    // Do not descend into a replacement, because its columns belong to a different schema.
    let joined = expr.transform_down(|part| match part {
        Expr::Column(column) => {
            let at = source.index_of_column(&column)?;
            Ok(Transformed::new(columns(at), true, TreeNodeRecursion::Jump))
        }
        Expr::OuterReferenceColumn(_, column) => {
            Ok(Transformed::new(Expr::Column(column), true, TreeNodeRecursion::Jump))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(joined.data)
}

/// Column `at` of a renamed source.
pub(super) fn column(prefix: &str, at: usize) -> Expr {
    Expr::Column(Column::new_unqualified(name(prefix, at)))
}
