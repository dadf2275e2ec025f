//! A query without ORDER BY returns the rows of a sorted subquery in that order, also if it joins them.
//!
//! SQL does not promise this, but PostgreSQL's plans usually give it, and programs rely on it: they join the result of a search with
//! other tables, or put a LIMIT around a function that ends with ORDER BY. The engine reorders rows in joins and drops the sort below
//! them. The subquery's keys are therefore carried up as hidden columns, and the outer query sorts by them.

use super::set_returning::has_set;
use super::sorting::SortKey;
use super::targets::Targets;
use crate::bind::build::{alias, calls_only_stable, columns, filter, has_subquery, join, project};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, JoinType, Limit, LogicalPlan};
use quiver_base::Result;
use std::sync::Arc;

/// Begins the names of the hidden columns. No name in a statement is this long.
const KEY: &str = "value by which the subquery that the row comes from is sorted, at position";

/// A plan with a hidden column for each key of the sorted subquery in it.
struct Carried {
    plan: LogicalPlan,
    /// The subquery's keys, for their directions.
    keys: Vec<Sort>,
    /// The names of the hidden columns.
    names: Vec<String>,
    /// Whether the rows pass an operator that may reorder them.
    may_reorder: bool,
}

/// The rows of FROM and WHERE, and the order that they inherit if the engine would not keep it by itself. Its keys are added to `targets`.
pub(super) fn inherited_order(
    rows: LogicalPlan,
    targets: &mut Targets,
    has_limit: bool,
) -> Result<(LogicalPlan, Vec<SortKey>)> {
    // The filter of a correlated subquery becomes a join too.
    let is_correlated = || matches!(&rows, LogicalPlan::Filter(it) if it.predicate.contains_outer());
    // A filter with a function stays above the subquery's sort, which could then not use an index for the limit.
    let has_function = || matches!(&rows, LogicalPlan::Filter(it) if calls_only_stable(&it.predicate));
    let is_needed = |it: &Carried| {
        it.may_reorder
            || targets.exprs.iter().any(|it| has_subquery(it) || has_limit && has_set(it))
            || has_limit && (is_correlated() || has_function())
    };
    let Some(Carried { plan, keys, names, .. }) = carried(&rows, false)?.filter(is_needed) else {
        return Ok((rows, Vec::new()));
    };
    let order =
        keys.iter().zip(targets.exprs.len()..).map(|(key, target)| SortKey::like(key, target)).collect();
    targets.exprs.extend(key_columns(&plan, &names));
    Ok((plan, order))
}

/// Rows that stem from a sorted subquery, with its keys as hidden columns, and the order by these.
pub(super) fn with_sort_keys(rows: &LogicalPlan) -> Result<Option<(LogicalPlan, Vec<Sort>)>> {
    Ok(carried(rows, false)?.map(|Carried { plan, keys, names, .. }| {
        let order =
            keys.iter().zip(key_columns(&plan, &names)).map(|(key, column)| key.with_expr(column)).collect();
        (plan, order)
    }))
}

/// Whether a column is such a hidden one.
pub(super) fn is_sort_key(column: &str) -> bool {
    column.starts_with(KEY)
}

/// Keeps the sort of a lateral subquery, which the engine drops if it can run the subquery as a join. It cannot if there is a LIMIT.
pub(super) fn with_sort_kept(plan: LogicalPlan) -> LogicalPlan {
    fn is_sorted(plan: &LogicalPlan) -> bool {
        match plan {
            LogicalPlan::Projection(list) => is_sorted(&list.input),
            other => matches!(other, LogicalPlan::Sort(_)),
        }
    }
    match is_sorted(&plan) {
        true => LogicalPlan::Limit(Limit { skip: None, fetch: None, input: Arc::new(plan) }),
        false => plan,
    }
}

fn key_columns(plan: &LogicalPlan, names: &[String]) -> Vec<Expr> {
    plan.schema().iter().filter(|(_, field)| names.contains(field.name())).map(Expr::from).collect()
}

/// Builds a node again over an input that has the hidden columns of these names.
type Rebuild<'a> = &'a dyn Fn(LogicalPlan, &[String]) -> Result<LogicalPlan>;

/// Follows the rows of a plan down to the first sort whose order they can have. `is_limited`: a LIMIT above chooses among them.
fn carried(plan: &LogicalPlan, is_limited: bool) -> Result<Option<Carried>> {
    let over = |input: &LogicalPlan, may_reorder: bool, node: Rebuild<'_>| {
        let is_limited = is_limited || matches!(plan, LogicalPlan::Limit(_));
        let Some(below) = carried(input, is_limited)? else { return Ok(None) };
        Ok(Some(Carried {
            plan: node(below.plan, &below.names)?,
            may_reorder: may_reorder || below.may_reorder,
            ..below
        }))
    };
    match plan {
        LogicalPlan::Sort(sort) => {
            let rows = if is_limited || sort.fetch.is_some() { plan } else { &sort.input };
            // The sort may itself be by the hidden columns of a subquery further in.
            let names = (0..).map(|at| format!("{KEY} {at}"));
            let names = names.filter(|name| !rows.schema().has_column_with_unqualified_name(name));
            let names: Vec<String> = names.take(sort.expr.len()).collect();
            let keys = sort.expr.iter().zip(&names).map(|(key, name)| key.expr.clone().alias(name));
            let plan = project(rows.clone(), columns(rows).into_iter().chain(keys).collect())?;
            Ok(Some(Carried { plan, keys: sort.expr.clone(), names, may_reorder: false }))
        }
        LogicalPlan::Limit(limit) => over(&limit.input, false, &|input, _| {
            Ok(LogicalPlan::Limit(Limit { input: Arc::new(input), ..limit.clone() }))
        }),
        LogicalPlan::SubqueryAlias(it) => over(&it.input, false, &|input, _| alias(input, it.alias.clone())),
        LogicalPlan::Filter(it) => {
            over(&it.input, has_subquery(&it.predicate), &|input, _| filter(input, it.predicate.clone()))
        }
        LogicalPlan::Projection(list) => {
            over(&list.input, list.expr.iter().any(has_subquery), &|input, names| {
                let outputs = list.expr.iter().cloned().chain(key_columns(&input, names)).collect();
                project(input, outputs)
            })
        }
        LogicalPlan::Join(it) if it.on.is_empty() => {
            let joined = |left, right| join(left, it.join_type, right, it.filter.clone());
            let by_left = match it.join_type {
                JoinType::Inner | JoinType::Left => {
                    over(&it.left, true, &|left, _| joined(left, (*it.right).clone()))?
                }
                _ => None,
            };
            match (by_left, it.join_type) {
                (None, JoinType::Inner | JoinType::Right) => {
                    over(&it.right, true, &|right, _| joined((*it.left).clone(), right))
                }
                (found, _) => Ok(found),
            }
        }
        _ => Ok(None),
    }
}
